/**
 * Handles one client connection to a `--proxy` listener (SPEC Y8). This is the only code that parses client input, whichever
 * route a request then takes. It forwards the bytes of requests and responses between the client and a service, and tracks only
 * their framing. Each request is routed separately.
 */

import { Socket } from 'node:net'
import { CallError } from '../../../src/errors.ts'
import { ClientPauses } from '../../base/http/client-pauses.ts'
import { type Connection, readFrom } from '../../base/http/connection.ts'
import {
  addForwardedFor,
  appendForwardedFor,
  clientAddressOf,
  overwriteForwardedFor
} from '../../base/http/forwarded-for.ts'
import {
  type ForeignProtocol,
  FramingError,
  isEventStream,
  MAX_HEAD_BYTES,
  ProtocolError,
  type RequestHead,
  type ResponseHead,
  readRequestHead,
  readResponseHead,
  requestHeadLength,
  without,
  withoutEmptyLines
} from '../../base/http/framing.ts'
import { type Problem, problemOf, problemResponse, withholdCause } from '../../base/http/problem.ts'
import { ignoreFailedWrites } from '../../base/http/service-address.ts'
import { joinTaps, type Tap } from '../../base/http/tap.ts'
import { ABANDONED_MS } from '../calls/call-counter.ts'
import type { RequestWatch } from '../calls/request-watch.ts'
import type { RequestOrder, Turn } from './request-order.ts'
import { tapBodies, watchResponse } from './watched-response.ts'

/** The upstream that handles requests: a program, the adapters in an object's process, or calls to another peer. */
export interface Service {
  /** @param client the IP address of the client, if it has one */
  connect(client?: string): Promise<Connection>
  /** True if the service never closes an idle keep-alive connection. */
  readonly leavesOpen?: boolean
  /**
   * Registers a request, so that a drain waits for it to finish before stopping the process.
   * @returns the `RequestWatch` that counts the request, or undefined if the request is not counted
   */
  begin(request: PassedRequest, now: number, target: string, method: string): RequestWatch | undefined
  end(request: PassedRequest): void
  /** Returns a tap if the request is sampled for rehearsals. */
  tap?(head: RequestHead): Tap | undefined
  /** Returns the upstream that responds instead, if the response of the service is to be discarded. */
  findFallback?(head: RequestHead, response: ResponseHead): Upstream | undefined
}

export type Upstream = Pick<Service, 'connect'>

/** The interface through which a stopping process ends a request that is in progress. */
export interface PassedRequest {
  readonly watch: RequestWatch | undefined
  /** Ends the request if it would never end by itself, or if its client has stalled. Returns true if a response was cut short. */
  onStopping(): boolean
  /** Aborts the request immediately. A long poll goes on to the next process instead, if it can (SPEC Y56). */
  cut(): void
}

/** Describes how a request currently reaches its object. `addsForwardedFor` is true if that is known to come from a service file. */
export type Route =
  | { by: 'connection'; service: Service; addsForwardedFor?: boolean }
  /** The request is sent as calls to the `http` method. `peer` is the only peer that may respond, or null if any peer may. */
  | { by: 'calls'; peer: string | null; addsForwardedFor?: boolean }
  /** The object is changing versions or restarting. If that takes longer than `maxMs`, the client gets `refusal`. */
  | { by: 'waiting'; maxMs: number; refusal: CallError }
  | { by: 'refusal'; refusal: CallError }

export type SettledRoute = Exclude<Route, { by: 'waiting' }>

export interface ProxyListener {
  /** Defined only if requests are being recorded. */
  readonly tap?: ((head: RequestHead) => Tap | undefined) | undefined
  /** Sees the heads before they are forwarded, and may change their texts. Only the listener of a smoke test has it. */
  readonly heads?: { onRequest(head: RequestHead): void; onResponse(head: RequestHead, response: ResponseHead): void }
  /** Called once for each request. Returns the error response if it must not be forwarded, and otherwise undefined. */
  problemOf(head: Pick<RequestHead, 'method' | 'host'>): Problem | undefined
  route(): Route
  /** Returns the route, waiting while the object is changing versions. */
  settled(signal: AbortSignal): Promise<SettledRoute>
  /** The order of the held requests. All listeners for the same class and version share it. */
  readonly order: RequestOrder
  /** Counts a request that was refused before it reached an object. */
  countRefusal(refusal: CallError): void
  /** Logs why a request has failed. Its client is not told. */
  logCause(cause: string): void
  /** Returns the service for a `calls` route. */
  calledService(peer: string | null): Service
  onForeignProtocol(protocol: ForeignProtocol, client: Socket): void
  /** Called when a connection is closed because of an internal error. */
  onFault(error: unknown): void
  /** Whether clients connect directly, so that their claims about their addresses are replaced. */
  readonly overwritesForwardedFor: boolean
  /** Whether the listener is closing, in which case each connection closes after its current request. */
  readonly isClosing: boolean
}

