/** The `upstart doctor` checks of a running peer, based on its status and the statuses of its neighbours (SPEC J4). */

import { once } from 'node:events'
import { connect as dial } from 'node:net'
import { findPhrase } from '../../../src/earlier-releases.ts'
import { shortPeer } from '../../../src/format.ts'
import { ROOT_WARNING_MS } from '../../../src/overlay/gossip/roots.ts'
import { TICKET_WARNING_MS } from '../../../src/trust/ticket.ts'
import { isBeyondLoopback } from '../../config/settings.ts'
import { obstacle } from '../../os/system-errors.ts'
import { isGone, nameIn, namer } from '../peer-status.ts'
import { fixForServer } from '../remedies.ts'
import type { Concern, Status } from '../status.ts'
import { type Clock, clockFindings } from './clocks.ts'
import { bad, type Finding, good, poor, problemFinding } from './finding.ts'
import { concernFinding, fleetFindings, objectFindings } from './object-checks.ts'
import { type UnreachedMember, unreachedMembers } from './reachability.ts'
import { waitFindings } from './server-checks.ts'

const DIAL_MS = 3_000
const MAX_ALARMS = 5
const MAX_FINDINGS = 5
/** Causes that several members can have in common. Their findings are merged. */
const ANNOUNCING = new Set(['no-address', 'loopback', 'shared-address'])

export interface Asked {
  own: Clock
  neighbours: readonly Clock[]
  /** The statuses of members that responded to this command although the peer cannot reach them. */
  found?: readonly Status[]
  /** The release of this program. */
  release: string
}

export async function peerFindings({ own, neighbours, found = [], release }: Asked): Promise<Finding[]> {
  const { status } = own
  const members = unreachedMembers([status, ...neighbours.map((one) => one.status), ...found])
  const findings = [
    ...(status.problems ?? []).map(problemFinding),
    ...clockFindings(own, neighbours),
    checkNeighbours(status),
    ...reportUnreachedMembers(members),
    ...checkGroups(status),
    ...(await Promise.all(status.addresses.map(checkPort))),
    checkDialable(status),
    checkReleases(status, neighbours, release),
    checkRoot(status),
    checkOwnTicket(status),
    checkConfinement(status),
    checkBundleQuota(status),
    ...waitFindings(status),
    ...objectFindings(status),
    ...reportFleetConcerns(status, members, found),
    ...reportAlarms(status)
  ].filter((finding) => finding !== null)
  const named = namer(status.peers)
  return findings.map((one) => ({ ...one, text: named(one.text), mend: one.mend && named(one.mend) }))
}

function checkNeighbours({ neighbours, peers, joined }: Status): Finding {
  const known = peers.filter((one) => !isGone(one) && !one.self).length
  const text = `connected to ${neighbours.length} of ${known} other known peers`
  if (neighbours.length > 0) return good('neighbours', text)
  if (joined === false)
    return bad('neighbours', 'it has not joined its fleet yet', 'correct --bootstrap, or start the bootstrap peers')
  if (known === 0)
    return poor(
      'neighbours',
      'it knows of no other peers',
      'unless this is the first peer, start it with --bootstrap and the address of another peer'
    )
  return bad('neighbours', text, "make sure that its host can reach the other peers' ports")
}

/**
 * Checks each peer's group against the rosters. Permits depend on the roster, so a peer in the wrong group blocks others or is
 * not counted.
 */
function checkGroups({ peers, rosters }: Status): Finding[] {
  const here = peers.filter((one) => !isGone(one) && one.group !== null)
  const wrong = here.flatMap(({ peer, group }): [text: string, mend: string][] => {
    const own = rosters.find((one) => one.group === group)
    if (own?.members.includes(peer) === true) return []
    const other = rosters.find(({ members }) => members.includes(peer))
    const name = `${shortPeer(peer)} runs in group ${group}`
    const sign = `upstart roster --group ${group}`
    if (other !== undefined) {
      const mend = `start it with --group ${other.group}. If the peer has moved, sign the roster of its new group instead: ${sign}`
      return [[`${name}, but is on the roster of ${other.group}`, mend]]
    }
    const text = own === undefined ? `group ${group} has no roster` : `${name}, but is not on its roster`
    return [[text, `start the peer with the correct --group, or sign a roster that lists the members: ${sign}`]]
  })
  if (wrong.length === 0)
    return here.length === 0 ? [] : [good('groups', 'every known member is on the roster of its group')]
  return [...new Map(wrong)].slice(0, MAX_FINDINGS).map(([text, mend]) => poor('groups', text, mend))
}

/** Checks that this host can connect to an address of the peer. */
async function checkPort(address: string): Promise<Finding> {
  const [, host, port] = /^\/(?:ip[46]|dns[46]?)\/([^/]+)\/tcp\/(\d+)/.exec(address) ?? []
  if (host === undefined)
    return poor('port', `${address} cannot be checked from this host`, 'give the peer an address with /tcp/')
  const socket = dial({ host, port: Number(port) })
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(DIAL_MS) })
    return good('port', `${host} port ${port} accepts connections`)
  } catch (error) {
    const why = (error as Error).name === 'AbortError' ? 'no response' : obstacle(error)
    const mend = 'open the port in all firewalls between the hosts, unless this host is blocked on purpose'
    return poor('port', `${host} port ${port} cannot be reached from this host: ${why}`, mend)
  } finally {
    socket.destroy()
  }
}

