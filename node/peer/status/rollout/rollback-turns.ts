/** Finds the members that keep a rollback from taking its turns (SPEC S64). */
import { option, type RemedyOption, step, upstart } from '../../../../src/remedy.ts'
import { isGone, listUnseenMembers } from '../report/peer-status.ts'
import type { LoggedUpgrade, PeerStatus, Status } from '../report/status.ts'

export const listRostersOf = ({ rosters }: Status, hosts: readonly PeerStatus[]): Status['rosters'] =>
  rosters.filter(({ members }) => hosts.some(({ peer }) => members.includes(peer)))

/** Returns the members of the hosts' rosters that cannot be reached. */
export function listAbsentMembers(status: Status, hosts: readonly PeerStatus[]): string[] {
  const { peers } = status
  const rosters = listRostersOf(status, hosts)
  const missed = peers.filter((one) => one.missed && !isGone(one)).map(({ peer }) => peer)
  // The queried peer is certain to have heard only of the members of its own group.
  const own = rosters.filter(({ group }) => group === peers.find(({ self }) => self)?.group)
  const listed = new Set(rosters.flatMap(({ members }) => members))
  return [...missed.filter((peer) => listed.has(peer)), ...listUnseenMembers({ peers, rosters: own })]
}

/** A command that predicts the effect of `hasten` adds that order to a status from before it. */
export const isTakingTurns = ({ takesTurns, ordered }: LoggedUpgrade): boolean =>
  takesTurns === true && !ordered.includes('hasten')

export const skipTurns = (version: number): RemedyOption =>
  option('proceed', 'to roll back without turns', step('let all peers go at once', upstart`hasten ${version}`))

/** Offers to end the turns of each rollback for which a reachable peer awaits its permit. */
export function adviseOnTurns({ log, peers }: Pick<Status, 'log' | 'peers'>): RemedyOption[] {
  const records = peers.flatMap(({ missed, objects }) => (missed ? [] : Object.values(objects)))
  const awaited = new Set(records.flatMap(({ why, target }) => (why?.kind === 'permit' ? target : [])))
  return log.filter((one) => isTakingTurns(one) && awaited.has(one.version)).map((one) => skipTurns(one.version))
}
