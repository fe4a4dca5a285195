/**
 * Admission control for a private fleet (SPEC A3 to A5). Peers exchange tickets when they connect. Until a peer has presented a
 * valid ticket, only a few kinds of message are sent to it or accepted from it. Open fleets do not use this class.
 *
 * Tickets are checked again every minute and after each new statement or root. If a ticket has expired or was revoked, its
 * holder is disconnected and the holder's record is dropped.
 */

import { attempt, Refusal } from '../../errors.ts'
import { option, step, upstart } from '../../remedy.ts'
import { SmallMap } from '../../small-map.ts'
import { checkTicket, isLater, type PeerClaims, TICKET_WARNING_MS, type Ticket } from '../../trust/ticket.ts'
import type { Head } from '../../upgrade/log.ts'
import type { Gossip } from '../gossip/gossip-components.ts'
import type { Admission } from '../protocol/admission.ts'
import type { Message } from '../protocol/messages.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import type { SignedRecord } from '../protocol/record.ts'
import type { Membership } from './membership.ts'

/** The size of the token bucket that limits the entries and statements from all peers without a ticket. It gains one token a second. */
export const STRANGERS_CREDIT = 64
const REFILL_MS = 1_000
/** The time between two checks for expired tickets. */
const CHECK_MS = 60_000

/** The messages that may be sent to a peer that has not presented a ticket yet. They carry no record and no contacts. */
const TO_STRANGERS: ReadonlySet<Message['kind']> = new Set(['ticket', 'neighbour'])
/** The messages that are accepted from a peer that has not presented a ticket yet. The records and annexes in its deltas are ignored. */
const FROM_STRANGERS: ReadonlySet<Message['kind']> = new Set(['ticket', 'delta'])

export class TicketAdmission implements Admission {
  readonly #context: PeerContext
  readonly #gossip: Gossip
  readonly #membership: Membership
  /** The tickets of the connected peers. */
  readonly #tickets = new SmallMap<string, Ticket>()
  /** The expiry times of the connected peers that have presented an expired ticket. */
  readonly #expiries = new SmallMap<string, number>()
  #own: Ticket
  /** A new ticket whose signer this peer does not know. It is tried again after each new root. */
  #early: { text: string; root: number } | undefined
  #credit = STRANGERS_CREDIT
  #creditAt = 0
  /** The state of this peer's ticket when the last alarm was raised. */
  #warned = ''

  /** @throws Refusal NotAdmitted if this peer has no valid ticket */
  constructor(context: PeerContext, gossip: Gossip, membership: Membership) {
    this.#context = context
    this.#gossip = gossip
    this.#membership = membership
    this.#own = this.#openOwn(context.init.ticket, context.init.unverifiedTicket)
  }

  get own(): Ticket {
    return this.#own
  }

