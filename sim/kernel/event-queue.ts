/**
 * The simulator's virtual clock and event queue, implemented as a timing wheel (SPEC M1).
 *
 * The events of the current millisecond are in a small heap. Later events are in unordered lists: one per millisecond of the
 * current span, one per later span, and one for everything beyond the wheel. A list is distributed only when its time comes, so
 * the cost of an event does not depend on how many are waiting. Events are records in typed arrays, and only their payloads are
 * objects.
 */
import { EventHeap, FIELDS, ORDER, TIME } from './event-heap.ts'

/** The kinds of events. `Simulator.#dispatch` handles each kind. */
export const EventKind = {
  /** A peer's timer fires. */
  wake: 0,
  /** A message arrives on a connection. */
  arrive: 1,
  /** A gossipsub event: a copy of a broadcast, an IHAVE, or a heartbeat. */
  gossip: 2,
  dial: 3,
  connected: 4,
  connectFailed: 5,
  disconnected: 6,
  /** A disk has synced. */
  synced: 7,
  /** A host has finished a command. */
  hostDone: 8,
  /** A bundle piece has been stored, or some other event is ready for the peer's core. */
  completion: 9,
  fault: 10,
  operator: 11,
  /** A client writes, or a call takes a step. The payload of a step is the function to call. */
  call: 12,
  /** A machine is switched on. */
  restart: 13,
  /** The convergence check, which runs once a second. */
  check: 14,
  left: 15,
  /** Sets up a fleet that is already formed (the warm start). */
  form: 16,
  /** A shared CPU has finished its current work. */
  processorIdle: 17,
  /** A machine is switched on or off according to its daily schedule. */
  presence: 18,
  /** A bundle piece, or a message that waited behind one, has been transmitted by its sender. */
  pieceLeft: 19,
  /** A timer fires for a cluster of servers or for a peer's requests. The payload is the function to call. */
  cluster: 20,
  /** A timer fires for a flow of bundle pieces. The payload is the function to call. */
  flow: 21
} as const
export type EventKind = (typeof EventKind)[keyof typeof EventKind]

/** A span has 4096 milliseconds and the wheel has 4096 spans, so the wheel covers 4.7 hours. */
const SPAN = 4096
const SPANS = 4096
/** The search for the next event skips blocks of this many milliseconds, because most are empty in a small or idle fleet. */
const BLOCK = 64
const FIRST_CAPACITY = 1024
/**
 * The remaining fields of an event record. `WHAT` packs the kind and the node into one number, and the meaning of `ABOUT`
 * depends on the kind.
 */
const WHAT = 2
const ABOUT = 3
const KINDS = 32
const CANCELLED = -1
/** These values replace the link to the previous slot when a slot is not in any list. */
const IN_HEAP = -20_000
const FREE = -20_001
const BEYOND = SPAN + SPANS

/**
 * Owns virtual time and dispatches events in order. Time never goes backwards, and events with equal times keep their
 * scheduling order, so a run is fully determined by its seed.
 */
export class Kernel {
  /** Virtual milliseconds since the start of the run. */
  now = 0
  /** The number of events dispatched so far. */
  events = 0
  /**
   * These four fields describe the event that `next` returned last. The meaning of `about` depends on the kind; it may identify
   * a connection or a process, for example.
   */
  kind: EventKind = EventKind.wake
  node = 0
  about = 0
  payload: unknown = undefined

