/**
 * Passes the bytes of one TCP connection to a port on loopback and back, with back-pressure, and keeps a half-closed connection open.
 *
 * Each direction has one buffer. Nothing is read into it until the kernel has taken all of its previous contents, so no byte is copied or
 * queued here, and a slow receiver slows the sender down.
 */
import { connect, type Socket } from 'node:net'
import { reusedBuffer, withReusedBuffer } from '../http1/reused-buffer.ts'

const NOTHING = Buffer.alloc(0)

/**
 * @param accepted a connection from which nothing has been read; it must not be used afterwards
 * @param settled called once: with an error if the server refuses or drops the connection before its first byte, otherwise without one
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
    // A server may close an idle connection, and it follows a client that has closed its own half.
    if (client.bytesRead > 0 && !client.readableEnded) settle(new Error('it closed the connection without a response'))
  })
  passEnding(client, server)
  passEnding(server, client)
  return client
}

/** @returns false, because the next read may overwrite the bytes */
function pass(bytes: Buffer, from: Socket, to: Socket): false {
  to.write(bytes)
  if (to.writableLength === 0) return false
  from.pause()
  // Most writes are complete at once, and a callback for each of them would cost a turn of the event loop's queue.
  to.write(NOTHING, (error) => (error ? undefined : from.resume()))
  return false
}

function passEnding(from: Socket, to: Socket): void {
  from.once('end', () => to.end())
  from.on('error', () => cut(to))
  from.once('close', () => (from.readableEnded && from.writableFinished ? undefined : cut(to)))
}

/** Closes a connection by a reset. After an orderly close the other side could take a truncated response for a complete one. */
export function cut(socket: Socket): void {
  // Node fails to reset a socket whose shutdown is under way, and then never closes it.
  if (socket.connecting || socket.writableEnded) socket.destroy()
  else if (!socket.destroyed) socket.resetAndDestroy()
}
