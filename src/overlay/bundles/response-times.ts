/**
 * Tracks how long each neighbour takes to send a requested piece (SPEC O7). That can be a minute on a slow link and a few
 * milliseconds on a fast link, so the neighbour's history decides whether it is asked, how many requests it gets, and when they
 * time out. All times are in milliseconds.
 */
import { SmallMap } from '../../small-map.ts'

/** A piece may take this many times as long as the neighbour's recent pieces. */
const TOLERANCE = 3
/** The maximum timeout of a request. */
const MAX_PATIENCE_MS = 30 * 60_000
/** After a neighbour misses a deadline, other neighbours are preferred for twice this long. That period doubles with each further miss. */
const DOUBT_MS = 10_000
const MAX_DOUBLINGS = 8
/** TCP's slow start needs about this many round trips for the first piece. */
export const FIRST_ROUND_TRIPS = 6
/** The weight of earlier pieces in the moving average of the time per piece. */
const MEMORY = 0.75
/** A neighbour's speed is measured again if it has sent nothing for this long, so that a neighbour that was slow gets another chance. */
const PROOF_MS = 5 * 60_000

/** How fast a neighbour sends pieces. */
export interface Speed {
  /** The shortest round trip, or 0 if it is unknown. */
  readonly roundTripMs: number
  /** The number of pieces that were measured. */
  readonly pieces: number
  /** The average time per piece while requests are outstanding. Before the first piece, it is the least that the distance allows. */
  readonly eachMs: number
  /** How many more requests are needed to keep the link busy, because requests and pieces take time to cross it. */
  readonly inTransit: number
}

const UNKNOWN: Speed = { roundTripMs: 0, pieces: 0, eachMs: 0, inTransit: 0 }

interface Times {
  /** The smoothed time from request to arrival of recent pieces, or 0 if no piece has arrived. */
  tookMs: number
  /** How long the next piece is expected to take, based on the last arrival or on the neighbour's last estimate. */
  expectedMs: number
  roundTripMs: number
  pieces: number
  eachMs: number
  inTransit: number
  arrivedAt: number
  /** A decaying count of the pieces that arrived within the last round trip. */
  recent: number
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

  onRoundTrip(peer: string, ms: number): void {
    this.#of(peer).roundTripMs = ms
  }

  /** @param ms the time since the request */
  onArrival(peer: string, ms: number, now: number): void {
    const times = this.#of(peer)
    measureSpeed(times, ms, now)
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

  speedOf(peer: string, now: number): Speed {
    const times = this.#times.get(peer)
    if (times === undefined) return UNKNOWN
    if (now < times.arrivedAt + PROOF_MS) return times
    const { roundTripMs } = times
    return { roundTripMs, pieces: 0, eachMs: FIRST_ROUND_TRIPS * roundTripMs, inTransit: 0 }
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
    const times = this.#times.get(peer) ?? {
      tookMs: 0,
      expectedMs: 0,
      roundTripMs: 0,
      pieces: 0,
      eachMs: 0,
      inTransit: 0,
      arrivedAt: Number.NEGATIVE_INFINITY,
      recent: 0
    }
    this.#times.set(peer, times)
    return times
  }
}

/**
 * Updates the speed with a piece that took `ms` since its request. The requests in transit are twice the pieces of a round trip,
 * so that their number grows as fast as TCP's window.
 */
function measureSpeed(times: Times, ms: number, now: number): void {
  const { roundTripMs } = times
  const gapMs = now - times.arrivedAt
  times.arrivedAt = now
  times.pieces = gapMs < PROOF_MS ? times.pieces + 1 : 1
  const weight = (1 - MEMORY) / (1 - MEMORY ** times.pieces)
  // Slow start delays only the first piece.
  const startMs = times.pieces === 1 ? Math.min(ms / 2, FIRST_ROUND_TRIPS * roundTripMs) : 0
  times.eachMs += weight * (Math.min(ms, gapMs) - startMs - times.eachMs)
  times.recent = roundTripMs === 0 ? 0 : ((times.recent + 1) * roundTripMs) / (roundTripMs + gapMs)
  // A busy peer reads several pieces at once, which says nothing about the link.
  const isDistanceSignificant = times.eachMs < FIRST_ROUND_TRIPS * roundTripMs
  times.inTransit = isDistanceSignificant ? Math.floor(2 * times.recent) : 0
}
