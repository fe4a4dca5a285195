/**
 * Combines the frames of one tick into a single write, because each write costs an encryption and a system call (SPEC N8). The
 * sender's upgrade log head and statement digest are prepended whenever they have changed. In a private fleet, the
 * caller's ticket is prepended in the same way (A7).
 */
import type { Head } from '../../../src/upgrade/log.ts'
import type { Parts } from '../../base/encoding/frames.ts'
import type { Wire } from '../network/wire.ts'
import { writeFrame } from './messages.ts'

/** The maximum size of one write. A larger batch is split across several writes. */
const MAX_JOINED_BYTES = 128 * 1024
/** A frame of at least this size is written separately, which is cheaper than copying it into a batch. */
const LARGE_BYTES = 16 * 1024

interface Item {
  bytes: Uint8Array
  /** Whether this is the first part of its frame. Header frames may be inserted only before a first part. */
  isFirst: boolean
  /** The object to mark as sent when this item is written. It is set only on the last part of a frame. */
  owner: Sendable | undefined
}

/** `sent` becomes true when the last part of the frame is written. From then on, the remote end may have received the frame. */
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

  /** The number of bytes that have not been written yet. */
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

  /** Dequeues the items for the next write: either one large item or a run of small items. */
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

/**
 * Returns the upgrade log head and the statement digest, or undefined in a program that is not a peer. It is called on every
 * write, so it must be cheap.
 */
export type HeadSource = () => { head: Head; statements: string } | undefined
/** Returns the caller's ticket, or undefined in an open fleet. */
export type TicketSource = () => string | undefined
export type HeadSeen = (from: string, head: Head, statements: string) => void

/** Remembers the ticket and upgrade log head last sent on a wire, and produces new frames when they change. */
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
