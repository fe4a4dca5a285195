/**
 * How long neighbours take to send a requested piece (SPEC O7). On a thin line that is a minute, on a fast one some
 * milliseconds: a request counts as lost by what its neighbour has shown.
 */
import { SmallMap } from '../../small-map.ts'

/** A neighbour's piece may take so many times longer than its last ones. */
const TOLERANCE = 3
/** Longest patience, ms. */
const MAX_PATIENCE_MS = 30 * 60_000
/** After a broken promise a neighbour is asked last for twice this time, ms, and twice as long after each further one. */
const DOUBT_MS = 10_000
const MAX_DOUBLINGS = 8

interface Times {
  /** From request to arrival, of the latest pieces, ms; 0: none has come. */
  tookMs: number
  /** The same of the next piece, by the neighbour's last word. */
  expectedMs: number
}

interface Doubt {
  /** Pieces in a row that did not come as promised. */
  readonly broken: number
  /** Until when the neighbour is therefore asked last, ms. */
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

  /** The neighbour has said how long the piece will have taken. */
  onPromise(peer: string, expectedMs: number): void {
    this.#of(peer).expectedMs = expectedMs
  }

  /** A piece did not come in time. */
  onBroken(peer: string, now: number): void {
    const broken = Math.min((this.#doubts.get(peer)?.broken ?? 0) + 1, MAX_DOUBLINGS)
    this.#doubts.set(peer, { broken, until: now + DOUBT_MS * 2 ** broken })
  }

  isDoubted(peer: string, now: number): boolean {
    return now < (this.#doubts.get(peer)?.until ?? 0)
  }

  /** How long the next piece will take, ms; undefined: not known. */
  expectedMs(peer: string): number | undefined {
    return this.#times.get(peer)?.expectedMs || undefined
  }

  /** After this time without an answer a request counts as lost, ms. */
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
