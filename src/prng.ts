/**
 * The project's only pseudo-random number generator. It implements sfc32, which has 128 bits of state and passes
 * PractRand and BigCrush. The core derives all randomness from one seed, so that a seed reproduces an entire simulated fleet.
 * Do not use it for keys or nonces.
 */
export class Generator {
  #a: number
  #b: number
  #c: number
  #counter: number

  /**
   * @param seed any safe integer. Both its low and its high bits are used.
   * @param stream distinguishes generators that have the same seed
   */
  constructor(seed: number, stream = 0) {
    this.#a = seed | 0
    this.#b = Math.floor(seed / 0x1_0000_0000) | 0
    this.#c = stream | 0
    this.#counter = 1
    // Similar seeds produce similar first outputs, so skip fifteen of them, as the author of sfc32 recommends.
    for (let round = 0; round < 15; round++) this.bits()
  }

  /** Returns a uniformly distributed integer from 0 to 2³² − 1. */
  bits(): number {
    const sum = (((this.#a + this.#b) | 0) + this.#counter) | 0
    this.#counter = (this.#counter + 1) | 0
    this.#a = this.#b ^ (this.#b >>> 9)
    this.#b = (this.#c + (this.#c << 3)) | 0
    this.#c = (((this.#c << 21) | (this.#c >>> 11)) + sum) | 0
    return sum >>> 0
  }

  /**
   * Returns a uniformly distributed number in [0, 1). It has 32 random bits. That is enough for delays and probabilities, and
   * costs half as much as generating 53 bits.
   */
  fraction(): number {
    return this.bits() / 0x1_0000_0000
  }

  /** Returns a uniformly distributed integer from 0 to bound − 1, without modulo bias. `bound` must be between 1 and 2³². */
  below(bound: number): number {
    if (!(bound >= 1 && bound <= 0x1_0000_0000))
      throw new RangeError(`the bound must be between 1 and 2^32, but is ${bound}`)
    const limit = 0x1_0000_0000 - (0x1_0000_0000 % bound)
    let drawn = this.bits()
    while (drawn >= limit) drawn = this.bits()
    return drawn % bound
  }

  /** Returns a uniformly distributed integer from `least` to `most`, inclusive. */
  between(least: number, most: number): number {
    return least + this.below(most - least + 1)
  }

  /** Returns a whole number of milliseconds between 75% and 125% of `ms`, so that the timers of different peers drift apart. */
  jittered(ms: number): number {
    return Math.ceil(ms * (0.75 + this.fraction() / 2))
  }

  /** Returns true with the given probability. It consumes no random number for 0 or 1, so that a disabled fault does not change a run. */
  chance(probability: number): boolean {
    if (probability <= 0) return false
    return probability >= 1 || this.fraction() < probability
  }

  /** Returns a random element of a non-empty list. */
  pick<T>(list: readonly T[]): T {
    return list[this.below(list.length)]!
  }

  /** Removes and returns a random element of a non-empty list. This reorders the list. */
  take<T>(list: T[]): T {
    const chosen = this.below(list.length)
    const taken = list[chosen]!
    list[chosen] = list[list.length - 1]!
    list.length -= 1
    return taken
  }

  /** Shuffles the list in place (Fisher–Yates) and returns it. */
  shuffle<T>(list: T[]): T[] {
    for (let last = list.length - 1; last > 0; last--) {
      const chosen = this.below(last + 1)
      const kept = list[last]!
      list[last] = list[chosen]!
      list[chosen] = kept
    }
    return list
  }

  /** Returns `count` distinct elements in random order, or all elements if there are fewer. The list is not modified. */
  sample<T>(list: readonly T[], count: number): T[] {
    const copy = list.slice()
    const taken = Math.min(count, copy.length)
    for (let index = 0; index < taken; index++) {
      const chosen = index + this.below(copy.length - index)
      const kept = copy[index]!
      copy[index] = copy[chosen]!
      copy[chosen] = kept
    }
    copy.length = taken
    return copy
  }

  /** Returns a new, independent generator that is seeded from this one. */
  fork(): Generator {
    return new Generator(this.bits() + (this.bits() >>> 11) * 0x1_0000_0000, this.bits())
  }
}
