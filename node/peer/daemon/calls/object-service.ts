/**
 * Dispatches the calls of one object. Calls go to the process that serves the object, and wait in a queue while the
 * object is being upgraded or restarted.
 */

import { performance } from 'node:perf_hooks'
import { CallError, notExecuted } from '../../../../src/errors.ts'
import { HTTP_METHOD } from '../../../../src/http-method.ts'
import {
  MAX_WAIT_MS,
  maxWaitMs,
  RETRY_AFTER_MS,
  WAIT_WITH_REPLICAS_MS
} from '../../../../src/overlay/routing/call-waits.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import type { CallSignal } from '../../../base/encoding/call.ts'
import type { Encoded } from '../../../base/encoding/encoded-value.ts'
import { ABANDONED_MS, hangError, isCancellation } from '../../calls/call-counter.ts'
import { type SlotHolder, SlotPool } from '../../network/slot-pool.ts'
import type { HostCall, ObjectProcess, Stopped } from '../../process-protocol/host.ts'
import { HeldResponses } from './held-responses.ts'
import type { PassedRequests } from './passed-requests.ts'
import { Retirement } from './retirement.ts'
import type { ServedCalls } from './served-calls.ts'
import { sendPollCall } from './tunnelled-polls.ts'
import { type OnEnded, TunnelledRequests } from './tunnelled-requests.ts'

/** The maximum number of queued calls per object. When the queue is full, the caller with the most queued calls loses its oldest call. */
const MAX_WAITING = 1024

/** Returns true if a call continues an HTTP request that is already in progress. A stopping object still accepts such calls. */
function isContinued({ method, args }: HostCall): boolean {
  if (method !== HTTP_METHOD) return false
  const { step, more } = ((args.value as Value[])[0] ?? {}) as { step?: string; more?: boolean }
  return step === 'write' || step === 'read' || step === 'cancel' || (step === 'open' && more === true)
}

interface Waiter {
  open(): void
  refuse(error: CallError): void
}