  admits(peer: string): boolean {
    if (peer === this.#context.self) return true
    const ticket = this.#tickets.get(peer)
    return ticket !== undefined && this.isGood(ticket)
  }

  expiryOf(peer: string): number | undefined {
    return this.admits(peer) ? undefined : this.#expiries.get(peer)
  }

  isGood(ticket: Ticket): boolean {
    const { roots } = this.#gossip
    const { statements } = this.#context
    if (this.#context.unixTime() >= ticket.expires || ticket.number <= statements.revokedUpTo(ticket.peer)) return false
    // Check the ticket against the newest root, because a rotation may have removed the key that signed it.
    return !(attempt(() => roots.trust.openTicket(ticket.text)) instanceof Refusal)
  }

  covers({ record: { peer, labels, objects, ticket } }: SignedRecord): boolean {
    // This peer's own records are accepted even without a valid ticket, because it must choose a higher incarnation than any in
    // those records.
    if (peer === this.#context.self) return true
    if (ticket === undefined) return false
    const opened = this.#open(ticket, { peer, labels, objects: Object.keys(objects) })
    return !(opened instanceof Refusal) && this.isGood(opened)
  }

  hasCovered({ record: { peer, labels, objects, ticket } }: SignedRecord): boolean {
    if (ticket === undefined) return false
    return !(this.#open(ticket, { peer, labels, objects: Object.keys(objects) }) instanceof Refusal)
  }

  maySend(to: string, kind: Message['kind']): boolean {
    return TO_STRANGERS.has(kind) || this.admits(to)
  }

  mayReceive(from: string, kind: Message['kind']): boolean {
    return FROM_STRANGERS.has(kind) || this.admits(from)
  }

  spend(): boolean {
    const now = this.#context.time
    const earned = Math.floor((now - this.#creditAt) / REFILL_MS)
    if (earned > 0) {
      this.#credit = Math.min(STRANGERS_CREDIT, this.#credit + earned)
      this.#creditAt = now
    }
    if (this.#credit === 0) return false
    this.#credit -= 1
    return true
  }

  onConnected(peer: string): void {
    const ticket = this.#own.text
    const { headField } = this.#gossip.roots
    this.#context.outbox.sendMessage(peer, { kind: 'ticket', ticket, ...headField })
  }

  onTicket(from: string, text: string, root?: Head): void {
    const ticket = this.#open(text, { peer: from, labels: {}, objects: [] })
    // The ticket's signer may be in a newer root that this peer does not know yet.
    if (ticket instanceof Refusal && ticket.code === 'UnknownKey') return
    if (ticket instanceof Refusal) {
      const reason = `${ticket.name}: ${ticket.message}`
      this.#context.outbox.blame(from, reason)
    } else if (this.isGood(ticket)) {
      const wasAdmitted = this.admits(from)
      this.#tickets.set(from, ticket)
      // The peer can now be asked for missing group members.
      this.#context.report('contacts')
      this.#sendMissingRoots(from, root)
      if (!wasAdmitted) this.#membership.neighbours.onAdmitted(from, this.#context.time)
    } else if (this.#context.unixTime() >= ticket.expires) this.#expiries.set(from, ticket.expires)
  }

  /**
   * Sends newer roots to a peer that is behind. It then resends this peer's ticket, because the other peer may not have known
   * the key that signed it.
   */
  #sendMissingRoots(peer: string, root: Head | undefined): void {
    const { roots, antiEntropy } = this.#gossip
    if (roots.compare(root) !== 'behind') return
    antiEntropy.sendRoots(peer, root)
    this.onConnected(peer)
  }

  onIntroduction(from: string, bytes: Uint8Array): void {
    if (this.admits(from)) return
    const signed = attempt(() => this.#context.authority.openRecord(bytes))
    if (signed instanceof Refusal || signed.record.peer !== from || signed.record.ticket === undefined) return
    if (this.covers(signed)) this.onTicket(from, signed.record.ticket, this.#gossip.roots.headField.root)
  }

  renew(text: string): void {
    const ticket = attempt(() => this.#openOwn(text))
    if (ticket instanceof Refusal) {
      if (ticket.code === 'UnknownKey') this.#early = { text, root: this.#gossip.roots.head.version }
      this.#context.outbox.alarm(ticket.code, `the new ticket is not valid: ${ticket.message}`)
      return
    }
    // Tickets can come from the configured file or from other peers, in any order.
    if (this.isGood(this.#own) && !(this.isGood(ticket) && isLater(ticket, this.#own))) return
    this.#own = ticket
    this.#gossip.ownRecord.setTicket(text)
    for (const peer of this.#context.connected) this.onConnected(peer)
  }

  forget(peer: string): void {
    this.#tickets.delete(peer)
    this.#expiries.delete(peer)
  }

  tick(now: number): number {
    const early = this.#early
    if (early !== undefined && early.root < this.#gossip.roots.head.version) {
      this.#early = undefined
      this.renew(early.text)
    }
    this.#warn(this.#context.unixTime())
    const { view } = this.#gossip
    for (const signed of [...view.all()]) if (!this.covers(signed)) view.drop(signed.record.peer)
    for (const [peer, ticket] of [...this.#tickets]) {
      if (this.isGood(ticket)) continue
      this.#tickets.delete(peer)
      this.#membership.onLeft(peer)
      this.#context.outbox.blame(peer, 'its ticket is no longer valid')
    }
    return now + CHECK_MS
  }

  #openOwn(text: string | undefined, unverified?: Ticket): Ticket {
    const { init, labels } = this.#context
    const objects = Object.keys(this.#gossip.ownRecord.versionVector)
    if (text === undefined) {
      const fix = [
        option('repair', null, step('create a ticket', upstart`admit ${init.peer}`), step('pass it with --ticket'))
      ]
      throw new Refusal('NotAdmitted', `this fleet is private, and peer ${init.peer} has no ticket`, { fix })
    }
    const ticket = unverified ?? this.#gossip.roots.trust.openTicket(text)
    checkTicket(ticket, { peer: init.peer, labels, objects })
    return ticket
  }

  #open(text: string, peer: PeerClaims): Ticket | Refusal {
    return attempt(() => {
      const ticket = this.#gossip.roots.trust.openTicket(text)
      checkTicket(ticket, peer)
      return ticket
    })
  }

  /** Raises an alarm if this peer's ticket is invalid or expires soon. */
  #warn(now: number): void {
    const { expires, number, peer } = this.#own
    const until = new Date(expires).toISOString()
    const isRevoked = number <= this.#context.statements.revokedUpTo(peer)
    const isInvalid = isRevoked || (now < expires && !this.isGood(this.#own))
    const cause = isRevoked
      ? 'was revoked'
      : 'is not signed by the admission keys of the newest root that this peer knows'
    const state = isInvalid ? cause : `${now >= expires ? 'expired' : 'expires'} at ${until}`
    if ((!isInvalid && now < expires - TICKET_WARNING_MS) || state === this.#warned) return
    this.#warned = state
    const text = `the ticket of this peer ${state}; other peers refuse a peer without a valid ticket, so renew it with "upstart ${isInvalid ? `admit ${peer}` : 'renew'}"`
    this.#context.outbox.alarm('NotAdmitted', text)
  }
}
