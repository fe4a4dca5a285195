/** Decides whether the start of a release is known to leave this peer's data unchanged (SPEC Y31). */
import type { LineageVersion } from '../../../src/upgrade/version-schema.ts'
import type { OldState } from '../objects/upgrade-attempt.ts'

/** What the rehearsal of an entry has observed on the state of an attempt. */
export interface RehearsedStart {
  entry: string
  attempt: number
  isDataUnchanged: boolean
}

/** @param rehearsal the last one on this peer. That of another peer says nothing about this peer's data. */
export function isStartHarmless(
  rehearsal: RehearsedStart | undefined,
  from: OldState,
  target: LineageVersion | undefined
): boolean {
  if (rehearsal?.isDataUnchanged !== true) return false
  return rehearsal.attempt === from.attempt && rehearsal.entry === target?.entry.hash
}
