/**
 * Tracks the routes that must work again before an alarm ends, as plain data that the peer stores (SPEC S62). The error rate alone is
 * not enough, because it also drops when clients move on to other pages. The route table distinguishes an outage from a page that has
 * never worked.
 */
import { type CallCounts, failsMore, failureRate } from '../../../schedule/traffic-comparison.ts'
import { DIVERTED, type RouteCalls, RouteWindow } from '../../protocol/route-window.ts'
import { isDiverted, isInside, listFamilies, type Slugs } from './route-groups.ts'
import { listLegacyNames } from './route-names.ts'
import { countOwnSuccesses, indexRoutes, type RouteIndex, type RouteTable } from './route-table.ts'

const MAX_ROUTES = 64
/** An alarm waits for a particular route only after this many failures. A rarer route may never be requested again. */
const REPEATED = 3
/** This many rarely failing routes of one family are merged into a single route, as the pages of a wiki should be. */
const SIBLINGS = 6
/** Without an alarm, this many successes halve the weight of earlier failures. */
const FADING_CALLS = 32
/** A route is forgotten this long after its last failure, so that a route that nobody requests cannot keep an alarm open. */
const FORGOTTEN_MS = 86_400_000
/** An alarm stays open while the routes that have not worked again account for at least this share of the repeated failures. */
const OPEN_SHARE = 1 / 3
/** After an outage in which at least this share of the requests failed, a few successes cannot be chance. */
const TOTAL_SHARE = 0.9
const LEAST_SUCCESSES = 3
/** The routes have served well if they had this many successes before they failed. */
const WELL_SERVED = 10

/** The counts cover the time from the route's first failure to its last one. */
interface FailedRoute extends CallCounts {
  readonly route: string
  /** The successes before and after that time. */
  readonly before: number
  readonly after: number
  /** When it last failed, in Unix milliseconds. */
  readonly at: number
  /** Set if the route's name was stored by upstart-peer 0.8.0, which forms names differently. */
  readonly isLegacy?: true | undefined
}

/** The route with the most failures comes first. */
export type FailedRoutes = readonly FailedRoute[]

const sum = (routes: readonly FailedRoute[], field: 'calls' | 'failed' | 'before' | 'after'): number =>
  routes.reduce((all, one) => all + one[field], 0)
const totalOf = (routes: readonly FailedRoute[]): CallCounts => ({
  calls: sum(routes, 'calls'),
  failed: sum(routes, 'failed')
})

/**
 * @param table the route table before this window is added
 * @param at the Unix time in milliseconds
 * @param hasSubsided whether the error rate is back to normal. A route then counts as working if most of its requests succeed.
 */
export function addFailedRoutes(
  earlier: FailedRoutes,
  table: RouteTable,
  window: readonly RouteCalls[],
  at: number,
  hasSubsided: boolean
): FailedRoutes {
  if (earlier.length === 0 && window.every(({ failed }) => failed === 0)) return earlier
  const index = indexRoutes(table)
  const failed = new Map(earlier.map((one) => [one.route, one]))
  const grouped = new RouteWindow()
  for (const one of window) {
    const route = one.calls === 0 ? undefined : attribute(one.route, failed, index, table.slugs)
    if (route !== undefined) grouped.add({ ...one, route })
  }
  for (const one of grouped.list()) {
    const { route, calls, leading } = one
    const known = failed.get(route)
    const before = countOwnSuccesses(index.get(route)) + leading
    // A route that has never worked in any release has nothing to recover from.
    const isHopeless = before === 0 && index.get(route)?.hasAlwaysFailed === true
    if (known !== undefined) failed.set(route, addCalls(known, one, at, hasSubsided))
    else if (one.failed > 0 && !isHopeless)
      failed.set(route, { route, calls: calls - leading, failed: one.failed, before, after: 0, at })
  }
  const all = joinSiblings([...failed.values()], index, table.slugs)
  return all.sort((a, b) => b.failed - a.failed).slice(0, MAX_ROUTES)
}

