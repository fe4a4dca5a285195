/**
 * Implements the `ports` of a server (SPEC X10). The peer listens on these TCP ports and forwards each connection to the server
 * byte for byte.
 *
 * The listeners outlive the server's processes. From the moment one process is told to stop until the next process is ready,
 * new connections are accepted and held. No request is ever sent twice, and connections reach the server in their order of
 * arrival. A held connection that its client closes is never forwarded, unless the recipe has `halfClose`. Its client has given
 * up, and its request could overwrite a newer write that another member has acknowledged.
 */
import { createServer, type Server, type Socket } from 'node:net'
import { CallError } from '../../../../src/errors.ts'
import { CLIENT_DESCRIPTORS, type ClientSlot } from '../../../base/os/descriptor-budget.ts'
import { holdersOf, isPortTaken } from '../../../base/os/listening-ports.ts'
import { NotStarted } from '../../../base/os/not-started.ts'
import { isDualStack, listeningAddresses } from '../../../base/os/port-addresses.ts'
import { obstacle } from '../../../base/os/system-errors.ts'
import { ABANDONED_CONNECTION } from '../../../peer/calls/call-counter.ts'
import { type Allowance, ClientConnection, cut } from './forwarding.ts'

export type PortPairs = readonly (readonly [outer: number, inner: number])[]

export interface HeldPortsInit {
  /** The addresses to listen on. An empty list means loopback. */
  addresses: readonly string[]
  /** The longest time that a connection is held, in milliseconds. */
  waitMs: number
  /** How many connections may be held. Each uses a file descriptor, and the peer needs descriptors for its own work too. @default 4096 */
  maxWaiting?: number
  /** How many bytes the peer may read from all held connections together. @default 64 MiB */
  maxQueuedBytes?: number
  /**
   * After this many milliseconds, connections are forwarded to a server that is listening but not ready. The server may be
   * waiting for a quorum, and operators must be able to reach it.
   * @default 10000
   */
  unreadyMs?: number
  /** Called when a connection fails, cannot be accepted, or is dropped with its request. */
  failed?(reason: string): void
  /** Called once for each connection. @param error undefined unless the connection has failed or was abandoned */
  counted?(error: CallError | undefined): void
}

/**
 * Before the server stops, connections younger than this many milliseconds are given the same amount of time to finish, because
 * they probably carry a single request.
 */
const SHORT_MS = 500
/**
 * The TCP keepalive delay in milliseconds. The server's own keepalive only reaches the peer, so the peer has to detect vanished
 * clients.
 */
const KEEP_ALIVE_MS = 60_000
/** How many held connections are released at first, and after how many milliseconds without a closed connection that count doubles. */
const FIRST_RELEASED = 16
const DOUBLING_MS = 250
const BACKLOG = 4096
const MAX_QUEUED_BYTES = 64 * 2 ** 20
/** The error codes on a host without IPv6. */
const NO_IPV6: ReadonlySet<unknown> = new Set(['EADDRNOTAVAIL', 'EAFNOSUPPORT'])

export class HeldPorts {
  readonly #init: HeldPortsInit & { maxWaiting: number; unreadyMs: number }
  /** Maps each port of the peer to the corresponding port of the server. */
  #wanted = new Map<number, number>()
  /** The listeners, keyed by "address port". */
  readonly #listeners = new Map<string, { port: number; server: Server }>()
  /** The held connections, in order of arrival, each with its port and the timer that closes it. */
  readonly #waiting = new Map<ClientConnection, { port: number; timer: NodeJS.Timeout }>()
  readonly #allowance: Allowance
  /** The connections being forwarded, each with the time at which forwarding began. */
  readonly #passed = new Map<Socket, number>()
  #isHolding = true
  #keepsHalfClosed = false
  #unreadyTimer: NodeJS.Timeout | undefined
  /** The timer of the `release` call in progress. Callbacks compare against it to detect that they are stale. */
  #releaseTimer: NodeJS.Timeout | undefined
  #onClosed: (() => void) | undefined

  constructor(init: HeldPortsInit) {
    this.#init = { maxWaiting: 4096, unreadyMs: 10_000, ...init }
    this.#allowance = { bytes: init.maxQueuedBytes ?? MAX_QUEUED_BYTES }
  }

