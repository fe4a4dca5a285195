/**
 * The protocol on the pipe between the daemon and a hosted process (SPEC H4). It carries requests, responses and notifications,
 * and many requests can be in flight in both directions. Messages are CBOR frames, and all messages of one event loop turn are
 * written together. An `Encoded` value is passed through without decoding if it is the last argument or the response.
 */
import { performance } from 'node:perf_hooks'
import type { Duplex } from 'node:stream'
import { CallError, decodeError, type Executed, encodeError, INTERRUPTIONS, Refusal } from '../../../src/errors.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { decodeFirst } from '../../base/encoding/cbor.ts'
import { Encoded } from '../../base/encoding/encoded-value.ts'
import { FrameReader, frameOf, frameWith, type Parts, sizeOf } from '../../base/encoding/frames.ts'
import { checkAwaited, interruption, onDeadline } from './deadlines.ts'
import type { HostCall } from './host.ts'
import { InFlight } from './in-flight.ts'
import { RateLimit, type ThrottledLog, throttled } from './log-throttle.ts'

/** The handlers by message kind. `id` identifies the request in a later `cancel`. The return value is ignored for notifications. */
export type Handlers = Record<string, (args: any, id: number) => Promise<unknown> | unknown>

export interface IpcChannelInit {
  handlers: Handlers
  maxFrameBytes: number
  /** Limits both the bytes queued for writing and the bytes of incoming calls in progress. Calls over the limit fail with `Unavailable`. */
  maxQueuedBytes: number
  /** The longest time that a message waits to be batched with others from the same event loop turn, in milliseconds. @default Infinity */
  longestTurnMs?: number
  /** Rewrites the messages of the other side's errors. Among those of calls, only a fault of the code is published, and rewritten. */
  mask?(message: string): string
  /** Called whenever a batch of messages is written. */
  writes?(): void
  /** Called once when the pipe closes or the other side violates the protocol (`isBroken`), before the pending requests fail. */
  closed(reason: string, isBroken: boolean): void
  /** Creates the error for a request that is still pending when the channel closes. */
  lost(kind: string, sent: boolean, reason: string): Error
}

interface PendingRequest {
  readonly id: number
  readonly kind: string
  /** Whether the request has been written to the pipe. */
  sent: boolean
  /**
   * Called once, either when the other side starts executing the request or when it becomes certain that the request will never
   * be executed.
   */
  begun: (() => void) | undefined
  wait: HostCall['wait']
  /** Stops watching the call's deadline. */
  stop: (() => void) | undefined
  resolve(value: any): void
  reject(error: Error): void
}

export const MAX_ERROR_LENGTH = 4000
/** The kinds of requests that application code can make in unlimited numbers. Only these are subject to `maxQueuedBytes`. */
const CALLS: ReadonlySet<string> = new Set(['call', 'outward', 'visit', 'delegate'])
/** A batch below this size is copied into one buffer, which is cheaper than writing many small buffers. */
const JOINED_BYTES = 64 * 1024
/** The estimated memory overhead of a call, in addition to its arguments. */
const CALL_BYTES = 4096
/**
 * The limits on log lines. They bound how much output can be ahead of a response, such as that to a health check. They are below
 * the limits of an object's log file, which therefore gets every line that is sent.
 */
const LOGGED_PER_SECOND = 750
const LOGGED_AT_ONCE = 10_000
/** The lines that are kept from the end of a burst. Ruby prints an error first, and then a stack that may be this long. */
const LAST_LOGGED = 200

/**
 * One end of the pipe. Both the daemon and the hosted process use this class. Messages are written in order. Each request
 * records whether it was written, so that the error after a failure can say whether the request may have been executed.
 */
export class IpcChannel {
  /** Sends a line of output, unless there is too much of it. */
  readonly log: ThrottledLog = throttled(
    (message, fields) => this.notify('log', message, fields),
    new RateLimit(LOGGED_PER_SECOND, LOGGED_AT_ONCE),
    LAST_LOGGED
  )
  readonly #stream: Duplex
  readonly #init: IpcChannelInit
  readonly #pending = new InFlight<PendingRequest>()
  /** Cancelled calls that the other side has not yet reported as started. */
  readonly #unbegun = new Map<number, PendingRequest>()
  #queue: { parts: Parts; bytes: number; pending: PendingRequest | null }[] = []
  #queuedBytes = 0
  /** The total size of the incoming calls that are in progress. */
  #servingBytes = 0
  #isScheduled = false
  #queuedAt = 0
  #nextId = 1
  #closed: string | null = null
  #isAbandoned = false

