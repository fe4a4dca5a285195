/** The serving end of a wire (SPEC N8, N9). It enforces flow control, deadlines and cancellation, and queues calls per caller. */
import { performance } from 'node:perf_hooks'
import { CallError, notExecuted, Refusal } from '../../../src/errors.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import type { CallSignal, CallWait, ReceivedCall } from '../../base/encoding/call.ts'
import type { Encoded } from '../../base/encoding/encoded-value.ts'
import { FrameReader, type Parts, PREFIX_BYTES } from '../../base/encoding/frames.ts'
import type { Wire } from '../network/wire.ts'
import { Deadlines, InFlight } from '../process-protocol/in-flight.ts'
import {
  type CallFrame,
  costOf,
  errorFrame,
  type FromCaller,
  MAX_FRAME_BYTES,
  readFromCaller,
  WINDOW_BYTES,
  writeFrame,
  writeReply
} from './messages.ts'
import { type HeadSeen, type LogHeadHeader, WriteBatch } from './write-batch.ts'

/** The wire is aborted if the caller leaves more than this many bytes of responses unread. */
const MAX_UNREAD_BYTES = 64 * 1024 * 1024

/** Calls that wait for a change may use half of a wire's window, so that the caller can always send other calls. */
const MAX_WAITING_CREDIT = WINDOW_BYTES / 2

/** Returns an error if the peer is not allowed to call, and undefined otherwise (SPEC A7). */
export type Admit = (peer: string, ticket: string | undefined) => CallError | undefined
/** Executes a call. Errors other than CallError are sent as ApplicationError. */
export type Serve = (call: ReceivedCall) => Promise<Encoded>

/** Limits how many calls from one caller execute concurrently, across all its wires. Further calls wait in arrival order. */
export class CallerQueue {
  readonly #limit: number
  readonly #waiting = new Set<() => void>()
  #running = 0

  constructor(limit: number) {
    this.#limit = limit
  }

  get isIdle(): boolean {
    return this.#running === 0 && this.#waiting.size === 0
  }

  /**
   * Calls `start` as soon as the limit allows. `end` must be called once for every call that has started.
   * @param isAwaited Whether the running calls may be waiting for this call, which then starts immediately.
   */
  enter(start: () => void, isAwaited = false): void {
    if (isAwaited || this.#running < this.#limit) {
      this.#running += 1
      start()
    } else this.#waiting.add(start)
  }

  end(): void {
    this.#running -= 1
    const [next] = this.#waiting
    if (next === undefined || this.#running >= this.#limit) return
    this.#waiting.delete(next)
    this.enter(next)
  }

  /** Removes a call that has not started. */
  leave(start: () => void): void {
    this.#waiting.delete(start)
  }
}

/**
 * A lightweight replacement for AbortSignal. Few calls are ever aborted, and Node's AbortSignal with one listener would cost
 * more than all the daemon's other work for a small call.
 */
class ReceivedCallSignal implements CallSignal {
  readonly includesDeadline = true
  aborted = false
  reason: unknown
  /** Undefined while there are no listeners, which is most of the time. */
  #listeners: (() => void)[] | undefined

  abort(reason: Error): void {
    if (this.aborted) return
    this.aborted = true
    this.reason = reason
    const listeners = this.#listeners
    this.#listeners = undefined
    for (const listener of listeners ?? []) listener()
  }

