/**
 * Notices a route that worked before the upgrade and fails now (SPEC S65). Such a route may have too few requests to move the error
 * rate. This file only produces the evidence, on which the guard and the standing of the version then act.
 */
import type { Worse } from '../../../schedule/schedule.ts'
import { failsMore, failureRate } from '../../../schedule/traffic-comparison.ts'
import { shortened } from '../../../waiting-times.ts'
import { WINDOW_MS } from '../../protocol/call-sample.ts'
import { MAX_LISTED_ROUTES, type RouteFindings } from '../../protocol/traffic-report.ts'
import {
  type CountedRoute,
  countSuccesses,
  endStreak,
  findBaseline,
  isGroup,
  isReported,
  LEAST_FAILURES,
  LEAST_SUCCESSES,
  listGroups,
  type Streak,
  successesIn
} from './route-counts.ts'

/** By this time after a first failure, the hosts on the old version have said whether they have it too. */
const HEARING_MS = WINDOW_MS + 2_000
/** A route that has already worked on this version is more likely to be in a passing outage. */
const OUTAGE_MS = 30_000
/** After failures of nearly all requests, this many successes cannot be chance. */
const FEW_SUCCESSES = 3
export const MANY_SUCCESSES = 20
/** A streak is over once it has had no failure for this long, and enough successes. */
const CALM_MS = 20_000
/** A host on the old version lists a route from this many failures on, until this long after the last one. */
const SHARED_FAILURES = 2
const SHARED_MS = 15_000

export interface RouteWatch extends Pick<RouteFindings, 'waived' | 'ended'> {
  readonly routes: readonly CountedRoute[]
}

export interface RouteCircumstances {
  /** The Unix time in milliseconds. */
  readonly at: number
  /** The limits of the version's guard, or undefined if a broken route would halt nothing. */
  readonly limits: Worse | undefined
  readonly isCleared: boolean
  readonly retries: number
  /** Whether most of all requests fail, which no retry may hide. */
  readonly isFailing: boolean
  /** What the neighbours on older versions publish, and those on this version. */
  readonly older: readonly RouteFindings[]
  readonly alike: readonly RouteFindings[]
}

/** Whether a list has a route, or a group of it. */
export const isListed = (list: readonly string[], route: string): boolean =>
  [route, ...listGroups(route)].some((one) => list.includes(one))

/** A full list stands for all routes. */
const covers = (list: readonly string[] | undefined, route: string): boolean =>
  list !== undefined && (list.length >= MAX_LISTED_ROUTES || isListed(list, route))

/** A clock that is set back must not make a wait endless. */
const hasPassed = (ms: number, since: number, at: number): boolean => Math.abs(at - since) >= ms

/** A route that failed only at times needs more successes in a row than chance would give it. */
function hasRecovered(streak: Streak, at: number): boolean {
  const needed = failureRate(streak) >= 0.9 ? FEW_SUCCESSES : MANY_SUCCESSES
  return streak.after >= needed && hasPassed(shortened(CALM_MS), streak.lastAt, at)
}

function isBroken({ routes }: RouteWatch, one: CountedRoute, { at, limits, isCleared }: RouteCircumstances): boolean {
  const streak = one.streak!
  if (limits === undefined || streak.failed < LEAST_FAILURES) return false
  const patienceMs = successesIn(one.usual) >= FEW_SUCCESSES ? OUTAGE_MS : HEARING_MS
  if (streak.after > 0 || !hasPassed(patienceMs, streak.firstAt, at)) return false
  if (isCleared && successesIn(one.usual) >= LEAST_SUCCESSES) return false
  const before = findBaseline(routes, one)
  return successesIn(before) >= LEAST_SUCCESSES && failsMore(streak, before, limits)
}

/** A host whose own version has broken a route excuses nothing. */
function isShared({ route, streak }: CountedRoute, older: readonly RouteFindings[], at: number): boolean {
  if (hasPassed(OUTAGE_MS, streak!.lastAt, at)) return false
  return older.some(({ failing, broken }) => broken === undefined && covers(failing, route))
}

