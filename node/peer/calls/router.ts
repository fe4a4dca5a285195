/**
 * Sends a call to a peer that can serve it, and waits for the response. The decisions are those of `src/overlay/routing`, which the
 * simulator runs too.
 */

import { createHash, randomUUID } from 'node:crypto'
// The global `performance` is a getter, which V8 looks up at each use. Every file on the path of a call therefore imports it.
import { performance } from 'node:perf_hooks'
import { setTimeout as delay } from 'node:timers/promises'
import { CallError, nameOf, notExecuted } from '../../../src/errors.ts'
import type { Connectivity } from '../../../src/overlay/routing/candidate-order.ts'
import type { Candidate, Directory } from '../../../src/overlay/routing/directory.ts'
import { Route, type RouteCaller } from '../../../src/overlay/routing/route.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import type { MethodDeclaration } from '../../../src/upgrade/manifest.ts'
import type { CallRequest, Value } from '../../../src/versions/author-api.ts'
import {
  type Call,
  type CallMarks,
  checkCall,
  encodeArguments,
  MAX_CALL_ID_LENGTH,
  type ReceivedCall,
  type Target
} from '../../base/encoding/call.ts'
import type { Encoded } from '../../base/encoding/encoded-value.ts'
import { toTarget, type WithPeerId } from '../../base/encoding/libp2p-values.ts'
import type { Calls } from './connections.ts'

export interface RouterInit extends Directory, Pick<Connectivity, 'self' | 'reachable'> {
  calls: Pick<Calls, 'call' | 'inFlight'>
  /** Executes a call on one of this peer's own objects. */
  local?(call: ReceivedCall): Promise<Encoded>
  /** Makes one attempt to call another peer. @default `calls.call` */
  attempt?(candidate: Candidate, call: Call): Promise<Encoded>
  /** Whether a result counts as a failed call, like an HTTP response with status 500. By default, no result does. */
  isFailure?(call: Call, result: Encoded): boolean
  /** Returns how a method is declared, or undefined if that is not known. It is asked only after an unknown outcome. */
  declaration?(call: Call): Promise<MethodDeclaration | undefined> | MethodDeclaration | undefined
  /** Returns the first 16 hex digits of the hash of the entry that introduced the version. */
  entry?(className: string, version: number): string | undefined
}

export interface RoutedRequest extends CallRequest {
  /** Called before each attempt, with the peer that the attempt is sent to. */
  onAttempt?: ((peer: string) => void) | undefined
}

export interface CallCount {
  class: string
  version: number
  method: string
  /** `ok`, or the name of the error. */
  outcome: string
  count: number
}

const DEFAULT_TIMEOUT_MS = 10_000
/**
 * The maximum number of separate counters. Callers choose the class and method names, so further combinations share a catch-all
 * counter.
 */
const MAX_COUNTED = 1_000

/** Makes the attempts and the pauses that each call's `Route` decides on, and counts the outcomes. */
export class Router {
  readonly #init: RouterInit
  readonly #caller: RouteCaller
  readonly #idPrefix = `${randomUUID()}.`
  readonly #counted = new Map<string, CallCount>()
  readonly #closing = new AbortController()
  #lastCounted: CallCount | undefined
  #lastId = 0
  #refusals = 0