/** A request and its response. */
interface Exchange {
  readonly is: 'passing'
  /**
   * The phase of the exchange:
   * - `connecting`: waiting for the service to accept a connection.
   * - `asked`: waiting for the response head.
   * - `answering`: forwarding the response, and possibly the rest of the request.
   * - `tunnel`: the protocol has been switched, so bytes are forwarded without framing.
   */
  phase: 'connecting' | 'asked' | 'answering' | 'tunnel'
  readonly service: Service
  /** Defined once the response of the service has been discarded. */
  fallback?: Upstream
  readonly head: RequestHead
  readonly tap: Tap | undefined
  readonly watch: RequestWatch | undefined
  /** Null while connecting. */
  socket: Connection | null
  /** The part of the response head that has arrived so far. */
  partial: Buffer
  /** Null until the response head has arrived. */
  response: ResponseHead | null
  /**
   * Whether the response is chunked but the client speaks HTTP/1.0. The client then receives the data without chunk framing,
   * and closing the connection marks the end of the body.
   */
  isUnchunked: boolean
  /** Whether the client connection is closed after the response. */
  closes: boolean
  /** Whether the request can be resent if a reused connection turns out to be closed. */
  isRepeatable: boolean
  /** Defined only if the request was held. */
  readonly turn: Turn | undefined
}

/**
 * The state of a client connection:
 * - `reading`: waiting for a request, or for the rest of its head.
 * - `waiting`: waiting for the object to change versions, or for the requests that were held during that change.
 * - `passing`: forwarding a request and its response.
 * - `refused`: the final response is being sent, and further input is discarded.
 */
type State = { is: 'reading' } | { is: 'waiting'; abandoned: AbortController } | Exchange | { is: 'refused' }

const READING: State = { is: 'reading' }
const REFUSED: State = { is: 'refused' }
const CLIENT_LEFT = new CallError('Cancelled', 'the client has disconnected')
const GIVEN_UP = new CallError('Unavailable', 'the client closed its connection while the request was held')
const EMPTY = Buffer.alloc(0)
/** The maximum number of pipelined bytes to read before the current request has been completed. */
const MAX_UNREAD_BYTES = MAX_HEAD_BYTES
const SAFE_METHODS = new Set(['GET', 'HEAD', 'OPTIONS'])
/** An upstream connection is reused only if it has been idle for less than this time, which is shorter than common keep-alive timeouts. */
const REUSE_MS = 1_000
/** Timeouts for a request head, for further input from a refused client, and for an idle client. */
const HEAD_MS = 10_000
const REFUSED_MS = 10_000
const IDLE_MS = 300_000
/** Body data up to this size is copied into one buffer with the response head, to save a write. */
const MAX_COPIED_BYTES = 16 * 1024

/**
 * The state machine for one client connection. It handles one request at a time, keeps at most one upstream connection, and
 * applies backpressure in both directions.
 */
export class ProxyConnection implements PassedRequest {
  readonly #client: Socket
  /** Undefined for a Unix socket. */
  readonly #address: string | undefined
  readonly #listener: ProxyListener
  #state: State = READING
  /** Buffered client input: part of a request head, or data that the service cannot accept yet. */
  #unread: Buffer = EMPTY
  /** The connection to the service, which the next request may reuse. */
  #kept: { service: Upstream; socket: Connection; usedAt: number } | null = null
  /** Whether the client has closed its side of the connection. */
  #hasEnded = false
  #isServiceFull = false
  #isPaused = false
  /**
   * Measures how long the client has been stalling. For a request head, the time runs from its first byte. After that, each
   * pause is measured separately.
   */
  #pauses = new ClientPauses(performance.now())
  /** When the client last sent something. */
  #receivedAt = 0
  /** The time at which the last exchange ended. */
  #endedAt = 0

