/** Measures the recent calls per second of one object. It needs no timer, so an idle peer stays idle. */
import { LOAD_SECONDS } from '../../../../src/schedule/custom-condition.ts'

export class CallRate {
  /** The latest seconds that had calls, oldest first. */
  readonly #seconds: { second: number; calls: number }[] = []

  count(nowMs: number): void {
    const second = Math.floor(nowMs / 1000)
    if (this.#seconds.at(-1)?.second !== second) this.#seconds.push({ second, calls: 0 })
    if (this.#seconds.length > LOAD_SECONDS + 1) this.#seconds.shift()
    this.#seconds.at(-1)!.calls += 1
  }

  /** The present second is incomplete, and is left out. */
  read(nowMs: number): number {
    const present = Math.floor(nowMs / 1000)
    const recent = this.#seconds.filter(({ second }) => second < present && second >= present - LOAD_SECONDS)
    return recent.reduce((sum, { calls }) => sum + calls, 0) / LOAD_SECONDS
  }
}
