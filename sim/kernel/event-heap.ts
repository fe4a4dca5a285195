/**
 * A 4-ary min-heap of event slots. It orders the few events of the current millisecond by their time, and then by the
 * order in which they were scheduled.
 */

/** The number of fields in an event record. The first two are the event's time and its scheduling order. */
export const FIELDS = 4
export const TIME = 0
export const ORDER = 1

export class EventHeap {
  /** The event records, with `FIELDS` numbers per slot. */
  records: Float64Array
  size = 0
  #slots = new Int32Array(256)
  /** A copy of each heap element's time. Comparing siblings here is faster than reading their records, which are scattered in memory. */
  #times = new Float64Array(256)

  constructor(records: Float64Array) {
    this.records = records
  }

  get first(): number {
    return this.#slots[0]!
  }

  add(slot: number): void {
    if (this.size === this.#slots.length) {
      const slots = new Int32Array(this.size * 2)
      slots.set(this.#slots)
      this.#slots = slots
      const times = new Float64Array(this.size * 2)
      times.set(this.#times)
      this.#times = times
    }
    const slots = this.#slots
    const times = this.#times
    const time = this.records[slot * FIELDS + TIME]!
    let hole = this.size++
    while (hole > 0) {
      const parent = (hole - 1) >> 2
      const above = times[parent]!
      if (time > above || (time === above && !this.#isFirst(slot, slots[parent]!))) break
      slots[hole] = slots[parent]!
      times[hole] = above
      hole = parent
    }
    slots[hole] = slot
    times[hole] = time
  }

  /** Removes the first slot. */
  drop(): void {
    this.size--
    if (this.size > 0) this.#sink(this.#slots[this.size]!, this.#times[this.size]!)
  }

  /** Breaks the tie between two events with the same time. */
  #isFirst(slot: number, other: number): boolean {
    return this.records[slot * FIELDS + ORDER]! < this.records[other * FIELDS + ORDER]!
  }

  /** Puts a slot at the vacant root, and sifts it down to restore the heap order. */
  #sink(slot: number, time: number): void {
    const slots = this.#slots
    const times = this.#times
    const { size } = this
    let hole = 0
    for (;;) {
      const first = hole * 4 + 1
      if (first >= size) break
      let least = first
      let leastTime = times[first]!
      const last = Math.min(first + 4, size)
      for (let child = first + 1; child < last; child++) {
        const at = times[child]!
        if (at > leastTime || (at === leastTime && !this.#isFirst(slots[child]!, slots[least]!))) continue
        least = child
        leastTime = at
      }
      if (leastTime > time || (leastTime === time && !this.#isFirst(slots[least]!, slot))) break
      slots[hole] = slots[least]!
      times[hole] = leastTime
      hole = least
    }
    slots[hole] = slot
    times[hole] = time
  }
}
