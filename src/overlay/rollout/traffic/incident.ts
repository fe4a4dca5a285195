/**
 * Decides when an alarm about an application's failed requests ends (SPEC S62). The report keeps the figures that raised the alarm
 * until the failed routes work again. The counts of recent calls then restart from the calls since the last failure, even if those are
 * few.
 */
import { type CallCounts, failsMore, manyFail, mostlyFails } from '../../../schedule/traffic-comparison.ts'
import { addSamples, type CallSample, NO_CALLS } from '../../protocol/call-sample.ts'
import type { RouteCalls } from '../../protocol/route-window.ts'
import type { Baseline } from '../../protocol/traffic-report.ts'
import { addFailedRoutes, fadeRoutes, findOpenRoute, haveRecovered } from './failed-routes.ts'
import type { RouteIds } from './route-names.ts'
import { countSuccesses, NO_ROUTES } from './route-table.ts'
import { figuresIn, restartRecent, type TrafficHistory } from './traffic-history.ts'

/** Fewer requests than this say nothing about the error rate. */
export const LEAST_VISITS = 10
const NO_CALM = { ...NO_CALLS, ms: 0 }

export interface RoutedWindow extends CallSample {
  readonly routes: readonly RouteCalls[]
  readonly probes: number
  /** Whether an older host is serving well. */
  readonly hasWitness: boolean
  readonly ms: number
  /** When the window ended, in Unix milliseconds. */
  readonly at: number
}

interface Judged {
  readonly recent: CallCounts
  readonly usual?: CallCounts | undefined
  readonly baseline?: CallCounts | undefined
}

/** Whether a guard or the status would conclude from these figures that calls are failing. */
export const showsFailures = ({ recent, usual, baseline }: Judged): boolean =>
  manyFail(recent) || [usual, baseline].some((before) => before !== undefined && failsMore(recent, before))

/**
 * @param history already includes the window's call counts, but not yet its routes
 * @param isPublished whether the alarm is still published. If so, new failures reopen the same incident.
 */
export function followRoutes(
  history: TrafficHistory,
  window: RoutedWindow,
  baseline: Baseline | undefined,
  isPublished: boolean
): TrafficHistory {
  const { incident: earlier, failedRoutes: known = [], ...plain } = history
  const isOver = earlier?.state === 'recovered' && !isPublished
  const incident = isOver ? undefined : earlier
  const measured = figuresIn(plain, baseline)
  const isFailing = showsFailures({ ...measured, baseline }) || history.oldCode?.failing !== undefined
  const hasSubsided = incident !== undefined && !isFailing
  const table = history.routeTable ?? NO_ROUTES
  const failedRoutes = addFailedRoutes(isOver ? [] : known, table, window.routes, window.at, hasSubsided)
  if (incident === undefined && !isFailing)
    return { ...plain, failedRoutes: fadeRoutes(failedRoutes, window.calls - window.failed) }

  const { figures: held = measured, calm: calmBefore = NO_CALM } = incident ?? {}
  const isDiluted = mostlyFails(held.recent) && !mostlyFails(measured.recent)
  const isNews = isFailing && window.failed > 0
  const figures = isNews && !isDiluted ? measured : held
  const calm = window.failed > 0 ? NO_CALM : { ...addSamples(calmBefore, window), ms: calmBefore.ms + window.ms }
  const visits = window.failed > 0 ? 0 : (incident?.visits ?? 0) + window.calls - window.probes
  const hadWitness = window.failed > 0 ? window.hasWitness : incident?.hadWitness
  const open = { state: 'open', figures, calm, visits, hadWitness, retries: incident?.retries } as const
  if (findOpenRoute(failedRoutes) !== undefined) return { ...plain, failedRoutes, incident: open }

  const recovered = { failedRoutes, incident: { state: 'recovered', figures, calm } } as const
  if (calm.calls > 0 && haveRecovered(failedRoutes)) return { ...restartRecent(plain, calm), ...recovered }
  // The routes fail intermittently, so the error rate decides when the alarm ends.
  if (!isFailing && !isPublished) return plain
  return { ...plain, failedRoutes, incident: { state: 'uncertain', figures: isFailing ? measured : figures, calm } }
}

/**
 * Stops waiting for the routes that have never worked on this host and fail on a good release too. A visitor has probably made them up,
 * so they would hold the roll-out back forever. Returns the same history if there are none.
 * @param failing the ids of what fails on that release. Only a route's own id counts, because a wider one also covers new routes.
 */
export function excuseRoutes(history: TrafficHistory, failing: readonly string[], ids: RouteIds): TrafficHistory {
  const { failedRoutes: known = [], routeTable = NO_ROUTES } = history
  const hasWorked = (route: string): boolean => countSuccesses(routeTable.routes.find((one) => one.route === route)) > 0
  const awaited = known.filter(({ route }) => !failing.includes(ids.identify(route)) || hasWorked(route))
  return awaited.length === known.length ? history : { ...history, failedRoutes: awaited }
}

/** Whether the error rate is normal, and the alarm stays open only because some routes have not worked again. */
export function awaitsOnlyRoutes({ incident, ...plain }: TrafficHistory, baseline: Baseline | undefined): boolean {
  return incident !== undefined && !showsFailures({ ...figuresIn(plain, baseline), baseline })
}

/**
 * Whether a route that once worked has failed, and hardly anybody has come since. Health checks then make the error rate look normal,
 * although nothing has recovered. Any visitor can make a made-up page fail, so such a page does not count.
 */
export function isDeserted({ incident, failedRoutes = [], routeTable = NO_ROUTES }: TrafficHistory): boolean {
  if (incident?.state !== 'open' || (incident.visits ?? incident.calm.calls) >= LEAST_VISITS) return false
  const open = findOpenRoute(failedRoutes)
  const hasWorkedSince = failedRoutes.some(({ route, after }) => route === open && after > 0)
  return !hasWorkedSince && countSuccesses(routeTable.routes.find(({ route }) => route === open)) > 0
}

/** Ends an alarm that is only waiting for routes, because nobody may ever request them again. */
export function dismissRoutes(history: TrafficHistory, baseline: Baseline | undefined): TrafficHistory {
  const { incident: _, failedRoutes: _routes, ...plain } = history
  return awaitsOnlyRoutes(history, baseline) ? plain : history
}

/** Forgets the recent calls and their alarm, because an operator has accepted the failures among them. */
export function dismissFailures({ incident: _, failedRoutes: _routes, ...plain }: TrafficHistory): TrafficHistory {
  return restartRecent(plain, NO_CALM)
}
