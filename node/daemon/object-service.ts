/** The calls of one object (SPEC D23): they go to the process that serves it, and wait in a queue while it is upgraded or restarted. */

import { CallError, notExecuted } from '../../src/errors.ts'
import { HTTP_METHOD } from '../../src/http-method.ts'
import type { Value } from '../../src/versions/author-api.ts'
import { ABANDONED_MS, hangError, isCancellation } from '../calls/call-counter.ts'
import type { CallSignal } from '../encoding/call.ts'
import type { Encoded } from '../encoding/encoded-value.ts'
import type { HostCall, ObjectProcess } from '../host-protocol/host.ts'
import { type SlotHolder, SlotPool } from '../network/slot-pool.ts'
import type { PassedRequests } from './passed-requests.ts'
import type { ServedCalls } from './served-calls.ts'
import { type OnEnded, TunnelledRequests } from './tunnelled-requests.ts'

/** Calls that may wait for one object. Beyond it the caller with the most waiting calls loses its first one. */
const MAX_WAITING = 1024
/** The longest wait for an object, an entry or a bundle. Then the caller is told to try a replica. */
const MAX_WAIT_MS = 5_000

/** The longest wait where another member of the group serves: its callers need not wait for this one. */
const WAIT_BESIDE_OTHERS_MS = 100

/** Time reserved for the answer, which must arrive before the caller's deadline. */
const MARGIN_MS = 100

/** How long a call may wait, of the time that it has left. */
export function maxWaitMs(leftMs: number): number {
  return Math.max(1, Math.min(MAX_WAIT_MS, leftMs - Math.max(0.2 * leftMs, MARGIN_MS)))
}

/** Whether a call continues a raw HTTP request that the object has begun. Such calls go to that object also while it stops (D29). */
function isContinued({ method, args }: HostCall): boolean {
  if (method !== HTTP_METHOD) return false
  const { step, more } = ((args.value as Value[])[0] ?? {}) as { step?: string; more?: boolean }
  return step === 'write' || step === 'read' || step === 'cancel' || (step === 'open' && more === true)
}

interface Waiter {
  open(): void
  refuse(error: CallError): void
}

export class CallQueue {
  readonly #object: string
  readonly #waiting = new Set<Waiter>()
  readonly #slots = new SlotPool(MAX_WAITING)
  #open = false
  #shut: CallError | undefined

  constructor(object: string) {
    this.#object = object
  }

  get isOpen(): boolean {
    return this.#open
  }

  /** Whether the queue is closed for good. */
  get isShut(): boolean {
    return this.#shut !== undefined
  }

