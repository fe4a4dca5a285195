/**
 * Proxies one TCP connection to a loopback port, with backpressure and support for half-closed connections.
 *
 * Each direction has one buffer, which is not refilled until the kernel has accepted all of its contents. No data is copied or
 * queued here, so a slow receiver slows down the sender.
 */
import { connect, type Socket } from 'node:net'
import { reusedBuffer, withReusedBuffer } from '../http1/reused-buffer.ts'

const NOTHING = Buffer.alloc(0)

/**
 * Starts proxying a connection.
 * @param accepted a connection from which nothing has been read. The caller must not use it afterwards.
 * @param settled called once. It gets an error if the server refuses or drops the connection before sending its first byte.
 * @returns the client's socket, which is closed when the exchange is over
 */
export function forward(accepted: Socket, port: number, settled: (error?: Error) => void): Socket {
  let isSettled = false
  const settle = (error?: Error): void => {
    if (isSettled) return
    isSettled = true
    settled(error)
  }
  const client: Socket = withReusedBuffer(accepted, (_, bytes) => pass(bytes, client, server))
  const onread = reusedBuffer((bytes) => {
    settle()
    return pass(bytes, server, client)
  })
  const server: Socket = connect({ host: '127.0.0.1', port, allowHalfOpen: true, noDelay: true, onread })
  server.once('error', settle).once('close', () => settle())
  server.once('end', () => {
    // A close is not a failure if the client has sent nothing or has already closed its own side.
    if (client.bytesRead > 0 && !client.readableEnded) settle(new Error('it closed the connection without a response'))
  })
  passEnding(client, server)
  passEnding(server, client)
  return client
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
