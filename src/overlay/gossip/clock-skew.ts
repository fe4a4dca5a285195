/**
 * Decides which wall-clock time a peer uses (SPEC D21, S27). `now` is monotonic, but the host's clock may be wrong, and may be
 * changed while the peer runs. The peer adopts a change of the host's clock only if the new time is consistent with the
 * neighbours' clocks and with the times of operators' signatures. All times are in milliseconds.
 */

import { formatDuration } from '../../schedule/duration.ts'
import { SmallMap } from '../../small-map.ts'
import type { PeerContext } from '../protocol/peer-context.ts'

/** The maximum tolerated difference between two clocks. */
const MAX_SKEW_MS = 300_000
/** The number of neighbours that must disagree with this peer's clock before it is considered wrong. */
const QUORUM = 3
/** A clock that shows an earlier time must be wrong, because this software did not exist yet. */
export const EARLIEST = Date.UTC(2026, 0)
/** The tolerance for the clock of an operator who signs. The operator's machine may mistake local time for UTC. */
const MAX_SIGNER_SKEW_MS = 24 * 3_600_000
/** A peer that has any neighbours receives the time from one of them within this long after startup. */
const SETTLE_MS = 15_000
/** The interval at which a rejected change of the clock is checked again. */
const RETRY_MS = 60_000

export class ClockSkew {
  readonly #context: PeerContext
  /** The offset of each peer's clock from `startTimeAt(now)`, rounded to a second. */
  readonly #peerClocks = new SmallMap<string, number>()
  /** The offset of the host's clock from `startTimeAt(now)`. */
  #hostMs = 0
  /** The time since which a change of the host's clock has been rejected, or undefined if no change is being rejected. */
  #refusedAt: number | undefined
  #isReported = false
  #startedAt: number | undefined
  #isSettled = false
  /** Whether a neighbour's clock is off by more than `MAX_SKEW_MS`. If so, a change of neighbours can change this class's verdicts. */
  areApart = false

  constructor(context: PeerContext) {
    this.#context = context
  }

  /** Returns the Unix time on the host's clock. It is sent to other peers even if this peer does not trust it. */
  hostTimeAt(now: number): number {
    return this.#context.startTimeAt(now) + this.#hostMs
  }

  /** Handles a jump of the host's clock, because it was set or the host was suspended. @param aheadMs its new offset from `now` */
  onHostClock(aheadMs: number, now: number): void {
    this.#hostMs = aheadMs
    this.#refusedAt = undefined
    this.#isReported = false
    this.#compare(now)
  }

  /** Records the time from a neighbour's summary. The latency of the message is ignored. */
  onPeerTime(peer: string, theirs: number | undefined, now: number): void {
    if (theirs === undefined) return
    const isFar = Math.abs(theirs - this.#context.timeAt(now)) > MAX_SKEW_MS
    // A time that is near this peer's may also be near the rejected one, and so confirm it.
    const isDoubtful = isFar || this.areApart || this.#refusedAt !== undefined
    const before = isDoubtful ? this.#conclusions(now) : undefined
    this.#peerClocks.set(peer, Math.round((theirs - this.#context.startTimeAt(now)) / 1000) * 1000)
    this.settle()
    if (!isDoubtful) return
    this.#compare(now)
    if (this.#conclusions(now) !== before) this.#context.report('conditions')
  }

  /** Summarises everything that schedules derive from the neighbours' clocks, so that a change can be detected. */
  #conclusions(now: number): string {
    return [this.areApart, this.problem(now) !== undefined, this.#lag(now)].join()
  }

  /** Whether the host's clock is far from the time that this peer uses, because the peer has refused a jump. */
  get ignoresHostClock(): boolean {
    return Math.abs(this.#hostMs - this.#context.clockAheadMs) > MAX_SKEW_MS
  }

  forget(peer: string): void {
    this.#peerClocks.delete(peer)
  }

  /**
   * Returns a clause that describes what is wrong with this peer's clock, or undefined if no problem is known.
   * @param quorum how many neighbours must disagree with it. Two are enough to warn an operator, but too few for a decision.
   */
  problem(now: number, quorum = QUORUM): string | undefined {
    // The driver may call this before the first event, when the time is not known yet.
    if (now === 0) return undefined
    const time = this.#context.timeAt(now)
    if (time < EARLIEST) return `the clock of this peer shows ${new Date(time).toISOString().slice(0, 10)}`
    const skew = this.#skew(now, quorum)
    if (skew === undefined) return undefined
    const wrong = `${formatDuration(Math.abs(skew.ms))} ${skew.ms > 0 ? 'behind' : 'ahead of'}`
    return `the clock of this peer is ${wrong} the clocks of ${skew.neighbours} neighbours`
  }

  /**
   * Returns the time that is used to decide whether a pause has expired. It is this peer's time, or the neighbours' time if
   * their clocks are far behind. Neighbours that lie can therefore prolong a pause, but cannot end it. No pause expires until a
   * neighbour has sent its time or `SETTLE_MS` has passed.
   */
  fleetTime(now: number): number {
    if (!this.#isSettled) return Number.NEGATIVE_INFINITY
    return this.#context.timeAt(now) - (this.areApart ? this.#lag(now) : 0)
  }

  /** Returns the time of the next check. */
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

  /** Allows pauses to expire, because a neighbour has sent its time or `SETTLE_MS` has passed. */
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

  /** Whether to adopt a change of the host's clock. */
  #isTrusted(now: number): boolean {
    const clocks = this.#clocks(now, this.#hostMs)
    const isNear = (one: number, other: number): boolean => Math.abs(one - other) <= MAX_SKEW_MS
    if (clocks.length >= QUORUM) return isNear(medianOf(clocks), this.#hostMs)
    if (this.hostTimeAt(now) < this.#context.signedAt) return false
    // One or two neighbours cannot prove a clock wrong. However, if all of them agree with the time that this peer is using, it
    // is this host's clock that has jumped.
    const canAgree = clocks.length > 0 && this.#context.timeAt(now) >= EARLIEST
    return !(canAgree && clocks.every((one) => isNear(one, this.#context.clockAheadMs) && !isNear(one, this.#hostMs)))
  }

  /**
   * Returns the offsets of the neighbours' clocks in ascending order. A clock is omitted if it shows a time before a known
   * signature, unless the clock with the offset `ownMs` also shows such an early time.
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

  /** Returns how far this peer is behind the median of its neighbours, or undefined if the difference is tolerable. */
  #skew(now: number, quorum: number): { ms: number; neighbours: number } | undefined {
    const clocks = this.#clocks(now)
    const areApart = clocks.length < QUORUM && clocks.at(-1)! - clocks[0]! > MAX_SKEW_MS
    if (clocks.length < quorum || areApart) return undefined
    const ms = medianOf(clocks) - this.#context.clockAheadMs
    return Math.abs(ms) <= MAX_SKEW_MS ? undefined : { ms, neighbours: clocks.length }
  }

  /**
   * Returns how far the neighbours are behind this peer, or 0 if that is tolerable. It uses the median of their clocks, or the
   * latest clock if there are fewer than three.
   */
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
    const cause = isSigned
      ? 'the new time is earlier than a known signature'
      : "its neighbours' clocks disagree with the new time"
    const text = `the host's clock jumped ${by}, but this peer ignores the change because ${cause}; correct the host's clock`
    this.#context.outbox.alarm('ClockJumped', text)
  }
}

/** @param sorted must not be empty */
function medianOf(sorted: readonly number[]): number {
  const middle = sorted.length >> 1
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2
}