  addEventListener(_type: 'abort', listener: () => void): void {
    if (this.aborted) return
    if (this.#listeners === undefined) this.#listeners = [listener]
    else if (!this.#listeners.includes(listener)) this.#listeners.push(listener)
  }

  removeEventListener(_type: 'abort', listener: () => void): void {
    const listeners = this.#listeners
    if (listeners?.length === 1 && listeners[0] === listener) this.#listeners = undefined
    else this.#listeners = listeners?.filter((one) => one !== listener)
  }
}

type Received = Pick<CallFrame, 'id'> & ReceivedCall

/** A call that has arrived and is still awaiting its response. */
interface RunningCall {
  readonly id: number
  readonly call: Received
  readonly cost: number
  readonly signal: ReceivedCallSignal
  readonly start: () => void
  /** When the call expires, in `performance.now()` time. A call that is still queued expires before its deadline. */
  endsAt: number
  deadline: number
  isStarted: boolean
}

/** The fraction of a call's timeout that is reserved for executing it and returning the response. */
const ANSWER_SHARE = 0.1
const RETRY_AFTER_MS = 500

export interface CallServerInit {
  wire: Wire
  queue: CallerQueue
  header: LogHeadHeader
  headSeen: HeadSeen
  admit: Admit
  isForDrain?: ((call: ReceivedCall) => boolean) | undefined
  serve: Serve
  ended(): void
}

/**
 * Serves the calls that arrive on one wire. Each call receives at most one response, which releases its credit. A protocol
 * violation aborts the wire, and closing the wire cancels all its calls.
 */
export class CallServer {
  readonly #init: CallServerInit
  readonly #wire: Wire
  readonly #batch: WriteBatch
  readonly #reader = new FrameReader(MAX_FRAME_BYTES)
  readonly #calls = new InFlight<RunningCall>()
  readonly #deadlines = new Deadlines<RunningCall>(
    () => this.#calls.all(),
    (running) => (running.isStarted ? this.#expire(running) : this.#refuseWaiting(running))
  )
  readonly #queuedNested = new Set<RunningCall>()
  #usedCredit = 0
  /** The part of the used credit that belongs to calls which have waited for a change. */
  #waitingCredit = 0
  #ticket: string | undefined

  constructor(init: CallServerInit) {
    const { wire, header, ended } = init
    this.#init = init
    this.#wire = wire
    this.#batch = new WriteBatch(wire, header)
    wire.listen({
      data: (chunk) => this.#read(chunk),
      drained: () => {
        this.#batch.drained()
        if (this.#batch.isWritable) wire.resume()
      },
      closed: (reason) => {
        this.#cancelAll(reason)
        ended()
      }
    })
  }

  async close(): Promise<void> {
    await this.#wire.close()
  }

  /** Aborts the wire if its calls have outlived the ticket (SPEC A7). A refusal would claim that they have had no effect. */
  enforceTicket(): void {
    if (this.#calls.size === 0 || this.#init.admit(this.#wire.peer, this.#ticket) === undefined) return
    this.#abort("the caller's ticket is no longer valid")
  }

  #read(chunk: Uint8Array): void {
    try {
      this.#reader.push(chunk)
      for (let payload = this.#reader.next(); payload !== undefined; payload = this.#reader.next())
        this.#receive(readFromCaller(payload), payload.byteLength)
    } catch (error) {
      this.#abort((error as Error).message)
    }
  }

  #abort(reason: string): void {
    this.#wire.abort(reason)
    this.#cancelAll(reason)
  }

  #receive(frame: FromCaller, bytes: number): void {
    switch (frame.kind) {
      case 'head':
        this.#init.headSeen(this.#wire.peer, frame.head, frame.statements)
        return
      case 'ticket':
        this.#ticket = frame.ticket
        return
      case 'cancel':
        this.#cancel(frame.id)
        return
      case 'call':
        this.#admit(frame, costOf(PREFIX_BYTES + bytes))
    }
  }

  #admit(frame: CallFrame, cost: number): void {
    const { id, timeoutMs } = frame
    const refusal = this.#init.admit(this.#wire.peer, this.#ticket)
    if (refusal !== undefined) return this.#refuse(id, refusal)
    if (this.#calls.get(id) !== undefined) throw new Refusal('Malformed', `call ${id} is already in flight`)
    if (this.#usedCredit + cost > WINDOW_BYTES)
      throw new Refusal('Oversize', 'the caller sent more data than the flow control window allows')
    const signal = new ReceivedCallSignal()
    // Reuse the frame object as the call, to avoid a copy.
    const call = frame as unknown as Received
    call.from = this.#wire.peer
    call.ticket = this.#ticket
    call.signal = signal
    const start = (): void => void this.#execute(running)
    const deadline = performance.now() + timeoutMs
    const running: RunningCall = { id, call, cost, signal, start, endsAt: deadline, deadline, isStarted: false }
    this.#calls.add(running)
    this.#usedCredit += cost
    // The running calls may be waiting for the caller's lock, or for the end of a drain that needs this call.
    const isForDrain = call.position !== undefined && this.#init.isForDrain?.(call) === true
    this.#init.queue.enter(start, call.held || isForDrain)
    if (!running.isStarted) running.endsAt -= ANSWER_SHARE * timeoutMs
    if (!running.isStarted && call.position !== undefined) this.#queuedNested.add(running)
    this.#deadlines.watch(running.endsAt)
  }

  /** Starts the nested calls that were queued before a drain began. The calls ahead of them would wait for that drain. */
  #startForDrain(): void {
    const { queue, isForDrain } = this.#init
    for (const { call, start } of this.#queuedNested) {
      if (isForDrain?.(call) !== true) return
      queue.leave(start)
      queue.enter(start, true)
    }
  }

  /** Refuses a queued call shortly before its deadline, so that the caller still learns the reason and can try another peer. */
  #refuseWaiting(running: RunningCall): void {
    const text = 'too many calls from this caller are queued; not executed'
    this.#stop(running, new CallError('Unavailable', text, { retryAfterMs: RETRY_AFTER_MS }))
  }

  /** Sends the error to a caller that is not admitted, and closes the wire unless earlier calls are still running. */
  #refuse(id: number, error: CallError): void {
    this.#wire.send(writeFrame(errorFrame(id, error)))
    if (this.#calls.size === 0) void this.#wire.close()
  }

  async #execute(running: RunningCall): Promise<void> {
    running.isStarted = true
    if (this.#queuedNested.size > 0) this.#queuedNested.delete(running)
    const wait: CallWait = {
      isAllowed: this.#waitingCredit + running.cost <= MAX_WAITING_CREDIT,
      hasBegun: false,
      // A waiting call does no work, so it gives its place to the caller's next call.
      onBegin: () => {
        this.#waitingCredit += running.cost
        this.#init.queue.end()
      }
    }
    running.call.wait = wait
    try {
      const value = await this.#init.serve(
        running.endsAt === running.deadline ? running.call : this.#withRemainingTime(running)
      )
      if (this.#isOpen(running)) this.#answer(running, writeReply(running.call, value))
    } catch (error) {
      // This also handles a result that is too large to send. The call was executed, and the caller must be told so.
      this.#answer(running, [writeFrame(errorFrame(running.id, error))])
    }
    if (wait.hasBegun) this.#waitingCredit -= running.cost
    else this.#init.queue.end()
    if (this.#queuedNested.size > 0) this.#startForDrain()
  }

  /** Returns a call that had to wait in the queue, with its timeout reduced to the remaining time. */
  #withRemainingTime(running: RunningCall): Received {
    running.endsAt = running.deadline
    return { ...running.call, timeoutMs: Math.max(1, running.deadline - performance.now()) }
  }

  /** Whether the call still needs a response. A call needs no response once it has expired or its wire has closed. */
  #isOpen(running: RunningCall): boolean {
    return this.#calls.get(running.id) === running
  }

