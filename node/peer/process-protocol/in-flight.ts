/**
 * Tracks the in-flight requests of one connection by ID. IDs are sequential, so a ring buffer indexed by ID has few collisions.
 *
 * A Map is several times slower here. V8 allocates a new table whenever a Map grows or shrinks by half, which happens with
 * every batch of calls, and each discarded table points to its successor. Once one discarded table is promoted to the old
 * generation, minor collections can no longer free the later tables or the calls in them.
 */
import { performance } from 'node:perf_hooks'

const FIRST_PLACES = 64
const MOST_PLACES = 4096

export class InFlight<T extends { readonly id: number }> {
  #places: (T | undefined)[] = new Array(FIRST_PLACES).fill(undefined)
  /** The requests whose slots were taken by newer requests. This happens if a request runs for a long time or the buffer is full. */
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

  /** Adds a request. Its ID must not be in use. */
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

  /** Returns all requests, sorted by ID. */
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

/**
 * Tracks the deadlines of calls with one shared timer. Almost all calls finish long before their deadline, and a timer per call
 * would cost as much as parsing the call.
 */
export class Deadlines<T extends { readonly endsAt: number }> {
  readonly #all: () => readonly T[]
  readonly #expire: (one: T) => void
  #timer: NodeJS.Timeout | undefined
  /** The time at which the timer fires. It is never later than the earliest deadline. */
  #nextAt = Number.POSITIVE_INFINITY

  /** @param all returns the items that currently have a deadline, measured by `performance.now` */
  constructor(all: () => readonly T[], expire: (one: T) => void) {
    this.#all = all
    this.#expire = expire
  }

  /** Makes sure that the timer fires no later than `endsAt`. */
  watch(endsAt: number): void {
    if (endsAt >= this.#nextAt) return
    clearTimeout(this.#timer)
    this.#nextAt = endsAt
    this.#timer = setTimeout(this.#expireDue, Math.max(1, Math.ceil(endsAt - performance.now()))).unref()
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