  constructor(client: Socket, listener: ProxyListener) {
    this.#client = client
    this.#address = clientAddressOf(client)
    this.#listener = listener
    client.on('data', this.#onData).on('end', this.#onEnd).on('drain', this.#onDrain)
    client.on('error', ignore).on('close', this.#onClose)
  }

  get isBusy(): boolean {
    return this.#state.is !== 'reading' && this.#state.is !== 'refused'
  }

  /** The time since which the connection has been idle, or Infinity while it is busy. */
  get idleSince(): number {
    return this.isBusy ? Number.POSITIVE_INFINITY : Math.max(this.#endedAt, this.#pauses.movedAt)
  }

  get #exchange(): Exchange | null {
    return this.#state.is === 'passing' ? this.#state : null
  }

  get watch(): RequestWatch | undefined {
    return this.#exchange?.watch
  }

  /** Called every second. */
  tick(now: number): void {
    const idleMs = this.#pauses.lastsMs(now)
    switch (this.#state.is) {
      case 'waiting':
        return
      case 'passing':
        if (!this.#waitsForClient(this.#state)) this.#state.watch?.onWaiting(now)
        else if (idleMs > IDLE_MS)
          this.#fail(this.#state, unknownOutcome('the client has stopped reading'), CLIENT_LEFT)
        return
      case 'reading':
        if (this.#kept !== null && now - this.#kept.usedAt > REUSE_MS) this.#dropService()
    }
    if (idleMs > this.#maxIdleMs) this.#onIdle()
  }

  #onIdle(): void {
    if (this.#unread.length === 0) return void this.#client.destroy()
    const detail = `the request headers did not arrive within ${HEAD_MS / 1000} s`
    this.#refuse({ status: 408, title: 'Malformed', detail })
  }

  get #maxIdleMs(): number {
    // Give a slow client time to read the end of its response.
    if (this.#client.writableLength > 0) return IDLE_MS
    return this.#state.is === 'refused' ? REFUSED_MS : this.#unread.length > 0 ? HEAD_MS : IDLE_MS
  }

  /** Ends a request that would never end by itself. Returns true if nothing is in progress or has happened after the given time. */
  drain(since: number): boolean {
    // No process of this peer will take a long poll over.
    if (this.watch?.isParked(performance.now()) === true) this.#abort(this.#exchange!)
    else if (this.#exchange !== null) this.onStopping()
    return this.#client.writableLength === 0 && (this.#state.is === 'refused' || this.idleSince <= since)
  }

  /** Closes the connection if it is idle. A busy connection closes itself after its current request. */
  close(): void {
    if (!this.isBusy) this.#client.destroy()
  }

  destroy(): void {
    this.#client.destroy()
  }

  // ---- Draining when the object stops

  onStopping(): boolean {
    const exchange = this.#exchange!
    const { phase, response } = exchange
    const isAnswered = phase === 'answering' && response!.body.isOver
    if (phase === 'tunnel' || isAnswered || (phase === 'answering' && isEventStream(response!))) {
      const ending = phase === 'tunnel' || isAnswered ? '' : response!.body.ending
      // Between two chunks, a stream can be terminated cleanly, as if the service had ended it.
      if (ending !== undefined) this.#endEarly(exchange, exchange.isUnchunked ? '' : ending)
      return false
    }
    const isSlow = this.#pauses.lastsMs(performance.now()) < this.#pauses.patienceMs()
    if (isSlow || !this.#waitsForClient(exchange)) return false
    this.cut()
    return true
  }

  #endEarly(exchange: Exchange, ending: string): void {
    this.#end(exchange, undefined)
    this.#client.end(ending)
    this.#discardRest()
  }

  cut(): void {
    const exchange = this.#exchange!
    const { watch, head, partial } = exchange
    const isMovable = watch?.isMovable === true && isPlain(head) && partial.length === 0
    // A listener that is closing would hold the request for a process that never comes.
    if (!isMovable || this.#listener.isClosing) return this.#abort(exchange)
    watch.onInterrupted(performance.now())
    this.#end(exchange, undefined)
    this.#admit(head, 0)
  }

  #abort(exchange: Exchange): void {
    if (exchange.watch?.awaitsNews === true) exchange.watch.onInterrupted(performance.now())
    const text = 'the object stopped for an upgrade before the request had finished; retry the request'
    this.#fail(exchange, unknownOutcome(text))
  }

  #waitsForClient({ phase, head }: Exchange): boolean {
    if (phase === 'tunnel') return false
    // A client that sent `Expect: 100-continue` is waiting for the service, not the other way round.
    const isSending = !head.body.isOver && !head.expects && !this.#isServiceFull
    return this.#client.writableNeedDrain || isSending
  }

  // ---- Input from the client

  readonly #onData = (bytes: Buffer): void => {
    try {
      this.#receive(bytes)
    } catch (error) {
      this.#onFault(error)
    }
  }

  /** Handles unexpected exceptions. An exception that escaped from an event handler would crash the peer and disconnect all clients. */
  readonly #onFault = (error: unknown): void => {
    this.#listener.onFault(error)
    this.#reset()
  }

  #receive(bytes: Buffer): void {
    this.#receivedAt = this.#noteClientProgress()
    const state = this.#state
    if (state.is === 'refused') return
    if (state.is === 'passing' && state.socket !== null && this.#unread.length === 0 && takesMore(state)) {
      this.#passRequest(state, bytes)
      return
    }
    this.#unread = this.#unread.length === 0 ? bytes : Buffer.concat([this.#unread, bytes])
    if (!this.isBusy) this.#next()
    this.#applyBackpressure()
  }

  readonly #onEnd = (): void => {
    this.#hasEnded = true
    if (this.#state.is === 'passing') {
      // A client that merely half-closes its connection does so right after sending its request. If the close comes later, the
      // client has given up waiting.
      this.#noteAbandoned(this.#state)
      this.#passEnd(this.#state)
    } else if (this.#state.is === 'waiting') {
      if (performance.now() - this.#receivedAt >= ABANDONED_MS) this.#dropWaiting(this.#state.abandoned)
    } else if (!this.isBusy) this.#client.end()
  }

  /** Drops a held request whose client has given up, and will probably send it again. A client that is still reading learns why. */
  #dropWaiting(abandoned: AbortController): void {
    abandoned.abort()
    this.#refuse(problemOf(GIVEN_UP))
  }

  #noteAbandoned(exchange: Exchange): void {
    if (!this.#waitsForClient(exchange)) exchange.watch?.onAbandoned(performance.now())
  }

  readonly #onDrain = (): void => {
    this.#noteClientProgress()
    this.#exchange?.watch?.onProgress(performance.now())
    this.#kept?.socket.resume()
  }

