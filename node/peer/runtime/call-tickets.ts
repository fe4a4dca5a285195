/** Connects the calls that run in a hosted process with the daemon, which cancels them and follows their progress (SPEC H4, N32). */
import type { CallTicket } from '../../../src/versions/chain-interface.ts'
import { InFlight } from '../process-protocol/in-flight.ts'

/** The arguments of waiting calls may use this much of the 32 MiB that all calls in progress share. */
const MAX_WAITING_BYTES = 8 * 1024 * 1024

export interface CallProgress {
  /** Receives the IDs of calls that have started but not yet returned, so that the daemon can send more calls. */
  begun?(ids: number[]): void
  /** Receives the IDs of calls that have begun to wait for a change. */
  waiting?(ids: number[]): void
}

/** A call that the daemon can cancel. */
export class Ticket implements CallTicket {
  readonly id: number
  /** The size of the arguments. */
  readonly bytes: number
  cancelled = false
  hasBegun = false
  hasWaited = false
  onBegin: (() => void) | undefined
  readonly #tickets: Tickets
  readonly #isWaitAllowed: boolean
  #listeners: Set<() => void> | undefined

  /** @param isWaitAllowed false if the daemon has found that the caller has too many waiting calls */
  constructor(tickets: Tickets, id: number, bytes: number, isWaitAllowed: boolean) {
    this.#tickets = tickets
    this.id = id
    this.bytes = bytes
    this.#isWaitAllowed = isWaitAllowed
  }

  get mayWait(): boolean {
    return this.hasWaited || (this.#isWaitAllowed && this.#tickets.waitingBytes + this.bytes <= MAX_WAITING_BYTES)
  }

  begin(): void {
    this.hasBegun = true
    this.onBegin?.()
  }

  wait(): void {
    if (!this.hasWaited) this.#tickets.noteWait(this)
  }

  onCancel(listener: () => void): () => void {
    this.#listeners ??= new Set()
    this.#listeners.add(listener)
    return () => void this.#listeners!.delete(listener)
  }

  cancel(): void {
    this.cancelled = true
    for (const listener of this.#listeners ?? []) listener()
  }
}

/** The calls that have not returned yet. */
export class Tickets {
  waitingBytes = 0
  readonly #running = new InFlight<Ticket>()
  readonly #reportBegun: (id: number) => void
  readonly #reportWaiting: (id: number) => void

  constructor({ begun, waiting }: CallProgress) {
    this.#reportBegun = this.#batched(begun)
    this.#reportWaiting = this.#batched(waiting)
  }

  add(ticket: Ticket): void {
    this.#running.add(ticket)
    if (ticket.hasBegun) this.#reportBegun(ticket.id)
    else ticket.onBegin = () => this.#reportBegun(ticket.id)
  }

  delete(ticket: Ticket): void {
    this.#running.delete(ticket.id)
    if (ticket.hasWaited) this.waitingBytes -= ticket.bytes
  }

  cancel(id: number): void {
    this.#running.get(id)?.cancel()
  }

  noteWait(ticket: Ticket): void {
    // A method may have returned without awaiting its wait.
    if (this.#running.get(ticket.id) === undefined) return
    ticket.hasWaited = true
    this.waitingBytes += ticket.bytes
    this.#reportWaiting(ticket.id)
  }

  /** Reports at the end of the event loop turn. Most calls return by then, and their response already shows that they started. */
  #batched(report: ((ids: number[]) => void) | undefined): (id: number) => void {
    const ids: number[] = []
    const send = (): void => {
      const running = ids.splice(0).filter((id) => this.#running.get(id) !== undefined)
      if (running.length > 0) report?.(running)
    }
    return (id) => {
      if (ids.push(id) === 1) setImmediate(send)
    }
  }
}
