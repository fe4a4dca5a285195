/** The obstacles that lie with peers and their groups, whatever has been signed: unreachable peers, faults and rosters (SPEC C12). */

import { advise, type Remedy, upstart } from '../../../../src/remedy.ts'
import { findCase } from '../health/fleet-health.ts'
import { describeLostMajority, remedyForLostMajority } from '../health/lost-majority.ts'
import type { ProblemKind } from '../problems/kinds.ts'
import type { DescribedProblem } from '../problems/problem.ts'
import { signRoster, switchOn } from '../remedies/peer-remedies.ts'
import { areOffAsAllowed } from '../report/absent-hosts.ts'
import { isGone, nameOf, namesIn } from '../report/peer-status.ts'
import type { LostMajority, PeerStatus, Status } from '../report/status.ts'

/** The obstacles that the status does not list as problems, or lists under another kind. */
type UnlistedKind = 'begun' | 'group' | 'hold' | 'label' | 'removed' | 'replaced' | 'roster' | 'stuck' | 'unchecked'

export type ObstacleKind = ProblemKind | UnlistedKind

/** Something that keeps a signed document from taking effect, on some peers or on all. */
export interface Obstacle {
  /** A constant word for programs. If the status lists the obstacle as a problem, this is the kind of that problem. */
  kind: ObstacleKind
  text: string
  cause?: string | null
  /** The version that has failed, if the obstacle is a failure. */
  version?: number | undefined
  /** The ids of the peers that it concerns. The list is empty if it concerns the whole fleet. */
  peers: string[]
  remedy: Remedy
}

/** Describes a problem together with those that are alike, in the words of the status. */
export function describeProblem({ concerns }: Status, problem: DescribedProblem): Obstacle {
  const concern = concerns.find(({ keys }) => keys.includes(problem.key))
  const { subject } = problem
  const shown = concern ?? problem
  // A kind that only a later release knows is passed on to programs, and matches no table of this release.
  const kind = problem.kind as ProblemKind
  // On the queried peer, the text of this kind only names the server.
  const { text, cause } = (kind === 'unreversed' ? concern?.heading : undefined) ?? shown
  return { kind, version: subject.version, text, cause, peers: shown.peers, remedy: shown.remedy }
}

/** The status lists no problem for a peer that is away as planned. */
const adviseOn = (problem: DescribedProblem | undefined): Remedy =>
  problem?.remedy ?? advise('inspect', 'see the cause', upstart`status`)

/** @param consequence a clause that follows "cannot be reached" */
export function findUnreachable(status: Status, among: readonly PeerStatus[], consequence: string): Obstacle[] {
  const peers = among.filter((one) => one.missed && !isGone(one)).map(({ peer }) => peer)
  if (peers.length === 0) return []
  const text = `${namesIn(status, peers)} cannot be reached, ${consequence}`
  const problem = status.fleetProblems.find(
    ({ kind, subject }) => kind === 'unreachable' && peers.includes(subject.peer!)
  )
  const remedy = areOffAsAllowed(status, peers) ? switchOn(status, peers[0]!) : adviseOn(problem)
  return [{ kind: 'unreachable', text, peers, remedy }]
}

/** Describes an object that is down with a fault or keeps crashing. Returns undefined for any other object. */
export function findOutage(status: Status, peer: PeerStatus, object: string): Obstacle | undefined {
  const found = peer.missed ? undefined : findCase(peer, object, peer.objects[object]!)
  if (found?.symptom !== 'down' && found?.symptom !== 'crashing') return undefined
  const problem = status.fleetProblems.find(
    ({ kind, subject }) => kind === 'unhealthy' && subject.peer === peer.peer && subject.object === object
  )
  const text = `${object} of ${nameOf(peer)} ${found.reason}`
  return { kind: 'unhealthy', text, peers: [peer.peer], remedy: adviseOn(problem) }
}

export function warnOfLostMajority(status: Status, group: string, lost: LostMajority | undefined): Obstacle[] {
  const peers = status.peers
    .filter((one) => one.group === group && !isGone(one) && lost?.absent.includes(one.peer) === false)
    .map(({ peer }) => peer)
  if (lost === undefined || peers.length === 0) return []
  const remedy = remedyForLostMajority(status, group, lost)
  return [{ kind: 'roster', text: describeLostMajority(group, lost), peers, remedy }]
}

/** Finds the peers that cannot get the permit that they need, because of their group or its roster (SPEC S20). */
export function findRosterObstacles(status: Status, needing: readonly PeerStatus[]): Obstacle[] {
  return [...Map.groupBy(needing, ({ group }) => group)].flatMap(([group, members]): Obstacle[] => {
    const all = members.map(({ peer }) => peer)
    if (group === null) {
      const text = `the schedule limits upgrades per group, which blocks ${namesIn(status, all)}; these peers have no group`
      const remedy = advise('repair', 'restart them with --group')
      return status.rosters.length === 0 ? [] : [{ kind: 'group', text, peers: all, remedy }]
    }
    const found = (text: string, peers = all): Obstacle[] => [
      { kind: 'roster', text, peers, remedy: [signRoster(group, null)] }
    ]
    const roster = status.rosters.find((one) => one.group === group)
    // A peer that is alone in its fleet needs no permit.
    if (roster === undefined)
      return status.peers.filter((one) => !isGone(one)).length > 1
        ? found(`group ${group} has no roster, and so cannot give permits`)
        : []
    if (roster.lostMajority !== undefined) return warnOfLostMajority(status, group, roster.lostMajority)
    if (roster.disputed)
      return found(`group ${group} has two rosters with number ${roster.number}, and so cannot give permits`)
    const omitted = all.filter((peer) => !roster.members.includes(peer) || roster.excluded.includes(peer))
    const text = `${namesIn(status, omitted)} cannot get a permit under roster ${roster.number} of group ${group}`
    return omitted.length === 0 ? [] : found(text, omitted)
  })
}
