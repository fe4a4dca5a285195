/**
 * The two halves of a session with a peer. A session uses a long-lived wire in each direction and carries
 * length-prefixed CBOR messages. The sender has a bounded queue in which bundle pieces have the lowest priority. The receiver
 * validates each message and reads no faster than its consumer.
 */

import { memoize } from '../../../src/caches.ts'
import {
  MAX_MESSAGE_BYTES,
  type Message,
  type MessageOf,
  messageSchema
} from '../../../src/overlay/protocol/messages.ts'
import { validated } from '../../../src/validation.ts'
import { decode } from '../../base/encoding/cbor.ts'
import { FrameReader, frameOf, isUnshared, type Parts, sizeOf } from '../../base/encoding/frames.ts'
import { IncomingPiece, OutgoingPiece, type PartMessage, parsePart, RECEIVED } from './piece-parts.ts'
import { SendWindow } from './send-window.ts'
import type { Wire } from './wire.ts'

/**
 * The session with a slow peer is closed when its queue would exceed this size. After the peer reconnects, anti-entropy resends
 * the data that the peer missed.
 */
export const MAX_QUEUED_BYTES = 64 * 1024 * 1024
/** The message with the most items is a full digest, which has about 11,400. */
const MAX_MESSAGE_ITEMS = 32_768

/**
 * Encodes a message. Frames are cached, so a message for many neighbours is encoded once.
 * Throws Refusal `Malformed` or `Oversize`.
 */
const frameOfMessage = memoize((message: Message): Parts => [frameOf(message, MAX_MESSAGE_BYTES)])

interface Queued {
  frame: readonly Uint8Array[]
  length: number
}

/**
 * The sending half of a session. Messages are sent in order, and pieces are sent only while no other message is waiting. The
 * queue outlives any single wire and never exceeds MAX_QUEUED_BYTES.
 */
export class Outbound {
  readonly #overflow: (reason: string) => void
  #wire: Wire | undefined
  #isWritable = false
  #isEnded = false
  #queue: Queued[] = []
  #pieces: OutgoingPiece[] = []
  #queuedBytes = 0
  #window = new SendWindow()
  /** Pieces whose last bytes were written while the wire's send buffer was full. */
  #draining: OutgoingPiece[] = []

  constructor(overflow: (reason: string) => void) {
    this.#overflow = overflow
  }

  get attached(): boolean {
    return this.#wire !== undefined
  }

