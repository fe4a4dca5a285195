/** Finds the values that differ between the runs of one version, such as times and random ids, so that only those are ignored. */

/** The values of one response by their path, in the order in which they occur. */
export type Keys = ReadonlyMap<string, readonly string[]>

/** Returns the items of the first list that have no counterpart in the second list. */
export function surplusOf<Item>(some: readonly Item[], others: readonly Item[], keyOf: (item: Item) => string): Item[] {
  const left = Map.groupBy(others, keyOf)
  return some.filter((one) => left.get(keyOf(one))?.pop() === undefined)
}

/**
 * What varies in the responses of one route. A random value can be the same in a few runs by chance, so what one request has
 * shown applies to all requests of the route.
 */
export class Variation {
  /** For each path that varies, the values that were seen to come or go. */
  readonly #unsteady = new Map<string, Set<string>>()
  readonly #resized = new Set<string>()
  readonly #given: Set<string>
  /** For some paths that vary, the only values that are compared, because they were steady on the other side of the writes. */
  readonly #proven = new Map<string, ReadonlySet<string>>()

  /** @param given further paths that are known to vary */
  constructor(given: Iterable<string> = []) {
    this.#given = new Set(given)
  }

  get paths(): Set<string> {
    return new Set([...this.#given, ...this.#unsteady.keys(), ...this.#proven.keys()])
  }

  /** Ignores a path that varies in a way that its values alone do not show. */
  add(path: string): void {
    this.#given.add(path)
  }

  /** @param runs the responses of one version to the same request */
  learn([first, ...others]: readonly Keys[]): void {
    for (const other of others)
      for (const path of new Set([...first!.keys(), ...other.keys()])) {
        const was = first!.get(path) ?? []
        const now = other.get(path) ?? []
        if (was.length !== now.length) this.#resized.add(path)
        else if (was.every((one, at) => one === now[at])) continue
        for (const value of [...surplusOf(was, now, String), ...surplusOf(now, was, String)])
          this.#unsteady.set(path, (this.#unsteady.get(path) ?? new Set<string>()).add(value))
      }
  }

  /**
   * Adds what varies on the other side of the writes. A value that the writes have just stored is the same in every run of the old
   * version, as in "0 minutes ago", so only the older values show that its place varies.
   * @param all for each request, the responses of the old version on that side
   * @param distrustsOwnRuns whether the old version's runs on this side cannot show that a value at a varying path is steady
   */
  learnElsewhere(all: readonly (readonly Keys[])[], distrustsOwnRuns: boolean): void {
    const other = new Variation()
    for (const runs of all) other.learn(runs)
    for (const path of other.#resized) this.#resized.add(path)
    const paths = distrustsOwnRuns
      ? [...other.#unsteady.keys(), ...this.#unsteady.keys()]
      : [...other.#unsteady.keys()].filter((path) => !this.#unsteady.has(path))
    for (const path of paths) {
      const seen = new Set(all.flatMap((runs) => (runs.length > 1 && runs[0]!.get(path)) || []))
      for (const value of other.#unsteady.get(path) ?? []) seen.delete(value)
      this.#proven.set(path, seen)
    }
    for (const [path, values] of other.#unsteady) for (const value of values) this.#unsteady.get(path)?.add(value)
  }

  /** Whether the values at a path vary, but their number does not. */
  keepsSize(path: string): boolean {
    return (this.#unsteady.has(path) || this.#proven.has(path)) && !this.#resized.has(path)
  }

  /** Whether a value of the first run can be compared. At a path that varies, it must have kept its position in every run. */
  isSteady(runs: readonly Keys[], path: string, at: number): boolean {
    const values = runs[0]!.get(path)!
    if (this.#proven.get(path)?.has(values[at]!) === false) return false
    const unsteady = this.#unsteady.get(path)
    if (unsteady === undefined) return !this.#given.has(path)
    if (runs.length === 1 || values.length === 1 || unsteady.has(values[at]!)) return false
    return runs.every((run) => run.get(path)?.[at] === values[at])
  }
}
