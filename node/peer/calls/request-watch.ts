/**
 * Decides how an HTTP request is counted (SPEC Y25). Every code path that forwards requests uses this class, so all of them
 * count alike.
 *
 * A request counts as failed if an adapter throws, if the response breaks off, if the request hangs, or if `judgeResponse` says so.
 * A request hangs if the service is silent for 30 seconds, or if the client gives up after at least half a second of silence. A
 * hang is treated as status 504. A long poll (SPEC Y56) never hangs, and has no duration.
 *
 * A request is counted exactly once, as soon as its outcome is certain. Its duration is measured from the last byte of the
 * request to the head of the response, because everything else depends on the client's speed. All times come from
 * `performance.now`.
 */
import { CallError } from '../../../src/errors.ts'
import { decompress } from '../../base/http/decompress.ts'
import type { Headers } from '../../base/http/message.ts'
import { graphqlOperationOf, mayBeGraphql, type RequestContent } from '../../base/http/operations.ts'
import { writtenBody } from '../../base/http/recorded-request.ts'
import { isRedirect } from '../../base/http/redirect-loop.ts'
import { judgeResponse, mayHideErrors, type ResponseVerdict } from '../../base/http/response-verdict.ts'
import {
  ABANDONED_MS,
  Abandonment,
  type CallCounter,
  type HttpFacts,
  hangError,
  isCancellation
} from './call-counter.ts'

/**
 * A service that sends nothing for this long is considered hung, even if the client keeps waiting. The value is half the soak
 * time of the default schedule.
 */
export const HANG_MS = 30_000
/** A hang is counted as this HTTP status, which a proxy would send on a timeout. Exempting the status also exempts hangs. */
const GATEWAY_TIMEOUT = 504

/**
 * A drain interrupts a long poll only after it has been silent for this long. The poll may be about to return data, or may be a write
 * to the same path. Interrupting it then could lose a job that a queue was handing out.
 */
const PARKED_MS = 500
const INTERRUPTED = new CallError('Cancelled', 'the long poll was interrupted, because the object is stopping')

/** A response that has only errors is short, so a larger body is not examined. */
const MAX_EXAMINED_BYTES = 64 * 1024
const HIDDEN_FAILURES: Readonly<Record<NonNullable<ResponseVerdict['detail']>, CallError>> = {
  'to the same URL': new CallError('ApplicationError', 'the response redirects the request to its own URL'),
  'with only GraphQL errors': new CallError('ApplicationError', 'the response has only GraphQL errors')
}

/** The copy of a short body. */
class ExaminedBody {
  #chunks: Buffer[] | undefined = []
  #bytes = 0