/** Checks that peers on other hosts can dial the examined peer. */
function checkDialable({ addresses, peers, problems }: Status): Finding | null {
  // Skip the check if the peer already reports this as a settings problem. That report also suggests an address.
  if (problems?.some(({ cause }) => findPhrase(cause, 'loopbackOnly')) === true) return null
  const isFar = peers.some((one) => !one.self && one.addresses.some(isBeyondLoopback))
  if (!isFar || addresses.some(isBeyondLoopback)) return null
  const text = addresses.length === 0 ? 'it announces no address' : 'it listens on loopback only'
  const fix =
    'restart the peer with --listen /ip4/ADDRESS/tcp/PORT, or with --announce and the address at which others can reach it'
  return bad('reach', `${text}, so peers on other hosts cannot connect to it`, fix)
}

/** Reports the members that other peers cannot reach. An unreachable member makes its group wait (SPEC J12). */
function reportUnreachedMembers(unreached: readonly UnreachedMember[]): Finding[] {
  const alike = Map.groupBy(unreached, ({ peer, cause, text }) => (ANNOUNCING.has(cause) ? text : peer))
  return [...alike.values()].slice(0, MAX_FINDINGS).map((members) => {
    const names = members.map(({ peer }) => shortPeer(peer)).join(', ')
    const [{ text, fix }] = members as [UnreachedMember]
    if (members.length === 1) return bad('members', `${names} ${text}`, fix)
    return bad('members', `each of ${members.length} members ${text}: ${names}`, fix)
  })
}

function checkReleases({ release }: Status, neighbours: readonly Clock[], own: string): Finding {
  const others = [...new Set([own, ...neighbours.map(({ status }) => status.release)])].filter((one) => one !== release)
  const text = `upstart-peer ${release}, node ${process.versions.node} here`
  if (others.length === 0) return good('release', text)
  const mend = 'different releases are compatible; install the newest release everywhere when convenient'
  return poor('release', `${text}; others have ${others.join(', ')}`, mend)
}

const msUntil = (expires: string, at: string): number => Date.parse(expires) - Date.parse(at)

function checkRoot({ root, at }: Status): Finding {
  const leftMs = msUntil(root.expires, at)
  const mend = 'sign a new root: upstart root rotate'
  if (leftMs <= 0) return bad('root', `root ${root.version} expired at ${root.expires}: new upgrades are refused`, mend)
  const text = `root ${root.version} is valid until ${root.expires}`
  return leftMs < ROOT_WARNING_MS ? poor('root', text, mend) : good('root', text)
}

function checkOwnTicket({ ticket, at, peer }: Status): Finding | null {
  if (ticket === null) return null
  const mend = `issue a new ticket: upstart admit ${peer}; the file is read again when it changes`
  if (!ticket.isGood) return bad('ticket', `ticket ${ticket.number} is no longer valid`, mend)
  const text = `ticket ${ticket.number} is valid until ${ticket.expires}`
  return msUntil(ticket.expires, at) < TICKET_WARNING_MS
    ? poor('ticket', text, 'renew it: upstart renew')
    : good('ticket', text)
}

function checkConfinement({ sandbox, unconfined }: Status): Finding {
  if (sandbox !== 'none') return good('confinement', `upgrade code is confined by ${sandbox}`)
  const { reason, fix } = unconfined ?? { reason: 'not confined', fix: 'install bubblewrap' }
  const text = `upgrade code has all the permissions of the account that the peer runs as: ${reason}`
  return poor('confinement', text, `${fix}; then restart the peer`)
}

function checkBundleQuota({ bundles: { usedBytes, quotaBytes } }: Status): Finding {
  const share = Math.round((100 * usedBytes) / quotaBytes)
  const text = `bundles use ${share} % of their quota`
  return share < 90
    ? good('bundles', text)
    : poor('bundles', text, 'raise the quota with --bundle-quota, or remove old bundles: upstart forget')
}

/** Reports the concerns that no other check covers, and the concerns that unreachable members reported directly to this command. */
function reportFleetConcerns(status: Status, members: readonly UnreachedMember[], found: readonly Status[]): Finding[] {
  const isCovered = ({ kind, peers, object }: Concern): boolean => {
    if (kind === 'peer' || kind === 'isolated') return peers.every((id) => members.some(({ peer }) => peer === id))
    const own = status.objects[object ?? '']
    return kind === 'root' || (kind === 'held' && own !== undefined && fixForServer(own) !== undefined)
  }
  const direct = found.flatMap(({ peer, peers, concerns = [] }) =>
    concerns
      .filter((one) => one.grade === 'bad' && one.peers.join() === peer)
      .map((one) => concernFinding({ ...one, text: `${nameIn({ peers }, peer)} itself reports: ${one.text}` }))
  )
  return [...fleetFindings(status, isCovered), ...direct]
}

/** Reports the newest alarm of each name. */
function reportAlarms({ alarms }: Status): Finding[] {
  const newest = new Map(alarms.map((alarm) => [alarm.name, alarm]))
  if (newest.size === 0) return [good('alarms', 'none since it started')]
  return [...newest.values()]
    .slice(-MAX_ALARMS)
    .map(({ name, text, at }) =>
      poor('alarm', `${name} at ${at}: ${text}`, 'see "upstart explain" and docs/signals.md')
    )
}
