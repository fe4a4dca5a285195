/** Counts the bytes of each link or site, and finds its busiest minute (SPEC M73). */

const MINUTE_MS = 60_000

export interface Peak {
  /** The mean rate during the busiest minute. */
  bytesPerSecond: number
  /** The virtual time at which that minute began, in milliseconds. */
  atMs: number
}

export class TrafficMeter {
  readonly bytes: Float64Array
  readonly #minute: Int32Array
  /** The bytes in the current minute, and the bytes in the busiest minute. */
  readonly #now: Float64Array
  readonly #most: Float64Array
  readonly #busiest: Int32Array

  constructor(count: number) {
    this.bytes = new Float64Array(count)
    this.#minute = new Int32Array(count)
    this.#now = new Float64Array(count)
    this.#most = new Float64Array(count)
    this.#busiest = new Int32Array(count)
  }

  add(index: number, bytes: number, atMs: number): void {
    this.bytes[index]! += bytes
    const minute = Math.floor(atMs / MINUTE_MS)
    // Short messages overtake long ones, so times can arrive slightly out of order. Late bytes count towards the current
    // minute.
    if (minute > this.#minute[index]!) {
      this.#minute[index] = minute
      this.#now[index] = 0
    }
    const sum = this.#now[index]! + bytes
    this.#now[index] = sum
    if (sum <= this.#most[index]!) return
    this.#most[index] = sum
    this.#busiest[index] = this.#minute[index]!
  }

  peak(index: number): Peak {
    return {
      bytesPerSecond: Math.round((this.#most[index]! / MINUTE_MS) * 1000),
      atMs: this.#busiest[index]! * MINUTE_MS
    }
  }
}
