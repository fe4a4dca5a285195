/**
 * How many calls of one version of an object fail, as a figure that seldom changes (SPEC S24). Drivers count, and send
 * the core only what schedules would act on: a steady rate again when its calls have grown eightfold, a changed
 * one after the next chunk of calls. Pure: the time is passed in.
 */

/** Calls in one chunk at least, and how long it lasts at least. */
export const CHUNK_CALLS = 128
export const CHUNK_MS = 10_000
/** A rate from before an upgrade is significant from so many calls on. */
const LEAST_CALLS = 32
/** A steady figure of so many calls is good enough for ever: it is told twice more at most, since each time costs
 * the fleet a round. */
const MOST_CALLS = 4096
const GROWTH = 8
/** Shares that differ by less than this, or by less than so many standard errors, are the same. */
const DIFFERENCE = 0.01
const DEVIATIONS = 5

export interface CallCounts {
  readonly calls: number
  /** Of them, those that failed through the object's fault. */
  readonly failed: number
}

const NONE: CallCounts = { calls: 0, failed: 0 }
const sum = (a: CallCounts, b: CallCounts): CallCounts => ({ calls: a.calls + b.calls, failed: a.failed + b.failed })

/** Standard error of the difference of two shares. */
function standardError(a: CallCounts, b: CallCounts): number {
  const share = (a.failed + b.failed) / (a.calls + b.calls)
  return Math.sqrt(share * (1 - share) * (1 / a.calls + 1 / b.calls))
}

function differ(a: CallCounts, b: CallCounts): boolean {
  const difference = Math.abs(a.failed / a.calls - b.failed / b.calls)
  return difference > Math.max(DIFFERENCE, DEVIATIONS * standardError(a, b))
}

export class CallFailureRate {
  #reported: CallCounts = NONE
  /** Whole chunks since. */
  #since: CallCounts = NONE
  #calls = 0
  #failed = 0
  #begunAt: number | undefined

  /** Counts a call that ended. Returns the counts if they are to be reported. */
  count(failed: boolean, now: number): CallCounts | undefined {
    this.#begunAt ??= now
    this.#calls += 1
    if (failed) this.#failed += 1
    if (this.#calls < CHUNK_CALLS || now - this.#begunAt < CHUNK_MS) return undefined
    const chunk = { calls: this.#calls, failed: this.#failed }
    this.#calls = this.#failed = 0
    this.#begunAt = now
    return this.#close(chunk)
  }

  /** All counts when the object stops; undefined if they are too few to be significant. */
  last(): CallCounts | undefined {
    const all = sum(sum(this.#reported, this.#since), { calls: this.#calls, failed: this.#failed })
    return all.calls < LEAST_CALLS ? undefined : all
  }

  #close(chunk: CallCounts): CallCounts | undefined {
    if (this.#reported.calls > 0 && differ(this.#reported, chunk)) return this.#report(chunk)
    this.#since = sum(this.#since, chunk)
    const enough = this.#reported.calls >= MOST_CALLS
    return enough || this.#since.calls < (GROWTH - 1) * this.#reported.calls
      ? undefined
      : this.#report(sum(this.#reported, this.#since))
  }

  #report(calls: CallCounts): CallCounts {
    this.#since = NONE
    this.#reported = calls
    return calls
  }
}
