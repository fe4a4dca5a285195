/**
 * Tells whether the failures of a version are merely requests that their clients have abandoned (SPEC Y25). Those halt a roll-out
 * like any others, because the version may hang. But they also occur while a cache is cold, so commands wait for such a halt to end.
 */
import type { TrafficReport } from '../../protocol/traffic-report.ts'
import { showsFailures } from './incident.ts'
import type { FailureKinds } from './traffic-history.ts'

/** A busy service always has a few other failures, which do not explain a halt. */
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