  /** The event records, with `FIELDS` numbers per slot. */
  #records: Float64Array
  #payloads: unknown[] = []
  /**
   * Two links per slot, to the next and the previous slot in its list. At the head of a list, the link to the previous slot
   * holds the value `-1 - index`, where `index` identifies the list.
   */
  #links: Int32Array
  readonly #heap: EventHeap
  /** The head of each list: first the milliseconds of the current span, then the later spans, then the overflow list. */
  readonly #lists = new Int32Array(SPAN + SPANS + 1).fill(-1)
  /** For each block of the current span, 1 if an event has been placed in it. */
  readonly #usedBlocks = new Uint8Array(SPAN / BLOCK)
  /** The millisecond whose events are in the heap, and the span that contains it. */
  #tick = 0
  #span = 0
  #pending = 0
  /** The first slot that has never been used, and the head of the free list. */
  #fresh = 0
  #free = -1
  #scheduled = 0
  #hashA = 0x811c9dc5 | 0
  #hashB = 0x9e3779b9 | 0

  /**
   * @param expected The expected number of waiting events. Space that is reserved up front costs nothing until it is used,
   * whereas growing the tables triggers garbage collection.
   */
  constructor(expected = 0) {
    const capacity = Math.max(FIRST_CAPACITY, expected)
    this.#records = new Float64Array(capacity * FIELDS)
    this.#links = new Int32Array(capacity * 2)
    this.#heap = new EventHeap(this.#records)
  }

  get pending(): number {
    return this.#pending
  }