  readonly #onClose = (): void => {
    const state = this.#state
    if (state.is === 'waiting') state.abandoned.abort()
    else if (state.is === 'passing') {
      if (this.#kept?.socket.isPaused() !== true) this.#noteAbandoned(state)
      this.#end(state, CLIENT_LEFT)
    }
    this.#dropService()
  }

  /** Returns the current time. */
  #noteClientProgress(): number {
    const now = performance.now()
    if (this.#state.is === 'passing') this.#pauses.move(now)
    // The timeout for a request head starts with its first byte.
    else if (this.#unread.length === 0) this.#pauses.restart(now)
    return now
  }

  /** Applies backpressure. While a request is running, some input is still read, so that a disconnect is noticed. */
  #applyBackpressure(): void {
    const mustPause = this.#isServiceFull || (this.isBusy && this.#unread.length >= MAX_UNREAD_BYTES)
    if (mustPause === this.#isPaused) return
    this.#isPaused = mustPause
    if (mustPause) this.#client.pause()
    else this.#client.resume()
  }

  /** Routes the next request if its head has arrived. */
  #next(): void {
    this.#unread = withoutEmptyLines(this.#unread)
    try {
      const length = requestHeadLength(this.#unread)
      if (length === undefined) {
        if (this.#hasEnded) this.#client.end()
        return
      }
      const head = readRequestHead(this.#unread.toString('latin1', 0, length))
      this.#listener.heads?.onRequest(head)
      const problem = this.#listener.problemOf(head)
      if (problem === undefined) this.#admit(head, length)
      else this.#refuse(problem, head.method)
    } catch (error) {
      if (!(error instanceof FramingError)) throw error
      if (error instanceof ProtocolError) this.#listener.onForeignProtocol(error.protocol, this.#client)
      this.#refuse(malformed(error), this.#unread.toString('latin1', 0, 5) === 'HEAD ' ? 'HEAD' : '')
    }
  }

  /** @param length the length of the request head in bytes */
  #admit(head: RequestHead, length: number): void {
    const route = this.#listener.route()
    const { passed } = this.#listener.order
    if (route.by === 'waiting') this.#hold(head, length).catch(this.#onFault)
    else if (passed === undefined || route.by === 'refusal') this.#follow(route, head, length)
    else this.#waitBehind(passed, head, length).catch(this.#onFault)
  }

  #follow(route: SettledRoute, head: RequestHead, length: number, turn?: Turn): void {
    if (route.by === 'refusal') {
      turn?.end()
      this.#listener.countRefusal(route.refusal)
      return this.#refuse(problemOf(route.refusal), head.method)
    }
    this.#unread = this.#unread.subarray(length)
    if (this.#listener.overwritesForwardedFor) head.text = overwriteForwardedFor(head.text, this.#address)
    else head.text = appendForwardedFor(head.text, this.#address)
    if (route.addsForwardedFor === true) head.text = addForwardedFor(head.text, this.#address)
    if (route.by === 'calls') return this.#begin(this.#listener.calledService(route.peer), head, turn)
    this.#begin(route.service, head, turn, joinTaps(this.#listener.tap?.(head), route.service.tap?.(head)))
  }

  /** Holds a request until its object is serving again. */
  async #hold(head: RequestHead, length: number): Promise<void> {
    const abandoned = new AbortController()
    const turn = this.#listener.order.takeTurn()
    this.#state = { is: 'waiting', abandoned }
    const route = await this.#listener.settled(abandoned.signal).finally(turn.release)
    if (abandoned.signal.aborted) return turn.end()
    this.#state = READING
    if (this.#client.destroyed) return turn.end()
    this.#follow(route, head, length, turn)
    this.#applyBackpressure()
  }

  /** Delays a new request until the held requests have passed. It takes no turn itself, so that the queue always drains. */
  async #waitBehind(passed: Promise<void>, head: RequestHead, length: number): Promise<void> {
    const abandoned = new AbortController()
    this.#state = { is: 'waiting', abandoned }
    await passed
    if (abandoned.signal.aborted) return
    this.#state = READING
    if (this.#client.destroyed) return
    const route = this.#listener.route()
    if (route.by === 'waiting') return await this.#hold(head, length)
    this.#follow(route, head, length)
    this.#applyBackpressure()
  }

  /** Sends an error response and discards further input. Many clients read the response only after sending the whole request. */
  #refuse(problem: Problem, method = ''): void {
    const { shown, cause } = withholdCause(problem)
    if (cause !== undefined) this.#listener.logCause(cause)
    this.#client.end(problemResponse(shown, method))
    this.#discardRest()
  }

  #discardRest(): void {
    this.#state = REFUSED
    this.#unread = EMPTY
    this.#isServiceFull = false
    this.#pauses.restart(performance.now())
    this.#applyBackpressure()
  }

  // ---- Forwarding a request and its response

  #begin(service: Service, head: RequestHead, turn: Turn | undefined, tap?: Tap): void {
    const now = performance.now()
    const watch = service.begin(this, now, head.target, head.method)
    const exchange: Exchange = {
      is: 'passing',
      phase: 'connecting',
      service,
      head,
      tap: joinTaps(tap, tapBodies(watch)),
      watch,
      socket: null,
      partial: EMPTY,
      response: null,
      isUnchunked: false,
      closes: false,
      isRepeatable: false,
      turn
    }
    this.#state = exchange
    this.#pauses = new ClientPauses(now)
    const kept = this.#kept
    const isRepeatable = head.body.isOver && SAFE_METHODS.has(head.method)
    // A service may close an idle connection at any time. If that happened just as we reused the connection, we could not tell
    // whether the service had read the new request.
    const isReusable = isRepeatable || service.leavesOpen === true
    if (turn === undefined && kept?.service === service && isReusable && now - kept.usedAt < REUSE_MS) {
      exchange.isRepeatable = isRepeatable
      this.#send(exchange, kept.socket)
      return
    }
    this.#dropService()
    void this.#connect(exchange)
  }

  async #connect(exchange: Exchange): Promise<void> {
    const { turn, fallback: service = exchange.service } = exchange
    try {
      const received = await service.connect(this.#address)
      // Held requests connect concurrently, which keeps the pause short, but they are sent in order.
      if (turn?.begun !== undefined) {
        received.on('error', ignore)
        await turn.begun
      }
      if (this.#state !== exchange) return void received.destroy()
      if (received.destroyed) throw new Error('it closed the connection')
      const socket = readFrom(received, this.#onServiceData)
      this.#attach(service, socket)
      this.#send(exchange, socket)
    } catch (error) {
      if (this.#state !== exchange) return
      const text = `could not connect to the service: ${(error as Error).message}; not executed`
      this.#fail(exchange, new CallError('Unavailable', text, { retryAfterMs: 1_000 }))
    }
  }

  #attach(service: Upstream, socket: Connection): void {
    this.#kept = { service, socket, usedAt: 0 }
    socket.on('end', () => this.#onServiceEnd(socket, true))
    socket.on('close', () => this.#onServiceEnd(socket, false))
    socket.on('error', ignore)
    socket.on('drain', () => {
      this.#isServiceFull = false
      // The service has caught up, so any stall from now on is caused by the client.
      this.#pauses.restart(performance.now())
      this.#applyBackpressure()
    })
    socket.resume()
  }

  #send(exchange: Exchange, socket: Connection): void {
    exchange.socket = socket
    exchange.phase = 'asked'
    if (!exchange.head.body.isOver && socket instanceof Socket) ignoreFailedWrites(socket)
    socket.write(exchange.head.text, 'latin1')
    if (this.#unread.length > 0 && takesMore(exchange)) this.#passRequest(exchange, this.#unread)
    if (this.#hasEnded) this.#passEnd(exchange)
    // A service may run requests concurrently, so a write that its client may have abandoned keeps its turn until the response.
    if (!this.#hasEnded || SAFE_METHODS.has(exchange.head.method)) exchange.turn?.end()
  }

  #passRequest(exchange: Exchange, bytes: Buffer): void {
    const { head, socket, phase, tap, watch } = exchange
    watch?.onProgress(performance.now())
    let end = bytes.length
    try {
      if (phase !== 'tunnel') end = head.body.read(bytes, 0, tap?.sent)
    } catch (error) {
      if (!(error instanceof FramingError)) throw error
      return this.#fail(exchange, error)
    }
    this.#unread = end === bytes.length ? EMPTY : bytes.subarray(end)
    // If the service responded early, it may have closed the connection. The rest of the body is then discarded.
    if (socket!.writable) this.#isServiceFull = !socket!.write(bytes.subarray(0, end)) && socket!.writableLength > 0
    this.#applyBackpressure()
    this.#endIfOver(exchange)
  }

  /** Forwards the client's half-close, so that the service sees it just as it would on a direct connection. */
  #passEnd({ socket }: Exchange): void {
    if (this.#unread.length === 0) socket?.end()
  }

  /** Returns true if some of `bytes` is still queued for the client. */
  readonly #onServiceData = (socket: Connection, bytes: Buffer): boolean => {
    try {
      this.#onResponseData(socket, bytes)
    } catch (error) {
      this.#onFault(error)
    }
    return this.#client.writableLength > 0
  }

  #onResponseData(socket: Connection, bytes: Buffer): void {
    const exchange = this.#exchange
    // Drop the connection if the service sends data without a request.
    if (exchange === null || exchange.socket !== socket) return void socket.destroy()
    if (exchange.phase === 'tunnel') return this.#write(socket, bytes)
    if (exchange.response?.body.isOver === true) return void socket.destroy()
    try {
      if (exchange.response === null) this.#readHead(exchange, bytes)
      else this.#passResponse(exchange, exchange.response, bytes)
    } catch (error) {
      if (!(error instanceof FramingError)) throw error
      this.#fail(exchange, unknownOutcome(`the response from the service is malformed: ${error.message}`))
    }
  }

  #readHead(exchange: Exchange, piece: Buffer): void {
    const bytes = exchange.partial.length === 0 ? piece : Buffer.concat([exchange.partial, piece])
    const { method, isOld } = exchange.head
    for (let at = 0; ;) {
      const found = readResponseHead(bytes, at, method)
      if (found === undefined) {
        // Copy the bytes, because the buffer is reused.
        exchange.partial = Buffer.from(bytes.subarray(at))
        return
      }
      const { response } = found
      at = found.end
      if (response.status === 101) return this.#beginTunnel(exchange, response, bytes.subarray(at))
      if (response.status >= 200 && this.#fallBack(exchange, response)) return
      if (response.status >= 200) return this.#beginResponse(exchange, response, bytes.subarray(at))
      // HTTP/1.0 has no interim responses.
      if (!isOld) this.#client.write(`${response.text}\r\n`, 'latin1')
      if (response.status === 100) exchange.head.expects = false
    }
  }

  /** Sends a request that has no body to the fallback of its service. Returns false if there is none. */
  #fallBack(exchange: Exchange, response: ResponseHead): boolean {
    const { service, head, socket } = exchange
    const fallback =
      isPlain(head) && exchange.fallback === undefined ? service.findFallback?.(head, response) : undefined
    if (fallback === undefined) return false
    this.#kept = null
    // Many services log an error if the connection is closed before they have written the body.
    setTimeout(() => socket!.destroy(), REUSE_MS).unref()
    Object.assign(exchange, { fallback, phase: 'connecting', socket: null, partial: EMPTY, isRepeatable: false })
    void this.#connect(exchange)
    return true
  }

  #beginResponse(exchange: Exchange, response: ResponseHead, rest: Buffer): void {
    const { head, socket } = exchange
    exchange.turn?.end()
    exchange.phase = 'answering'
    exchange.response = response
    exchange.partial = EMPTY
    watchResponse(exchange.watch, head, response)
    this.#listener.heads?.onResponse(head, response)
    if (response.cause !== undefined) this.#listener.logCause(response.cause)
    // A client that has not received `100 Continue` will not send its body.
    const isUnsent = head.expects && !head.body.isOver
    // HTTP/1.0 has no transfer codings (RFC 9112, 6.1).
    const hidesChunks = head.isOld && response.coding === 'chunked'
    exchange.isUnchunked = hidesChunks && response.hasBody
    exchange.closes =
      !head.keepsAlive ||
      response.body.endsWithConnection ||
      exchange.isUnchunked ||
      isUnsent ||
      this.#listener.isClosing
    const upgrade = response.status === 426 ? response.upgrade : undefined
    const names = upgrade === undefined ? [] : ['Upgrade']
    if (exchange.closes) names.push('close')
    else if (head.isOld) names.push('keep-alive')
    const own = names.length === 0 ? '' : `Connection: ${names.join(', ')}\r\n`
    const passed = hidesChunks ? without(response.text, ['transfer-encoding', 'trailer']) : response.text
    const text = `${passed}${upgrade === undefined ? '' : `Upgrade: ${upgrade}\r\n`}${own}\r\n`
    if (exchange.isUnchunked) {
      this.#client.write(text, 'latin1')
      return this.#passResponse(exchange, response, rest)
    }
    const end = response.body.read(rest, 0, exchange.tap?.received)
    if (end <= MAX_COPIED_BYTES) this.#write(socket!, joined(text, rest.subarray(0, end)))
    else {
      this.#client.write(text, 'latin1')
      this.#write(socket!, rest.subarray(0, end))
    }
    this.#afterResponseData(exchange, response, end < rest.length)
  }

  #passResponse(exchange: Exchange, response: ResponseHead, bytes: Buffer): void {
    exchange.watch?.onProgress(performance.now())
    const { socket, tap, isUnchunked } = exchange
    const passData = (data: Buffer): void => {
      tap?.received(data)
      this.#write(socket!, data)
    }
    const end = response.body.read(bytes, 0, isUnchunked ? passData : tap?.received)
    if (!isUnchunked) this.#write(socket!, end === bytes.length ? bytes : bytes.subarray(0, end))
    this.#afterResponseData(exchange, response, end < bytes.length)
  }

  /** @param hasMore whether the service sent extra bytes after its response */
  #afterResponseData(exchange: Exchange, response: ResponseHead, hasMore: boolean): void {
    if (!response.body.isOver) return
    if (hasMore || !response.keepsAlive) {
      exchange.socket!.destroySoon()
      this.#discardBody()
    }
    this.#endIfOver(exchange)
  }