  /** Starts sending the queue on this wire. `lost` is called when the wire closes. Messages in flight at that time may be lost. */
  attach(wire: Wire, lost: (reason: string) => void): void {
    this.#wire = wire
    this.#isWritable = true
    this.#window = new SendWindow()
    this.#pieces[0]?.restart()
    wire.listen({
      data: () => wire.abort('received unexpected data on the outbound wire of a session'),
      drained: () => {
        this.#isWritable = true
        this.#pump()
      },
      closed: (reason) => {
        if (this.#wire !== wire) return
        this.#wire = undefined
        this.#releaseDrained()
        lost(reason)
      }
    })
    this.#pump()
  }

  send(message: Message): void {
    if (message.kind === 'piece') void this.sendPiece(message)
    else this.#enqueue(frameOfMessage(message))
  }

  /**
   * Resolves when the last part has been sent or the session has closed. The caller must not use the bytes afterwards, because
   * their buffer is freed unless it is shared.
   */
  sendPiece(message: MessageOf<'piece'>): Promise<void> {
    const { byteLength } = message.bytes
    if (this.#isEnded || !this.#hasRoom(byteLength)) return Promise.resolve()
    this.#queuedBytes += byteLength
    return new Promise((resolve) => {
      this.#pieces.push(new OutgoingPiece(message, resolve))
      this.#pump()
    })
  }

  /** Acknowledges a part of a piece that the remote end has sent. */
  confirmPart(): void {
    this.#enqueue([RECEIVED])
  }

  /** Called when the remote end acknowledges a part. */
  onReceived(): void {
    this.#window.onReceived(this.#wire?.roundTripMs?.())
    this.#pump()
  }

  end(reason: string, abrupt: boolean): void {
    const wire = this.#wire
    const pieces = this.#pieces
    this.#wire = undefined
    this.#isEnded = true
    this.#queue = []
    this.#pieces = []
    this.#queuedBytes = 0
    for (const piece of pieces) piece.ended()
    this.#releaseDrained()
    if (wire === undefined) return
    if (abrupt) wire.abort(reason)
    else void wire.close()
  }

  #hasRoom(length: number): boolean {
    if (this.#queuedBytes + length <= MAX_QUEUED_BYTES) return true
    this.#overflow(`the peer is reading too slowly, and ${this.#queuedBytes} bytes are waiting to be sent to it`)
    return false
  }

  #enqueue(frame: Parts): void {
    const length = sizeOf(frame)
    if (!this.#hasRoom(length)) return
    this.#queue.push({ frame, length })
    this.#queuedBytes += length
    this.#pump()
  }

  #pump(): void {
    if (this.#isWritable) this.#releaseDrained()
    while (this.#isWritable && this.#wire?.open) {
      const next = this.#queue.shift()
      if (next === undefined) {
        if (!this.#sendPart()) return
        continue
      }
      this.#queuedBytes -= next.length
      this.#write(next.frame)
    }
  }

  /** Writes all chunks of a frame to the same wire. */
  #write(frame: readonly Uint8Array[]): void {
    const wire = this.#wire
    for (const bytes of frame) if (wire?.open) this.#isWritable = wire.send(bytes)
  }

  /** Sends a part of the next piece. Returns false if there is no piece to send, or if the piece has to wait. */
  #sendPart(): boolean {
    const piece = this.#pieces[0]
    if (piece === undefined) return false
    const frame = piece.next(this.#window)
    if (frame === undefined) return false
    if (piece.isSent && isUnshared(piece.message.bytes)) this.#wire?.spend?.(piece.message.bytes)
    this.#write(frame)
    if (!piece.isSent) return true
    this.#pieces.shift()
    this.#queuedBytes -= piece.message.bytes.byteLength
    if (this.#isWritable) piece.ended()
    else this.#draining.push(piece)
    return true
  }

  #releaseDrained(): void {
    const draining = this.#draining
    this.#draining = []
    for (const piece of draining) piece.ended()
  }
}

export interface MessageHandlers {
  /** The wire is paused until the returned promise settles. */
  receive(message: Message): void | Promise<void>
  /** Called when a part of a piece or an acknowledgement of a part arrives. */
  part(message: PartMessage): void
  /** Called when the remote end sends a malformed message. Nothing after that message is read. */
  broken(reason: string): void
  closed?(): void
}

/**
 * The receiving half of a session. It reads the messages from a wire one by one. The session does not end when the wire closes,
 * because the peer may open a new wire on another connection.
 */
export class Inbound {
  readonly #wire: Wire
  readonly #handlers: MessageHandlers
  readonly #reader: FrameReader
  readonly #piece = new IncomingPiece()
  readonly #chunks: Uint8Array[] = []
  #busy = false
  #ended = false
  #isClosed = false

  constructor(wire: Wire, handlers: MessageHandlers) {
    this.#wire = wire
    this.#handlers = handlers
    this.#reader = new FrameReader(MAX_MESSAGE_BYTES, (chunk) => wire.release?.(chunk))
    wire.listen({
      data: (chunk) => {
        this.#chunks.push(chunk)
        if (!this.#busy && !this.#ended) void this.#drain()
      },
      closed: () => {
        this.#isClosed = true
        handlers.closed?.()
      }
    })
  }

  async #drain(): Promise<void> {
    this.#busy = true
    for (const message of this.#messages()) {
      const done = this.#handlers.receive(message)
      if (done === undefined) continue
      this.#wire.pause()
      await done
    }
    this.#busy = false
    if (!this.#isClosed && !this.#ended) this.#wire.resume()
  }

  *#messages(): Generator<Message, void, undefined> {
    for (let chunk = this.#chunks.shift(); chunk !== undefined; chunk = this.#chunks.shift()) {
      const payloads = this.#reader.read(chunk)
      for (;;) {
        let message: Message | undefined
        try {
          const next = payloads.next()
          if (next.done) break
          message = this.#receive(decode(next.value, MAX_MESSAGE_ITEMS))
        } catch (error) {
          this.#ended = true
          this.#chunks.length = 0
          this.#handlers.broken((error as Error).message)
          return
        }
        if (message !== undefined) yield message
      }
    }
  }

  /** Parses a decoded frame. Returns undefined for acknowledgements and for parts that do not complete a piece. */
  #receive(value: unknown): Message | undefined {
    const part = parsePart(value)
    if (part === undefined) return parsedMessage(value)
    this.#handlers.part(part)
    if (part.kind === 'received') return undefined
    this.#wire.widen?.()
    return this.#piece.add(part)
  }
}

/** @throws Refusal Malformed */
export const decodeMessage = (payload: Uint8Array): Message => parsedMessage(decode(payload, MAX_MESSAGE_ITEMS))

const parsedMessage = (value: unknown): Message => validated(messageSchema, value, 'message')
