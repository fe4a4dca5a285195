/** Warns about the tickets of members and operators that expire soon (SPEC A22). Expired tickets are reported elsewhere. */
import { formatSome, shortPeer } from '../../src/format.ts'
import { formatDuration } from '../../src/schedule/duration.ts'
import type { Found, Known } from './found-concern.ts'
import { nameIn } from './peer-status.ts'
import type { ExpiringTicket } from './status.ts'

export function findExpiringTickets(status: Known): Found[] {
  const { expiring = [] } = status
  const members = expiring.filter(({ as }) => as === 'member')
  const operators = expiring.filter(({ as }) => as === 'operator')
  const operatorFix =
    'renew your own ticket with "upstart renew", or the ticket of another operator with "upstart renew --operator TICKETFILE"; revoke any ticket that is no longer needed'
  return [
    ...describe(status, members, (peer) => nameIn(status, peer), 'sign and deliver new tickets: upstart renew'),
    ...describe(status, operators, (peer) => `operator ${shortPeer(peer)}`, operatorFix)
  ]
}

function describe(
  { at }: Known,
  tickets: readonly ExpiringTicket[],
  name: (peer: string) => string,
  fix: string
): Found[] {
  const [first] = tickets
  if (first === undefined) return []
  const peers = tickets.map(({ peer }) => peer)
  const names = formatSome(peers.map(name))
  const left = formatDuration(Date.parse(first.expires) - Date.parse(at))
  const text =
    peers.length === 1
      ? `the ticket of ${names} expires in ${left}`
      : `the tickets of ${names} expire soon, the first in ${left}`
  return [{ kind: 'ticket', grade: 'poor', text, fix, peers }]
}
