/**
 * Passes HTTP requests to an object by calling its `http` method (SPEC Y8, Y9), usually because another peer hosts the object.
 * The listener treats these calls like any other service, so requests are parsed and checked by the same code on every path.
 */
import type { Logger } from 'pino'
import type { Value } from '../../../src/versions/author-api.ts'
import { MIN_PIECE_BYTES } from '../../base/http/body-memory.ts'
import { type Connection, connectionPair } from '../../base/http/connection.ts'
import { type Body, bytesOf, type HttpRequest } from '../../base/http/message.ts'
import { INTERNAL_ERROR, problemOf } from '../../base/http/problem.ts'
import { RequestConnection, type Respond } from '../../base/http/request-connection.ts'
import { type Caller, forward } from '../../base/http/tunnel.ts'
import type { Pinned } from '../config/http-address.ts'
import type { CallingPeer } from './calls.ts'
import type { MemoryBudget } from './memory-budget.ts'
import type { Service } from './passthrough.ts'
import type { RequestRecorder } from './request-recorder.ts'

export interface ProxyServerInit {
  pinned: Pinned
  /** Additional values of the `host` header that a loopback listener accepts. */
  names: readonly string[]
  /** How long a request may wait while its object changes versions, in milliseconds. */
  waitMs: number
  /** Whether clients connect directly, so that their claims about their addresses are replaced. @default false */
  overwritesForwardedFor?: boolean
  peer: CallingPeer
  budget: MemoryBudget
  log: Logger
  /** Records the requests that this peer's own object serves. @default none */
  recorder?: RequestRecorder | undefined
}

/** The minimum time that the service gets to start its response. */
const MIN_CALL_MS = 300_000
/**
 * How long to keep retrying a cancellation. The time is short, because the object drops abandoned requests anyway and retries
 * delay shutdown.
 */
const CANCEL_MS = 5_000

export class CalledService implements Service {
  readonly leavesOpen = true
  readonly #init: ProxyServerInit
  readonly #home: string | null

  /** @param home the only peer that may respond; null if any peer may */
  constructor(init: ProxyServerInit, home: string | null) {
    this.#init = init
    this.#home = home
  }

  async connect(client?: string): Promise<Connection> {
    const [near, far] = connectionPair()
    new RequestConnection(far, (request, respond) => this.#answer(request, respond, client))
    return near
  }

  /**
   * There is nothing to register here. The peer that hosts the object counts the request, and waits for it to finish before
   * stopping the object.
   */
  begin(): undefined {}
  end(): void {}

  async #answer(request: HttpRequest, respond: Respond, client: string | undefined): Promise<void> {
    const { budget, log } = this.#init
    // Reserve memory for one piece only, because more of the body is read only when there is room for it.
    const reservedBytes = request.body === null || request.body.length === 0 ? 0 : MIN_PIECE_BYTES
    const refusal = budget.refusalOf(reservedBytes)
    if (refusal !== undefined) throw refusal
    const setBytes = budget.openAccount()
    setBytes(reservedBytes)
    const { disconnected } = request.client!
    try {
      const response = await forward(request, this.#newCaller(disconnected), client === undefined ? {} : { client })
      const body = response.body && withTracking(response.body, (bytes) => setBytes(reservedBytes + bytes))
      await respond({ ...response, body })
    } catch (error) {
      if (!disconnected.aborted && problemOf(error) === INTERNAL_ERROR)
        log.error({ error, url: request.target }, 'could not handle a request to a --proxy listener')
      throw error
    } finally {
      setBytes(0)
    }
  }

  /** Returns the function that makes the calls of one request. */
  #newCaller(signal: AbortSignal): Caller {
    const { pinned, waitMs } = this.#init
    // The client may disconnect before a response has revealed which peer is running the request. The cancellation then goes to
    // the peer that the router tried last, because no other peer can be running the request.
    let chosen = this.#home
    const onAttempt = (peer: string): void => {
      chosen = peer
    }
    return (step, named) => {
      const peer = named ?? chosen
      return this.#init.peer.call({
        class: pinned.class,
        version: pinned.version,
        method: 'http',
        args: [step as unknown as Value],
        to: peer === null ? undefined : { peer },
        onAttempt,
        // A cancellation is sent after the client has disconnected, so the disconnect must not abort it.
        ...(step.step === 'cancel' ? { timeoutMs: CANCEL_MS } : { timeoutMs: Math.max(waitMs, MIN_CALL_MS), signal })
      })
    }
  }
}

/** Wraps a body to track its memory use. @param track receives the length of the piece that is currently in memory */
function withTracking(body: Body, track: (bytes: number) => void): Body {
  const whole = bytesOf(body)
  if (whole !== undefined) {
    track(whole.length)
    return body
  }
  return {
    length: body.length,
    get trailers() {
      return body.trailers
    },
    async read() {
      const bytes = await body.read()
      track(bytes?.length ?? 0)
      return bytes
    },
    cancel: (reason) => body.cancel(reason)
  }
}
