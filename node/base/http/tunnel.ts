/**
 * Tunnels HTTP requests through ordinary calls (SPEC Y8, Y9). `forward` turns a request into calls of the method `http`, and
 * `HttpTunnels` turns those calls back into a request. A small request takes a single call. Large bodies are sent in pieces to
 * the same peer, independently in each direction. The tunnel runs either between two peers or between a simulation object and
 * its delegate.
 */
import { randomUUID } from 'node:crypto'
import { CallError } from '../../../src/errors.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { type BodyChunk, BodyChunks, EMPTY_BODY, WrittenBody } from './body-chunks.ts'
import { MAX_PIECE_BYTES, WaitingBytes } from './body-memory.ts'
import { ClientPauses, STOPPING_IDLE_MS } from './client-pauses.ts'
import {
  type Body,
  BytesBody,
  endToEndHeaders,
  type Headers,
  type HttpRequest,
  type HttpResponse,
  isBodiless,
  isEndless,
  signalOf
} from './message.ts'
import type { Respond } from './request-connection.ts'

/** The argument of the method `http`. Old bundles neither send nor read `length` and `trailers`. */
export type Step =
  | ({ step: 'begin'; id: string } & Origin)
  | ({ step: 'open'; id: string; method: string; path: string; headers: Headers; length?: number } & BodyChunk & Origin)
  | ({ step: 'write'; id: string } & BodyChunk)
  | { step: 'read'; id: string }
  | { step: 'cancel'; id: string }
  /** Sent by the host before the object stops. The call returns when all running requests have finished. */
  | { step: 'drain' }
  /** Sent by the host when it stops waiting for running requests. The call returns the ids of the interrupted requests. */
  | { step: 'cut' }
  /**
   * Sent by the host and by simulation objects in its process to ask whether the step `answer` is supported. Old bundles
   * return undefined.
   */
  | { step: 'accepts' }
  /** Passes a whole request within one process. The call returns when the client has accepted the response. */
  | { step: 'answer'; request: HttpRequest; respond: Respond }

interface Origin {
  /** Whether a simulation object is making this request on behalf of a client's request, which is already counted. */
  inner?: boolean
  /** The IP address of the listener's client. */
  client?: string
}

/**
 * The result of `open`: the response head, the first piece of the body, and the peer that holds the remaining pieces. Earlier
 * releases neither send nor read `reason`, `length` and `trailers`.
 */
type Opened = { peer: string; status: number; reason?: string; headers: Headers; length?: number } & BodyChunk

/**
 * Makes one of the calls that carry a request. `peer` is null until a response has identified the peer that runs the request.
 * Any peer may handle the first call. If a later call such as `cancel` has a null peer, it must be sent to the peer that
 * received the first call.
 */
export type Caller = (step: Step, peer: string | null) => Promise<Value>
export type Answer = (request: HttpRequest) => Promise<HttpResponse>

/**
 * How long `open` waits for the first piece of the response body, and the maximum size of that piece. The piece is small
 * because the client's speed is not known yet.
 */
const HEAD_MS = 20
const HEAD_BYTES = 64 * 1024
/** A `read` call returns an empty piece after this long without data, and the reader then calls again. */
const READ_MS = 20_000
/** A client that makes no call for this long is considered disconnected. */
const IDLE_MS = 60_000
const MAX_EXCHANGES = 1024

const lengthField = (body: Body | null): { length?: number } =>
  body?.length === undefined ? {} : { length: body.length }

