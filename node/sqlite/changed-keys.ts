/** Which entries of a store have changed since a copy of its file was made, so that the copy can follow (SPEC H15). */

/** Keys that are remembered until the copy takes them. It takes them all the time, so only one huge call or a stalled copy gets here. */
const MOST_KEYS = 250_000
/** The sum of their lengths, since the memory of the process is for the object. */
const MOST_CHARACTERS = 32_000_000

/** Space → keys. */
type Keys = Map<string, Set<string>>

export class ChangedKeys {
  /** Entries whose values are committed. */
  readonly #settled: Keys = new Map()
  /** Entries that the open transaction has written, and may still roll back. No key is in both. */
  readonly #open: Keys = new Map()
  #size = 0
  #openSize = 0
  #characters = 0
  #isOverflown = false

  /** How many keys `take` would hand out. */
  get size(): number {
    return this.#size - this.#openSize
  }

  /** An entry is written in the open transaction. */
  note(space: string, key: string): void {
    if (this.#isOverflown) return
    const open = keysIn(this.#open, space)
    if (open.has(key)) return
    open.add(key)
    this.#openSize += 1
    if (this.#settled.get(space)?.delete(key) === true) return
    this.#size += 1
    this.#characters += key.length
    if (this.#size <= MOST_KEYS && this.#characters <= MOST_CHARACTERS) return
    this.#isOverflown = true
    this.#settled.clear()
    this.#open.clear()
  }

  /** The transaction has ended, by a commit or not. */
  settle(): void {
    for (const [space, keys] of this.#open) {
      const settled = keysIn(this.#settled, space)
      for (const key of keys) settled.add(key)
    }
    this.#open.clear()
    this.#openSize = 0
  }

  /** Hands out the keys of committed changes one by one, each once. @throws Error if there were too many */
  *take(): Iterable<[space: string, key: string]> {
    if (this.#isOverflown) throw new Error('too many entries have changed since the copy was made')
    for (const [space, keys] of this.#settled)
      for (const key of keys) {
        keys.delete(key)
        this.#size -= 1
        this.#characters -= key.length
        yield [space, key]
      }
  }
}

function keysIn(all: Keys, space: string): Set<string> {
  const keys = all.get(space) ?? new Set()
  all.set(space, keys)
  return keys
}
