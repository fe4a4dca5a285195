/**
 * Connects to a service on this host. A service that listens on `localhost` binds to the first address from its resolver, which
 * may be IPv4 or IPv6, so we try both.
 */
import { connect, type LookupFunction, Socket } from 'node:net'
import { type OnRead, reusedBuffer } from './reused-buffer.ts'

/** A path is relative to the working directory of this process. */
export type ServiceAddress = { socketPath: string } | { port: number }

const FAMILIES = [
  { address: '127.0.0.1', family: 4 },
  { address: '::1', family: 6 }
]
const EITHER_FAMILY = {
  host: 'localhost',
  autoSelectFamily: true,
  // Loopback connections are refused immediately if nothing is listening, so a long timeout costs nothing. With the default
  // timeout, an attempt could time out merely because this process was busy.
  autoSelectFamilyAttemptTimeout: 10_000,
  // The cast is needed because `autoSelectFamily` expects a list of addresses, which the type does not allow here.
  lookup: ((_name: string, _options: object, found: (error: null, all: typeof FAMILIES) => void) =>
    found(null, FAMILIES)) as unknown as LookupFunction
}
/** The address at which each port was last reached. Using it is faster than trying both IPv4 and IPv6. */
const known = new Map<number, string>()

/**
 * Connects to a service. Pass the socket's errors to `connectFailure` to get their cause.
 * @param onRead Receives the data instead of `data` events.
 */
export function connectTo(address: ServiceAddress, onRead?: OnRead): Socket {
  const reading = onRead === undefined ? {} : { onread: reusedBuffer(onRead) }
  if ('socketPath' in address) return connect({ path: address.socketPath, ...reading })
  const { port } = address
  const host = known.get(port)
  const either = host === undefined ? EITHER_FAMILY : { host }
  const socket = connect({ port, noDelay: true, ...either, ...reading })
  socket.once('connect', () => known.set(port, socket.remoteAddress ?? '127.0.0.1'))
  socket.once('error', () => known.delete(port))
  return socket
}

/** Returns the underlying cause of a connection error from `connectTo`. */
export const connectFailure = (error: Error): Error =>
  error instanceof AggregateError && error.errors[0] instanceof Error ? error.errors[0] : error

/**
 * Ignores writes that fail because the service has closed the connection. A service may respond and close before it has read
 * the whole request. Node would then destroy the socket before we could read the response.
 */
export function ignoreFailedWrites(socket: Socket): void {
  const { _write, _writev } = Socket.prototype
  const isClosed = (error?: NodeJS.ErrnoException | null) => error?.code === 'EPIPE' || error?.code === 'ECONNRESET'
  const unlessClosed = (done: (error?: Error | null) => void) => (error?: Error | null) =>
    done(isClosed(error) ? null : error)
  socket._write = (chunk, encoding, done) => _write.call(socket, chunk, encoding, unlessClosed(done))
  socket._writev = (chunks, done) => _writev!.call(socket, chunks, unlessClosed(done))
}
