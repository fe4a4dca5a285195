/**
 * Limits how often a peer exchanges the counts of the census (SPEC O21). In a small fleet, new counts bring the next round of
 * anti-entropy forward. In a large fleet, counts change constantly during a rollout, so each peer limits its rate. With `LARGE`
 * or more peers, the limit is one exchange per `censusLargeMs` (20 minutes by default). Counts that schedules may wait for are
 * sent within `censusMs` (one minute). Unchanged counts are not sent.
 */
import type { PeerContext } from '../protocol/peer-context.ts'

/** The fleet size at which the interval between exchanges reaches its maximum. Smaller fleets have less to send. */
const LARGE = 2000

export class CensusPace {
  readonly #context: PeerContext
  /** The times of the last exchange with a neighbour, and of the next scheduled exchange. */
  #sentAt: number | undefined
  #dueAt: number | undefined
  /** Exchanges are frequent until this time. */
  #urgentUntil: number | undefined
  /** The estimated number of peers in the fleet, capped at `LARGE`. */
  #size = 0

  constructor(context: PeerContext) {
    this.#context = context
  }

  /** In a large fleet, the time at which this peer sends its new counts, or Infinity if there are none. */
  get dueAt(): number {
    return this.#dueAt ?? Number.POSITIVE_INFINITY
  }

  /** Whether to attach the counts to a summary now. Sending them slightly early is cheaper than sending a separate message soon after. */
  isDue(now: number): boolean {
    return now >= this.dueAt - this.#intervalMs(now) / 5
  }

  mayExchange(now: number): boolean {
    return this.#sentAt === undefined || now >= this.#sentAt + this.#intervalMs(now)
  }

  onExchanged(now: number): void {
    this.#sentAt = now
  }

  /**
   * Records that the due counts were sent.
   * @param countPeers estimates the fleet's size. It is not called once the fleet is known to be large.
   */
  onSpread(now: number, countPeers: () => number): void {
    this.#sentAt = now
    this.#dueAt = undefined
    if (this.#size < LARGE) this.#size = Math.min(LARGE, countPeers())
  }

  /** Speeds up exchanges for a while, because schedules may be waiting for a count that has changed. */
  onUrgentNews(now: number): void {
    this.#urgentUntil = now + this.#context.limits.censusLargeMs / 2
  }

  /** Forgets the size of the fleet, because it may have shrunk. */
  onNewEpoch(): void {
    this.#size = 0
  }

  /**
   * Schedules the sending of new counts. In a small fleet, it returns the delay within which a round should start. In a large
   * fleet, it sets `dueAt` and returns undefined.
   */
  schedule(soonMs: number, now: number): number | undefined {
    if (!this.#context.fleet.estimatesByCensus) return soonMs
    const isUrgent = this.#isUrgent(now)
    if (!isUrgent && this.#dueAt !== undefined) return undefined
    const intervalMs = isUrgent ? soonMs : this.#slowMs
    // With random delays, new counts can make several hops within one interval instead of only one.
    const hopAt = now + Math.ceil(intervalMs * this.#context.generator.fraction())
    const allowedAt = this.#sentAt === undefined ? now : this.#sentAt + intervalMs
    this.#dueAt = Math.min(this.dueAt, Math.max(hopAt, allowedAt))
    this.#context.report('nextRound')
    return undefined
  }

  /**
   * Estimates how long a change takes to reach all peers. Every peer that has the change forwards it in each interval, so the
   * time is logarithmic in the size of the fleet.
   * @param isWatched whether every change of this count is urgent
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

  /** Returns the minimum time between two exchanges. */
  #intervalMs(now: number): number {
    if (!this.#context.fleet.estimatesByCensus) return 0
    return this.#isUrgent(now) ? this.#context.limits.censusMs / 12 : this.#slowMs
  }

  /** The minimum time between two exchanges while no count is urgent. */
  get #slowMs(): number {
    const { censusMs, censusLargeMs } = this.#context.limits
    return Math.max(2 * censusMs, Math.round((censusLargeMs * this.#size) / LARGE))
  }
}
