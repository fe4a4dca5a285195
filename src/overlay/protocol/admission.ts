/**
 * Decides which peers may exchange messages with this peer (SPEC A4, A5). An open fleet admits every peer.
 * `membership/ticket-admission.ts` implements this interface for private fleets.
 */
import type { Ticket } from '../../trust/ticket.ts'
import type { Head } from '../../upgrade/log.ts'
import type { Message } from './messages.ts'
import type { SignedRecord } from './record.ts'

export interface Admission {
  /** The ticket that this peer presents, or undefined in an open fleet. */
  readonly own: Ticket | undefined
  /** Whether a connected peer has proved that it is a member of the fleet. */
  admits(peer: string): boolean
  /** Returns the Unix time in milliseconds at which the ticket of a connected peer has expired, if that is why it is not admitted. */
  expiryOf(peer: string): number | undefined
  /** Whether the ticket currently admits its holder. */
  isGood(ticket: Ticket): boolean
  /** Whether a record may be stored and forwarded. */
  covers(signed: SignedRecord): boolean
  /** Whether a record has a ticket of this fleet, even one that has expired or was revoked. */
  hasCovered(signed: SignedRecord): boolean
  maySend(to: string, kind: Message['kind']): boolean
  mayReceive(from: string, kind: Message['kind']): boolean
  /** Charges one entry or statement to the budget that all unadmitted peers share. Returns false if the budget is used up. */
  spend(): boolean
  onConnected(peer: string): void
  /** @param root the newest root that the sender trusts, if the message names it */
  onTicket(from: string, text: string, root?: Head): void
  /** Handles the record of a peer that asks to become a neighbour. The record contains that peer's ticket. */
  onIntroduction(from: string, record: Uint8Array): void
  /** Replaces this peer's ticket. */
  renew(text: string): void
  forget(peer: string): void
  /** Disconnects peers whose tickets are no longer valid. Returns the time of the next check. */
  tick(now: number): number
}

/** Admits every peer. It has no state, so all peers in one process can share it. */
export const OPEN_FLEET: Admission = {
  own: undefined,
  admits: () => true,
  expiryOf: () => undefined,
  isGood: () => true,
  covers: () => true,
  hasCovered: () => true,
  maySend: () => true,
  mayReceive: () => true,
  spend: () => true,
  onConnected: () => undefined,
  onTicket: () => undefined,
  onIntroduction: () => undefined,
  renew: () => undefined,
  forget: () => undefined,
  tick: () => Number.POSITIVE_INFINITY
}
