/**
 * Remembers which routes of an application have worked and which have failed, as plain data that the peer stores (SPEC S62). An
 * error rate cannot tell a recovery from clients that have turned to other pages, or an outage from a page that has never worked.
 */
import { type CallCounts, failsMore, failureRate } from '../../../schedule/traffic-comparison.ts'
import { DIVERTED, type RouteCalls, RouteWindow } from '../../protocol/route-window.ts'

const MAX_ROUTES = 64
/** A route that has failed less often may never be requested again. */
const REPEATED = 3
/** This many such routes below one path are taken for the pages of one route, as in a wiki. */
const SIBLINGS = 6
/** Without an alarm, this many successes halve the weight of earlier failures. */
const FADING_CALLS = 32
/** Nobody uses a route that has had no failure for this long and no success either, so it no longer keeps an alarm. */
const FORGOTTEN_MS = 86_400_000
/** An alarm stays while routes with this share of its failures have not worked again. */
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
}

export interface RouteHistory {
  /** The successes of the routes that were used last, oldest first. */
  readonly worked: readonly (readonly [route: string, successes: number])[]
  /** The route with the most failures comes first. */
  readonly failed: readonly FailedRoute[]
}

export const NO_ROUTES: RouteHistory = { worked: [], failed: [] }

const sum = (routes: readonly FailedRoute[], field: Exclude<keyof FailedRoute, 'route' | 'at'>): number =>
  routes.reduce((all, one) => all + one[field], 0)
const totalOf = (routes: readonly FailedRoute[]): CallCounts => ({
  calls: sum(routes, 'calls'),
  failed: sum(routes, 'failed')
})

/** The routes at the top level have nothing in common, so each is a family of its own. */
function familyOf(route: string): string {
  const last = route.lastIndexOf('/')
  return last === route.indexOf('/') ? route : `${route.slice(0, last)}/**`
}

/**
 * @param at the Unix time in milliseconds
 * @param hasSubsided whether the error rate is back to normal, so that a route may fail a minority of its requests, as it may always have
 */
export function addRoutes(
  history: RouteHistory,
  window: readonly RouteCalls[],
  at: number,
  hasSubsided: boolean
): RouteHistory {
  const worked = new Map(history.worked)
  const failed = new Map(history.failed.map((one) => [one.route, one]))
  const grouped = new RouteWindow()
  for (const one of window) {
    const route = attribute(one.route, worked, failed)
    if (route !== undefined) grouped.add({ ...one, route })
  }
  for (const one of grouped.list()) {
    const { route, calls, leading } = one
    const known = failed.get(route)
    const before = (worked.get(route) ?? 0) + leading
    if (known !== undefined) failed.set(route, addCalls(known, one, at, hasSubsided))
    else if (one.failed > 0)
      failed.set(route, { route, calls: calls - leading, failed: one.failed, before, after: 0, at })
    if (known !== undefined) continue
    worked.delete(route)
    if (before > 0) worked.set(route, before)
  }
  const all = joinSiblings([...failed.values()], worked).sort((a, b) => b.failed - a.failed)
  return { worked: [...worked].slice(-MAX_ROUTES), failed: all.slice(0, MAX_ROUTES) }
}

/** Returns the route for which requests count, or undefined if they prove nothing. */
function attribute(
  route: string,
  worked: ReadonlyMap<string, number>,
  failed: ReadonlyMap<string, FailedRoute>
): string | undefined {
  if (failed.has(route)) return route
  if (!route.endsWith(DIVERTED)) return failed.has(familyOf(route)) ? familyOf(route) : route
  const plain = route.slice(0, -DIVERTED.length)
  if (!failed.has(plain)) return route
  const isUsual = worked.has(route) && !worked.has(plain)
  return isUsual ? plain : undefined
}

function addCalls(known: FailedRoute, window: CallCounts, at: number, hasSubsided: boolean): FailedRoute {
  const { calls, failed } = window
  const works = hasSubsided ? 2 * failed < calls : failed === 0
  if (works) return { ...known, after: known.after + calls - failed }
  return { ...known, calls: known.calls + known.after + calls, failed: known.failed + failed, after: 0, at }
}

function joinSiblings(routes: readonly FailedRoute[], worked: ReadonlyMap<string, number>): FailedRoute[] {
  const families = Map.groupBy(routes, ({ route, failed }) => (failed < REPEATED ? familyOf(route) : route))
  return [...families].flatMap(([route, members]) => {
    if (members.length < SIBLINGS) return members
    const before = [...worked].reduce((all, [one, successes]) => all + (familyOf(one) === route ? successes : 0), 0)
    return [{ route, ...totalOf(members), before, after: 0, at: Math.max(...members.map(({ at }) => at)) }]
  })
}

/** @param at the Unix time in milliseconds */
export const expireRoutes = ({ worked, failed }: RouteHistory, at: number): RouteHistory => ({
  worked,
  failed: failed.filter((one) => at - one.at < FORGOTTEN_MS)
})

/** Lets successes outweigh the failures that have raised no alarm, so that those have no say in the next one. */
export function fadeRoutes({ worked, failed }: RouteHistory, successes: number): RouteHistory {
  const factor = 0.5 ** (successes / FADING_CALLS)
  const faded = failed.map((one) => ({ ...one, calls: factor * one.calls, failed: factor * one.failed }))
  return { worked, failed: faded.filter((one) => one.failed >= 0.5) }
}

/** Returns the route whose success an alarm waits for first, or undefined if the failed routes have worked again. */
export function findOpenRoute({ failed }: RouteHistory): string | undefined {
  const repeated = failed.filter((one) => one.failed >= REPEATED)
  const open = repeated.filter(({ after }) => after === 0)
  if (open.length > 0 && sum(open, 'failed') >= OPEN_SHARE * sum(repeated, 'failed')) return open[0]!.route
  // Scattered failures are on pages that may never be requested again, so a sample of those pages has to do.
  const isScattered = 2 * sum(repeated, 'failed') < sum(failed, 'failed')
  const unproven = failed.filter(({ after }) => after === 0)
  const hasSample = unproven.length === 0 || failed.length - unproven.length >= LEAST_SUCCESSES
  if (isScattered && !hasSample) return unproven[0]!.route
  return sum(failed, 'after') < LEAST_SUCCESSES ? failed[0]?.route : undefined
}

/** Whether the failed routes have had more successes since than chance would explain if they were still failing. */
export function haveRecovered(history: RouteHistory): boolean {
  if (findOpenRoute(history) !== undefined) return false
  const healed = history.failed.filter(({ after }) => after > 0)
  const during = totalOf(healed)
  return failureRate(during) >= TOTAL_SHARE || failsMore(during, { calls: sum(healed, 'after'), failed: 0 })
}

/** Whether most failures are on routes that had served well, and then began to fail most of their requests. */
export function hadWorked({ failed }: RouteHistory): boolean {
  const changed = failed.filter((one) => one.before > 0 && failureRate(one) > 0.5)
  return sum(changed, 'before') >= WELL_SERVED && 2 * sum(changed, 'failed') > sum(failed, 'failed')
}
