/** Origin checks and connection limits for the HTTP servers (SPEC W2, W3). */
import type { IncomingHttpHeaders, IncomingMessage, Server, ServerResponse } from 'node:http'
import { isIP, type Socket } from 'node:net'
import type { Place } from '../config/http-address.ts'
import type { Problem } from '../http1/problem.ts'
import { type SlotHolder, SlotPool } from '../network/slot-pool.ts'

/**
 * Refuses requests that a browser sends on behalf of another site (SPEC W3). A DNS rebinding attack shows up as a foreign name
 * in the `host` header. An ordinary cross-site request shows up as a foreign `origin` header.
 */
export function originProblem(
  { headers }: Pick<IncomingMessage, 'headers'>,
  place: Place,
  flag = 'http'
): Problem | undefined {
  if ('path' in place) return undefined
  const host = headers.host ?? ''
  const name = host
    .replace(/:\d+$/, '')
    .replace(/^\[(.*)\]$/, '$1')
    .toLowerCase()
  if (isIP(name) === 0 && name !== 'localhost' && name !== place.host.toLowerCase()) {
    const given = flag === 'proxy' ? 'proxy-name' : flag
    const detail = `this listener does not accept the host name "${name.slice(0, 100)}"; use the IP address instead, or allow the name with --${given}`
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
 */
export function limitConnections(server: Server, most: number, idleMs = 300_000): void {
  server.setTimeout(idleMs)
  const slots = new SlotPool(most)
  const busy = new WeakMap<Socket, number>()
  const asked = new WeakMap<Socket, ServerResponse>()
  server.on('timeout', (socket) => {
    const response = asked.get(socket)
    const waits = response !== undefined && !response.headersSent && response.req.complete
    if (!waits) socket.destroy()
  })
  server.on('connection', (socket) => admitSocket(slots, socket, () => (busy.get(socket) ?? 0) > 0))
  server.on('request', ({ socket }, response) => {
    asked.set(socket, response)
    busy.set(socket, (busy.get(socket) ?? 0) + 1)
    response.once('close', () => busy.set(socket, (busy.get(socket) ?? 1) - 1))
  })
}

/** Gives a connection a slot until it closes. The connection may be evicted while it is idle, and is closed if no slot is available. */
export function admitSocket(slots: SlotPool, socket: Socket, isBusy: () => boolean): void {
  const acceptedAt = performance.now()
  const slot: SlotHolder = {
    holder: socket.remoteAddress ?? '',
    value: () => (isBusy() ? Number.POSITIVE_INFINITY : acceptedAt),
    evict: () => socket.destroy()
  }
  socket.once('close', () => slots.release(slot))
  if (!slots.acquire(slot)) socket.destroy()
}
