/**
 * The ticket protocol (SPEC A20), which operators use to list the tickets that a peer knows and to deliver new tickets. It is
 * separate from the control protocol, because earlier releases refuse control requests that they do not know. A wire carries
 * one request and one reply.
 */
import { z } from 'zod'
import { decodeError, encodeError, Refusal } from '../../src/errors.ts'
import { peerIdSchema } from '../../src/names.ts'
import { MAX_TICKET_BYTES } from '../../src/trust/ticket.ts'
import { decode } from '../encoding/cbor.ts'
import { FrameReader, frameOf } from '../encoding/frames.ts'
import type { Wires } from './network.ts'
import { type SlotHolder, SlotPool } from './slot-pool.ts'
import { unreachable, type Wire } from './wire.ts'

const PROTOCOL = 'tickets'
const MAX_WIRES = 16
const MAX_REQUEST_BYTES = 3 * MAX_TICKET_BYTES
const MAX_REPLY_BYTES = 8 * 1024 * 1024
const MAX_TEXT = 2_000
/** A wire is closed after this time. The time is long enough for a peer to dial another peer before it replies. */
const WIRE_MS = 45_000

const ticket = z.string().max(MAX_TICKET_BYTES)
const count = z.int().min(0).max(Number.MAX_SAFE_INTEGER)

/** `credential` is the sender's own ticket. Unknown fields are ignored, so that later releases can add some. */
const requestSchema = z.discriminatedUnion('op', [
  z.object({ op: z.literal('list'), credential: ticket }),
  z.object({ op: z.literal('deliver'), credential: ticket, ticket, forward: z.boolean() })
])
const listSchema = z.object({
  /** The tickets of the members in the peer's view. The receiver has to verify them. */
  tickets: z.array(ticket),
  revoked: z.array(z.object({ peer: peerIdSchema, upTo: count }))
})
/** The ticket that the holder uses after the delivery. */
const receiptSchema = z.object({ peer: peerIdSchema, number: count, expires: count })
const refusalSchema = z.object({ refused: z.string().max(40), text: z.string().max(MAX_TEXT) })

export type TicketList = z.infer<typeof listSchema>
export type TicketReceipt = z.infer<typeof receiptSchema>

export interface TicketHandlers {
  /** @throws Refusal NotAdmitted */
  admit(peer: string, credential: string): void
  list(): TicketList
  /**
   * Resolves when the ticket's holder has stored it durably.
   * @param forward whether a ticket that belongs to another member may be forwarded
   */
  deliver(ticket: string, forward: boolean): Promise<TicketReceipt>
  /** Called with errors other than Refusal. */
  fault(error: unknown): void
}

/** Resolves with the first frame of a wire, and aborts the wire if it takes too long. */
function readFrame(wire: Wire, limit: number): Promise<unknown> {
  const reader = new FrameReader(limit)
  const timer = setTimeout(() => wire.abort('no reply in time'), WIRE_MS).unref()
  return new Promise((resolve, reject) => {
    wire.listen({
      data: (chunk) => {
        try {
          for (const payload of reader.read(chunk)) resolve(decode(payload))
        } catch (error) {
          reject(error)
          wire.abort('malformed frame')
        }
      },
      closed: (reason) => {
        clearTimeout(timer)
        reject(unreachable(wire.peer, reason))
      }
    })
  })
}

export async function serveTickets(wires: Wires, handlers: TicketHandlers): Promise<void> {
  const slots = new SlotPool(MAX_WIRES)
  await wires.serve(PROTOCOL, (wire) => {
    const openedAt = performance.now()
    const slot: SlotHolder = { holder: wire.peer, value: () => openedAt, evict: () => wire.abort('others are waiting') }
    slots.acquire(slot)
    respond(wire, handlers)
      // A timeout or a lost connection affects only this wire.
      .catch((error: Error) => wire.abort(error.message))
      .finally(() => slots.release(slot))
  })
}

async function respond(wire: Wire, handlers: TicketHandlers): Promise<void> {
  const request = requestSchema.safeParse(await readFrame(wire, MAX_REQUEST_BYTES)).data
  let reply: unknown
  try {
    if (request === undefined) throw new Refusal('Malformed', 'the request is unknown to this release of upstart-peer')
    handlers.admit(wire.peer, request.credential)
    reply = request.op === 'list' ? handlers.list() : await handlers.deliver(request.ticket, request.forward)
  } catch (error) {
    const { family, name, message } = encodeError(error, MAX_TEXT)
    if (family !== 'refusal') {
      handlers.fault(error)
      throw error
    }
    reply = { refused: name, text: message }
  }
  wire.send(frameOf(reply, MAX_REPLY_BYTES))
  await wire.close()
}

/** The sending side. Its methods throw Refusal, which is `WrongFleet` if the peer's release does not have this protocol. */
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
    return this.#request(peer, addresses, { op: 'deliver', ticket: text, forward }, receiptSchema)
  }

  async #request<Reply>(
    peer: string,
    addresses: readonly string[],
    request: object,
    schema: z.ZodType<Reply>
  ): Promise<Reply> {
    const wire = await this.#wires.wire(peer, [...addresses], PROTOCOL)
    try {
      if (!wire.open) throw unreachable(peer, 'the connection was closed')
      wire.send(frameOf({ ...request, credential: this.#credential }, MAX_REQUEST_BYTES))
      const reply = await readFrame(wire, MAX_REPLY_BYTES)
      const refusal = refusalSchema.safeParse(reply).data
      if (refusal !== undefined) throw decodeError({ family: 'refusal', name: refusal.refused, message: refusal.text })
      const parsed = schema.safeParse(reply)
      if (parsed.success) return parsed.data
      throw new Refusal('Malformed', `the reply of peer ${peer} cannot be read`, {
        fix: "use the tool of the peer's release"
      })
    } finally {
      await wire.close()
    }
  }
}
