/**
 * The wake-up timers of all peers, stored in one typed array (SPEC M7). Each peer has at most one event in the queue.
 * Postponing a timer leaves that event in place, and the event is rescheduled when it fires. This saves work, because most
 * timers are postponed several times.
 */
import { EventKind, type Kernel } from './event-queue.ts'

const FIELDS = 3
/** The fields for each peer: the requested wake-up time, the slot of its queued event (or `NONE`), and the time of that event. */
const WAKE = 0
const EVENT = 1
const COMES = 2
const NONE = -1
const NEVER = Number.POSITIVE_INFINITY

export class Timers {
  readonly #kernel: Kernel
  readonly #columns: Float64Array

  constructor(kernel: Kernel, peers: number) {
    this.#kernel = kernel
    this.#columns = new Float64Array(peers * FIELDS)
    for (let node = 0; node < peers; node++) {
      this.#columns[node * FIELDS + WAKE] = NEVER
      this.#columns[node * FIELDS + EVENT] = NONE
    }
  }

  set(node: number, at: number): void {
    const columns = this.#columns
    const first = node * FIELDS
    columns[first + WAKE] = at
    const event = columns[first + EVENT]!
    if (event !== NONE) {
      if (columns[first + COMES]! <= at) return
      this.#kernel.cancel(event)
    }
    columns[first + COMES] = at
    columns[first + EVENT] = at === NEVER ? NONE : this.#kernel.at(at, EventKind.wake, node)
  }

  /** Handles a peer's timer event. Returns false if the timer has been postponed, so the peer should not wake yet. */
  fire(node: number): boolean {
    const first = node * FIELDS
    this.#columns[first + EVENT] = NONE
    const at = this.#columns[first + WAKE]!
    if (at > this.#kernel.now) {
      this.set(node, at)
      return false
    }
    this.#columns[first + WAKE] = NEVER
    return true
  }

  /** Cancels the timer of a peer whose process has exited. */
  clear(node: number): void {
    const first = node * FIELDS
    if (this.#columns[first + EVENT] !== NONE) this.#kernel.cancel(this.#columns[first + EVENT]!)
    this.#columns[first + EVENT] = NONE
    this.#columns[first + WAKE] = NEVER
  }
}
