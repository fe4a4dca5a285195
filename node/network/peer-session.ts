/**
 * The session with one peer (SPEC N6): a long-lived wire in each direction, with length-prefixed CBOR messages. The sending end
 * has a bounded queue, in which pieces wait for all other messages; the receiving end validates, and reads no faster than its
 * consumer.
 */

import { MAX_MESSAGE_BYTES, type Message, type MessageOf, messageSchema } from '../../src/overlay/protocol/messages.ts'
import { validated } from '../../src/validation.ts'
import { decode } from '../encoding/cbor.ts'
import { FrameReader, frameAround, frameOf, isUnshared } from '../encoding/frames.ts'
import { inVersion, OVERLAY_VERSIONS, type OverlayVersion, sendsWholePieces } from './earlier-releases.ts'
import { IncomingPiece, OutgoingPiece, type PartMessage, partOf, RECEIVED } from './piece-parts.ts'
import { SendWindow } from './send-window.ts'
import type { Wire } from './wire.ts'

/** Above this the session with a slow peer ends. After it reconnects, anti-entropy sends what it lacks. */
export const MAX_QUEUED_BYTES = 64 * 1024 * 1024
const frames = new WeakMap<Message, [Uint8Array]>()

/** A message for many neighbours is encoded once, and a piece is not copied. Throws Refusal `Malformed` or `Oversize`. */
function frameOfMessage(message: Message): Uint8Array[] {
  if (message.kind === 'piece') return frameAround(message, MAX_MESSAGE_BYTES)
  let frame = frames.get(message)
  if (frame === undefined) {
    frame = [frameOf(message, MAX_MESSAGE_BYTES)]
    frames.set(message, frame)
  }
  return frame
}

interface Queued {
  /** Undefined for one of the session itself. */
  message: Message | undefined
  frame: readonly Uint8Array[]
  length: number
}

const lengthOf = (frame: readonly Uint8Array[]): number => frame.reduce((sum, one) => sum + one.byteLength, 0)

export class Outbound {
  readonly #overflow: (reason: string) => void
  #wire: Wire | undefined
  #version: OverlayVersion = OVERLAY_VERSIONS[0]!
  #isWritable = false
  #isEnded = false
  #queue: Queued[] = []
  #pieces: OutgoingPiece[] = []
  #queuedBytes = 0
  #window = new SendWindow()
  /** Pieces whose last bytes were written while the wire was full. */
  #draining: OutgoingPiece[] = []

  constructor(overflow: (reason: string) => void) {
    this.#overflow = overflow
  }

  get attached(): boolean {
    return this.#wire !== undefined
  }

  /** Sends the queue on this wire. When the wire ends, `lost` is called, and messages on it may be lost. */
  attach(wire: Wire, version: OverlayVersion, lost: (reason: string) => void): void {
    this.#wire = wire
    this.#version = version
    this.#isWritable = true
    this.#window = new SendWindow()
    this.#pieces[0]?.restart()
    wire.listen({
      data: () => wire.abort('data on the sending wire of a session'),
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
    else this.#enqueue(message, frameOfMessage(message))
  }

  /**
   * Resolves when the last part has been sent, or the session has ended. Bytes that have a buffer of their own are freed then: the caller
   * must not use them afterwards.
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

  /** A part of a piece has arrived from the other end. */
  confirmPart(): void {
    this.#enqueue(undefined, [RECEIVED])
  }

  /** The other end has confirmed a part. */
  onReceived(): void {
    this.#window.onReceived()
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
    this.#overflow(`it reads too slowly: ${this.#queuedBytes} bytes wait for it`)
    return false
  }

  #enqueue(message: Message | undefined, frame: readonly Uint8Array[]): void {
    const length = lengthOf(frame)
    if (!this.#hasRoom(length)) return
    this.#queue.push({ message, frame, length })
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
      const { message, frame, length } = next
      this.#queuedBytes -= length
      const converted = message && inVersion(message, this.#version)
      if (message !== undefined && converted === undefined) continue
      this.#write(converted === undefined || converted === message ? frame : frameOfMessage(converted))
    }
  }

  /** All parts of a frame go on one wire. */
  #write(frame: readonly Uint8Array[]): void {
    const wire = this.#wire
    for (const bytes of frame) if (wire?.open) this.#isWritable = wire.send(bytes)
  }

  /** Sends a part of the next piece. Returns false if there is none, or it has to wait. */
  #sendPart(): boolean {
    const piece = this.#pieces[0]
    if (piece === undefined) return false
    const isWhole = sendsWholePieces(this.#version)
    const frame = isWhole ? frameOfMessage(piece.message) : piece.next(this.#window)
    if (frame === undefined) return false
    if (!isWhole && piece.isSent && isUnshared(piece.message.bytes)) this.#wire?.spend?.(piece.message.bytes)
    this.#write(frame)
    if (!isWhole && !piece.isSent) return true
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
  /** A part of a piece has arrived, or the other end has confirmed one. */
  part(kind: PartMessage['kind']): void
  /** The other end sent a malformed message; nothing after it is read. */
  broken(reason: string): void
  closed(reason: string): void
}

/** Reads the messages of a wire one by one. */
export class Inbound {
  readonly #wire: Wire
  readonly #handlers: MessageHandlers
  readonly #reader: FrameReader
  readonly #piece = new IncomingPiece()
  readonly #chunks: Uint8Array[] = []
  #busy = false
  #ended = false
  #closed: string | undefined

  constructor(wire: Wire, handlers: MessageHandlers) {
    this.#wire = wire
    this.#handlers = handlers
    this.#reader = new FrameReader(MAX_MESSAGE_BYTES, (chunk) => wire.release?.(chunk))
    wire.listen({
      data: (chunk) => {
        this.#chunks.push(chunk)
        if (!this.#busy && !this.#ended) void this.#drain()
      },
      closed: (reason) => {
        this.#closed = reason
        if (!this.#busy) handlers.closed(reason)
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
    if (this.#closed !== undefined) this.#handlers.closed(this.#closed)
    else if (!this.#ended) this.#wire.resume()
  }

  *#messages(): Generator<Message, void, undefined> {
    for (let chunk = this.#chunks.shift(); chunk !== undefined; chunk = this.#chunks.shift()) {
      const payloads = this.#reader.read(chunk)
      for (;;) {
        let message: Message | undefined
        try {
          const next = payloads.next()
          if (next.done) break
          message = this.#receive(decode(next.value))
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

  /** Undefined for what concerns the session only. */
  #receive(value: unknown): Message | undefined {
    const part = partOf(value)
    if (part === undefined) return parsedMessage(value)
    this.#handlers.part(part.kind)
    return part.kind === 'part' ? this.#piece.add(part) : undefined
  }
}

/** @throws Refusal Malformed */
export const messageOf = (payload: Uint8Array): Message => parsedMessage(decode(payload))

const parsedMessage = (value: unknown): Message => validated(messageSchema, value, 'message')
