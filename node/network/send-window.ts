/**
 * How much of pieces may be on its way on one connection (SPEC N6). Whatever is given to the system waits there in one row with
 * all later messages and calls, so no more is given than the line carries within a short time: its rate is measured by what the
 * other end confirms.
 */

/** On a busy line messages wait about this long for pieces, and twice the shortest time that a part took, ms. */
const DELAY_MS = 100
/** Of the first parts, and at least. */
const LEAST_BYTES = 16 * 1024
const MOST_BYTES = 4 * 1024 * 1024
/** Parts in a full window: a message waits for one of them at most in this process. */
const PARTS = 4
/** Times between two calls may be too short for the clock. */
const LEAST_MS = 0.05
/** After this time the line is measured again, once all that is on its way has arrived, ms. */
const MEASURED_MS = 10_000

/**
 * The best that parts have shown within some seconds. A receiver that is busy delays many of them, and only the quickest show what
 * the line can do.
 */
interface Measurement {
  readonly since: number
  bytesPerMs: number
  leastMs: number
}

const emptyMeasurement = (since: number): Measurement => ({ since, bytesPerMs: 0, leastMs: Number.POSITIVE_INFINITY })

interface Part {
  readonly bytes: number
  readonly sentAt: number
  /** What had been confirmed when it was sent, and when that was. */
  readonly confirmed: number
  readonly confirmedAt: number
}

export class SendWindow {
  readonly #now: () => number
  #parts: Part[] = []
  #inFlight = 0
  #confirmed = 0
  #confirmedAt = 0
  #current = emptyMeasurement(0)
  #previous = emptyMeasurement(0)

  constructor(now: () => number = () => performance.now()) {
    this.#now = now
  }

  /** Twice what the line carries in a round trip, so that a faster line shows. */
  get #limit(): number {
    const bytesPerMs = Math.max(this.#current.bytesPerMs, this.#previous.bytesPerMs)
    if (bytesPerMs === 0) return LEAST_BYTES
    const leastMs = Math.min(this.#current.leastMs, this.#previous.leastMs)
    return Math.max(LEAST_BYTES, Math.min(MOST_BYTES, bytesPerMs * (2 * leastMs + DELAY_MS)))
  }

  /** Length of the next part; 0: wait until one is confirmed. */
  get room(): number {
    if (this.#inFlight > 0 && this.#now() > this.#current.since + MEASURED_MS) return 0
    const limit = this.#limit
    const part = Math.floor(limit / PARTS)
    return this.#inFlight + part <= limit ? part : 0
  }

  onSent(bytes: number): void {
    const now = this.#now()
    if (this.#inFlight === 0) {
      this.#confirmedAt = now
      if (now > this.#current.since + MEASURED_MS) {
        this.#previous = this.#current
        this.#current = emptyMeasurement(now)
      }
    }
    this.#parts.push({ bytes, sentAt: now, confirmed: this.#confirmed, confirmedAt: this.#confirmedAt })
    this.#inFlight += bytes
  }

  /** The other end has received the next part. */
  onReceived(): void {
    const part = this.#parts.shift()
    if (part === undefined) return
    const now = this.#now()
    this.#inFlight -= part.bytes
    this.#confirmed += part.bytes
    this.#confirmedAt = now
    const measured = this.#current
    measured.leastMs = Math.min(measured.leastMs, Math.max(LEAST_MS, now - part.sentAt))
    const bytesPerMs = (this.#confirmed - part.confirmed) / Math.max(LEAST_MS, now - part.confirmedAt)
    measured.bytesPerMs = Math.max(measured.bytesPerMs, bytesPerMs)
  }
}
