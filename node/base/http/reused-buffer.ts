/**
 * Reads from a socket into a reusable buffer. By default, Node allocates a new buffer for each read. The resulting CPU cache
 * misses double the CPU time of a download.
 */
import { Socket, type SocketConstructorOpts } from 'node:net'

/** The initial and maximum buffer sizes. The buffer grows to the maximum once a read fills it. */
const FIRST_BYTES = 16 * 1024
const MAX_BYTES = 64 * 1024

/** Receives the data of a read. Returns true if it keeps a reference to `bytes`, in which case the buffer is not reused. */
export type OnRead = (bytes: Buffer) => boolean

/** Returns the `onread` option for a socket. The socket then delivers data to `onRead` instead of emitting `data` events. */
export function reusedBuffer(onRead: OnRead): NonNullable<SocketConstructorOpts['onread']> {
  let buffer = Buffer.allocUnsafeSlow(FIRST_BYTES)
  return {
    buffer: () => buffer,
    callback(length) {
      const isFull = length === buffer.length
      if (onRead(buffer.subarray(0, length))) buffer = Buffer.allocUnsafeSlow(FIRST_BYTES)
      else if (isFull && length < MAX_BYTES) buffer = Buffer.allocUnsafeSlow(MAX_BYTES)
      return true
    }
  }
}

/** Takes over a socket from which nothing has been read, and returns a replacement that uses a reusable buffer. */
export function withReusedBuffer(received: Socket, onRead: (socket: Socket, bytes: Buffer) => boolean): Socket {
  // Node accepts a buffer only in the constructor, and has no public API for moving a connection to a new socket.
  const { _handle: handle } = received as unknown as { _handle: SocketConstructorOpts['handle'] }
  Object.assign(received, { _handle: null })
  const socket: Socket = new Socket({
    handle,
    allowHalfOpen: true,
    onread: reusedBuffer((bytes) => onRead(socket, bytes))
  })
  return socket
}

/** Data up to this size is copied, so that the buffer can be reused. */
const MAX_COPIED_BYTES = 4096

/** Returns bytes that remain valid after `OnRead` returns, and whether they still refer to the read buffer. */
export const lasting = (bytes: Buffer): [bytes: Buffer, isInBuffer: boolean] =>
  bytes.length <= MAX_COPIED_BYTES ? [Buffer.from(bytes), false] : [bytes, true]
