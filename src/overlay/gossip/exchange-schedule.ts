/**
 * Decides when a peer's periodic exchanges with its neighbours take place (SPEC O4, O5). By default, rounds start one second
 * apart. While nothing changes, they back off to one a minute, or to one every 30 minutes in a large fleet.
 *
 * `anti-entropy.ts` decides what is sent. It also starts exchanges outside these rounds: with a new neighbour, where the peer with
 * the lower id begins, and when a component needs a pull.
 */
import { listOf } from '../../small-map.ts'
import type { PeerContext } from '../protocol/peer-context.ts'

/**
 * The factors by which the interval between rounds grows. They apply to a small fleet, a large fleet with new updates, and a
 * large fleet without new updates.
 */
const GROWTH = 2
const UPDATES_GROWTH = 4
const LARGE_GROWTH = 16
/** The number of rounds after which a large fleet reaches its longest interval. */
const ROUNDS_UNTIL_REST = 3
/** A peer whose schedule waits for other peers uses this fraction of a large fleet's longest interval. */
const AWAITING = 1 / 6
/**
 * While nothing is new, the interval between pulls grows by up to this factor. Pulls are expensive, because a pull and its
 * response list the whole view.
 */
const MAX_PULL_FACTOR = 4
/** A round may be delayed to carry the counts of the census only if the interval between rounds is longer than this. */
const DELAYABLE_MS = 60_000
const NO_PEERS: never[] = []

/**
 * The three timers of anti-entropy. A *round* sends a summary to one neighbour. A *full exchange* compares whole views. A *pull* asks a
 * neighbour for all urgent records, in case one was missed. In a fleet that fits into the view, every round may do all three.
 *
 * The interval between rounds only grows in `backOff`, and every change shortens it again. A change never postpones a round or a pull.
 * Each neighbour has one round before any neighbour has a second one.
 */
export class ExchangeSchedule {
  readonly #context: PeerContext
  #intervalMs: number
  /** The time of the next round, or 0 until the peer has its first neighbour. */
  #roundAt = 0
  /** The next round may be delayed by up to this long, so that its message can also carry the census counts. */
  #slackMs = 0
  /** The neighbours that have not had their round in this cycle. */
  #remaining: string[] = NO_PEERS
  #fullExchangeAt = 0
  #pullAt = 0
  #pullFactor = 1

  constructor(context: PeerContext) {
    this.#context = context
    this.#intervalMs = context.limits.roundMs
  }

  /** Whether the rounds have backed off to at least the longest interval of a small fleet. */
  get isSlow(): boolean {
    return this.#intervalMs >= this.#context.limits.roundMaxMs
  }

  /** Resets the back-off. After a broadcast, a large fleet waits longer: gossipsub retries lost messages for several seconds. */
  restart(cause: 'change' | 'broadcast', now: number): void {
    const { fleet, limits } = this.#context
    const factor = cause === 'broadcast' && fleet.comparesSamples ? LARGE_GROWTH : 1
    this.#intervalMs = Math.min(this.#intervalMs, limits.roundMs * factor)
    this.#advanceRoundTo(now + this.#context.generator.jittered(this.#intervalMs))
    // If one update has arrived, others may have been missed.
    this.#pullAt = Math.min(this.#pullAt, now + limits.roundMaxLargeMs * AWAITING)
    this.#pullFactor = 1
  }

  /** Makes the next round start within `ms`, without a change to the back-off. */
  startWithin(ms: number, now: number): void {
    if (this.#roundAt !== 0) this.#advanceRoundTo(now + ms)
  }

  #advanceRoundTo(time: number): void {
    this.#roundAt = Math.min(this.#roundAt, time)
    this.#slackMs = 0
    this.#context.report('nextRound')
  }

  /**
   * Sets the timers to the values that they would have in a large fleet in which nothing has changed since the neighbours
   * connected at `metAt`.
   */
  rest(metAt: number, now: number): void {
    const { limits, generator, neighbours } = this.#context
    this.#intervalMs = Math.max(limits.roundMaxMs, limits.roundMaxLargeMs)
    this.#roundAt = now + this.#context.generator.jittered(this.#intervalMs)
    this.#slackMs = this.#intervalMs
    this.onFullExchange(metAt)
    this.#remaining = generator.shuffle(neighbours.slice()).slice(ROUNDS_UNTIL_REST)
  }

  /** Returns the time of the next round. The round is moved to the time at which census counts are due, unless that is too late. */
  nextRoundAt(countsDueAt: number, now: number): number {
    if (this.#roundAt === 0) this.#roundAt = now + this.#context.generator.jittered(this.#intervalMs)
    return countsDueAt <= this.#roundAt + this.#slackMs ? countsDueAt : this.#roundAt
  }

  /** Returns all neighbours in turn, in a new random order for each cycle. */
  takeNeighbour(): string {
    const { neighbours, generator } = this.#context
    if (!this.#remaining.every((peer) => neighbours.includes(peer)))
      this.#remaining = listOf(this.#remaining.filter((peer) => neighbours.includes(peer)))
    if (this.#remaining.length === 0) this.#remaining = generator.shuffle(neighbours.slice())
    return this.#remaining.pop()!
  }

  /** Schedules the next round and returns its time. New updates slow the back-off, so that several neighbours receive them early. */
  backOff(hasNewUpdates: boolean, now: number): number {
    const { roundMaxMs, roundMaxLargeMs } = this.#context.limits
    const isLarge = this.#context.fleet.comparesSamples
    const awaitsOthers = this.#context.awaitsOthers()
    const largeMs = Math.max(roundMaxMs, awaitsOthers ? roundMaxLargeMs * AWAITING : roundMaxLargeMs)
    const largeGrowth = hasNewUpdates ? UPDATES_GROWTH : LARGE_GROWTH
    this.#intervalMs = isLarge
      ? Math.min(largeMs, this.#intervalMs * largeGrowth)
      : Math.min(roundMaxMs, this.#intervalMs * GROWTH)
    this.#roundAt = now + this.#context.generator.jittered(this.#intervalMs)
    const isUrgent = awaitsOthers || (hasNewUpdates && !this.isSlow)
    this.#slackMs = isLarge && !isUrgent && this.#intervalMs > DELAYABLE_MS ? this.#intervalMs : 0
    return this.#roundAt
  }

  isFullExchangeDue(now: number): boolean {
    return now >= this.#fullExchangeAt
  }

  onFullExchange(now: number): void {
    this.#fullExchangeAt = now + this.#context.generator.jittered(this.#context.limits.recordsMs)
  }

  /** Whether the summary that is sent now is a pull. In a large fleet, only a peer whose schedule waits for other peers pulls. */
  takePull(): boolean {
    const { fleet, limits, time } = this.#context
    if (!fleet.comparesSamples) return true
    if (time < this.#pullAt || !this.#context.awaitsOthers()) return false
    // A peer that counts ready peers learns of them only through pulls, so its pulls do not back off.
    if (this.#context.hosted.some((object) => object.waitProperties.countsReadyPeers)) this.#pullFactor = 1
    this.#pullAt = time + limits.roundMaxLargeMs * AWAITING * this.#pullFactor
    this.#pullFactor = Math.min(MAX_PULL_FACTOR, 2 * this.#pullFactor)
    return true
  }
}
