/** Both ends of a wire that carries requests and their responses, in order. The control, attest and ticket protocols use it. */
import type { z } from 'zod'
import { Refusal } from '../../../src/errors.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import { validated } from '../../../src/validation.ts'
import { decode } from '../../base/encoding/cbor.ts'
import { FrameReader, frameAround, frameOf } from '../../base/encoding/frames.ts'
import { type SlotHolder, SlotPool } from './slot-pool.ts'
import type { Wire } from './wire.ts'

export interface RequestProtocol<Reply> {
  maxRequestBytes: number
  maxReplyBytes: number
  replySchema: z.ZodType<Reply>
  /** The wire is aborted if the oldest request goes unanswered for this long. */
  answerMs: number
  /** The advice to show if the peer does not respond. */
  fix?: string
}

/** The requesting end. Several requests may be in flight. Once the wire has failed, every request is refused as `Unreachable`. */
export class RequestWire<Reply> {
  readonly #wire: Wire
  readonly #protocol: RequestProtocol<Reply>
  readonly #pending: PromiseWithResolvers<Reply>[] = []
  readonly #reader: FrameReader
  #timer: NodeJS.Timeout | undefined
  #ended: string | undefined

  constructor(wire: Wire, protocol: RequestProtocol<Reply>) {
    this.#wire = wire
    this.#protocol = protocol
    this.#reader = new FrameReader(protocol.maxReplyBytes)
    wire.listen({ data: (chunk) => this.#read(chunk), closed: (reason) => this.#fail(reason) })
  }

  get open(): boolean {
    return this.#ended === undefined && this.#wire.open
  }

  async close(): Promise<void> {
    await this.#wire.close()
  }

  async request(request: unknown): Promise<Reply> {
    return await this.#send([frameOf(request, this.#protocol.maxRequestBytes)])
  }

  /** Like `request`, but does not copy the field `bytes`. */
  protected async requestWithBytes(request: { bytes: Uint8Array }): Promise<Reply> {
    return await this.#send(frameAround(request, this.#protocol.maxRequestBytes))
  }

  async #send(parts: readonly Uint8Array[]): Promise<Reply> {
    if (!this.open) throw this.unanswered(this.#ended ?? 'closed')
    const reply = Promise.withResolvers<Reply>()
    for (const part of parts) this.#wire.send(part)
    if (this.#pending.push(reply) === 1) this.#restartTimer()
    return await reply.promise
  }

  protected unanswered(reason: string): Refusal {
    return new Refusal('Unreachable', `peer ${this.#wire.peer} did not respond: ${reason}`, { fix: this.#protocol.fix })
  }

  #restartTimer(): void {
    const { answerMs } = this.#protocol
    clearTimeout(this.#timer)
    if (this.#pending.length > 0)
      this.#timer = setTimeout(() => this.#abort(`no response within ${exactDuration(answerMs)}`), answerMs)
  }

  #read(chunk: Uint8Array): void {
    try {
      for (const payload of this.#reader.read(chunk)) {
        const reply = validated(this.#protocol.replySchema, decode(payload), 'response')
        this.#pending.shift()?.resolve(reply)
        this.#restartTimer()
      }
    } catch (error) {
      this.#abort(`it does not speak this protocol: ${(error as Error).message}`)
    }
  }

  #abort(reason: string): void {
    this.#fail(reason)
    this.#wire.abort(reason)
  }

  #fail(reason: string): void {
    this.#ended ??= reason
    clearTimeout(this.#timer)
    for (const { reject } of this.#pending.splice(0)) reject(this.unanswered(reason))
  }
}

/** This many requests of one wire may be handled at the same time. */
const MAX_OVERLAPPING = 4

/**
 * The serving end. It handles one request at a time, with backpressure in both directions, and resolves when the wire has
 * closed. A malformed request, or an error thrown by `respond`, aborts only this wire.
 * @param mayOverlap whether a request may be handled together with its neighbours of that kind. The responses keep their order.
 */
export async function serveRequests(
  wire: Wire,
  maxRequestBytes: number,
  respond: (payload: Uint8Array) => Promise<Uint8Array>,
  onData?: () => void,
  mayOverlap?: (payload: Uint8Array) => boolean
): Promise<void> {
  const reader = new FrameReader(maxRequestBytes, (chunk) => wire.release?.(chunk))
  const chunks: Uint8Array[] = []
  let isClosed = false
  let readable = Promise.withResolvers<void>()
  let writable = Promise.withResolvers<void>()
  wire.listen({
    data: (chunk) => {
      chunks.push(chunk)
      wire.pause()
      readable.resolve()
    },
    drained: () => writable.resolve(),
    closed: () => {
      isClosed = true
      readable.resolve()
      writable.resolve()
    }
  })
  const answer = async (payload: Uint8Array, earlier: Promise<void> | undefined): Promise<void> => {
    const [response] = await Promise.all([respond(payload), earlier])
    if (!wire.open) throw new Error('the wire was closed before the response was sent')
    writable = Promise.withResolvers()
    if (!wire.send(response)) await writable.promise
  }
  const answers: Promise<void>[] = []
  try {
    while (chunks.length > 0 || !isClosed) {
      const chunk = chunks.shift()
      if (chunk === undefined) {
        readable = Promise.withResolvers()
        wire.resume()
        await readable.promise
        continue
      }
      onData?.()
      for (const payload of reader.read(chunk)) {
        const most = mayOverlap?.(payload) ? MAX_OVERLAPPING : 1
        while (answers.length >= most) await answers.shift()
        answers.push(answer(payload, answers.at(-1)))
        // The loop may be waiting for data when an overlapping request fails.
        if (most > 1) answers.at(-1)!.catch((error: Error) => wire.abort(error.message))
        else await answers.pop()
      }
    }
    await answers.at(-1)
    await wire.close()
  } catch (error) {
    wire.abort((error as Error).message)
  }
}

/** The limits of a protocol whose wires are opened for a few requests and then closed. */
export interface ShortWireLimits {
  maxWires: number
  /** The lifetime of a wire, in milliseconds. */
  wireMs: number
  /** The maximum number of requests per wire. */
  maxRequests: number
  maxRequestBytes: number
}

/**
 * Returns a handler for a protocol with short-lived wires. A wire that exceeds a limit is aborted. When the maximum number of
 * wires is reached, the peer with the most wires loses its oldest wire.
 */
export function shortWireHandler(
  { maxWires, wireMs, maxRequests, maxRequestBytes }: ShortWireLimits,
  respond: (payload: Uint8Array, from: string) => Promise<Uint8Array>
): (wire: Wire) => void {
  const slots = new SlotPool(maxWires)
  return (wire) => {
    const slot: SlotHolder = { holder: wire.peer, value: () => 0, evict: () => wire.abort('too many wires are open') }
    slots.acquire(slot)
    const timer = setTimeout(() => wire.abort(`the wire has been open for ${exactDuration(wireMs)}`), wireMs).unref()
    let requests = 0
    void serveRequests(wire, maxRequestBytes, (payload) => {
      requests += 1
      if (requests > maxRequests) throw new Refusal('Oversize', `more than ${maxRequests} requests on one wire`)
      return respond(payload, wire.peer)
    }).finally(() => {
      clearTimeout(timer)
      slots.release(slot)
    })
  }
}
