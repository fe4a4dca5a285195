/** The delta debugging that all testers share. Each tester supplies only the simplifications of its own kind of case. */

/** Runs a candidate. It returns the case to go on with if the candidate fails in the same way, and undefined otherwise. */
export type Reproduce<Case> = (candidate: Case) => Promise<Case | undefined>

/**
 * Keeps the smallest failing case that is known, and tries candidates to replace it. `best` has always failed at least once.
 * Each attempt is a full run, so no candidate runs twice, and the number of runs is limited.
 */
export class Shrinker<Case> {
  #best: Case
  readonly #reproduce: Reproduce<Case>
  readonly #maxRuns: number
  readonly #tried = new Set<string>()

  constructor(failing: Case, reproduce: Reproduce<Case>, maxRuns: number) {
    this.#best = failing
    this.#reproduce = reproduce
    this.#maxRuns = maxRuns
  }

  get best(): Case {
    return this.#best
  }

  get runs(): number {
    return this.#tried.size
  }

  /** Returns whether the best case still fails with this change, which is then kept. */
  async attempt(change: Partial<Case>): Promise<boolean> {
    const candidate = { ...this.#best, ...change }
    const key = JSON.stringify(candidate)
    if (this.runs >= this.#maxRuns || this.#tried.has(key) || key === JSON.stringify(this.#best)) return false
    this.#tried.add(key)
    const failed = await this.#reproduce(candidate)
    if (failed !== undefined) this.#best = failed
    return failed !== undefined
  }

  /**
   * Tries to remove halves of a list, then quarters, and so on down to single items.
   * @param without returns the change that removes `size` items at the index `from`
   * @param first the index of the first item that may be removed
   */
  async dropRanges(
    listOf: (best: Case) => readonly unknown[],
    without: (best: Case, from: number, size: number) => Partial<Case>,
    first = 0
  ): Promise<void> {
    const length = (): number => listOf(this.#best).length
    for (let size = Math.ceil(length() / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2))
      for (let from = first; from < length();) if (!(await this.attempt(without(this.#best, from, size)))) from += size
  }
}

/** Tries each simplification of a kind of case once. */
export type Simplify<Case> = (shrinker: Shrinker<Case>) => Promise<void>

/**
 * Repeats the simplifications until none of them helps.
 * @param breaks returns whether a candidate fails in the same way; it is called at most `maxRuns` times
 */
export async function shrink<Case>(
  failing: Case,
  simplify: Simplify<Case>,
  breaks: (candidate: Case) => boolean | Promise<boolean>,
  maxRuns: number
): Promise<{ best: Case; runs: number }> {
  const shrinker = new Shrinker(failing, async (one) => ((await breaks(one)) ? one : undefined), maxRuns)
  for (let before: Case | undefined; before !== shrinker.best;) {
    before = shrinker.best
    await simplify(shrinker)
  }
  return { best: shrinker.best, runs: shrinker.runs }
}
