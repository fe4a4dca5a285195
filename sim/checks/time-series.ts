/** Keeps a bounded series of snapshots of the fleet, from which the report draws its charts. */

/** A snapshot of the fleet. */
export interface Point {
  atMs: number
  /** The number of peers that have reached each stage of the newest upgrade. */
  informed: number
  fetched: number
  upgraded: number
  /** The number of peers on each version. A peer counts toward the version that it most recently began to serve. */
  versions: Record<number, number>
  /** The number of peers in each phase other than `idle`. */
  phases: Record<string, number>
  /** The number of waiting peers by reason. */
  reasons: Record<string, number>
  /** Running totals since the start of the run. `calls` have begun, and `finished` have an outcome. */
  bytes: number
  calls: number
  failed: number
  finished: number
  disallowed: number
  /** Running totals of the calls that past and future adapters have served. */
  past: number
  future: number
  /** The number of peers that are not serving, for any reason. */
  down: number
  /** The number of peers that a partition separates from the largest part of the fleet. */
  cutOff?: number
  /** The most peers that were down at once since the previous point, for any reason and for an upgrade. */
  mostDown?: number
  mostUpgrading?: number
  /** The number of client calls per second across the fleet. */
  asked?: number
}

/** Takes at most `limit` points. When it has that many, its interval is doubled, and its points in between are dropped. */
interface Sampler {
  readonly limit: number
  intervalMs: number
  dueMs: number
  points: Point[]
}

/**
 * Changes are sampled closely, because gossip takes milliseconds. The clock is sampled too, because calls and traffic go on while
 * nothing changes. Dropping a point loses neither a total nor a peak.
 */
export class TimeSeries {
  #points: Point[] = []
  readonly #changes: Sampler = { limit: 512, intervalMs: 20, dueMs: 0, points: [] }
  readonly #clock: Sampler = { limit: 256, intervalMs: 1000, dueMs: 0, points: [] }
  readonly #takePoint: () => Point
  /** When a change that came too soon for a point is to be sampled. A chart would otherwise show outdated values for a whole pause. */
  overdueAtMs = Number.POSITIVE_INFINITY

  constructor(takePoint: () => Point) {
    this.#takePoint = takePoint
  }

  onChange(now: number): void {
    if (now >= this.#changes.dueMs) this.#sample(this.#changes)
    else this.overdueAtMs = this.#changes.dueMs
  }

  onTick(now: number): void {
    if (now >= this.#clock.dueMs) this.#sample(this.#clock)
  }

  /** Discards all points, and takes the first one. */
  begin(): void {
    this.#changes.points = []
    this.#points = [this.#takePoint()]
  }

  /** Returns the series, with a final point. */
  end(): Point[] {
    return [...this.#points, this.#takePoint()]
  }

  #sample(sampler: Sampler): void {
    const point = this.#takePoint()
    this.#points.push(point)
    while (sampler.points.length + 1 >= sampler.limit) this.#thin(sampler)
    sampler.points.push(point)
    sampler.dueMs = point.atMs + sampler.intervalMs
    this.overdueAtMs = Number.POSITIVE_INFINITY
  }

  /** Keeps the last point of each interval, because a quiet period after a burst has the values of the burst's end. */
  #thin(sampler: Sampler): void {
    sampler.intervalMs *= 2
    const last = new Map(sampler.points.map((point) => [Math.floor(point.atMs / sampler.intervalMs), point]))
    const dropped = new Set(sampler.points)
    sampler.points = [...last.values()]
    for (const point of sampler.points) dropped.delete(point)
    for (const [at, point] of this.#points.entries()) {
      if (!dropped.has(point)) continue
      const next = this.#points[at + 1]!
      next.mostDown = Math.max(next.mostDown!, point.mostDown!)
      next.mostUpgrading = Math.max(next.mostUpgrading!, point.mostUpgrading!)
    }
    this.#points = this.#points.filter((point) => !dropped.has(point))
  }
}
