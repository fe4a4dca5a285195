/** Finds the waiters whose key prefix a write matches (SPEC V20). */
import { RESERVED } from './state-store.ts'

/** A multimap from key prefixes to waiters. The cost of a lookup depends on the number of distinct prefix lengths only. */
export class ChangeIndex<Waiter> {
  readonly #byLength = new Map<number, Map<string, Set<Waiter>>>()

  add(prefix: string, waiter: Waiter): void {
    const prefixes = this.#byLength.get(prefix.length) ?? new Map<string, Set<Waiter>>()
    const waiters = prefixes.get(prefix) ?? new Set<Waiter>()
    this.#byLength.set(prefix.length, prefixes.set(prefix, waiters.add(waiter)))
  }

  remove(prefix: string, waiter: Waiter): void {
    const prefixes = this.#byLength.get(prefix.length)
    const waiters = prefixes?.get(prefix)
    if (prefixes === undefined || waiters === undefined) return
    waiters.delete(waiter)
    if (waiters.size === 0) prefixes.delete(prefix)
    if (prefixes.size === 0) this.#byLength.delete(prefix.length)
  }

  /** Yields the groups of waiters that a write to the current object's part of the store concerns. */
  *find(written: string): Iterable<ReadonlySet<Waiter>> {
    const key = entryKeyOf(written)
    for (const [length, prefixes] of this.#byLength) {
      if (key === undefined) yield* prefixes.values()
      else if (prefixes.has(key.slice(0, length))) yield prefixes.get(key.slice(0, length))!
    }
  }

  /** Returns the waiters whose prefix is empty. */
  findUnlimited(): ReadonlySet<Waiter> | undefined {
    return this.#byLength.get(0)?.get('')
  }
}

/**
 * A write at another version may change only a side row (SPEC V17), whose key is the reserved character, 'VERSION/MARK/' and the
 * key of its entry. Returns undefined if that key was so long that it has been replaced with a hash.
 */
function entryKeyOf(written: string): string | undefined {
  if (!written.startsWith(RESERVED)) return written
  const key = written.slice(written.indexOf('/', written.indexOf('/') + 1) + 1)
  return key.startsWith(RESERVED) ? undefined : key
}
