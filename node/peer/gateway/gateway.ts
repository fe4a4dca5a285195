/**
 * Manages the HTTP listeners through which ordinary programs reach objects (SPEC Y8). Each listener serves one version of
 * one class. Listeners are opened and closed as the configuration changes.
 */
import type { Server as HttpServer } from 'node:http'
import { Server } from 'node:net'
import { setTimeout as delay, setImmediate } from 'node:timers/promises'
import type { Logger } from 'pino'
import { PlacedRefusal, Refusal } from '../../../src/errors.ts'
import { type Problem, withholdCause } from '../../base/http/problem.ts'
import { pollUntil } from '../../base/os/polling.ts'
import { isOwnHost, type Pinned, pin, pinnedOf, selectsListener } from '../config/http-address.ts'
import { formatListenerUrl, isAddressMissing, openPort } from '../dashboard/listener.ts'
import type { HeldSockets } from '../listeners/held-sockets.ts'
import { limitConnections } from '../listeners/request-origin.ts'
import type { CallingPeer } from './calls.ts'
import { MemoryBudget } from './memory-budget.ts'
import { RefusedHosts } from './refused-hosts.ts'
import { RequestOrder } from './request-order.ts'
import type { RequestRecorder } from './request-recorder.ts'
import { logWithheldCauses } from './withheld-causes.ts'

export type Flag = 'gateway' | 'proxy'

const FLAGS = ['gateway', 'proxy'] as const

/** Values of `--gateway` and `--proxy`. */
export type Addresses = Readonly<Record<Flag, readonly string[]>>

export interface Gateway {
  /** Returns the listeners that are waiting for their port, each with the reason. */
  closed(): { flag: Flag; text: string; refusal: Refusal }[]
  /** Returns the listeners that have a connected client, or have had one since this method was last called. */
  visited(): Listed[]
  /** Returns the listeners that refuse most of their requests for their host names. */
  refusing(): Listed[]
  /** Returns the number of requests that a listener has received, or undefined if its port is not open. */
  requestsAt(listener: Listed): number | undefined
  /** Opens and closes listeners to match the given addresses. */
  update(addresses: Addresses): Promise<void>
  /**
   * Stops accepting connections, and serves the connected clients for up to `timeoutMs`, telling each of them to close its
   * connection. It must be followed by `close`.
   */
  drain(timeoutMs: number): Promise<void>
  /** Stops accepting requests, and waits up to `timeoutMs` for running requests to finish. */
  close(timeoutMs: number): Promise<void>
}

/** The limit is high, because waiting clients accumulate while an object is overloaded, and connections above the limit are reset. */
const MAX_CONNECTIONS = 8192
const HEADERS_MS = 10_000
/** The delay between attempts to open a port that is in use. */
const RETRY_MS = 5_000
/** The time limit for receiving a `POST /call` request. */
const CALL_REQUEST_MS = 60_000
/** How long running requests may continue after their listener has been removed from the configuration. */
const REMOVED_MS = 60_000
const DEFAULT_WAIT_MS = 300_000
/** A drain keeps a connection open for this long after its last activity, because its client may be sending a request just now. */
const LINGER_MS = 1_000
const DRAIN_POLL_MS = 20
/** A gateway responds with this status only to an unknown host name. */
const MISDIRECTED = 421

/** The part that systemd plays for the listeners. */
export interface Activation {
  sockets: HeldSockets
  /** Resolves when a listener can serve the connections that were queued while the peer was down. */
  awaitService(pinned: Pinned): Promise<void>
}

export interface GatewayOptions extends Addresses {
  /** Values of `--allowed-host`. @default none */
  allowedHosts?: readonly string[]
  /** Values of `--proxy-name`. @default none */
  proxyNames?: readonly string[]
  /** Values of `--overwrite-forwarded-for`. @default none */
  overwriteForwardedFor?: readonly string[]
  /** Value of `--proxy-wait`. @default 300000 */
  proxyWaitMs?: number | null
  /** Value of `--record-requests`. @default none */
  recordRequests?: string | null
  /** Whether to keep retrying instead of throwing if a port is in use or the host lacks the address. @default false */
  awaitsPorts?: boolean
  /** @default the peer owns its sockets */
  activation?: Activation | undefined
}

/** The server behind a listener's port. */
interface Endpoint {
  readonly server: Server
  /** The number of requests that have arrived. */
  readonly requests: number
  readonly refusedHosts: RefusedHosts
  /** Lets the running requests end. Returns true if there are none, and no client has been active after the given time. */
  drain(since: number): boolean
  close(timeoutMs: number): Promise<void>
}

