/**
 * Side rows (SPEC V17): whole values of other versions, for what a form cannot recompute. They are in the object's part of the store, so
 * that they change in the transaction of the entry, under keys that the code of classes does not see.
 */
import { createHash } from 'node:crypto'
import type { KeyValueStore, Value } from '../../../src/versions/author-api.ts'
import { checkUnreserved, MAX_KEY_LENGTH, RESERVED } from '../../../src/versions/state-store.ts'

export { checkUnreserved, RESERVED }

/** Whether side rows can have this prefix. The reserved character has two code units, and a prefix may end between them. */
export const reachesRows = (prefix = ''): boolean => prefix === '' || String(prefix)[0] === RESERVED[0]
/** Behind every key that begins with the text before it. */
export const LAST = '\u{10FFFF}'.repeat(500)

const OUTDATED = '~'
/** The space of rows whose entry was changed while their version did not run. */
export const outdated = (space: string): string => space + OUTDATED

const BASELINE = '<'
/** The space with entries of a version as they were when the rows of versions behind it became out of date. */
export const baselineOf = (space: string): string => space + BASELINE

const STORED = 'stored'
/** Versions before that of the object, or after it. */
export type Side = 'older' | 'newer'
/** The same for the entries of the object itself. */
export const storedBaseline = (side: Side): string => baselineOf(`${STORED}/${side}`)
export const isStoredBaseline = (space: string): boolean => space.startsWith(STORED)

/** 'VERSION/MARK', perhaps with the sign of outdated rows or of a baseline. */
const spaceIn = (row: string): string => row.split('/', 2).join('/')
const versionOf = (space: string): number => Number.parseInt(space, 10)

/** Rows without use that one call removes, so that none takes long. */
const REMOVED_AT_ONCE = 20

interface Unused {
  /** They still say what their version knew. */
  kept: readonly string[]
  /** No version can need them any more. */
  needless: string[]
}

/** The rows of one object. Those of one version are a space: 'VERSION/MARK'. Keys are those of the entries in the store. */
export class SideRows {
  readonly #state: KeyValueStore
  readonly #version: number
  readonly #used = new Map<string, number>()
  readonly #isFilled = new Map<string, boolean>()
  /** Undefined after a space has got its first row. */
  #filled: readonly string[] | undefined
  /** Spaces whose version does not run here. */
  #unused: Unused | undefined

  /** @param version of the object */
  constructor(state: KeyValueStore, version: number) {
    this.#state = state
    this.#version = version
  }

  /** Whether the space may have rows: without any, nothing else is looked up. */
  has(space: string): boolean {
    let isFilled = this.#isFilled.get(space)
    if (isFilled === undefined) {
      isFilled = [...this.#state.entries({ prefix: prefixOf(space), limit: 1 })].length > 0
      this.#isFilled.set(space, isFilled)
    }
    return isFilled
  }
  get isEmpty(): boolean {
    return this.#spaces.length === 0
  }
  /** Whether there may be rows that are out of date since a `start` or `stop` of the object. */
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

  /** Without regard to what is out of date. */
  set(space: string, key: string, value: Value): void {
    const row = rowFor(space, key)
    this.#state.put(row, isShortened(space, row) ? [key, value] : value)
    // A call that was undone may have filled it before.
    if (this.#filled?.includes(space) === false) this.#filled = undefined
    this.#isFilled.set(space, true)
  }
  #remove(space: string, key: string): void {
    if (this.has(space)) this.#state.delete(rowFor(space, key))
  }

  /** A version begins to keep its rows up to date. */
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

  /** A call has changed an entry. Rows of versions that do not run are out of date; they still say what these versions knew. */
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

  /** `start` or `stop` of the object has changed an entry, which simulation objects have not seen. @param before never undefined */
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

  /** No row of an entry rests on a baseline any more. */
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

  /** The rollback of the object's version reads the rows of the version before, even if that is retired. */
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

  /** Removes all rows of an entry, those of versions that still run included. */
  forget(key: string): void {
    for (const space of this.#spaces) this.#remove(space, key)
  }

  spaces(): string[] {
    const found: string[] = []
    for (let after: string | undefined; ; ) {
      const [row] = this.#state.entries({ prefix: RESERVED, limit: 1, ...(after === undefined ? {} : { after }) })
      if (row === undefined) return found
      const space = spaceIn(row[0].slice(RESERVED.length))
      const isNew = found.at(-1) !== space
      if (isNew) found.push(space)
      // The in-memory stores of earlier releases order the last characters differently.
      after = isNew ? prefixOf(space) + LAST : row[0]
    }
  }

  *entries(space: string): Iterable<[key: string, value: Value]> {
    const prefix = prefixOf(space)
    for (const [row, value] of this.#state.entries({ prefix }))
      yield isShortened(space, row) ? (value as [string, Value]) : [row.slice(prefix.length), value]
  }
}

/** Those of versions, each once. */
const versionSpaces = (spaces: readonly string[]): string[] => [
  ...new Set(spaces.filter((space) => !space.endsWith(BASELINE)).map((space) => space.replace(OUTDATED, '')))
]

const prefixOf = (space: string): string => `${RESERVED}${space}/`

/** The key of a row. Where it would be too long for the store, it has a digest of the entry's key, which is then in the value. */
function rowFor(space: string, key: string): string {
  const row = prefixOf(space) + key
  return row.length <= MAX_KEY_LENGTH
    ? row
    : prefixOf(space) + RESERVED + createHash('sha256').update(key).digest('hex')
}
/** Keys of entries never begin with that character. */
const isShortened = (space: string, row: string): boolean => row.startsWith(RESERVED, prefixOf(space).length)

/** The key of the entry that a stored key belongs to. Undefined for a row that is not there and has a digest of that key. */
export function entryOf(stored: string, state: KeyValueStore): string | undefined {
  if (!stored.startsWith(RESERVED)) return stored
  const space = spaceIn(stored.slice(RESERVED.length))
  if (!isShortened(space, stored)) return stored.slice(prefixOf(space).length)
  return (state.get(stored) as [string, Value] | undefined)?.[0]
}

/** The entries that the code of a class has stored. */
export function* ownEntries(
  state: KeyValueStore,
  options: Parameters<KeyValueStore['entries']>[0] = {}
): Iterable<[string, Value]> {
  const { prefix = '', limit = Number.POSITIVE_INFINITY } = options
  let { after } = options
  for (let left = limit; left > 0; ) {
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
