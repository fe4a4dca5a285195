/**
 * Decides how many receivers a peer serves at once (SPEC O7). A piece is slow either because of its receiver's link, in which
 * case other receivers should not wait, or because of this peer's link, which more receivers would overload.
 *
 * A receiver that has proved fast is always served. It says nothing about the link to the others, because it may be on the
 * local network. The others are limited by the bandwidth that they have had together. One more is tried whenever a receiver
 * was not slowed down by the others, because the link may then have more bandwidth than they use.
 */
import { SmallMap, SmallSet } from '../../small-map.ts'

/** A receiver counts as fast once it gets a piece at 4 Mbit/s, and until it gets one at less than `SHARE_BYTES_PER_MS`. */
const FAST_BYTES_PER_MS = 500
/** One of the other receivers is served for each 800 kbit/s. A usual piece then takes less than 3 s. */
const SHARE_BYTES_PER_MS = 100
/** The limit until the bandwidth has been measured. More receivers would overload a link of 128 kbit/s. */
const FIRST_LIMIT = 2
/** A piece that shows no spare bandwidth lowers the limit by this much. */
const DECREASE = 0.25
/** A receiver was not slowed down if it got this share of its best bandwidth. That best value decays with each piece. */
const UNSLOWED = 0.75
const BEST_MEMORY = 0.97
/** One more receiver is tried only if each would still get 48 kbit/s. With less, connections time out. */
const LEAST_BYTES_PER_MS = 6
/** A smaller piece proves nothing, because it fits into the buffers of any connection. */
const PROVING_BYTES = 64 * 1024

export class ReceiverLimit {
  readonly #fast = new SmallSet<string>()
  readonly #bestBytesPerMs = new SmallMap<string, number>()
  #limit = FIRST_LIMIT

  /** Whether one more receiver may be served. @param served the receivers that are being served */
  admits(receiver: string, served: readonly string[]): boolean {
    if (served.includes(receiver)) return false
    return this.#fast.has(receiver) || this.#countSlow(served) + 1 <= this.#limit
  }

  /** Records how long a piece took. @param served the receivers that were being served when the piece ended */
  onSent(receiver: string, bytes: number, ms: number, served: readonly string[]): void {
    if (bytes < PROVING_BYTES) return
    const bytesPerMs = bytes / ms
    if (bytesPerMs >= FAST_BYTES_PER_MS) this.#fast.add(receiver)
    if (bytesPerMs < SHARE_BYTES_PER_MS) this.#fast.delete(receiver)
    if (this.#fast.has(receiver)) return
    const count = this.#countSlow(served)
    const total = count * bytesPerMs
    this.#limit = Math.max(1, total / SHARE_BYTES_PER_MS, this.#limit - DECREASE)
    const best = this.#bestBytesPerMs.get(receiver)
    this.#bestBytesPerMs.set(receiver, Math.max(bytesPerMs, BEST_MEMORY * (best ?? 0)))
    const isUnslowed = best !== undefined && bytesPerMs >= UNSLOWED * best
    if (isUnslowed && total / (count + 1) >= LEAST_BYTES_PER_MS)
      this.#limit = Math.max(this.#limit, count + 1 + DECREASE)
  }

  forget(receiver: string): void {
    this.#fast.delete(receiver)
    this.#bestBytesPerMs.delete(receiver)
  }

  #countSlow(receivers: readonly string[]): number {
    return receivers.reduce((count, one) => (this.#fast.has(one) ? count : count + 1), 0)
  }
}
