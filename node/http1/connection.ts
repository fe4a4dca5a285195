/** The connection between a listener and whatever responds to its requests: a socket, or a pair of streams within one process (SPEC Y8). */
import { Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { withReusedBuffer } from './reused-buffer.ts'

export type Connection = Duplex & Pick<Socket, 'destroySoon'>

/**
 * Takes over a connection from which nothing has been read. It stays paused.
 * @param onRead returns whether `bytes` are still used after the call
 * @returns the connection to use from now on
 */
export function readFrom(received: Connection, onRead: (connection: Connection, bytes: Buffer) => boolean): Connection {
  if (received instanceof Socket) return withReusedBuffer(received, onRead).setNoDelay(true)
  return received.pause().on('data', (bytes: Buffer) => onRead(received, bytes))
}

/**
 * Two ends of a connection within this process. Unlike node's `duplexPair` they behave like sockets in three ways. Bytes never arrive
 * during the call that writes them. A writer waits while the reader is paused. Destroying one end closes the other.
 */
export function connectionPair(): [Connection, Connection] {
  const [one, other] = [new PairedEnd(), new PairedEnd()]
  one.other = other
  other.other = one
  return [one, other]
}

class PairedEnd extends Duplex {
  other!: PairedEnd
  /** Completes the write that has filled this end. */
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
    // After an orderly close the other end still reads what it has received.
    if (this.writableFinished && !other.readableEnded) other.once('end', () => other.destroy())
    else queueMicrotask(() => other.destroy())
    done(error)
  }

  destroySoon(): void {
    if (this.writableFinished) this.destroy()
    else this.once('finish', () => this.destroy()).end()
  }
}
