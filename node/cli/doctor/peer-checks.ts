/**
 * The findings of `upstart doctor` about a running peer. They are the problems in its status, and the results of probes:
 * the clocks, ports and statuses of the peer and of its neighbours. A few more lines describe the installation.
 */

import { shortPeer } from '../../../src/format.ts'
import { formatCommand, type RemedyStep, upstart } from '../../../src/remedy.ts'
import { hostAndPort } from '../../peer/network/dial-failure.ts'
import { signRoster } from '../../peer/status/remedies/peer-remedies.ts'
import { isOffAsAllowed } from '../../peer/status/report/absent-hosts.ts'
import { isGone, nameIn, namer } from '../../peer/status/report/peer-status.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { backupFinding } from './backups.ts'
import { type Clock, clockFindings } from './clocks.ts'
import { bad, concerning, distinct, type Finding, good, poor } from './finding.ts'
import { tryConnection } from './listener-checks.ts'
import { concernFinding, reportFindings } from './object-checks.ts'
import { type UnreachedMember, unreachedMembers } from './reachability.ts'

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
  const { lastBackupAt } = status.peers.find(({ self }) => self) ?? {}
  // A probe takes the place of a problem only if it has found out more than the status, so the remedies are otherwise the same.
  const advised = listAdvised(status)
  const findings = distinct([
    ...checkNeighbours(status, advised),
    ...reportUnreachedMembers(members.filter(({ peer, isRunning }) => isRunning || !advised.has(peer))),
    ...reportFindings(status),
    ...found.flatMap(reportOwnProblems),
    ...clockFindings(own, neighbours),
    ...(await Promise.all(status.addresses.map(checkPort))),
    ...describeOmittedAddresses(status),
    ...checkRosters(status),
    checkReleases(status, neighbours, release),
    ...describeValidity(status),
    checkConfinement(status),
    describeBundles(status),
    backupFinding(status.peer, lastBackupAt == null ? undefined : Date.parse(lastBackupAt), Date.parse(status.at)),
    describeAlarms(status)
  ])
  const named = namer(status.peers)
  return findings.map((one) => ({ ...one, text: named(one.text) }))
}

/** Returns the unreachable peers for which the status has a remedy other than running this command. */
function listAdvised({ concerns, fleetProblems }: Status): Set<string> {
  const isDoctor = ({ command }: RemedyStep): boolean =>
    command != null && formatCommand(command) === formatCommand(upstart`doctor`)
  const keys = new Set(concerns.filter((one) => !one.remedy[0]?.steps.some(isDoctor)).flatMap((one) => one.keys))
  const problems = fleetProblems.filter(({ kind }) => kind === 'unreachable' || kind === 'alone')
  return new Set(problems.filter(({ key }) => keys.has(key)).flatMap(({ peers }) => peers))
}

function checkNeighbours({ neighbours, peers, joined }: Status, advised: ReadonlySet<string>): Finding[] {
  const known = peers.filter((one) => !isGone(one) && !one.self).length
  const text = `connected to ${neighbours.length} of ${known} other known peers`
  if (neighbours.length > 0) return [good('neighbours', text)]
  if (advised.size > 0) return []
  if (!joined)
    return [bad('neighbours', 'it has not joined its fleet yet', 'correct --bootstrap, or start the bootstrap peers')]
  if (known > 0 && peers.filter(isOffAsAllowed).length === known)
    return [good('neighbours', 'all other known peers are offline, as may-be-off allows')]
  if (known > 0) return [bad('neighbours', text, "make sure that its host can reach the other peers' ports")]
  const fix = 'unless this is the first peer, start it with --bootstrap and the address of another peer'
  return [poor('neighbours', 'it knows of no other peers', fix)]
}

/** A peer reports a group without a roster only once the fleet has a roster, because until then the fleet is still being set up. */
function checkRosters({ peers, rosters }: Status): Finding[] {
  const groups = new Set(peers.flatMap((one) => (isGone(one) ? [] : (one.group ?? []))))
  return [...(rosters.length === 0 ? groups : [])]
    .slice(0, MAX_FINDINGS)
    .map((group) =>
      poor('groups', `group ${group} has no roster`, [signRoster(group, null, 'sign a roster that lists the members')])
    )
}

