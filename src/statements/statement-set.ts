/**
 * The operator statements that one peer has, with queries over them (SPEC T7 to T9). The set only grows, and no query result
 * depends on the order in which statements arrived. The peer stores one bit per statement. The statements themselves are in an
 * index that all peers of a process share.
 */

import { memoize } from '../caches.ts'
import { appliesTo, type PauseSubject, singlesOutHosts } from './pause-scope.ts'
import type { Statement } from './statement.ts'
import { type Held, StatementIndex, type StatementKind, type StatementOf } from './statement-index.ts'

export class StatementSet {
  readonly #known: StatementIndex
  #held: Held

  /** @param known The index to share with the other peers of this process. */
  constructor(hash53: (text: string) => number, known = new StatementIndex(hash53)) {
    this.#known = known
    this.#held = known.nothing
  }

  has(hash: string): boolean {
    const number = this.#known.numberOf(hash)
    return number !== undefined && this.#held.numbers.has(number)
  }
  get(hash: string): Statement | undefined {
    const number = this.#known.numberOf(hash)
    return number !== undefined && this.#held.numbers.has(number) ? this.#known.all[number] : undefined
  }
  get size(): number {
    return this.#held.numbers.size
  }
  all(): Iterable<Statement> {
    return this.#onlyHeld(this.#known.all)
  }
  /** The statements that this peer forwards without obeying them, because they require a field of a later release (SPEC U5). */
  get unreadable(): readonly Statement[] {
    return this.#onlyHeld(this.#known.unreadable)
  }
  /** When the newest statement was signed, in Unix milliseconds by the signer's clock, or 0 if that is unknown. */
  get signedAt(): number {
    return this.#held.signedAt
  }
  /** Equal sets have equal digests, whatever the order of arrival. */
  get digest(): string {
    return this.#held.digest
  }

  /**
   * Adds a statement. The result is `equivocation` if the set already has a different statement with the same keys and sequence
   * number. Both statements then count, and the more cautious one wins.
   */
  add(statement: Statement): 'added' | 'known' | 'equivocation' {
    const number = this.#known.add(statement)
    if (this.#held.numbers.has(number)) return 'known'
    const isEquivocation = this.#known.equivocations(this.#known.all[number]!).some(({ hash }) => this.has(hash))
    this.#held = this.#known.extended(this.#held, number, signedAt(statement))
    return isEquivocation ? 'equivocation' : 'added'
  }

  /**
   * Adds the statements that were stored before a restart. If several peers share the index and start from the same list, the
   * list is verified only once. This matters because a fleet with many groups has thousands of statements.
   */
  restore(stored: readonly (readonly [key: string, bytes: unknown])[], open: (bytes: Uint8Array) => Statement): void {
    const isFirst = this.size === 0
    const held = isFirst ? this.#known.restored(stored) : undefined
    if (held !== undefined) {
      this.#held = held
      return
    }
    for (const [, bytes] of stored) this.add(open(bytes as Uint8Array))
    if (isFirst) this.#known.noteRestored(stored, this.#held)
  }

  #about<W extends StatementKind>(what: W, subject: string): readonly StatementOf<W>[] {
    const stated = this.#known.about(what, subject)
    return stated.length === 0 ? stated : this.#onlyHeld(stated)
  }

  /**
   * Filters out the statements that this peer does not have. If it has them all, the original array is returned, because the
   * roster cache uses that array as its key.
   */
  #onlyHeld<S extends Statement>(statements: readonly S[]): readonly S[] {
    if (this.size === this.#known.all.length) return statements
    const isHeld = ({ hash }: S): boolean => this.has(hash)
    return statements.every(isHeld) ? statements : statements.filter(isHeld)
  }

