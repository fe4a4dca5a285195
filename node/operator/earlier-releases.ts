/** Reads the reasons in the records of earlier releases (SPEC J3). */
import { findPhrase } from '../../src/earlier-releases.ts'
import type { ObjectRecord } from '../../src/overlay/protocol/record.ts'
import { withoutDeadline } from '../../src/schedule/verdict.ts'

/** What an object waits for. Earlier releases give no kind for a missing `--allow`, so only their sentence shows it (SPEC H11). */
export const waitKindOf = ({ why, reason }: Pick<ObjectRecord, 'why' | 'reason'>): string | undefined =>
  why?.kind ?? (findPhrase(reason, 'notAllowed') === undefined ? undefined : 'allow')

/**
 * Earlier releases say what time was left when a reason arose, which is not repeated while that passes. And a failed canary stops the others
 * by their guards, whatever the deadline of the schedule is.
 */
export function lastingReason(reason: string): string {
  const whole = reason.replace(/\banother \w+ of (\w+)/, 'for $1')
  return / (rolled back|is unhealthy)(: |;)/.test(whole) ? withoutDeadline(whole) : whole
}
