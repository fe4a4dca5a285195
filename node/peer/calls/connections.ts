/**
 * Manages the wires that carry calls (SPEC N8, N9). There is one wire per pair of peers and direction. The caller opens it
 * on demand and closes it after a period of inactivity.
 */
import { CallError, notExecuted } from '../../../src/errors.ts'
import { CONNECT_MS, RETRY_AFTER_MS, WIRE_IDLE_MS } from '../../../src/overlay/routing/call-waits.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import type { Call, ReceivedCall } from '../../base/encoding/call.ts'
import type { Encoded } from '../../base/encoding/encoded-value.ts'
import { repeat } from '../../base/os/repeating.ts'
import type { Wires } from '../network/network.ts'
import type { Wire } from '../network/wire.ts'
import { CallClient } from './client.ts'
import type { Admit, CallerQueue, CallServer, Serve } from './server.ts'
import { type HeadSeen, type HeadSource, LogHeadHeader, type TicketSource } from './write-batch.ts'

export interface CallsInit {
  wires: Wires
  /** Provides this peer's upgrade log head and statement digest. Programs that are not peers omit it. */
  head?: HeadSource
  headSeen?: HeadSeen
  /** Called when a peer could not be reached at any known address. */
  unreached?(peer: string): void
  /** Provides the ticket that admits this program to a private fleet. */
  ticket?: TicketSource
  /** The maximum number of concurrently executing calls per caller. Further calls wait in a queue for that caller. @default 256 */
  concurrency?: number
  /** Whether a draining object may need a nested call, which then passes its caller's queue. @default false */
  isForDrain?(call: ReceivedCall): boolean
  /** How long a wire may be idle before it is closed, in milliseconds. @default 60000 */
  idleMs?: number
}

const PROTOCOL = 'call/1.3.0'
/** An embedded peer holds a silent wire of this protocol, so that its neighbours keep the connection open (`kept-neighbours.ts`). */
const IDLE_PROTOCOL = 'call/1.1.0'
export const CALL_PROTOCOLS: readonly string[] = [PROTOCOL, IDLE_PROTOCOL]

/** Only a client of release 0.11.0 or older sends anything on such a wire. */
function acceptIdle(wire: Wire): void {
  wire.listen({ data: () => wire.abort(`${IDLE_PROTOCOL} no longer carries calls`), closed: () => undefined })
}

export const createCalls = (init: CallsInit): Calls => new Calls(init)

/**
 * Owns a `CallClient` for each peer that this process calls, and a `CallServer` for each inbound wire. All wires of one caller
 * share a concurrency limit.
 */
export class Calls {
  readonly #init: CallsInit
  readonly #clients = new Map<string, CallClient>()
  /** Clients whose relayed connection has been superseded by a direct connection. They are kept until their last call completes. */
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
    const idleMs = init.idleMs ?? WIRE_IDLE_MS
    this.#endSweeps = repeat(idleMs / 4, () => {
      this.#closeIdle(idleMs)
      for (const server of this.#servers) server.enforceTicket()
    })
  }

  /**
   * Calls a peer, connecting first if necessary. Rejects with CallError, which is `Unavailable` only if the callee definitely
   * did not receive the call.
   */
  call(peer: string, addresses: string[], call: Call): Promise<Encoded> {
    const client = this.#clients.get(peer)
    return client?.isUsable ? client.call(call) : this.#connectAndCall(peer, addresses, call)
  }

  async #connectAndCall(peer: string, addresses: string[], call: Call): Promise<Encoded> {
    const startedAt = performance.now()
    const client = await this.#connected(peer, addresses, call)
    const timeoutMs = Math.floor(call.timeoutMs - (performance.now() - startedAt))
    if (timeoutMs < 1)
      throw new CallError('Unavailable', `the call timed out while connecting to peer ${peer}; the call was not sent`)
    return await client.call({ ...call, timeoutMs })
  }

  inFlight(peer: string): number {
    return this.#clients.get(peer)?.inFlight ?? 0
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#endSweeps()
    for (const client of [...this.#clients.values(), ...this.#replaced]) client.abort('this peer is stopping')
    await Promise.all([...this.#servers].map((server) => server.close()))
  }

  /**
   * Accepts calls from other peers and executes them with `serve`.
   * @param admit Returns an error if a peer is not allowed to call. By default, every peer is allowed.
   */
  async serve(serve: Serve, admit: Admit = () => undefined): Promise<void> {
    // The server is imported lazily because programs that only make calls do not need it.
    const { CallerQueue, CallServer } = await import('./server.ts')
    const accept = (wire: Wire): void => {
      if (this.#isClosed) return wire.abort('this peer is stopping')
      const queue = this.#queues.getOrInsertComputed(wire.peer, () => new CallerQueue(this.#init.concurrency ?? 256))
      const server = new CallServer({
        wire,
        queue,
        header: new LogHeadHeader(this.#head),
        headSeen: this.#headSeen,
        admit,
        isForDrain: this.#init.isForDrain,
        serve,
        ended: () => this.#servers.delete(server)
      })
      this.#servers.add(server)
    }
    await Promise.all([this.#init.wires.serve(PROTOCOL, accept), this.#init.wires.serve(IDLE_PROTOCOL, acceptIdle)])
  }

  /**
   * Waits for a wire to the peer. Concurrent calls share one connection attempt, but each call stops waiting at its own
   * deadline or cancellation.
   */
  async #connected(peer: string, addresses: string[], { timeoutMs, signal }: Call): Promise<CallClient> {
    if (this.#isClosed) throw new CallError('Unavailable', 'this peer is stopping')
    const connecting = this.#connecting.getOrInsertComputed(peer, () =>
      this.#connect(peer, addresses).finally(() => this.#connecting.delete(peer))
    )
    const { promise: ended, reject } = Promise.withResolvers<never>()
    const cancel = (): void =>
      reject(notExecuted('Cancelled', `call to ${peer}: cancelled by its caller; not executed`))
    const expire = (): void =>
      reject(
        new CallError('Unavailable', `peer ${peer} did not respond within ${exactDuration(Math.round(timeoutMs))}`)
      )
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
    let wire: Wire
    try {
      wire = await this.#init.wires.wire(peer, addresses, PROTOCOL, AbortSignal.timeout(CONNECT_MS))
    } catch (error) {
      this.#init.unreached?.(peer)
      throw new CallError('Unavailable', (error as Error).message, {
        retryAfterMs: RETRY_AFTER_MS.unreachedPeer,
        cause: error
      })
    }
    if (this.#isClosed) wire.abort('this peer is stopping')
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
