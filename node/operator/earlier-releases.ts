/** Interprets the wait reasons in records from peers that run earlier releases (SPEC J3). */

import { findPhrase } from '../../src/earlier-releases.ts'
import type { ObjectRecord } from '../../src/overlay/protocol/record.ts'
import { advise, type Remedy } from '../../src/remedy.ts'
import { withoutDeadline } from '../../src/schedule/earlier-releases.ts'

/**
 * Returns the kind of an object's wait. Earlier releases give no kind for a missing `--allow`, so it is inferred from the text
 * (SPEC H11).
 */
export const waitKindOf = ({ why, reason }: Pick<ObjectRecord, 'why' | 'reason'>): string | undefined =>
  why?.kind ?? (findPhrase(reason, 'notAllowed') === undefined ? undefined : 'allow')

/**
 * Removes misleading times from a reason. Earlier releases state the time that was left when the wait began, and never update
 * it. They also mention the schedule's deadline after a canary has failed, although the guards stop the roll-out regardless of
 * that deadline.
 */
export function lastingReason(reason: string): string {
  const whole = reason.replace(/\banother \w+ of (\w+)/, 'for $1')
  return / (rolled back|failed to install it|is unhealthy)(: |;)/.test(whole) ? withoutDeadline(whole) : whole
}

/** Releases up to 0.3.0 report a fix only as a sentence. */
export const remedyOf = ({ fix, remedy }: { fix: string; remedy?: Remedy | undefined }): Remedy =>
  remedy ?? advise('repair', fix)