  /** A hash of all events so far, as 16 hex digits. The same seed gives the same hash on any machine. */
  get trace(): string {
    return [this.#hashA, this.#hashB].map((word) => (word >>> 0).toString(16).padStart(8, '0')).join('')
  }

  /** Mixes a 32-bit word into the trace hash. */
  note(word: number): void {
    this.#hashA = Math.imul(this.#hashA ^ word, 0x01000193)
    const mixed = Math.imul(this.#hashB ^ word, 0x85ebca6b)
    this.#hashB = mixed ^ (mixed >>> 15)
  }

  /**
   * Schedules an event at a finite virtual time, or immediately if that time is in the past. Returns a slot that can be passed
   * to `cancel`.
   */
  at(time: number, kind: EventKind, node: number, about = 0, payload: unknown = undefined): number {
    let slot = this.#free
    if (slot >= 0) this.#free = this.#links[2 * slot]!
    else {
      if (this.#fresh === this.#links.length / 2) this.#grow()
      slot = this.#fresh++
    }
    const at = slot * FIELDS
    this.#records[at + TIME] = Math.max(time, this.now)
    this.#records[at + ORDER] = this.#scheduled++
    this.#records[at + WHAT] = node * KINDS + kind
    this.#records[at + ABOUT] = about
    this.#payloads[slot] = payload
    this.#pending += 1
    this.#place(slot)
    return slot
  }

  /** Cancels an event that has not happened yet. */
  cancel(slot: number): void {
    const before = this.#links[2 * slot + 1]!
    if (before === FREE) throw new Error('this event has already happened')
    this.#pending -= 1
    this.#payloads[slot] = undefined
    // The heap cannot remove an arbitrary slot, so the event is marked and is skipped when it reaches the top.
    if (before === IN_HEAP) {
      this.#records[slot * FIELDS + WHAT] = CANCELLED
      return
    }
    const next = this.#links[2 * slot]!
    if (before < 0) this.#lists[-1 - before] = next
    else this.#links[2 * before] = next
    if (next >= 0) this.#links[2 * next + 1] = before
    this.#release(slot)
  }

  after(delayMs: number, kind: EventKind, node: number, about = 0, payload: unknown = undefined): number {
    return this.at(this.now + delayMs, kind, node, about, payload)
  }

  /** Advances to the next event. If that event is later than `until`, moves the clock to `until` instead and returns false. */
  next(until: number): boolean {
    while (this.#heap.size === 0) if (!this.#advance(until)) return this.#waitUntil(until)
    const slot = this.#heap.first
    const at = slot * FIELDS
    const time = this.#records[at + TIME]!
    if (time > until) return this.#waitUntil(until)
    this.#heap.drop()
    const what = this.#records[at + WHAT]!
    if (what === CANCELLED) {
      this.#release(slot)
      return this.next(until)
    }
    this.#pending -= 1
    this.now = time
    this.node = Math.floor(what / KINDS)
    this.kind = (what - this.node * KINDS) as EventKind
    this.about = this.#records[at + ABOUT]!
    this.payload = this.#payloads[slot]
    this.#payloads[slot] = undefined
    this.#release(slot)
    this.events++
    // Times include fractions of a millisecond, so they are hashed in microseconds.
    this.note((time * 1000) | 0)
    this.note((this.node << 5) ^ this.kind)
    this.note(this.about)
    return true
  }

  #waitUntil(until: number): false {
    if (this.now < until) this.now = until
    return false
  }

  /** Puts a slot into the heap if it is due in this millisecond, and otherwise into the list for its time. */
  #place(slot: number): void {
    const tick = Math.floor(this.#records[slot * FIELDS + TIME]!)
    if (tick <= this.#tick) {
      this.#links[2 * slot + 1] = IN_HEAP
      return this.#heap.add(slot)
    }
    const span = Math.floor(tick / SPAN)
    const isNear = span === this.#span
    const list = isNear ? tick - span * SPAN : span < this.#span + SPANS ? SPAN + (span % SPANS) : BEYOND
    if (isNear) this.#usedBlocks[Math.floor(list / BLOCK)] = 1
    const next = this.#lists[list]!
    this.#links[2 * slot] = next
    this.#links[2 * slot + 1] = -1 - list
    if (next >= 0) this.#links[2 * next + 1] = slot
    this.#lists[list] = slot
  }

  #release(slot: number): void {
    this.#links[2 * slot + 1] = FREE
    this.#links[2 * slot] = this.#free
    this.#free = slot
  }

  /** Advances to the next millisecond with events, or to the next span. Returns false if that is after `until`. */
  #advance(until: number): boolean {
    if (this.#pending === 0) return this.#skip(until)
    const first = this.#span * SPAN
    const last = Math.min(first + SPAN - 1, Math.floor(until))
    const list = this.#findList(this.#tick + 1 - first)
    if (first + list <= last) {
      this.#tick = first + list
      this.#placeAll(list)
      return true
    }
    this.#tick = Math.max(this.#tick, last)
    if (this.#tick + 1 > until) return false
    this.#enterSpan(this.#span + 1)
    return true
  }

  /** Returns the first millisecond of the current span that has events and is not before `from`, or `SPAN` if there is none. */
  #findList(from: number): number {
    let list = from
    while (list < SPAN && this.#lists[list]! < 0)
      list += this.#usedBlocks[Math.floor(list / BLOCK)] === 1 ? 1 : BLOCK - (list % BLOCK)
    return list
  }

  /** When no events are pending, the wheel jumps straight to `until`. */
  #skip(until: number): false {
    this.#tick = Math.max(this.#tick, Math.floor(until))
    this.#span = Math.floor(this.#tick / SPAN)
    return false
  }

  #enterSpan(span: number): void {
    this.#span = span
    this.#tick = span * SPAN
    this.#usedBlocks.fill(0)
    this.#placeAll(SPAN + (span % SPANS))
    // The overflow list is redistributed twice per revolution of the wheel, so that none of its events fires late.
    if (span % (SPANS / 2) === 0) this.#placeAll(BEYOND)
  }

  /** Empties a list, and places each of its events again. */
  #placeAll(list: number): void {
    const first = this.#lists[list]!
    this.#lists[list] = -1
    for (let slot = first; slot >= 0;) {
      const next = this.#links[2 * slot]!
      this.#place(slot)
      slot = next
    }
  }

  #grow(): void {
    const records = new Float64Array(this.#records.length * 2)
    records.set(this.#records)
    this.#records = records
    this.#heap.records = records
    const links = new Int32Array(this.#links.length * 2)
    links.set(this.#links)
    this.#links = links
  }
}

/** The part of the kernel that a simulated machine uses. */
export type Clock = Pick<Kernel, 'now' | 'after' | 'note'>
