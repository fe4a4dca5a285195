/**
 * The time of day that a peer uses (SPEC D21, S27). `now` is monotonic; the host's clock may be wrong, and may be set while the peer runs.
 * A new setting is adopted only if the neighbours' clocks, or the times of what operators signed, support it.
 */

import { formatDuration } from '../../schedule/duration.ts'
import { SmallMap } from '../../small-map.ts'
import type { PeerContext } from '../protocol/peer-context.ts'

/** Tolerated difference between two clocks. */
const MAX_SKEW_MS = 300_000
/** Neighbours without which no clock is considered wrong. */
const QUORUM = 3
/** A clock that shows an earlier time is wrong: this software did not exist yet. */
const EARLIEST = Date.UTC(2026, 0)
/** Tolerance for the clock of a signing operator, which may take local time for UTC. */
const MAX_SIGNER_SKEW_MS = 24 * 3_600_000
/** Time after the start within which a neighbour, if there is one, has sent its time. */
const SETTLE_MS = 15_000
/** Time between two checks of a setting that was not adopted. */
const RETRY_MS = 60_000

export class ClockSkew {
  readonly #context: PeerContext
  /** How far each peer's clock is ahead of `now`, to the second, ms. */
  readonly #peerClocks = new SmallMap<string, number>()
  /** How far the host's clock is ahead of `now`, ms. */
  #hostMs = 0
  /** Since when a new setting of the host's clock is not adopted, ms; undefined if there is none. */
  #refusedAt: number | undefined
  #isReported = false
  #startedAt: number | undefined
  #isSettled = false
  /** A neighbour's clock differs from the time in use by more than `MAX_SKEW_MS`: what follows from it may end when neighbours change. */
  areApart = false

  constructor(context: PeerContext) {
    this.#context = context
  }

  /** The time that the host's clock shows, Unix ms. It is sent to other peers, whether this peer uses it or not. */
  hostTimeAt(now: number): number {
    return this.#context.startTimeAt(now) + this.#hostMs
  }

  /** The host's clock was set, or the host slept. @param aheadMs how far it is ahead of `now` */
  onHostClock(aheadMs: number, now: number): void {
    this.#hostMs = aheadMs
    this.#refusedAt = undefined
    this.#isReported = false
    this.#compare(now)
  }

