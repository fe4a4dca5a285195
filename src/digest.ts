/**
 * An incremental digest of a set, computed as the sum of its members' hashes. Equal sets have equal digests regardless of the
 * order of changes. The sum is taken modulo 2⁵², so that every intermediate value is exact in a double.
 */
const MODULUS = 2 ** 52
/** The range of the lowest seven hexadecimal digits. */
const LOW = 2 ** 28

/** The operator `%` is a slow library call for numbers that are not small integers. */
const reduce = (sum: number): number => sum - Math.floor(sum / MODULUS) * MODULUS

export class SetDigest {
  #sum = 0
  /** The formatted digest, which is cached until the set changes. */
  #text: string | undefined

  copy(): SetDigest {
    const copy = new SetDigest()
    copy.#sum = this.#sum
    copy.#text = this.#text
    return copy
  }

  add(hash: number): void {
    this.#sum = reduce(this.#sum + reduce(hash))
    this.#text = undefined
  }

  remove(hash: number): void {
    this.#sum = reduce(this.#sum - reduce(hash))
    this.#text = undefined
  }

  get text(): string {
    if (this.#text !== undefined) return this.#text
    // Format the sum as two small integers, because formatting a double in hex takes about a microsecond.
    const high = Math.floor(this.#sum / LOW)
    const low = (this.#sum - high * LOW).toString(16)
    this.#text = high === 0 ? low : high.toString(16) + low.padStart(7, '0')
    return this.#text
  }
}
