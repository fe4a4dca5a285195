/**
 * Notices that a version's requests begin to fail while the database already has the schema of a later release (SPEC L45). Such a
 * version is compared with its own calls from before the run of `migrateOnce`, and those calls then remain its usual ones.
 */
import { type CallCounts, exceedsLimits, failsMore } from '../../../schedule/traffic-comparison.ts'

/** About a minute of steady traffic. */
const MAX_WINDOWS = 12
/** One or two failures could have any cause. */
const LEAST_FAILURES = 3

export interface OldCodeWatch {
  /** The latest windows since the run began, newest first. */
  readonly windows: readonly CallCounts[]
  /** The calls that showed the failures. It is present for as long as the failures go on. */
  readonly failing?: CallCounts | undefined
}

export function watchOldCode(watch: OldCodeWatch | undefined, window: CallCounts, before: CallCounts): OldCodeWatch {
  const windows = [{ calls: window.calls, failed: window.failed }, ...(watch?.windows ?? [])].slice(0, MAX_WINDOWS)
  // Each period ends now, so that earlier good calls cannot dilute the failures, and rare failures still add up.
  const periods: CallCounts[] = []
  for (const { calls, failed } of windows) {
    const newer = periods.at(-1) ?? { calls: 0, failed: 0 }
    periods.push({ calls: newer.calls + calls, failed: newer.failed + failed })
  }
  const isEvidence = (period: CallCounts): boolean =>
    period.failed >= LEAST_FAILURES && (before.failed === 0 ? exceedsLimits(period, before) : failsMore(period, before))
  const found = periods.find(isEvidence)
  return found === undefined ? { windows } : { windows, failing: watch?.failing ?? found }
}
