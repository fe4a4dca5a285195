/**
 * The protocol `attest` (SPEC I6, I7): a process proves that it is alive, to the peer that asks or to one that forwards the
 * request. Two such proofs show whether two connections lead to different processes with one identity.
 */

import { randomBytes } from 'node:crypto'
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
import { bytesSchema, validated } from '../../src/validation.ts'
import { decode } from '../encoding/cbor.ts'
import { frameOf } from '../encoding/frames.ts'
import { attestNextToEarlierRelease } from './earlier-releases.ts'
import type { Wires } from './network.ts'
import { RequestWire, serveRequests } from './request-wire.ts'
import { type SlotHolder, SlotPool } from './slot-pool.ts'
import type { Wire } from './wire.ts'

export const ATTEST = 'attest'

const MAX_FRAME_BYTES = 2 * MAX_ATTESTATION_BYTES + 1024
/** Wires served at once. An inquiry needs one for about a second. */
const MAX_WIRES = 16
/** Requests on one wire, and how long it may be open, ms. An inquiry sends four. */
const MAX_REQUESTS = 16
const WIRE_MS = 30_000
const ANSWER_MS = 5_000
export const OPEN_TIMEOUT_MS = 5_000

const bytes = bytesSchema(MAX_ATTESTATION_BYTES)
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
    let requests = 0
    void serveRequests(wire, MAX_FRAME_BYTES, async (payload) => {
      requests += 1
      if (requests > MAX_REQUESTS) throw new Refusal('Oversize', `more than ${MAX_REQUESTS} requests on one wire`)
      const attestation = await answer(validated(requestSchema, decode(payload), 'request to attest'), wire.peer)
      return frameOf(attestation === undefined ? {} : { attestation }, MAX_FRAME_BYTES)
    }).finally(() => {
      clearTimeout(timer)
      slots.release(slot)
    })
  })
}

export class AttestWire extends RequestWire<z.infer<typeof replySchema>> {
  constructor(wire: Wire) {
    super(wire, { maxRequestBytes: MAX_FRAME_BYTES, maxReplyBytes: MAX_FRAME_BYTES, replySchema, answerMs: ANSWER_MS })
  }

  /** Throws Refusal `Unreachable`, also where the peer that was asked is not connected with the one that is meant. */
  async ask(request: AttestRequest): Promise<Uint8Array> {
    const { attestation } = await this.request(request)
    if (attestation === undefined) throw this.unanswered('it is not connected to that peer')
    return attestation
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
    void this.#wire?.close()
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
      const attesting = await attestNextToEarlierRelease(peer, form, respondents[1 - next.way]!, respondents[next.way])
      return attesting === undefined ? undefined : next.way === 0 ? [undefined, attesting] : [attesting, undefined]
    }
    inquiry.receive(answer)
  }
  return inquiry.proof?.processes
}