/** Checks that this host can connect to an address of the peer. */
async function checkPort(address: string): Promise<Finding> {
  const [, host, port] = /^\/(?:ip[46]|dns[46]?)\/([^/]+)\/tcp\/(\d+)/.exec(address) ?? []
  if (host === undefined)
    return poor('port', `${address} cannot be checked from this host`, 'give the peer an address with /tcp/')
  const why = await tryConnection(host, Number(port))
  if (why === undefined) return good('port', `${host} port ${port} accepts connections`)
  const mend = 'open the port in all firewalls between the hosts, unless this host is blocked on purpose'
  return poor('port', `${host} port ${port} cannot be reached from this host: ${why}`, mend)
}

/** This is no problem by itself, because the peer announces the addresses that its connections use. */
function describeOmittedAddresses({ addresses, omittedAddresses }: Status): Finding[] {
  if (omittedAddresses.length === 0) return []
  const omitted = omittedAddresses.map(hostAndPort).join(', ')
  const text = `the peer can announce only ${addresses.length} addresses, and leaves out ${omitted}; if other hosts need one of these, pass it with --announce`
  return [good('addresses', text)]
}

/** Reports the members that other peers cannot reach. An unreachable member makes its group wait (SPEC J12). */
function reportUnreachedMembers(unreached: readonly UnreachedMember[]): Finding[] {
  const alike = Map.groupBy(unreached, ({ peer, cause, text }) => (ANNOUNCING.has(cause) ? text : peer))
  return [...alike.values()].slice(0, MAX_FINDINGS).map((members) => {
    const names = members.map(({ peer }) => shortPeer(peer)).join(', ')
    const [{ text, remedy }] = members as [UnreachedMember]
    const all = members.length === 1 ? `${names} ${text}` : `each of ${members.length} members ${text}: ${names}`
    return concerning(
      bad('members', all, remedy),
      ...members.map(({ peer }) => ({ kind: 'unreachable', subject: { peer } }))
    )
  })
}

function checkReleases({ release }: Status, neighbours: readonly Clock[], own: string): Finding {
  const others = [...new Set([own, ...neighbours.map(({ status }) => status.release)])].filter((one) => one !== release)
  const text = `upstart-peer ${release}, node ${process.versions.node} here`
  if (others.length === 0) return good('release', text)
  const mend = 'install the newest release everywhere, because only two consecutive releases work together'
  return poor('release', `${text}; others have ${others.join(', ')}`, mend)
}

/** If the root or the ticket is invalid or expires soon, that problem takes the place of its line. */
function describeValidity({ root, ticket, peer }: Status): Finding[] {
  const ofRoot = good('root', `root ${root.version} is valid until ${root.expires}`)
  const ofTicket =
    ticket?.isGood === true ? [good('ticket', `ticket ${ticket.number} is valid until ${ticket.expires}`)] : []
  return [
    concerning(ofRoot, { kind: 'root-expiry', subject: {} }),
    ...ofTicket.map((one) => concerning(one, { kind: 'member-ticket', subject: { peer } }))
  ]
}

function checkConfinement({ sandbox, unconfined }: Status): Finding {
  if (sandbox !== 'none') return good('confinement', `upgrade code is confined by ${sandbox}`)
  const { reason, fix } = unconfined ?? { reason: 'not confined', fix: 'install bubblewrap' }
  const text = `upgrade code has all the permissions of the account that the peer runs as: ${reason}`
  return poor('confinement', text, `${fix}; then restart the peer`)
}

function describeBundles({ peer, bundles: { usedBytes, quotaBytes } }: Status): Finding {
  const text = `bundles use ${Math.round((100 * usedBytes) / quotaBytes)} % of their quota`
  return concerning(good('bundles', text), { kind: 'bundles', subject: { peer } })
}

/** Reports the serious problems that a member has told this command about, although the examined peer cannot reach that member. */
function reportOwnProblems(member: Status): Finding[] {
  const { peer, concerns } = member
  return concerns
    .filter((one) => one.grade === 'bad' && one.peers.join() === peer)
    .map((one) => concernFinding({ ...one, text: `${nameIn(member, peer)} itself reports: ${one.text}` }, 'fleet'))
}

/** An alarm is a past event. If it still needs an operator, it is also among the problems. */
function describeAlarms({ alarms }: Status): Finding {
  const names = [...new Set(alarms.map(({ name }) => name))].join(', ')
  return good(
    'alarms',
    names === ''
      ? 'none since it started'
      : `since it started: ${names}; "${formatCommand(upstart`status --verbose`)}" shows them`
  )
}