  /** Resolves with the time left of `timeoutMs` when the object serves. @throws CallError Unavailable, Cancelled. */
  wait(timeoutMs: number, signal?: CallSignal, from = '', boundMs = MAX_WAIT_MS): Promise<number> {
    if (this.#shut !== undefined) return Promise.reject(this.#shut)
    if (signal?.aborted === true)
      return Promise.reject(notExecuted('Cancelled', 'cancelled by its caller; not executed'))
    const begun = performance.now()
    return new Promise((resolve, reject) => {
      const end = () => {
        clearTimeout(timer)
        signal?.removeEventListener('abort', cancel)
        this.#waiting.delete(waiter)
        this.#slots.release(slot)
      }
      const waiter: Waiter = {
        open: () => {
          end()
          resolve(Math.max(1, timeoutMs - (performance.now() - begun)))
        },
        refuse: (error) => {
          end()
          reject(error)
        }
      }
      const slot: SlotHolder = {
        holder: from,
        value: () => 0,
        evict: () => waiter.refuse(this.#unavailable('too many calls wait for it'))
      }
      const cancel = () => waiter.refuse(notExecuted('Cancelled', 'cancelled by its caller; not executed'))
      const late = () => waiter.refuse(this.#unavailable('it is being upgraded or restarted'))
      const timer = setTimeout(late, Math.min(boundMs, maxWaitMs(timeoutMs)))
      signal?.addEventListener('abort', cancel, { once: true })
      this.#waiting.add(waiter)
      this.#slots.acquire(slot)
    })
  }

  open(): void {
    // An object may have started while the peer stops.
    if (this.#shut !== undefined) return
    this.#open = true
    for (const waiter of [...this.#waiting]) waiter.open()
  }

  close(): void {
    this.#open = false
  }

  /** Refuses all calls from now on, since the peer stops. */
  shut(error: CallError): void {
    this.#open = false
    this.#shut = error
    for (const waiter of [...this.#waiting]) waiter.refuse(error)
  }

  #unavailable(why: string): CallError {
    return new CallError('Unavailable', `${this.#object} does not serve now: ${why}; not executed`, {
      retryAfterMs: 100
    })
  }
}

/** Bound on answering the calls that waited for an upgrade, before the core receives its end. */
const CATCH_UP_MS = 100

/** A process that serves an object. */
export interface Running {
  readonly attempt: number
  readonly version: number
  readonly process: ObjectProcess
  /** Requests whose clients are connected to its program. */
  readonly requests: PassedRequests
  /** SOs of other objects run in it. */
  hasGuests?: boolean
}

/** `since`: when it stopped accepting calls, by `performance.now`. */
type ServiceState =
  /** It was not started yet, or its process has died. */
  | { name: 'down' }
  | { name: 'serving'; running: Running }
  /** The process finishes running calls and accepts no new ones. */
  | { name: 'stopping'; running: Running; since: number }
  | { name: 'stopped'; since: number }

export interface ObjectServiceInit {
  /** Whether another member of the group serves the object. @default none does */
  isServedElsewhere?(object: string): boolean
  /** @default calls are not counted */
  served?: Pick<ServedCalls, 'counterOf'>
}

/** What upgrades have cost the callers of an object. */
export interface Unavailability {
  /** For each upgrade: how long the object did not serve, ms, and from when on, Unix ms. */
  unavailableMs: readonly number[]
  unavailableAt: readonly number[]
  /** Calls that ran longer than the drain allows and were cut. */
  cutCalls: number
}

export class ObjectService {
  readonly #object: string
  readonly #init: ObjectServiceInit
  readonly #gate: CallQueue
  #state: ServiceState = { name: 'down' }
  /** The process that serves, or that served last. */
  #last: Running | undefined
  readonly #tunnelled = new TunnelledRequests()
  readonly #unavailableMs: number[] = []
  readonly #unavailableAt: number[] = []
  #cutCalls = 0
  /** Number of calls that waited at the gate and are not answered yet; `#caughtUp` is called when it becomes 0. */
  #late = 0
  #caughtUp: (() => void) | undefined

  constructor(object: string, init: ObjectServiceInit) {
    this.#object = object
    this.#init = init
    this.#gate = new CallQueue(object)
  }

  /** The process that answers calls now. */
  get running(): Running | undefined {
    return this.#state.name === 'serving' && this.#gate.isOpen ? this.#state.running : undefined
  }

  /** How long its server may take to stop, ms; 0 for other objects. */
  get stopMs(): number {
    return ('running' in this.#state ? this.#state.running.process.stopMs : undefined) ?? 0
  }

  get unavailability(): Unavailability {
    return { unavailableMs: this.#unavailableMs, unavailableAt: this.#unavailableAt, cutCalls: this.#cutCalls }
  }

  /** The process accepts calls from now on, the waiting ones first. */
  serve(running: Running): void {
    const before = this.#state
    this.#state = { name: 'serving', running }
    this.#last = running
    running.process.serve()
    if ('since' in before) {
      this.#unavailableMs.push(performance.now() - before.since)
      this.#unavailableAt.push(performance.timeOrigin + before.since)
    }
    this.#gate.open()
  }

  /** A process has ended. @returns whether it served until now */
  onEnded(running: Running): boolean {
    if (this.running !== running) return false
    this.#state = { name: 'down' }
    this.#gate.close()
    return true
  }

  /**
   * Lets calls and requests end within the bound, and ends the process. One that has died counts as stopped.
   *
   * @param stopped runs before the process ends
   * @returns how many calls and requests were cut
   */
  async stop(boundMs: number, stopped?: () => Promise<void>): Promise<number> {
    const [before, since] = [this.#state, performance.now()]
    this.#gate.close()
    if (before.name === 'stopping') return 0
    this.#state = before.name === 'serving' ? { ...before, name: 'stopping', since } : { name: 'stopped', since }
    if (before.name !== 'serving') return 0
    try {
      const { requests, process } = before.running
      // The program ends with the process, so its requests come first.
      const cutRequests = await requests.drain(boundMs)
      const { cut } = await process.stop(Math.max(0, boundMs - (performance.now() - since)), stopped)
      this.#cutCalls += cut + cutRequests
      return cut + cutRequests
    } finally {
      this.#state = { name: 'stopped', since }
    }
  }

  /** Stops the object, and refuses all calls from now on. */
  async close(boundMs: number): Promise<void> {
    this.#gate.shut(new CallError('Unavailable', 'this node is stopping', { retryAfterMs: 1000 }))
    // A server that is already stopping for an upgrade keeps the time that its author has given it.
    if (this.#state.name === 'stopping' && this.stopMs > 0) await this.#state.running.process.ended
    await this.stop(boundMs)
  }

  /** Resolves when the calls that have waited are answered. Commits and messages of the core would delay them. */
  catchUp(): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, CATCH_UP_MS)
      this.#caughtUp = () => {
        clearTimeout(timer)
        this.#caughtUp = undefined
        resolve()
      }
      // Waiting calls are counted in the same turn of node's event loop in which the gate opens.
      setImmediate(() => {
        if (this.#late === 0) this.#caughtUp?.()
      })
    })
  }

  /**
   * @param by the object whose code calls, if it is on this node
   * @param from the peer or client that calls
   */
  call(call: HostCall, by: string | undefined, from: string | undefined): Promise<Encoded> {
    const { running } = this
    if (running === undefined) return this.#callLate(call, by, from)
    const begun = performance.now()
    const ended = this.#watch(running, call, begun)
    return running.process.call(call).then(
      (value) => {
        ended?.(value)
        return value
      },
      (error) => {
        const left = this.#leftAfter(running, error, call.timeoutMs - (performance.now() - begun), ended)
        return this.#callLate({ ...call, timeoutMs: left }, by, from)
      }
    )
  }

  async #callLate(call: HostCall, by: string | undefined, from: string | undefined): Promise<Encoded> {
    const [object, gate] = [this.#object, this.#gate]
    for (let left = call.timeoutMs; ; ) {
      const isLate = !gate.isOpen
      if (isLate && isContinued(call)) return await this.#continue(call)
      // A call by the object's own code would wait for itself: the drain ends after it, and so does the commit.
      if (isLate && by === object)
        throw new CallError('Unavailable', `${object} does not serve now, not even its own code`, { retryAfterMs: 100 })
      const boundMs = isLate && this.#init.isServedElsewhere?.(object) ? WAIT_BESIDE_OTHERS_MS : undefined
      try {
        if (isLate) left = await gate.wait(left, call.signal, from, boundMs)
      } catch (error) {
        if (boundMs === undefined) this.countRefusal(call.version, error)
        throw error
      }
      const { running } = this
      if (running === undefined)
        throw new CallError('Unavailable', `${object} is not running here`, { retryAfterMs: 200 })
      if (isLate) this.#late += 1
      const begun = performance.now()
      const ended = this.#watch(running, call, begun)
      try {
        const value = await running.process.call({ ...call, timeoutMs: left })
        ended?.(value)
        return value
      } catch (error) {
        left = this.#leftAfter(running, error, left - (performance.now() - begun), ended)
      } finally {
        if (isLate && --this.#late === 0) this.#caughtUp?.()
      }
    }
  }

  /** Throws the error of a call, unless the call was not executed because its object was stopped. Then it waits for the object. */
  #leftAfter(called: Running, error: unknown, left: number, ended: OnEnded | undefined): number {
    const isStopped = this.running !== called && !this.#gate.isShut
    const waits = isStopped && error instanceof CallError && error.name === 'Unavailable' && left > 1
    ended?.(undefined, waits ? POSTPONED : error)
    if (!waits) throw error
    return left
  }

  /** A raw request that the object has begun goes on while it stops (SPEC D29). */
  async #continue(call: HostCall): Promise<Encoded> {
    const ended = this.#last && this.#watch(this.#last, call, performance.now())
    try {
      if (this.#state.name !== 'stopping')
        throw new CallError(
          'OutcomeUnknown',
          `${this.#object} was stopped before this request had ended; send it again`
        )
      const value = await this.#state.running.process.call({ ...call, continues: true })
      ended?.(value)
      return value
    } catch (error) {
      ended?.(undefined, error)
      throw error
    }
  }

  /** @returns what counts the call when it has ended */
  #watch(running: Running, call: HostCall, begun: number): OnEnded | undefined {
    const counter = this.#init.served?.counterOf(this.#object, running, call.version)
    if (counter === undefined) return undefined
    if (call.method === HTTP_METHOD) return this.#tunnelled.onCall(call.args, counter)
    return (_, error) => {
      const durationMs = performance.now() - begun
      const hangs = error !== POSTPONED && isCancellation(error) && durationMs >= ABANDONED_MS
      counter.count(hangs ? hangError(durationMs) : error, durationMs)
    }
  }

  /** Counts a call that reached no process. The version is at fault only if its process has died, not if an upgrade has stopped it. */
  countRefusal(version: number, error: unknown): void {
    const last = this.#last
    if (this.#state.name !== 'down' || last === undefined || this.#gate.isShut) return
    this.#init.served?.counterOf(this.#object, last, version).count(error)
  }

  /** Counts a connection to the `ports` of a server. @param error undefined if the server has accepted it */
  countConnection(error: CallError | undefined): void {
    const last = this.#last
    if (last !== undefined) this.#init.served?.counterOf(this.#object, last, last.version).count(error)
  }
}

/** A call that waits for the next process is counted there. */
const POSTPONED = new CallError('Cancelled', 'the call waits for the next process')
