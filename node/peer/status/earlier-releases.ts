/** Interprets the reasons and the statuses of peers that run earlier releases (SPEC J3). */

import { findPhrase } from '../../../src/earlier-releases.ts'
import type { ObjectRecord } from '../../../src/overlay/protocol/record.ts'
import { advise, type Remedy } from '../../../src/remedy.ts'
import { readReasonFacts, withoutDeadline } from '../../../src/schedule/earlier-releases.ts'
import type { ReasonFacts } from '../../../src/schedule/verdict.ts'
import type { Concern, RolloutStep } from './report/status.ts'

/** Reads a wait from the sentence of a peer that publishes no facts. The oldest releases give no kind for a missing `--allow` (SPEC H11). */
export function readEarlierWait({ why, reason }: ObjectRecord): ReasonFacts & { kind?: string } {
  if (why?.kind === 'adoption' && findPhrase(reason, 'adoptionFailed') !== undefined) return { hasFailed: true }
  if (why !== undefined) return readReasonFacts(reason)
  return findPhrase(reason, 'notAllowed') === undefined ? {} : { kind: 'allow' }
}

/**
 * Removes misleading times from a reason. Earlier releases state the time that was left when the wait began, and never update
 * it. They also mention the schedule's deadline after a canary has failed, although the guards stop the roll-out regardless of
 * that deadline.
 */
export function lastingReason(reason: string): string {
  const whole = reason.replace(/\banother \w+ of (\w+)/, 'for $1')
  return / (rolled back|failed to install it|is unhealthy)(: |;)/.test(whole) ? withoutDeadline(whole) : whole
}

/** Names the setting of the time limit that a hook has exceeded, from the reason of a peer that publishes no facts. */
export const readTimeoutSetting = (reason = ''): string | undefined => findPhrase(reason, 'timeoutSetting')

/** Returns the version whose bundle a peer is fetching, from its reason. */
export const readFetchedVersion = (reason: string): number => Number(findPhrase(reason, 'fetchedVersion'))

/** Releases up to 0.4.0 report a step only as one text. */
export function partsOf({ text, title, constraints = [] }: RolloutStep): { title: string; constraints: string[] } {
  if (title !== undefined) return { title, constraints }
  const [first = '', ...others] = text.split('; ')
  return { title: first, constraints: others }
}

/** Releases up to 0.3.0 report a fix only as a sentence. */
export const remedyOf = ({ fix, remedy }: { fix: string; remedy?: Remedy | undefined }): Remedy =>
  remedy ?? advise('repair', fix)

/** Earlier releases do not report whether a concern affects clients, so that is inferred from its kind. */
export const affectsClients = (concern: Concern): boolean =>
  concern.affectsClients ?? (concern.kind === 'version' || concern.kind === 'peer')
