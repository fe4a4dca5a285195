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
  isReported,
  LEAST_FAILURES,
  LEAST_SUCCESSES,
  type Streak,
  successesIn
} from './route-counts.ts'

/** By this time after a first failure, the hosts on the old version have said whether they have it too. */
const HEARING_MS = WINDOW_MS + 2_000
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
  /** What the neighbours on older versions publish, and those on this version. */
  readonly older: readonly RouteFindings[]
  readonly alike: readonly RouteFindings[]
}

/** A full list stands for all routes. */
const covers = (list: readonly string[] | undefined, route: string): boolean =>
  list !== undefined && (list.length >= MAX_LISTED_ROUTES || list.includes(route))

/** A clock that is set back must not make a wait endless. */
const hasPassed = (ms: number, since: number, at: number): boolean => Math.abs(at - since) >= ms

/** A route that failed only at times needs more successes in a row than chance would give it. */
function hasRecovered(streak: Streak, at: number): boolean {
  const needed = failureRate(streak) >= 0.9 ? 3 : 20
  return streak.after >= needed && hasPassed(shortened(CALM_MS), streak.lastAt, at)
}

function isBroken({ routes }: RouteWatch, one: CountedRoute, { at, limits, isCleared }: RouteCircumstances): boolean {
  const streak = one.streak!
  if (limits === undefined || streak.failed < LEAST_FAILURES) return false
  if (streak.after > 0 || !hasPassed(HEARING_MS, streak.firstAt, at)) return false
  if (isCleared && successesIn(one.usual) >= LEAST_SUCCESSES) return false
  const before = findBaseline(routes, one)
  return successesIn(before) >= LEAST_SUCCESSES && failsMore(streak, before, limits)
}

/** Once a route is reported, only its recovery or a retry ends that. A later outage of the old version must not lift the halt. */
export function reviewRoutes(watch: RouteWatch, circumstances: RouteCircumstances): RouteWatch {
  const { at, retries, older, alike } = circumstances
  const retried = watch.routes.filter(({ streak }) => (streak?.retries ?? retries) < retries).map(({ route }) => route)
  const known = [watch, ...alike].flatMap((one) => one.waived ?? [])
  const waived = [...new Set([...known, ...retried])].slice(0, MAX_LISTED_ROUTES)
  const routes = watch.routes.map((one): CountedRoute => {
    const { route, streak } = one
    if (streak === undefined) return one
    if (hasRecovered(streak, at)) return endStreak(one)
    if (covers(waived, route)) return { ...one, streak: { ...streak, retries: undefined } }
    if (isReported(one)) return one
    if (older.some(({ failing }) => covers(failing, route))) return endStreak(one)
    return isBroken(watch, one, circumstances) ? { ...one, streak: { ...streak, retries } } : one
  })
  const hasEnded = watch.routes.some(isReported) && !routes.some(isReported)
  return { routes, ...(waived.length > 0 && { waived }), ended: hasEnded ? (watch.ended ?? 0) + 1 : watch.ended }
}

const listFailedWithin = (ms: number, { routes }: RouteWatch, at: number): CountedRoute[] =>
  routes.filter(({ streak }) => (streak?.failed ?? 0) >= SHARED_FAILURES && !hasPassed(ms, streak!.lastAt, at))

/** Whether the mere passing of time may change the findings. */
export const isUnsettled = (watch: RouteWatch, at: number): boolean => listFailedWithin(CALM_MS, watch, at).length > 0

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

/** Returns undefined if there is nothing to say. The route that broke first stands for all. */
export function toFindings(
  { routes, waived, ended }: RouteWatch,
  failing: readonly string[]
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
