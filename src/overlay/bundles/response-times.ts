/**
 * Tracks how long each neighbour takes to send a requested piece (SPEC O7). That can be a minute on a slow link and a few
 * milliseconds on a fast link, so the timeout of a request depends on the neighbour's history. All times are in milliseconds.
 */
import { SmallMap } from '../../small-map.ts'

/** A piece may take this many times as long as the neighbour's recent pieces. */
const TOLERANCE = 3
/** The maximum timeout of a request. */
const MAX_PATIENCE_MS = 30 * 60_000
/** After a neighbour misses a deadline, other neighbours are preferred for twice this long. That period doubles with each further miss. */
const DOUBT_MS = 10_000
const MAX_DOUBLINGS = 8

interface Times {
  /** The smoothed time from request to arrival of recent pieces, or 0 if no piece has arrived. */
  tookMs: number
  /** How long the next piece is expected to take, based on the last arrival or on the neighbour's last estimate. */
  expectedMs: number
}

interface Doubt {
  /** The number of consecutive pieces that were late. */
  readonly broken: number
  /** Until this time, other neighbours are preferred to this neighbour. */
  readonly until: number
}

export class ResponseTimes {
  readonly #times = new SmallMap<string, Times>()
  readonly #doubts = new SmallMap<string, Doubt>()

  onArrival(peer: string, ms: number): void {
    const times = this.#of(peer)
    times.tookMs = Math.max(ms, (ms + 3 * times.tookMs) / 4)
    times.expectedMs = ms
    this.#doubts.delete(peer)
  }

  /** Records the neighbour's estimate of the total time from request to arrival. */
  onPromise(peer: string, expectedMs: number): void {
    this.#of(peer).expectedMs = expectedMs
  }

  /** Records that a piece was late. */
  onBroken(peer: string, now: number): void {
    const broken = Math.min((this.#doubts.get(peer)?.broken ?? 0) + 1, MAX_DOUBLINGS)
    this.#doubts.set(peer, { broken, until: now + DOUBT_MS * 2 ** broken })
  }

  isDoubted(peer: string, now: number): boolean {
    return now < (this.#doubts.get(peer)?.until ?? 0)
  }

  /** Returns how long the next piece is expected to take, or undefined if that is unknown. */
  expectedMs(peer: string): number | undefined {
    return this.#times.get(peer)?.expectedMs || undefined
  }

  /** Returns the timeout for a request to this neighbour. */
  patienceMs(peer: string, leastMs: number): number {
    return Math.min(MAX_PATIENCE_MS, Math.max(leastMs, TOLERANCE * (this.#times.get(peer)?.tookMs ?? 0)))
  }

  forget(peer: string): void {
    this.#times.delete(peer)
    this.#doubts.delete(peer)
  }

  #of(peer: string): Times {
    const times = this.#times.get(peer) ?? { tookMs: 0, expectedMs: 0 }
    this.#times.set(peer, times)
    return times
  }
}
