/** An in-memory store for chains. Like the real store, it supports nested savepoints, and a crash discards uncommitted writes. */

import type { KeyValueStore, Value } from '../../versions/author-api.ts'
import { compareKeys, startOfListing } from '../../versions/key-order.ts'
import type { ChainStore } from '../../versions/state-store.ts'
import { readBack, storable } from './plain-values.ts'

interface Change {
  space: Space
  key: string
  had: boolean
  value: Value
}

/** The entries of one link. The keys are sorted lazily, and the order is cached until a key is added or removed. */
class Space {
  readonly values: Map<string, Value>
  #sorted: readonly string[] | undefined

  constructor(values: Iterable<[string, Value]> = []) {
    this.values = new Map(values)
  }

  set(key: string, value: Value): void {
    if (!this.values.has(key)) this.#sorted = undefined
    this.values.set(key, value)
  }
  delete(key: string): void {
    if (this.values.delete(key)) this.#sorted = undefined
  }
  get keys(): readonly string[] {
    this.#sorted ??= [...this.values.keys()].sort(compareKeys)
    return this.#sorted
  }
}

/**
 * Writes are applied in place and recorded in an undo log, which is used to roll back savepoints and to simulate a crash. Every
 * write must happen inside a transaction.
 */
export class MemoryStore implements ChainStore {
  writes = 0
  readonly #spaces = new Map<string, Space>()
  /** The undo log of the open transaction. */
  #changes: Change[] = []
  /** The length of the undo log at each open savepoint. */
  #savepoints: number[] = []
  #isOpen = false

  /** Returns one part of the store. Values are copied on every read and write, so readers and writers never share an object. */
  space(name: string): KeyValueStore {
    const space = this.#space(name)
    return {
      get: (key) => readBack(space.values.get(key)),
      put: (key, value) => {
        const stored = storable(key, value)
        this.#note(space, key)
        space.set(key, stored)
      },
      delete: (key) => {
        this.#note(space, key)
        space.delete(key)
      },
      entries: ({ prefix = '', after = '', limit = Number.POSITIVE_INFINITY } = {}) => {
        const found: [string, Value][] = []
        const start = startOfListing(after)
        for (const key of space.keys) {
          if (found.length >= limit) break
          if (key.startsWith(prefix) && compareKeys(key, start) > 0) found.push([key, readBack(space.values.get(key))])
        }
        return found
      }
    }
  }

  begin(): void {
    if (this.#isOpen) throw new Error('a transaction is already open')
    this.#isOpen = true
  }
  savepoint(): void {
    if (!this.#isOpen) throw new Error('no transaction is open')
    this.#savepoints.push(this.#changes.length)
  }
  release(): void {
    if (this.#savepoints.pop() === undefined) throw new Error('no savepoint is open')
  }
  rollback(): void {
    const length = this.#savepoints.pop()
    if (length === undefined) throw new Error('no savepoint is open')
    this.#undo(length)
  }
  commit(): void {
    if (!this.#isOpen || this.#savepoints.length > 0) throw new Error('nothing to commit, or a savepoint is open')
    this.#isOpen = false
    this.#changes = []
  }

  /** Returns a new store with only the committed data, as after a crash. This store must not be used afterwards. */
  crash(): MemoryStore {
    const survived = this.copy()
    for (const { space, key, had, value } of this.#changes.toReversed()) {
      const name = [...this.#spaces].find(([, one]) => one === space)![0]
      if (had) survived.#space(name).set(key, value)
      else survived.#space(name).delete(key)
    }
    return survived
  }

  copy(): MemoryStore {
    const copy = new MemoryStore()
    for (const [name, { values }] of this.#spaces) copy.#spaces.set(name, new Space(values))
    return copy
  }

  /** Copies one part of another store into this store. */
  adopt(from: MemoryStore, name: string): void {
    const space = this.space(name)
    for (const [key, value] of from.space(name).entries()) space.put(key, value)
  }

  /** Returns the entries of all non-empty parts, keyed by the part's name, for comparing stores. */
  contents(): Map<string, ReadonlyMap<string, Value>> {
    return new Map([...this.#spaces].flatMap(([name, { values }]) => (values.size > 0 ? [[name, values]] : [])))
  }

  #space(name: string): Space {
    return this.#spaces.getOrInsertComputed(name, () => new Space())
  }

  #note(space: Space, key: string): void {
    if (!this.#isOpen) throw new Error('cannot write outside a transaction')
    this.writes += 1
    this.#changes.push({ space, key, had: space.values.has(key), value: space.values.get(key) })
  }

  #undo(length: number): void {
    while (this.#changes.length > length) {
      const { space, key, had, value } = this.#changes.pop()!
      if (had) space.set(key, value)
      else space.delete(key)
    }
  }
}