  /** A summary contained the time of the sender's host. Its latency is ignored. */
  onPeerTime(peer: string, theirs: number | undefined, now: number): void {
    if (theirs === undefined) return
    const isDoubtful = this.areApart || Math.abs(theirs - this.#context.timeAt(now)) > MAX_SKEW_MS
    const before = isDoubtful ? this.#conclusions(now) : undefined
    this.#peerClocks.set(peer, Math.round((theirs - this.#context.startTimeAt(now)) / 1000) * 1000)
    this.settle()
    if (!isDoubtful) return
    this.#compare(now)
    if (this.#conclusions(now) !== before) this.#context.report('conditions')
  }

  /** All that schedules conclude from the neighbours' clocks, to be compared. It also changes when neighbours come and go. */
  #conclusions(now: number): string {
    return [this.areApart, this.problem(now) !== undefined, this.#lag(now)].join()
  }

  forget(peer: string): void {
    this.#peerClocks.delete(peer)
  }

  /**
   * What is wrong with the time that this peer uses, as a clause; undefined if nothing is known to be.
   *
   * @param quorum neighbours needed for that: two that agree are too few for a decision, and enough to tell an operator
   */
  problem(now: number, quorum = QUORUM): string | undefined {
    // What starts a peer may ask before its first event, which brings the time.
    if (now === 0) return undefined
    const time = this.#context.timeAt(now)
    if (time < EARLIEST) return `the clock of this peer shows ${new Date(time).toISOString().slice(0, 10)}`
    const skew = this.#skew(now, quorum)
    if (skew === undefined) return undefined
    const wrong = `${formatDuration(Math.abs(skew.ms))} ${skew.ms > 0 ? 'behind' : 'ahead of'}`
    return `the clock of this peer is ${wrong} those of ${skew.neighbours} neighbours`
  }

  /**
   * The time at which pauses expire: this peer's, or the neighbours' if that is far behind. Since it is never later than this peer's,
   * neighbours that lie can prolong a pause, but not end it. Before the first neighbour's time, or `SETTLE_MS`, no pause expires.
   */
  fleetTime(now: number): number {
    if (!this.#isSettled) return Number.NEGATIVE_INFINITY
    return this.#context.timeAt(now) - (this.areApart ? this.#lag(now) : 0)
  }

  /** Returns when the next check is due, ms. */
  tick(now: number): number {
    this.#startedAt ??= now
    if (!this.#isSettled && now >= this.#startedAt + SETTLE_MS) this.settle()
    const settlesAt = this.#isSettled ? Number.POSITIVE_INFINITY : this.#startedAt + SETTLE_MS
    if (this.#refusedAt === undefined) return settlesAt
    this.#compare(now)
    if (this.#refusedAt === undefined) return settlesAt
    if (!this.#isReported && now >= this.#refusedAt + MAX_SKEW_MS) this.#report(now)
    return Math.min(settlesAt, now + RETRY_MS)
  }

  /** From now on pauses expire: a neighbour has sent its time, or none did for long. */
  settle(): void {
    if (this.#isSettled) return
    this.#isSettled = true
    this.#context.report('conditions')
  }

  #compare(now: number): void {
    const isSame = this.#hostMs === this.#context.clockAheadMs
    if (!isSame && this.#isTrusted(now)) {
      this.#context.clockAheadMs = this.#hostMs
      this.#context.report('conditions')
    }
    this.#refusedAt = this.#hostMs === this.#context.clockAheadMs ? undefined : (this.#refusedAt ?? now)
    this.areApart = this.#clocks(now).some((ms) => Math.abs(ms - this.#context.clockAheadMs) > MAX_SKEW_MS)
  }

  /** Whether a new setting of the host's clock is to be adopted. */
  #isTrusted(now: number): boolean {
    const clocks = this.#clocks(now, this.#hostMs)
    const isNear = (one: number, other: number): boolean => Math.abs(one - other) <= MAX_SKEW_MS
    if (clocks.length >= QUORUM) return isNear(medianOf(clocks), this.#hostMs)
    if (this.hostTimeAt(now) < this.#context.signedAt) return false
    // One or two clocks prove nothing, but if all agree with the time in use, this host's clock is the one that jumped.
    const canAgree = clocks.length > 0 && this.#context.timeAt(now) >= EARLIEST
    return !(canAgree && clocks.every((one) => isNear(one, this.#context.clockAheadMs) && !isNear(one, this.#hostMs)))
  }

  /**
   * How far the neighbours' clocks are ahead of `now`, ms, ascending. Clocks that show a time before a known signature are left out, if
   * `ownMs` itself is after it.
   */
  #clocks(now: number, ownMs = this.#context.clockAheadMs): number[] {
    const clocks: number[] = []
    for (const peer of this.#context.neighbours) {
      const aheadMs = this.#peerClocks.get(peer)
      if (aheadMs !== undefined) clocks.push(aheadMs)
    }
    if (clocks.length === 0) return clocks
    const time = this.#context.startTimeAt(now)
    const floors = [this.#context.signedAt - MAX_SIGNER_SKEW_MS, EARLIEST].filter((one) => time + ownMs >= one)
    const floor = Math.max(Number.NEGATIVE_INFINITY, ...floors)
    return clocks.filter((ms) => time + ms >= floor).sort((a, b) => a - b)
  }

  /** How far this peer is behind the median of its neighbours, ms; undefined if tolerable. */
  #skew(now: number, quorum: number): { ms: number; neighbours: number } | undefined {
    const clocks = this.#clocks(now)
    const areApart = clocks.length < QUORUM && clocks.at(-1)! - clocks[0]! > MAX_SKEW_MS
    if (clocks.length < quorum || areApart) return undefined
    const ms = medianOf(clocks) - this.#context.clockAheadMs
    return Math.abs(ms) <= MAX_SKEW_MS ? undefined : { ms, neighbours: clocks.length }
  }

  /** How far the neighbours are behind this peer, ms; 0 if tolerable. The median counts, or of one or two the latest. */
  #lag(now: number): number {
    const clocks = this.#clocks(now)
    if (clocks.length === 0) return 0
    const lagMs = this.#context.clockAheadMs - (clocks.length < QUORUM ? clocks.at(-1)! : medianOf(clocks))
    return lagMs > MAX_SKEW_MS ? lagMs : 0
  }

  #report(now: number): void {
    const aheadMs = this.#hostMs - this.#context.clockAheadMs
    if (Math.abs(aheadMs) <= MAX_SKEW_MS) return
    this.#isReported = true
    const by = `${formatDuration(Math.round(Math.abs(aheadMs) / 60_000) * 60_000)} ${aheadMs > 0 ? 'forward' : 'back'}`
    const isSigned = this.hostTimeAt(now) < this.#context.signedAt
    const cause = isSigned ? 'something known here was signed later than it shows' : 'the neighbours do not agree'
    const text = `the host's clock went ${by}, and ${cause}: this peer ignores the change; set the host's clock right`
    this.#context.outbox.send({ type: 'alarm', name: 'ClockJumped', text })
  }
}

/** @param sorted at least one */
function medianOf(sorted: readonly number[]): number {
  const middle = sorted.length >> 1
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2
}
