/**
 * Requests, answers and notices over the pipe between the daemon and a hosted process (SPEC H4). Both ends use this class, and
 * many requests are in flight in both directions. Messages are frames of CBOR, and those of one tick are written together. An
 * `Encoded` as the last argument or as the answer is sent without decoding it.
 */
import type { Duplex } from 'node:stream'
import { CallError, decodeError, encodeError, Refusal } from '../../src/errors.ts'
import type { Value } from '../../src/versions/author-api.ts'
import { decodeFirst } from '../encoding/cbor.ts'
import { Encoded } from '../encoding/encoded-value.ts'
import { FrameReader, frameOf, frameWith, type Parts, sizeOf } from '../encoding/frames.ts'
import { checkAwaited, onDeadline } from './deadlines.ts'
import type { HostCall } from './host.ts'
import { InFlight } from './in-flight.ts'

/** By kind of message. `id` identifies the request in a later `cancel`. The result of a notice's handler is ignored. */
export type Handlers = Record<string, (args: any, id: number) => Promise<unknown> | unknown>

export interface IpcChannelInit {
  handlers: Handlers
  maxFrameBytes: number
  /** Bytes that may wait to be written, and bytes of calls in flight from the other end; calls beyond are `Unavailable`. */
  maxQueuedBytes: number
  /** Messages do not wait longer than this for the others of their turn of the event loop, ms. @default Infinity */
  longestTurnMs?: number
  /** Messages are written, all of a turn at once. */
  writes?(): void
  /** The pipe is closed, or the other end broke the protocol (`isBroken`). Called once, before pending requests fail. */
  closed(reason: string, isBroken: boolean): void
  /** The error of a request that is pending when the channel closes. */
  lost(kind: string, sent: boolean, reason: string): Error
}

interface PendingRequest {
  readonly id: number
  readonly kind: string
  /** Written to the pipe. */
  sent: boolean
  /** Called once, when the other end begins to execute it, or will not. */
  begun: (() => void) | undefined
  /** Ends the watch over the deadline of a call. */
  stop: (() => void) | undefined
  resolve(value: any): void
  reject(error: Error): void
}

export const MAX_ERROR_LENGTH = 4000
/** Kinds of requests that application code makes, in any number, so that they are bounded. */
const CALLS: ReadonlySet<string> = new Set(['call', 'outward', 'visit', 'delegate'])
/** A smaller batch is copied into one buffer, which costs less than a list of small ones. */
const JOINED_BYTES = 64 * 1024
/** The memory of a call beside its arguments, as an estimate. */
const CALL_BYTES = 4096

export class IpcChannel {
  readonly #stream: Duplex
  readonly #init: IpcChannelInit
  readonly #pending = new InFlight<PendingRequest>()
  /** Those that their callers cancelled, and that the other end has not begun as far as is known here. */
  readonly #unbegun = new Map<number, PendingRequest>()
  #queue: { parts: Parts; bytes: number; pending: PendingRequest | null }[] = []
  #queuedBytes = 0
  /** Of calls of the other end that are in flight. */
  #servingBytes = 0
  #isScheduled = false
  #queuedAt = 0
  #nextId = 1
  #closed: string | null = null

  constructor(stream: Duplex, init: IpcChannelInit) {
    this.#stream = stream
    this.#init = init
    const reader = new FrameReader(init.maxFrameBytes)
    stream.on('data', (chunk: Uint8Array) => {
      try {
        reader.push(chunk)
        for (let frame = reader.next(); frame !== undefined; frame = reader.next())
          this.#receive(messageOf(frame), frame.byteLength)
      } catch (error) {
        this.end(`the other end broke the protocol: ${(error as Error).message}`, true)
      }
    })
    stream.on('error', (error) => this.end(error.message))
    stream.on('close', () => this.end('the pipe was closed'))
    stream.on('drain', () => this.#flush())
  }

  /** Rejects with the error of the other end, or CallError: PayloadTooLarge, Unavailable (too much is queued), ApplicationError (no plain value). */
  request(kind: string, ...args: unknown[]): Promise<any> {
    return new Promise((resolve, reject) => void this.#request(kind, args, resolve, reject))
  }

  /**
   * A request that ends at the deadline or cancellation of a call. The other end then receives `cancel`.
   * @param begun called once: the other end begins to execute the call, or will not
   */
  call(
    kind: 'call' | 'visit',
    call: Pick<HostCall, 'timeoutMs' | 'signal'>,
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
      pending.stop = onDeadline(call, (error) => {
        reject(error)
        this.#pending.delete(pending.id)
        if (!pending.sent) return this.#withdraw(pending)
        if (pending.begun !== undefined) this.#unbegun.set(pending.id, pending)
        this.notify('cancel', pending.id)
      })
    })
  }