  roster(group: string, number: number): Roster | undefined {
    return cachedRosters(this.#about('roster', group)).byNumber.get(number)
  }

  /** Returns the highest number N for which rosters 1 to N are all known, or 0 if roster 1 is unknown. */
  newestRoster(group: string): number {
    return cachedRosters(this.#about('roster', group)).newest
  }

  /** Returns the roster with the number `newestRoster(group)`, or undefined if the group is null or has no roster. */
  currentRoster(group: string | null): Roster | undefined {
    if (group === null) return undefined
    const { byNumber, newest } = cachedRosters(this.#about('roster', group))
    return byNumber.get(newest)
  }

  /** Whether any group has a roster. */
  get hasRosters(): boolean {
    for (const stated of this.#known.subjects('roster')) if (this.#onlyHeld(stated).length > 0) return true
    return false
  }

  /** The abort of an upgrade entry, if there is one. */
  abort(entryHash: string): Statement | undefined {
    return this.#about('abort', entryHash).at(-1)
  }

  /**
   * A quick test for statements of a given kind. False means that this peer has none. True is not conclusive, because the
   * statement may belong to another peer in this process.
   */
  mayHave(what: StatementKind): boolean {
    return this.#known.hasAny(what)
  }

  /** Whether an operator has allowed peers to delete the bundle of an entry once they no longer need it themselves. */
  forgotten(entryHash: string): boolean {
    return this.#about('forget', entryHash).length > 0
  }

  approved(entryHash: string): boolean {
    return this.#about('approve', entryHash).length > 0
  }

  /** Whether an operator has told peers to ignore the condition in an upgrade's schedule. */
  hastened(entryHash: string): boolean {
    return this.#about('hasten', entryHash).length > 0
  }

  /** Returns the statement that retires the version of an entry. If there are several, it returns the strictest. */
  retired(entryHash: string): Statement | undefined {
    const stated = this.#about('retire', entryHash)
    return stated.find(({ body }) => !body.callers) ?? stated[0]
  }

  /** Counts the retries that apply to this peer and allow it to discard a future simulation object that has missed calls. */
  discardRetries(peer: string): number {
    let count = 0
    for (const stated of this.#known.subjects('retry'))
      count += countRetriesFor(
        this.#onlyHeld(stated).filter(({ body }) => body.discardFuture === true),
        peer
      )
    return count
  }

  /**
   * Counts the retries of an entry that apply to this peer. A failed upgrade records this count, and may be attempted again
   * once the count is higher.
   */
  retries(entryHash: string, peer: string): number {
    return countRetriesFor(this.#about('retry', entryHash), peer)
  }

  listRetries(entryHash: string, peer: string): StatementOf<'retry'>[] {
    return this.#about('retry', entryHash).filter(({ body }) => (body.peer ?? peer) === peer)
  }

  /** Returns the orders of `upstart restart` for a peer, in the order of their arrival. */
  restartOrders(peer: string): readonly StatementOf<'retry'>[] {
    return this.#about('retry', peer)
  }

  leaveOrders(peer: string): readonly Statement[] {
    return this.#about('leave', peer)
  }

  /** The highest revoked ticket number of a peer; 0 if none is revoked. */
  revokedUpTo(peer: string): number {
    return this.#about('revoke', peer).reduce((most, { body }) => Math.max(most, body.upTo), 0)
  }

  /** Whether a peer is excluded from a group under this roster. */
  excluded(group: string, peer: string, roster: number): boolean {
    return this.#about('exclude', peer).some(({ body }) => body.group === group && body.roster >= roster)
  }

  /** Whether a peer is excluded from any group, and has not been listed again in a newer roster. */
  excludedAnywhere(peer: string): boolean {
    return this.#about('exclude', peer).some(({ body: { group, roster } }) => {
      const newest = this.newestRoster(group)
      return roster >= newest || this.roster(group, newest)?.members.includes(peer) === false
    })
  }

  /** Whether the pause with this hash has been lifted. */
  lifted(pause: string): boolean {
    return this.#about('resume', pause).length > 0
  }

  /**
   * Returns the pauses of an upgrade that are in force at `now`, in Unix milliseconds. If `subject` is given, only the pauses
   * that apply to it are returned.
   * @param entryHash null for an upgrade that has not been injected yet
   */
  pauses(entryHash: string | null, now: number, subject?: PauseSubject): Statement[] {
    return this.#pausesInForce(now).filter(
      ({ body }) =>
        (body.target === null || body.target === entryHash) &&
        (subject === undefined || appliesTo(body.of ?? {}, subject))
    )
  }

  /** Returns the pauses of an upgrade that single out hosts, including those that have expired or been lifted. */
  listHolds(entryHash: string): StatementOf<'pause'>[] {
    const ofEntry = this.#about('pause', '').filter(({ body }) => (body.target ?? entryHash) === entryHash)
    return ofEntry.filter(({ body }) => singlesOutHosts(body.of))
  }

  /** Returns the hashes of the entries that have a pause of their own. */
  listPausedEntries(now: number): string[] {
    return this.#pausesInForce(now).flatMap(({ body }) => body.target ?? [])
  }

  /** Returns when the next pause of a single version expires, or Infinity if none is in force. */
  findNextExpiryOfVersionPause(now: number): number {
    return this.#pausesInForce(now).findLast(({ body }) => body.target !== null)?.expires ?? Number.POSITIVE_INFINITY
  }

  /** Returns the pauses that have neither expired nor been lifted, with the latest expiry first. */
  #pausesInForce(now: number): readonly StatementOf<'pause'>[] {
    const pauses = this.#known.about('pause', '')
    if (pauses.length === 0) return pauses
    const expired = pauses.findIndex(({ expires }) => expires <= now)
    const unexpired = expired < 0 ? pauses : pauses.slice(0, expired)
    return this.#onlyHeld(unexpired).filter(({ hash }) => !this.lifted(hash))
  }
}

/**
 * Derives the signing time from the sequence number, which `upstart` sets to the time in microseconds. Other tools may number
 * statements differently, so a time after the expiry is treated as unknown.
 */
export const signedAt = ({ body, expires }: Statement): number =>
  body.sequence / 1000 < expires ? Math.floor(body.sequence / 1000) : 0

const countRetriesFor = (retries: readonly StatementOf<'retry'>[], peer: string): number =>
  retries.reduce((count, { body }) => (body.peer === null || body.peer === peer ? count + 1 : count), 0)

export interface Roster {
  group: string
  number: number
  /** For a disputed roster, this is the union of the members in all conflicting statements. */
  members: readonly string[]
  /** Whether two statements list different members under this number. No member may grant permits under a disputed roster. */
  disputed: boolean
}

export interface Rosters {
  /** The highest number N for which rosters 1 to N are all known, or 0 if roster 1 is unknown. */
  newest: number
  byNumber: ReadonlyMap<number, Roster>
}

/** Caches rosters by the array of statements that they were read from. This is safe because those arrays are never modified. */
const cachedRosters = memoize(readRosters)

const sameMembers = (a: readonly string[], b: readonly string[]): boolean =>
  a.length === b.length && a.every((m) => b.includes(m))

/** Builds the rosters of one group from all of its roster statements. */
export function readRosters(statements: readonly Pick<StatementOf<'roster'>, 'body'>[]): Rosters {
  const byNumber = new Map<number, Roster>()
  for (const { body } of statements) {
    const { group, number, members } = body
    const known = byNumber.get(number)
    const disputed = known !== undefined && (known.disputed || !sameMembers(known.members, members))
    // Sorting gives every peer the same order, whichever statement arrived first.
    const all = disputed ? [...new Set([...known.members, ...members])].sort() : members
    byNumber.set(number, { group, number, members: all, disputed })
  }
  let newest = 0
  while (byNumber.has(newest + 1)) newest += 1
  return { newest, byNumber }
}