/** A bounded queue of calls that wait for an object. It can be closed and reopened until `shut` closes it permanently. */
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

  /** Whether the queue is permanently closed. */
  get isShut(): boolean {
    return this.#shut !== undefined
  }

  /** Waits until the object is serving, and resolves with what remains of `timeoutMs`. @throws CallError Unavailable, Cancelled. */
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
        evict: () => waiter.refuse(this.#unavailable('too many calls are waiting for it'))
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
    // An object may finish starting while the peer is shutting down.
    if (this.#shut !== undefined) return
    this.#open = true
    for (const waiter of [...this.#waiting]) waiter.open()
  }

  close(): void {
    this.#open = false
  }

  /** Refuses all queued and future calls. Called when the peer shuts down, or when the service is removed. */
  shut(error: CallError): void {
    this.#open = false
    this.#shut = error
    for (const waiter of [...this.#waiting]) waiter.refuse(error)
  }

  #unavailable(why: string): CallError {
    return new CallError('Unavailable', `${this.#object} is not serving right now: ${why}; not executed`, {
      retryAfterMs: RETRY_AFTER_MS.stoppedObject
    })
  }
}

/** An application gets SIGTERM only after the wait for its late writes, which takes up to this long. */
const BEFORE_SIGNAL_MS = 4_000

/** After an upgrade, queued calls get up to this long to complete before the core is told that the upgrade has finished. */
const CATCH_UP_MS = 100

/** A process that serves an object. */
export interface Running {
  readonly attempt: number
  /** It changes when the object keeps its process for the next version. */
  version: number
  readonly process: ObjectProcess
  /** The HTTP requests that are being passed directly to the process. */
  readonly requests: PassedRequests
  /** Whether the process also runs simulation objects of other objects. */
  hasCallerSideLinks?: boolean
}

/** `since` is the `performance.now()` time at which the object stopped accepting calls. */
type ServiceState =
  /** The object has not started yet, or its process has died. */
  | { name: 'down' }
  | { name: 'serving'; running: Running }
  /** The process finishes running calls, and accepts only the calls that those may need. */
  | { name: 'stopping'; running: Running; since: number }
  | { name: 'stopped'; since: number }

export interface ObjectServiceInit {
  /** Returns true if another member of the group serves the object, and the call may go there. @default false */
  isServedElsewhere?(object: string, call: HostCall): boolean
  /** Counts the calls. @default calls are not counted */
  served?: Pick<ServedCalls, 'counterOf'>
}

/** The last step of a call's way to a process. It may change the call, or respond in the place of the process. */
export interface CallDelivery {
  send(call: HostCall, process: ObjectProcess): Promise<Encoded>
  /** Returns false for a call that `send` can complete even if the process has stopped. */
  needsProcess(call: HostCall): boolean
}

const UNCHANGED: CallDelivery = { send: (call, process) => process.call(call), needsProcess: () => true }

/** The downtime and the aborted calls that upgrades have caused for an object. */
export interface Unavailability {
  /** The downtime of each upgrade: its length in milliseconds, and its start as Unix time in milliseconds. */
  unavailableMs: readonly number[]
  unavailableAt: readonly number[]
  /** The number of calls that were aborted because they exceeded the drain timeout. */
  cutCalls: number
}

/**
 * Tracks which process serves an object, and passes calls to that process. At most one process accepts calls at a time. While
 * no process accepts calls, new calls wait in the queue. A process that has been replaced only finishes the requests that it has.
 */
export class ObjectService {
  readonly #object: string
  readonly #init: ObjectServiceInit
  readonly #gate: CallQueue
  #state: ServiceState = { name: 'down' }
  /** The process that is serving the object, or that served it most recently. */
  #last: Running | undefined
  readonly #retirements = new Map<Running, Retirement>()
  readonly #tunnelled = new TunnelledRequests()
  readonly #delivery: CallDelivery
  readonly #held = new HeldResponses()
  /** It is defined while the waits are being ended ahead of a stop. */
  #announced: Promise<void> | undefined
  readonly #unavailableMs: number[] = []
  readonly #unavailableAt: number[] = []
  #cutCalls = 0
  /** The number of previously queued calls that are still running. `#caughtUp` is called when it drops to 0. */
  #late = 0
  #caughtUp: (() => void) | undefined

  constructor(object: string, init: ObjectServiceInit, delivery: CallDelivery = UNCHANGED) {
    this.#object = object
    this.#init = init
    this.#gate = new CallQueue(object)
    this.#delivery = delivery
  }

  /** The process that is currently accepting calls, if any. */
  get running(): Running | undefined {
    return this.#state.name === 'serving' && this.#gate.isOpen ? this.#state.running : undefined
  }

  /** How long a server or an application may take to stop, in milliseconds, or 0 for any other object. */
  get stopMs(): number {
    const current = 'running' in this.#state ? [this.#state.running] : []
    return Math.max(0, ...[...current, ...this.#retirements.keys()].map(stopMsOf))
  }

  get isDraining(): boolean {
    return this.#state.name === 'stopping'
  }

  /** Whether a process that has been replaced is still running. */
  get isRetiring(): boolean {
    return this.#retirements.size > 0
  }

  get unavailability(): Unavailability {
    return { unavailableMs: this.#unavailableMs, unavailableAt: this.#unavailableAt, cutCalls: this.#cutCalls }
  }

  /** Starts sending calls to the process, beginning with the queued calls. */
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
    this.#held.releaseGradually()
  }

  /** Called when a process exits. Returns true if that process was serving the object. */
  onEnded(running: Running): boolean {
    if (this.running !== running) return false
    this.#state = { name: 'down' }
    this.#gate.close()
    return true
  }

  /** Gives the requests of a process that `serve` has replaced up to `drainMs` to finish, and then stops it (SPEC Y38). */
  async retire(old: Running, drainMs: number): Promise<Stopped> {
    const hasTunnelled = (): boolean => this.#tunnelled.hasRequestsOf(old)
    const retirement = new Retirement(old, { drainMs, hasTunnelled })
    this.#retirements.set(old, retirement)
    const stopped = await retirement.stopped.finally(() => this.#retirements.delete(old))
    return this.#noteStop(old, stopped)
  }

  /** Counts what a stop has cut off. Only the stop of an application names a request, since only its author can act on that. */
  #noteStop(running: Running, { overdue: direct, ...stopped }: Stopped): Stopped {
    this.#cutCalls += stopped.cut
    if (stopped.cut === 0 || running.process.application === undefined) return stopped
    const overdue = direct ?? this.#tunnelled.findLost(running)
    return { ...stopped, ...(overdue && { overdue }) }
  }

  /** Resolves when the replaced processes have exited. Their requests get at most `boundMs`. A failure is left to the caller of `retire`. */
  async endRetirements(boundMs: number): Promise<void> {
    const retirements = [...this.#retirements.values()]
    for (const one of retirements) one.hasten(boundMs)
    await Promise.allSettled(retirements.map(({ stopped }) => stopped))
  }

  /**
   * Gives running calls and requests up to `boundMs` to finish, and then stops the process. A dead process counts as stopped.
   * @param stopped runs before the process exits
   * @returns the number of calls and requests that were aborted, and whether a server had to be killed
   */
  async stop(boundMs: number, stopped?: () => Promise<void>): Promise<Stopped> {
    const retired = this.endRetirements(boundMs)
    // Ending many waits takes time, so it is done before the pause begins.
    if (this.running?.process.hasWaitingCalls === true) {
      this.#held.begin()
      this.#announced ??= this.announceDrain().finally(() => {
        this.#announced = undefined
      })
    }
    if (this.#announced !== undefined) await this.#announced
    return await this.#stopCurrent(boundMs, stopped).finally(() => retired)
  }

  /** Tells the object that a stop is coming, so that it ends its waits (SPEC V20). It still serves calls. */
  async announceDrain(): Promise<void> {
    await this.running?.process.announceDrain?.()
  }

  async #stopCurrent(boundMs: number, stopped?: () => Promise<void>): Promise<Stopped> {
    const before = this.#state
    const since = performance.now()
    this.#gate.close()
    if (before.name === 'stopping') return { cut: 0 }
    this.#state = before.name === 'serving' ? { ...before, name: 'stopping', since } : { name: 'stopped', since }
    if (before.name !== 'serving') return { cut: 0 }
    try {
      const { requests, process } = before.running
      // Drain the HTTP requests first, because stopping the process also stops the program that serves them.
      const drained = await requests.drain(boundMs)
      const { cut, ...ending } = await process.stop(Math.max(0, boundMs - (performance.now() - since)), stopped)
      return this.#noteStop(before.running, { ...ending, ...drained, cut: cut + drained.cut })
    } finally {
      this.#state = { name: 'stopped', since }
    }
  }

  /** Fails the queued calls and all later calls. The running calls continue. */
  refuseCalls(error: CallError): void {
    this.#gate.shut(error)
    this.#held.releaseAll()
  }

  /** Stops the object, and refuses all calls from now on. */
  async close(boundMs: number): Promise<void> {
    this.refuseCalls(new CallError('Unavailable', 'this peer is stopping', { retryAfterMs: 1000 }))
    // An object that is already stopping for an upgrade gets the rest of its drain time, and its full stop timeout.
    if (this.#state.name === 'stopping') await this.#state.running.process.ended
    await this.stop(boundMs)
  }

  /**
   * Resolves when the queued calls have completed. The core is notified only afterwards, because its commits and messages would
   * delay those calls.
   */
  catchUp(): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, CATCH_UP_MS)
      this.#caughtUp = () => {
        clearTimeout(timer)
        this.#caughtUp = undefined
        resolve()
      }
      // Queued calls are added to `#late` in the same event loop turn in which the queue opens, so the count is accurate by
      // now.
      setImmediate(() => {
        if (this.#late === 0) this.#caughtUp?.()
      })
    })
  }

  /** @param by the calling object, if it runs on this node @param from the calling peer or client */
  call(call: HostCall, by: string | undefined, from: string | undefined): Promise<Encoded> {
    call.wait ??= { isAllowed: true, hasBegun: false }
    const replaced = this.isRetiring ? this.#findReplaced(call) : undefined
    if (replaced !== undefined) return this.#continue(call, replaced)
    const { running } = this
    if (running === undefined) return this.#callLate(call, by, from)
    const begun = performance.now()
    const ended = this.#watch(running, call, begun)
    return this.#send(running, call).then(
      (value) => {
        ended?.(value)
        return this.#held.isHolding ? this.#holdIfWaited(call, begun, value) : value
      },
      (error) => {
        const left = this.#remainingForRetry(running, error, call.timeoutMs - (performance.now() - begun), ended)
        return this.#callLate({ ...call, timeoutMs: left }, by, from)
      }
    )
  }

  /** The response to a nested call is never held, because another object's drain may be waiting for it. */
  async #holdIfWaited({ wait, position, timeoutMs }: HostCall, begun: number, value: Encoded): Promise<Encoded> {
    if (wait?.hasBegun === true && position === undefined)
      await this.#held.hold(maxWaitMs(timeoutMs - (performance.now() - begun)))
    return value
  }

  #send({ process, requests }: Running, call: HostCall): Promise<Encoded> {
    const poll = call.method === HTTP_METHOD ? this.#tunnelled.findLongPoll(call.args) : undefined
    if (poll === undefined) return this.#delivery.send(call, process)
    return sendPollCall(call, poll, requests, (one) => this.#delivery.send(one, process))
  }

  /** Offers a nested call to the draining process (SPEC V19). Any other call, and one that the process refuses, has to wait. */
  async #callLate(call: HostCall, by: string | undefined, from: string | undefined): Promise<Encoded> {
    const state = this.#state
    const isNested = call.position !== undefined && call.method !== HTTP_METHOD
    if (state.name !== 'stopping' || !isNested) return await this.#callQueued(call, by, from)
    const begun = performance.now()
    const ended = this.#watch(state.running, call, begun)
    try {
      const value = await this.#send(state.running, call)
      ended?.(value)
      return value
    } catch (error) {
      const left = this.#remainingForRetry(state.running, error, call.timeoutMs - (performance.now() - begun), ended)
      return await this.#callQueued({ ...call, timeoutMs: left }, by, from)
    }
  }

  async #callQueued(call: HostCall, by: string | undefined, from: string | undefined): Promise<Encoded> {
    const object = this.#object
    const gate = this.#gate
    for (let left = call.timeoutMs; ;) {
      const isLate = !gate.isOpen
      if (isLate && isContinued(call)) return await this.#continue(call)
      // Queueing a call from the object's own code would deadlock, because the drain and the commit both wait for that code.
      if (isLate && by === object)
        throw new CallError('Unavailable', `${object} is not serving now, so calls from its own code are refused too`, {
          retryAfterMs: 100
        })
      const boundMs = isLate && this.#init.isServedElsewhere?.(object, call) ? WAIT_WITH_REPLICAS_MS : undefined
      try {
        if (isLate) left = await gate.wait(left, call.signal, from, boundMs)
      } catch (error) {
        if (boundMs === undefined && !call.isFromRehearsal) this.countRefusal(call.version, error)
        throw error
      }
      const { running } = this
      if (running === undefined)
        throw new CallError('Unavailable', `${object} is not running here`, { retryAfterMs: 200 })
      if (isLate) this.#late += 1
      const begun = performance.now()
      const ended = this.#watch(running, call, begun)
      try {
        const value = await this.#send(running, { ...call, timeoutMs: left })
        ended?.(value)
        return this.#held.isHolding ? this.#holdIfWaited({ ...call, timeoutMs: left }, begun, value) : value
      } catch (error) {
        left = this.#remainingForRetry(running, error, left - (performance.now() - begun), ended)
      } finally {
        if (isLate && --this.#late === 0) this.#caughtUp?.()
      }
    }
  }

  /**
   * Returns the remaining time if the object stopped before it executed the call, in which case the call can be retried.
   * Otherwise rethrows the error.
   */
  #remainingForRetry(called: Running, error: unknown, left: number, ended: OnEnded | undefined): number {
    const isStopped = this.running !== called && !this.#gate.isShut
    const waits = isStopped && error instanceof CallError && error.name === 'Unavailable' && left > 1
    ended?.(undefined, waits ? POSTPONED : error)
    if (!waits) throw error
    return left
  }

  /** Returns the replaced process that has the HTTP request which a call continues. */
  #findReplaced(call: HostCall): Running | undefined {
    const owner = isContinued(call) ? this.#tunnelled.findOwner(call.args) : undefined
    return [...this.#retirements.keys()].find((one) => one === owner)
  }

  /** Continues an HTTP request that is in progress while its process is stopping, or has been replaced. */
  async #continue(call: HostCall, replaced?: Running): Promise<Encoded> {
    const last = replaced ?? this.#last
    const ended = last && this.#watch(last, call, performance.now())
    try {
      const stopping = this.#state.name === 'stopping' ? this.#state.running : undefined
      const running = this.#delivery.needsProcess(call) ? (replaced ?? stopping) : last
      if (running === undefined)
        throw new CallError(
          'OutcomeUnknown',
          `${this.#object} was stopped before this request finished; send the request again`
        )
      const value = await this.#send(running, { ...call, continues: true })
      ended?.(value)
      return value
    } catch (error) {
      ended?.(undefined, error)
      throw error
    }
  }

  /** Returns a callback that counts the call when it finishes. */
  #watch(running: Running, call: HostCall, begun: number): OnEnded | undefined {
    if (call.isFromRehearsal) return undefined
    const counter = this.#init.served?.counterOf(this.#object, running, call.version)
    if (counter === undefined) return undefined
    if (call.method === HTTP_METHOD) return this.#tunnelled.onCall(call.args, counter, running)
    return (_, error) => {
      // A call that has waited for a change was meant to take long, and its client is free to leave.
      if (call.wait?.hasBegun === true) return counter.count(error)
      const durationMs = performance.now() - begun
      const hangs = error !== POSTPONED && isCancellation(error) && durationMs >= ABANDONED_MS
      counter.count(hangs ? hangError(durationMs) : error, durationMs)
    }
  }

  /** Counts a refused call as a failure, but only if the process has died. Stopping for an upgrade is not the version's fault. */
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

const stopMsOf = ({ process: { stopMs, application } }: Running): number =>
  stopMs ?? (application === undefined ? 0 : BEFORE_SIGNAL_MS + application.stopMs)

/** Marks a call that will be retried on the next process. The call is counted for the next process instead. */
const POSTPONED = new CallError('Cancelled', 'the call will be retried on the next process')