/** @throws Refusal AddressInUse, Usage */
export async function openGateway(
  options: GatewayOptions,
  peer: CallingPeer,
  log: Logger,
  budget = new MemoryBudget()
): Promise<Gateway> {
  const listeners = new Set<PinnedListener>()
  const { awaitsPorts = false, proxyWaitMs, recordRequests: record = null, overwriteForwardedFor = [] } = options
  const names = [...(options.allowedHosts ?? []), ...(options.proxyNames ?? [])]
  let recorder: RequestRecorder | undefined
  const waitMs = proxyWaitMs ?? DEFAULT_WAIT_MS
  /** Serializes updates, so that the last update wins. */
  let updating: Promise<unknown> = Promise.resolve()
  let isClosed = false
  /** A service may have listeners on several addresses, and a client may use any of them. */
  const orders = new Map<string, RequestOrder>()
  const endpointOf = async (flag: Flag, pinned: Pinned): Promise<Endpoint> => {
    if (flag === 'gateway') return new CallEndpoint(await callServer(pinned, names, peer, budget, log))
    const { ProxyServer } = await import('./proxy-server.ts')
    if (record !== null) recorder ??= await recorderFor(record, log)
    const key = `${pinned.class}@${pinned.version}`
    const overwritesForwardedFor = overwriteForwardedFor.some((one) => selectsListener(one, pinned))
    return new ProxyServer(
      { pinned, names, waitMs, overwritesForwardedFor, peer, budget, log, recorder },
      orders.getOrInsertComputed(key, () => new RequestOrder())
    )
  }
  const update = async (addresses: Addresses, isAwaited: IsAwaited): Promise<void> => {
    const wanted = FLAGS.flatMap((flag) => addresses[flag].map((text) => ({ flag, text })))
    for (const one of [...listeners].filter((listener) => !wanted.some(isSame(listener)))) {
      listeners.delete(one)
      void one.close(REMOVED_MS)
    }
    // Wait one turn for removed listeners to release their ports, because a new listener may need the same port.
    await setImmediate()
    await options.activation?.sockets.keepOnly(wanted.map(({ text }) => pinnedOf(text)!.place))
    for (const one of wanted) {
      if (isClosed) return
      if ([...listeners].some(isSame(one))) continue
      const pinned = pin(pinnedOf(one.text)!, peer.firstVersionOf)
      const listener = new PinnedListener(one, pinned, await endpointOf(one.flag, pinned), log, options.activation)
      listeners.add(listener)
      await listener.open(isAwaited)
    }
  }
  const gateway: Gateway = {
    closed: () =>
      [...listeners].flatMap(({ flag, text, refusal }) => (refusal === null ? [] : [{ flag, text, refusal }])),
    visited: () => [...listeners].filter((one) => one.takeVisit()),
    refusing: () => [...listeners].filter((one) => one.isRefusing),
    requestsAt: (wanted) => [...listeners].find(isSame(wanted))?.requests,
    update(addresses) {
      const before = updating
      const updated = before.then(() => update(addresses, always))
      // The failure is reported by the caller, which receives the error through the returned promise.
      updating = updated.catch(() => undefined)
      return updated
    },
    async drain(timeoutMs) {
      isClosed = true
      await updating
      await Promise.all([...listeners].map((one) => one.drain(timeoutMs)))
    },
    async close(timeoutMs) {
      isClosed = true
      await updating
      await Promise.all([...listeners].map((one) => one.close(timeoutMs)))
      await recorder?.close()
    }
  }
  try {
    await update(options, (refusal) => awaitsPorts && (refusal.code === 'AddressInUse' || isAddressMissing(refusal)))
  } catch (error) {
    await gateway.close(0)
    throw error
  }
  return gateway
}

async function recorderFor(path: string, log: Logger): Promise<RequestRecorder> {
  const { RequestRecorder } = await import('./request-recorder.ts')
  try {
    return new RequestRecorder(path, log)
  } catch (cause) {
    const fix = 'choose a file that the peer can write to'
    throw new PlacedRefusal('Usage', `--record-requests ${path}`, (cause as Error).message, { fix, cause })
  }
}

/** Returns true if a listener that cannot be opened should be retried later. Otherwise the error is thrown. */
type IsAwaited = (refusal: Refusal) => boolean

const always: IsAwaited = () => true

/** A listener as it is written in the configuration. */
export interface Listed {
  readonly flag: Flag
  readonly text: string
}

const isSame = (one: Listed) => (other: Listed) => one.flag === other.flag && one.text === other.text

/** One listener, bound to a single class and version. It can keep retrying its port, and it tracks whether it has clients. */
class PinnedListener implements Listed {
  readonly flag: Flag
  readonly text: string
  /** The reason why the port could not be opened, or null if it is open. */
  refusal: Refusal | null = null
  readonly #pinned: Pinned
  readonly #endpoint: Endpoint
  readonly #log: Logger
  readonly #activation: Activation | undefined
  #retry: NodeJS.Timeout | undefined
  /** Additional servers that pass their connections to the same endpoint, such as the server for the IPv6 address of `localhost`. */
  #others: Server[] = []
  #isClosed = false
  #clients = 0
  #hadClient = false

  constructor({ flag, text }: Listed, pinned: Pinned, endpoint: Endpoint, log: Logger, activation?: Activation) {
    this.flag = flag
    this.text = text
    this.#pinned = pinned
    this.#endpoint = endpoint
    this.#log = log
    this.#activation = activation
    endpoint.server.on('connection', (client) => {
      this.#clients += 1
      this.#hadClient = true
      client.once('close', () => {
        this.#clients -= 1
      })
    })
  }