  /** Writes to the client, and pauses the service if the client is not keeping up. */
  #write(socket: Connection, bytes: Buffer): void {
    if (this.#client.write(bytes) || this.#client.writableLength === 0) return
    socket.pause()
    this.#pauses.restart(performance.now())
  }

  #beginTunnel(exchange: Exchange, response: ResponseHead, rest: Buffer): void {
    if (exchange.head.upgrade === undefined)
      throw new FramingError('it switches protocols, but the client did not request an upgrade')
    exchange.phase = 'tunnel'
    exchange.response = response
    watchResponse(exchange.watch, exchange.head, response)
    this.#listener.heads?.onResponse(exchange.head, response)
    this.#client.write(`${response.text}Upgrade: ${response.upgrade ?? ''}\r\nConnection: Upgrade\r\n\r\n`, 'latin1')
    if (rest.length > 0) this.#write(exchange.socket!, rest)
    if (this.#unread.length > 0) this.#passRequest(exchange, this.#unread)
  }

  /** @param isClean whether the service closed the connection normally rather than resetting it */
  #onServiceEnd(socket: Connection, isClean: boolean): void {
    if (this.#kept?.socket === socket) this.#kept = null
    const exchange = this.#exchange
    if (exchange === null || exchange.socket !== socket) return void socket.destroy()
    const { phase, response, isRepeatable } = exchange
    // Most services drop a request once its client has closed the connection, so that case is not counted against the service.
    const counted = this.#hasEnded ? CLIENT_LEFT : undefined
    if (phase === 'tunnel') {
      this.#client.end()
      if (!isClean) this.#end(exchange, undefined)
    } else if (response === null && this.#hasEnded && !exchange.head.body.isOver)
      this.#fail(exchange, new FramingError('its body is incomplete'))
    else if (response === null) {
      exchange.phase = 'connecting'
      exchange.socket = null
      exchange.isRepeatable = false
      if (isRepeatable && exchange.partial.length === 0) void this.#connect(exchange)
      else this.#fail(exchange, unknownOutcome('the service closed the connection without responding'), counted)
    } else if (response.body.endsWithConnection && isClean) {
      if (exchange.head.body.isOver) exchange.tap?.end(response)
      this.#endEarly(exchange, '')
    } else if (!response.body.isOver)
      this.#fail(exchange, unknownOutcome('the service closed the connection in the middle of its response'), counted)
    else this.#discardBody()
  }

  /**
   * Resumes reading, so that the rest of the request body is discarded. The service has responded and will never emit `drain`,
   * but many clients still send the whole body.
   */
  #discardBody(): void {
    this.#isServiceFull = false
    this.#applyBackpressure()
  }

