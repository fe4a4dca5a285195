/**
 * Stores side rows (SPEC V17). A side row holds an entry's complete value as another version sees it, for cases where the form
 * cannot recompute that value.
 *
 * Side rows live in the object's own part of the store, so that they change in the same transaction as the entry. Their keys
 * have a reserved prefix, which is hidden from the class's code.
 */
import { createHash } from 'node:crypto'
import type { KeyValueStore, Value } from '../../../src/versions/author-api.ts'
import { checkUnreserved, MAX_KEY_LENGTH, RESERVED } from '../../../src/versions/state-store.ts'

export { checkUnreserved, RESERVED }

/**
 * Whether a scan of this prefix can return side rows. Only the first UTF-16 code unit is compared, because the reserved
 * character takes two code units and a prefix may end after the first one.
 */
export const reachesRows = (prefix = ''): boolean => prefix === '' || String(prefix)[0] === RESERVED[0]
/** A prefix followed by this suffix sorts after every key that has the prefix. */
export const LAST = '\u{10FFFF}'.repeat(500)

const OUTDATED = '~'
/** Returns the space for outdated rows. A row becomes outdated when its entry changes while the row's version is not running. */
export const outdated = (space: string): string => space + OUTDATED

const BASELINE = '<'
/**
 * Returns the space for a version's baselines. A baseline is the value that an entry had in this version just before the rows
 * of more distant versions became outdated.
 */
export const baselineOf = (space: string): string => space + BASELINE

const STORED = 'stored'
/** Whether a version is older or newer than the current object's. */
export type Side = 'older' | 'newer'
/** Returns the space for the baselines of the current object's own entries. */
export const storedBaseline = (side: Side): string => baselineOf(`${STORED}/${side}`)
export const isStoredBaseline = (space: string): boolean => space.startsWith(STORED)

/** Extracts the space from a row's key. It has the format 'VERSION/MARK', optionally followed by the outdated or baseline suffix. */
const spaceIn = (row: string): string => row.split('/', 2).join('/')
const versionOf = (space: string): number => Number.parseInt(space, 10)

/** The maximum number of obsolete rows that one write deletes. The limit keeps individual calls fast. */
const REMOVED_AT_ONCE = 20

interface Unused {
  /** The spaces that are kept because a rollback may need their values. */
  kept: readonly string[]
  /** The spaces that no version needs any more. */
  needless: string[]
}

/**
 * The side rows of one object. Each version's rows are grouped in a space named 'VERSION/MARK', where they are keyed by the
 * entry's key in the store.
 *
 * While a version is running, its view keeps its space up to date. This class marks the rows of all other versions as outdated,
 * and gradually deletes the rows that are no longer needed. Its caches may report that an empty space has rows, but never the
 * reverse.
 */
export class SideRows {
  readonly #state: KeyValueStore
  readonly #version: number
  readonly #used = new Map<string, number>()
  readonly #isFilled = new Map<string, boolean>()
  /** The cached list of spaces that have rows. It is reset when another space gets its first row. */
  #filled: readonly string[] | undefined
  /** The cached spaces of versions that are not running on this peer. */
  #unused: Unused | undefined

  /** @param version the version of the current object */
  constructor(state: KeyValueStore, version: number) {
    this.#state = state
    this.#version = version
  }

