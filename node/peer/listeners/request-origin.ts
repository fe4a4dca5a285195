/** Origin checks and connection limits for the HTTP servers (SPEC W3). */
import type { IncomingHttpHeaders, IncomingMessage, Server, ServerResponse } from 'node:http'
import { isIP, type Socket } from 'node:net'
import type { Problem } from '../../base/http/problem.ts'
import { CLIENT_DESCRIPTORS, type ClientSlot } from '../../base/os/descriptor-budget.ts'
import type { Place } from '../config/http-address.ts'
import { type SlotHolder, SlotPool } from '../network/slot-pool.ts'

/**
 * Refuses requests that a browser sends on behalf of another site (SPEC W3). A DNS rebinding attack shows up as a foreign name
 * in the `host` header. An ordinary cross-site request shows up as a foreign `origin` header.
 * @param allowedHosts further names of this listener, in lower case
 */
export function originProblem(
  { headers }: Pick<IncomingMessage, 'headers'>,
  place: Place,
  flag = 'http',
  allowedHosts: readonly string[] = []
): Problem | undefined {
  if ('path' in place) return undefined
  const host = headers.host ?? ''
  const name = host
    .replace(/:\d+$/, '')
    .replace(/^\[(.*)\]$/, '$1')
    .replace(/\.$/, '')
    .toLowerCase()
  // Browsers always send the header, but the health checks of load balancers often omit it.
  const isOwnName = host === '' || isIP(name) !== 0 || name === 'localhost' || name === place.host.toLowerCase()
  if (!isOwnName && !allowedHosts.some((one) => one === name || one === `${name}.`)) {
    const detail = `this listener does not accept the host name "${name.slice(0, 100)}"; use the IP address instead, or allow the name with --allowed-host`
    return { status: 421, title: 'Usage', detail }
  }
  // For `--proxy` listeners, the service itself decides which origins may use it (SPEC Y8).
  if (flag === 'proxy' || isOwnPage(headers)) return undefined
  return {
    status: 403,
    title: 'Usage',
    detail: "cross-origin requests are not allowed; open this peer's own dashboard instead"
  }
}

/**
 * Returns true for a same-origin request. A reverse proxy may change the scheme and the host name, so this prefers
 * `sec-fetch-site`, which web pages cannot forge. Older browsers send only `origin`.
 */
function isOwnPage({ host = '', origin, 'sec-fetch-site': site }: IncomingHttpHeaders): boolean {
  if (origin === undefined) return true
  if (site !== undefined) return site === 'same-origin'
  return origin === `http://${host}` || origin === `https://${host}`
}

/**
 * Limits a server's connections. At the limit, a new connection evicts a connection that has no running request (SPEC N20). A
 * connection without traffic is closed after `idleMs`. A connection whose client is waiting for a response is exempt, because
 * calls have their own timeouts.
 * @param descriptors see `admitSocket`
 */
export function limitConnections(server: Server, most: number, idleMs = 300_000, descriptors = 0): void {
  server.setTimeout(idleMs)
  const slots = new SlotPool(most)
  const uses = new WeakMap<Socket, { running: number; idleSince: number }>()
  const asked = new WeakMap<Socket, ServerResponse>()
  server.on('timeout', (socket) => {
    const response = asked.get(socket)
    const waits = response !== undefined && !response.headersSent && response.req.complete
    if (!waits) socket.destroy()
  })
  server.on('connection', (socket) => {
    const use = { running: 0, idleSince: performance.now() }
    uses.set(socket, use)
    admitSocket(slots, socket, () => (use.running > 0 ? BUSY : use.idleSince), descriptors)
  })
  server.on('request', ({ socket }, response) => {
    const use = uses.get(socket)!
    asked.set(socket, response)
    use.running += 1
    response.once('close', () => {
      use.running -= 1
      use.idleSince = performance.now()
    })
  })
}

const BUSY = Number.POSITIVE_INFINITY
/** A new connection has this many milliseconds to send its first request before it counts as idle. */
const FIRST_REQUEST_MS = 1_000

/**
 * Gives a connection a slot until it closes. The connection may be evicted while it is idle, and is closed if no slot is available.
 * @param idleSince returns the `performance.now` time since which the connection has been idle, or Infinity while it is busy
 * @param descriptors what the connection takes from the clients' budget of file descriptors. With 0 it uses the peer's reserve,
 * so that health checks and operators still get through during a shortage.
 */
export function admitSocket(slots: SlotPool, socket: Socket, idleSince: () => number, descriptors: number): void {
  const acceptedAt = performance.now()
  const isOwedResponse = (): boolean =>
    socket.writableLength > 0 || (performance.now() - acceptedAt < FIRST_REQUEST_MS && socket.bytesWritten === 0)
  const slot: SlotHolder & ClientSlot = {
    holder: socket.remoteAddress ?? '',
    descriptors,
    value: idleSince,
    idleSince: () => (isOwedResponse() ? BUSY : idleSince()),
    evict: () => socket.destroy()
  }
  socket.once('close', () => {
    slots.release(slot)
    CLIENT_DESCRIPTORS.release(slot)
  })
  if (!slots.acquire(slot) || (descriptors > 0 && !CLIENT_DESCRIPTORS.acquire(slot))) socket.destroy()
}
