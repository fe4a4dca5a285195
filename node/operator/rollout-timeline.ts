/** Counts of a fleet by version and phase, and how they have changed during a roll-out (SPEC W6). */

export interface VersionTally {
  version: number
  run: number
  /** Known peers that ran it when they were last heard from, and are unreachable now. Missing if there are none. */
  unreachable?: number
  simulate: number
  failed: number
  /** Phase → known peers that are in it during their upgrade to this version. */
  phases: Record<string, number>
}

export interface ObjectTally {
  object: string
  /** Name of the class in the newest version. */
  className: string
  peers: number
  /** Newest first. */
  versions: VersionTally[]
  /** Peers that reach the newest version, a minute, according to this peer; null while there are none. */
  perMinute: number | null
  /** Time until all run it at that rate, ms. Peers that rolled back are not waited for, and none are after an abort. */
  leftMs: number | null
}

export interface Tally {
  /**
   * `records`: exact, since every peer is known. `census`: `run`, `simulate` and `failed` are estimates for the whole fleet, within
   * some percent. `sample`: they count the known peers only, since there is no census yet.
   */
  by: 'records' | 'census' | 'sample'
  /** Age of the census, ms: peers that stopped within this time may count. */
  ageMs: number
  /** Upgrades of the last so many ms may be missing in it. Absent from peers of earlier releases. */
  newsMs?: number
  /** Peers whose records are known, without those that left. */
  known: number
  objects: ObjectTally[]
}

export interface Sample {
  /** Unix ms. */
  at: number
  /** Object → number of peers by the version that they run, and by the phase of those that upgrade. */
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

export class RolloutTimeline {
  #samples: Sample[] = []
  #lastText = ''

  note(tally: Tally, at: number): void {
    const objects = countsOf(tally)
    const text = JSON.stringify(objects)
    if (text === this.#lastText) return
    this.#lastText = text
    this.#samples.push({ at, objects })
    // Older samples are thinned out each time; the first one stays.
    if (this.#samples.length > MAX_SAMPLES)
      this.#samples = this.#samples.filter((_, index) => index % 2 === 0 || index >= MAX_SAMPLES / 2)
  }

  get samples(): readonly Sample[] {
    return this.#samples
  }
}
