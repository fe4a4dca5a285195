/**
 * An immutable set of the pieces of one bundle, with operations like those of `Set`. A bundle has thousands of pieces, and a
 * peer compares its set with its neighbours' sets whenever a piece arrives. The set is therefore a bit field, which is
 * processed 32 pieces at a time.
 */

/** One bit for each piece, with 32 bits in each integer. The first piece is the lowest bit. */
type Words = readonly number[]

export class PieceSet implements Iterable<number> {
  /** The shared empty set and full set for each number of pieces. Nearly all sets are either empty or full. */
  static readonly #ends = new Map<number, { none: PieceSet; all: PieceSet }>()
  /** The total number of pieces in the bundle. */
  readonly count: number
  readonly size: number
  readonly #words: Words

  private constructor(count: number, size: number, words: Words) {
    this.count = count
    this.size = size
    this.#words = words
  }

  static none(count: number): PieceSet {
    return PieceSet.#endsOf(count).none
  }

  static all(count: number): PieceSet {
    return PieceSet.#endsOf(count).all
  }

  /** @param bits a bit field in the format of the `bits` property. It may have any length; bits beyond the last piece are ignored. */
  static of(bits: Uint8Array, count: number): PieceSet {
    const all = PieceSet.all(count)
    return all.#withWords(all.#words.map((used, at) => used & wordOf(bits, at)))
  }

  static #endsOf(count: number): { none: PieceSet; all: PieceSet } {
    return PieceSet.#ends.getOrInsertComputed(count, () => {
      const used = Array.from({ length: Math.ceil(count / 32) }, (_, at) => lowestBits(count - 32 * at))
      const empty = used.map(() => 0)
      return { none: new PieceSet(count, 0, empty), all: new PieceSet(count, count, used) }
    })
  }

  #withWords(words: Words): PieceSet {
    let size = 0
    for (const word of words) size += bitsIn(word)
    if (size === 0) return PieceSet.none(this.count)
    return size === this.count ? PieceSet.all(this.count) : new PieceSet(this.count, size, words)
  }

  get isWhole(): boolean {
    return this.size === this.count
  }

  has(index: number): boolean {
    return index < this.count && (this.#words[index >>> 5]! & bitOf(index)) !== 0
  }

  with(index: number): PieceSet {
    if (index >= this.count || this.has(index)) return this
    return this.#withWords(this.#words.with(index >>> 5, this.#words[index >>> 5]! | bitOf(index)))
  }

  without(index: number): PieceSet {
    if (!this.has(index)) return this
    return this.#withWords(this.#words.with(index >>> 5, this.#words[index >>> 5]! & ~bitOf(index)))
  }

  /** Returns the pieces of the bundle that are neither in this set nor in `others`. */
  complement(others: Iterable<number> = []): PieceSet {
    const words = PieceSet.all(this.count).#words.map((used, at) => used & ~this.#words[at]!)
    for (const index of others) words[index >>> 5]! &= ~bitOf(index)
    return this.#withWords(words)
  }

  difference(other: PieceSet): PieceSet {
    return this.#withWords(this.#words.map((word, at) => word & ~other.#words[at]!))
  }

  isDisjointFrom(other: PieceSet): boolean {
    return this.#words.every((word, at) => (word & other.#words[at]!) === 0)
  }

  isSubsetOf(other: PieceSet): boolean {
    return this.#words.every((word, at) => (word & ~other.#words[at]!) === 0)
  }

  every(test: (index: number) => boolean): boolean {
    return this.#words.every((word, at) => {
      for (let left = word; left !== 0; left = withoutLowest(left)) if (!test(32 * at + lowestOf(left))) return false
      return true
    })
  }

  filter(test: (index: number) => boolean): PieceSet {
    const words = this.#words.map((word, at) => {
      let kept = 0
      for (let left = word; left !== 0; left = withoutLowest(left))
        if (test(32 * at + lowestOf(left))) kept |= bitOf(lowestOf(left))
      return kept
    })
    return this.#withWords(words)
  }

  /** Returns the pieces of this set that are in at least one of `sets`. */
  inAnyOf(sets: readonly PieceSet[]): PieceSet {
    if (sets.some((set) => set.isWhole)) return this
    const union = this.#words.map(() => 0)
    for (const set of sets) for (let at = 0; at < union.length; at++) union[at]! |= set.#words[at]! & this.#words[at]!
    return this.#withWords(union)
  }

  /** Returns the pieces of this set that are in the fewest of `sets`. */
  rarestIn(sets: readonly PieceSet[]): PieceSet {
    if (this.size <= 1) return this
    // Count the sets that have each piece, in bit-sliced binary counters. `digits[0]` holds the lowest bit of every counter.
    const digits: number[][] = []
    for (const set of sets) {
      // A full set adds one to every counter, so it does not affect the order.
      if (set.isWhole) continue
      for (let at = 0; at < this.#words.length; at++) {
        for (let carry = set.#words[at]! & this.#words[at]!, place = 0; carry !== 0; place++) {
          digits[place] ??= this.#words.map(() => 0)
          const before = digits[place]![at]!
          digits[place]![at] = before ^ carry
          carry &= before
        }
      }
    }
    // Starting with the highest bit, keep only the pieces whose counter has a 0 there, if there are any.
    let rarest = this.#words
    for (const digit of digits.reverse()) {
      const rarer = rarest.map((word, at) => word & ~digit[at]!)
      if (rarer.some((word) => word !== 0)) rarest = rarer
    }
    return this.#withWords(rarest)
  }

  /** Returns the nth piece of the set, counting from 0. @param nth must be less than `size` */
  at(nth: number): number {
    let at = 0
    let left = nth
    for (; left >= bitsIn(this.#words[at]!); at++) left -= bitsIn(this.#words[at]!)
    let word = this.#words[at]!
    for (; left > 0; left--) word = withoutLowest(word)
    return 32 * at + lowestOf(word)
  }

  *[Symbol.iterator](): Generator<number> {
    for (let index = 0; index < this.count; index++) if (this.has(index)) yield index
  }

  /** The set as a bit field like BitTorrent's, except that piece 0 is the lowest bit of the first byte. */
  get bits(): Uint8Array {
    const bits = new Uint8Array(Math.ceil(this.count / 8))
    for (let at = 0; at < bits.length; at++) bits[at] = this.#words[at >> 2]! >>> (8 * (at & 3))
    return bits
  }
}

const bitOf = (index: number): number => 1 << (index & 31)
const lowestOf = (word: number): number => 31 - Math.clz32(word & -word)
const withoutLowest = (word: number): number => word & (word - 1)
const lowestBits = (count: number): number => (count >= 32 ? -1 : ~(-1 << count))

/** Returns the bits for the pieces 32·at to 32·at + 31 from a message's bit field. */
function wordOf(bits: Uint8Array, at: number): number {
  let word = 0
  for (let byte = Math.min(4 * at + 4, bits.length) - 1; byte >= 4 * at; byte--) word = (word << 8) | bits[byte]!
  return word
}

/** Counts the set bits by adding adjacent bits, then adjacent pairs, and so on. */
function bitsIn(word: number): number {
  const pairs = word - ((word >>> 1) & 0x55555555)
  const fours = (pairs & 0x33333333) + ((pairs >>> 2) & 0x33333333)
  return Math.imul((fours + (fours >>> 4)) & 0x0f0f0f0f, 0x01010101) >>> 24
}
