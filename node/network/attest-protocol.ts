/**
 * The protocol `attest` (SPEC I6, I7): a process proves that it is alive, to the peer that asks or to one that forwards the
 * request. Two such proofs show whether two connections lead to different processes with one identity.
 */
import { randomBytes } from 'node:crypto'
import { pipe } from 'it-pipe'
import { z } from 'zod'
import { Refusal } from '../../src/errors.ts'
import { peerIdSchema } from '../../src/names.ts'
import { Inquiry } from '../../src/overlay/membership/duplicate-proof.ts'
import {
  type Attestation,
  type AttestationForm,
  MAX_ATTESTATION_BYTES
} from '../../src/overlay/protocol/attestation.ts'
import { exactDuration } from '../../src/schedule/duration.ts'
import { decode } from '../encoding/cbor.ts'
import { FrameReader, frameOf } from '../encoding/frames.ts'
import type { Wires } from './network.ts'
import { type SlotHolder, SlotPool } from './slot-pool.ts'
import { duplexOf, type Wire } from './wire.ts'

export const ATTEST = 'attest'

const MAX_FRAME_BYTES = 2 * MAX_ATTESTATION_BYTES + 1024
/** Wires served at once. An inquiry needs one for about a second. */
const MAX_WIRES = 16
/** Requests on one wire, and how long it may be open, ms. An inquiry sends four. */
const MAX_REQUESTS = 16
const WIRE_MS = 30_000
const ANSWER_MS = 5_000
export const OPEN_TIMEOUT_MS = 5_000

const bytes = z.custom<Uint8Array>(
  (one) => one instanceof Uint8Array && one.byteLength <= MAX_ATTESTATION_BYTES,
  `at most ${MAX_ATTESTATION_BYTES} bytes`
)
/** Unknown fields are ignored, so that later releases can add some. */
const requestSchema = z.object({
  /** The nonce or attestation to answer, after the attestation that it answers, if any. */
  chain: z.array(bytes).min(1).max(2),
  /** The peer whose process is meant. @default the one that is asked */
  of: peerIdSchema.optional()
})
/** No attestation: the peer that was asked is not connected with the one that is meant. */
const replySchema = z.object({ attestation: bytes.optional() })

export type AttestRequest = z.infer<typeof requestSchema>

/** Undefined where the peer that is meant is not connected. */
export type AttestAnswer = (request: AttestRequest, from: string) => Promise<Uint8Array | undefined>

export async function serveAttest(wires: Pick<Wires, 'serve'>, answer: AttestAnswer): Promise<void> {
  const slots = new SlotPool(MAX_WIRES)
  await wires.serve(ATTEST, (wire) => {
    const slot: SlotHolder = { holder: wire.peer, value: () => 0, evict: () => wire.abort('too many wires') }
    slots.acquire(slot)
    const timer = setTimeout(() => wire.abort(`open for ${exactDuration(WIRE_MS)}`), WIRE_MS).unref()
    const { source, sink } = duplexOf(wire)
    pipe(source, (chunks) => answers(chunks, wire.peer, answer), sink)
      // A malformed request ends this wire only.
      .catch((error: Error) => wire.abort(error.message))
      .finally(() => {
        clearTimeout(timer)
        slots.release(slot)
      })
  })
}

async function* answers(
  chunks: AsyncIterable<Uint8Array>,
  from: string,
  answer: AttestAnswer
): AsyncGenerator<Uint8Array, void, undefined> {
  const reader = new FrameReader(MAX_FRAME_BYTES)
  let requests = 0
  for await (const chunk of chunks) {
    for (const payload of reader.read(chunk)) {
      requests += 1
      if (requests > MAX_REQUESTS) throw new Refusal('Oversize', `more than ${MAX_REQUESTS} requests on one wire`)
      const attestation = await answer(parsed(requestSchema, payload), from)
      yield frameOf(attestation === undefined ? {} : { attestation }, MAX_FRAME_BYTES)
    }
  }
}

/** The requesting end of a wire: one request at a time. */
export class AttestWire {
  readonly #wire: Wire
  readonly #reader = new FrameReader(MAX_FRAME_BYTES)
  #waiting: PromiseWithResolvers<Uint8Array> | undefined
  #ended: string | undefined

  constructor(wire: Wire) {
    this.#wire = wire
    wire.listen({
      data: (chunk) => this.#read(chunk),
      closed: (reason) => this.#end(reason)
    })
  }