/** Returns the route under which these requests are counted, or undefined if they say nothing about a recovery. */
function attribute(
  route: string,
  failed: ReadonlyMap<string, FailedRoute>,
  index: RouteIndex,
  slugs: Slugs
): string | undefined {
  if (failed.has(route)) return route
  if (!isDiverted(route)) {
    const family = listFamilies(route, slugs).find((one) => failed.has(one))
    return family ?? listLegacyNames(route).find((name) => failed.get(name)?.isLegacy) ?? route
  }
  const plain = route.slice(0, -DIVERTED.length)
  if (!failed.has(plain)) return route
  const hasRedirected = countOwnSuccesses(index.get(route)) > 0
  return hasRedirected && failed.get(plain)!.before === 0 ? plain : undefined
}

function addCalls(known: FailedRoute, window: CallCounts, at: number, hasSubsided: boolean): FailedRoute {
  const { calls, failed } = window
  const works = hasSubsided ? 2 * failed < calls : failed === 0
  if (works) return { ...known, after: known.after + calls - failed }
  return { ...known, calls: known.calls + known.after + calls, failed: known.failed + failed, after: 0, at }
}

function joinSiblings(routes: readonly FailedRoute[], index: RouteIndex, slugs: Slugs): FailedRoute[] {
  const rare = routes.filter(({ failed }) => failed < REPEATED)
  if (rare.length < SIBLINGS) return [...routes]
  const memberships = rare.flatMap((one) => listFamilies(one.route, slugs).map((family) => ({ family, one })))
  const left = new Set(routes)
  const joined: FailedRoute[] = []
  for (const [route, all] of Map.groupBy(memberships, ({ family }) => family)) {
    const members = all.map(({ one }) => one).filter((one) => left.has(one) && isInside(one.route, route))
    if (members.length < SIBLINGS) continue
    for (const one of members) left.delete(one)
    const at = Math.max(...members.map((one) => one.at))
    joined.push({ route, ...totalOf(members), before: countOwnSuccesses(index.get(route)), after: 0, at })
  }
  return [...left, ...joined]
}

/** @param at the Unix time in milliseconds */
export const expireRoutes = (failed: FailedRoutes, at: number): FailedRoutes =>
  failed.filter((one) => at - one.at < FORGOTTEN_MS)

/** Decays the failures that raised no alarm as successes come in, so that the next alarm does not wait for their routes. */
export function fadeRoutes(failed: FailedRoutes, successes: number): FailedRoutes {
  const factor = 0.5 ** (successes / FADING_CALLS)
  const faded = failed.map((one) => ({ ...one, calls: factor * one.calls, failed: factor * one.failed }))
  return faded.filter((one) => one.failed >= 0.5)
}

/** Returns the route whose success an alarm waits for first, or undefined if the failed routes have worked again. */
export function findOpenRoute(failed: FailedRoutes): string | undefined {
  const repeated = failed.filter((one) => one.failed >= REPEATED)
  const open = repeated.filter(({ after }) => after === 0)
  if (open.length > 0 && sum(open, 'failed') >= OPEN_SHARE * sum(repeated, 'failed')) return open[0]!.route
  // Scattered failures are on pages that may never be requested again, so it is enough that a few of those pages work.
  const isScattered = 2 * sum(repeated, 'failed') < sum(failed, 'failed')
  const unproven = failed.filter(({ after }) => after === 0)
  const hasSample = unproven.length === 0 || failed.length - unproven.length >= LEAST_SUCCESSES
  if (isScattered && !hasSample) return unproven[0]!.route
  return sum(failed, 'after') < LEAST_SUCCESSES ? failed[0]?.route : undefined
}

/** Whether the failed routes have recovered. They need more successes than chance would explain if they were still failing. */
export function haveRecovered(failed: FailedRoutes): boolean {
  if (failed.length === 0 || findOpenRoute(failed) !== undefined) return false
  const healed = failed.filter(({ after }) => after > 0)
  const during = totalOf(healed)
  return failureRate(during) >= TOTAL_SHARE || failsMore(during, { calls: sum(healed, 'after'), failed: 0 })
}

/** Whether most failures are on routes that had served well, and then began to fail most of their requests. */
export function hadWorked(failed: FailedRoutes): boolean {
  const changed = failed.filter((one) => one.before > 0 && failureRate(one) > 0.5)
  return sum(changed, 'before') >= WELL_SERVED && 2 * sum(changed, 'failed') > sum(failed, 'failed')
}