  #endIfOver(exchange: Exchange): void {
    const { phase, head, response, closes } = exchange
    if (phase !== 'answering' || !response!.body.isOver || !(head.body.isOver || closes)) return
    if (head.body.isOver) exchange.tap?.end(response!)
    this.#end(exchange, undefined)
    if (closes || this.#listener.isClosing) {
      this.#client.end()
      this.#discardRest()
    } else if (this.#unread.length > 0) this.#next()
    else if (this.#hasEnded) this.#client.end()
    this.#applyBackpressure()
  }

  /**
   * Aborts a request before its response is complete.
   * @param counted the error to count in place of `error`, if the service is not at fault
   */
  #fail(exchange: Exchange, error: CallError | FramingError, counted?: CallError): void {
    const isCall = error instanceof CallError
    this.#end(exchange, counted ?? (isCall ? error : CLIENT_LEFT))
    this.#dropService()
    if (exchange.response === null) {
      const problem = isCall ? problemOf(error) : malformed(error)
      return this.#refuse(problem, exchange.head.method)
    }
    this.#reset()
  }

  /**
   * Resets the connection, because after a normal close an HTTP/1.0 client would assume that the response is complete. Unix
   * sockets cannot be reset.
   */
  #reset(): void {
    if (this.#client.remoteAddress === undefined) this.#client.destroy()
    else this.#client.resetAndDestroy()
  }

