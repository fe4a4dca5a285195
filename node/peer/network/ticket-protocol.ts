/**
 * The ticket protocol (SPEC A20). Operators use it to list the tickets that a peer knows and to deliver new tickets.
 * A wire carries one request and one response.
 */
import { z } from 'zod'
import { decodeError, encodeError, Refusal } from '../../../src/errors.ts'
import { peerIdSchema } from '../../../src/names.ts'
import { MAX_RECEIPT_BYTES, receiptSchema } from '../../../src/overlay/protocol/ticket-receipt.ts'
import { MAX_TICKET_BYTES } from '../../../src/trust/ticket.ts'
import { bytesSchema } from '../../../src/validation.ts'
import { decode } from '../../base/encoding/cbor.ts'
import { frameOf } from '../../base/encoding/frames.ts'
import type { Wires } from './network.ts'
import { RequestWire, shortWireHandler } from './request-wire.ts'

const PROTOCOL = 'tickets'
const MAX_REQUEST_BYTES = 3 * MAX_TICKET_BYTES
const MAX_REPLY_BYTES = 8 * 1024 * 1024
const MAX_TEXT = 2_000
/** The lifetime of a wire, in milliseconds. It is long enough for a peer to forward a ticket to another member before it responds. */
const WIRE_MS = 45_000
const LIMITS = { maxWires: 16, wireMs: WIRE_MS, maxRequests: 1, maxRequestBytes: MAX_REQUEST_BYTES }
/** The response is validated later, because its schema depends on the request. */
const CLIENT = {
  maxRequestBytes: MAX_REQUEST_BYTES,
  maxReplyBytes: MAX_REPLY_BYTES,
  replySchema: z.unknown(),
  answerMs: WIRE_MS
}

const ticket = z.string().max(MAX_TICKET_BYTES)
const count = z.int().min(0).max(Number.MAX_SAFE_INTEGER)

/** `credential` is the sender's own ticket. Unknown fields are ignored, so that later releases can add fields. */
const requestSchema = z.discriminatedUnion('op', [
  z.object({ op: z.literal('list'), credential: ticket }),
  z.object({ op: z.literal('deliver'), credential: ticket, ticket, forward: z.boolean() })
])
const listSchema = z.object({
  /** The tickets of the members that the peer knows. The client must verify these tickets itself. */
  tickets: z.array(ticket),
  /** The revocations. Each revokes the tickets of `peer` whose numbers are at most `upTo`. */
  revoked: z.array(z.object({ peer: peerIdSchema, upTo: count }))
})
/**
 * Identifies the ticket that is in use after a delivery. If the ticket's owner already had a newer ticket, the receipt
 * identifies the newer ticket instead. `signed` is the same receipt with the owner's signature.
 */
const deliverySchema = receiptSchema.extend({ signed: bytesSchema(MAX_RECEIPT_BYTES).optional() })
const refusalSchema = z.object({ refused: z.string().max(40), text: z.string().max(MAX_TEXT) })

export type TicketList = z.infer<typeof listSchema>
export type TicketReceipt = z.infer<typeof deliverySchema>

export interface TicketHandlers {
  /** Checks that the ticket in `credential` admits the sender to the fleet. @throws Refusal NotAdmitted */
  admit(peer: string, credential: string): void
  list(): TicketList
  /**
   * Delivers a ticket, and resolves once the member that it was issued to has stored it durably.
   * @param forward Whether this peer may forward a ticket that was issued to another member.
   */
  deliver(ticket: string, forward: boolean): Promise<TicketReceipt>
  /** Called with errors other than Refusal. */
  fault(error: unknown): void
}

export async function serveTickets(wires: Wires, handlers: TicketHandlers): Promise<void> {
  const handler = shortWireHandler(LIMITS, async (payload, from) =>
    frameOf(await respond(decode(payload), from, handlers), MAX_REPLY_BYTES)
  )
  await wires.serve(PROTOCOL, handler)
}

async function respond(received: unknown, from: string, handlers: TicketHandlers): Promise<unknown> {
  const request = requestSchema.safeParse(received).data
  try {
    if (request === undefined)
      throw new Refusal('Malformed', 'the release of upstart-peer on this peer does not support ticket requests')
    handlers.admit(from, request.credential)
    return request.op === 'list' ? handlers.list() : await handlers.deliver(request.ticket, request.forward)
  } catch (error) {
    const { family, name, message } = encodeError(error, MAX_TEXT)
    if (family === 'refusal') return { refused: name, text: message }
    handlers.fault(error)
    throw error
  }
}

/** The client of the ticket protocol. Its methods throw a Refusal on failure. */
export class TicketSender {
  readonly #wires: Wires
  readonly #credential: string

  constructor(wires: Wires, credential: string) {
    this.#wires = wires
    this.#credential = credential
  }

  list(peer: string, addresses: readonly string[]): Promise<TicketList> {
    return this.#request(peer, addresses, { op: 'list' }, listSchema)
  }

  deliver(peer: string, addresses: readonly string[], text: string, forward: boolean): Promise<TicketReceipt> {
    return this.#request(peer, addresses, { op: 'deliver', ticket: text, forward }, deliverySchema)
  }

  async #request<Reply>(
    peer: string,
    addresses: readonly string[],
    request: object,
    schema: z.ZodType<Reply>
  ): Promise<Reply> {
    const wire = new RequestWire(await this.#wires.wire(peer, [...addresses], PROTOCOL), CLIENT)
    try {
      const reply = await wire.request({ ...request, credential: this.#credential })
      const refusal = refusalSchema.safeParse(reply).data
      if (refusal !== undefined) throw decodeError({ family: 'refusal', name: refusal.refused, message: refusal.text })
      const parsed = schema.safeParse(reply)
      if (parsed.success) return parsed.data
      throw new Refusal('Malformed', `peer ${peer} sent a malformed response to a ticket request`, {
        fix: 'use the same release of upstart as the peer'
      })
    } finally {
      await wire.close()
    }
  }
}
