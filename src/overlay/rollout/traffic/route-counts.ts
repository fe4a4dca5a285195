/** Counts the requests of each route at one version and before it, as plain data that the peer stores (SPEC S65). */
import { type CallCounts, failureRate } from '../../../schedule/traffic-comparison.ts'
import { DIVERTED, type RouteCalls, RouteWindow } from '../../protocol/route-window.ts'

/** A route is broken only after this many failures, and only if it had this many successes before the upgrade. */
export const LEAST_FAILURES = 5
export const LEAST_SUCCESSES = 10
/** The routes with the most successes stay, so that a scanner cannot push them out. The latest ones get a chance to join them. */
const ESTABLISHED_ROUTES = 192
const LATEST_ROUTES = 64
/** The requests of earlier versions count as at most this many. */
const INHERITED_CALLS = 64
/** A window in which no more than this share of a route's requests fail does not prolong a streak. */
const SCATTERED_SHARE = 0.1
const ANY_NAME = '**'

/** The requests from a failure to the last one, for as long as most of them fail. */
export interface Streak extends CallCounts {
  /** The successes since then. */
  readonly after: number
  /** Both times are in Unix milliseconds. */
  readonly firstAt: number
  readonly lastAt: number
  readonly fault: string | undefined
  /** Set once the route is reported as broken, to the number of retries that the version had then. */
  readonly retries?: number | undefined
}

export interface CountedRoute {
  readonly route: string
  readonly before: CallCounts
  /** The requests at this version, without those of the streak. */
  readonly usual: CallCounts
  readonly streak?: Streak | undefined
}

type Table = Map<string, CountedRoute>

const NONE: CallCounts = { calls: 0, failed: 0 }

const add = (a: CallCounts, b: CallCounts): CallCounts => ({ calls: a.calls + b.calls, failed: a.failed + b.failed })
export const successesIn = ({ calls, failed }: CallCounts): number => calls - failed
export const countSuccesses = (one: CountedRoute | undefined): number =>
  one === undefined ? 0 : successesIn(add(one.before, one.usual))
export const isReported = (one: CountedRoute | undefined): boolean => one?.streak?.retries !== undefined

/** Adds the requests of a streak to the usual ones. */
function absorb({ route, before, usual, streak }: CountedRoute): CountedRoute {
  const { calls = 0, failed = 0, after = 0 } = streak ?? {}
  return { route, before, usual: add(usual, { calls: calls + after, failed }) }
}

/** Ends a streak. A long one was an incident, which must not lower the standard for the next version. */
export const endStreak = (one: CountedRoute): CountedRoute =>
  absorb(one.streak!.failed < LEAST_FAILURES ? one : { ...one, streak: undefined })

/** @param at the Unix time in milliseconds */
export function countRoutes(
  known: readonly CountedRoute[],
  window: readonly RouteCalls[],
  at: number,
  fault: string | undefined
): CountedRoute[] {
  const table: Table = new Map(known.map((one) => [one.route, one]))
  const grouped = new RouteWindow()
  for (const one of window) grouped.add({ ...one, route: attribute(one.route, table) })
  for (const one of grouped.list().flatMap((page) => toGroups(page, table))) grouped.add(one)
  for (const one of grouped.list()) {
    const counted = table.get(one.route) ?? { route: one.route, before: NONE, usual: NONE }
    table.delete(one.route)
    table.set(one.route, addCalls(counted, one, at, fault))
  }
  return selectKept([...table.values()])
}

export const lacksOwnBaseline = (before: CallCounts): boolean =>
  successesIn(before) < LEAST_SUCCESSES && failureRate(before) <= 0.5

/** A redirect to the login says nothing about a route that has served pages. Some routes always redirect, though. */
function attribute(route: string, table: Table): string {
  if (!route.endsWith(DIVERTED)) return route
  const plain = route.slice(0, -DIVERTED.length)
  const counted = table.get(plain)
  return counted?.streak !== undefined && lacksOwnBaseline(counted.before) ? plain : route
}

/** Returns the requests that a route had before the upgrade. */
export function findBaseline(all: readonly CountedRoute[], { route, before }: CountedRoute): CallCounts {
  return lacksOwnBaseline(before)
    ? add(before, all.find((one) => one.route === route + DIVERTED)?.before ?? NONE)
    : before
}

/** A name in a path makes each page look like a route of its own, so pages that differ in one of their last two segments form a group. */
export function listGroups(route: string): string[] {
  if (route.endsWith(DIVERTED)) return []
  const parts = route.split('/')
  return [parts.length - 1, parts.length - 2].filter((at) => at > 1).map((at) => parts.with(at, ANY_NAME).join('/'))
}

export const isGroup = (route: string): boolean => route.includes(ANY_NAME)

/** In a group, each page fails only once, because one page says nothing about the others. */
function toGroups({ route, calls, failed, leading }: RouteCalls, table: Table): RouteCalls[] {
  return listGroups(route).map((group) => {
    const isRepeated = table.get(route)?.streak !== undefined && !isReported(table.get(group))
    const pages = isRepeated ? 0 : Math.min(1, failed)
    return { route: group, calls: calls - failed + pages, failed: pages, leading }
  })
}

function addCalls(known: CountedRoute, window: RouteCalls, at: number, fault: string | undefined): CountedRoute {
  const { calls, failed, leading } = window
  if (known.streak === undefined && failed === 0) return { ...known, usual: add(known.usual, window) }
  const skipped = known.streak === undefined ? leading : 0
  const earlier = known.streak ?? { ...NONE, after: 0, firstAt: at, lastAt: at, fault }
  const goesOn = known.streak === undefined || failureRate(window) > SCATTERED_SHARE
  const streak: Streak = goesOn
    ? { ...earlier, ...add(earlier, { calls: earlier.after + calls - skipped, failed }), after: 0, lastAt: at, fault }
    : { ...earlier, after: earlier.after + calls - failed }
  const counted = { ...known, usual: add(known.usual, { calls: skipped, failed: 0 }), streak }
  return isReported(counted) || 2 * streak.failed > streak.calls + streak.after ? counted : absorb(counted)
}

/** @param all the route that was requested last comes last */
function selectKept(all: CountedRoute[]): CountedRoute[] {
  if (all.length <= ESTABLISHED_ROUTES + LATEST_ROUTES) return all
  const rank = (one: CountedRoute): number =>
    Math.min(countSuccesses(one), LEAST_SUCCESSES) + Number(isReported(one)) * LEAST_SUCCESSES
  const ranked = all.slice(0, -LATEST_ROUTES).sort((a, b) => rank(a) - rank(b))
  const dropped = new Set(ranked.slice(0, -ESTABLISHED_ROUTES))
  return all.filter((one) => !dropped.has(one))
}

/** Returns the counts with which the next version begins. It has to repair a reported route, but not any other that fails now. */
export function inheritRoutes(all: readonly CountedRoute[]): CountedRoute[] {
  return all.map((one) => {
    const { route, before, usual, streak } = one
    const isFailing = streak?.after === 0 && streak.failed >= LEAST_FAILURES
    if (isFailing && !isReported(one)) return { route, before: { calls: 1, failed: 1 }, usual: NONE }
    const calls = Math.min(before.calls, INHERITED_CALLS)
    return { route, before: add(usual, { calls, failed: Math.round(calls * failureRate(before)) }), usual: NONE }
  })
}
