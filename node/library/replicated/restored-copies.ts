/**
 * Makes a member's state safe to use after it has been restored from a backup (SPEC E13). A restored member has forgotten
 * everything that it promised and accepted after the backup was taken.
 */
import type { KeyValueStore } from '../../../src/versions/author-api.ts'
import type { Entry, Row } from './acceptor.ts'
import { type Ballot, higher, NO_BALLOT } from './ballot.ts'
import { highestBounds, type MemberCells } from './member.ts'
import { groupsIn, StateCells } from './state-cells.ts'

/**
 * Marks a member's state as outdated, so that the member recovers from voting members before it votes again. Otherwise, if two
 * members were restored while the third was down, they would assume that they had the latest state.
 */
export function distrust(cells: Pick<MemberCells<Entry>, 'reserve'>): void {
  // Any bound that the other members have stored for this member is higher than `NO_BALLOT`. Resetting the local bound
  // therefore marks the state as outdated (E5).
  cells.reserve(NO_BALLOT)
}

/**
 * Merges newer rows from the other members' backups, for a group in which every member has lost its state. A member with the
 * union of all backups may vote, because it has everything that was acknowledged before the oldest backup was taken.
 * @returns the number of rows that were taken from other backups
 */
export function merge<E extends Entry>(own: MemberCells<E>, copies: readonly MemberCells<E>[]): number {
  const all = [own, ...copies]
  // If no member has joined, the group was never founded and there is nothing to merge.
  if (!all.some(({ stage }) => stage === 'joined')) return 0
  let taken = 0
  for (const copy of copies)
    for (const [cell, { ballot, entry }] of copy.rows('', '')) {
      if (ballot <= (own.get(cell)?.ballot ?? NO_BALLOT)) continue
      // This member did not accept the row itself, so the row does not count as a vote (E6).
      const heard: Row<E> = { ballot, entry, heard: true }
      own.put(cell, heard)
      taken += 1
    }
  const bounds = highestBounds(all.map((one) => one.bounds))
  // Reserve a ballot that is at least as high as every promised or accepted ballot in the backups.
  const told: Ballot[] = [...all.map(({ reserved }) => reserved), ...Object.values(bounds)]
  own.keep(bounds)
  own.reserve(told.reduce(higher, NO_BALLOT))
  own.enter('joined')
  return taken
}

/**
 * Applies `distrust` to every group in an object's store.
 * @returns the groups in which the object has to recover its state from other members
 */
export function distrustCopy(state: KeyValueStore): string[] {
  const groups = groupsIn(state).filter((group) => new StateCells(state, group).stage === 'joined')
  for (const group of groups) distrust(new StateCells(state, group))
  return groups
}

export function mergeCopies(state: KeyValueStore, other: KeyValueStore): number {
  const groups = new Set([...groupsIn(state), ...groupsIn(other)])
  return [...groups].reduce(
    (taken, group) => taken + merge(new StateCells(state, group), [new StateCells(other, group)]),
    0
  )
}
