/** The text about an object's failed calls (SPEC S63). The dashboard uses it too, so it imports no schemas. */
import type { TrafficReport } from './traffic-report.ts'

/** In a record, a reason with this prefix describes the failed calls of the running version. */
export const CALLS_FAIL = 'calls fail: '

/**
 * Describes the failed calls of the running version for people, or returns an empty string. A record has room for one reason, which
 * may be about a later version instead.
 */
export function describeFailures(reason: string, report: TrafficReport | undefined): string {
  if (report?.fault !== undefined) return CALLS_FAIL + report.fault
  return reason.startsWith(CALLS_FAIL) ? reason : ''
}
