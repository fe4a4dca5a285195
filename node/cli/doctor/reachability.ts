/**
 * Finds the members that some peer cannot reach, and explains why (SPEC J12). This needs the statuses of several peers, because
 * one peer cannot tell whether a member is down or is reachable only by others.
 */

import { peersInReason } from '../../../src/format.ts'
import { advise, option, step, upstart } from '../../../src/remedy.ts'
import { isBeyondLoopback } from '../../peer/network/address-strings.ts'
import { hostAndPort } from '../../peer/network/dial-failure.ts'
import { hostOf, listAwaited, onItsHost, removePeer, reviveStep } from '../../peer/status/remedies/peer-remedies.ts'
import type { Unreachable } from '../../peer/status/remedies/remedies.ts'
import { areOffAsAllowed } from '../../peer/status/report/absent-hosts.ts'
import { isGone } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status, Unreached } from '../../peer/status/report/status.ts'
import { isAwayAsPlanned } from '../../peer/status/report/turns.ts'

export interface UnreachedMember extends Unreachable {
  /** Findings for members with the same cause can be merged. */
  cause: 'no-address' | 'loopback' | 'shared-address' | 'never-seen' | Unreached['cause']
  /** Whether the member or a peer that is connected to it has responded. */
  isRunning: boolean
}

type Explanation = Pick<UnreachedMember, 'cause' | 'text' | 'remedy'>

const LISTEN = '--listen /ip4/ADDRESS/tcp/PORT'

/** @param statuses the statuses of all peers that responded, starting with the examined peer */
export function unreachedMembers(statuses: readonly Status[]): UnreachedMember[] {
  const known = new Map<string, PeerStatus>()
  for (const one of statuses.flatMap(({ peers }) => peers))
    if (!known.has(one.peer) || one.connected) known.set(one.peer, one)
  const found = [...known.values()].flatMap((member): UnreachedMember[] => {
    const { peer } = member
    const missedBy = missing(statuses, peer)
    if (missedBy.length === 0 || isGone(member) || isAwayAsPlanned(member, statuses[0]!.at)) return []
    const isReached = statuses.some((status) => reaches(status, peer))
    if (!isReached && statuses.some((status) => areOffAsAllowed(status, [peer]))) return []
    const failure = findDialFailure(statuses, missedBy, peer)
    const explained = isReached
      ? explainReached(member, [...known.values()], missedBy, failure)
      : explainDown(member, failure, statuses[0]!, hasEnoughWitnesses(statuses, known.size))
    return [{ peer, isRunning: isReached, ...explained }]
  })
  return [...found, ...neverSeen(statuses, known)]
}

/** Returns the queried peers that cannot reach a member. */
function missing(statuses: readonly Status[], member: string): string[] {
  const missers = statuses.filter(({ peer, peers }) => {
    const seen = peers.find((one) => one.peer === member)
    if (seen === undefined || peer === member || seen.connected) return false
    // Members of one group should always be connected. A member without an address is not even dialled.
    const isInOwnGroup = seen.group !== null && seen.group === peers.find((one) => one.self)?.group
    return seen.missed || (isInOwnGroup && !seen.left && (seen.addresses.length === 0 || seen.unreached != null))
  })
  return [...new Set(missers.map(({ peer }) => peer))]
}

/** Returns true if a status proves that the member is running: it is the member's own status, or it shows a connection to the member. */
const reaches = ({ peer, peers }: Status, member: string): boolean =>
  peer === member || peers.some((one) => one.peer === member && one.connected)

function findDialFailure(
  statuses: readonly Status[],
  missedBy: readonly string[],
  member: string
): Unreached | undefined {
  const reported = statuses
    .filter(({ peer }) => missedBy.includes(peer))
    .map(({ peers }) => peers.find(({ peer }) => peer === member)?.unreached)
  return reported.find((one) => one != null) ?? undefined
}

