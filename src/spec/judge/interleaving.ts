/** Pauses a call at one of its interruption points, so that another call can run or the process can be killed. */

/** A call that has not finished after this many microtasks is assumed to be blocked by the paused call. */
const PATIENCE_TURNS = 100

async function someTurns(): Promise<void> {
  for (let turn = 0; turn < PATIENCE_TURNS; turn++) await undefined
}

/** Counts the interruption points that a call passes, and stops the call at the chosen point. It holds at most one call at a time. */
export class CallGate {
  /** The number of points to pass before pausing, or undefined if no call is to be paused. */
  #left: number | undefined
  #arrived: (isHeld: boolean) => void = () => undefined
  #release: () => void = () => undefined
  #isKilled = false

  /**
   * Starts a call and pauses it at point `heldAt`.
   * @param end whether the call will later be resumed or killed
   * @returns `held`, which says whether the call reached that point before finishing, and `answer`, the call's result
   */
  hold<T>(
    heldAt: number,
    end: 'waits' | 'killed',
    begin: () => Promise<T>
  ): { held: Promise<boolean>; answer: Promise<T> } {
    this.#isKilled = end === 'killed'
    const { promise, resolve } = Promise.withResolvers<boolean>()
    this.#left = heldAt
    this.#arrived = resolve
    const answer = begin()
    const ended = () => {
      this.#left = undefined
      return false
    }
    return { held: Promise.race([promise, answer.then(ended, ended)]), answer }
  }

  point(): Promise<void> | undefined {
    if (this.#left === undefined) return undefined
    if (this.#left > 0) {
      this.#left -= 1
      return undefined
    }
    this.#left = undefined
    return new Promise((resolve) => {
      this.#release = resolve
      this.#arrived(true)
    })
  }

  /** Counts an interruption point in synchronous code, which can be killed but not paused. Returns true if it should be killed here. */
  isKilled(): boolean {
    if (this.#left === undefined || !this.#isKilled) return false
    this.#left -= 1
    if (this.#left >= 0) return false
    this.#left = undefined
    this.#arrived(true)
    return true
  }

  /** Waits until another call has finished or is blocked, resumes the paused call, and returns the other call's result. */
  async releaseBeside<T>(call: Promise<T>, patience = someTurns): Promise<T> {
    const ended = call.then(
      () => undefined,
      () => undefined
    )
    await Promise.race([ended, patience()])
    this.#left = undefined
    this.#release()
    return await call
  }

  /** Abandons the paused call because its process was killed. Its code never resumes, not even with an error. */
  kill(): void {
    this.#left = undefined
    this.#release = () => undefined
  }
}