  /** Throws Refusal `Unreachable`, also where the peer that was asked is not connected with the one that is meant. */
  async ask(request: AttestRequest): Promise<Uint8Array> {
    if (this.#ended !== undefined || !this.#wire.open) throw this.#unanswered(this.#ended ?? 'closed')
    const waiting = Promise.withResolvers<Uint8Array>()
    this.#waiting = waiting
    const timer = setTimeout(() => this.abort(`no answer within ${exactDuration(ANSWER_MS)}`), ANSWER_MS)
    try {
      this.#wire.send(frameOf(request, MAX_FRAME_BYTES))
      return await waiting.promise
    } finally {
      clearTimeout(timer)
    }
  }

  close(): void {
    this.#end('closed')
    void this.#wire.close()
  }

  abort(reason: string): void {
    this.#end(reason)
    this.#wire.abort(reason)
  }

  #read(chunk: Uint8Array): void {
    try {
      for (const payload of this.#reader.read(chunk)) {
        const { attestation } = parsed(replySchema, payload)
        if (attestation === undefined) this.#waiting?.reject(this.#unanswered('it is not connected to that peer'))
        else this.#waiting?.resolve(attestation)
        this.#waiting = undefined
      }
    } catch (error) {
      this.abort((error as Error).message)
    }
  }

  #end(reason: string): void {
    this.#ended ??= reason
    this.#waiting?.reject(this.#unanswered(reason))
    this.#waiting = undefined
  }

  #unanswered(reason: string): Refusal {
    return new Refusal('Unreachable', `peer ${this.#wire.peer} did not answer: ${reason}`)
  }
}

/** A process that can be asked for attestations. */
export interface Respondent {
  /** Undefined where the release of the process does not know the protocol. Throws Refusal `Unreachable`. */
  ask(chain: readonly Uint8Array[]): Promise<Uint8Array | undefined>
  close(): void
}

export class WireRespondent implements Respondent {
  readonly #open: (signal: AbortSignal) => Promise<Wire | undefined>
  readonly #of: string | undefined
  #wire: AttestWire | undefined

  /**
   * @param open undefined where the other end does not speak the protocol
   * @param of the peer that is meant, where another one forwards the request to it
   */
  constructor(open: (signal: AbortSignal) => Promise<Wire | undefined>, of?: string) {
    this.#open = open
    this.#of = of
  }

  async ask(chain: readonly Uint8Array[]): Promise<Uint8Array | undefined> {
    if (this.#wire === undefined) {
      const wire = await this.#open(AbortSignal.timeout(OPEN_TIMEOUT_MS))
      if (wire === undefined) return undefined
      this.#wire = new AttestWire(wire)
    }
    return await this.#wire.ask({ chain: [...chain], ...(this.#of === undefined ? {} : { of: this.#of }) })
  }

  close(): void {
    this.#wire?.close()
  }
}

/** Two live processes, in the order of the respondents; undefined: of a release that attests nothing. */
export type ProcessPair = readonly [Attestation | undefined, Attestation | undefined]

/** Whether two respondents are different processes of one peer (SPEC I6). Undefined where that is not proven. Throws Refusal. */
export async function inquire(
  peer: string,
  form: AttestationForm,
  respondents: readonly [Respondent, Respondent]
): Promise<ProcessPair | undefined> {
  const inquiry = new Inquiry(peer, form, randomBytes(32))
  for (let { next } = inquiry; next !== undefined; next = inquiry.next) {
    const answer = await respondents[next.way].ask(next.chain)
    if (answer === undefined) {
      const attesting = await besideOlder(peer, form, respondents[1 - next.way]!, respondents[next.way])
      return attesting === undefined ? undefined : next.way === 0 ? [undefined, attesting] : [attesting, undefined]
    }
    inquiry.receive(answer)
  }
  return inquiry.proof?.processes
}

/** An older release answers without an attestation. The two differ if the other process attests both before and after that. */
async function besideOlder(
  peer: string,
  form: AttestationForm,
  respondent: Respondent,
  older: Respondent
): Promise<Attestation | undefined> {
  const before = await attested(peer, form, respondent)
  if (before === undefined || (await older.ask([randomBytes(32)])) !== undefined) return undefined
  const after = await attested(peer, form, respondent)
  return after?.process === before.process ? after : undefined
}

async function attested(peer: string, form: AttestationForm, respondent: Respondent): Promise<Attestation | undefined> {
  const inquiry = new Inquiry(peer, form, randomBytes(32))
  const answer = await respondent.ask(inquiry.next!.chain)
  return answer === undefined ? undefined : inquiry.receive(answer)
}

function parsed<Schema extends z.ZodType>(schema: Schema, payload: Uint8Array): z.infer<Schema> {
  const result = schema.safeParse(decode(payload))
  if (result.success) return result.data
  const issue = result.error.issues[0]
  throw new Refusal('Malformed', `no message of the protocol ${ATTEST}: ${issue?.path.join('.')}: ${issue?.message}`)
}
