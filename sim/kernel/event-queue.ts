/**
 * Virtual clock and event queue (SPEC M1, M3): a timing wheel. Events of the current millisecond are in a small heap, by ⟨time, order of
 * scheduling⟩. Later events are in unordered lists: one for each millisecond of the current span, one for each later span, and one for all
 * beyond the wheel. A list is sorted out when its time comes, so that the cost of an event does not depend on how many wait. Events are
 * records in typed arrays; only payloads are objects.
 */
import { EventHeap, FIELDS, ORDER, TIME } from './event-heap.ts'

/** What an event is; `Simulator.#dispatch` handles each. */
export const EventKind = {
  /** A peer's timer. */
  wake: 0,
  /** A message on a connection. */
  arrive: 1,
  /** A copy of a broadcast, IHAVE, or a heartbeat. */
  gossip: 2,
  dial: 3,
  connected: 4,
  connectFailed: 5,
  disconnected: 6,
  /** A disk has synced. */
  synced: 7,
  /** A host has carried out a command. */
  hostDone: 8,
  /** A piece store has finished, or another event for the peer is due. */
  completion: 9,
  fault: 10,
  operator: 11,
  /** A client's write, or a call between peers. */
  call: 12,
  /** A machine is switched on. */
  restart: 13,
  /** Once a second: has the fleet converged? */
  check: 14,
  left: 15,
  /** The warm start. */
  form: 16,
  /** A shared processor has finished what it worked on (SPEC M60). */
  processorIdle: 17,
  /** A machine is switched on or off by the time of the day. */
  presence: 18,
  /** The last part of a piece has left its sender. */
  pieceLeft: 19,
  /** A timer of a cluster of servers, or of the requests of a peer. The payload is the function to call. */
  cluster: 20
} as const
export type EventKind = (typeof EventKind)[keyof typeof EventKind]

/** Milliseconds of a span, and spans of the wheel: 4 seconds, and 4.7 hours. */
const SPAN = 4096
const SPANS = 4096
const FIRST_CAPACITY = 1024
/** Fields of an event's record after its time and order: kind and node in one number; a number with a meaning by kind. */
const [WHAT, ABOUT] = [2, 3]
const KINDS = 32
const CANCELLED = -1
/** In place of the previous slot: the slot is in no list. */
const [IN_HEAP, FREE] = [-20_000, -20_001]
const BEYOND = SPAN + SPANS

export class Kernel {
  /** Virtual milliseconds since the start of the run. */
  now = 0
  /** Events dispatched so far. */
  events = 0
  /** The event that `next` took last. `about` is a number whose meaning depends on the kind: a connection, a process … */
  kind: EventKind = EventKind.wake
  node = 0
  about = 0
  payload: unknown = undefined

  /** A record of FIELDS numbers for each slot. */
  #records: Float64Array
  #payloads: unknown[] = []
  /** By slot: the next slot of its list, and the previous one. At the head of a list the previous one is −1 − list. */
  #links: Int32Array
  readonly #heap: EventHeap
  /** First slot of each list: milliseconds of this span, later spans, all beyond. */
  readonly #lists = new Int32Array(SPAN + SPANS + 1).fill(-1)
  /** The millisecond whose events are in the heap, and its span. */
  #tick = 0
  #span = 0
  #pending = 0
  /** First slot that was never used, and first slot of the list of free ones. */
  #fresh = 0
  #free = -1
  #scheduled = 0
  #hashA = 0x811c9dc5 | 0
  #hashB = 0x9e3779b9 | 0

  /** @param expected events that wait at a time; room that is not used takes no memory, and tables that grow make V8 collect garbage */
  constructor(expected = 0) {
    const capacity = Math.max(FIRST_CAPACITY, expected)
    this.#records = new Float64Array(capacity * FIELDS)
    this.#links = new Int32Array(capacity * 2)
    this.#heap = new EventHeap(this.#records)
  }

  get pending(): number {
    return this.#pending
  }

  /** Hash of the event trace so far, 16 hex digits: same seed, same hash, on any machine. */
  get trace(): string {
    return [this.#hashA, this.#hashB].map((word) => (word >>> 0).toString(16).padStart(8, '0')).join('')
  }

  /** Mixes a 32-bit word into the trace. */
  note(word: number): void {
    this.#hashA = Math.imul(this.#hashA ^ word, 0x01000193)
    const mixed = Math.imul(this.#hashB ^ word, 0x85ebca6b)
    this.#hashB = mixed ^ (mixed >>> 15)
  }

  /** Schedules an event at a finite virtual time; a time in the past means now. Returns the slot, for `cancel`. */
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
    if (before === FREE) throw new Error('this event has happened already')
    this.#pending -= 1
    this.#payloads[slot] = undefined
    // It leaves the heap when it is the first one.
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

  /** Takes the next event that is not later than `until`; false leaves the clock at `until`. */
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
    // In microseconds, since times are fractions of a millisecond.
    this.note((time * 1000) | 0)
    this.note((this.node << 5) ^ this.kind)
    this.note(this.about)
    return true
  }

  #waitUntil(until: number): false {
    if (this.now < until) this.now = until
    return false
  }

  /** Puts a slot into the heap, or into the list of its time. */
  #place(slot: number): void {
    const tick = Math.floor(this.#records[slot * FIELDS + TIME]!)
    if (tick <= this.#tick) {
      this.#links[2 * slot + 1] = IN_HEAP
      return this.#heap.add(slot)
    }
    const span = Math.floor(tick / SPAN)
    const isNear = span === this.#span
    const list = isNear ? tick - span * SPAN : span < this.#span + SPANS ? SPAN + (span % SPANS) : BEYOND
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
    while (this.#tick < last) {
      this.#tick += 1
      if (this.#lists[this.#tick - first]! < 0) continue
      this.#placeAll(this.#tick - first)
      return true
    }
    if (this.#tick + 1 > until) return false
    this.#enterSpan(this.#span + 1)
    return true
  }

  /** Without events the wheel follows the clock. */
  #skip(until: number): false {
    this.#tick = Math.max(this.#tick, Math.floor(until))
    this.#span = Math.floor(this.#tick / SPAN)
    return false
  }

  #enterSpan(span: number): void {
    this.#span = span
    this.#tick = span * SPAN
    this.#placeAll(SPAN + (span % SPANS))
    // Twice in a revolution of the wheel, so that no event in it is late.
    if (span % (SPANS / 2) === 0) this.#placeAll(BEYOND)
  }

  /** Distributes the events of a list. */
  #placeAll(list: number): void {
    const first = this.#lists[list]!
    this.#lists[list] = -1
    for (let slot = first; slot >= 0; ) {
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

/** What a machine does with time. */
export type Clock = Pick<Kernel, 'now' | 'after' | 'note'>
