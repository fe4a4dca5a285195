/** Warns about the tickets of members and operators that expire soon (SPEC A22). Expired tickets are reported elsewhere. */
import { shortPeer } from '../../src/format.ts'
import { formatDuration } from '../../src/schedule/duration.ts'
import { TICKET_WARNING_MS } from '../../src/trust/ticket.ts'
import { nameOf } from './peer-status.ts'
import type { Concern, ExpiringTicket, Status } from './status.ts'

const MAX_NAMED = 3

type Known = Pick<Status, 'expiring' | 'ticket' | 'at' | 'peer' | 'peers'>
type TicketConcern = Omit<Concern, 'object' | 'version'>

export function findExpiringTickets(status: Known): TicketConcern[] {
  const expiring = status.expiring ?? findOwn(status)
  const nameOfMember = (peer: string): string => nameOf(status.peers.find((one) => one.peer === peer) ?? { peer })
  const members = expiring.filter(({ as }) => as === 'member')
  const operators = expiring.filter(({ as }) => as === 'operator')
  const operatorFix =
    'renew your own ticket with "upstart renew", or the ticket of another operator with "upstart renew --operator TICKETFILE"; revoke any ticket that is no longer needed'
  return [
    ...describe(status, members, nameOfMember, 'sign and deliver new tickets: upstart renew'),
    ...describe(status, operators, (peer) => `operator ${shortPeer(peer)}`, operatorFix)
  ]
}

/** The fallback for a status from an earlier release, which includes only the peer's own ticket. */
function findOwn({ ticket, at, peer }: Known): ExpiringTicket[] {
  if (ticket?.isGood !== true) return []
  const leftMs = Date.parse(ticket.expires) - Date.parse(at)
  return leftMs > 0 && leftMs < TICKET_WARNING_MS ? [{ peer, as: 'member', expires: ticket.expires }] : []
}

function describe(
  { at }: Known,
  tickets: readonly ExpiringTicket[],
  name: (peer: string) => string,
  fix: string
): TicketConcern[] {
  const [first] = tickets
  if (first === undefined) return []
  const peers = tickets.map(({ peer }) => peer)
  const more = peers.length > MAX_NAMED ? ` and ${peers.length - MAX_NAMED} more` : ''
  const names = `${peers.slice(0, MAX_NAMED).map(name).join(', ')}${more}`
  const left = formatDuration(Date.parse(first.expires) - Date.parse(at))
  const text =
    peers.length === 1
      ? `the ticket of ${names} expires in ${left}`
      : `the tickets of ${names} expire soon, the first in ${left}`
  return [{ kind: 'ticket', grade: 'poor', text, cause: null, fix, peers }]
}
