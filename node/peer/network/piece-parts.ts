/**
 * Splits bundle pieces into parts for sending, and reassembles them. Sending a piece can take seconds on a slow link,
 * so other messages must be allowed through between its parts. The receiver acknowledges each part.
 */

import { z } from 'zod'
import { Refusal } from '../../../src/errors.ts'
import { hashSchema } from '../../../src/names.ts'
import { MAX_MESSAGE_BYTES, type MessageOf, pieceIndex } from '../../../src/overlay/protocol/messages.ts'
import { MAX_PIECE_BYTES } from '../../../src/upgrade/manifest.ts'
import { validated } from '../../../src/validation.ts'
import { frameAround, frameOf, isUnshared, joined } from '../../base/encoding/frames.ts'
import type { SendWindow } from './send-window.ts'

type Piece = MessageOf<'piece'>

const bytes = z.custom<Uint8Array>((value) => value instanceof Uint8Array && value.byteLength > 0, 'bytes')

const partSchema = z.discriminatedUnion('kind', [
  z.strictObject({
    kind: z.literal('part'),
    /** Identifies the piece. Only the first part has this field. */
    piece: z.tuple([hashSchema, pieceIndex]).optional(),
    /** How many bytes of the piece are still to come in later parts. */
    left: z.int().min(0).max(MAX_PIECE_BYTES),
    bytes
  }),
  /** Acknowledges the oldest unacknowledged part. */
  z.strictObject({ kind: z.literal('received') })
])
export type PartMessage = z.infer<typeof partSchema>
export type Part = Extract<PartMessage, { kind: 'part' }>

/** Validates a part or an acknowledgement. Returns undefined for any other message. @throws Refusal Malformed */
export function parsePart(value: unknown): PartMessage | undefined {
  const kind = (value as { kind?: unknown } | null)?.kind
  return kind === 'part' || kind === 'received' ? validated(partSchema, value, 'message') : undefined
}

export const RECEIVED = frameOf({ kind: 'received' }, MAX_MESSAGE_BYTES)

/** A piece that is being sent. */
export class OutgoingPiece {
  readonly message: Piece
  /** Called once, when the piece has been sent completely or abandoned. */
  readonly ended: () => void
  #at = 0

  constructor(message: Piece, ended: () => void) {
    this.message = message
    this.ended = ended
  }

  get isSent(): boolean {
    return this.#at >= this.message.bytes.byteLength
  }

  /** Returns the frame of the next part, or undefined if the send window is full. */
  next(window: SendWindow): readonly Uint8Array[] | undefined {
    const { room } = window
    if (room === 0) return undefined
    const { bundle, index, bytes: all } = this.message
    const part = all.subarray(this.#at, this.#at + room)
    const piece: Part['piece'] = this.#at === 0 ? [bundle, index] : undefined
    this.#at += part.byteLength
    window.onSent(part.byteLength)
    const next: Part = { kind: 'part', ...(piece && { piece }), left: all.byteLength - this.#at, bytes: part }
    return frameAround(next, MAX_MESSAGE_BYTES)
  }

  /** Rewinds to the first part, so that the piece can be resent on a new wire. */
  restart(): void {
    this.#at = 0
  }
}

/** Joins the parts that arrive on one wire. */
export class IncomingPiece {
  #piece: Part['piece']
  #parts: Uint8Array[] = []
  #left = 0

  /** Adds a part. Returns the complete piece if this was its last part. @throws Refusal Malformed */
  add(part: Part): Piece | undefined {
    const isFirst = part.piece !== undefined
    const isNext = isFirst ? this.#left === 0 : this.#left === part.left + part.bytes.byteLength
    if (!isNext || part.bytes.byteLength + part.left > MAX_PIECE_BYTES)
      throw new Refusal('Malformed', 'malformed message: a part of a piece does not follow the previous part')
    if (isFirst) this.#piece = part.piece
    this.#left = part.left
    this.#parts.push(part.bytes)
    if (part.left > 0) return undefined
    const parts = this.#parts
    this.#parts = []
    const [bundle, index] = this.#piece!
    if (parts.length === 1) return { kind: 'piece', bundle, index, bytes: parts[0]! }
    const bytes = joined(parts)
    // Free the parts now to avoid frequent garbage collections.
    for (const { buffer } of parts.filter(isUnshared)) (buffer as ArrayBuffer).transfer(0)
    return { kind: 'piece', bundle, index, bytes }
  }
}