  readonly add = (chunk: Uint8Array): void => {
    this.#bytes += chunk.length
    if (this.#bytes > MAX_EXAMINED_BYTES) this.discard()
    this.#chunks?.push(Buffer.from(chunk))
  }

  discard(): void {
    this.#chunks = undefined
  }

  /** Returns an empty body if the copy was discarded. */
  read(): Buffer {
    return Buffer.concat(this.#chunks ?? [])
  }
}

export interface RequestLine {
  readonly method: string
  /** The path and the query. */
  readonly target: string
}

export interface WatchedResponse {
  status: number
  /** Whether the length of the body is declared. A body without a length may be a stream, in which silence is normal. */
  hasLength: boolean
  /** Whether the response has no natural end, like an event stream or an upgraded connection. */
  isEndless: boolean
  /** The error that an adapter responded with, if any. */
  error?: CallError | undefined
  /** Few verdicts depend on headers, so they are parsed only on demand. @default there are none */
  readHeaders?(side: 'request' | 'response'): Headers
}

export class RequestWatch {
  /** It is present if the verdict may depend on the bodies. The code that forwards them adds them here. */
  readonly bodies: Readonly<Record<'request' | 'response', ExaminedBody>> | undefined
  readonly #counter: CallCounter
  readonly #target: string
  readonly #method: string
  readonly #isLongPoll: boolean
  /** When the last byte of the request, or the head of the response, has passed. The heartbeats of a stream do not count. */
  #waitingSince: number
  #progressAt: number
  #response: WatchedResponse | undefined
  #durationMs: number | undefined
  #isCounted = false

  /** @param target the path and query of the request */
  constructor(counter: CallCounter, now: number, target = '', method = 'GET') {
    this.#method = method
    this.#target = target
    this.#counter = counter
    if (mayBeGraphql(method, target)) this.bodies = { request: new ExaminedBody(), response: new ExaminedBody() }
    this.#isLongPoll = counter.isLongPoll?.(target) === true
    this.#waitingSince = now
    this.#progressAt = now
  }

  get line(): RequestLine {
    return { method: this.#method, target: this.#target }
  }

  /** Whether this is a long poll that is still waiting for data. A response with a known length already has its data. */
  get awaitsNews(): boolean {
    const response = this.#response
    return this.#isLongPoll && response?.hasLength !== true && response?.isEndless !== true
  }

  /** Whether another version can take the request without its client noticing, provided that it has no body. */
  get isMovable(): boolean {
    return this.awaitsNews && this.#method === 'GET' && this.#response === undefined
  }

  /** Whether a drain may interrupt the request instead of waiting for it. */
  isParked(now: number): boolean {
    return this.awaitsNews && now - this.#waitingSince >= PARKED_MS
  }

  /** Called when a drain interrupts a long poll, which is not the fault of the version. */
  onInterrupted(now: number): void {
    this.end(INTERRUPTED, now)
  }

  /** Called when a chunk of a body has been forwarded in either direction. */
  onProgress(now: number): void {
    this.#progressAt = now
    if (this.#response === undefined) this.#waitingSince = now
  }

  onResponse(response: WatchedResponse, now: number): void {
    this.#response = response
    this.#durationMs = now - this.#progressAt
    this.#progressAt = now
    this.#waitingSince = now
    if (this.bodies && !mayBeGraphql(this.#method, this.#target, this.bodies.request.read())) {
      this.bodies.request.discard()
      this.bodies.response.discard()
    }
    const failure = response.error ?? this.#findFailureInHead(response)
    if (failure !== undefined || response.isEndless) this.#count(failure, this.#durationMs)
  }

  /** Called about once a second while the client waits for the service. */
  onWaiting(now: number): void {
    this.#countHang(now, HANG_MS, hangError)
  }

  /** Called when the client disconnects while it is waiting for the service. */
  onAbandoned(now: number): void {
    this.#countHang(now, ABANDONED_MS, (waitedMs) => new Abandonment(waitedMs))
  }

  /** @param error The error, or undefined if the response was complete. */
  end(error: unknown, now: number): void {
    // A disconnect after the response head is not a failure. Disconnecting is the normal way to end a stream, and many clients
    // read only the head.
    const outcome = this.#response !== undefined && isCancellation(error) ? undefined : error
    const durationMs = this.#durationMs ?? now - this.#progressAt
    if (outcome === undefined) this.#countByBody(durationMs)
    else this.#count(outcome, durationMs)
  }

  #countByBody(durationMs: number): void {
    const response = this.#response
    const sent = this.#isCounted ? undefined : this.bodies?.request.read()
    const isExamined = sent !== undefined && mayBeGraphql(this.#method, this.#target, sent)
    if (!isExamined || response === undefined || response.status >= 300) return this.#count(undefined, durationMs)
    const request = { ...this.line, headers: response.readHeaders?.('request') ?? [], body: writtenBody(sent) }
    const verdict = this.#judge(request, response, this.#readResponseBody(response))
    // An invalid request, or a persisted query that the server has forgotten, has not reached the operation.
    const hasData = verdict.outcome === 'success'
    const name = hasData || verdict.isFromResolvers ? graphqlOperationOf(request) : undefined
    this.#count(this.#failureOf(verdict, response), durationMs, name === undefined ? undefined : { name, hasData })
  }

  #readResponseBody({ readHeaders }: WatchedResponse): Buffer | undefined {
    const received = this.bodies!.response.read()
    if (received.length === 0) return undefined
    const encoding = readHeaders?.('response').find(([name]) => /^content-encoding$/i.test(name))
    const body = decompress(received, encoding?.[1] ?? '', MAX_EXAMINED_BYTES)
    return mayHideErrors(body) ? body : undefined
  }

  #findFailureInHead(response: WatchedResponse): CallError | undefined {
    const headers = isRedirect(response.status) ? (response.readHeaders?.('request') ?? []) : []
    return this.#failureOf(this.#judge({ ...this.line, headers }, response), response)
  }

  #judge(request: RequestContent, { status, readHeaders }: WatchedResponse, body?: Buffer): ResponseVerdict {
    const headers = isRedirect(status) ? (readHeaders?.('response') ?? []) : []
    return judgeResponse(request, { status, headers, body }, (one) => this.#counter.failureOf(one) !== undefined)
  }

  #failureOf({ outcome, detail }: ResponseVerdict, { status }: WatchedResponse): CallError | undefined {
    if (outcome !== 'failure') return undefined
    return detail === undefined ? this.#counter.failureOf(status) : HIDDEN_FAILURES[detail]
  }

  #countHang(now: number, leastMs: number, toError: (waitedMs: number) => CallError): void {
    if (this.#isLongPoll) return
    const waitedMs = now - this.#progressAt
    if (this.#isCounted || waitedMs < leastMs || this.#response?.hasLength === false) return
    if (this.#counter.failureOf(GATEWAY_TIMEOUT) !== undefined) this.#count(toError(waitedMs), waitedMs)
  }

  #count(error: unknown, durationMs: number, operation?: HttpFacts['operation']): void {
    if (this.#isCounted) return
    this.#isCounted = true
    this.#counter.count(error, this.#isLongPoll ? undefined : durationMs, {
      method: this.#method,
      target: this.#target,
      status: this.#response?.status,
      ...(operation && { operation })
    })
  }
}
