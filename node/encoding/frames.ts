/** Length-prefixed frames (SPEC N4): four bytes, big endian, then that many bytes. */
import { Refusal } from '../../src/errors.ts'
import { encodeFields } from './call-fields.ts'
import { encodeToScratch } from './cbor.ts'
import type { Encoded } from './encoded-value.ts'

export const PREFIX_BYTES = 4
/** Chunks of this size are not copied. */
const JOINED_BYTES = 16 * 1024
/** CBOR's initial byte of a byte string whose length follows in four bytes. */
const BYTES_OF_LENGTH = 0x5a
const LENGTH_BYTES = 5
const NOTHING = new Uint8Array()

const unshared = new WeakSet<ArrayBufferLike>()

/** Whether these bytes have a buffer of their own, which may be freed, or transferred to another thread. */
export const isUnshared = (bytes: Uint8Array): boolean => unshared.has(bytes.buffer)

/** Notes that nothing else uses the buffer of these bytes. */
export function asUnshared(bytes: Uint8Array): Uint8Array {
  unshared.add(bytes.buffer)
  return bytes
}

/** The parts of something in a buffer of its own. */
export function joined(parts: readonly Uint8Array[]): Uint8Array {
  const whole = new Uint8Array(parts.reduce((sum, { byteLength }) => sum + byteLength, 0))
  let at = 0
  for (const part of parts) {
    whole.set(part, at)
    at += part.byteLength
  }
  return asUnshared(whole)
}

/** A frame, or its parts, to be written one after the other. */
export type Parts = readonly [Uint8Array, ...Uint8Array[]]

/** A value as one frame. Throws Refusal `Oversize` above `limit` and `Malformed` for what is no plain value. */
export function frameOf(value: unknown, limit: number): Uint8Array {
  return frame(encodeToScratch(value), limit)
}

/** The same bytes as `frameOf`, in two parts: those of the large last field `bytes` are not copied. */
export function frameAround(value: { bytes: Uint8Array }, limit: number): [head: Uint8Array, bytes: Uint8Array] {
  const { bytes, ...others } = value
  const before = encodeToScratch({ ...others, bytes: NOTHING })
  // The last byte is the length of no bytes. It is replaced by the real length, in four bytes.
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

/** A frame of an array of fields and an encoded value, which is not copied if it is large. Throws as `frameOf` does. */
export function frameWith(fields: readonly unknown[], { bytes: value }: Encoded, limit: number): Parts {
  const encoded = encodeFields(fields) ?? encodeToScratch(fields)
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

/** Cuts a stream of chunks into frames. It buffers at most `limit` and one chunk, and allocates nothing for a length that is only announced. */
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

  /** @param release is called with chunks that were copied */
  constructor(limit: number, release?: (chunk: Uint8Array) => void) {
    this.#limit = limit
    this.#release = release
  }

  /** Bytes of a frame that is not complete yet. */
  get held(): number {
    return this.#held
  }

  /** Yields the frames that `chunk` completes. Throws Refusal `Oversize` as soon as a prefix announces too much. */
  *read(chunk: Uint8Array): Generator<Uint8Array, void, undefined> {
    this.push(chunk)
    for (let payload = this.next(); payload !== undefined; payload = this.next()) yield payload
  }

  /** The same without an iterator: `next` is to be called until it answers undefined, before the next chunk. */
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
    // The next frame may begin in the last chunk.
    if (this.#release !== undefined) for (const copied of this.#chunks.slice(0, -1)) this.#release(copied)
    this.#chunks = []
    this.#held = 0
    if (whole.buffer.byteLength === wanted) unshared.add(whole.buffer)
    this.#whole = whole.subarray(PREFIX_BYTES)
  }

  /** Throws Refusal `Oversize`. */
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

  /** Small chunks are joined: a frame that arrives byte by byte must not cost an object per byte. */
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

  /** Bytes needed before the first frame is complete; undefined while even its prefix is not. */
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
  return new Refusal('Oversize', `a frame of ${length} bytes; at most ${limit} are allowed`)
}
