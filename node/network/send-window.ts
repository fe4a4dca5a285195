/**
 * Limits how many bytes of bundle pieces are in flight on a connection. Data handed to the kernel delays all later
 * messages and calls, so we hand over only as much as the link can carry in a short time. The link's bandwidth is estimated
 * from the receiver's acknowledgements.
 */

/** The target queueing delay. On a busy link, messages wait behind pieces for about this long plus twice the shortest round trip. */
const DELAY_MS = 100
/** The initial and minimum size of the window. */
const MIN_WINDOW_BYTES = 16 * 1024
const MAX_WINDOW_BYTES = 4 * 1024 * 1024
/** The number of parts into which the whole window is divided. Within this process, a message waits behind at most one part. */
const PARTS = 4
/** A lower bound on measured durations, which may be shorter than the clock's resolution. */
const LEAST_MS = 0.05
/** After this interval, sending pauses until the window has drained, and a new measurement begins. */
const MEASURED_MS = 10_000

/**
 * The highest bandwidth and shortest round trip observed in one interval. A busy receiver delays many parts, so only the
 * fastest parts show the link's capacity.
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
  /** A snapshot taken when this part was sent: the total bytes acknowledged so far, and the time of the last acknowledgement. */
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

  /** The window size. It exceeds twice the bandwidth-delay product, so that an increase in bandwidth can be detected. */
  get #limit(): number {
    const bytesPerMs = Math.max(this.#current.bytesPerMs, this.#previous.bytesPerMs)
    if (bytesPerMs === 0) return MIN_WINDOW_BYTES
    const leastMs = Math.min(this.#current.leastMs, this.#previous.leastMs)
    return Math.max(MIN_WINDOW_BYTES, Math.min(MAX_WINDOW_BYTES, bytesPerMs * (2 * leastMs + DELAY_MS)))
  }

  /** The size of the next part, or 0 if the sender must wait for an acknowledgement. */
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

  /** Called when the remote end acknowledges the oldest part in flight. */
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
