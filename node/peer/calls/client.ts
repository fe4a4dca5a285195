/**
 * The calling end of a wire (SPEC N8, N9). It multiplexes calls, applies credit-based flow control, enforces deadlines, and
 * determines the outcome of each call if the wire breaks.
 */
import { performance } from 'node:perf_hooks'
import { CallError, type CallErrorName, type Executed, nameOf } from '../../../src/errors.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import type { Call } from '../../base/encoding/call.ts'
import type { Encoded } from '../../base/encoding/encoded-value.ts'
import { FrameReader, type Parts, sizeOf } from '../../base/encoding/frames.ts'
import type { Wire } from '../network/wire.ts'
import { Deadlines, InFlight } from '../process-protocol/in-flight.ts'
import {
  costOf,
  decodeErrorFrame,
  type FromCallee,
  MAX_FRAME_BYTES,
  readFromCallee,
  WINDOW_BYTES,
  writeCall,
  writeFrame
} from './messages.ts'
import { type HeadSeen, type LogHeadHeader, type Sendable, WriteBatch } from './write-batch.ts'

/** The maximum total size of the calls that wait for credit from one callee. Further calls fail immediately with `Unavailable`. */
const MAX_WAITING_BYTES = 64 * 1024 * 1024
const WAITING_RETRY_MS = 50

/**
 * A call to which the callee has not responded yet. It keeps using credit until the response arrives, even if it has already
 * timed out or been cancelled.
 */
interface PendingCall extends Sendable {
  readonly id: number
  readonly call: Call
  readonly frame: Parts
  readonly cost: number
  /** The call's deadline, as a `performance.now()` timestamp. It is Infinity once the caller's promise has been settled. */
  endsAt: number
  /** The abort listener, if the call has a signal. */
  readonly cancel: (() => void) | undefined
  resolve(value: Encoded): void
  reject(error: CallError): void
}

/**
 * Sends calls over one wire. The calls in flight never exceed WINDOW_BYTES, and further calls wait in order. Each call is
 * settled exactly once. If the wire breaks, calls that were written to it fail with `OutcomeUnknown`, and the rest fail with
 * `Unavailable`.
 */
