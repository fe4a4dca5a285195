/**
 * Notices a route that worked before the upgrade and fails now (SPEC S65). Such a route may have too few requests to move the error
 * rate. This file only produces the evidence, on which the guard and the standing of the version then act.
 */
import type { Worse } from '../../../schedule/schedule.ts'
import { failsMore, failureRate } from '../../../schedule/traffic-comparison.ts'
import { shortened } from '../../../waiting-times.ts'
import { WINDOW_MS } from '../../protocol/call-sample.ts'
import { MAX_WAIVED_ROUTES, type RouteFindings } from '../../protocol/traffic-report.ts'
import { isAlwaysRefused, toStreak } from './refused-routes.ts'
import { isGroup, isInside } from './route-groups.ts'
import { ALL_ROUTES, type RouteIds } from './route-names.ts'
import {
  type CountedRoute,
  countSuccesses,
  endStreak,
  findBaseline,
  isReported,
  LEAST_FAILURES,
  LEAST_SUCCESSES,
  type RouteTable,
  type Streak,
  successesIn
} from './route-table.ts'

/** How long a canary waits after a first failure, so that hosts on the old version can report whether the route fails there too. */
const HEARING_MS = WINDOW_MS + 2_000
/** The longer wait for a route that has already worked on this version, whose failures are more likely a brief outage. */
export const OUTAGE_MS = 30_000
/** After failures of nearly all requests, this many successes cannot be chance. */
const FEW_SUCCESSES = 3
export const MANY_SUCCESSES = 20
/** A streak is over once it has had no failure for this long, and enough successes. */
const CALM_MS = 20_000
/** A host on the old version publishes a route as failing after this many failures. */
export const SHARED_FAILURES = 2

export interface RouteCircumstances {
  /** The Unix time in milliseconds. */
  readonly at: number
  /** The limits of the version's guard, or undefined if a broken route would halt nothing. */
  readonly limits: Worse | undefined
  readonly isCleared: boolean
  readonly retries: number
  /** Whether most requests fail across all routes. An operator's retry then waives no route. */
  readonly isFailing: boolean
  /** What the neighbours on older versions publish, those on this version, and those on newer ones. */
  readonly older: readonly RouteFindings[]
  readonly alike: readonly RouteFindings[]
  readonly newer: readonly RouteFindings[]
  readonly ids: RouteIds
}

/** A clock that is set back must not make a wait endless. */
const hasPassed = (ms: number, since: number, at: number): boolean => Math.abs(at - since) >= ms

/** A route that failed only at times needs more successes in a row than chance would give it. */
function hasRecovered(streak: Streak, at: number): boolean {
  const needed = failureRate(streak) >= 0.9 ? FEW_SUCCESSES : MANY_SUCCESSES
  return streak.after >= needed && hasPassed(shortened(CALM_MS), streak.lastAt, at)
}

const hasWorkedHere = ({ usual }: CountedRoute): boolean => successesIn(usual) >= FEW_SUCCESSES
const hasEverWorked = (table: RouteTable, one: CountedRoute): boolean =>
  countSuccesses(one) > 0 || successesIn(findBaseline(table, one)) >= LEAST_SUCCESSES

function isBroken(table: RouteTable, one: CountedRoute, { at, limits, isCleared }: RouteCircumstances): boolean {
  const streak = one.streak!
  if (limits === undefined || streak.failed < LEAST_FAILURES) return false
  const patienceMs = hasWorkedHere(one) ? OUTAGE_MS : HEARING_MS
  if (streak.after > 0 || !hasPassed(patienceMs, streak.firstAt, at)) return false
  if (isCleared && successesIn(one.usual) >= LEAST_SUCCESSES) return false
  const before = findBaseline(table, one)
  return successesIn(before) >= LEAST_SUCCESSES && failsMore(streak, before, limits)
}

/** Whether the route also fails on a neighbour with an older version. A neighbour that reports a broken route itself is ignored. */
function isShared({ route, streak }: CountedRoute, { older, at, ids }: RouteCircumstances): boolean {
  if (hasPassed(OUTAGE_MS, streak!.lastAt, at)) return false
  const witnesses = older.filter(({ broken }) => broken === undefined)
  return witnesses.some(({ failingIds = [] }) => ids.covers(failingIds, route))
}

/** Lists the routes about which a canary asks the hosts on older versions. */
export function listRefused({ routes, waived = [] }: RouteTable, circumstances: RouteCircumstances): CountedRoute[] {
  const { limits, isCleared, ids } = circumstances
  if (limits === undefined || isCleared) return []
  return routes.filter((one) => isAlwaysRefused(one, limits) && !ids.covers(waived, one.route))
}

/** A group's waiver does not cover a page that has worked at this version, because that page evidently runs different code. */
function isWaived(one: CountedRoute, waived: readonly string[], ids: RouteIds): boolean {
  if (!ids.covers(waived, one.route)) return false
  if (!hasWorkedHere(one) || isGroup(one.route)) return true
  return [ALL_ROUTES, ids.identify(one.route), ids.identifyLegacy(one.route)].some((id) => waived.includes(id))
}

