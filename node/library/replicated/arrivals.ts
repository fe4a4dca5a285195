/**
 * The keys that a member stored last, in the order of their arrival (SPEC E14). It is in memory only, so that a vote costs no further
 * write, and nothing on the disk can have a gap after an earlier release ran. With each start another log begins, under its own name.
 */
import { randomUUID } from 'node:crypto'
import { SLACK_MS } from './catch-up.ts'

/** Keys that are remembered; readers with older positions list again. */
const MAX_KEYS = 50_000
/** Arrivals that newer ones of the same keys replaced are removed together, when there are this many more of them. */
const MAX_REPLACED = 1_000

interface Arrival {
  readonly cell: string
  readonly position: number
  /** ms, never less than that of the one before */
  readonly at: number
}

export class Arrivals {
  readonly name = randomUUID().slice(0, 8)
  readonly #now: () => number
  #log: Arrival[] = []
  readonly #newest = new Map<string, Arrival>()
  #last = 0
  /** What arrived up to here is not known completely any more. */
  #floor = 0

  constructor(now: () => number) {
    this.#now = now
  }

  /** The position of the last arrival. */
  get last(): number {
    return this.#last
  }

  add(cell: string): void {
    const at = Math.max(this.#now(), this.#log.at(-1)?.at ?? 0)
    const arrival = { cell, position: ++this.#last, at }
    this.#log.push(arrival)
    // Deleted first, so that the map has the order of the log.
    this.#newest.delete(cell)
    this.#newest.set(cell, arrival)
    if (this.#log.length > 2 * this.#newest.size + MAX_REPLACED) this.#log = [...this.#newest.values()]
    if (this.#newest.size > MAX_KEYS) this.#forgetOldest()
  }

  /** 0 for a key that did not arrive, or long ago. */
  positionOf(cell: string): number {
    return this.#newest.get(cell)?.position ?? 0
  }

  /** The keys that arrived after a position, oldest first; undefined if that is not known. */
  since(position: number): Iterable<Readonly<Arrival>> | undefined {
    if (position < this.#floor || position > this.#last) return undefined
    return this.#after((arrival) => arrival.position > position)
  }

  /**
   * The position for a reader that reads the values of the group next. A value that arrived here only, on its way to the others, may be agreed
   * on after that: so the position lies before all that is not older than a proposal can be.
   */
  settled(): number {
    const settledAt = this.#now() - SLACK_MS
    const [first] = this.#after(({ at }) => at > settledAt)
    return first === undefined ? this.#last : first.position - 1
  }

  /** From the first arrival on for which `isLater` holds, as it does for all after it. */
  *#after(isLater: (arrival: Arrival) => boolean): Iterable<Arrival> {
    const log = this.#log
    let [from, to] = [0, log.length]
    while (from < to) {
      const middle = (from + to) >> 1
      if (isLater(log[middle]!)) to = middle
      else from = middle + 1
    }
    for (let index = from; index < log.length; index++) {
      const arrival = log[index]!
      if (this.#newest.get(arrival.cell) === arrival) yield arrival
    }
  }

  #forgetOldest(): void {
    for (const [cell, { position }] of this.#newest) {
      if (this.#newest.size <= 0.9 * MAX_KEYS) break
      this.#newest.delete(cell)
      this.#floor = position
    }
    this.#log = [...this.#newest.values()]
  }
}
