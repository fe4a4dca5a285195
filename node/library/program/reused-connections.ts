/**
 * A pool of keep-alive connections to a program. Only requests that are safe to retry reuse a connection, because a
 * program may close an idle connection at any moment, and nobody could then tell whether it had read the request.
 */
import type { Socket } from 'node:net'
import { type HttpRequest, type HttpResponse, signalOf } from '../../base/http/message.ts'
import type { OnRead } from '../../base/http/reused-buffer.ts'
import { type ConnectionOwner, ServiceConnection, StaleConnection } from '../../base/http/service-connection.ts'

/** An idle connection is closed after this time, which is shorter than the usual keep-alive timeout of services. */
const IDLE_MS = 1_000
/** How long a trial keeps a connection idle. A service that handles only one connection at a time is blocked for no longer than this. */
const TRIAL_MS = 20
/** The minimum interval between two trials. */
const NEXT_TRIAL_MS = 10_000

/**
 * The connection pool. Some services handle only one connection at a time, so an idle connection would block them. The pool
 * therefore starts with trials, in which it briefly keeps a single connection idle. A response on another connection during a
 * trial proves that the service handles connections concurrently. Only then does the pool keep shared connections open.
 */
export class ReusedConnections {
  readonly #connect: (onRead: OnRead) => Socket
  /** The idle shared connections, oldest first. */
  readonly #idle: { connection: ServiceConnection; since: number }[] = []
  /** The idle connections that are each dedicated to one client connection. */
  readonly #idleByClient = new Map<AbortSignal, { connection: ServiceConnection; since: number }>()
  readonly #all = new Set<ServiceConnection>()
  readonly #sweep: NodeJS.Timeout
  #isConcurrent = false
  #trial: ServiceConnection | null = null
  #nextTrialAt = 0

  constructor(connect: (onRead: OnRead) => Socket) {
    this.#connect = connect
    this.#sweep = setInterval(() => this.#closeIdle(performance.now() - IDLE_MS), IDLE_MS / 2).unref()
  }

  /** Sends a request. If a reused connection turns out to be closed, the request is retried once on a new connection. */
  request(request: HttpRequest): Promise<HttpResponse> {
    const { method, body, client } = request
    const isRepeatable = body === null && (method === 'GET' || method === 'HEAD' || method === 'OPTIONS')
    if (!isRepeatable) return this.#open().request(request)
    const connection = client === undefined ? this.#acquire() : this.#acquireFor(client.connection)
    return connection.request(request, true).catch((error) => {
      if (!(error instanceof StaleConnection) || signalOf(request)?.aborted) throw error
      return this.#open().request(request)
    })
  }

  /** Called when a response arrives. If a trial connection is idle at that moment, the service can serve connections concurrently. */
  #onResponse(): void {
    if (this.#trial === null) return
    this.#isConcurrent = true
    this.#trial = null
  }

  destroy(): void {
    clearInterval(this.#sweep)
    for (const connection of this.#all) connection.destroy(new Error('the object is stopping'))
  }

  #acquire(): ServiceConnection {
    const connection = this.#idle.pop()?.connection
    if (connection === undefined) return this.#openShared()
    if (this.#trial === connection) this.#trial = null
    return connection
  }

  #openShared(): ServiceConnection {
    const connection = this.#open({
      free: () => this.#release(connection),
      closed: () => {
        const at = this.#idle.findIndex((one) => one.connection === connection)
        if (at !== -1) this.#idle.splice(at, 1)
        if (this.#trial === connection) this.#trial = null
      }
    })
    return connection
  }

  /**
   * Returns the connection dedicated to a client. The program sees one connection per client connection, as if the client had
   * connected directly. The dedicated connection is closed when the client's connection closes.
   */
  #acquireFor(client: AbortSignal): ServiceConnection {
    const kept = this.#idleByClient.get(client)
    this.#idleByClient.delete(client)
    return kept?.connection ?? this.#openFor(client)
  }

  #openFor(client: AbortSignal): ServiceConnection {
    const connection = this.#open({
      free: () => {
        // An adapter may turn one client request into several concurrent requests. Keep only one of their connections.
        if (this.#idleByClient.has(client)) connection.destroy()
        else this.#idleByClient.set(client, { connection, since: performance.now() })
      },
      closed: () => {
        client.removeEventListener('abort', leave)
        if (this.#idleByClient.get(client)?.connection === connection) this.#idleByClient.delete(client)
      }
    })
    const leave = (): void => connection.destroy(new Error('the client has disconnected'))
    if (client.aborted) leave()
    client.addEventListener('abort', leave)
    return connection
  }

  /** @param owner callbacks for the connection. If `free` is omitted, the connection is closed after the first response. */
  #open(owner: ConnectionOwner = {}): ServiceConnection {
    const connection = new ServiceConnection(this.#connect, {
      ...owner,
      answers: () => this.#onResponse(),
      closed: () => {
        this.#all.delete(connection)
        owner.closed?.()
      }
    })
    this.#all.add(connection)
    return connection
  }

  #release(connection: ServiceConnection): void {
    const now = performance.now()
    if (!this.#isConcurrent) {
      if (this.#trial !== null || now < this.#nextTrialAt) return connection.destroy()
      this.#trial = connection
      setTimeout(() => this.#endTrial(connection), TRIAL_MS).unref()
    }
    this.#idle.push({ connection, since: now })
  }

  #endTrial(connection: ServiceConnection): void {
    if (this.#trial !== connection) return
    this.#nextTrialAt = performance.now() + NEXT_TRIAL_MS
    connection.destroy()
  }

  #closeIdle(before: number): void {
    for (const { connection, since } of [...this.#idle, ...this.#idleByClient.values()])
      if (since < before) connection.destroy()
  }
}