/** Returns true if enough peers responded to conclude that a member is down. A single peer might itself be cut off. */
function hasEnoughWitnesses(statuses: readonly Status[], known: number): boolean {
  return known <= 2 || statuses.filter(({ neighbours }) => neighbours.length > 0).length > 1
}

/** Explains why a running member is unreachable. Since the member is running, the fault must be in its addresses or in the network. */
function explainReached(
  { peer, addresses }: PeerStatus,
  others: readonly PeerStatus[],
  missedBy: readonly string[],
  failure: Unreached | undefined
): Explanation {
  if (addresses.length === 0) {
    const remedy = onItsHost(
      `restart the peer with ${LISTEN}, or with --announce and the address at which others can reach it`
    )
    return { cause: 'no-address', text: 'announces no address that others can dial', remedy }
  }
  const places = addresses.map(hostAndPort)
  if (!addresses.some(isBeyondLoopback)) {
    const remedy = onItsHost(`restart the peer with ${LISTEN}, using an address that other hosts can reach`)
    return { cause: 'loopback', text: `announces ${places[0]!.split(' ')[0]}, which other hosts cannot reach`, remedy }
  }
  const isShared = (place: string): boolean =>
    others.some((one) => one.peer !== peer && !isGone(one) && one.addresses.map(hostAndPort).includes(place))
  const shared = places.find((place, at) => isBeyondLoopback(addresses[at]!) && isShared(place))
  if (shared !== undefined) {
    const remedy = onItsHost(
      'restart the peer with --announce and the external address and port at which others can reach it'
    )
    return { cause: 'shared-address', text: `announces ${shared}, as other members do`, remedy }
  }
  const cause = failure?.cause ?? 'other'
  if (cause === 'silent')
    return {
      cause,
      text: `does not receive packets sent to ${places.join(', ')}: they are dropped`,
      remedy: advise('repair', 'open that port in all firewalls between the hosts')
    }
  const text = `cannot be reached${failure === undefined ? ` by ${peersInReason(...missedBy)}` : `: ${failure.text}`}`
  return {
    cause,
    text,
    remedy: advise(
      'repair',
      'correct its --listen or --announce, the routes to it, or the forwarded port, because it is running'
    )
  }
}

function explainDown(
  { peer }: PeerStatus,
  failure: Unreached | undefined,
  status: Status,
  isCertain: boolean
): Explanation {
  const cause = failure?.cause ?? 'other'
  const text = `cannot be reached: ${failure?.text ?? 'none of the queried peers is connected to it'}`
  const gone = removePeer(status, peer, 'if it will not return')
  if (cause === 'other-peer')
    return {
      cause,
      text,
      remedy: [
        ...advise('inspect', 'check whether its host was reinstalled, in which case the new peer replaces it'),
        gone
      ]
    }
  const others = option(
    'inspect',
    'to see whether others can reach it',
    step('ask another peer', upstart`explain ${peer.slice(-8)} --peer ADDRESS`)
  )
  return {
    cause,
    text,
    remedy: [option('repair', null, reviveStep(cause, hostOf(status, peer))), isCertain ? gone : others]
  }
}

/** Returns the roster members that hold up a permit although no peer has their record. A peer keeps the records of its own group. */
function neverSeen(statuses: readonly Status[], known: ReadonlyMap<string, PeerStatus>): UnreachedMember[] {
  const awaited = statuses.flatMap(({ peers, rosters }) => {
    const group = peers.find(({ self }) => self)?.group
    const unseen = rosters.find((one) => one.group === group)?.members.filter((member) => !known.has(member)) ?? []
    const members = peers.filter((one) => one.group === group)
    return members.flatMap(listAwaited).filter((peer) => unseen.includes(peer))
  })
  return [...new Set(awaited)].map((peer) => ({
    peer,
    cause: 'never-seen',
    isRunning: false,
    text: 'is on the roster, but has never been seen',
    remedy: [...advise('repair', 'start it'), removePeer(statuses[0]!, peer, 'if it will not return')]
  }))
}
