/** A peer's HTTP server, with the dashboard, the JSON API, metrics and health probes (SPEC W). It is loaded on the first connection. */

import type { Socket } from 'node:net'
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import type { Logger } from 'pino'
import { HttpError } from '../../base/http/problem.ts'
import type { Place } from '../config/http-address.ts'
import { createApplication, route } from '../listeners/base-server.ts'
import { limitConnections } from '../listeners/request-origin.ts'
import { historyOf } from '../status/report/history.ts'
import { withWholeLog } from '../status/report/whole-log.ts'
import { matrices } from './matrix-endpoint.ts'
import type { Metrics } from './metrics.ts'
import { type PageFile, pageFiles } from './page-files.ts'
import { type ObservedPeer, serviceReadiness, unreadiness } from './readiness.ts'
import { Events } from './server-sent-events.ts'
import { uploadHandler } from './upload.ts'

export interface ServerLimits {
  /** The maximum number of concurrent connections. At the limit, an idle connection is closed to make room. @default 64 */
  connections?: number
  /** The time limit from the first byte of a connection to the end of the request headers, in milliseconds. @default 10000 */
  headersMs?: number
  /** A connection is closed after this many milliseconds without traffic. @default 300000 */
  idleMs?: number
}

export interface HttpServer {
  accept(socket: Socket): void
  close(): Promise<void>
}

type MayRead = (request: FastifyRequest) => boolean

/** Creates a server that does not listen itself, but receives its connections through `accept`. */
export async function createHttpServer(
  place: Place,
  peer: ObservedPeer,
  log: Logger,
  { connections = 64, headersMs = 10_000, idleMs }: ServerLimits
): Promise<HttpServer> {
  // There is no fixed request timeout, because the upload handler enforces a minimum transfer rate instead.
  const app = createApplication({ place, flag: 'http', allowedHosts: peer.allowedHosts, log, headersMs, requestMs: 0 })
  const { server } = app
  limitConnections(server, connections, idleMs)
  // The permissions of a Unix socket already say who may read.
  const mayRead: MayRead = (request) => 'path' in place || peer.mayRead(readToken(request))
  requireTokens(app, mayRead)
  addRoutes(app, peer, mayRead)
  await app.ready()
  // Node starts enforcing request timeouts only after this event.
  server.emit('listening')
  return {
    accept: (socket) => server.emit('connection', socket),
    async close() {
      const closed = app.close()
      server.closeAllConnections()
      await closed
    }
  }
}

/** Forbids resources from other hosts, inline code, and embedding in frames. */
const CONTENT_POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'"
].join('; ')
const SECURITY_HEADERS = {
  'content-security-policy': CONTENT_POLICY,
  'x-content-type-options': 'nosniff',
  'referrer-policy': 'no-referrer',
  'cross-origin-resource-policy': 'same-origin',
  'cross-origin-opener-policy': 'same-origin',
  'cache-control': 'no-cache'
}

function readToken({ headers, query }: FastifyRequest): string {
  const { token } = query as { token?: unknown }
  return typeof token === 'string' ? token : (/^Bearer (\S+)$/i.exec(headers.authorization ?? '')?.[1] ?? '')
}

/** Guards every route that reads the API (SPEC W4). */
function requireTokens(app: FastifyInstance, mayRead: MayRead): void {
  app.addHook('onRequest', async (request, reply) => {
    const isGuarded = request.method !== 'POST' && request.routeOptions.url?.startsWith('/api/') === true
    if (!isGuarded || mayRead(request)) return
    reply.header('www-authenticate', 'Bearer')
    const detail = 'this fleet is private; send the token that "upstart status --verbose" prints when it asks this peer'
    throw new HttpError({ status: 401, title: 'NotAdmitted', detail })
  })
}

function addRoutes(app: FastifyInstance, peer: ObservedPeer, mayRead: MayRead): void {
  const { core } = peer
  const events = new Events(peer)
  const abridgedEvents = new Events(peer, { abridged: true })
  const upload = uploadHandler(peer)
  let metrics: Metrics | undefined
  let files: Promise<ReadonlyMap<string, PageFile>> | undefined
  app.addHook('onRequest', async (_, reply) => void reply.headers(SECURITY_HEADERS))
  app.addHook('preClose', async () => events.close())
  app.addHook('preClose', async () => abridgedEvents.close())
  app.setReplySerializer((value) => `${JSON.stringify(value)}\n`)
  const get = (path: string, answer: (request: FastifyRequest, reply: FastifyReply) => unknown): void =>
    route(app, 'GET', path, answer)

  get('/healthz', () => 'alive\n')
  get('/readyz', () => {
    const detail = unreadiness(peer)
    if (detail === undefined) return 'ready\n'
    throw new HttpError({ status: 503, title: 'Unavailable', detail, retryAfterMs: 1000 })
  })
  get('/readyz/:name', ({ params }) => {
    const { isReady, reason } = serviceReadiness(peer, (params as { name: string }).name)
    if (isReady) return reason === undefined ? 'ready\n' : `ready, because no other peer is doing better: ${reason}\n`
    throw new HttpError({ status: 503, title: 'Unavailable', detail: reason, retryAfterMs: 1000 })
  })
  get('/api/status', async () => (await withWholeLog(peer.status({ abridged: true }), peer.logPage)) ?? peer.status())
  get('/api/history', () => ({ ...historyOf(core), events: peer.events() }))
  get('/api/matrix', () => matrices(core.log))
  get('/api/schedule', () => peer.status({ abridged: true }).rollouts)
  get('/api/events', (request, reply) => events.add(request.raw, reply.hijack().raw, () => mayRead(request)))
  get('/api/events/abridged', (request, reply) =>
    abridgedEvents.add(request.raw, reply.hijack().raw, () => mayRead(request))
  )
  route(app, 'POST', '/api/inject', async ({ raw }) => ({ accepted: await upload(raw) }))
  get('/metrics', async (_, reply) => {
    const { Metrics } = await import('./metrics.ts')
    metrics ??= new Metrics()
    const { type, text } = await metrics.text(peer.status({ abridged: true }))
    reply.type(type)
    const ofClasses = (await peer.counters?.()?.text()) ?? ''
    return text + ofClasses + ((await peer.metering?.text()) ?? '')
  })
  get('/*', async (request, reply) => {
    files ??= pageFiles()
    // Do not cache a failed build, because in a source checkout the dashboard's code may be fixed before the next request.
    files.catch(() => {
      files = undefined
    })
    const file = (await files).get(request.url.split('?')[0]!)
    if (file === undefined)
      throw new HttpError({ status: 404, title: 'Usage', detail: 'there is no such page; the dashboard is at /' })
    reply.type(file.type)
    return file.bytes
  })
}
