/**
 * Generates large strings and bytes, and chooses the lengths of long lists (SPEC Q39). Code that compresses, splits or truncates
 * values behaves differently above some size, and that size is usually one of its constants.
 */

import type { Generator } from '../../prng.ts'

/** The range of the constants that are taken for sizes. A peer stores at most 8 MiB under one key. */
const MIN_SIZE = 8
const MAX_SIZE = 2 ** 21
/** The sizes for code whose limits are not among its constants, such as those of a library. */
const USUAL_SIZES = [100, 5_000]
/** The limits of one history, which keep it fast and its entries below the limit of the store. */
const MAX_VALUES = 5
const MAX_TOTAL = 2 * MAX_SIZE + 1
const LETTERS = Buffer.from('abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789 ä', 'latin1')
const MAX_RUN = 40
const SPACE = 0x20

/** The text of the check's progress while it uses large values. It tells the parent process why a child may have hung. */
export const TRYING_LARGE_VALUES = 'trying large values'

/** Returns the sizes to try. A constant that only one version has is listed twice, because the upgrade may have changed a limit. */
export function listSizes(old: readonly number[], next: readonly number[]): number[] {
  const all = [...new Set([...old, ...next])].filter(
    (one) => Number.isInteger(one) && one >= MIN_SIZE && one <= MAX_SIZE
  )
  return [...all, ...all.filter((one) => old.includes(one) !== next.includes(one))]
}

/** Supplies the large values of one history. Each method returns undefined if the caller should use a small value this time. */
export class LargeValues {
  /** The number of large values that were handed out. */
  count = 0
  readonly #draws: Generator
  readonly #sizes: readonly number[]
  readonly #maxItems: number
  readonly #strings: string[] = []
  #total = 0

  /** @param maxItems the greatest length of a list. An item costs much more than a byte. */
  constructor(draws: Generator, sizes: readonly number[], maxItems: number) {
    this.#draws = draws
    this.#sizes = [...sizes, ...USUAL_SIZES]
    this.#maxItems = maxItems
  }

  bytes(): Uint8Array | undefined {
    const size = this.#drawSize(MAX_TOTAL - this.#total, 0.8)
    return size === undefined ? undefined : this.#fill(size, (bits) => bits)
  }

  string(): string | undefined {
    // The string may be a key, which a later call has to name again.
    if (this.#strings.length > 0 && this.#draws.chance(0.15)) {
      this.count += 1
      return this.#draws.pick(this.#strings)
    }
    const size = this.#drawSize(MAX_TOTAL - this.#total, 0.6)
    if (size === undefined) return undefined
    const letters = this.#fill(size, (bits) => LETTERS[bits % LETTERS.length]!)
    this.#strings.push(Buffer.from(letters).toString('latin1'))
    return this.#strings.at(-1)
  }

  listLength(): number | undefined {
    return this.#drawSize(this.#maxItems, 0.4)
  }

  #drawSize(most: number, probability: number): number | undefined {
    const draws = this.#draws
    const fitting = this.#sizes.filter((one) => one < most)
    if (this.count >= MAX_VALUES || fitting.length === 0 || !draws.chance(probability)) return undefined
    // A value above the greatest constant exceeds all the others too.
    const constant = draws.chance(0.25) ? Math.max(...fitting) : draws.pick(fitting)
    const size = Math.min(most, draws.pick([constant - 1, constant, constant + 1, constant + 1, 2 * constant + 1]))
    this.count += 1
    this.#total += size
    return size
  }

  /** The content is noise, or runs that any compression shrinks. Neither repeats itself, so that a wrong offset shows. */
  #fill(size: number, byteOf: (bits: number) => number): Uint8Array {
    const draws = this.#draws
    const bytes = new Uint8Array(size)
    if (draws.chance(0.3)) {
      for (let at = 0; at < size; at++) bytes[at] = byteOf(draws.bits())
      return bytes
    }
    bytes.fill(SPACE)
    for (let at = 0; at < size;) {
      const end = at + draws.between(MAX_RUN / 2, MAX_RUN)
      bytes.fill(byteOf(draws.bits()), at, end)
      at = end + 1
    }
    return bytes
  }
}
