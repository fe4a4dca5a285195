/**
 * Marks a traffic report whose failures are almost all requests that the client has abandoned (SPEC Y25). Such failures halt a
 * roll-out, because the version may be hanging. A cold cache causes them too, so commands wait to see whether the halt clears.
 */
import type { TrafficReport } from '../../protocol/traffic-report.ts'
import { showsFailures } from './incident.ts'
import type { FailureKinds } from './traffic-history.ts'

/** The share of failures that must be abandoned requests. It is below 1, because a busy service always has a few other failures. */
const LEAST_SHARE = 0.9

export const addFailures = (
  { failed, abandoned }: FailureKinds = { failed: 0, abandoned: 0 },
  window: { readonly failed: number; readonly abandoned?: number }
): FailureKinds => ({ failed: failed + window.failed, abandoned: abandoned + (window.abandoned ?? 0) })

export function markAbandoned({ onlyAbandoned: _, ...report }: TrafficReport, kinds?: FailureKinds): TrafficReport {
  if (kinds === undefined || kinds.abandoned < LEAST_SHARE * kinds.failed) return report
  const hasAlarm = showsFailures(report) || report.routeFindings?.broken !== undefined
  return hasAlarm ? { ...report, onlyAbandoned: true } : report
}
