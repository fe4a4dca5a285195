/** Length-prefixed frames. Each frame is a four-byte big-endian length followed by that many bytes. */
import { Buffer } from 'node:buffer'
import { Refusal } from '../../../src/errors.ts'
import { encodeToScratch } from './cbor.ts'
import type { Encoded } from './encoded-value.ts'

export const PREFIX_BYTES = 4
/** Chunks of at least this size are kept separate rather than copied. */
const JOINED_BYTES = 16 * 1024
/** The initial byte of a CBOR byte string with a four-byte length. */
const BYTES_OF_LENGTH = 0x5a
const LENGTH_BYTES = 5
const NOTHING = new Uint8Array()

const unshared = new WeakSet<ArrayBufferLike>()

/**
 * Returns whether these bytes have their underlying buffer to themselves. If so, the buffer can be freed or transferred to
 * another thread.
 */
export const isUnshared = (bytes: Uint8Array): boolean => unshared.has(bytes.buffer)

/** Records that these bytes have their underlying buffer to themselves. */
export function asUnshared(bytes: Uint8Array): Uint8Array {
  unshared.add(bytes.buffer)
  return bytes
}

/** Concatenates the parts into a new, unshared buffer. */
export function joined(parts: readonly Uint8Array[]): Uint8Array {
  const whole = new Uint8Array(parts.reduce((sum, { byteLength }) => sum + byteLength, 0))
  let at = 0
  for (const part of parts) {
    whole.set(part, at)
    at += part.byteLength
  }
  return asUnshared(whole)
}

/** A frame as a list of buffers that are written in order. */
export type Parts = readonly [Uint8Array, ...Uint8Array[]]

/** Encodes a value as one frame. @throws Refusal `Oversize` if it exceeds `limit`, or `Malformed` if it is not a plain value */
export function frameOf(value: unknown, limit: number): Uint8Array {
  return frame(encodeToScratch(value), limit)
}

/** Like `frameOf`, but returns the frame in two parts, so that the large `bytes` field is not copied. */
export function frameAround(value: { bytes: Uint8Array }, limit: number): [head: Uint8Array, bytes: Uint8Array] {
  const { bytes, ...others } = value
  const before = encodeToScratch({ ...others, bytes: NOTHING })
  // The last byte encodes the empty placeholder. Replace it with a header that holds the real length in four bytes.
  const payload = before.byteLength - 1 + LENGTH_BYTES + bytes.byteLength
  if (payload > limit) throw oversize(payload, limit)
  const head = Buffer.allocUnsafe(PREFIX_BYTES + before.byteLength - 1 + LENGTH_BYTES)
  head.set(before, PREFIX_BYTES)
  head.writeUInt32BE(payload, 0)
  head[head.byteLength - LENGTH_BYTES] = BYTES_OF_LENGTH
  head.writeUInt32BE(bytes.byteLength, head.byteLength - LENGTH_BYTES + 1)
  return [head, bytes]
}

export function frame(payload: Uint8Array, limit: number): Uint8Array {
  if (payload.byteLength > limit) throw oversize(payload.byteLength, limit)
  const bytes = Buffer.allocUnsafe(PREFIX_BYTES + payload.byteLength)
  bytes.writeUInt32BE(payload.byteLength, 0)
  bytes.set(payload, PREFIX_BYTES)
  return bytes
}

/** Builds a frame from an array of fields followed by an encoded value. A large value is not copied. Throws like `frameOf`. */
export function frameWith(fields: readonly unknown[], { bytes: value }: Encoded, limit: number): Parts {
  const encoded = encodeToScratch(fields)
  const before = encoded.byteLength
  const length = before + value.byteLength
  if (length > limit) throw oversize(length, limit)
  const isApart = value.byteLength >= JOINED_BYTES
  const bytes = Buffer.allocUnsafe(PREFIX_BYTES + (isApart ? before : length))
  bytes[0] = length >>> 24
  bytes[1] = length >>> 16
  bytes[2] = length >>> 8
  bytes[3] = length
  bytes.set(encoded, PREFIX_BYTES)
  if (isApart) return [bytes, value]
  bytes.set(value, PREFIX_BYTES + before)
  return [bytes]
}

export const sizeOf = (parts: Parts): number =>
  parts.length === 1 ? parts[0].byteLength : parts.reduce((sum, { byteLength }) => sum + byteLength, 0)

