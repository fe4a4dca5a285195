/**
 * Decides how one HTTP request is counted (SPEC Y25). All paths use this class, so that they agree.
 *
 * A request is counted exactly once, as soon as its outcome is certain. Its duration runs from the last byte of the request to the head of
 * the response, because the rest depends on the speed of the client. All times are from `performance.now`.
 */
import type { CallError } from '../../src/errors.ts'
import { ABANDONED_MS, type CallCounter, hangError, isCancellation } from './call-counter.ts'

/** A service that is silent for this long hangs, even if its client still waits. This is half the soak of the default schedule, ms. */
export const HANG_MS = 30_000
/** A hang counts as this status, which a proxy with a timeout would send. So the author of a service with long polls can exempt hangs. */
const GATEWAY_TIMEOUT = 504

export interface WatchedResponse {
  status: number
  /** Whether the length of the body is declared. A body without a length may be a stream, in which silence is normal. */
  hasLength: boolean
  /** Event streams and connections that changed their protocol have no regular end. */
  isEndless: boolean
  /** The error with which an adapter has responded. */
  error?: CallError | undefined
}

export class RequestWatch {
  readonly #counter: CallCounter
  #progressAt: number
  #response: WatchedResponse | undefined
  #durationMs: number | undefined
  #isCounted = false

  constructor(counter: CallCounter, now: number) {
    this.#counter = counter
    this.#progressAt = now
  }

  /** A part of a body has been passed on, in either direction. */
  onProgress(now: number): void {
    this.#progressAt = now
  }

  onResponse(response: WatchedResponse, now: number): void {
    this.#response = response
    this.#durationMs = now - this.#progressAt
    this.#progressAt = now
    const failure = response.error ?? this.#counter.failureOf(response.status)
    if (failure !== undefined || response.isEndless) this.#count(failure, this.#durationMs)
  }

  /** Called about once a second while the client waits for the service. */
  onWaiting(now: number): void {
    this.#countHang(now, HANG_MS)
  }

  /** The client has left while it waited for the service. */
  onAbandoned(now: number): void {
    this.#countHang(now, ABANDONED_MS)
  }

  /** @param error undefined if the response is complete */
  end(error: unknown, now: number): void {
    // Leaving is the normal way to end a stream, and many clients read only the head of a response.
    const outcome = this.#response !== undefined && isCancellation(error) ? undefined : error
    this.#count(outcome, this.#durationMs ?? now - this.#progressAt)
  }

  #countHang(now: number, leastMs: number): void {
    const waitedMs = now - this.#progressAt
    if (this.#isCounted || waitedMs < leastMs || this.#response?.hasLength === false) return
    if (this.#counter.failureOf(GATEWAY_TIMEOUT) !== undefined) this.#count(hangError(waitedMs), waitedMs)
  }

  #count(error: unknown, durationMs: number): void {
    if (this.#isCounted) return
    this.#isCounted = true
    this.#counter.count(error, durationMs)
  }
}
