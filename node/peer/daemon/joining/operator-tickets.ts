/**
 * Tracks the operator tickets that a peer has seen, in order to warn before they expire. An operator shows a ticket
 * only to the peer that it connects to, so peers share what they know in their annexes.
 *
 * A peer announces a ticket if it expires soon, or if another peer announces an older ticket of the same operator. The other
 * peer then adopts the newer ticket, and both stop announcing. Announcements affect only warnings, never access.
 */
import { MAX_OPERATOR_TICKETS, type OperatorTicket } from '../../../../src/overlay/protocol/annex.ts'
import { isLater, TICKET_WARNING_MS } from '../../../../src/trust/ticket.ts'

const MAX_KNOWN = 256

export class OperatorTickets {
  /** The newest known ticket of each operator. */
  readonly #known = new Map<string, OperatorTicket>()

  constructor(stored: readonly OperatorTicket[]) {
    for (const ticket of stored) this.note(ticket)
  }

  note({ peer, number, expires }: OperatorTicket): void {
    const known = this.#known.get(peer)
    const isNews = known === undefined ? this.#known.size < MAX_KNOWN : isLater({ number, expires }, known)
    if (isNews) this.#known.set(peer, { peer, number, expires })
  }

  all(): OperatorTicket[] {
    return [...this.#known.values()]
  }

  /** Returns the newest ticket of each operator, among the tickets that this peer has seen and those that other peers announce. */
  mergeWith(announced: readonly OperatorTicket[]): OperatorTicket[] {
    return new OperatorTickets([...this.all(), ...announced]).all()
  }

  /** Adopts newer tickets that other peers announce, and drops invalid tickets. Returns the tickets that this peer should announce. */
  update(
    announced: readonly OperatorTicket[],
    isValid: (ticket: OperatorTicket) => boolean,
    now: number
  ): OperatorTicket[] {
    for (const ticket of announced) if (this.#known.has(ticket.peer)) this.note(ticket)
    for (const ticket of this.all()) if (!isValid(ticket)) this.#known.delete(ticket.peer)
    const supersedes = (own: OperatorTicket) =>
      announced.some((other) => other.peer === own.peer && isLater(own, other))
    return this.all()
      .filter((own) => own.expires - now < TICKET_WARNING_MS || supersedes(own))
      .sort((a, b) => a.expires - b.expires)
      .slice(0, MAX_OPERATOR_TICKETS)
  }
}
