/** What becomes of the votes in a copy that is restored (SPEC E13). Its member has forgotten what it promised and accepted since. */
import type { KeyValueStore } from '../../../src/versions/author-api.ts'
import type { Entry, Row } from './acceptor.ts'
import { type Ballot, higher, NO_BALLOT } from './ballot.ts'
import type { Bounds, MemberCells } from './member.ts'
import { groupsIn, StateCells } from './state-cells.ts'

/**
 * Has a member take its copy for an old one, whatever the others know of it: those that vote fill it before it votes itself. Two
 * members that are restored while the third one is away would else hold what they have for the newest state.
 */
export function distrust(cells: Pick<MemberCells<Entry>, 'reserve'>): void {
  // Any bound of this member that another one has heard of is above this one (E5).
  cells.reserve(NO_BALLOT)
}

/**
 * Takes over what copies of the other members have newer, for a group of which no member has its state left. A member that has the sum of
 * all copies may vote: what a majority had acknowledged before the oldest of them was made is in it.
 *
 * @returns number of rows that came from other copies
 */
export function merge<E extends Entry>(own: MemberCells<E>, copies: readonly MemberCells<E>[]): number {
  const all = [own, ...copies]
  // Else the group has yet to begin.
  if (!all.some(({ stage }) => stage === 'joined')) return 0
  let taken = 0
  for (const copy of copies)
    for (const [cell, { ballot, entry }] of copy.rows('', '')) {
      if (ballot <= (own.get(cell)?.ballot ?? NO_BALLOT)) continue
      // This member has not accepted it, so it is no vote (E6).
      const heard: Row<E> = { ballot, entry, heard: true }
      own.put(cell, heard)
      taken += 1
    }
  const bounds: Bounds = {}
  for (const { bounds: known } of all)
    for (const [peer, ballot] of Object.entries(known)) bounds[peer] = higher(bounds[peer] ?? NO_BALLOT, ballot)
  // Above all that any of them promised or accepted, as far as a copy knows of it.
  const told: Ballot[] = [...all.map(({ reserved }) => reserved), ...Object.values(bounds)]
  own.keep(bounds)
  own.reserve(told.reduce(higher, NO_BALLOT))
  own.enter('joined')
  return taken
}

/** The same of all that an object keeps with its groups. @returns the groups whose members have to fill it */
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
