/** A body that arrives on a connection after its head, in bounded memory (SPEC Y9). */
import type { Readable } from 'node:stream'
import { allowedBytes, WaitingBytes } from './body-memory.ts'
import type { Body, Headers } from './message.ts'

export class StreamedBody implements Body {
  readonly length: number | undefined
  trailers: Headers | undefined
  readonly #socket: Readable
  readonly #onCancel: () => void
  readonly #pieces: Uint8Array[] = []
  readonly #waiting = new WaitingBytes()
  #isOver = false
  #failure: Error | null = null
  #reader: (() => void) | null = null

  /** @param onCancel the reader needs no more, and the body is not over */
  constructor(socket: Readable, length: number | undefined, onCancel: () => void) {
    this.#socket = socket
    this.length = length
    this.#onCancel = onCancel
  }

  /** @param piece is not used again by the caller */
  push(piece: Uint8Array): void {
    // The reader has cancelled it.
    if (this.#isOver) return
    this.#pieces.push(piece)
    this.#waiting.count += piece.length
    if (this.#waiting.count >= allowedBytes()) this.#socket.pause()
    this.#wake()
  }
  end(trailers: Headers): void {
    this.#isOver = true
    // The connection may be used for the next message before this body is read.
    this.#socket.resume()
    if (trailers.length > 0) this.trailers = trailers
    this.#wake()
  }
  fail(error: Error): void {
    if (this.#isOver) return
    this.#failure = error
    this.#wake()
  }
  #wake(): void {
    this.#reader?.()
    this.#reader = null
  }

  read(): Uint8Array | null | Promise<Uint8Array | null> {
    const piece = this.#pieces.shift()
    if (piece !== undefined) {
      // The reader still has this piece, so where room is scarce the sender waits until the next is wanted.
      if (!this.#isOver && this.#waiting.count < allowedBytes()) this.#socket.resume()
      this.#waiting.count -= piece.length
      return piece
    }
    if (this.#failure !== null) throw this.#failure
    if (this.#isOver) return null
    this.#socket.resume()
    return new Promise<void>((resolve) => {
      this.#reader = resolve
    }).then(() => this.read())
  }

  /** Discards the rest. A reader that is still there gets the error, so that it cannot take a part for the whole body. */
  discard(error: Error): void {
    this.cancel()
    this.#failure = error
  }

  cancel(): void {
    this.#failure = null
    const wasOver = this.#isOver
    this.#isOver = true
    this.#pieces.length = 0
    this.#waiting.count = 0
    if (!wasOver) this.#onCancel()
    this.#wake()
  }
}
