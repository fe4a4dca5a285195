/** Describes the newest roster of each group for the status, with the former members that still hold up the group (SPEC P10, P12). */
import type { Peer } from '../../src/overlay/peer.ts'
import { hasLeft } from '../../src/overlay/protocol/record.ts'
import type { RosterStatus } from './status.ts'

export function listRosters(peer: Peer): RosterStatus[] {
  const groups = new Set<string>()
  for (const { body } of peer.statements.all()) if (body.what === 'roster') groups.add(body.group)
  const records = peer.records()
  // A peer is certain to keep the records of only its own group.
  const own = records.find((one) => one.peer === peer.id)?.group
  return [...groups].sort().map((group) => {
    const number = peer.statements.newestRoster(group)
    const { members = [], disputed = false } = peer.statements.roster(group, number) ?? {}
    const excluded = members.filter((member) => peer.statements.excluded(group, member, number))
    const awaited = group === own ? listAwaited(peer, group, number) : []
    return { group, number, members: [...members], disputed, excluded, ...(awaited.length > 0 && { awaited }) }
  })
}

/** Returns the number of the last roster that lists each present or former member. */
function findLastRosters({ statements }: Peer, group: string): Map<string, number> {
  const last = new Map<string, number>()
  for (const { body } of statements.all()) {
    if (body.what !== 'roster' || body.group !== group) continue
    for (const member of body.members) last.set(member, Math.max(last.get(member) ?? 0, body.number))
  }
  return last
}

/**
 * A roster that drops a member does not exclude it. The other members keep their grants to it, and a member that has restarted
 * adopts no new roster without its report. The ids come from signed rosters, because they end up in an operator's command.
 */
function listAwaited(peer: Peer, group: string, newest: number): string[] {
  const { statements, view, neighbours } = peer
  const lastRosters = [...findLastRosters(peer, group)]
  const permits = lastRosters.flatMap(([member, last]) => {
    const permit = view.get(member)?.permit
    const isPresent = last === newest && (member === peer.id || neighbours.isConnected(member))
    return isPresent && permit?.group === group ? [permit] : []
  })
  return lastRosters.flatMap(([member, last]) => {
    if (last === newest || statements.excluded(group, member, last) || neighbours.isConnected(member)) return []
    const record = view.get(member)
    // A peer that still belongs to the fleet is missed like any other peer.
    if (record !== undefined && (hasLeft(record) || !peer.isGone(record))) return []
    const hasGrant = permits.some(({ grants }) => grants.some(({ holder }) => holder === member))
    const owesReport =
      statements.leaveOrders(member).length === 0 &&
      permits.some(({ adopted }) => adopted < newest) &&
      permits.every(({ active }) => active <= last)
    return hasGrant || owesReport ? [member] : []
  })
}
