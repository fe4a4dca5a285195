/**
 * Opens the port of a peer's HTTP server (SPEC W). The server itself is loaded on the first connection, to save memory on peers
 * that never receive an HTTP connection.
 */
import { type AddressInfo, connect, createServer, type Server, type ServerOpts } from 'node:net'
import type { Logger } from 'pino'
import { hasCode } from '../../../src/error-codes.ts'
import { PlacedRefusal, type Refusal } from '../../../src/errors.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { obstacle } from '../../base/os/system-errors.ts'
import { isOwnHost, type Place } from '../config/http-address.ts'
import type { HeldSockets } from '../listeners/held-sockets.ts'
import type { ObservedPeer } from './readiness.ts'
import type { HttpServer, ServerLimits } from './server.ts'

export interface Listener {
  /** The URL for a browser, or `unix:` followed by the socket path. */
  readonly url: string
  /** The IP address that the listener is bound to, or undefined for a Unix socket. */
  readonly address?: string | undefined
  close(): Promise<void>
}

/** @throws Refusal AddressInUse, Usage */
export async function listen(
  place: Place,
  peer: ObservedPeer,
  log: Logger,
  limits: ServerLimits = {}
): Promise<Listener> {
  let loading: Promise<HttpServer> | undefined
  const listener = createServer((socket) => {
    // Handle errors until the HTTP server takes over the connection.
    socket.on('error', () => socket.destroy())
    loading ??= import('./server.ts').then((module) => module.createHttpServer(place, peer, log, limits))
    loading.then(
      (server) => server.accept(socket),
      (error: unknown) => {
        log.error({ error }, 'the HTTP server could not be loaded')
        socket.destroy()
        // The process may have run out of file descriptors, so let the next connection try again.
        loading = undefined
      }
    )
  })
  const others = await openPort(listener, place)
  if (!isOwnHost(place))
    log.warn(
      { http: place },
      'every program that can reach this address can read the metrics, and the status of an open fleet'
    )
  return {
    url: formatListenerUrl(listener, place),
    address: 'path' in place ? undefined : (listener.address() as AddressInfo).address,
    async close() {
      // Close the listeners first, because a connection accepted during shutdown would keep the server open.
      for (const one of [listener, ...others]) one.close()
      // A failure to load the server has already been logged.
      await loading?.then(
        (server) => server.close(),
        () => undefined
      )
    }
  }
}

/**
 * Returns true if listening failed because the address is not assigned to this host or the name cannot be resolved. Both
 * conditions can be temporary during boot.
 */
export const isAddressMissing = ({ cause }: Refusal): boolean =>
  hasCode(cause, 'EADDRNOTAVAIL', 'ENOTFOUND', 'EAI_AGAIN')

/** The size of the accept queue. If it overflows, clients have to wait a second for their connection attempt to be retransmitted. */
const BACKLOG = 4096

type Fields = Server & Required<ServerOpts>

/**
 * Makes a server listen. For `localhost` it listens on both IPv4 and IPv6, because clients may use either.
 * @param held the sockets that systemd holds, if it is to hold this one too
 * @returns additional servers that pass their connections to `server`, and must be closed with it
 * @throws Refusal AddressInUse, Usage
 */
export async function openPort(server: Server, place: Place, flag = 'http', held?: HeldSockets): Promise<Server[]> {
  if ('path' in place || place.host !== 'localhost') {
    await listenAt(server, place, flag, held)
    return []
  }
  await listenAt(server, { ...place, host: '127.0.0.1' }, flag, held)
  // Give the IPv6 server the same socket options. Node stores them as fields of the server.
  const { allowHalfOpen, noDelay, keepAlive, keepAliveInitialDelay: seconds, highWaterMark } = server as Fields
  const other = createServer({
    ...{ allowHalfOpen, noDelay, keepAlive, highWaterMark },
    keepAliveInitialDelay: seconds * 1000
  })
  other.on('connection', (socket) => server.emit('connection', socket))
  try {
    await listenAt(other, { host: '::1', port: (server.address() as AddressInfo).port }, flag, held)
  } catch (error) {
    // The system does not support IPv6.
    if (hasCode((error as Refusal).cause, 'EADDRNOTAVAIL', 'EAFNOSUPPORT')) return []
    await new Promise((resolve) => server.close(resolve))
    throw error
  }
  return [other]
}

function describeFailure(cause: NodeJS.ErrnoException, place: Place, flag: string, held?: HeldSockets): Refusal {
  const name = 'path' in place ? `unix:${place.path}` : `${place.host}:${place.port}`
  const isTaken = cause.code === 'EADDRINUSE'
  const correct =
    cause.code === 'EADDRNOTAVAIL'
      ? 'assign the address to this host, or specify another address'
      : cause.code === 'EACCES' && held !== undefined && 'port' in place
        ? 'restart the peer, because its unit binds ports below 1024 only when it starts the peer'
        : 'correct the address'
  const fix = isTaken ? 'stop that program, or choose another port (0 picks a free port)' : correct
  return new PlacedRefusal(isTaken ? 'AddressInUse' : 'Usage', `--${flag} ${name}`, obstacle(cause), { fix, cause })
}

async function listenAt(server: Server, place: Place, flag: string, held?: HeldSockets): Promise<void> {
  const absence = await held?.findAbsence(place)
  if (absence !== undefined) throw describeFailure(absence, place, flag)
  const fd = await held?.take(place)
  if ('path' in place && fd === undefined) await removeStaleSocket(place.path)
  await new Promise<void>((resolve, reject) => {
    server.once('error', (cause: NodeJS.ErrnoException) => {
      // The caller may retry with the same server.
      server.off('listening', resolve)
      reject(describeFailure(cause, place, flag, held))
    })
    // With a descriptor, Node reads the backlog only from the second argument.
    if (fd === undefined) server.listen({ ...place, backlog: BACKLOG }, resolve)
    else server.listen({ fd }, BACKLOG, resolve)
  })
  if (fd === undefined) held?.hold(server, place)
}

/** Removes a socket file that a killed process left behind. A socket that is still in use is left alone. */
async function removeStaleSocket(path: string): Promise<void> {
  const isStale = await new Promise<boolean>((resolve) => {
    const trial = connect(path)
    trial.once('connect', () => {
      trial.destroy()
      resolve(false)
    })
    trial.once('error', (error: NodeJS.ErrnoException) => resolve(error.code === 'ECONNREFUSED'))
  })
  if (isStale) removeFile(path)
}

export function formatListenerUrl(server: Server, place: Place): string {
  if ('path' in place) return `unix:${place.path}`
  const { port } = server.address() as AddressInfo
  return `http://${place.host.includes(':') ? `[${place.host}]` : place.host}:${port}/`
}
