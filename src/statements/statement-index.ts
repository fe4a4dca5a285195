/**
 * Stores each operator statement once per process, and finds statements by their subject. The simulator runs up to a million
 * peers in one process, so they share this index. Each peer's `StatementSet` only records which of the statements that peer
 * has.
 */

import { setBounded } from '../caches.ts'
import { DenseSet } from '../dense-set.ts'
import { SetDigest } from '../digest.ts'
import { isRestartOrder } from './restart-order.ts'
import type { Statement, StatementBody } from './statement.ts'

export type StatementKind = StatementBody['what']
export type StatementOf<W extends StatementKind> = Statement & { readonly body: Extract<StatementBody, { what: W }> }

const NONE: readonly never[] = []

const isUnreadable = ({ unknown }: Statement): boolean => unknown !== undefined && unknown.required.length > 0

/**
 * Returns the key under which a statement is indexed. All pauses share one key, because a pause without a target applies to
 * every upgrade.
 */
function subjectOf(body: StatementBody): string {
  switch (body.what) {
    case 'roster':
      return body.group
    case 'pause':
      return ''
    case 'resume':
      return body.lifts
    case 'exclude':
    case 'leave':
    case 'revoke':
      return body.peer
    case 'retry':
      return isRestartOrder(body.target) ? (body.peer ?? '') : body.target
    default:
      return body.target
  }
}

/**
 * The set of statements that one peer has, with its digest. Peers that have the same statements may share an instance. A shared
 * instance is never modified, and is copied before a statement is added.
 */
export class Held {
  /** The positions of the statements in the index. */
  readonly numbers: DenseSet
  readonly #digest: SetDigest
  /** When the newest statement was signed, in Unix milliseconds by the signer's clock, or 0 if that is unknown. */
  signedAt: number
  /** Whether several peers use this instance. */
  isShared = false
  #text: string | undefined

  constructor(numbers = new DenseSet(), digest = new SetDigest(), signedAt = 0) {
    this.numbers = numbers
    this.#digest = digest
    this.signedAt = signedAt
  }

  get digest(): string {
    this.#text ??= `${this.numbers.size}.${this.#digest.text}`
    return this.#text
  }

  copy(): Held {
    return new Held(this.numbers.copy(), this.#digest.copy(), this.signedAt)
  }

  add(number: number, hash53: number, signedAt: number): void {
    this.numbers.add(number)
    this.#digest.add(hash53)
    this.signedAt = Math.max(this.signedAt, signedAt)
    this.#text = undefined
  }
}

/**
 * The number of recent sets that are kept for sharing. A few are enough, because peers differ only in the statements that are
 * still spreading.
 */
const SHARED = 16

/** Identifies a statement by its signing keys and sequence number. Two different statements with the same identity are an equivocation. */
const identityOf = ({ keys, body }: Statement): string => `${keys.join()}/${body.sequence}`

/** An append-only list of verified statements, with lookups by hash, subject and identity. A statement's number never changes. */
export class StatementIndex {
  /** The statements in order of arrival. A statement's number is its position in this list. */
  readonly all: Statement[] = []
  /** The statements that require a field which this release does not know. */
  readonly unreadable: Statement[] = []
  /** A 53-bit hash of each statement, from which the digest of a set is computed. */
  readonly hashes53: number[] = []
  readonly #restored = new WeakMap<object, Held>()
  /**
   * Shared sets that contain exactly the first N statements of the index, keyed by N. Most peers have such a set, so they all
   * use the same object, which stays in the CPU cache.
   */
  readonly #firsts = new Map<number, Held>()
  readonly #numbers = new Map<string, number>()
  readonly #about = new Map<StatementKind, Map<string, readonly Statement[]>>()
  readonly #identities = new Map<string, readonly Statement[]>()
  /** The statements that share their identity with another statement. */
  readonly #equivocal = new Set<Statement>()
  readonly #hash53: (text: string) => number

  constructor(hash53: (text: string) => number) {
    this.#hash53 = hash53
  }

  numberOf(hash: string): number | undefined {
    return this.#numbers.get(hash)
  }

  /** Returns the set that another peer in this process has already built from the same list of stored statements. */
  restored(stored: object): Held | undefined {
    const held = this.#restored.get(stored)
    return held === undefined || held.isShared ? held : held.copy()
  }
  noteRestored(stored: object, held: Held): void {
    this.#restored.set(stored, held.isShared ? held : held.copy())
  }

  /** Returns the given set with one more statement. A shared set is copied first. */
  extended(held: Held, number: number, signedAt: number): Held {
    const next = held.isShared ? held.copy() : held
    next.add(number, this.hashes53[number]!, signedAt)
    return next.numbers.hasNoGap ? this.#sharedFor(next) : next
  }

  /** The empty set, with which every peer starts. */
  get nothing(): Held {
    return this.#firsts.get(0) ?? this.#sharedFor(new Held())
  }

  #sharedFor(held: Held): Held {
    const { size } = held.numbers
    const known = this.#firsts.get(size)
    if (known !== undefined) return known
    held.isShared = true
    setBounded(this.#firsts, size, held, SHARED)
    return held
  }

  /** Adds a statement unless it is already known, and returns its number. */
  add(statement: Statement): number {
    const known = this.#numbers.get(statement.hash)
    if (known !== undefined) return known
    const number = this.all.push(statement) - 1
    this.hashes53.push(this.#hash53(statement.hash))
    this.#numbers.set(statement.hash, number)
    // No query finds a statement that this release must not obey, but it is still stored and forwarded (SPEC U5).
    if (isUnreadable(statement)) {
      this.unreadable.push(statement)
      return number
    }
    const { body } = statement
    const subjects = this.#about.getOrInsertComputed(body.what, () => new Map<string, readonly Statement[]>())
    const subject = subjectOf(body)
    // Pauses are sorted by expiry, latest first, so that those still in force are at the front.
    const about = [...(subjects.get(subject) ?? NONE), statement]
    subjects.set(subject, body.what === 'pause' ? about.sort((a, b) => b.expires - a.expires) : about)
    const identity = identityOf(statement)
    const equivocations = [...(this.#identities.get(identity) ?? NONE), statement]
    this.#identities.set(identity, equivocations)
    if (equivocations.length > 1) for (const one of equivocations) this.#equivocal.add(one)
    return number
  }

  /** Returns the statements of one kind about one subject. The list is never modified; adding a statement replaces it with a new list. */
  about<W extends StatementKind>(what: W, subject: string): readonly StatementOf<W>[] {
    return (this.#about.get(what)?.get(subject) ?? NONE) as readonly StatementOf<W>[]
  }

  hasAny(what: StatementKind): boolean {
    return this.#about.has(what)
  }

  /** Returns all statements of one kind, as one list per subject. */
  subjects<W extends StatementKind>(what: W): Iterable<readonly StatementOf<W>[]> {
    return (this.#about.get(what)?.values() ?? NONE) as Iterable<readonly StatementOf<W>[]>
  }

  /**
   * Returns all statements with the same identity as the given statement, including the statement itself. The list is empty if
   * there is no conflict.
   */
  equivocations(statement: Statement): readonly Statement[] {
    return this.#equivocal.has(statement) ? this.#identities.get(identityOf(statement))! : NONE
  }
}