/** Sends a request over calls. The body of the response is read on demand. */
export async function forward(request: HttpRequest, call: Caller, origin: Origin = {}): Promise<HttpResponse> {
  const { method, target, headers, body } = request
  const signal = signalOf(request)
  // The id must be unguessable, because any caller of the object who knows the id could read the response.
  const id = randomUUID()
  const sent = new BodyChunks(body)
  // The first piece stays in memory until the response arrives. To save memory, a large body starts with an empty piece.
  const isLong = body?.length !== undefined && body.length > MAX_PIECE_BYTES
  const first = isLong ? { ...EMPTY_BODY, more: true } : await sent.next(Number.POSITIVE_INFINITY)
  const waiting = new WaitingBytes()
  waiting.count = first.body.length
  const failed = (error: Error): never => {
    waiting.count = 0
    sent.cancel(error)
    throw error
  }
  // All pieces must be sent to the same peer.
  const { peer } = first.more
    ? ((await call({ step: 'begin', id, ...origin }, null).catch(failed)) as { peer: string })
    : { peer: null }
  const head = { method, path: target, headers: endToEndHeaders(headers), ...lengthField(body) }
  const opening = call({ step: 'open', id, ...origin, ...head, ...first }, peer) as Promise<unknown> as Promise<Opened>
  // Write concurrently, because a service may respond before it has read the whole body, for example to reject it.
  const writing = first.more ? writeRest(sent, (piece) => call({ step: 'write', id, ...piece }, peer)) : undefined
  // Stops the service's work if the client disconnects.
  const cancel = (): void => {
    // An unreachable peer is reported by the call that is waiting for the response.
    call({ step: 'cancel', id }, peer).catch(() => undefined)
  }
  signal?.addEventListener('abort', cancel)
  const written = writing?.then(
    () => opening,
    (error) => {
      cancel()
      return failed(error)
    }
  )
  try {
    const opened = await (written === undefined ? opening : Promise.race([opening, written]))
    const { status, reason = '', headers: answered } = opened
    return { status, reason, headers: answered, body: answeredBody(opened, method, id, call) }
  } finally {
    waiting.count = 0
    signal?.removeEventListener('abort', cancel)
  }
}

function answeredBody(opened: Opened, method: string, id: string, call: Caller): Body | null {
  const { status, body, more, trailers, length, peer } = opened
  if (isBodiless(method, status)) return null
  if (!more) return body.length === 0 && trailers === undefined ? null : new BytesBody(body, trailers)
  let first: Uint8Array | null = body.length === 0 ? null : body
  let isOver: boolean = false
  const rest: Body & { trailers?: Headers | undefined } = {
    length,
    async read() {
      const begin = first
      first = null
      if (begin !== null) return begin
      if (isOver) return null
      // Make exactly one call per read, even if the call returns no data. An adapter may call its delegate only while the
      // adapter is itself handling a call from its reader.
      const piece = (await call({ step: 'read', id }, peer)) as unknown as BodyChunk
      isOver = !piece.more
      rest.trailers = piece.trailers
      return isOver && piece.body.length === 0 ? null : piece.body
    },
    cancel() {
      // A failure is reported by the `read` call.
      if (!isOver) call({ step: 'cancel', id }, peer).catch(() => undefined)
    }
  }
  return rest
}

async function writeRest(sent: BodyChunks, write: (piece: BodyChunk) => Promise<Value>): Promise<void> {
  for (let more = true; more;) {
    const piece = await sent.next(Number.POSITIVE_INFINITY)
    const wanted = await write(piece)
    more = piece.more && wanted === true
    if (piece.more && !more) sent.cancel(new Error('the service stopped reading the body'))
  }
}

interface Exchange {
  /** The request body, which the client writes in pieces. */
  readonly body: WrittenBody
  answer: BodyChunks | null
  /** Whether the client has sent the whole body. */
  isSent: boolean
  isInner: boolean
  /** The number of running calls for this exchange. `writes` counts the `write` calls among them. */
  calls: number
  writes: number
  /** Tracks the client's pauses between calls. */
  readonly pauses: ClientPauses
  timer: NodeJS.Timeout | undefined
}

/**
 * The receiving end of the tunnel. It reassembles requests from steps, passes them to a handler, and returns the responses in
 * pieces. A request that spans several calls is tracked as an exchange until it completes or its client times out. A `drain`
 * step resolves only when no request is left.
 */
export class HttpTunnels {
  readonly #peer: string
  readonly #respond: Answer
  readonly #open = new Map<string, Exchange>()
  /** The requests that have no response yet. */
  readonly #unanswered = new Map<string, { disconnected: AbortController; isInner: boolean }>()
  /** Event streams, which are closed when the object stops. */
  readonly #endless = new Map<string, BodyChunks>()
  /** Set while the object is stopping. Several links of the version chain may wait for this promise. */
  #drained: PromiseWithResolvers<undefined> | undefined
  /** The ids of client requests that were interrupted because the object stopped. */
  readonly #cutRequests = new Set<string>()

