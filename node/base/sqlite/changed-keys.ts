/** Tracks which entries of a store have changed since its file was copied, so that the copy can be kept up to date (SPEC H15). */

/**
 * The maximum number of tracked keys. The copy consumes keys continuously, so only a huge transaction or a stalled copy reaches
 * this limit.
 */
const MAX_KEYS = 250_000
/** The maximum total length of the tracked keys, which leaves most of the process's memory to the object. */
const MAX_CHARACTERS = 32_000_000

/** Maps each key space to its keys. */
type Keys = Map<string, Set<string>>

/**
 * The set of changed keys. A key written by the open transaction is withheld until that transaction ends, so the copy never
 * sees uncommitted values. Once a limit is exceeded, tracking stops for good and `take` throws.
 */
export class ChangedKeys {
  /** Entries whose values are committed. */
  readonly #settled: Keys = new Map()
  /** Entries that the open transaction has written and may still roll back. No key is in both sets. */
  readonly #open: Keys = new Map()
  #size = 0
  #openSize = 0
  #characters = 0
  #hasOverflowed = false

  /** The number of keys that `take` would yield. */
  get size(): number {
    return this.#size - this.#openSize
  }

  /** Records that the open transaction has written an entry. */
  note(space: string, key: string): void {
    if (this.#hasOverflowed) return
    const open = this.#open.getOrInsertComputed(space, () => new Set())
    if (open.has(key)) return
    open.add(key)
    this.#openSize += 1
    if (this.#settled.get(space)?.delete(key) === true) return
    this.#size += 1
    this.#characters += key.length
    if (this.#size <= MAX_KEYS && this.#characters <= MAX_CHARACTERS) return
    this.#hasOverflowed = true
    this.#settled.clear()
    this.#open.clear()
  }

  /** Records that the transaction has been committed or rolled back. */
  settle(): void {
    for (const [space, keys] of this.#open) {
      const settled = this.#settled.getOrInsertComputed(space, () => new Set())
      for (const key of keys) settled.add(key)
    }
    this.#open.clear()
    this.#openSize = 0
  }

  /** Yields and forgets the keys of committed changes. @throws Error if too many keys have changed */
  *take(): Iterable<[space: string, key: string]> {
    if (this.#hasOverflowed) throw new Error('too many entries have changed since the copy was made')
    for (const [space, keys] of this.#settled)
      for (const key of keys) {
        keys.delete(key)
        this.#size -= 1
        this.#characters -= key.length
        yield [space, key]
      }
  }
}
