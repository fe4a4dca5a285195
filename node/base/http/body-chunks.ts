/**
 * Splits an HTTP body into pieces that fit into calls (SPEC Y9). Small chunks are combined into one piece, but a chunk waits
 * only briefly for further chunks.
 */
import { allowedBytes, MAX_PIECE_BYTES, MIN_PIECE_BYTES, WaitingBytes } from './body-memory.ts'
import type { Body, Headers } from './message.ts'

export interface BodyChunk {
  body: Uint8Array
  /** Whether more chunks follow. */
  more: boolean
  /** The trailers, which only the last chunk can have. */
  trailers?: Headers
}

/** A piece waits up to 5 ms for each additional chunk. The total wait is limited to 50 ms, because a source may never pause. */
const CHUNK_WAIT_MS = 5
const MAX_WAIT_MS = 50
/**
 * A piece is sized so that the reader can consume it within this time. The reader's speed is estimated from the previous piece.
 * Without this limit, a slow reader could take so long over a large piece that it would be mistaken for a disconnected client.
 */
const READER_MS = 1_000

export const EMPTY_BODY: BodyChunk = { body: new Uint8Array(), more: false }

/**
 * Reads a body one piece at a time, sizing each piece to the reader's speed and the process's memory budget. Buffered bytes
 * count against that budget until the body ends or is cancelled.
 */
export class BodyChunks {
  readonly #body: Body | null
  #reading: Promise<Uint8Array | null> | null = null
  /** Bytes that were read but did not fit into the previous piece. */
  #rest: Uint8Array | null = null
  /** How many bytes of the declared length have not been read yet. */
  #expected: number
  /** Accounts for the current piece and any leftover bytes until the reader asks for the next piece. */
  readonly #waiting = new WaitingBytes()
  #isCancelled = false
  /** The length of the previous piece and the time at which the reader received it. */
  #last = { bytes: Number.POSITIVE_INFINITY, at: 0 }

  constructor(body: Body | null) {
    this.#body = body
    this.#expected = body?.length ?? Number.POSITIVE_INFINITY
  }

  /** Returns the next piece. The piece is empty if no data arrives within `timeoutMs`. @param most The maximum length of the piece. */
  async next(timeoutMs: number, most = MAX_PIECE_BYTES): Promise<BodyChunk> {
    if (this.#body === null) return EMPTY_BODY
    const { bytes, at } = this.#last
    const taken = Math.floor((bytes * READER_MS) / (Date.now() - at + 1))
    try {
      const piece = await this.#collect(timeoutMs, Math.min(most, Math.max(taken, MIN_PIECE_BYTES)))
      this.#last = { bytes: piece.body.length, at: Date.now() }
      if (!piece.more) this.#count(0)
      return piece
    } catch (error) {
      this.cancel(error as Error)
      throw error
    }
  }

  async #collect(timeoutMs: number, most: number): Promise<BodyChunk> {
    const chunks: Uint8Array[] = []
    let size = 0
    let end = 0
    this.#count(0)
    for (;;) {
      const room = Math.min(most, allowedBytes()) - size
      if (room <= 0 || (size > 0 && performance.now() >= end)) break
      const read = await this.#next(size === 0 ? timeoutMs : CHUNK_WAIT_MS)
      if (read === undefined) break
      if (read === null) return this.#end(chunks, size)
      // An empty read means that the source has timed out, so return an empty piece instead of waiting again.
      if (read.length === 0 && size === 0) break
      if (end === 0) end = performance.now() + MAX_WAIT_MS
      const part = read.subarray(0, room)
      if (part.length < read.length) this.#rest = read.subarray(part.length)
      chunks.push(part)
      size += part.length
      this.#count(size)
      this.#expected -= part.length
      if (this.#expected <= 0) return this.#end(chunks, size)
    }
    return { body: joined(chunks, size), more: true }
  }

  #count(taken: number): void {
    this.#waiting.count = this.#isCancelled ? 0 : taken + (this.#rest?.length ?? 0)
  }

  #end(chunks: Uint8Array[], size: number): BodyChunk {
    const { trailers } = this.#body!
    return { body: joined(chunks, size), more: false, ...(trailers === undefined ? {} : { trailers }) }
  }

  /** Reads the next chunk. Returns null at the end of the body, or undefined on a timeout. */
  #next(timeoutMs: number): Uint8Array | null | Promise<Uint8Array | null | undefined> {
    const rest = this.#rest
    this.#rest = null
    if (rest !== null) return rest
    if (this.#reading === null) {
      const read = this.#body!.read()
      if (!(read instanceof Promise)) return read
      this.#reading = read
    }
    const reading = this.#reading
    return withTimeout(reading, timeoutMs).then((read) => {
      if (read !== undefined) this.#reading = null
      return read
    })
  }

  cancel(reason: Error): void {
    // A failure of the source is reported by the reader of the body.
    this.#reading?.catch(() => undefined)
    this.#isCancelled = true
    this.#rest = null
    this.#count(0)
    this.#body?.cancel(reason)
  }
}

const joined = (chunks: Uint8Array[], size: number): Uint8Array =>
  chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks, size)

/** Resolves with the promise's value, or with undefined on a timeout. */
function withTimeout<T>(promise: Promise<T>, ms: number): Promise<T | undefined> {
  if (!Number.isFinite(ms)) return promise
  return new Promise((resolve, reject) => {
    const timer = setTimeout(resolve, ms, undefined)
    const settle =
      <V>(then: (value: V) => void) =>
      (value: V): void => {
        clearTimeout(timer)
        then(value)
      }
    promise.then(settle(resolve), settle(reject))
  })
}

/** A request body that arrives in pieces. Each write resolves only when the service has read its piece, which provides backpressure. */
export class WrittenBody implements Body {
  length: number | undefined
  trailers: Headers | undefined
  readonly #pieces: { bytes: Uint8Array; taken: (isTaken: boolean) => void }[] = []
  #reader: PromiseWithResolvers<Uint8Array | null> | null = null
  #isEnded = false
  #failure: Error | null = null

  /** Queues a piece. Resolves with whether the service is still reading the body. */
  write({ body, more, trailers }: BodyChunk): Promise<boolean> {
    if (this.#failure !== null) return Promise.resolve(false)
    return new Promise((resolve) => {
      if (body.length > 0) this.#pieces.push({ bytes: body, taken: resolve })
      else resolve(true)
      if (!more) {
        this.#isEnded = true
        this.trailers = trailers
      }
      this.#serve()
    })
  }

  read(): Uint8Array | null | Promise<Uint8Array | null> {
    const reader = Promise.withResolvers<Uint8Array | null>()
    this.#reader = reader
    this.#serve()
    return reader.promise
  }

  #serve(): void {
    const reader = this.#reader
    if (reader === null) return
    const piece = this.#pieces.shift()
    if (piece === undefined && !this.#isEnded && this.#failure === null) return
    this.#reader = null
    if (this.#failure !== null) return reader.reject(this.#failure)
    piece?.taken(true)
    reader.resolve(piece?.bytes ?? null)
  }

  /** Fails the reader and releases all pending writers. */
  cancel(reason: Error): void {
    this.#failure ??= reason
    for (const { taken } of this.#pieces.splice(0)) taken(false)
    this.#serve()
  }
}
