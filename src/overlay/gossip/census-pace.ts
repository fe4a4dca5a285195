/**
 * How often a peer exchanges the counts of the census (SPEC O21). In a small fleet new counts bring the next round of anti-entropy forward.
 * In a large one they change all the time while an upgrade rolls out, so each peer limits its rate: from `LARGE` peers on to one exchange in
 * `censusLargeMs` (20 minutes by default). Counts that schedules may wait for go within `censusMs` (a minute). Unchanged ones are not spread.
 */
import type { PeerContext } from '../protocol/peer-context.ts'

/** Peers from which on counts are exchanged most rarely; in smaller fleets there is less to send. */
const LARGE = 2000

export class CensusPace {
  readonly #context: PeerContext
  /** The last exchange with a neighbour, and the next one that is due, ms. */
  #sentAt: number | undefined
  #dueAt: number | undefined
  /** Until then exchanges are frequent, ms. */
  #urgentUntil: number | undefined
  /** Peers of the fleet, at most `LARGE`. */
  #size = 0

  constructor(context: PeerContext) {
    this.#context = context
  }

  /** When counts are to be sent in a large fleet, ms; Infinity if there are no new ones. */
  get dueAt(): number {
    return this.#dueAt ?? Number.POSITIVE_INFINITY
  }

  /** Whether counts go with a summary now. Slightly early with one that is sent anyway costs less than another one soon after. */
  isDue(now: number): boolean {
    return now >= this.dueAt - this.#intervalMs(now) / 5
  }

  mayExchange(now: number): boolean {
    return this.#sentAt === undefined || now >= this.#sentAt + this.#intervalMs(now)
  }

  onExchanged(now: number): void {
    this.#sentAt = now
  }

  /** The counts that were due are sent. @param countPeers is not called once the fleet is known to be large */
  onSpread(now: number, countPeers: () => number): void {
    this.#sentAt = now
    this.#dueAt = undefined
    if (this.#size < LARGE) this.#size = Math.min(LARGE, countPeers())
  }

  /** Schedules may wait for a count that has changed. */
  onUrgentNews(now: number): void {
    this.#urgentUntil = now + this.#context.limits.censusLargeMs / 2
  }

  /** The fleet may have become smaller. */
  onNewEpoch(): void {
    this.#size = 0
  }

  /** There are new counts. Returns within which time a round should spread them, ms; undefined in a large fleet, where `dueAt` says that. */
  schedule(soonMs: number, now: number): number | undefined {
    if (!this.#context.fleet.estimatesByCensus) return soonMs
    const isUrgent = this.#isUrgent(now)
    if (!isUrgent && this.#dueAt !== undefined) return undefined
    const intervalMs = isUrgent ? soonMs : this.#slowMs
    // Peers that send at different times pass news on several times within an interval, not once.
    const hopAt = now + Math.ceil(intervalMs * this.#context.generator.fraction())
    const allowedAt = this.#sentAt === undefined ? now : this.#sentAt + intervalMs
    this.#dueAt = Math.min(this.dueAt, Math.max(hopAt, allowedAt))
    this.#context.report('nextRound')
    return undefined
  }

  /**
   * How long news takes from any peer to all, ms. In each interval all that have it pass it on, so it takes the logarithm of the fleet.
   * @param isWatched every change of this count is urgent
   */
  spreadMs(peers: number, isWatched: boolean): number {
    const { fleet, limits, time } = this.#context
    if (!fleet.estimatesByCensus) return 0
    const intervalMs = isWatched || this.#isUrgent(time) ? limits.censusMs : this.#slowMs
    return Math.round(intervalMs * Math.log(Math.max(2, peers)))
  }

  #isUrgent(now: number): boolean {
    return this.#urgentUntil !== undefined && now < this.#urgentUntil
  }

  /** Least time between two exchanges. */
  #intervalMs(now: number): number {
    if (!this.#context.fleet.estimatesByCensus) return 0
    return this.#isUrgent(now) ? this.#context.limits.censusMs / 12 : this.#slowMs
  }

  /** The same while counts are not urgent. */
  get #slowMs(): number {
    const { censusMs, censusLargeMs } = this.#context.limits
    return Math.max(2 * censusMs, Math.round((censusLargeMs * this.#size) / LARGE))
  }
}
