/**
 * The server behind a `--proxy` listener (SPEC Y8). Each connection begins as a `ProxyConnection`. One whose request has to be answered by
 * calls is given to a server of node, until the version of the listener is served directly again.
 */
import {
  createServer as createHttpServer,
  type Server as HttpServer,
  type IncomingMessage,
  type ServerResponse
} from 'node:http'
import { createServer, type Server, type Socket } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import type { CallError } from '../../../src/errors.ts'
import { isOwnHost } from '../../config/http-address.ts'
import { MAX_HEAD_BYTES, type RequestHead } from '../../http1/framing.ts'
import { INTERNAL_ERROR, type Problem, sendProblem, serviceProblemOf } from '../../http1/problem.ts'
import { type SlotHolder, SlotPool } from '../../network/slot-pool.ts'
import { originProblem } from '../request-origin.ts'
import { ProxyConnection, type ProxyListener, type Route, type SettledRoute } from './passthrough.ts'
import { answerByCalls, type ProxyServerInit } from './proxy.ts'

/** Connections at once. When all are in use, an idle one is closed for a new one. */
const MAX_CONNECTIONS = 8192
const TICK_MS = 1_000
/** Methods that are about the connection to the proxy itself, or that would show headers to scripts. */
const REFUSED_METHODS = new Set(['CONNECT', 'TRACE', 'TRACK'])
/** Bytes that node queues for one client before the service has to wait. */
const CLIENT_BUFFER_BYTES = 16 * 1024
const KEEP_ALIVE_MS = 60_000
/** Pause between two interim answers to a client that has ended its request. */
const PROBE_MS = 1_000

/** A connection, whichever of the two servers has it. */
interface Held extends SlotHolder {
  connection: ProxyConnection | null
  /** Requests that are being answered by calls. */
  calls: number
}

export class ProxyServer implements ProxyListener {
  readonly server: Server
  readonly tap: ProxyListener['tap']
  isClosing = false
  readonly #init: ProxyServerInit
  readonly #slots = new SlotPool(MAX_CONNECTIONS)
  readonly #held = new Map<Socket, Held>()
  readonly #timer: NodeJS.Timeout
  #byCalls: HttpServer | undefined
  /** The last accepted `host`, since most clients always send the same. */
  #knownHost: string | undefined

  constructor(init: ProxyServerInit) {
    this.#init = init
    const { recorder, pinned } = init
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
      for (const { connection } of this.#held.values()) connection?.tick(now)
    }, TICK_MS).unref()
  }

  /** Lets running requests end within the time, and closes all connections. */
  async close(timeoutMs: number): Promise<void> {
    this.isClosing = true
    const closed = new Promise((resolve) => this.server.close(resolve))
    for (const [client, { connection, calls }] of this.#held) {
      connection?.close()
      if (connection === null && calls === 0) client.destroy()
    }
    await Promise.race([closed, delay(timeoutMs, undefined, { ref: false })])
    clearInterval(this.#timer)
    for (const client of this.#held.keys()) client.destroy()
    this.#byCalls?.close()
    await closed
  }

  problemOf({ method, host = '' }: Pick<RequestHead, 'method' | 'host'>): Problem | undefined {
    if (REFUSED_METHODS.has(method)) return { status: 501, title: 'Usage', detail: `${method} is not passed on` }
    const { pinned, names } = this.#init
    // The names by which other hosts reach a service are not known here.
    if (host === this.#knownHost || host === '' || !isOwnHost(pinned.place)) return undefined
    const name = host.replace(/:\d+$/, '').toLowerCase()
    const problem = names.includes(name) ? undefined : originProblem({ headers: { host } }, pinned.place, 'proxy')
    if (problem === undefined) this.#knownHost = host
    return problem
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

  serveByCalls(client: Socket): void {
    this.#byCalls ??= this.#createByCalls()
    const held = this.#held.get(client)
    if (held !== undefined) held.connection = null
    this.#byCalls.emit('connection', client)
  }

  #accept(client: Socket): void {
    const acceptedAt = performance.now()
    const connection = new ProxyConnection(client, this)
    const held: Held = {
      connection,
      calls: 0,
      holder: client.remoteAddress ?? '',
      value: () => (held.calls > 0 || held.connection?.isBusy === true ? Number.POSITIVE_INFINITY : acceptedAt),
      evict: () => client.destroy()
    }
    this.#held.set(client, held)
    client.once('close', () => {
      this.#held.delete(client)
      this.#slots.release(held)
    })
    if (!this.#slots.acquire(held)) client.destroy()
  }

  #createByCalls(): HttpServer {
    const { log } = this.#init
    const server = createHttpServer({ headersTimeout: 10_000, requestTimeout: 0, maxHeaderSize: MAX_HEAD_BYTES })
    // A client that has sent its last byte still reads its answer. Node's types do not have this property.
    Object.assign(server, { httpAllowHalfOpen: true })
    // Node starts to enforce the time limits of requests at this event.
    server.emit('listening')
    const answer = (request: IncomingMessage, response: ServerResponse): void => {
      const held = this.#held.get(request.socket)
      if (held !== undefined) held.calls += 1
      response.once('close', () => {
        if (held !== undefined) held.calls -= 1
      })
      noticeDisconnect(request, response)
      const { method = '', headers } = request
      const problem = this.problemOf({ method, host: headers.host })
      if (problem !== undefined) return sendProblem(response, problem)
      answerByCalls(this.#init, this, request, response).catch((error: unknown) => {
        if (response.destroyed) return
        const found = serviceProblemOf(error)
        if (found === INTERNAL_ERROR)
          log.error({ error, url: request.url }, 'a request of a local program could not be answered')
        sendProblem(response, found)
      })
    }
    server.on('request', answer)
    return server
  }
}

/**
 * A client that has sent its last byte may wait for its answer, or be gone. An interim answer is ignored by the one and resets the
 * connection of the other, which the next write shows.
 */
function noticeDisconnect({ socket, httpVersionMinor }: IncomingMessage, response: ServerResponse): void {
  if (httpVersionMinor === 0) return
  let timer: NodeJS.Timeout | undefined
  const probe = (): void => {
    if (response.headersSent) return
    response.writeProcessing()
    timer = setTimeout(probe, PROBE_MS).unref()
  }
  socket.once('end', probe)
  response.once('close', () => {
    clearTimeout(timer)
    socket.off('end', probe)
  })
}
