/**
 * Lets the routes of an application decide when an alarm about its failed requests ends (SPEC S62). The alarm keeps its figures until
 * the routes that failed have worked again. The counts of recent calls are then reset, however small they are.
 */
import { type CallCounts, failsMore, manyFail, mostlyFails } from '../../../schedule/traffic-comparison.ts'
import { addSamples, type CallSample, NO_CALLS } from '../../protocol/call-sample.ts'
import type { RouteCalls } from '../../protocol/route-window.ts'
import type { Baseline } from '../../protocol/traffic-report.ts'
import { addFailedRoutes, fadeRoutes, findOpenRoute, haveRecovered } from './failed-routes.ts'
import { NO_ROUTES } from './route-table.ts'
import { figuresIn, restartRecent, type TrafficHistory } from './traffic-history.ts'

const NO_CALM = { ...NO_CALLS, ms: 0 }

export interface RoutedWindow extends CallSample {
  readonly routes: readonly RouteCalls[]
  readonly ms: number
  /** When the window ended, in Unix milliseconds. */
  readonly at: number
}

interface Judged {
  readonly recent: CallCounts
  readonly usual?: CallCounts | undefined
  readonly baseline?: CallCounts | undefined
}

/** Whether a guard or the status takes these figures for failing calls. */
export const showsFailures = ({ recent, usual, baseline }: Judged): boolean =>
  manyFail(recent) || [usual, baseline].some((before) => before !== undefined && failsMore(recent, before))

/**
 * @param history has the calls of the window, but not yet its routes
 * @param isPublished whether the fleet still sees an alarm, which returns with its figures if the failures do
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
  if (findOpenRoute(failedRoutes) !== undefined)
    return { ...plain, failedRoutes, incident: { state: 'open', figures, calm, retries: incident?.retries } }

  const recovered = { failedRoutes, incident: { state: 'recovered', figures, calm } } as const
  if (calm.calls > 0 && haveRecovered(failedRoutes)) return { ...restartRecent(plain, calm), ...recovered }
  // The routes work at times, so only the error rate can tell.
  if (!isFailing && !isPublished) return plain
  return { ...plain, failedRoutes, incident: { state: 'uncertain', figures: isFailing ? measured : figures, calm } }
}

/** Whether the error rate is normal, so that only routes that have not worked again keep the alarm. */
export function awaitsOnlyRoutes({ incident, ...plain }: TrafficHistory, baseline: Baseline | undefined): boolean {
  return incident !== undefined && !showsFailures({ ...figuresIn(plain, baseline), baseline })
}

/** Stops waiting for routes that nobody may request again, provided that nothing else keeps the alarm. */
export function dismissRoutes(history: TrafficHistory, baseline: Baseline | undefined): TrafficHistory {
  const { incident: _, failedRoutes: _routes, ...plain } = history
  return awaitsOnlyRoutes(history, baseline) ? plain : history
}

/** Forgets the recent calls and their alarm, because an operator has accepted the failures among them. */
export function dismissFailures({ incident: _, failedRoutes: _routes, ...plain }: TrafficHistory): TrafficHistory {
  return restartRecent(plain, NO_CALM)
}