/**
 * Splits a stream of chunks into frames. It buffers at most `limit` bytes plus one chunk, and never allocates memory based on a
 * length prefix alone.
 */
export class FrameReader {
  readonly #limit: number
  readonly #release: ((chunk: Uint8Array) => void) | undefined
  /** The last chunk, and the position up to which it was read. */
  #chunk: Uint8Array = NOTHING
  #at = 0
  /** The frame that the last chunk completed. */
  #whole: Uint8Array | undefined
  #chunks: Uint8Array[] = []
  #held = 0

  /** @param release called with each chunk that is no longer needed because its contents were copied */
  constructor(limit: number, release?: (chunk: Uint8Array) => void) {
    this.#limit = limit
    this.#release = release
  }

  /** The number of buffered bytes that belong to an incomplete frame. */
  get held(): number {
    return this.#held
  }

  /** Yields the frames that `chunk` completes. @throws Refusal `Oversize` as soon as a length prefix exceeds the limit */
  *read(chunk: Uint8Array): Generator<Uint8Array, void, undefined> {
    this.push(chunk)
    for (let payload = this.next(); payload !== undefined; payload = this.next()) yield payload
  }

  /** Adds a chunk without creating an iterator. Call `next` until it returns undefined before pushing another chunk. */
  push(chunk: Uint8Array): void {
    this.#chunk = chunk
    this.#at = 0
    if (this.#held === 0) return
    this.#keep(chunk)
    const wanted = this.#wanted()
    if (wanted === undefined || this.#held < wanted) {
      this.#chunk = NOTHING
      return
    }
    this.#at = chunk.byteLength - (this.#held - wanted)
    const whole = Buffer.concat(this.#chunks, wanted)
    // Keep the last chunk, because the next frame may begin in it.
    if (this.#release !== undefined) for (const copied of this.#chunks.slice(0, -1)) this.#release(copied)
    this.#chunks = []
    this.#held = 0
    if (whole.buffer.byteLength === wanted) unshared.add(whole.buffer)
    this.#whole = whole.subarray(PREFIX_BYTES)
  }

  /** Returns the next complete frame, or undefined if there is none. @throws Refusal `Oversize` */
  next(): Uint8Array | undefined {
    const whole = this.#whole
    if (whole !== undefined) {
      this.#whole = undefined
      return whole
    }
    const chunk = this.#chunk
    const begin = this.#at + PREFIX_BYTES
    if (begin <= chunk.byteLength) {
      const end = begin + this.#announced(chunk, this.#at)
      if (end <= chunk.byteLength) {
        this.#at = end
        return chunk.subarray(begin, end)
      }
    }
    if (this.#at < chunk.byteLength) {
      const rest = chunk.subarray(this.#at)
      this.#chunks = [rest]
      this.#held = rest.byteLength
    }
    this.#chunk = NOTHING
    this.#at = 0
    return undefined
  }

  /** Buffers a chunk. Small chunks are merged, so that a frame that arrives byte by byte does not cost one object per byte. */
  #keep(chunk: Uint8Array): void {
    this.#held += chunk.byteLength
    let last = chunk
    for (
      let before = this.#chunks.at(-1);
      before !== undefined && before.byteLength <= last.byteLength && last.byteLength < JOINED_BYTES;
      before = this.#chunks.at(-1)
    ) {
      this.#chunks.pop()
      last = Buffer.concat([before, last])
    }
    this.#chunks.push(last)
  }

  /** Returns the total size of the first buffered frame, or undefined if its length prefix is still incomplete. */
  #wanted(): number | undefined {
    if (this.#held < PREFIX_BYTES) return undefined
    const first = this.#chunks[0]!
    if (first.byteLength < PREFIX_BYTES) {
      this.#chunks = [Buffer.concat(this.#chunks, this.#held)]
      return PREFIX_BYTES + this.#announced(this.#chunks[0]!)
    }
    return PREFIX_BYTES + this.#announced(first)
  }

  #announced(bytes: Uint8Array, at = 0): number {
    const length = ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0
    if (length > this.#limit) throw oversize(length, this.#limit)
    return length
  }
}

export function oversize(length: number, limit: number): Refusal {
  return new Refusal('Oversize', `a frame of ${length} bytes is too large; at most ${limit} are allowed`)
}
