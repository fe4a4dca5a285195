/**
 * Notices when a new version rejects the requests that its predecessor accepted. A 4xx status usually blames the client,
 * so it is not a failure. But if the responses go from almost no 4xx to mostly 4xx with an upgrade, the clients have not changed.
 * The 4xx responses then count as failed calls, which the guards of every release already act on. A GraphQL response that has only
 * the errors of resolvers counts like a 4xx status.
 *
 * A crawler or a client with an expired login also causes a wave of 4xx responses, but the usual visitors are still served. The routes
 * of an application tell the two apart.
 */
import { formatPercent } from '../../../format.ts'
import {
  type CallCounts,
  failsMore,
  failureRate,
  MOST_WEIGHT,
  mostlyFails
} from '../../../schedule/traffic-comparison.ts'
import { OPERATION, type RouteCalls } from '../../protocol/route-window.ts'
import { indexRoutes, NO_ROUTES, type RouteTable, successesIn } from './route-table.ts'

/** The share of 4xx responses before the upgrade up to which there were "almost none". */
const FEW = 0.1
/** When a window is added to `recent`, the earlier counts are first scaled down to at most this many responses. */
const RECENT_CALLS = 64
/** Later than this after a version's first call, a wave of 4xx responses is more likely caused by a scanner or a new client. */
const NEW_MS = 15 * 60_000

/** In these counts, `failed` is the number of 4xx responses. */
export interface ClientErrors {
  /** The recent responses, without the 4xx responses of routes that had no success before the upgrade. */
  readonly recent: CallCounts
  /** Positive if the routes that now respond with 4xx had more traffic before the upgrade than the routes that still work. */
  readonly loss?: number
  readonly usual: CallCounts
  /** The length of the period that the counts cover. */
  readonly ms: number
  /** Whether 4xx responses currently count as failures. */
  readonly hasJumped: boolean
}

const NO_COUNTS: CallCounts = { calls: 0, failed: 0 }
const NONE: ClientErrors = { recent: NO_COUNTS, usual: NO_COUNTS, ms: 0, hasJumped: false }

export interface Responses extends CallCounts {
  readonly ms: number
  /** Only an application has its responses counted by route. */
  readonly routes?: readonly RouteCalls[] | undefined
}

const findWeight = (earlier: CallCounts, keptCalls: number): number => Math.min(1, keptCalls / earlier.calls)

function addTo(earlier: CallCounts, keptCalls: number, window: CallCounts): CallCounts {
  const weight = findWeight(earlier, keptCalls)
  return { calls: weight * earlier.calls + window.calls, failed: weight * earlier.failed + window.failed }
}

/** Weights each route by its successes before the upgrade, so that one client that keeps requesting a route cannot skew `loss`. */
function weighRoutes({ calls, failed, routes }: Responses, table: RouteTable): CallCounts & { loss: number } {
  if (routes === undefined) return { calls, failed, loss: 0 }
  const index = indexRoutes(table)
  let rejected = 0
  let loss = 0
  for (const one of routes) {
    const weight = successesIn(index.get(one.route)?.before ?? NO_COUNTS)
    if (weight > 0) rejected += one.failed
    loss += weight * (2 * failureRate(one) - 1)
  }
  return { calls: calls - failed + rejected, failed: rejected, loss }
}

/**
 * @param before the responses before the upgrade, if they were counted
 * @param soakMs the soak time of the version's schedule, by which the version counts as new for longer
 */
export function addResponses(
  known: ClientErrors = NONE,
  window: Responses,
  before: CallCounts | undefined,
  soakMs: number,
  table: RouteTable = NO_ROUTES
): ClientErrors {
  const usual = addTo(known.usual, MOST_WEIGHT, window)
  const ms = known.ms + window.ms
  const isJudged = known.hasJumped || known.ms < NEW_MS + soakMs
  if (!isJudged || before === undefined || failureRate(before) > FEW) return { ...NONE, usual, ms }
  const weighed = weighRoutes(window, table)
  const recent = addTo(known.recent, RECENT_CALLS, weighed)
  const loss = findWeight(known.recent, RECENT_CALLS) * (known.loss ?? 0) + weighed.loss
  return { recent, loss, usual, ms, hasJumped: loss >= 0 && mostlyFails(recent) && failsMore(recent, before) }
}

export function describeJump(before: CallCounts, routes: Responses['routes']): string {
  const mayBeGraphql = routes?.some(({ route, failed }) => failed > 0 && route.includes(OPERATION)) ?? true
  const share = formatPercent(Number(failureRate(before).toPrecision(2)))
  return `most responses have a 4xx status${mayBeGraphql ? ' or only GraphQL errors' : ''}, compared with ${share} before the upgrade`
}

/** Returns the counts for the baseline of the next version. */
export const usualClientErrors = ({ usual }: ClientErrors): CallCounts => ({
  calls: Math.round(usual.calls),
  failed: Math.round(usual.failed)
})
