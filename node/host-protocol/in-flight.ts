/**
 * What is in flight on one connection, by its number. Numbers follow each other, so each has a place of its own, which is free again
 * when it has ended.
 *
 * A Map costs several times as much. V8 gives it a new table whenever it has grown or shrunk by half, as it does with each batch of
 * calls, and the former table refers to the next one. Once a former table lies among the old objects, no later one is collected with
 * the young ones, nor is any call that was in it.
 */
const FIRST_PLACES = 64
const MOST_PLACES = 4096

export class InFlight<T extends { readonly id: number }> {
  #places: (T | undefined)[] = new Array(FIRST_PLACES).fill(undefined)
  /** Those whose places others have: they take long, or there are too many. */
  readonly #displaced = new Map<number, T>()
  #size = 0

  get size(): number {
    return this.#size
  }

  get(id: number): T | undefined {
    const one = this.#places[id % this.#places.length]
    if (one?.id === id) return one
    return this.#displaced.size === 0 ? undefined : this.#displaced.get(id)
  }

  /** Its number must be free. */
  add(one: T): void {
    if (this.#size === this.#places.length && this.#size < MOST_PLACES) this.#grow()
    this.#size += 1
    this.#place(one)
  }

  delete(id: number): boolean {
    const place = id % this.#places.length
    if (this.#places[place]?.id === id) this.#places[place] = undefined
    else if (this.#displaced.size === 0 || !this.#displaced.delete(id)) return false
    this.#size -= 1
    return true
  }

  /** All of them, in the order of their numbers. */
  all(): T[] {
    const placed = this.#places.filter((one) => one !== undefined)
    return [...placed, ...this.#displaced.values()].sort((one, other) => one.id - other.id)
  }

  #place(one: T): void {
    const place = one.id % this.#places.length
    const before = this.#places[place]
    if (before !== undefined) this.#displaced.set(before.id, before)
    this.#places[place] = one
  }

  #grow(): void {
    const all = this.all()
    this.#places = new Array(2 * this.#places.length).fill(undefined)
    this.#displaced.clear()
    for (const one of all) this.#place(one)
  }
}

/** The deadlines of calls. They share a timer, since nearly all calls end long before theirs, and a timer for each costs as much as to read it. */
export class Deadlines<T extends { readonly endsAt: number }> {
  readonly #all: () => readonly T[]
  readonly #expire: (one: T) => void
  #timer: NodeJS.Timeout | undefined
  /** When the timer ends: not after any deadline. */
  #nextAt = Number.POSITIVE_INFINITY

  /** @param all what has a deadline now; in the time of `performance.now` */
  constructor(all: () => readonly T[], expire: (one: T) => void) {
    this.#all = all
    this.#expire = expire
  }

  /** There is a deadline at `endsAt`. */
  watch(endsAt: number): void {
    if (endsAt >= this.#nextAt) return
    clearTimeout(this.#timer)
    this.#nextAt = endsAt
    this.#timer = setTimeout(this.#expireDue, Math.ceil(endsAt - performance.now())).unref()
  }

  stop(): void {
    clearTimeout(this.#timer)
    this.#nextAt = Number.POSITIVE_INFINITY
  }

  readonly #expireDue = (): void => {
    this.#nextAt = Number.POSITIVE_INFINITY
    const now = performance.now()
    for (const one of this.#all()) {
      if (one.endsAt <= now) this.#expire(one)
      else this.watch(one.endsAt)
    }
  }
}
