/** Decides for how long new tasks wait, so that tasks that overlap cannot keep a release waiting forever (SPEC Y40). */
import { shortened } from '../../../../../src/waiting-times.ts'

/** The bounds of the age up to which a task is expected to exit by itself. */
const LEAST_PATIENCE_MS = 60_000
const MOST_PATIENCE_MS = 600_000
/** After its last task, a release has this long to get through its remaining waits. */
const HEAD_START_MS = 60_000

/**
 * Exists from the moment at which a release waits for a task until its switch. New tasks wait while that can help the release, which
 * is while every running task is expected to exit soon. An older task is taken for a console, and holds back only the release. The
 * peer cannot know how long a timer's tasks take, so it allows twice the longest time that it has seen during this wait.
 *
 * All times are in milliseconds, on a monotonic clock.
 */
export class ReleaseTurn {
  #patienceMs = shortened(LEAST_PATIENCE_MS)
  #lastExitAt: number
  /** When a hold last ran out. All tasks that had arrived by then go together, or the first would hold the others back again. */
  #openedAt = Number.NEGATIVE_INFINITY

  constructor(now: number) {
    this.#lastExitAt = now
  }

  onTaskEnded(startedAt: number, now: number): void {
    this.#lastExitAt = now
    const tookMs = now - startedAt
    const mostMs = shortened(MOST_PATIENCE_MS)
    if (tookMs <= mostMs) this.#patienceMs = Math.min(mostMs, Math.max(this.#patienceMs, 2 * tookMs))
  }

  expectsExit(startedAt: number, now: number): boolean {
    return now < startedAt + this.#patienceMs
  }

  /** Returns for how much longer a new task waits if nothing changes. @param starts when each running task has started */
  measureHold(starts: readonly number[], arrivedAt: number, now: number): number {
    if (arrivedAt <= this.#openedAt) return 0
    const isClear = starts.length === 0
    const until = isClear ? this.#lastExitAt + shortened(HEAD_START_MS) : Math.min(...starts) + this.#patienceMs
    if (now < until) return until - now
    this.#openedAt = now
    return 0
  }
}