  constructor(init: RouterInit) {
    this.#init = init
    let rotation = 0
    this.#caller = {
      self: init.self,
      directory: init,
      reachable: (peer) => init.reachable(peer),
      inFlight: (peer) => init.calls.inFlight(peer),
      rotate: () => rotation++,
      now: () => performance.now(),
      random: () => Math.random()
    }
  }

  /** Encodes the arguments, routes the call and decodes the result. Rejects with CallError. */
  call(request: WithPeerId<RoutedRequest>, marks?: CallMarks): Promise<Value> {
    const { class: className, version, method, to, id, timeoutMs = DEFAULT_TIMEOUT_MS, signal, onAttempt } = request
    let args: Encoded
    try {
      args = encodeArguments(request)
    } catch (error) {
      return Promise.reject(error)
    }
    this.#lastId += 1
    const callId = id ?? this.#idPrefix + this.#lastId
    const call = {
      class: className,
      version,
      method,
      args,
      callId,
      timeoutMs,
      held: false,
      observersOnly: false,
      isUntargeted: false,
      needsSharedData: false,
      entry: undefined,
      signal,
      ...marks
    }
    return this.#route(call, toTarget(to), onAttempt, decoded)
  }

  /** Routes a call made by hosted code, whose process has already encoded the arguments. Rejects with CallError. */
  route(call: Call, to: Target, onAttempt?: RoutedRequest['onAttempt']): Promise<Encoded> {
    return this.#route({ ...call, callId: shortId(call.callId) }, to, onAttempt, undecoded)
  }

  /** Returns the number of calls since startup, by class, version, method and outcome. */
  counts(): CallCount[] {
    return [...this.#counted.values()].map((one) => ({ ...one }))
  }

  /** Returns the number of attempts since startup that were refused without being executed. */
  refusals(): number {
    return this.#refusals
  }

  /** Fails the calls that are waiting for their next attempt, and all later ones. Their timers would keep the process alive. */
  close(): void {
    this.#closing.abort()
  }

  /** This is a single async function to keep the common case of one attempt cheap. */
  async #route<Result>(
    call: Call,
    to: Target,
    onAttempt: RoutedRequest['onAttempt'],
    toResult: (value: Encoded) => Result
  ): Promise<Result> {
    let value: Encoded
    try {
      const route = this.#prepare(call, to)
      for (;;) {
        if (this.#closing.signal.aborted) throw route.abandon()
        const next = route.next()
        if (next.kind === 'pause') {
          await this.#pause(route, next.ms, call.signal)
          continue
        }
        const { candidate, timeoutMs } = next
        onAttempt?.(candidate.peer)
        try {
          value = await this.#attempt(candidate, timeoutMs === call.timeoutMs ? call : { ...call, timeoutMs })
          break
        } catch (error) {
          await this.#afterFailure(route, call, error)
        }
      }
      this.count(call, this.#init.isFailure?.(call, value) === true ? 'ApplicationError' : 'ok')
    } catch (error) {
      this.count(call, (error as Error).name)
      throw error
    }
    return toResult(value)
  }

  async #pause(route: Route, ms: number, signal: AbortSignal | undefined): Promise<void> {
    const closing = this.#closing.signal
    try {
      await delay(ms, undefined, { signal: AbortSignal.any(signal === undefined ? [closing] : [closing, signal]) })
    } catch {
      throw closing.aborted ? route.abandon() : route.cancel()
    }
  }

  /** Fills in and validates a call. */
  #prepare(call: Call, to: Target): Route {
    call.entry = this.#init.entry?.(call.class, call.version)
    call.isUntargeted = to === undefined
    call.timeoutMs = Math.floor(call.timeoutMs)
    checkCall(call)
    return new Route(this.#caller, call, to)
  }

  /** Throws if the error is final. */
  async #afterFailure(route: Route, call: Call, error: unknown): Promise<void> {
    if (!(error instanceof CallError)) throw error
    if (route.onFailure(error) === 'refused') this.#refusals += 1
    else route.onDeclaration(await this.#init.declaration?.({ ...call, timeoutMs: route.leftMs }))
  }

  #attempt(candidate: Candidate, call: Call): Promise<Encoded> {
    const { self, local, attempt, calls } = this.#init
    if (candidate.peer === self && local !== undefined) return callLocally(local, self, call)
    return attempt?.(candidate, call) ?? calls.call(candidate.peer, candidate.addresses, call)
  }

  /** Counts a call. This is also used for calls that bypass the router. */
  count({ class: className, version, method }: Pick<Call, 'class' | 'version' | 'method'>, outcome: string): void {
    const last = this.#lastCounted
    if (last?.class === className && last.version === version && last.method === method && last.outcome === outcome) {
      last.count += 1
      return
    }
    const key = [className, version, method, outcome].join('\n')
    const known = this.#counted.get(key)
    this.#lastCounted = known
    if (known !== undefined) known.count += 1
    else if (this.#counted.size < MAX_COUNTED || method === '…')
      this.#counted.set(key, { class: className, version, method, outcome, count: 1 })
    else this.count({ class: '…', version: 0, method: '…' }, outcome)
  }
}

const decoded = ({ value }: Encoded): Value => value
const undecoded = (value: Encoded): Encoded => value

/**
 * Hashes an id if it is too long, which can happen because the ids of nested calls grow with the nesting depth. The hash is
 * deterministic, so a retry gets the same id.
 */
const shortId = (id: string): string =>
  id.length <= MAX_CALL_ID_LENGTH ? id : createHash('sha256').update(id).digest('hex')

/** Calls an object on this peer directly. Deadlines, cancellation and errors work as they do for a remote call. */
export async function callLocally(local: NonNullable<RouterInit['local']>, self: string, call: Call): Promise<Encoded> {
  const { timeoutMs, signal } = call
  const what = `${nameOf(call)} on this peer`
  const controller = new AbortController()
  const { promise: ended, reject } = Promise.withResolvers<never>()
  const end = (error: CallError): void => {
    controller.abort(error)
    reject(error)
  }
  const expire = (): void =>
    end(new CallError('DeadlineExceeded', `${what}: no response within ${exactDuration(Math.round(timeoutMs))}`))
  const cancel = (): void => end(new CallError('Cancelled', `${what}: cancelled by its caller`))
  const timer = setTimeout(expire, timeoutMs)
  signal?.addEventListener('abort', cancel, { once: true })
  try {
    if (signal?.aborted) throw notExecuted('Cancelled', `${what}: cancelled by its caller; not executed`)
    return await Promise.race([local({ ...call, from: self, signal: controller.signal }), ended])
  } catch (error) {
    if (error instanceof CallError) throw error
    throw new CallError('ApplicationError', `${what}: ${(error as Error).message}`, { cause: error })
  } finally {
    clearTimeout(timer)
    signal?.removeEventListener('abort', cancel)
  }
}
