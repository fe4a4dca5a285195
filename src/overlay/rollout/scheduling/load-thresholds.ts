/**
 * Tracks this node's load for schedules. The driver measures the load only if a schedule has recently asked about a
 * threshold, and reports only when the load crosses a threshold.
 */
import { SmallMap } from '../../../small-map.ts'
import type { Outbox } from '../../protocol/outbox.ts'

/**
 * A threshold is still watched for this long after a schedule last asked about it, because schedules are not evaluated while
 * new code is being imported.
 */
const WATCHED_MS = 600_000
/** Hysteresis, so that a load near the threshold does not flip the condition. */
const AGAIN = 0.8

/** Whether a load, in calls per second, counts as below a threshold. `was` is the previous result. */
export function staysQuiet(was: boolean, load: number, below: number): boolean {
  return load < (was ? below : below * AGAIN)
}

export class LoadThresholds {
  readonly #outbox: Outbox
  /** The time at which a schedule last asked about each threshold. */
  readonly #asked = new SmallMap<number, number>()
  readonly #quiet = new SmallMap<number, boolean>()
  #watched = ''

  constructor(outbox: Outbox) {
    this.#outbox = outbox
  }

  /** Whether this node serves fewer than `below` calls per second, or undefined if that has not been measured yet. */
  isQuiet(below: number, now: number): boolean | undefined {
    this.#asked.set(below, now)
    return this.#quiet.get(below)
  }

  onLoad(below: number, quiet: boolean): void {
    if (this.#asked.has(below)) this.#quiet.set(below, quiet)
  }

  /** Tells the driver which thresholds to watch. Returns the time at which a threshold is dropped unless a schedule asks about it again. */
  tick(now: number): number {
    if (this.#asked.size === 0 && this.#watched === '') return Number.POSITIVE_INFINITY
    for (const [below, at] of this.#asked) {
      if (now - at < WATCHED_MS) continue
      this.#asked.delete(below)
      this.#quiet.delete(below)
    }
    const thresholds = [...this.#asked.keys()].sort((a, b) => a - b)
    const watched = thresholds.join()
    if (watched !== this.#watched) this.#outbox.send({ type: 'watch-load', thresholds })
    this.#watched = watched
    return Math.min(Number.POSITIVE_INFINITY, ...[...this.#asked.values()].map((at) => at + WATCHED_MS))
  }
}
