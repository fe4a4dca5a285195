/**
 * The store that an object and its SOs share, and the part of it that each link has (SPEC V8, V9). One call is one savepoint in
 * the transaction of its commit group.
 */
import type { KeyValueStore } from './author-api.ts'

export interface ChainStore {
  /** The part of the store that belongs to one link (`spaceOf`) or to the chain itself (`CHAIN_SPACE`). */
  space(name: string): KeyValueStore
  begin(): void
  /** Opens a savepoint inside the last one. */
  savepoint(): void
  /** Closes the innermost savepoint, and keeps what was written since. */
  release(): void
  /** Closes the innermost savepoint, and undoes what was written since. */
  rollback(): void
  /** Durable on return. */
  commit(): void
}

export const MAX_KEY_LENGTH = 1024
export const MAX_VALUE_BYTES = 8 * 1024 * 1024
/** Arrays, maps, dates and bigints of a value. Each takes one or two bytes encoded, and up to a hundred decoded. */
export const MAX_OBJECTS = 500_000

/** @throws TypeError if no store keeps anything under it */
export function checkedKey(key: string): string {
  if (typeof key === 'string' && key.length > 0 && key.length <= MAX_KEY_LENGTH && key.isWellFormed()) return key
  throw new TypeError(
    `a key is a string of 1 to ${MAX_KEY_LENGTH} characters, well-formed; got ${String(key).slice(0, 80)}`
  )
}

/** Side rows of forms have keys that begin with the last character of Unicode (SPEC V17). */
export const RESERVED = '\u{10FFFF}'

/** @throws TypeError for a key that belongs to side rows */
export function checkUnreserved(key: string): void {
  if (String(key).startsWith(RESERVED))
    throw new TypeError('keys that begin with U+10FFFF are reserved; choose another key')
}

export type LinkRole = 'past' | 'current' | 'future'

/**
 * The name of a link's part of the store, and of its directory. The version alone identifies an SO: one attempt never has both
 * a past and a future SO of a version.
 */
export function spaceOf(role: LinkRole, version: number): string {
  return role === 'current' ? 'object' : simulationSpace(version)
}
export function simulationSpace(version: number): string {
  return `so-${version}`
}

/** The chain's own part: which SOs were started here, and which are quarantined. */
export const CHAIN_SPACE = 'chain'
const STARTED = 'started/'
const QUARANTINED = 'quarantined/'

/** The durable marks of an object's SOs. */
export class QuarantineMarks {
  #space: KeyValueStore
  constructor(space: KeyValueStore) {
    this.#space = space
  }

  /** Versions whose SO was started here (its `initial` has run, or a TF has made its state). */
  started(): number[] {
    return [...this.#space.entries({ prefix: STARTED })].map(([key]) => Number(key.slice(STARTED.length)))
  }
  isStarted(version: number): boolean {
    return this.#space.get(STARTED + version) === true
  }
  start(version: number): void {
    this.#space.put(STARTED + version, true)
  }
  /** Why the SO is quarantined: its state may have missed calls. */
  quarantined(version: number): string | null {
    const reason = this.#space.get(QUARANTINED + version)
    return typeof reason === 'string' ? reason : null
  }
  quarantine(version: number, reason: string): void {
    this.#space.put(QUARANTINED + version, reason)
  }
  forget(version: number): void {
    this.#space.delete(STARTED + version)
    this.#space.delete(QUARANTINED + version)
  }
}