/** Once a route is reported, only its recovery or a retry ends that. A later outage of the old version must not lift the halt. */
export function reviewRoutes(watch: RouteWatch, circumstances: RouteCircumstances): RouteWatch {
  const { at, retries, isFailing, older, alike } = circumstances
  const retried = watch.routes.filter(({ streak }) => (streak?.retries ?? retries) < retries).map(({ route }) => route)
  const known = [watch, ...alike].flatMap((one) => one.waived ?? [])
  const waived = [...new Set([...known, ...(isFailing ? [] : retried)])].slice(0, MAX_LISTED_ROUTES)
  const routes = watch.routes.map((one): CountedRoute => {
    const { route, streak } = one
    if (streak === undefined) return one
    if (hasRecovered(streak, at)) return endStreak(one)
    if (covers(waived, route)) return { ...one, streak: { ...streak, retries: undefined } }
    if (isReported(one)) return { ...one, streak: { ...streak, retries } }
    if (isShared(one, older, at)) return { ...one, streak: undefined }
    return isBroken(watch, one, circumstances) ? { ...one, streak: { ...streak, retries } } : one
  })
  const hasEnded = watch.routes.some(isReported) && !routes.some(isReported)
  return { routes, ...(waived.length > 0 && { waived }), ended: hasEnded ? (watch.ended ?? 0) + 1 : watch.ended }
}

const listFailedWithin = (ms: number, { routes }: RouteWatch, at: number): CountedRoute[] =>
  routes.filter(({ streak }) => (streak?.failed ?? 0) >= SHARED_FAILURES && !hasPassed(ms, streak!.lastAt, at))

/** Whether the mere passing of time may change the findings. */
export const isUnsettled = (watch: RouteWatch, at: number): boolean => listFailedWithin(OUTAGE_MS, watch, at).length > 0

/** Lists what a host on the old version tells the canaries. Paths that a scanner has invented must not fill the list. */
export function listFailing(watch: RouteWatch, at: number): string[] {
  const failing = listFailedWithin(SHARED_MS, watch, at)
  const real = failing.filter((one) => countSuccesses(one) > 0)
  const listed = failing.length < MAX_LISTED_ROUTES ? failing : real
  return listed
    .map(({ route }) => route)
    .sort()
    .slice(0, MAX_LISTED_ROUTES)
}

/** Counts the failures of the routes that are reported or waived. */
export function countKnownFailures({ routes, waived = [] }: RouteWatch): number {
  const known = [...waived, ...routes.filter(isReported).map(({ route }) => route)]
  const failing = routes.filter(({ route, streak }) => streak !== undefined && !isGroup(route))
  return failing.reduce((sum, { route, streak }) => sum + (isListed(known, route) ? streak!.failed : 0), 0)
}

/** Returns undefined if there is nothing to say. The route that broke first stands for all. */
export function toFindings(
  { routes, waived, ended }: RouteWatch,
  failing: readonly string[],
  isSoleCause: boolean
): RouteFindings | undefined {
  const reported = routes.filter(isReported)
  const [first] = reported.sort((a, b) => a.streak!.firstAt - b.streak!.firstAt || (a.route < b.route ? 1 : -1))
  const describe = (one: CountedRoute): RouteFindings['broken'] => {
    const { calls, failed, fault } = one.streak!
    const others = reported.length - 1
    return {
      route: one.route,
      now: { calls, failed },
      before: findBaseline(routes, one),
      others,
      isSoleCause,
      ...(fault && { fault })
    }
  }
  const findings = {
    ...(first && { broken: describe(first) }),
    ...(failing.length > 0 && { failing }),
    ...(waived && { waived }),
    ...(ended !== undefined && { ended })
  }
  return Object.keys(findings).length > 0 ? findings : undefined
}
