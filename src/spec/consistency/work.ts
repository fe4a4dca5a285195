/** A work budget for searches. It counts steps rather than time, so that the same input always gives the same result. */
export class OutOfWork extends Error {
  override name = 'OutOfWork'
}

/**
 * The remaining budget of one search. `spend` aborts the search with an exception when the budget runs out, and `within`
 * catches that exception.
 */
export class Work {
  #left: number

  /** @param most the budget, roughly in model evaluations */
  constructor(most = Number.POSITIVE_INFINITY) {
    this.#left = most
  }

  get isDone(): boolean {
    return this.#left < 0
  }

  /** Splits off a fraction of the remaining budget as a separate budget. */
  part(share: number): Work {
    const steps = this.#left * share
    if (Number.isFinite(steps)) this.#left -= steps
    return new Work(steps)
  }

  /** Takes back the unused remainder of a budget created by `part`. */
  join(part: Work): void {
    if (Number.isFinite(this.#left)) this.#left += Math.max(0, part.#left)
  }

  /** @throws OutOfWork if the budget is exhausted */
  spend(steps = 1): void {
    this.#left -= steps
    if (this.#left < 0) throw new OutOfWork()
  }

  /** Runs a search, and returns whether it finished within the budget. */
  within(search: () => void): boolean {
    if (this.isDone) return false
    try {
      search()
      return true
    } catch (error) {
      if (!(error instanceof OutOfWork)) throw error
      return false
    }
  }
}
