/** Describes the newest roster of each group for the status, with the former members that still hold up the group (SPEC P10, P12). */
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { hasLeft } from '../../../../src/overlay/protocol/record.ts'
import { findLostMajority } from '../health/lost-majority.ts'
import type { LostMajority, RosterStatus } from './status.ts'

export function listRosters(peer: PeerQueries): RosterStatus[] {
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
    const active = findActive(peer, group, members, group === own) || number
    const lostMajority = findBlockingRoster(peer, group, active, group === own)
    const obstacles = { ...(awaited.length > 0 && { awaited }), ...(lostMajority && { lostMajority }) }
    return { group, number, members: [...members], disputed, excluded, ...obstacles }
  })
}

/**
 * Returns the newest roster under which a member gives grants, or 0 if no record tells. The records of another group may be old,
 * so they count only if they show a roster that is waiting to take effect.
 */
function findActive({ view }: PeerQueries, group: string, members: readonly string[], isOwn: boolean): number {
  const permits = members.flatMap((member) => view.get(member)?.permit ?? []).filter((one) => one.group === group)
  const active = Math.max(0, ...permits.map((one) => one.active))
  return isOwn || permits.some(({ adopted }) => adopted > active) ? active : 0
}

/** Each roster takes effect only with a majority of the one before it, so all rosters from the active one on count. */
function findBlockingRoster(
  peer: PeerQueries,
  group: string,
  active: number,
  isOwn: boolean
): LostMajority | undefined {
  const { statements, view, neighbours } = peer
  for (let number = active; number <= statements.newestRoster(group); number++) {
    const roster = statements.roster(group, number)
    // The roster after a disputed one needs no majority (P14).
    if (roster === undefined || roster.disputed) continue
    const isAbsent = (member: string): boolean => {
      const permit = view.get(member)?.permit
      const hasAdoptedNext = permit?.group === group && permit.adopted > number && permit.active >= number
      const isBack = member === peer.id || neighbours.isConnected(member) || hasAdoptedNext
      // Nobody may miss a member that a later roster has dropped, although that roster cannot take effect without it.
      const isDropped = isOwn && statements.currentRoster(group)?.members.includes(member) === false
      return (statements.excluded(group, member, number) || isDropped) && !isBack
    }
    const lost = findLostMajority(number, roster.members, roster.members.filter(isAbsent))
    if (lost !== undefined) return lost
  }
  return undefined
}

/** Returns the number of the last roster that lists each present or former member. */
function findLastRosters({ statements }: PeerQueries, group: string): Map<string, number> {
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
function listAwaited(peer: PeerQueries, group: string, newest: number): string[] {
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