  get requests(): number | undefined {
    return this.refusal === null ? this.#endpoint.requests : undefined
  }

  get isRefusing(): boolean {
    return this.#endpoint.refusedHosts.areMost(performance.now())
  }

  /** Returns true if a client is connected, or has connected since this method was last called. */
  takeVisit(): boolean {
    const hadClient = this.#hadClient || this.#clients > 0
    this.#hadClient = false
    return hadClient
  }

  async open(isAwaited: IsAwaited): Promise<void> {
    const activation = this.#activation
    if (!(await activation?.sockets.hasQueue(this.#pinned.place))) return await this.#listen(isAwaited)
    // The peer cannot start its objects before this method has returned. Until they serve, clients are better off in the queue.
    void activation!.awaitService(this.#pinned).then(() => (this.#isClosed ? undefined : this.#listen(always)))
  }

  async #listen(isAwaited: IsAwaited): Promise<void> {
    const { place, class: className, version } = this.#pinned
    const { server } = this.#endpoint
    try {
      this.#others = await openPort(server, place, this.flag, this.#activation?.sockets)
    } catch (error) {
      if (!(error instanceof Refusal) || !isAwaited(error)) throw error
      this.#retryLater(error)
      return
    }
    this.refusal = null
    // close() may have been called meanwhile.
    if (this.#isClosed) for (const one of [server, ...this.#others]) one.close()
    const fields = { [this.flag]: formatListenerUrl(server, place), class: className, version }
    this.#log.info(fields, 'local programs can connect')
    if (!isOwnHost(place))
      this.#log.warn(
        { [this.flag]: place },
        "every program that can reach this address can make calls with this peer's permissions"
      )
  }

  async drain(timeoutMs: number): Promise<void> {
    this.#isClosed = true
    clearTimeout(this.#retry)
    // The `close` of an HTTP server would also close its idle connections.
    for (const one of [this.#endpoint.server, ...this.#others]) Server.prototype.close.call(one)
    const isDrained = (): boolean => this.#endpoint.drain(performance.now() - LINGER_MS) || this.#clients === 0
    await pollUntil(isDrained, DRAIN_POLL_MS, timeoutMs)
  }

  async close(timeoutMs: number): Promise<void> {
    this.#isClosed = true
    clearTimeout(this.#retry)
    for (const one of this.#others) one.close()
    await this.#endpoint.close(timeoutMs)
  }

  #retryLater(refusal: Refusal): void {
    this.refusal = refusal
    if (this.#isClosed) return
    this.#retry = setTimeout(() => void this.open(always), RETRY_MS).unref()
  }
}

/** The server of a `--gateway` listener. */
class CallEndpoint implements Endpoint {
  readonly server: HttpServer
  requests = 0
  readonly refusedHosts = new RefusedHosts()
  readonly #running = new Set<Promise<void>>()
  #activeAt = 0
  #isDraining = false

  constructor(server: HttpServer) {
    this.server = server
    server.on('connection', () => {
      this.#activeAt = performance.now()
    })
    server.prependListener('request', (_, response) => {
      if (this.#isDraining) response.setHeader('connection', 'close')
      this.requests += 1
      this.refusedHosts.countRequest()
      const ended = new Promise<void>((resolve) => response.once('close', resolve)).finally(() => {
        this.#running.delete(ended)
        this.#activeAt = performance.now()
        if (response.statusCode === MISDIRECTED) this.refusedHosts.countRefusal(this.#activeAt)
      })
      this.#running.add(ended)
    })
    limitConnections(server, MAX_CONNECTIONS, undefined, 1)
  }

  drain(since: number): boolean {
    this.#isDraining = true
    return this.#running.size === 0 && this.#activeAt <= since
  }

  async close(timeoutMs: number): Promise<void> {
    const closed = new Promise((resolve) => this.server.close(resolve))
    await Promise.race([Promise.all(this.#running), delay(timeoutMs, undefined, { ref: false })])
    this.server.closeAllConnections()
    await closed
  }
}

async function callServer(
  pinned: Pinned,
  allowedHosts: readonly string[],
  peer: CallingPeer,
  budget: MemoryBudget,
  log: Logger
): Promise<HttpServer> {
  const { createApplication } = await import('../listeners/base-server.ts')
  const { addCalls } = await import('./calls.ts')
  const limits = { headersMs: HEADERS_MS, requestMs: CALL_REQUEST_MS }
  const logCause = logWithheldCauses(pinned, log)
  const show = (problem: Problem): Problem => {
    const { shown, cause } = withholdCause(problem)
    if (cause !== undefined) logCause(cause)
    return shown
  }
  const app = createApplication({ place: pinned.place, flag: 'gateway', allowedHosts, log, show, ...limits })
  addCalls(app, pinned, peer, budget)
  await app.ready()
  return app.server
}