  constructor(stream: Duplex, init: IpcChannelInit) {
    this.#stream = stream
    this.#init = init
    const reader = new FrameReader(init.maxFrameBytes)
    stream.on('data', (chunk: Uint8Array) => {
      try {
        reader.push(chunk)
        for (let frame = reader.next(); frame !== undefined; frame = reader.next())
          this.#receive(decodeIpcFrame(frame), frame.byteLength)
      } catch (error) {
        this.end(`the other end violated the protocol: ${(error as Error).message}`, true)
      }
    })
    stream.on('error', (error) => this.end(error.message))
    stream.on('close', () => this.end('the pipe was closed'))
    stream.on('drain', () => this.#flush())
  }

  /**
   * Sends a request. Rejects with the other side's error or with a CallError: PayloadTooLarge, Unavailable if too much is
   * queued, or ApplicationError if an argument is not a plain value.
   */
  request(kind: string, ...args: unknown[]): Promise<any> {
    return new Promise((resolve, reject) => void this.#request(kind, args, resolve, reject))
  }

  /**
   * Sends a request that is rejected if the call times out or is cancelled. In either case, `cancel` is sent to the other side.
   * @param begun called once, either when the other side starts executing the call or when it becomes certain that the call
   * will never be executed
   */
  call(
    kind: 'call' | 'visit',
    call: Pick<HostCall, 'timeoutMs' | 'signal' | 'wait'>,
    args: unknown[],
    begun?: () => void
  ): Promise<Encoded> {
    return new Promise((resolve, reject) => {
      let pending: PendingRequest
      try {
        checkAwaited(call)
        pending = this.#request(kind, args, resolve, reject)
      } catch (error) {
        begun?.()
        throw error
      }
      pending.begun = begun
      pending.wait = call.wait
      pending.stop = onDeadline(call, (name, why) => {
        reject(interruption(name, why, pending.sent ? 'maybe' : 'no'))
        this.#pending.delete(pending.id)
        if (!pending.sent) return this.#withdraw(pending)
        if (pending.begun !== undefined) this.#unbegun.set(pending.id, pending)
        this.notify('cancel', pending.id)
      })
    })
  }

  /** Records that the other side has started executing these calls. */
  begun(ids: Iterable<number>): void {
    for (const id of ids) this.#begin(id, this.#pending.get(id))
  }

  /** Records that these calls have begun to wait for a change. */
  waiting(ids: Iterable<number>): void {
    for (const id of ids) {
      const wait = this.#pending.get(id)?.wait
      if (wait === undefined || wait.hasBegun) continue
      wait.hasBegun = true
      wait.onBegin?.()
    }
  }

  get hasWaitingCalls(): boolean {
    return this.#pending.all().some(({ wait }) => wait?.hasBegun === true)
  }

  #begin(id: number, pending = this.#unbegun.get(id)): void {
    const begun = pending?.begun
    if (begun === undefined) return
    pending!.begun = undefined
    if (this.#unbegun.size > 0) this.#unbegun.delete(id)
    begun()
  }

  #request(
    kind: string,
    args: unknown[],
    resolve: PendingRequest['resolve'],
    reject: PendingRequest['reject']
  ): PendingRequest {
    // How the other side has ended decides whose fault a failed step is (SPEC L20), and that is known only at `abandon`. Until
    // then, a request stays pending. A call fails at once, so that another peer can serve it.
    if (this.#closed !== null && (this.#isAbandoned || CALLS.has(kind)))
      throw this.#init.lost(kind, false, this.#closed)
    const pending: PendingRequest = {
      id: this.#nextId++,
      kind,
      sent: false,
      begun: undefined,
      wait: undefined,
      stop: undefined,
      resolve,
      reject
    }
    this.#send([pending.id, kind, ...args], pending)
    this.#pending.add(pending)
    return pending
  }

  /** The number of calls that are still waiting for a response. */
  get calls(): number {
    return this.#pending.all().filter(({ kind }) => CALLS.has(kind)).length
  }

  notify(kind: string, ...args: unknown[]): void {
    if (this.#closed === null) this.#send([0, kind, ...args], null)
  }

  /** Writes the queued messages and closes the pipe. */
  finish(): void {
    this.log.flush()
    this.#write()
    this.#stream.end()
  }

  /** Closes the pipe immediately. Pending requests stay pending until `abandon` is called. */
  end(reason: string, isBroken = false): void {
    if (this.#closed !== null) return
    this.#closed = reason
    this.#stream.destroy()
    this.#init.closed(reason, isBroken)
  }

  /** Rejects all pending requests. Call this when no more responses can arrive. */
  abandon(reason: string): void {
    this.end(reason)
    this.#closed = reason
    this.#isAbandoned = true
    for (const { id, kind, sent, stop, reject } of this.#pending.all()) {
      this.#pending.delete(id)
      stop?.()
      reject(this.#init.lost(kind, sent, reason))
    }
    this.#queue = []
  }

  #send(message: unknown[], pending: PendingRequest | null): void {
    const parts = this.#frame(message, pending === null ? 'maybe' : 'no')
    const bytes = sizeOf(parts)
    const bounded = pending !== null && CALLS.has(pending.kind)
    if (bounded && this.#queuedBytes + bytes > this.#init.maxQueuedBytes) throw tooMany()
    this.#queue.push({ parts, bytes, pending })
    this.#queuedBytes += bytes
    const { longestTurnMs } = this.#init
    if (!this.#isScheduled) {
      this.#isScheduled = true
      this.#queuedAt = performance.now()
      setImmediate(() => this.#flush())
    } else if (longestTurnMs !== undefined && performance.now() - this.#queuedAt > longestTurnMs) {
      this.#queuedAt = performance.now()
      if (!this.#stream.writableNeedDrain) this.#write()
    }
  }

  #frame(message: unknown[], executed: Executed): Parts {
    const { maxFrameBytes } = this.#init
    const last = message.at(-1)
    try {
      if (!(last instanceof Encoded)) return [frameOf(message, maxFrameBytes)]
      message.pop()
      return frameWith(message, last, maxFrameBytes)
    } catch (error) {
      throw asCallError(error as Error, executed)
    }
  }

  #withdraw(pending: PendingRequest): void {
    const index = this.#queue.findIndex((one) => one.pending === pending)
    if (index >= 0) this.#queuedBytes -= this.#queue.splice(index, 1)[0]!.bytes
    this.#begin(pending.id, pending)
  }

  #flush(): void {
    this.#isScheduled = false
    if (this.#closed !== null || this.#stream.writableNeedDrain) return
    this.#write()
  }

  #write(): void {
    if (this.#queue.length === 0) return
    this.#init.writes?.()
    const queue = this.#queue
    const bytes = this.#queuedBytes
    this.#queue = []
    this.#queuedBytes = 0
    // `flatMap` would take longer than encoding a small message.
    const parts: Uint8Array[] = []
    for (const queued of queue) {
      if (queued.pending !== null) queued.pending.sent = true
      for (const part of queued.parts) parts.push(part)
    }
    if (parts.length === 1) this.#stream.write(parts[0])
    else if (bytes < JOINED_BYTES) this.#stream.write(Buffer.concat(parts, bytes))
    else this.#writeParts(parts)
  }

  /** Writes the parts in one system call without copying them. */
  #writeParts(parts: readonly Uint8Array[]): void {
    this.#stream.cork()
    for (const bytes of parts) this.#stream.write(bytes)
    this.#stream.uncork()
  }

  #receive(message: unknown[], bytes: number): void {
    if (this.#closed !== null) return
    const [id, kind, value] = message
    if (typeof id !== 'number' || typeof kind !== 'string')
      throw new Refusal('Malformed', 'a message must have the form [id, kind, …]')
    if (kind === 'answer' || kind === 'fail') {
      const pending = this.#pending.get(id)
      // The result of a call must be encoded, because it is forwarded to other peers without being decoded.
      if (kind === 'answer' && pending !== undefined && CALLS.has(pending.kind) && !(value instanceof Encoded))
        throw new Refusal('Malformed', `the response to "${pending.kind}" must be an encoded value`)
      this.#pending.delete(id)
      pending?.stop?.()
      if (kind === 'answer') pending?.resolve(value)
      else pending?.reject(this.#errorOf(pending, message.slice(2)))
      this.#begin(id, pending)
      return
    }
    const handler = Object.hasOwn(this.#init.handlers, kind) ? this.#init.handlers[kind] : undefined
    if (handler === undefined) throw new Refusal('Malformed', `received a message of unknown kind ${kind.slice(0, 40)}`)
    this.#answer(id, kind, handler, message.slice(2), CALLS.has(kind) ? bytes + CALL_BYTES : 0)
  }

  #errorOf({ kind }: PendingRequest, fields: unknown[]): Error {
    const [family, name, sent, retryAfterMs, serves, adapter, claimed, crash] = fields
    const { mask } = this.#init
    const isResponse = CALLS.has(kind) && name !== 'ApplicationError'
    const message = mask === undefined || isResponse ? sent : mask(String(sent).slice(0, MAX_ERROR_LENGTH))
    // Hosted code may pass on the error of a nested call after it has done other work. A chain never passes on an interruption.
    const executed = kind === 'outward' || INTERRUPTIONS.has(String(name)) ? claimed : undefined
    return decodeError({ family, name, message, retryAfterMs, serves, adapter, executed, crash }, MAX_ERROR_LENGTH)
  }

  #answer(id: number, kind: string, handler: Handlers[string], args: unknown[], cost: number): void {
    this.#servingBytes += cost
    let answer: unknown
    try {
      if (this.#servingBytes > this.#init.maxQueuedBytes && cost > 0) throw tooMany()
      answer = handler(args, id)
    } catch (error) {
      this.#reply(id, kind, cost, failure(id, error))
      return
    }
    if (!(answer instanceof Promise)) this.#reply(id, kind, cost, [id, 'answer', answer])
    else
      answer.then(
        (value) => this.#reply(id, kind, cost, [id, 'answer', value]),
        (error) => this.#reply(id, kind, cost, failure(id, error))
      )
  }

  #reply(id: number, kind: string, cost: number, reply: unknown[]): void {
    this.#servingBytes -= cost
    if (id === 0 || this.#closed !== null) return
    // The daemon may kill the process once it has this response. Clients cause the other requests, at any rate.
    if (!CALLS.has(kind) && kind !== 'connect') this.log.flush()
    try {
      this.#send(reply, null)
    } catch (error) {
      // The result is too large or is not a plain value, so send the encoding error instead of the result.
      this.#send(failure(id, error), null)
    }
  }
}

function decodeIpcFrame(frame: Uint8Array): unknown[] {
  const { value, end } = decodeFirst(frame)
  const message = Array.isArray(value) ? value : []
  if (end < frame.byteLength) message.push(Encoded.from(frame.subarray(end)))
  return message
}

function tooMany(): CallError {
  return new CallError('Unavailable', 'too many calls to or from this object are in flight', { retryAfterMs: 100 })
}

function failure(id: number, error: unknown): unknown[] {
  const { family, name, message, retryAfterMs, serves, adapter, executed, crash } = encodeError(error, MAX_ERROR_LENGTH)
  return [id, 'fail', family, name, message, retryAfterMs, serves, adapter, executed, crash]
}

/**
 * Encodes arguments or a result from hosted code.
 * @param method the method that returned the value, if it is a result
 * @param executed `no` if the value contains the arguments of a call
 * @throws CallError `ApplicationError` if it is not a plain value
 */
export function encoded(value: Value, method?: string, executed: Executed = 'maybe'): Encoded {
  try {
    return Encoded.of(value)
  } catch (error) {
    const { message } = error as Error
    throw new CallError(
      'ApplicationError',
      method === undefined ? message : `the return value of ${method} is invalid: ${message}`,
      { cause: error, executed }
    )
  }
}

/** Converts an error from encoding arguments or a result into a CallError. */
export function asCallError(error: Error, executed: Executed = 'maybe'): CallError {
  if (error.name === 'Oversize') return new CallError('PayloadTooLarge', error.message, { executed })
  return new CallError('ApplicationError', error.message, { cause: error, executed })
}