  /** The other end executes these calls. */
  begun(ids: Iterable<number>): void {
    for (const id of ids) this.#begin(id, this.#pending.get(id))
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
    if (this.#closed !== null) throw this.#init.lost(kind, false, this.#closed)
    const pending: PendingRequest = {
      id: this.#nextId++,
      kind,
      sent: false,
      begun: undefined,
      stop: undefined,
      resolve,
      reject
    }
    this.#send([pending.id, kind, ...args], pending)
    this.#pending.add(pending)
    return pending
  }

  /** Calls that the other end has not answered. */
  get calls(): number {
    let calls = 0
    for (const { kind } of this.#pending.all()) if (CALLS.has(kind)) calls += 1
    return calls
  }

  notify(kind: string, ...args: unknown[]): void {
    if (this.#closed === null) this.#send([0, kind, ...args], null)
  }

  /** Writes what is queued and closes the pipe. */
  finish(): void {
    this.#write()
    this.#stream.end()
  }

  /** Closes the pipe at once. Pending requests fail with `abandon`. */
  end(reason: string, isBroken = false): void {
    if (this.#closed !== null) return
    this.#closed = reason
    this.#stream.destroy()
    this.#init.closed(reason, isBroken)
  }

  /** Fails pending requests. Called when no answer can arrive any more. */
  abandon(reason: string): void {
    this.end(reason)
    for (const { id, kind, sent, stop, reject } of this.#pending.all()) {
      this.#pending.delete(id)
      stop?.()
      reject(this.#init.lost(kind, sent, reason))
    }
    this.#queue = []
  }

  #send(message: unknown[], pending: PendingRequest | null): void {
    const parts = this.#frame(message)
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

  #frame(message: unknown[]): Parts {
    const { maxFrameBytes } = this.#init
    const last = message.at(-1)
    try {
      if (!(last instanceof Encoded)) return [frameOf(message, maxFrameBytes)]
      message.pop()
      return frameWith(message, last, maxFrameBytes)
    } catch (error) {
      throw asCallError(error as Error)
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
    for (const { pending } of queue) if (pending !== null) pending.sent = true
    const parts = queue.length === 1 ? queue[0]!.parts : queue.flatMap((one) => one.parts)
    if (parts.length === 1) this.#stream.write(parts[0])
    else if (bytes < JOINED_BYTES) this.#stream.write(Buffer.concat(parts, bytes))
    else this.#writeParts(parts)
  }

  /** In one system call, without a copy. */
  #writeParts(parts: readonly Uint8Array[]): void {
    this.#stream.cork()
    for (const bytes of parts) this.#stream.write(bytes)
    this.#stream.uncork()
  }

  #receive(message: unknown[], bytes: number): void {
    if (this.#closed !== null) return
    const [id, kind, value] = message
    if (typeof id !== 'number' || typeof kind !== 'string') throw new Refusal('Malformed', 'a message is [id, kind, …]')
    if (kind === 'answer' || kind === 'fail') {
      const pending = this.#pending.get(id)
      // It is sent to other peers without decoding.
      if (kind === 'answer' && pending !== undefined && CALLS.has(pending.kind) && !(value instanceof Encoded))
        throw new Refusal('Malformed', `the answer to a ${pending.kind} is an encoded value`)
      this.#pending.delete(id)
      pending?.stop?.()
      if (kind === 'answer') pending?.resolve(value)
      else pending?.reject(errorOf(message.slice(2)))
      this.#begin(id, pending)
      return
    }
    const handler = Object.hasOwn(this.#init.handlers, kind) ? this.#init.handlers[kind] : undefined
    if (handler === undefined) throw new Refusal('Malformed', `a message of unknown kind ${kind.slice(0, 40)}`)
    this.#answer(id, handler, message.slice(2), CALLS.has(kind) ? bytes + CALL_BYTES : 0)
  }

  #answer(id: number, handler: Handlers[string], args: unknown[], cost: number): void {
    this.#servingBytes += cost
    let answer: unknown
    try {
      if (this.#servingBytes > this.#init.maxQueuedBytes && cost > 0) throw tooMany()
      answer = handler(args, id)
    } catch (error) {
      this.#reply(id, cost, failure(id, error))
      return
    }
    if (!(answer instanceof Promise)) this.#reply(id, cost, [id, 'answer', answer])
    else
      answer.then(
        (value) => this.#reply(id, cost, [id, 'answer', value]),
        (error) => this.#reply(id, cost, failure(id, error))
      )
  }

  #reply(id: number, cost: number, reply: unknown[]): void {
    this.#servingBytes -= cost
    if (id === 0 || this.#closed !== null) return
    try {
      this.#send(reply, null)
    } catch (error) {
      // The result is too large, or no plain value: send that error instead.
      this.#send(failure(id, error), null)
    }
  }
}

function messageOf(frame: Uint8Array): unknown[] {
  const { value, end } = decodeFirst(frame)
  const message = Array.isArray(value) ? value : []
  if (end < frame.byteLength) message.push(Encoded.from(frame.subarray(end)))
  return message
}

function tooMany(): CallError {
  return new CallError('Unavailable', 'too many calls of or at this object are in flight', { retryAfterMs: 100 })
}

function failure(id: number, error: unknown): unknown[] {
  const { family, name, message, retryAfterMs, serves } = encodeError(error, MAX_ERROR_LENGTH)
  return [id, 'fail', family, name, message, retryAfterMs, serves]
}

const errorOf = ([family, name, message, retryAfterMs, serves]: unknown[]): Error =>
  decodeError({ family, name, message, retryAfterMs, serves }, MAX_ERROR_LENGTH)

/**
 * Encodes arguments or a result of hosted code. Throws CallError `ApplicationError` for what is no plain value.
 * @param method whose result it is
 */
export function encoded(value: Value, method?: string): Encoded {
  try {
    return Encoded.of(value)
  } catch (error) {
    const { message } = error as Error
    throw new CallError('ApplicationError', method === undefined ? message : `${method} answers ${message}`, {
      cause: error
    })
  }
}

/** For arguments or a result that cannot be sent. */
export function asCallError(error: Error): CallError {
  if (error.name === 'Oversize') return new CallError('PayloadTooLarge', error.message)
  return new CallError('ApplicationError', error.message, { cause: error })
}
