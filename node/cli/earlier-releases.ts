/** Lets commands work with peers of earlier releases (SPEC J3), which respond before they are ready. */
import type { Journal } from '../platform/adoption/journal.ts'
import type { View } from '../platform/adoption/peer-requests.ts'

/**
 * Returns whether a peer responded to `adopt` during its startup, before it knew which data it has. Such a response shows no
 * version, and its step is `returned` or `given`. An object that has really released its data shows the step `awaited`.
 */
export function isPremature({ version, step }: View, journal: Journal | undefined): boolean {
  const mayHaveData = journal?.step === 'adopted' || journal?.step === 'returning'
  return version === 0 && (step === 'returned' || (step === 'given' && mayHaveData))
}
