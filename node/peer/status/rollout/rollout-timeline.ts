/** Counts of peers by version and phase, and the history of these counts during a roll-out. */

export interface VersionTally {
  version: number
  run: number
  /** The number of unreachable peers that were last seen running this version. Omitted if there are none. */
  unreachable?: number
  simulate: number
  failed: number
  /** For each phase, the number of known peers that are in that phase of their upgrade to this version. */
  phases: Record<string, number>
}

export interface ObjectTally {
  object: string
  /** The name of the class in the newest version. */
  className: string
  peers: number
  /** The versions, newest first. */
  versions: VersionTally[]
  /** The number of peers per minute that reach the newest version, as seen by this peer, or null if none do. */
  perMinute: number | null
  /** The estimated milliseconds until all peers run the newest version. Peers that rolled back are ignored. It is null after an abort, and during a download. */
  leftMs: number | null
}

export interface Tally {
  /**
   * The source of the counts:
   * - `records`: the counts are exact, because every peer is known.
   * - `census`: `run`, `simulate` and `failed` are estimates for the whole fleet, accurate to a few percent.
   * - `sample`: the counts cover only the known peers, because there is no census yet.
   */
  by: 'records' | 'census' | 'sample'
  /** The age of the census in milliseconds. Peers that stopped within this time may still be counted. */
  ageMs: number
  /** Upgrades that happened within this many milliseconds may be missing from the census. */
  newsMs?: number
  /** The number of peers whose records are known, excluding peers that have left. */
  known: number
  objects: ObjectTally[]
}

export interface Sample {
  /** Unix time in milliseconds. */
  at: number
  /** For each object, the number of peers that run each version, and the number of upgrading peers in each phase. */
  objects: Record<string, { versions: Record<number, number>; phases: Record<string, number> }>
}

export function countsOf({ objects }: Tally): Sample['objects'] {
  return Object.fromEntries(
    objects.map(({ object, versions }) => {
      const phases: Record<string, number> = {}
      for (const one of versions)
        for (const [phase, count] of Object.entries(one.phases)) phases[phase] = (phases[phase] ?? 0) + count
      const running = versions.filter(({ run }) => run > 0).map(({ version, run }) => [version, run])
      return [object, { versions: Object.fromEntries(running) as Record<number, number>, phases }]
    })
  )
}

const MAX_SAMPLES = 512

/** Records a sample whenever the counts change. The number of samples is bounded, at the cost of resolution for older data. */
export class RolloutTimeline {
  #samples: Sample[] = []
  #lastText = ''

  note(tally: Tally, at: number): void {
    const objects = countsOf(tally)
    const text = JSON.stringify(objects)
    if (text === this.#lastText) return
    this.#lastText = text
    this.#samples.push({ at, objects })
    // Drop every second sample from the older half, always keeping the first sample.
    if (this.#samples.length > MAX_SAMPLES)
      this.#samples = this.#samples.filter((_, index) => index % 2 === 0 || index >= MAX_SAMPLES / 2)
  }

  get samples(): readonly Sample[] {
    return this.#samples
  }
}
