/** Connections to a program (SPEC Y4). Requests that may be repeated use them again. */
import type { Socket } from 'node:net'
import { type HttpRequest, type HttpResponse, signalOf } from '../../http1/message.ts'
import type { OnRead } from '../../http1/reused-buffer.ts'
import { type ConnectionOwner, ServiceConnection, StaleConnection } from '../../http1/service-connection.ts'

/** An idle connection is closed after this time, which is shorter than services wait for a next request. */
const IDLE_MS = 1_000
/** A service that may serve one connection at a time is not left waiting for an idle one longer than this. */
const TRIAL_MS = 20
/** Pause between two trials. */
const NEXT_TRIAL_MS = 10_000

/**
 * Some services read only one connection until its end. So connections are left open only after an answer has arrived while another
 * connection was idle.
 */
export class ReusedConnections {
  readonly #connect: (onRead: OnRead) => Socket
  /** The latest last. */
  readonly #idle: { connection: ServiceConnection; since: number }[] = []
  /** Idle ones that belong to a connection of a client. */
  readonly #ofClients = new Map<AbortSignal, { connection: ServiceConnection; since: number }>()
  readonly #all = new Set<ServiceConnection>()
  readonly #sweep: NodeJS.Timeout
  #isConcurrent = false
  #trial: ServiceConnection | null = null
  #nextTrialAt = 0

  constructor(connect: (onRead: OnRead) => Socket) {
    this.#connect = connect
    this.#sweep = setInterval(() => this.#closeIdle(performance.now() - IDLE_MS), IDLE_MS / 2).unref()
  }

  /** @throws Error */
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

  /** An answer arrives on a connection that is not idle. */
  #onAnswer(): void {
    if (this.#trial === null) return
    this.#isConcurrent = true
    this.#trial = null
  }

  destroy(): void {
    clearInterval(this.#sweep)
    for (const connection of this.#all) connection.destroy(new Error('the object stops'))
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

  /** The program sees a connection for each of a client, and for as long, as if the client were connected directly. */
  #acquireFor(client: AbortSignal): ServiceConnection {
    const kept = this.#ofClients.get(client)
    this.#ofClients.delete(client)
    return kept?.connection ?? this.#openFor(client)
  }

  #openFor(client: AbortSignal): ServiceConnection {
    const connection = this.#open({
      free: () => {
        // Code may make several requests of one.
        if (this.#ofClients.has(client)) connection.destroy()
        else this.#ofClients.set(client, { connection, since: performance.now() })
      },
      closed: () => {
        client.removeEventListener('abort', leave)
        if (this.#ofClients.get(client)?.connection === connection) this.#ofClients.delete(client)
      }
    })
    const leave = (): void => connection.destroy(new Error('the client has disconnected'))
    if (client.aborted) leave()
    client.addEventListener('abort', leave)
    return connection
  }

  /** @param owner without `free` the connection is closed after its answer */
  #open(owner: ConnectionOwner = {}): ServiceConnection {
    const connection = new ServiceConnection(this.#connect, {
      ...owner,
      answers: () => this.#onAnswer(),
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
    for (const { connection, since } of [...this.#idle, ...this.#ofClients.values()])
      if (since < before) connection.destroy()
  }
}
