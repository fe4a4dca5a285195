/** Both ends of a wire that carries requests and their responses, in order. The control and attest protocols use it. */
import { pipe } from 'it-pipe'
import type { z } from 'zod'
import { Refusal } from '../../src/errors.ts'
import { exactDuration } from '../../src/schedule/duration.ts'
import { decode } from '../encoding/cbor.ts'
import { FrameReader, frameOf } from '../encoding/frames.ts'
import { duplexOf, type Wire } from './wire.ts'

export interface RequestProtocol<Reply> {
  maxRequestBytes: number
  maxReplyBytes: number
  replySchema: z.ZodType<Reply>
  /** The wire is aborted if the oldest request has no response for this long. */
  answerMs: number
  /** What to do if the peer does not respond. */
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

  protected async request(request: unknown): Promise<Reply> {
    const frame = frameOf(request, this.#protocol.maxRequestBytes)
    if (!this.open) throw this.unanswered(this.#ended ?? 'closed')
    const reply = Promise.withResolvers<Reply>()
    this.#wire.send(frame)
    if (this.#pending.push(reply) === 1) this.#restartTimer()
    return await reply.promise
  }

  protected unanswered(reason: string): Refusal {
    return new Refusal('Unreachable', `peer ${this.#wire.peer} did not answer: ${reason}`, { fix: this.#protocol.fix })
  }

  #restartTimer(): void {
    const { answerMs } = this.#protocol
    clearTimeout(this.#timer)
    if (this.#pending.length > 0)
      this.#timer = setTimeout(() => this.#abort(`no answer within ${exactDuration(answerMs)}`), answerMs)
  }

  #read(chunk: Uint8Array): void {
    try {
      for (const payload of this.#reader.read(chunk)) {
        const reply = this.#protocol.replySchema.parse(decode(payload))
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

/** The serving end. It resolves when the wire has closed. A malformed request, or an error thrown by `respond`, aborts only this wire. */
export async function serveRequests(
  wire: Wire,
  maxRequestBytes: number,
  respond: (payload: Uint8Array) => Promise<Uint8Array>,
  onData?: () => void
): Promise<void> {
  const reader = new FrameReader(maxRequestBytes)
  async function* responses(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void, undefined> {
    for await (const chunk of chunks) {
      onData?.()
      for (const payload of reader.read(chunk)) yield await respond(payload)
    }
  }
  const { source, sink } = duplexOf(wire)
  await pipe(source, responses, sink).catch((error: Error) => wire.abort(error.message))
}
