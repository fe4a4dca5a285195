/**
 * Tickets of private fleets (SPEC A2, A3, A5): which peers may take part, and as what. A ticket is no secret: it names a peer
 * id, and every connection proves the key of that id.
 */
import { z } from 'zod'
import { Refusal } from '../errors.ts'
import { hashSchema, nameSchema, peerIdSchema } from '../names.ts'

export const MAX_TICKET_BYTES = 4 * 1024
/** Peers warn about a ticket for this long before it expires. */
export const TICKET_WARNING_MS = 7 * 24 * 3_600_000
const MAX_TICKET_CLASSES = 32
const MAX_TICKET_LABELS = 16

export const ticketBodySchema = z.strictObject({
  format: z.literal(1),
  fleet: hashSchema,
  /** The peer or operator that it admits. */
  peer: peerIdSchema,
  /** Tickets of one peer have ascending numbers; a `revoke` statement ends all up to a number. */
  number: z.int().min(1).max(Number.MAX_SAFE_INTEGER),
  /** An `operator` is not a peer: it may read status and history, and call objects. */
  as: z.enum(['member', 'operator']),
  /** Objects that the peer may host; null: any. */
  classes: z
    .array(nameSchema)
    .min(1)
    .max(MAX_TICKET_CLASSES)
    .refine((names) => new Set(names).size === names.length, 'each class once')
    .nullable(),
  /** Labels that the peer has; null: it chooses them itself. */
  labels: z
    .record(z.string().min(1).max(64), z.string().max(64))
    .refine((labels) => Object.keys(labels).length <= MAX_TICKET_LABELS, `at most ${MAX_TICKET_LABELS} labels`)
    .nullable()
})

export type TicketBody = z.infer<typeof ticketBodySchema>

/** A verified ticket. It may have expired, or be revoked. */
export interface Ticket extends TicketBody {
  /** Unix ms. */
  readonly expires: number
  /** The signed document, in canonical JSON. */
  readonly text: string
}

type Dated = Pick<Ticket, 'number' | 'expires'>

/** Orders the tickets of one holder. Two operators who renew at the same time give the same number, and then the expiry decides. */
export const isLater = (ticket: Dated, other: Dated): boolean =>
  ticket.number === other.number ? ticket.expires > other.expires : ticket.number > other.number

/** What a peer says of itself, and its ticket must allow. */
export interface PeerClaims {
  peer: string
  labels: Readonly<Record<string, string>>
  /** Names of its objects. */
  objects: readonly string[]
}

/** @throws Refusal NotAdmitted if the ticket does not allow what a peer says of itself */
export function checkTicket(ticket: Ticket, { peer, labels, objects }: PeerClaims): void {
  const refuse = (text: string): never => {
    throw new Refusal('NotAdmitted', `peer ${peer}: ${text}`, { fix: 'make another ticket with "upstart admit"' })
  }
  if (ticket.peer !== peer) refuse(`its ticket is for peer ${ticket.peer}`)
  if (ticket.as !== 'member') refuse('its ticket is for an operator, not for a peer')
  const { classes, labels: admitted } = ticket
  const object = classes === null ? undefined : objects.find((name) => !classes.includes(name))
  if (object !== undefined) refuse(`its ticket does not allow it to host ${object}`)
  const label = admitted === null ? undefined : Object.keys(labels).find((name) => labels[name] !== admitted[name])
  if (label !== undefined) refuse(`its ticket does not have its label ${label}=${labels[label]}`)
}
