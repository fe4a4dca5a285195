/**
 * Distinguishes a brief outage from lasting failures (SPEC S63). Both halt a roll-out, but only lasting failures justify rolling back
 * a version that has been serving well. Hosts on the old version cannot settle this, because they often get too few requests to notice
 * a brief outage.
 */
import type { Worse } from '../../../schedule/schedule.ts'
import { type CallCounts, failsMore, mostlyFails } from '../../../schedule/traffic-comparison.ts'
import { shortened } from '../../../waiting-times.ts'
import type { RouteCalls } from '../../protocol/route-window.ts'
import type { TrafficReport } from '../../protocol/traffic-report.ts'
import { showsFailures } from './incident.ts'
import { countSuccesses, indexRoutes, type RouteTable } from './route-table.ts'
import { OUTAGE_MS } from './route-watch.ts'
import type { AlarmAge } from './traffic-history.ts'

export interface AlarmWindow extends CallCounts {
  readonly routes: readonly RouteCalls[]
  readonly ms: number
}

const LASTING: AlarmAge = { isLasting: true }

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

export const markBrief = ({ mayPass: _, ...report }: TrafficReport, age: AlarmAge | undefined): TrafficReport =>
  age?.isLasting === false && showsFailures(report) ? { ...report, mayPass: true } : report
