/**
 * The statements that a peer has, and what they mean together, in whatever order they arrived (SPEC T7 to T9). A peer stores
 * one bit for each: the statements themselves are in an index that all peers of a process share.
 */

import type { Statement, StatementBody } from './statement.ts'
import { type Held, StatementIndex, type StatementKind, type StatementOf } from './statement-index.ts'

export class StatementSet {
  readonly #known: StatementIndex
  #held: Held

  /** @param known the index to share with other peers of this process */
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
  /** When the last of them was signed, by the signer's clock, Unix ms; 0 if unknown. */
  get signedAt(): number {
    return this.#held.signedAt
  }
  /** Equal sets have equal digests, whatever the order of arrival. */
  get digest(): string {
    return this.#held.digest
  }

  /** `equivocation`: the set has another statement with the same keys and sequence. Both count; the more cautious one wins. */
  add(statement: Statement): 'added' | 'known' | 'equivocation' {
    const number = this.#known.add(statement)
    if (this.#held.numbers.has(number)) return 'known'
    const isEquivocation = this.#known.equivocations(this.#known.all[number]!).some(({ hash }) => this.has(hash))
    this.#held = this.#known.extended(this.#held, number, signedAt(statement))
    return isEquivocation ? 'equivocation' : 'added'
  }

  /**
   * Adds what an earlier process stored, by its keys. Peers that share the index, and begin with one list, open and add its statements
   * once: in a fleet with many groups each has thousands.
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
    return this.#onlyHeld(this.#known.about(what, subject))
  }

  /** Those that this peer has. Usually all, and then the same list, by which the cache of rosters finds them. */
  #onlyHeld<S extends Statement>(statements: readonly S[]): readonly S[] {
    if (statements.length === 0 || this.size === this.#known.all.length) return statements
    const isHeld = ({ hash }: S): boolean => this.has(hash)
    return statements.every(isHeld) ? statements : statements.filter(isHeld)
  }

  roster(group: string, number: number): Roster | undefined {
    return rostersOf(this.#about('roster', group)).byNumber.get(number)
  }

  /** The highest number such that every roster from 1 to it is known; 0 if roster 1 is not. */
  newestRoster(group: string): number {
    return rostersOf(this.#about('roster', group)).newest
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

  /** False if there is no statement of a kind. True may also mean that another peer of this process has one. */
  mayHave(what: StatementKind): boolean {
    return this.#known.hasAny(what)
  }

  /** Whether peers need not keep the bundle of an entry for others any more. */
  forgotten(entryHash: string): boolean {
    return this.#about('forget', entryHash).length > 0
  }

  approved(entryHash: string): boolean {
    return this.#about('approve', entryHash).length > 0
  }

  /** Whether nodes ignore the condition of an upgrade's schedule. */
  hastened(entryHash: string): boolean {
    return this.#about('hasten', entryHash).length > 0
  }

  /** The retirement of the version that came with an entry; of several, the strictest. */
  retired(entryHash: string): Statement | undefined {
    const stated = this.#about('retire', entryHash)
    return stated.find(({ body }) => !body.callers) ?? stated[0]
  }

  /** Retries for this peer, or for all, that discard future SOs which missed calls. */
  discardRetries(peer: string): number {
    let count = 0
    for (const stated of this.#known.subjects('retry'))
      count += countRetriesFor(
        this.#onlyHeld(stated).filter(({ body }) => body.discardFuture === true),
        peer
      )
    return count
  }

  /** Retries of an entry for this peer, or for all. A failure records their number; one more allows another attempt. */
  retries(entryHash: string, peer: string): number {
    return countRetriesFor(this.#about('retry', entryHash), peer)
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

  /** Whether a peer is excluded from some group, and no newer roster names it again. */
  excludedAnywhere(peer: string): boolean {
    return this.#about('exclude', peer).some(({ body: { group, roster } }) => {
      const newest = this.newestRoster(group)
      return roster >= newest || this.roster(group, newest)?.members.includes(peer) === false
    })
  }

  /** Whether a pause was lifted, by its hash. */
  lifted(pause: string): boolean {
    return this.#about('resume', pause).length > 0
  }

  /** The pauses of an upgrade that are in force at `now`, Unix ms; with `subject`, only those that apply to it. */
  pauses(entryHash: string, now: number, subject?: PauseSubject): Statement[] {
    return this.#pausesInForce(now).filter(
      ({ body }) =>
        (body.target === null || body.target === entryHash) &&
        (subject === undefined || appliesTo(body.of ?? {}, subject))
    )
  }

  /** Pauses that were not lifted, the next to expire last. */
  #pausesInForce(now: number): readonly StatementOf<'pause'>[] {
    const pauses = this.#known.about('pause', '')
    if (pauses.length === 0) return pauses
    const expired = pauses.findIndex(({ expires }) => expires <= now)
    const unexpired = expired < 0 ? pauses : pauses.slice(0, expired)
    return this.#onlyHeld(unexpired).filter(({ hash }) => !this.lifted(hash))
  }
}

/** `upstart` takes the time in µs as sequence. Other programs may not: a time after the expiry counts as unknown. */
const signedAt = ({ body, expires }: Statement): number =>
  body.sequence / 1000 < expires ? Math.floor(body.sequence / 1000) : 0

const countRetriesFor = (retries: readonly StatementOf<'retry'>[], peer: string): number =>
  retries.reduce((count, { body }) => (body.peer === null || body.peer === peer ? count + 1 : count), 0)

/** What the scope of a pause is compared with: an object of a peer. */
export interface PauseSubject {
  peer: string
  labels: Readonly<Record<string, string>>
  /** Its class before and after the upgrade. */
  classes: readonly (string | null)[]
}

type PauseScope = NonNullable<Extract<StatementBody, { what: 'pause' }>['of']>

const appliesTo = (scope: PauseScope, subject: PauseSubject): boolean =>
  (scope.peer === undefined || scope.peer === subject.peer) &&
  (scope.class === undefined || subject.classes.includes(scope.class)) &&
  Object.entries(scope.labels ?? {}).every(([label, value]) => subject.labels[label] === value)

export interface Roster {
  group: string
  number: number
  /** If it is disputed, all that any statement names. */
  members: readonly string[]
  /** Two statements name different members for this number, so that no member may grant permits under it. */
  disputed: boolean
}

export interface Rosters {
  /** The highest number such that every roster from 1 to it is there; 0 if roster 1 is not. */
  newest: number
  byNumber: ReadonlyMap<number, Roster>
}

/** Rosters by the list of statements that they come from. Such a list never changes. */
const cache = new WeakMap<readonly StatementOf<'roster'>[], Rosters>()

function rostersOf(statements: readonly StatementOf<'roster'>[]): Rosters {
  let rosters = cache.get(statements)
  if (rosters === undefined) {
    rosters = readRosters(statements)
    cache.set(statements, rosters)
  }
  return rosters
}

const sameMembers = (a: readonly string[], b: readonly string[]): boolean =>
  a.length === b.length && a.every((m) => b.includes(m))

/** The rosters of one group, from all that was stated of it. */
export function readRosters(statements: readonly Pick<StatementOf<'roster'>, 'body'>[]): Rosters {
  const byNumber = new Map<number, Roster>()
  for (const { body } of statements) {
    const { group, number, members } = body
    const known = byNumber.get(number)
    const disputed = known !== undefined && (known.disputed || !sameMembers(known.members, members))
    // In one order at all peers, whichever statement came first.
    const all = disputed ? [...new Set([...known.members, ...members])].sort() : members
    byNumber.set(number, { group, number, members: all, disputed })
  }
  let newest = 0
  while (byNumber.has(newest + 1)) newest += 1
  return { newest, byNumber }
}