  /** Whether the space may have rows. The result is cached, so that lookups in an empty space never reach the store. */
  has(space: string): boolean {
    return this.#isFilled.getOrInsertComputed(
      space,
      () => [...this.#state.entries({ prefix: prefixOf(space), limit: 1 })].length > 0
    )
  }
  get isEmpty(): boolean {
    return this.#spaces.length === 0
  }
  /** Whether any rows may be outdated because the object's `start` or `stop` changed their entries. */
  get hasBaselines(): boolean {
    return this.#spaces.some((space) => space.endsWith(BASELINE))
  }
  get #spaces(): readonly string[] {
    this.#filled ??= this.spaces()
    return this.#filled
  }

  get(space: string, key: string): Value {
    if (!this.has(space)) return undefined
    const row = rowFor(space, key)
    const found = this.#state.get(row)
    return found !== undefined && isShortened(space, row) ? (found as [string, Value])[1] : found
  }

  put(space: string, key: string, value: Value): void {
    this.set(space, key, value)
    this.#remove(outdated(space), key)
  }

  delete(space: string, key: string): void {
    this.#remove(space, key)
    this.#remove(outdated(space), key)
  }

  /** Writes a row. Unlike `put`, it does not remove the entry's outdated row. */
  set(space: string, key: string, value: Value): void {
    const row = rowFor(space, key)
    this.#state.put(row, isShortened(space, row) ? [key, value] : value)
    // Check the list rather than `#isFilled`, which may have been set by a call that was rolled back.
    if (this.#filled?.includes(space) === false) this.#filled = undefined
    this.#isFilled.set(space, true)
  }
  #remove(space: string, key: string): void {
    if (this.has(space)) this.#state.delete(rowFor(space, key))
  }

  /** Registers a running version that keeps the rows in this space up to date. */
  use(space: string): void {
    this.#used.set(space, (this.#used.get(space) ?? 0) + 1)
    this.#unused = undefined
  }
  release(space: string): void {
    const left = this.#used.get(space)! - 1
    if (left > 0) this.#used.set(space, left)
    else this.#used.delete(space)
    this.#unused = undefined
  }

  /**
   * Records that a call has changed an entry. Rows of versions that are not running are marked as outdated rather than deleted,
   * because they hold data that only those versions have.
   */
  changed(key: string, isDeleted: boolean): void {
    this.#unused ??= this.#findUnused()
    const { kept, needless } = this.#unused
    for (const space of kept) {
      if (isDeleted) this.delete(space, key)
      else this.#outdate(space, key)
    }
    if (isDeleted && this.hasBaselines) this.settled(key)
    if (needless.length > 0) this.#removeSome(needless)
  }

  /**
   * Records that the object's `start` or `stop` has changed an entry while no simulation objects were running.
   * @param before the previous value, which must not be undefined
   */
  changedUnseen(key: string, isDeleted: boolean, before: Value): void {
    for (const space of versionSpaces(this.#spaces)) {
      if (isDeleted) this.delete(space, key)
      else if (this.#outdate(space, key)) {
        const baseline = storedBaseline(versionOf(space) < this.#version ? 'older' : 'newer')
        if (this.get(baseline, key) === undefined) this.set(baseline, key, before)
      }
    }
    if (isDeleted) this.settled(key)
  }

  /** Deletes the entry's baselines, once no row depends on them. */
  settled(key: string): void {
    for (const space of this.#spaces) if (space.endsWith(BASELINE)) this.#remove(space, key)
  }

  #outdate(space: string, key: string): boolean {
    const row = this.get(space, key)
    if (row === undefined) return false
    this.#remove(space, key)
    this.set(outdated(space), key, row)
    return true
  }

  /**
   * Classifies the spaces that are not in use. The previous version's rows are kept even if it is retired, because a rollback
   * reads them.
   */
  #findUnused(): Unused {
    const spaces = versionSpaces([...this.#spaces, ...this.#used.keys()])
    const before = Math.max(...spaces.map(versionOf).filter((version) => version < this.#version))
    const unused = spaces.filter((space) => !this.#used.has(space))
    return {
      kept: unused.filter((space) => versionOf(space) === before),
      needless: unused
        .filter((space) => versionOf(space) !== before)
        .flatMap((space) => [space, outdated(space), baselineOf(space)])
    }
  }

  #removeSome(needless: string[]): void {
    const prefix = prefixOf(needless.at(-1)!)
    const rows = [...this.#state.entries({ prefix, limit: REMOVED_AT_ONCE })]
    for (const [row] of rows) this.#state.delete(row)
    if (rows.length < REMOVED_AT_ONCE) needless.pop()
  }

  /** Deletes all rows of an entry, including those of running versions. */
  forget(key: string): void {
    for (const space of this.#spaces) this.#remove(space, key)
  }

  spaces(): string[] {
    const found: string[] = []
    for (let after: string | undefined; ;) {
      const [row] = this.#state.entries({ prefix: RESERVED, limit: 1, ...(after === undefined ? {} : { after }) })
      if (row === undefined) return found
      const space = spaceIn(row[0].slice(RESERVED.length))
      const isNew = found.at(-1) !== space
      if (isNew) found.push(space)
      // If the previous attempt to skip this space landed inside it again, advance one row at a time. This can happen because
      // the in-memory stores of earlier releases sort the highest code points differently.
      after = isNew ? prefixOf(space) + LAST : row[0]
    }
  }

  *entries(space: string): Iterable<[key: string, value: Value]> {
    const prefix = prefixOf(space)
    for (const [row, value] of this.#state.entries({ prefix }))
      yield isShortened(space, row) ? (value as [string, Value]) : [row.slice(prefix.length), value]
  }
}

/** Returns the distinct version spaces in the list. Baseline spaces are left out, and the suffix for outdated rows is removed. */
const versionSpaces = (spaces: readonly string[]): string[] => [
  ...new Set(spaces.filter((space) => !space.endsWith(BASELINE)).map((space) => space.replace(OUTDATED, '')))
]

const prefixOf = (space: string): string => `${RESERVED}${space}/`

/**
 * Returns the store key of a row. If that key would be too long, a hash replaces the entry's key, and the entry's key is stored
 * in the row's value.
 */
function rowFor(space: string, key: string): string {
  const row = prefixOf(space) + key
  return row.length <= MAX_KEY_LENGTH
    ? row
    : prefixOf(space) + RESERVED + createHash('sha256').update(key).digest('hex')
}
/** Whether the row's key contains a hash. The test is unambiguous because an entry's key never starts with the reserved character. */
const isShortened = (space: string, row: string): boolean => row.startsWith(RESERVED, prefixOf(space).length)

/** Maps a store key to the key of the entry that it belongs to. Returns undefined for a hashed row that no longer exists. */
export function entryOf(stored: string, state: KeyValueStore): string | undefined {
  if (!stored.startsWith(RESERVED)) return stored
  const space = spaceIn(stored.slice(RESERVED.length))
  if (!isShortened(space, stored)) return stored.slice(prefixOf(space).length)
  return (state.get(stored) as [string, Value] | undefined)?.[0]
}

/** Yields the entries that the class's code has stored, skipping the side rows. */
export function* ownEntries(
  state: KeyValueStore,
  options: Parameters<KeyValueStore['entries']>[0] = {}
): Iterable<[string, Value]> {
  const { prefix = '', limit = Number.POSITIVE_INFINITY } = options
  let { after } = options
  for (let left = limit; left > 0;) {
    let hasRows = false
    for (const [key, value] of state.entries({ prefix, limit: left, ...(after === undefined ? {} : { after }) })) {
      hasRows = key.startsWith(RESERVED)
      if (hasRows) break
      left -= 1
      yield [key, value]
    }
    if (!hasRows) return
    after = RESERVED + LAST
  }
}
