/** The server behind a `--proxy` listener (SPEC Y8). It accepts and limits connections, each of which is a `ProxyConnection`. */
import { createServer, type Server, type Socket } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import type { CallError } from '../../../src/errors.ts'
import type { ForeignProtocol, RequestHead } from '../../base/http/framing.ts'
import type { Problem } from '../../base/http/problem.ts'
import { isOwnHost } from '../config/http-address.ts'
import { admitSocket, originProblem } from '../listeners/request-origin.ts'
import { SlotPool } from '../network/slot-pool.ts'
import { ProxyConnection, type ProxyListener, type Route, type Service, type SettledRoute } from './passthrough.ts'
import { CalledService, type ProxyServerInit } from './proxy.ts'
import { RefusedHosts } from './refused-hosts.ts'
import type { RequestOrder } from './request-order.ts'
import { type LogCause, logWithheldCauses } from './withheld-causes.ts'

/** The maximum number of concurrent connections. At the limit, an idle connection is closed to make room for a new one. */
const MAX_CONNECTIONS = 8192
/** A busy connection needs a second file descriptor for its connection to the service. */
const CONNECTION_DESCRIPTORS = 2
const TICK_MS = 1_000
/** Methods that address the proxy itself, or that would reveal request headers to scripts. */
const REFUSED_METHODS = new Set(['CONNECT', 'TRACE', 'TRACK'])
/** The number of bytes that Node buffers for one client before the service is paused. */
const CLIENT_BUFFER_BYTES = 16 * 1024
const KEEP_ALIVE_MS = 60_000
/** Clients retry, so each cause is logged at most once per this many milliseconds. */
const LOG_AGAIN_MS = 60_000

export class ProxyServer implements ProxyListener {
  readonly server: Server
  readonly tap: ProxyListener['tap']
  readonly order: RequestOrder
  readonly overwritesForwardedFor: boolean
  readonly logCause: LogCause
  isClosing = false
  /** The number of requests that have arrived. */
  requests = 0
  readonly refusedHosts = new RefusedHosts()
  readonly #init: ProxyServerInit
  readonly #slots = new SlotPool(MAX_CONNECTIONS)
  readonly #connections = new Set<ProxyConnection>()
  readonly #timer: NodeJS.Timeout
  /** The services for `calls` routes, keyed by the peer that must respond, or by null for any peer. */
  readonly #called = new Map<string | null, Service>()
  /** When each cause was last logged. */
  readonly #loggedAt = new Map<string, number>()
  /** Caches the last accepted `host` header, since most clients always send the same value. */
  #knownHost: string | undefined

  constructor(init: ProxyServerInit, order: RequestOrder) {
    this.#init = init
    this.order = order
    const { recorder, pinned } = init
    this.overwritesForwardedFor = init.overwritesForwardedFor === true
    this.logCause = logWithheldCauses(pinned, init.log)
    this.tap = recorder && ((head) => recorder.tap(pinned, head))
    this.server = createServer({
      allowHalfOpen: true,
      noDelay: true,
      keepAlive: true,
      keepAliveInitialDelay: KEEP_ALIVE_MS,
      highWaterMark: CLIENT_BUFFER_BYTES
    })
    this.server.on('connection', (client) => this.#accept(client))
    this.#timer = setInterval(() => {
      const now = performance.now()
      for (const connection of this.#connections) connection.tick(now)
    }, TICK_MS).unref()
  }

  drain(since: number): boolean {
    this.isClosing = true
    return [...this.#connections].filter((connection) => !connection.drain(since)).length === 0
  }

  /** Gives running requests up to `timeoutMs` to finish, and then closes all connections. */
  async close(timeoutMs: number): Promise<void> {
    this.isClosing = true
    const closed = new Promise((resolve) => this.server.close(resolve))
    for (const connection of this.#connections) connection.close()
    await Promise.race([closed, delay(timeoutMs, undefined, { ref: false })])
    clearInterval(this.#timer)
    for (const connection of this.#connections) connection.destroy()
    await closed
  }

  problemOf({ method, host = '' }: Pick<RequestHead, 'method' | 'host'>): Problem | undefined {
    this.requests += 1
    this.refusedHosts.countRequest()
    if (REFUSED_METHODS.has(method))
      return { status: 501, title: 'Usage', detail: `${method} is not supported by this proxy` }
    const { pinned, names } = this.#init
    // Only loopback listeners check the header, because the peer does not know which names other hosts use to reach a service.
    if (host === this.#knownHost || host === '' || !isOwnHost(pinned.place)) return undefined
    const problem = originProblem({ headers: { host } }, pinned.place, 'proxy', names)
    if (problem === undefined) this.#knownHost = host
    else this.#noteRefusedHost(problem)
    return problem
  }

  /** Any visitor can choose the name, so it appears only in this peer's log. */
  #noteRefusedHost({ detail }: Problem): void {
    this.refusedHosts.countRefusal(performance.now())
    if (this.#mayLog('host'))
      this.#init.log.warn({ class: this.#init.pinned.class }, `a request was refused: ${detail}`)
  }

  route(): Route {
    const { peer, pinned } = this.#init
    return peer.route(pinned.class, pinned.version)
  }

  settled(signal: AbortSignal): Promise<SettledRoute> {
    const { peer, pinned, waitMs } = this.#init
    return peer.settledRoute(pinned.class, pinned.version, waitMs, signal)
  }

  countRefusal(refusal: CallError): void {
    const { peer, pinned } = this.#init
    peer.countRefusal(pinned.class, pinned.version, refusal)
  }

  calledService(peer: string | null): Service {
    return this.#called.getOrInsertComputed(peer, () => new CalledService(this.#init, peer))
  }

  onForeignProtocol(protocol: ForeignProtocol, client: Socket): void {
    if (!this.#mayLog(protocol)) return
    const { pinned, log } = this.#init
    const listener = `${pinned.class}@${pinned.version}`
    const cause = `a client speaks ${protocol} to the --proxy listener for ${listener}, which accepts only unencrypted HTTP/1`
    const fix =
      'configure the client to use HTTP/1.1 without TLS, or run the service as a server and use "ports" to forward any protocol (see docs/tasks/servers.md)'
    log.warn({ listener, protocol, client: client.remoteAddress }, `${cause}; ${fix}`)
  }

  onFault(error: unknown): void {
    if (this.#mayLog('fault')) this.#init.log.error({ error }, 'a connection was closed because of an internal error')
  }

  #mayLog(cause: string): boolean {
    const now = performance.now()
    if (now - (this.#loggedAt.get(cause) ?? Number.NEGATIVE_INFINITY) < LOG_AGAIN_MS) return false
    this.#loggedAt.set(cause, now)
    return true
  }

  #accept(client: Socket): void {
    const connection = new ProxyConnection(client, this)
    this.#connections.add(connection)
    client.once('close', () => this.#connections.delete(connection))
    admitSocket(this.#slots, client, () => connection.idleSince, CONNECTION_DESCRIPTORS)
  }
}
