/**
 * The `attest` protocol (SPEC I7), with which a process proves that it is alive. A request is sent directly or forwarded by
 * another peer. Comparing the proofs from two connections shows whether the connections lead to different processes that share
 * one identity.
 */

import { randomBytes } from 'node:crypto'
import { z } from 'zod'
import { Refusal } from '../../../src/errors.ts'
import { peerIdSchema } from '../../../src/names.ts'
import { Inquiry } from '../../../src/overlay/membership/duplicate-proof.ts'
import {
  type Attestation,
  type AttestationForm,
  MAX_ATTESTATION_BYTES
} from '../../../src/overlay/protocol/attestation.ts'
import { bytesSchema, validated } from '../../../src/validation.ts'
import { decode } from '../../base/encoding/cbor.ts'
import { frameOf } from '../../base/encoding/frames.ts'
import type { Wires } from './network.ts'
import { RequestWire, shortWireHandler } from './request-wire.ts'
import type { Wire } from './wire.ts'

export const ATTEST = 'attest'

const MAX_FRAME_BYTES = 2 * MAX_ATTESTATION_BYTES + 1024
/** An inquiry sends four requests, and uses its wire for about a second. */
const LIMITS = { maxWires: 16, wireMs: 30_000, maxRequests: 16, maxRequestBytes: MAX_FRAME_BYTES }
const ANSWER_MS = 5_000
export const OPEN_TIMEOUT_MS = 5_000

const bytes = bytesSchema(MAX_ATTESTATION_BYTES)
/** Unknown fields are ignored, so that later releases can add some. */
const requestSchema = z.object({
  /**
   * The last item is the nonce or attestation to respond to. If that item is itself a response to an earlier attestation, the
   * earlier attestation precedes it in the list.
   */
  chain: z.array(bytes).min(1).max(2),
  /** The peer that should attest. Defaults to the peer that receives the request. */
  of: peerIdSchema.optional()
})
/** The attestation is missing if the receiver of the request is not connected to the target peer. */
const replySchema = z.object({ attestation: bytes.optional() })

export type AttestRequest = z.infer<typeof requestSchema>

/** Handles a request. Resolves with undefined if the target peer is not connected. */
export type AttestAnswer = (request: AttestRequest, from: string) => Promise<Uint8Array | undefined>

export async function serveAttest(wires: Pick<Wires, 'serve'>, answer: AttestAnswer): Promise<void> {
  const handler = shortWireHandler(LIMITS, async (payload, from) => {
    const attestation = await answer(validated(requestSchema, decode(payload), 'attestation request'), from)
    return frameOf(attestation === undefined ? {} : { attestation }, MAX_FRAME_BYTES)
  })
  await wires.serve(ATTEST, handler)
}

export class AttestWire extends RequestWire<z.infer<typeof replySchema>> {
  constructor(wire: Wire) {
    super(wire, { maxRequestBytes: MAX_FRAME_BYTES, maxReplyBytes: MAX_FRAME_BYTES, replySchema, answerMs: ANSWER_MS })
  }

  /**
   * Requests an attestation. Throws Refusal `Unreachable` if there is no response or the remote peer is not connected to the
   * target peer.
   */
  async ask(request: AttestRequest): Promise<Uint8Array> {
    const { attestation } = await this.request(request)
    if (attestation === undefined) throw this.unanswered('it is not connected to the target peer')
    return attestation
  }
}

/** A process that can be asked for attestations. */
export interface Respondent {
  /** Throws Refusal `Unreachable`. */
  ask(chain: readonly Uint8Array[]): Promise<Uint8Array>
  close(): void
}

/** Requests attestations from a remote process over a wire that is opened on first use. */
export class WireRespondent implements Respondent {
  readonly #open: (signal: AbortSignal) => Promise<Wire | undefined>
  readonly #of: string | undefined
  #wire: AttestWire | undefined

  /**
   * @param open Opens the wire, or resolves with undefined if the remote end does not support the protocol.
   * @param of The target peer, if the remote end only forwards the request.
   */
  constructor(open: (signal: AbortSignal) => Promise<Wire | undefined>, of?: string) {
    this.#open = open
    this.#of = of
  }

  async ask(chain: readonly Uint8Array[]): Promise<Uint8Array> {
    if (this.#wire === undefined) {
      const wire = await this.#open(AbortSignal.timeout(OPEN_TIMEOUT_MS))
      if (wire === undefined) throw new Refusal('Unreachable', 'the process is not a peer of this fleet')
      this.#wire = new AttestWire(wire)
    }
    return await this.#wire.ask({ chain: [...chain], ...(this.#of === undefined ? {} : { of: this.#of }) })
  }

  close(): void {
    void this.#wire?.close()
  }
}

/** Two live processes, listed in the same order as the respondents. */
export type ProcessPair = readonly [Attestation, Attestation]

/**
 * Checks whether two respondents are different processes of the same peer. Returns both processes if that is proven,
 * and undefined otherwise. Throws Refusal.
 */
export async function inquire(
  peer: string,
  form: AttestationForm,
  respondents: readonly [Respondent, Respondent]
): Promise<ProcessPair | undefined> {
  const inquiry = new Inquiry(peer, form, randomBytes(32))
  for (let { next } = inquiry; next !== undefined; next = inquiry.next) {
    inquiry.receive(await respondents[next.way].ask(next.chain))
  }
  return inquiry.proof?.processes
}
