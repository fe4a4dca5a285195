/**
 * The arrival log, which lists the keys that a member has stored recently, in the order in which they arrived (SPEC E14).
 *
 * The log is kept only in memory, which saves a disk write per vote. A stored log could also have gaps, because earlier
 * releases would not update it. Each time the member starts, it begins a new log with a new random name.
 */
import { randomUUID } from 'node:crypto'
import { SLACK_MS } from './catch-up.ts'

/** The maximum number of keys in the log. A reader whose position is older than the log has to list all keys again. */
const MAX_KEYS = 50_000
/** The log is compacted when its superseded arrivals outnumber its current arrivals by this much. */
const MAX_REPLACED = 1_000

interface Arrival {
  readonly cell: string
  readonly position: number
  /** The arrival time in milliseconds. It never decreases from one arrival to the next. */
  readonly at: number
}

/** One arrival log. Positions increase by one with each arrival, and readers see only the latest arrival of each key. */
export class Arrivals {
  readonly name = randomUUID().slice(0, 8)
  readonly #now: () => number
  #log: Arrival[] = []
  readonly #newest = new Map<string, Arrival>()
  #last = 0
  /** Arrivals up to this position may have been dropped from the log. */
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
    // Delete the key first, so that the map's insertion order matches the log.
    this.#newest.delete(cell)
    this.#newest.set(cell, arrival)
    if (this.#log.length > 2 * this.#newest.size + MAX_REPLACED) this.#log = [...this.#newest.values()]
    if (this.#newest.size > MAX_KEYS) this.#forgetOldest()
  }

  /** Returns the position of a key's latest arrival, or 0 if the key is not in the log. */
  positionOf(cell: string): number {
    return this.#newest.get(cell)?.position ?? 0
  }

  /** Returns the arrivals after a position, oldest first, or undefined if the log does not cover that position. */
  since(position: number): Iterable<Readonly<Arrival>> | undefined {
    if (position < this.#floor || position > this.#last) return undefined
    return this.#after((arrival) => arrival.position > position)
  }

  /**
   * Returns a safe starting position for a reader that is about to list the group's values. The listing may miss a value that
   * has so far reached only this member, and the group may agree on that value later. The position therefore precedes all
   * arrivals whose proposals could still be in flight.
   */
  settled(): number {
    const settledAt = this.#now() - SLACK_MS
    const [first] = this.#after(({ at }) => at > settledAt)
    return first === undefined ? this.#last : first.position - 1
  }

  /**
   * Yields the current arrivals for which `isLater` is true. It uses binary search, so `isLater` must stay true once it has
   * become true.
   */
  *#after(isLater: (arrival: Arrival) => boolean): Iterable<Arrival> {
    const log = this.#log
    let from = 0
    let to = log.length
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