  #expire(running: RunningCall): void {
    const text = `no result within ${exactDuration(running.call.timeoutMs)}; the call is still running`
    this.#stop(running, new CallError('DeadlineExceeded', text))
  }

  /** Cancels a call. A queued call gets its response immediately. A running call is aborted and responds when it finishes. */
  #cancel(id: number): void {
    const running = this.#calls.get(id)
    if (running?.isStarted) running.signal.abort(new CallError('Cancelled', 'cancelled by its caller'))
    else if (running !== undefined) this.#stop(running, notExecuted('Cancelled', 'cancelled by its caller'))
  }

  #stop(running: RunningCall, error: CallError): void {
    running.signal.abort(error)
    this.#answer(running, [writeFrame(errorFrame(running.id, error))])
  }

  /** Sends a response if the call still needs one, which also releases the call's credit. */
  #answer(running: RunningCall, frame: Parts): void {
    this.enforceTicket()
    if (!this.#isOpen(running)) return
    this.#forget(running)
    this.#batch.push(frame)
    if (this.#batch.bytes > MAX_UNREAD_BYTES)
      this.#wire.abort(`${this.#batch.bytes} bytes of responses have not been read`)
    // Stop reading calls from a caller that is not reading its responses.
    else if (!this.#batch.isWritable) this.#wire.pause()
  }

  #forget(running: RunningCall): void {
    const { id, cost, start, isStarted } = running
    if (!isStarted) {
      this.#init.queue.leave(start)
      this.#queuedNested.delete(running)
    }
    this.#calls.delete(id)
    this.#usedCredit -= cost
  }

  #cancelAll(reason: string): void {
    this.#deadlines.stop()
    for (const running of this.#calls.all()) {
      this.#forget(running)
      running.signal.abort(new CallError('Cancelled', `the caller's connection was closed: ${reason}`))
    }
  }
}
