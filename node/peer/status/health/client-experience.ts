/** Says what the clients of a service experience, which an operator needs to know before the cause. */
import { formatCount } from '../../../../src/format.ts'
import { isOffAsAllowed } from '../report/absent-hosts.ts'
import { isGone } from '../report/peer-status.ts'
import type { Concern, PeerStatus, Status } from '../report/status.ts'
import { failingShare, findCase, OUTAGE_SHARE, suspectOf } from './fleet-health.ts'
import { describeGroup, describeUnreadyGroup, findUnreadyGroups, isFullyReachable } from './unready-groups.ts'

const listHosts = ({ peers }: Status, object: string): PeerStatus[] =>
  peers.filter((peer) => !isGone(peer) && !isOffAsAllowed(peer) && (peer.objects[object]?.version ?? 0) > 0)

/** A member that cannot be reached from here may still have clients, so the sentence claims nothing about it. */
export function describeOutage(status: Status): string | undefined {
  const [unready] = findUnreadyGroups(status)
  if (unready !== undefined) {
    const { object, group, members } = unready
    // A hook can be wrong, so its failure does not prove that a running server has stopped serving.
    if (members.some(({ unreadiness }) => unreadiness?.[object] === 'lapsed'))
      return describeUnreadyGroup(status, object, group)
    const where = isFullyReachable(status, group) ? '' : ' on any reachable peer'
    return `${object}${describeGroup(status, object, group)} is not serving its clients${where}`
  }
  // In a large fleet, the hosts that are not known here may serve.
  if (status.tally.by !== 'records') return undefined
  for (const { object } of status.tally.objects) {
    const hosts = listHosts(status, object)
    const reachable = hosts.filter(({ missed }) => !missed)
    if (hosts.length === 0 || !reachable.every((host) => failsClients(host, object))) continue
    if (reachable.length === 0) return `${object} is not serving its clients on any reachable peer`
    return `requests to ${object} are failing on every ${reachable.length < hosts.length ? 'reachable ' : ''}peer`
  }
  return undefined
}

/** A service that has only stopped for its upgrade has no fault. */
function failsClients(host: PeerStatus, object: string): boolean {
  const record = host.objects[object]!
  if (findCase(host, object, record) === undefined) return false
  return !record.serving || failingShare(host, object) >= OUTAGE_SHARE
}

const isHalt = ({ halts }: Status, { kind, version }: Concern): boolean =>
  kind === 'halt' || kind === 'failed' || halts.some((one) => one.version === version)

/** Whether nothing is known to keep a host from serving its clients with the code from before a halted version. */
function isSpared({ fleetProblems }: Status, host: PeerStatus, object: string, halted: number): boolean {
  const record = host.objects[object]!
  if (host.missed || !record.serving || record.version >= halted) return false
  if (findCase(host, object, record) !== undefined) return false
  return !fleetProblems
    .filter(({ affectsClients, peers }) => affectsClients && peers.includes(host.peer))
    .some(({ subject }) => (subject.object ?? object) === object && subject.version !== halted)
}

/** Returns a clause about the hosts that still serve, if the concern is a halt that has spared some. */
export function describeSparedHosts(status: Status, concern: Concern): string | undefined {
  const { object, version } = concern
  if (object === null || version === null || !isHalt(status, concern)) return undefined
  // Such a cause also hits the hosts that have had too few requests to show it.
  if (['shared', 'migration'].includes(suspectOf(status, version))) return undefined
  const hosts = listHosts(status, object)
  const spared = hosts.filter((host) => isSpared(status, host, object, version))
  if (spared.length === 0) return undefined
  const versions = new Set(spared.map(({ objects }) => objects[object]!.version))
  const code = versions.size === 1 ? `version ${[...versions][0]}` : 'earlier versions'
  const isComplete = status.tally.by === 'records'
  if (isComplete && spared.length === hosts.length) return `clients are still served by ${code}`
  const share = `${spared.length.toLocaleString('en')} of ${formatCount(hosts.length, isComplete ? 'peer' : 'known peer')}`
  return `clients are still served by ${code} on ${share}`
}
