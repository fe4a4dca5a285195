/** Measures the roll-out of each class separately, because the classes of an upgrade may have different hosts and schedules. */
import { objectName } from '../names.ts'

export class ClassTimes {
  /** For each object, the time at which each peer first served the newest version, or NaN. */
  readonly #times: ReadonlyMap<string, Float64Array>

  constructor(lineages: readonly string[], peers: number) {
    this.#times = new Map(lineages.map((name) => [objectName(name), new Float64Array(peers).fill(Number.NaN)]))
  }

  of(object: string): Float64Array {
    return this.#times.get(object)!
  }

  note(node: number, object: string, now: number): void {
    const times = this.of(object)
    if (Number.isNaN(times[node])) times[node] = now
  }

  forget(): void {
    for (const times of this.#times.values()) times.fill(Number.NaN)
  }
}
