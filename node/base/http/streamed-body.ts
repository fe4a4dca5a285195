/**
 * A body that is streamed from a connection. The connection is paused when too much data is buffered, which bounds memory use
 * (SPEC Y9).
 */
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

  /** @param onCancel Called if the reader cancels before the body is complete. */
  constructor(socket: Readable, length: number | undefined, onCancel: () => void) {
    this.#socket = socket
    this.length = length
    this.#onCancel = onCancel
  }

  /** Appends data. The caller must not reuse `piece` afterwards. */
  push(piece: Uint8Array): void {
    // The reader has cancelled the body.
    if (this.#isOver) return
    this.#pieces.push(piece)
    this.#waiting.count += piece.length
    if (this.#waiting.count >= allowedBytes()) this.#socket.pause()
    this.#wake()
  }
  end(trailers: Headers): void {
    this.#isOver = true
    // Resume the socket, because the connection may be needed for the next message before this body has been read.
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
      // Check the limit before subtracting this piece, since the reader still holds the piece. When memory is scarce, the
      // socket stays paused until the next read.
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

  /**
   * Discards the rest of the body. Any further read throws the error, so that a reader cannot mistake a partial body for a
   * complete one.
   */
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
