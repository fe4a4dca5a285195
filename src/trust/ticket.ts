/**
 * Tickets say which peers may join a private fleet, and in what role (SPEC A2, A3, A5). A ticket is not a secret: it names a
 * peer id, and whoever connects has to prove that they hold the key for that id.
 */

import { z } from 'zod'
import { Refusal } from '../errors.ts'
import { hashSchema, MAX_LABELS, nameSchema, peerIdSchema } from '../names.ts'
import { advise, upstart } from '../remedy.ts'

export const MAX_TICKET_BYTES = 4 * 1024
/** Peers start to warn about a ticket this long before it expires. */
export const TICKET_WARNING_MS = 7 * 24 * 3_600_000
const MAX_TICKET_CLASSES = 32

export const ticketBodySchema = z.strictObject({
  format: z.literal(1),
  fleet: hashSchema,
  /** The id of the peer or operator that the ticket admits. */
  peer: peerIdSchema,
  /** Each new ticket for a peer has a higher number. A `revoke` statement invalidates all tickets up to a given number. */
  number: z.int().min(1).max(Number.MAX_SAFE_INTEGER),
  /**
   * Only a `member` ticket admits a peer. An `operator` may read the status and history, and call objects. A `watcher` may not
   * call objects.
   */
  as: z.enum(['member', 'operator', 'watcher']),
  /** The classes that the peer may host, or null if it may host any class. */
  classes: z
    .array(nameSchema)
    .min(1)
    .max(MAX_TICKET_CLASSES)
    .refine((names) => new Set(names).size === names.length, 'a class is listed more than once')
    .nullable(),
  /** The labels that the peer may claim, or null if it may choose its own. */
  labels: z
    .record(z.string().min(1).max(64), z.string().max(64))
    .refine((labels) => Object.keys(labels).length <= MAX_LABELS, `at most ${MAX_LABELS} labels`)
    .nullable()
})

export type TicketBody = z.infer<typeof ticketBodySchema>

/** A ticket whose signatures have been verified. It may still be expired or revoked. */
export interface Ticket extends TicketBody {
  /** The expiry time, in Unix milliseconds. */
  readonly expires: number
  /** The signed document, in canonical JSON. */
  readonly text: string
}

type Dated = Pick<Ticket, 'number' | 'expires'>

/** Compares two tickets of the same holder. Two operators who renew at the same time pick the same number, so the expiry breaks the tie. */
export const isLater = (ticket: Dated, other: Dated): boolean =>
  ticket.number === other.number ? ticket.expires > other.expires : ticket.number > other.number

/** What a peer claims about itself. Its ticket must allow all of it. */
export interface PeerClaims {
  peer: string
  labels: Readonly<Record<string, string>>
  /** The names of the objects that the peer hosts. */
  objects: readonly string[]
}

/** @throws Refusal NotAdmitted if the ticket does not allow the peer's claims. */
export function checkTicket(ticket: Ticket, { peer, labels, objects }: PeerClaims): void {
  const refuse = (text: string): never => {
    throw new Refusal('NotAdmitted', `peer ${peer}: ${text}`, {
      fix: advise('repair', 'create a new ticket', upstart`admit ${peer}`)
    })
  }
  if (ticket.peer !== peer) refuse(`its ticket is for peer ${ticket.peer}`)
  if (ticket.as !== 'member')
    refuse(`its ticket is for ${ticket.as === 'operator' ? 'an operator' : 'a watcher'}, not for a peer`)
  const { classes, labels: admitted } = ticket
  const object = classes === null ? undefined : objects.find((name) => !classes.includes(name))
  if (object !== undefined) refuse(`its ticket does not allow it to host ${object}`)
  const label = admitted === null ? undefined : Object.keys(labels).find((name) => labels[name] !== admitted[name])
  if (label !== undefined) refuse(`its ticket does not allow the label ${label}=${labels[label]}`)
}
