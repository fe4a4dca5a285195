/** Lets commands work with peers of earlier releases (SPEC J3), which omit fields of the status or respond before they are ready. */
import { causeOf } from '../config/setting-problems.ts'
import type { Concern, Status } from '../operator/status.ts'
import type { Journal } from '../relocation/adoption/journal.ts'
import type { View } from '../relocation/adoption/peer-requests.ts'

/** Returns whether a concern affects clients. Earlier releases do not report this, so it is inferred from the kind. */
export const affectsClients = (concern: Concern): boolean =>
  concern.affectsClients ?? (concern.kind === 'version' || concern.kind === 'peer')

/** Describes the problems of a peer whose release does not include them in `concerns`. */
export function describeEarlierProblems({ ticket, problems, concerns, peer }: Status): string[] {
  if (ticket?.isGood === false && problems === undefined)
    return [
      `its ticket (until ${ticket.expires}) is no longer valid, so other peers refuse it; write a new one with "upstart admit ${peer}"`
    ]
  if (concerns !== undefined || problems === undefined) return []
  return problems.map((one) => `${one.grade === 'bad' ? 'problem' : 'warning'}: ${causeOf(one)}; ${one.fix}`)
}

/**
 * Returns whether a peer responded to `adopt` during its startup, before it knew which data it has. Such a response shows no
 * version, and its step is `returned` or `given`. An object that has really released its data shows the step `awaited`.
 */
export function isPremature({ version, step }: View, journal: Journal | undefined): boolean {
  const mayHaveData = journal?.step === 'adopted' || journal?.step === 'returning'
  return version === 0 && (step === 'returned' || (step === 'given' && mayHaveData))
}
