/**
 * The store that an object shares with its simulation objects, and how it is divided among them (SPEC V8). Each call runs
 * in a savepoint within the transaction of its group commit.
 */
import type { KeyValueStore } from './author-api.ts'

export interface ChainStore {
  /** Returns the part of the store that belongs to one link (`spaceOf`) or to the chain itself (`CHAIN_SPACE`). */
  space(name: string): KeyValueStore
  begin(): void
  /** Opens a nested savepoint. */
  savepoint(): void
  /** Closes the innermost savepoint and keeps its writes. */
  release(): void
  /** Closes the innermost savepoint and discards its writes. */
  rollback(): void
  /** Commits the transaction. The changes are durable when this method returns. */
  commit(): void
}

export const MAX_KEY_LENGTH = 1024
export const MAX_VALUE_BYTES = 8 * 1024 * 1024
/**
 * The maximum number of arrays, maps, dates and bigints in one value. Each needs only one or two bytes when encoded, but up to
 * a hundred in memory.
 */
export const MAX_OBJECTS = 500_000

/** Returns the key. @throws TypeError if the key is not valid */
export function checkedKey(key: string): string {
  if (typeof key === 'string' && key.length > 0 && key.length <= MAX_KEY_LENGTH && key.isWellFormed()) return key
  throw new TypeError(
    `a key must be a well-formed string of 1 to ${MAX_KEY_LENGTH} characters; got ${String(key).slice(0, 80)}`
  )
}

/** The key prefix that is reserved for the side rows of forms (SPEC V17). It is the highest Unicode code point. */
export const RESERVED = '\u{10FFFF}'

/** @throws TypeError if the key is in the range reserved for side rows */
export function checkUnreserved(key: string): void {
  if (String(key).startsWith(RESERVED))
    throw new TypeError('keys that begin with U+10FFFF are reserved; choose another key')
}

/** Wraps a store so that `check` is called before every write. It rejects the write by throwing. */
export const withWriteCheck = (store: KeyValueStore, check: (key: string) => void): KeyValueStore => ({
  get: (key) => store.get(key),
  put: (key, value) => {
    check(key)
    store.put(key, value)
  },
  delete: (key) => {
    check(key)
    store.delete(key)
  },
  entries: (options) => store.entries(options)
})

export type LinkRole = 'past' | 'current' | 'future'

/**
 * Returns the name of a link's part of the store, which is also the name of the link's directory. The version is enough to
 * identify a simulation object, because one upgrade attempt never has both a past and a future simulation object for the same
 * version.
 */
export function spaceOf(role: LinkRole, version: number): string {
  return role === 'current' ? 'object' : simulationSpace(version)
}
export function simulationSpace(version: number): string {
  return `so-${version}`
}

export const isSimulationSpace = (name: string): boolean => /^so-\d+$/.test(name)

/** The chain's own part of the store, which records the simulation objects that have been started or quarantined. */
export const CHAIN_SPACE = 'chain'
const STARTED = 'started/'
const QUARANTINED = 'quarantined/'

/** Records in the store which of an object's simulation objects have been started on this node, and which are quarantined. */
export class QuarantineMarks {
  #space: KeyValueStore
  constructor(space: KeyValueStore) {
    this.#space = space
  }

  /** Returns the versions whose simulation object has been initialized here, either by its `initial` method or by a transform function. */
  started(): number[] {
    return [...this.#space.entries({ prefix: STARTED })].map(([key]) => Number(key.slice(STARTED.length)))
  }
  isStarted(version: number): boolean {
    return this.#space.get(STARTED + version) === true
  }
  start(version: number): void {
    this.#space.put(STARTED + version, true)
  }
  /**
   * Returns the reason why a simulation object is quarantined, or null if it is not. Quarantine means that its state may have
   * missed calls.
   */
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
