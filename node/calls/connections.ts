/**
 * The wires for calls (SPEC N7 to N11): one per pair of peers and direction, opened on demand by the side that calls, closed when
 * it has been idle for a while.
 */
import { CallError, notExecuted } from '../../src/errors.ts'
import { exactDuration } from '../../src/schedule/duration.ts'
import type { Call } from '../encoding/call.ts'
import type { Encoded } from '../encoding/encoded-value.ts'
import type { Wires } from '../network/network.ts'
import type { Wire } from '../network/wire.ts'
import { repeat } from '../os/repeating.ts'
import { CallClient } from './client.ts'
import type { Admit, CallerQueue, CallServer, Serve } from './server.ts'
import { type HeadSeen, type HeadSource, LogHeadHeader, type TicketSource } from './write-batch.ts'

export interface CallsInit {
  wires: Wires
  /** Log head and statements of this peer; absent in a program that is no peer. */
  head?: HeadSource
  headSeen?: HeadSeen
  /** A peer could not be reached at any known address. */
  unreached?(peer: string): void
  /** What admits this program to a private fleet. */
  ticket?: TicketSource
  /** Calls of one caller that run at once. Others wait in the caller's own queue. @default 256 */
  concurrency?: number
  /** A wire that was idle for this long is closed, ms. @default 60000 */
  idleMs?: number
}

export const CALL_PROTOCOL = 'call/1.1.0'
/** The bound on dialling and opening a wire. It leaves time to call another replica. */
const CONNECT_MS = 3_000
/** A peer that cannot be reached may be restarting. */
const UNREACHED_RETRY_MS = 200

export const createCalls = (init: CallsInit): Calls => new Calls(init)

export class Calls {
  readonly #init: CallsInit
  readonly #clients = new Map<string, CallClient>()
  /** Clients on relayed connections that a direct one replaced, until their last call has ended. */
  readonly #replaced = new Set<CallClient>()
  readonly #connecting = new Map<string, Promise<CallClient>>()
  readonly #servers = new Set<CallServer>()
  readonly #queues = new Map<string, CallerQueue>()
  readonly #head: HeadSource
  readonly #headSeen: HeadSeen
  readonly #endSweeps: () => void
  #isClosed = false

  constructor(init: CallsInit) {
    this.#init = init
    this.#head = init.head ?? (() => undefined)
    this.#headSeen = init.headSeen ?? (() => undefined)
    const idleMs = init.idleMs ?? 60_000
    this.#endSweeps = repeat(idleMs / 4, () => this.#closeIdle(idleMs))
  }

  /** Rejects with CallError; `Unavailable` only if the callee certainly did not receive the call. */
  call(peer: string, addresses: string[], call: Call): Promise<Encoded> {
    const client = this.#clients.get(peer)
    return client?.isUsable ? client.call(call) : this.#connectAndCall(peer, addresses, call)
  }

  async #connectAndCall(peer: string, addresses: string[], call: Call): Promise<Encoded> {
    const startedAt = performance.now()
    const client = await this.#connected(peer, addresses, call)
    const timeoutMs = Math.floor(call.timeoutMs - (performance.now() - startedAt))
    if (timeoutMs < 1) throw new CallError('Unavailable', `peer ${peer} was reached too late; the call was not sent`)
    return await client.call({ ...call, timeoutMs })
  }

  inFlight(peer: string): number {
    return this.#clients.get(peer)?.inFlight ?? 0
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#endSweeps()
    for (const client of [...this.#clients.values(), ...this.#replaced]) client.abort('this peer stops')
    await Promise.all([...this.#servers].map((server) => server.close()))
  }

  /**
   * Accepts calls of other peers, and executes them with `serve`.
   * @param admit why a peer may not call here; by default every peer may
   */
  async serve(serve: Serve, admit: Admit = () => undefined): Promise<void> {
    // A program that only calls need not load what serves calls.
    const { CallerQueue, CallServer } = await import('./server.ts')
    await this.#init.wires.serve(CALL_PROTOCOL, (wire) => {
      if (this.#isClosed) return wire.abort('this peer stops')
      const queue = this.#queues.get(wire.peer) ?? new CallerQueue(this.#init.concurrency ?? 256)
      this.#queues.set(wire.peer, queue)
      const server = new CallServer({
        wire,
        queue,
        header: new LogHeadHeader(this.#head),
        headSeen: this.#headSeen,
        admit,
        serve,
        ended: () => this.#servers.delete(server)
      })
      this.#servers.add(server)
    })
  }

  /** All calls that need a wire share one attempt to open it. Each waits only until its own deadline or cancellation. */
  async #connected(peer: string, addresses: string[], { timeoutMs, signal }: Call): Promise<CallClient> {
    if (this.#isClosed) throw new CallError('Unavailable', 'this peer stops')
    let connecting = this.#connecting.get(peer)
    if (connecting === undefined) {
      connecting = this.#connect(peer, addresses).finally(() => this.#connecting.delete(peer))
      this.#connecting.set(peer, connecting)
    }
    const { promise: ended, reject } = Promise.withResolvers<never>()
    const cancel = (): void =>
      reject(notExecuted('Cancelled', `call to ${peer}: cancelled by its caller; not executed`))
    const expire = (): void =>
      reject(new CallError('Unavailable', `peer ${peer} did not answer within ${exactDuration(Math.round(timeoutMs))}`))
    const timer = setTimeout(expire, timeoutMs)
    if (signal?.aborted) cancel()
    signal?.addEventListener('abort', cancel, { once: true })
    try {
      return await Promise.race([connecting, ended])
    } finally {
      clearTimeout(timer)
      signal?.removeEventListener('abort', cancel)
    }
  }

  async #connect(peer: string, addresses: string[]): Promise<CallClient> {
    const signal = AbortSignal.timeout(CONNECT_MS)
    let wire: Wire
    try {
      wire = await this.#init.wires.wire(peer, addresses, CALL_PROTOCOL, signal)
    } catch (error) {
      this.#init.unreached?.(peer)
      throw new CallError('Unavailable', (error as Error).message, { retryAfterMs: UNREACHED_RETRY_MS, cause: error })
    }
    if (this.#isClosed) wire.abort('this peer stops')
    const client = new CallClient(wire, new LogHeadHeader(this.#head, this.#init.ticket), this.#headSeen, () => {
      if (this.#clients.get(peer) === client) this.#clients.delete(peer)
      this.#replaced.delete(client)
    })
    const replaced = this.#clients.get(peer)
    if (replaced !== undefined) this.#replaced.add(replaced)
    this.#clients.set(peer, client)
    return client
  }

  #closeIdle(idleMs: number): void {
    const now = performance.now()
    for (const [peer, client] of this.#clients) {
      if (client.idleMs(now) < idleMs) continue
      this.#clients.delete(peer)
      void client.close()
    }
    for (const client of this.#replaced) if (client.idleMs(now) > 0) void client.close()
    for (const [peer, queue] of this.#queues) if (queue.isIdle) this.#queues.delete(peer)
  }
}
