/**
 * Limits how many bytes of bundle pieces are in flight on a connection. Data handed to the kernel delays all later
 * messages and calls, so we hand over only as much as the link can carry in a short time. The link's bandwidth is estimated
 * from the receiver's acknowledgements.
 */

/** The target queueing delay. On a busy link, messages wait behind pieces for about this long plus twice the shortest round trip. */
const DELAY_MS = 100
/**
 * A round trip counts as at most this much longer than a ping. Senders that share a line wait behind each other's parts. If they
 * took that wait for distance, each would send more, until requests timed out in the queue and pieces were sent twice.
 */
const MAX_QUEUED_MS = 1_000
/** The initial and minimum size of the window. */
const MIN_WINDOW_BYTES = 16 * 1024
const MAX_WINDOW_BYTES = 4 * 1024 * 1024
/** The number of parts into which the whole window is divided. Within this process, a message waits behind at most one part. */
const PARTS = 8
const MIN_PART_BYTES = 4 * 1024
/** The window holds this many round trips of data, so that an increase in bandwidth can be detected. */
const ROUND_TRIPS = 2
/**
 * While the bandwidth grows, the window holds this many more. A measurement is a round trip old, and TCP's slow start has doubled the
 * bandwidth since then. The growth has ended when the parts of a whole round trip have not raised it by `GROWTH`.
 */
const GROWING_ROUND_TRIPS = 3
const GROWTH = 1.25
/** A lower bound on measured durations, which may be shorter than the clock's resolution. */
const LEAST_MS = 0.05
/** After this interval, sending pauses until the window has drained, and a new measurement begins. */
const MEASURED_MS = 10_000
/** After this long without a part in flight, the measurements are forgotten, as in TCP. The link may have become much slower. */
const IDLE_MS = 1_000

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
  /** The bandwidth after its last growth, and the time of that growth. */
  #grown = { bytesPerMs: 0, at: 0 }
  #isGrowing = false
  #pingMs = 0

  constructor(now: () => number = () => performance.now()) {
    this.#now = now
  }

  get #isIdle(): boolean {
    return this.#inFlight === 0 && this.#now() > this.#confirmedAt + IDLE_MS
  }

  get #limit(): number {
    const bytesPerMs = Math.max(this.#current.bytesPerMs, this.#previous.bytesPerMs)
    if (bytesPerMs === 0) return MIN_WINDOW_BYTES
    const leastMs = Math.min(this.#current.leastMs, this.#previous.leastMs, this.#pingMs + MAX_QUEUED_MS)
    // On a slow link, most of a part's round trip is spent in queues, which a larger window would only lengthen.
    const growthMs = this.#isGrowing ? GROWING_ROUND_TRIPS * Math.min(leastMs, this.#pingMs) : 0
    const heldMs = ROUND_TRIPS * leastMs + growthMs + DELAY_MS
    return Math.max(MIN_WINDOW_BYTES, Math.min(MAX_WINDOW_BYTES, bytesPerMs * heldMs))
  }

  /** The size of the next part, or 0 if the sender must wait for an acknowledgement. */
  get room(): number {
    if (this.#isIdle) return MIN_PART_BYTES
    if (this.#inFlight > 0 && this.#now() > this.#current.since + MEASURED_MS) return 0
    const limit = this.#limit
    const part = Math.max(MIN_PART_BYTES, Math.floor(limit / PARTS))
    return this.#inFlight + part <= limit ? part : 0
  }

  onSent(bytes: number): void {
    const now = this.#now()
    if (this.#isIdle) this.#current = emptyMeasurement(Number.NEGATIVE_INFINITY)
    if (this.#inFlight === 0) {
      this.#confirmedAt = now
      if (now > this.#current.since + MEASURED_MS) {
        this.#grown.bytesPerMs = this.#current.bytesPerMs
        this.#previous = this.#current
        this.#current = emptyMeasurement(now)
      }
    }
    this.#parts.push({ bytes, sentAt: now, confirmed: this.#confirmed, confirmedAt: this.#confirmedAt })
    this.#inFlight += bytes
  }

  /**
   * Called when the remote end acknowledges the oldest part in flight.
   * @param pingMs the shortest round trip of the connection's pings, if it is known
   */
  onReceived(pingMs = 0): void {
    this.#pingMs = pingMs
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
    if (bytesPerMs > GROWTH * this.#grown.bytesPerMs) this.#grown = { bytesPerMs, at: now }
    this.#isGrowing = part.sentAt < this.#grown.at + measured.leastMs
  }
}
