/**
 * The connection between a listener and the code that handles its requests (SPEC Y8). It is either a socket or a pair of
 * in-process streams.
 */
import { Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { withReusedBuffer } from './reused-buffer.ts'

export type Connection = Duplex & Pick<Socket, 'destroySoon'>

/**
 * Takes over a connection from which nothing has been read. The connection stays paused.
 * @param onRead Receives the data, and returns whether it keeps a reference to `bytes`.
 * @returns The connection to use from now on.
 */
export function readFrom(received: Connection, onRead: (connection: Connection, bytes: Buffer) => boolean): Connection {
  if (received instanceof Socket) return withReusedBuffer(received, onRead).setNoDelay(true)
  return received.pause().on('data', (bytes: Buffer) => onRead(received, bytes))
}

/**
 * Creates the two ends of an in-process connection. Unlike Node's `duplexPair`, they behave like sockets in three ways. Bytes
 * are never delivered synchronously. A writer waits while the reader is paused. Destroying one end closes the other.
 */
export function connectionPair(): [Connection, Connection] {
  const one = new PairedEnd()
  const other = new PairedEnd()
  one.other = other
  other.other = one
  return [one, other]
}

class PairedEnd extends Duplex {
  other!: PairedEnd
  /** The callback of the write that is waiting for this end to resume. */
  #onResumed: (() => void) | undefined

  constructor() {
    super({ allowHalfOpen: true })
    this.on('resume', () => this.#release()).on('close', () => this.#release())
  }

  #release(): void {
    const done = this.#onResumed
    this.#onResumed = undefined
    done?.()
  }

  override _read(): void {}

  override _write(bytes: Buffer, _: BufferEncoding, done: () => void): void {
    const { other } = this
    queueMicrotask(() => {
      if (!other.destroyed) other.push(bytes)
      if (other.isPaused() && !other.destroyed) other.#onResumed = done
      else done()
    })
  }

  override _final(done: () => void): void {
    this.other.push(null)
    done()
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    const { other } = this
    // After a graceful close, let the other end finish reading what it has received.
    if (this.writableFinished && !other.readableEnded) other.once('end', () => other.destroy())
    else queueMicrotask(() => other.destroy())
    done(error)
  }

  destroySoon(): void {
    if (this.writableFinished) this.destroy()
    else this.once('finish', () => this.destroy()).end()
  }
}
