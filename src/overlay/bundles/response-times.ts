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

interface Shown {
  /** From request to arrival, of the latest pieces, ms; 0: none has come. */
  tookMs: number
  /** The same of the next piece, by the neighbour's last word. */
  expectedMs: number
  /** Pieces in a row that did not come as promised, and until when the neighbour is therefore asked last, ms. */
  broken: number
  doubtedUntil: number
}

export class ResponseTimes {
  readonly #shown = new SmallMap<string, Shown>()
  /** No neighbour is doubted from this time on, ms. */
  #trustedFrom = 0

  onArrival(peer: string, ms: number): void {
    const shown = this.#of(peer)
    shown.tookMs = Math.max(ms, (ms + 3 * shown.tookMs) / 4)
    shown.expectedMs = ms
    shown.broken = 0
    shown.doubtedUntil = 0
  }

  /** The neighbour has said how long the piece will have taken. */
  onPromise(peer: string, expectedMs: number): void {
    this.#of(peer).expectedMs = expectedMs
  }

  /** A piece did not come in time. */
  onBroken(peer: string, now: number): void {
    const shown = this.#of(peer)
    shown.broken = Math.min(shown.broken + 1, MAX_DOUBLINGS)
    shown.doubtedUntil = now + DOUBT_MS * 2 ** shown.broken
    this.#trustedFrom = Math.max(this.#trustedFrom, shown.doubtedUntil)
  }

  isDoubted(peer: string, now: number): boolean {
    return now < this.#trustedFrom && now < (this.#shown.get(peer)?.doubtedUntil ?? 0)
  }

  /** How long the next piece will take, ms; undefined: not known. */
  expectedMs(peer: string): number | undefined {
    return this.#shown.get(peer)?.expectedMs || undefined
  }

  /** After this time without an answer a request counts as lost, ms. */
  patienceMs(peer: string, leastMs: number): number {
    return Math.min(MAX_PATIENCE_MS, Math.max(leastMs, TOLERANCE * (this.#shown.get(peer)?.tookMs ?? 0)))
  }

  forget(peer: string): void {
    this.#shown.delete(peer)
  }

  #of(peer: string): Shown {
    const shown = this.#shown.get(peer) ?? { tookMs: 0, expectedMs: 0, broken: 0, doubtedUntil: 0 }
    this.#shown.set(peer, shown)
    return shown
  }
}