function listWaived({ routes, waived = [] }: RouteTable, circumstances: RouteCircumstances): string[] {
  const { retries, isFailing, alike, ids } = circumstances
  const retried = isFailing ? [] : routes.filter(({ streak }) => (streak?.retries ?? retries) < retries)
  const known = new Set([
    ...waived,
    ...retried.map(({ route, isLegacy }) => (isLegacy ? ids.identifyLegacy(route) : ids.identify(route))),
    ...alike.flatMap(({ waivedIds = [] }) => waivedIds)
  ])
  return known.has(ALL_ROUTES) || known.size > MAX_WAIVED_ROUTES ? [ALL_ROUTES] : [...known]
}

/** Whether narrower routes account for the failures of a group. A retry would otherwise waive all other pages of the group. */
function isExplained({ route, streak }: CountedRoute, known: readonly CountedRoute[]): boolean {
  if (!isGroup(route)) return false
  const inner = known.filter((one) => isInside(one.route, route))
  const explained = inner.reduce((sum, one) => sum + (isGroup(one.route) ? one.streak!.failed : 1), 0)
  return streak!.failed - explained < LEAST_FAILURES
}

/**
 * Decides which routes are reported as broken. A report ends only when the route recovers or an operator retries the version, so that
 * a later outage of the old version cannot lift the halt.
 */
export function reviewRoutes(table: RouteTable, circumstances: RouteCircumstances): RouteTable {
  const { at, retries, older, ids } = circumstances
  const waived = listWaived(table, circumstances)
  const withRetries = (one: CountedRoute, count: number | undefined): CountedRoute => ({
    ...one,
    streak: { ...one.streak!, retries: count }
  })
  const changed = new Map<string, CountedRoute>()
  const known: CountedRoute[] = []
  const suspects: CountedRoute[] = []
  const shared = table.routes.filter((one) => one.streak !== undefined && isShared(one, circumstances))
  // The groups of an excused page are excused too. The page loses its streak, so they would count each of its failures as new.
  const isExcused = ({ route }: CountedRoute): boolean =>
    shared.some((one) => one.route === route || (isGroup(route) && isInside(one.route, route)))
  for (const one of table.routes) {
    if (one.streak === undefined) continue
    if (hasRecovered(one.streak, at)) changed.set(one.route, endStreak(one))
    else if (isWaived(one, waived, ids)) known.push(withRetries(one, undefined))
    else if (isReported(one)) known.push(withRetries(one, retries))
    // A route that has never worked cannot be broken, and a host on a newer version has to learn that it fails here.
    else if (hasEverWorked(table, one) && isExcused(one)) changed.set(one.route, { ...one, streak: undefined })
    else if (isBroken(table, one, circumstances)) suspects.push(one)
  }
  const accepted = older.flatMap(({ acceptedIds = [] }) => acceptedIds)
  for (const one of listRefused({ ...table, waived }, circumstances))
    if (accepted.includes(ids.identify(one.route))) suspects.push({ ...one, streak: toStreak(one, at) })
  const broken = suspects.filter((one) => !isExplained(one, [...known, ...suspects]))
  for (const one of [...known, ...broken.map((one) => withRetries(one, retries))]) changed.set(one.route, one)
  const routes = table.routes.map((one) => changed.get(one.route) ?? one)
  const hasEnded = table.routes.some(isReported) && !routes.some(isReported)
  const ended = hasEnded ? (table.ended ?? 0) + 1 : table.ended
  return { ...table, routes, ...(waived.length > 0 && { waived }), ended }
}

export function listFailedWithin(ms: number, { routes }: RouteTable, at: number): CountedRoute[] {
  const isFailing = ({ failed, lastAt, isRefusal }: Streak): boolean =>
    failed >= SHARED_FAILURES && !isRefusal && !hasPassed(ms, lastAt, at)
  return routes.filter(({ streak }) => streak !== undefined && isFailing(streak))
}

/** Whether the mere passing of time may change the findings. */
export const isUnsettled = (table: RouteTable, at: number): boolean => listFailedWithin(OUTAGE_MS, table, at).length > 0

/** Counts the failures of the routes that are reported or waived. */
export function countKnownFailures({ routes, waived = [] }: RouteTable, ids: RouteIds): number {
  const reported = routes.filter(isReported).map(({ route }) => route)
  const isKnown = (route: string): boolean =>
    reported.some((one) => one === route || isInside(route, one)) || ids.covers(waived, route)
  const failing = routes.filter(({ streak }) => streak !== undefined && !streak.isRefusal)
  const pages = failing.filter(({ route }) => !isGroup(route) && isKnown(route))
  return pages.reduce((sum, { streak }) => sum + streak!.failed, 0)
}
