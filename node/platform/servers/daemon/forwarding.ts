/**
 * Proxies one TCP connection to a loopback port, with backpressure and support for half-closed connections.
 *
 * Each direction has one buffer, which is not refilled until the kernel has accepted all of its contents. Data is copied and
 * queued only while the connection is held, so a slow receiver slows down the sender.
 */
import { connect, type Socket } from 'node:net'
import { hasCode } from '../../../../src/error-codes.ts'
import { reusedBuffer, withReusedBuffer } from '../../../base/http/reused-buffer.ts'

const NOTHING = Buffer.alloc(0)
/** Each held connection may queue this many bytes, even if other connections have used up the shared allowance. */
const OWN_BYTES = 16 * 1024
/** The memory that a queued buffer takes in addition to its contents. */
const OVERHEAD_BYTES = 256

/** The number of bytes that the held connections of one server may still queue. */
export interface Allowance {
  bytes: number
}

/**
 * The connection of one client. Until `forward` is called, it queues the client's bytes, because a close can only be noticed
 * after all bytes before it have been read. When the allowance is used up, it stops reading.
 */
export class ClientConnection {
  /** The client's socket, which is closed when the exchange is over. */
  readonly socket: Socket
  readonly #allowance: Allowance
  readonly #queued: Uint8Array[] = []
  #queuedBytes = 0
  #server: Socket | undefined

  /** @param accepted a connection from which nothing has been read. The caller must not use it afterwards. */
  constructor(accepted: Socket, allowance: Allowance) {
    this.#allowance = allowance
    this.socket = withReusedBuffer(accepted, (client, bytes) =>
      this.#server === undefined ? this.#queue(bytes) : pass(bytes, client, this.#server)
    )
    this.socket.on('error', () => this.socket.destroy()).once('close', () => this.#returnAllowance())
  }

  #queue(bytes: Buffer): false {
    const cost = bytes.length + OVERHEAD_BYTES
    this.#queued.push(new Uint8Array(bytes))
    this.#queuedBytes += cost
    this.#allowance.bytes -= cost
    if (this.#queuedBytes >= OWN_BYTES && this.#allowance.bytes <= 0) this.socket.pause()
    return false
  }

  #returnAllowance(): void {
    this.#allowance.bytes += this.#queuedBytes
    this.#queuedBytes = 0
  }

  /**
   * Starts proxying the connection.
   * @param settled called once. It gets an error if the server refuses or resets the connection before sending its first byte.
   * An orderly close is not an error, because some requests have no response, such as PostgreSQL's request to cancel a query.
   */
  forward(port: number, settled: (error?: Error) => void): void {
    let isSettled = false
    const settle = (error?: Error): void => {
      if (isSettled) return
      isSettled = true
      settled(error)
    }
    const client = this.socket
    const onread = reusedBuffer((bytes) => {
      settle()
      return pass(bytes, server, client)
    })
    const server: Socket = connect({ host: '127.0.0.1', port, allowHalfOpen: true, noDelay: true, onread })
    this.#server = server
    // A write fails with EPIPE rather than ECONNRESET if the server had already closed the connection in an orderly way.
    server.once('error', (error) => settle(hasCode(error, 'EPIPE') ? undefined : error))
    server.once('end', () => settle()).once('close', () => settle())
    passEnding(client, server)
    passEnding(server, client)
    if (this.#queued.length > 0) {
      for (const bytes of this.#queued.splice(0)) server.write(bytes)
      server.write(NOTHING, () => this.#returnAllowance())
      client.resume()
    }
    if (client.readableEnded) server.end()
  }
}

/** Writes the bytes to `to`, and pauses `from` until they are flushed. Always returns false, which lets the next read reuse the buffer. */
function pass(bytes: Buffer, from: Socket, to: Socket): false {
  to.write(bytes)
  if (to.writableLength === 0) return false
  from.pause()
  // Most writes complete immediately, so register a callback only for the writes that do not.
  to.write(NOTHING, (error) => (error ? undefined : from.resume()))
  return false
}

function passEnding(from: Socket, to: Socket): void {
  from.once('end', () => to.end())
  from.on('error', () => cut(to))
  from.once('close', () => (from.readableEnded && from.writableFinished ? undefined : cut(to)))
}

/**
 * Closes a connection with a TCP reset. After a normal close, the other side could mistake a truncated response for a complete
 * response.
 */
export function cut(socket: Socket): void {
  // Node cannot reset a socket that is already shutting down, and would then never close it.
  if (socket.connecting || socket.writableEnded) socket.destroy()
  else if (!socket.destroyed) socket.resetAndDestroy()
}