  constructor(peer: string, respond: Answer) {
    this.#peer = peer
    this.#respond = respond
  }

  /** Whether a request is waiting for further calls. */
  has(id: string): boolean {
    return this.#open.has(id)
  }

  async receive(step: Step): Promise<Value> {
    if (step.step === 'drain') return await this.#drain()
    if (step.step === 'cut') return this.#cut()
    if (step.step === 'accepts') return true
    if (step.step === 'answer') return void (await step.respond(await this.#respond(step.request)))
    if (step.step === 'begin') this.#begin(step.id, { isSent: false, isInner: step.inner === true })
    const exchange = this.#open.get(step.id)
    if (exchange === undefined) return (await this.#perform(step, undefined)) as Value
    const writes = step.step === 'write' ? 1 : 0
    if (exchange.calls === 0) exchange.pauses.move(Date.now())
    exchange.calls += 1
    exchange.writes += writes
    try {
      return (await this.#perform(step, exchange)) as Value
    } finally {
      exchange.calls -= 1
      exchange.writes -= writes
      exchange.pauses.restart(Date.now())
      if (this.#open.get(step.id) === exchange) this.#restartTimer(step.id, exchange)
    }
  }

  #drain(): Promise<undefined> {
    this.#drained ??= Promise.withResolvers()
    for (const answer of this.#endless.values()) answer.cancel(new Error('the object is stopping'))
    for (const [id, exchange] of this.#open) this.#restartTimer(id, exchange)
    this.#resolveDrain()
    return this.#drained.promise
  }

  #cut(): string[] {
    for (const [id, { isInner }] of [...this.#open, ...this.#unanswered]) this.#countCut(id, isInner)
    return [...this.#cutRequests]
  }

  /** Records an interrupted request, unless it is an inner request or an event stream. */
  #countCut(id: string, isInner: boolean): void {
    if (!isInner && !this.#endless.has(id)) this.#cutRequests.add(id)
  }

  #resolveDrain(): void {
    if (this.#open.size + this.#unanswered.size === 0) this.#drained?.resolve(undefined)
  }

  #perform(
    step: Exclude<Step, { step: 'drain' | 'cut' | 'accepts' | 'answer' }>,
    exchange: Exchange | undefined
  ): unknown {
    switch (step.step) {
      case 'begin':
        return { peer: this.#peer }
      case 'open':
        return this.#answer(step, exchange)
      case 'write':
        // If the exchange has finished, the rest of the request body is not needed.
        return exchange !== undefined && write(exchange, step)
      case 'read':
        return this.#read(step.id, exchange)
      case 'cancel':
        this.#unanswered.get(step.id)?.disconnected.abort()
        return this.#end(step.id, new Error('the client has disconnected'))
    }
  }

  async #answer(opening: Extract<Step, { step: 'open' }>, exchange: Exchange | undefined): Promise<Opened> {
    const { id, method, path, headers, body, more, length, trailers, inner: isInner = false } = opening
    if (more && exchange === undefined) throw lost()
    if (exchange !== undefined) {
      exchange.body.length = length
      void write(exchange, opening)
    }
    // A declared length distinguishes an empty body from a missing body.
    const whole =
      body.length === 0 && length === undefined && trailers === undefined ? null : new BytesBody(body, trailers)
    const disconnected = new AbortController()
    const { signal } = disconnected
    this.#unanswered.set(id, { disconnected, isInner })
    let pieces: BodyChunks | undefined
    try {
      const response = await this.#respond({ method, target: path, headers, body: exchange?.body ?? whole, signal })
      const { status, reason } = response
      pieces = new BodyChunks(response.body)
      const first = response.body === null ? EMPTY_BODY : await pieces.next(HEAD_MS, HEAD_BYTES)
      // If the client has disconnected, nobody will read the rest of the response.
      const isLeft = signal.aborted || (exchange !== undefined && this.#open.get(id) !== exchange)
      if (first.more && isLeft) throw new Error('the client has disconnected')
      if (first.more) (exchange ?? this.#begin(id, { isSent: true, isInner })).answer = pieces
      // Create the error only when it is needed, because creating an error costs more than the rest of this function.
      else if (exchange !== undefined) this.#end(id, new Error('the response has ended'))
      if (first.more && isEndless(response.headers)) this.#endless.set(id, pieces)
      if (this.#drained !== undefined) this.#endless.get(id)?.cancel(new Error('the object is stopping'))
      const passed = endToEndHeaders(response.headers, method)
      const opened: Opened = { peer: this.#peer, status, reason, headers: passed, body: first.body, more: first.more }
      if (response.body?.length !== undefined) opened.length = response.body.length
      if (first.trailers !== undefined) opened.trailers = first.trailers
      return opened
    } catch (cause) {
      const error = signal.reason instanceof CallError ? signal.reason : (cause as Error)
      pieces?.cancel(error)
      this.#end(id, error)
      throw error
    } finally {
      this.#unanswered.delete(id)
      this.#resolveDrain()
    }
  }

  async #read(id: string, exchange: Exchange | undefined): Promise<BodyChunk> {
    if (exchange?.answer == null) throw lost()
    const piece = await exchange.answer.next(READ_MS)
    if (!piece.more) this.#end(id, new Error('the response has ended'))
    return piece
  }

  #begin(id: string, { isSent, isInner }: Pick<Exchange, 'isSent' | 'isInner'>): Exchange {
    if (this.#open.size >= MAX_EXCHANGES)
      throw new Error(`${MAX_EXCHANGES} long-running requests are already in progress; try again later`)
    const exchange: Exchange = {
      body: new WrittenBody(),
      answer: null,
      isSent,
      isInner,
      calls: 0,
      writes: 0,
      pauses: new ClientPauses(Date.now()),
      timer: undefined
    }
    this.#open.set(id, exchange)
    this.#restartTimer(id, exchange)
    return exchange
  }

  /** Restarts the idle timeout of the exchange. */
  #restartTimer(id: string, exchange: Exchange): void {
    clearTimeout(exchange.timer)
    const stops = this.#drained !== undefined
    const onTimeout = (): void => {
      // The client is idle if it has no running call. While the object is stopping, the client is also idle if it has stopped
      // sending its body.
      const isIdle = exchange.calls === 0 || (stops && !exchange.isSent && exchange.writes === 0)
      if (!isIdle) this.#restartTimer(id, exchange)
      else if (stops) this.#cutIdle(id, exchange)
      else this.#end(id, new Error('the client has disconnected'))
    }
    // A simulation object's inner request gets more time, so that the client's request times out first.
    const leastMs = exchange.isInner ? 2 * STOPPING_IDLE_MS : STOPPING_IDLE_MS
    exchange.timer = setTimeout(onTimeout, stops ? exchange.pauses.patienceMs(leastMs) : IDLE_MS).unref()
  }

  #cutIdle(id: string, { isInner }: Exchange): void {
    this.#countCut(id, isInner)
    const text = 'the object stopped for an upgrade while the client was idle; retry the request'
    const reason = new CallError('OutcomeUnknown', text)
    this.#unanswered.get(id)?.disconnected.abort(reason)
    this.#end(id, reason)
  }

  #end(id: string, reason: Error): void {
    const exchange = this.#open.get(id)
    if (exchange === undefined) return
    this.#open.delete(id)
    this.#endless.delete(id)
    this.#resolveDrain()
    clearTimeout(exchange.timer)
    exchange.answer?.cancel(reason)
    exchange.body.cancel(reason)
  }
}

/** The error for a request that was lost in a restart. The request may already have had effects. */
const lost = (): Error =>
  new CallError('OutcomeUnknown', 'the request was lost because the object was restarted; retry the request')

/** Writes a piece of the request body, and resolves with whether the service is still reading it. */
async function write(exchange: Exchange, piece: BodyChunk): Promise<boolean> {
  if (!piece.more) exchange.isSent = true
  const isTaken = await exchange.body.write(piece)
  // The service has stopped reading. Its response will explain why.
  if (!isTaken) exchange.isSent = true
  return isTaken
}