  /**
   * Returns why a version with these ports could not serve, or undefined if it could. This is called while the old version is
   * running.
   * @param ownPids lists the processes of the old version, whose ports will become free. It is undefined for a systemd unit,
   * whose processes the peer cannot examine. The server's own ports are then not checked.
   */
  async check(pairs: PortPairs, ownPids: (() => Promise<number[]>) | undefined): Promise<NotStarted | undefined> {
    const isOwn = async (port: number): Promise<boolean> => {
      const holders = holdersOf(port)
      const own = (await ownPids?.()) ?? []
      return holders.length > 0 && holders.every(({ pid }) => own.includes(pid))
    }
    const held = new Set([...this.#listeners.values()].map(({ port }) => port))
    // Skip the ports that are known to belong to the peer or its server, because finding a port's owner means scanning all of
    // /proc while this member holds the upgrade permit. A server that is receiving connections is known to own its ports.
    const known = new Set([...held, ...(this.#isHolding ? [] : this.#wanted.values())])
    for (const [outer, inner] of pairs) {
      if (ownPids !== undefined && !known.has(inner) && (await isPortTaken(inner)) && !(await isOwn(inner)))
        return new NotStarted(`port ${inner}, which the server needs, is in use${describeHolder(inner)}`, {
          fix: FREE_PORT
        })
      for (const address of held.has(outer) ? [] : this.#addresses) {
        const server = createServer()
        const error = await this.#listen(server, address, outer)
        if (server.listening) await new Promise((resolve) => server.close(resolve))
        if (error !== undefined && !(error.code === 'EADDRINUSE' && (await isOwn(outer))))
          return describeFailure(error, address, outer)
      }
    }
    return undefined
  }

  /**
   * Keeps half-closed connections until the next call of `open`. This is called before the old version stops, so that a new
   * version with `halfClose` gets the connections that were held for it.
   */
  keepHalfClosed(): void {
    this.#keepsHalfClosed = true
  }

  /**
   * Listens on exactly these ports. If a port cannot be opened, `reopen` reports the reason.
   * @param halfClose the setting of the version that will get the held connections
   */
  async open(pairs: PortPairs, halfClose = false): Promise<void> {
    this.#wanted = new Map(pairs)
    this.#keepsHalfClosed = halfClose
    for (const [key, { port, server }] of this.#listeners) {
      if (this.#wanted.has(port)) continue
      server.close()
      this.#listeners.delete(key)
    }
    for (const [client, { port }] of this.#waiting) {
      if (!this.#wanted.has(port)) this.#drop(client)
      else if (client.socket.readableEnded && !halfClose) this.#abandon(client)
    }
    await this.reopen()
  }

  /** Opens any missing listeners. Returns the reason why a listener cannot be opened, or undefined if all are open. */
  async reopen(): Promise<string | undefined> {
    for (const port of this.#wanted.keys())
      for (const address of this.#addresses) {
        const key = `${address} ${port}`
        if (this.#listeners.has(key)) continue
        const options = { pauseOnConnect: true, allowHalfOpen: true, noDelay: true }
        const keepAlive = { keepAlive: true, keepAliveInitialDelay: KEEP_ALIVE_MS }
        const server = createServer({ ...options, ...keepAlive }, (client) => this.#accept(client, port))
        this.#listeners.set(key, { port, server })
        const error = await this.#listen(server, address, port)
        if (error === undefined) continue
        this.#listeners.delete(key)
        return describeFailure(error, address, port).message
      }
    return undefined
  }

  get #addresses(): readonly string[] {
    return listeningAddresses(this.#init.addresses)
  }

  #listen(server: Server, host: string, port: number): Promise<NodeJS.ErrnoException | undefined> {
    return new Promise((resolve) => {
      server.on('error', (error: NodeJS.ErrnoException) => {
        // At the open file limit, `accept` fails but the listener keeps running.
        if (server.listening) this.#init.failed?.(`port ${port} did not accept a connection: ${obstacle(error)}`)
        const isOptional = this.#init.addresses.length === 0 && host === '::1' && NO_IPV6.has(error.code)
        resolve(isOptional ? undefined : error)
      })
      const ipv6Only = !isDualStack(this.#init.addresses)
      server.listen({ host, port, ipv6Only, backlog: BACKLOG }, () => resolve(undefined))
    })
  }

  #accept(accepted: Socket, port: number): void {
    const client = new ClientConnection(accepted, this.#allowance)
    // The peer cannot tell whether a connection of an unknown protocol is idle or inside a transaction, so it never evicts one.
    const slot: ClientSlot = {
      descriptors: 2,
      idleSince: () => Number.POSITIVE_INFINITY,
      evict: () => cut(client.socket)
    }
    if (!CLIENT_DESCRIPTORS.acquire(slot)) {
      this.#init.failed?.(`a connection to port ${port} was closed, because the peer is short of file descriptors`)
      return cut(client.socket)
    }
    client.socket.once('close', () => CLIENT_DESCRIPTORS.release(slot))
    if (!this.#isHolding) {
      if (this.#waiting.size === 0) return void this.#pass(client, port)
      // The new connection must not overtake the held connections. The oldest one is forwarded in its place, so that the queue
      // drains however many new connections arrive.
      this.#passOldest()
    }
    const refuse = (why: string): void => {
      this.#fail(`a connection to port ${port} was closed, because ${why}`)
      this.#drop(client)
    }
    if (this.#waiting.size >= this.#init.maxWaiting) return refuse('too many connections are waiting for the server')
    const timer = setTimeout(refuse, this.#init.waitMs, 'the server did not start in time')
    this.#waiting.set(client, { port, timer })
    client.socket.once('error', () => this.#abandon(client))
    client.socket.once('end', () => (this.#keepsHalfClosed ? undefined : this.#abandon(client)))
  }

  /** Resets and counts a connection that its client has closed, if the connection is still held. */
  #abandon(client: ClientConnection): void {
    const held = this.#waiting.get(client)
    if (held === undefined) return
    // The health checks of load balancers connect and leave without sending anything, which is not worth a warning.
    if (client.socket.readableEnded && client.socket.bytesRead > 0)
      this.#init.failed?.(
        `a request to port ${held.port} was dropped, because its client closed the connection while it was waiting for the server; if your clients half-close their connections, set "halfClose: true" in the recipe`
      )
    this.#init.counted?.(ABANDONED_CONNECTION)
    this.#drop(client)
  }

  #drop(client: ClientConnection): void {
    this.#dequeue(client)
    cut(client.socket)
  }

  #dequeue(client: ClientConnection): void {
    clearTimeout(this.#waiting.get(client)?.timer)
    this.#waiting.delete(client)
  }

  #fail(reason: string): void {
    this.#init.failed?.(reason)
    this.#init.counted?.(new CallError('Unavailable', reason))
  }

  /** Forwards the connection that has waited longest, and returns its socket. At least one connection must be held. */
  #passOldest(): Socket {
    const [client, { port }] = this.#waiting.entries().next().value!
    this.#dequeue(client)
    return this.#pass(client, port)
  }

  #pass(client: ClientConnection, port: number): Socket {
    const inner = this.#wanted.get(port)!
    const passed = client.socket
    client.forward(inner, (error) => {
      if (error === undefined) this.#init.counted?.(undefined)
      else this.#fail(`the server did not accept a connection on port ${inner}: ${obstacle(error)}`)
    })
    this.#passed.set(passed, performance.now())
    passed.once('close', () => {
      this.#passed.delete(passed)
      this.#onClosed?.()
    })
    return passed
  }

  /** Starts holding new connections. */
  hold(): void {
    clearTimeout(this.#unreadyTimer)
    this.#unreadyTimer = undefined
    this.#releaseTimer = undefined
    this.#isHolding = true
  }

  /** Gives recently opened connections a moment to finish. Long-lived pool connections stay open until the server closes them. */
  async settle(): Promise<void> {
    const since = performance.now() - SHORT_MS
    const young = [...this.#passed].flatMap(([client, openedAt]) => (openedAt > since ? [client] : []))
    if (young.length === 0) return
    const settled = Promise.withResolvers<void>()
    const timer = setTimeout(settled.resolve, SHORT_MS)
    this.#onClosed = () => {
      if (!young.some((client) => this.#passed.has(client))) settled.resolve()
    }
    await settled.promise
    clearTimeout(timer)
    this.#onClosed = undefined
  }

  /** Called when a new server process has started but is not ready yet. */
  onStarted(): void {
    const releaseIfListening = async (): Promise<void> => {
      const listens = await Promise.all([...this.#wanted.values()].map(isPortTaken))
      if (this.#unreadyTimer !== timer || !this.#isHolding) return
      if (listens.includes(true)) this.release()
      else timer.refresh()
    }
    const timer = setTimeout(() => void releaseIfListening().catch(() => timer.refresh()), this.#init.unreadyMs).unref()
    this.#unreadyTimer = timer
  }

  /** The number of held connections. */
  get waiting(): number {
    return this.#waiting.size
  }

  /**
   * Stops holding connections, and forwards the held connections in order of arrival. Forwarding them all at once could
   * exceed the server's connection limit, which is 100 in PostgreSQL. So only a few are forwarded at first, and one more is
   * forwarded whenever a forwarded connection closes. If no connection closes for a while, the connections probably belong to
   * pools, and the number of forwarded connections doubles.
   */
  release(): void {
    if (!this.#isHolding) return
    clearTimeout(this.#unreadyTimer)
    this.#isHolding = false
    let allowed = FIRST_RELEASED
    const passNext = (count: number): void => {
      if (this.#releaseTimer !== doubling) return
      for (let left = count; left > 0 && this.#waiting.size > 0; left--)
        this.#passOldest().once('close', () => passNext(1))
      if (this.#waiting.size > 0) doubling.refresh()
    }
    const doubling = setTimeout(() => {
      passNext(allowed)
      allowed *= 2
    }, DOUBLING_MS).unref()
    this.#releaseTimer = doubling
    passNext(allowed)
  }

  /** Closes all listeners and connections. `open` may be called again afterwards. */
  async close(): Promise<void> {
    this.hold()
    for (const client of this.#passed.keys()) cut(client)
    await this.open([])
  }
}

const FREE_PORT = 'free up that port'

function describeHolder(port: number): string {
  const [holder] = holdersOf(port)
  return holder === undefined ? '' : ` by ${holder.name} (process ${holder.pid})`
}

function describeFailure(error: NodeJS.ErrnoException, address: string, port: number): NotStarted {
  const problem = `the peer cannot listen on port ${port} of ${address}`
  if (error.code === 'EADDRINUSE')
    return new NotStarted(`${problem}, because the port is in use${describeHolder(port)}`, { fix: FREE_PORT })
  if (error.code === 'EACCES')
    return new NotStarted(problem, {
      fix: `to allow that port, run "sysctl -w net.ipv4.ip_unprivileged_port_start=${port}"`
    })
  return new NotStarted(`${problem}: ${obstacle(error)}`, { fix: "correct the peer's --ports-address" })
}
