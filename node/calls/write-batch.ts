/**
 * Sends the frames of one tick in one write (SPEC N8), since a write costs an encryption and a system call. Before them go, whenever
 * they have changed, the sender's log head and digest of statements (N10), and in a private fleet the caller's ticket (A7).
 */
import type { Head } from '../../src/upgrade/log.ts'
import type { Parts } from '../encoding/frames.ts'
import type { Wire } from '../network/wire.ts'
import { writeFrame } from './messages.ts'

/** A larger batch is written in parts. */
const MAX_JOINED_BYTES = 128 * 1024
/** A frame of this size is not copied into a batch: a write of its own costs less. */
const LARGE_BYTES = 16 * 1024

interface Item {
  bytes: Uint8Array
  /** The first part of a frame: others may be written before it. */
  isFirst: boolean
  /** Marked as sent with this last part of its frame. */
  owner: Sendable | undefined
}

/** `sent` becomes true when the last part is written: from then on the frame may arrive. */
export interface Sendable {
  sent: boolean
}

export class WriteBatch {
  readonly #wire: Wire
  readonly #header: LogHeadHeader
  #items: Item[] = []
  #bytes = 0
  #scheduled = false
  #isWritable = true

  constructor(wire: Wire, header: LogHeadHeader) {
    this.#wire = wire
    this.#header = header
  }

  get isWritable(): boolean {
    return this.#isWritable
  }

  /** Bytes that are not written yet. */
  get bytes(): number {
    return this.#bytes
  }

  push(parts: Parts, owner?: Sendable): void {
    for (let index = 0; index < parts.length; index++) {
      const bytes = parts[index]!
      this.#items.push({ bytes, isFirst: index === 0, owner: index === parts.length - 1 ? owner : undefined })
      this.#bytes += bytes.byteLength
    }
    if (this.#scheduled || !this.#isWritable) return
    this.#scheduled = true
    setImmediate(() => {
      this.#scheduled = false
      this.#write()
    })
  }

  drained(): void {
    this.#isWritable = true
    this.#write()
  }

  #write(): void {
    while (this.#isWritable && this.#wire.open && this.#items.length > 0) {
      const part = this.#part()
      for (const { owner } of part) if (owner !== undefined) owner.sent = true
      const chunks = part.map(({ bytes }) => bytes)
      const first = part[0]!.isFirst ? this.#header.next() : undefined
      if (first !== undefined) chunks.unshift(first)
      this.#isWritable = this.#wire.send(chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks))
    }
  }

  /** The next frame, and the small ones after it if it is small. */
  #part(): Item[] {
    const items = this.#items
    const size = (index: number): number => items[index]?.bytes.byteLength ?? LARGE_BYTES
    let bytes = size(0)
    let count = 1
    if (bytes < LARGE_BYTES)
      for (let next = size(1); next < LARGE_BYTES && bytes + next <= MAX_JOINED_BYTES; next = size(count)) {
        bytes += next
        count += 1
      }
    this.#bytes -= bytes
    if (count < items.length) return items.splice(0, count)
    this.#items = []
    return items
  }
}

/** Called at every write, so it must be cheap. Undefined for a program that is no peer. */
export type HeadSource = () => { head: Head; statements: string } | undefined
/** Undefined in an open fleet. */
export type TicketSource = () => string | undefined
export type HeadSeen = (from: string, head: Head, statements: string) => void

/** What was sent last on one wire, and what must be sent next. */
export class LogHeadHeader {
  readonly #source: HeadSource
  readonly #tickets: TicketSource
  #ticket = ''
  #hash = ''
  #statements = ''

  constructor(source: HeadSource, tickets: TicketSource = () => undefined) {
    this.#source = source
    this.#tickets = tickets
  }

  next(): Uint8Array | undefined {
    const frames = [this.#nextTicket(), this.#nextHead()].filter((one) => one !== undefined)
    return frames.length > 1 ? Buffer.concat(frames) : frames[0]
  }

  #nextTicket(): Uint8Array | undefined {
    const ticket = this.#tickets()
    if (ticket === undefined || ticket === this.#ticket) return undefined
    this.#ticket = ticket
    return writeFrame({ kind: 'ticket', ticket })
  }

  #nextHead(): Uint8Array | undefined {
    const now = this.#source()
    if (now === undefined || (now.head.hash === this.#hash && now.statements === this.#statements)) return undefined
    this.#hash = now.head.hash
    this.#statements = now.statements
    return writeFrame({ kind: 'head', head: now.head, statements: now.statements })
  }
}
