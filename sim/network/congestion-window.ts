/** TCP's congestion window under CUBIC, the default of Linux. Windows are counted in segments, and times in milliseconds. */

/** The payload of a full Ethernet frame. */
export const SEGMENT_BYTES = 1448
const INITIAL_SEGMENTS = 10
export const MIN_SEGMENTS = 2
/** The share of the window that remains after a loss. */
const BETA = 0.7
/** The steepness of the cubic curve, in segments per cubed second. */
const STEEPNESS = 0.4
/** The window grows by at least this many segments per round trip, which makes CUBIC as fast as Reno. */
const LINEAR_GROWTH = (3 * (1 - BETA)) / (1 + BETA)
/** The retransmission timeout exceeds the round trip by at least this much. */
const TIMEOUT_MARGIN_MS = 200
/** HyStart ends the slow start of a window of this size when the round trip has grown by an eighth, within these bounds. */
const HYSTART = { segments: 16, minMs: 4, maxMs: 16 }

/** The window doubles in each round trip until it meets a queue or a loss. Afterwards, it follows a cubic curve back to its earlier size. */
export class CongestionWindow {
  #segments = INITIAL_SEGMENTS
  /** Slow start ends at this size. */
  #threshold = Number.POSITIVE_INFINITY
  /** The size at which the curve is flat, and the time at which it gets there. The time is undefined until the curve begins. */
  #plateau = 0
  #plateauAt: number | undefined
  #reducedAt = Number.NEGATIVE_INFINITY

  get bytes(): number {
    return Math.floor(this.#segments) * SEGMENT_BYTES
  }

  get isInSlowStart(): boolean {
    return this.#segments < this.#threshold
  }

  /** Called when bytes are acknowledged that were sent while the window was the limit. It does not grow while a loss is repaired. */
  grow(bytes: number, sentAt: number, now: number): void {
    if (sentAt < this.#reducedAt) return
    const acknowledged = bytes / SEGMENT_BYTES
    if (this.isInSlowStart) {
      this.#segments = Math.min(this.#threshold, this.#segments + acknowledged)
      return
    }
    if (this.#plateauAt === undefined) {
      this.#plateau = Math.max(this.#plateau, this.#segments)
      this.#plateauAt = now + 1000 * Math.cbrt((this.#plateau - this.#segments) / STEEPNESS)
    }
    const seconds = (now - this.#plateauAt) / 1000
    const cubic = this.#plateau + STEEPNESS * seconds * seconds * seconds
    const linear = this.#segments + (LINEAR_GROWTH * acknowledged) / this.#segments
    this.#segments = Math.max(linear, Math.min(cubic, this.#segments + acknowledged / 2))
  }

  /** Called with the time that an acknowledgement took. */
  onRoundTrip(tookMs: number, shortestMs: number): void {
    if (this.#segments < HYSTART.segments) return
    const toleratedMs = Math.max(HYSTART.minMs, Math.min(HYSTART.maxMs, shortestMs / 8))
    if (tookMs > shortestMs + toleratedMs) this.#threshold = Math.min(this.#threshold, this.#segments)
  }

  /** All losses within one round trip count as one. */
  onLoss(sentAt: number, now: number): void {
    if (sentAt < this.#reducedAt) return
    const isShrinking = this.#segments < this.#plateau
    this.#plateau = isShrinking ? (this.#segments * (1 + BETA)) / 2 : this.#segments
    this.#plateauAt = undefined
    this.#segments = Math.max(MIN_SEGMENTS, BETA * this.#segments)
    this.#threshold = this.#segments
    this.#reducedAt = now
  }

  /** An idle connection loses half of its window with each retransmission timeout, and its curve stands still. */
  onIdle(idleMs: number, roundTripMs: number): void {
    if (this.#plateauAt !== undefined) this.#plateauAt += idleMs
    const timeouts = Math.floor(idleMs / (roundTripMs + TIMEOUT_MARGIN_MS))
    if (timeouts === 0) return
    this.#threshold = Math.max(this.#threshold, 0.75 * this.#segments)
    this.#segments = Math.max(Math.min(this.#segments, INITIAL_SEGMENTS), this.#segments / 2 ** timeouts)
  }
}