  #end(exchange: Exchange, error: CallError | undefined): void {
    const { service, socket, phase, response, tap, watch, turn } = exchange
    const now = performance.now()
    turn?.end()
    watch?.end(error, now)
    tap?.close()
    this.#endedAt = now
    this.#state = READING
    this.#isServiceFull = false
    const isOpen = phase === 'answering' && response!.keepsAlive && socket?.writable === true
    if (this.#kept !== null && error === undefined && isOpen) this.#kept.usedAt = now
    else this.#dropService()
    service.end(this)
  }

  #dropService(): void {
    const socket = this.#kept?.socket
    this.#kept = null
    socket?.destroy()
  }
}

const ignore = (): void => undefined

/** Whether the head is the whole request, so that it can be sent again. */
const isPlain = ({ body, length, upgrade }: RequestHead): boolean => body.isOver && !length && upgrade === undefined

const takesMore = ({ head, phase }: Exchange): boolean => phase === 'tunnel' || !head.body.isOver

const malformed = ({ status, message }: FramingError): Problem => ({
  status,
  title: 'Malformed',
  detail: `the request was rejected: ${message}`
})

const unknownOutcome = (text: string): CallError => new CallError('OutcomeUnknown', text)

function joined(text: string, rest: Buffer): Buffer {
  const bytes = Buffer.allocUnsafe(text.length + rest.length)
  bytes.write(text, 'latin1')
  rest.copy(bytes, text.length)
  return bytes
}