export class CallClient {
  readonly #wire: Wire
  readonly #batch: WriteBatch
  readonly #reader = new FrameReader(MAX_FRAME_BYTES)
  /** The calls that have been sent and await a response. */
  readonly #sent = new InFlight<PendingCall>()
  /** The calls that are waiting for credit. */
  readonly #waiting = new Set<PendingCall>()
  readonly #deadlines = new Deadlines<PendingCall>(
    () => [...this.#sent.all(), ...this.#waiting],
    (pending) =>
      this.#abandon(
        pending,
        'DeadlineExceeded',
        `no response within ${exactDuration(Math.round(pending.call.timeoutMs))}`
      )
  )
  readonly #headSeen: HeadSeen
  #waitingBytes = 0
  #usedCredit = 0
  #lastId = 0
  #inFlight = 0
  #idleSince = performance.now()

  constructor(wire: Wire, header: LogHeadHeader, headSeen: HeadSeen, ended: () => void) {
    this.#wire = wire
    this.#headSeen = headSeen
    this.#batch = new WriteBatch(wire, header)
    wire.listen({
      data: (chunk) => this.#read(chunk),
      drained: () => this.#batch.drained(),
      closed: (reason) => {
        ended()
        this.#fail(reason)
      }
    })
  }

  /**
   * Whether new calls should use this client. That is the case while the wire is open and has not been superseded by a direct
   * connection.
   */
  get isUsable(): boolean {
    return this.#wire.open && this.#wire.isSuperseded !== true
  }

  /** The number of calls whose callers are still waiting. */
  get inFlight(): number {
    return this.#inFlight
  }

  /** Returns how long the wire has been idle, in milliseconds, or 0 if it is in use. */
  idleMs(now: number): number {
    return this.#sent.size > 0 || this.#waiting.size > 0 ? 0 : now - this.#idleSince
  }

  /** Sends a call. Rejects with CallError, which is `Unavailable` only if the callee definitely did not receive the call. */
  call(call: Call): Promise<Encoded> {
    return new Promise((resolve, reject) => {
      const id = ++this.#lastId
      const frame = writeCall(call, id)
      const { signal, timeoutMs } = call
      const cancel =
        signal === undefined ? undefined : () => this.#abandon(pending, 'Cancelled', 'cancelled by its caller')
      const endsAt = performance.now() + timeoutMs
      const cost = costOf(sizeOf(frame))
      const pending: PendingCall = { id, call, frame, cost, endsAt, cancel, resolve, reject, sent: false }
      this.#inFlight += 1
      if (signal?.aborted) return cancel!()
      signal?.addEventListener('abort', cancel!, { once: true })
      this.#deadlines.watch(endsAt)
      this.#admit(pending)
    })
  }

  /** Marks a call as settled. Returns false if it was already settled. */
  #end(pending: PendingCall): boolean {
    if (pending.endsAt === Number.POSITIVE_INFINITY) return false
    pending.endsAt = Number.POSITIVE_INFINITY
    if (pending.cancel !== undefined) pending.call.signal!.removeEventListener('abort', pending.cancel)
    this.#inFlight -= 1
    return true
  }

  #fault(
    pending: PendingCall,
    name: CallErrorName,
    why: string,
    options: { retryAfterMs?: number; executed?: Executed } = {}
  ): void {
    if (!this.#end(pending)) return
    pending.reject(new CallError(name, `${nameOf(pending.call)} at ${this.#wire.peer}: ${why}`, options))
  }

  async close(): Promise<void> {
    await this.#wire.close()
  }

  abort(reason: string): void {
    this.#wire.abort(reason)
    this.#fail(reason)
  }

  #admit(pending: PendingCall): void {
    if (!this.#wire.open) {
      this.#fault(pending, 'Unavailable', 'the connection closed before the call was sent')
    } else if (this.#waiting.size === 0 && this.#usedCredit + pending.cost <= WINDOW_BYTES) {
      this.#send(pending)
    } else if (this.#waitingBytes + pending.cost <= MAX_WAITING_BYTES) {
      this.#waiting.add(pending)
      this.#waitingBytes += pending.cost
    } else {
      const why = `${this.#waiting.size} calls are already waiting to be sent to that peer`
      this.#fault(pending, 'Unavailable', why, { retryAfterMs: WAITING_RETRY_MS })
    }
  }

  #send(pending: PendingCall): void {
    this.#sent.add(pending)
    this.#usedCredit += pending.cost
    this.#batch.push(pending.frame, pending)
  }

  /**
   * Fails a call without waiting for its response. If the call was sent, the callee is asked to cancel it, and the credit is
   * released when the callee responds.
   */
  #abandon(pending: PendingCall, name: CallErrorName, why: string): void {
    const isSent = this.#sent.get(pending.id) !== undefined
    this.#fault(pending, name, isSent ? why : `${why}; not executed`, { executed: isSent ? 'maybe' : 'no' })
    if (this.#waiting.delete(pending)) this.#waitingBytes -= pending.cost
    else if (isSent) this.#batch.push([writeFrame({ kind: 'cancel', id: pending.id })])
  }

  #read(chunk: Uint8Array): void {
    try {
      this.#idleSince = performance.now()
      this.#reader.push(chunk)
      for (let payload = this.#reader.next(); payload !== undefined; payload = this.#reader.next())
        this.#receive(readFromCallee(payload))
    } catch (error) {
      this.abort((error as Error).message)
    }
  }

  #receive(frame: FromCallee): void {
    if (frame.kind === 'head') {
      this.#headSeen(this.#wire.peer, frame.head, frame.statements)
      return
    }
    const pending = this.#sent.get(frame.id)
    // The callee is faulty, so its responses to other calls cannot be trusted either.
    if (pending === undefined) throw new CallError('OutcomeUnknown', `received a response to unknown call ${frame.id}`)
    this.#sent.delete(pending.id)
    this.#usedCredit -= pending.cost
    if (this.#end(pending)) {
      if (frame.kind === 'reply') pending.resolve(frame.value)
      else pending.reject(decodeErrorFrame(frame))
    }
    this.#sendWaiting()
  }

  #sendWaiting(): void {
    for (const pending of this.#waiting) {
      if (this.#usedCredit + pending.cost > WINDOW_BYTES) return
      this.#waiting.delete(pending)
      this.#waitingBytes -= pending.cost
      this.#send(pending)
    }
  }

  #fail(reason: string): void {
    this.#deadlines.stop()
    const sent = this.#sent.all()
    for (const { id } of sent) this.#sent.delete(id)
    const calls = [...sent, ...this.#waiting]
    this.#waiting.clear()
    for (const pending of calls) {
      const [name, when] = pending.sent
        ? (['OutcomeUnknown', 'the response arrived'] as const)
        : (['Unavailable', 'the call was sent'] as const)
      this.#fault(pending, name, `the connection closed before ${when}: ${reason}`)
    }
  }
}
