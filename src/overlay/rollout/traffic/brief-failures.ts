/**
 * Distinguishes a brief outage from lasting failures (SPEC S63). Both halt a roll-out, but only lasting failures justify rolling back
 * a version that has been serving well. Hosts on the old version cannot settle this, because they often get too few requests to notice
 * a brief outage.
 */
import type { Worse } from '../../../schedule/schedule.ts'
import { type CallCounts, failsMore, mostlyFails } from '../../../schedule/traffic-comparison.ts'
import { shortened } from '../../../waiting-times.ts'
import type { RouteCalls } from '../../protocol/route-window.ts'
import type { Baseline, TrafficReport } from '../../protocol/traffic-report.ts'
import { isDeserted, LEAST_VISITS, showsFailures } from './incident.ts'
import { countSuccesses, indexRoutes, type RouteTable } from './route-table.ts'
import { OUTAGE_MS } from './route-watch.ts'
import type { AlarmAge, TrafficHistory } from './traffic-history.ts'

export interface AlarmWindow extends CallCounts {
  readonly routes: readonly RouteCalls[]
  readonly ms: number
}

export const LASTING: AlarmAge = { isLasting: true }
/** A quiet site is given this long at most for a visitor to show that it has recovered. */
const MAX_SILENCE_MS = 5 * 60_000

/** If the version has never served requests successfully, its failures count as lasting from the start. */
export const beginAlarm = (hasServedRequests: boolean): AlarmAge =>
  hasServedRequests ? { isLasting: false, ms: 0, later: { calls: 0, failed: 0 } } : LASTING

/** Ignores the failures of routes that have never succeeded, because any visitor can keep requesting made-up URLs that fail. */
function withoutUnknownPages({ calls, failed, routes }: AlarmWindow, table: RouteTable): CallCounts {
  const index = indexRoutes(table)
  const unknown = routes.filter(({ route }) => countSuccesses(index.get(route)) === 0)
  const failures = unknown.reduce((sum, one) => sum + one.failed, 0)
  const omitted = Math.min(failed, failures)
  return { calls: calls - omitted, failed: failed - omitted }
}

/** @param standard the calls before the upgrade, and the guard's limits */
export function ageAlarm(
  age: AlarmAge,
  window: AlarmWindow,
  table: RouteTable,
  standard: { before: CallCounts | undefined; limits: Worse | undefined }
): AlarmAge {
  if (age.isLasting) return age
  if (age.ms < shortened(OUTAGE_MS)) return { ...age, ms: age.ms + window.ms }
  const { before, limits } = standard
  const { calls, failed } = withoutUnknownPages(window, table)
  const later = { calls: age.later.calls + calls, failed: age.later.failed + failed }
  const isLasting = mostlyFails(later) || (before !== undefined && failsMore(later, before, limits))
  return isLasting ? LASTING : { ...age, later }
}

/**
 * Silence is no recovery. Returns the Unix time from which failures count as lasting unless visitors come, or infinity. Several times
 * as many visitors must be overdue as would have shown a recovery.
 */
export function findLastingTime(history: TrafficHistory, baseline: Baseline | undefined): number {
  if (!isDeserted(history)) return Number.POSITIVE_INFINITY
  const overdueMs = (3 * LEAST_VISITS * 1000) / (baseline?.visitsPerSecond ?? baseline?.perSecond ?? 0)
  const lastFailureAt = Math.max(...history.failedRoutes!.map(({ at }) => at))
  return lastFailureAt + shortened(Math.max(OUTAGE_MS, Math.min(overdueMs, MAX_SILENCE_MS)))
}

export const markBrief = ({ mayPass: _, ...report }: TrafficReport, age: AlarmAge | undefined): TrafficReport =>
  age?.isLasting === false && showsFailures(report) ? { ...report, mayPass: true } : report
