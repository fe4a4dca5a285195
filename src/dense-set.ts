/**
 * A compact set of small non-negative integers that are mostly contiguous. A simulated fleet holds a million such sets. A set
 * without gaps needs only two counters, and any other set uses one bit per number.
 */
const NO_BITS = new Uint8Array()

export class DenseSet {
  /** The smallest number that is not in the set. */
  #below = 0
  #size = 0
  /** A bitmap, indexed from 0, of the members above the first gap. It is empty while there are no such members. */
  #bits = NO_BITS

  get size(): number {
    return this.#size
  }

  /** Whether the members are exactly the numbers from 0 to size − 1. */
  get hasNoGap(): boolean {
    return this.#below === this.#size
  }

  has(number: number): boolean {
    return number < this.#below || ((this.#bits[number >> 3] ?? 0) & (1 << (number & 7))) !== 0
  }

  copy(): DenseSet {
    const copy = new DenseSet()
    copy.#below = this.#below
    copy.#size = this.#size
    copy.#bits = this.#bits.length === 0 ? NO_BITS : this.#bits.slice()
    return copy
  }

  add(number: number): void {
    if (this.has(number)) return
    this.#size += 1
    if (number === this.#below) this.#advance()
    else this.#mark(number)
  }

  #advance(): void {
    this.#below += 1
    while (this.#below < this.#size && this.has(this.#below)) this.#below += 1
    if (this.#below === this.#size) this.#bits = NO_BITS
  }

  #mark(number: number): void {
    const byte = number >> 3
    if (byte >= this.#bits.length) {
      const longer = new Uint8Array(Math.max(byte + 1, 2 * this.#bits.length))
      longer.set(this.#bits)
      this.#bits = longer
    }
    this.#bits[byte]! |= 1 << (number & 7)
  }
}
