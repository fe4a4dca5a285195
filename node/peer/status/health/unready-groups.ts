/**
 * Finds the services of which no member is ready. A planned stop may excuse each of those members, so that none of them has a
 * fault, but it never makes an outage look healthy (SPEC X4).
 */
import { shortened } from '../../../../src/waiting-times.ts'
import { hostsService, isCatchingUp, isDown, isGone, isStayingReady, isSwitching } from '../report/peer-status.ts'
import type { PeerStatus, Status } from '../report/status.ts'

/** The peer holds the calls of a class or a program during a short stop, and an election takes less time too. */
const LASTING_MS = 45_000

export interface UnreadyGroup {
  object: string
  /** This is null for the peers that belong to no group. */
  group: string | null
  /** The members that can be reached. */
  members: PeerStatus[]
  isLasting: boolean
}

/** The members of a group keep connections to each other. Without one, a record may be old although its peer is not missed yet. */
function isReachable(peers: readonly PeerStatus[], { missed, connected, group }: PeerStatus): boolean {
  return !missed && (connected || group === null || !peers.some((one) => one.self && one.group === group))
}

/** Returns the reachable members of each service in each group. */
function listGroups(status: Pick<Status, 'peers'>): Omit<UnreadyGroup, 'isLasting'>[] {
  const present = status.peers.filter((peer) => !isGone(peer) && isReachable(status.peers, peer))
  return [...Map.groupBy(present, ({ group }) => group)].flatMap(([group, peers]) =>
    [...new Set(peers.flatMap(({ objects }) => Object.keys(objects)))].flatMap((object) => {
      const members = peers.filter(({ objects }) => (objects[object]?.version ?? 0) > 0)
      return members.length === 0 ? [] : [{ object, group, members }]
    })
  )
}

const isServer = ({ log }: Pick<Status, 'log'>, object: string): boolean =>
  log.some(({ servers }) => servers.some((one) => one.object === object))

const isInStop = ({ turn }: PeerStatus): boolean => turn !== undefined && turn.stage !== 'waiting'

export function findUnreadyGroups(status: Pick<Status, 'peers' | 'log' | 'at'>): UnreadyGroup[] {
  return listGroups(status).flatMap(({ object, group, members }) => {
    const records = members.map(({ objects }) => objects[object]!)
    if (records.some(({ serving }) => serving)) return []
    const sinceMs = 1000 * Math.max(...records.map(({ since = 0 }) => since))
    const isLasting = Date.parse(status.at) - sinceMs >= shortened(LASTING_MS)
    const isReported = isLasting || isServer(status, object) || members.every(isInStop)
    return isReported ? [{ object, group, members, isLasting }] : []
  })
}

/** A drained server may pass its `ready` hook, so a member in a planned stop does not show that clients are served. */
export function describeDrainedGroup(status: Pick<Status, 'peers' | 'log'>): string | undefined {
  const found = listGroups(status).find(({ object, members }) => {
    const ready = members.filter(({ objects }) => objects[object]!.serving)
    return isServer(status, object) && ready.length < members.length && ready.every(isInStop)
  })
  return found && `${describeUnreadyGroup(status, found.object, found.group)} outside of a planned stop`
}

/**
 * Returns the member whose stop or start may be why a merely unready server is blamed. A `ready` hook that asks about the whole
 * cluster fails on the leader during every planned stop, so such a lapse is no evidence against a version.
 */
export function findStoppedMember(
  { peers, log }: Pick<Status, 'peers' | 'log'>,
  member: PeerStatus,
  object: string
): PeerStatus | undefined {
  if (member.unreadiness?.[object] !== 'lapsed' || member.group === null || member.missed) return undefined
  const own = member.objects[object]
  if (own === undefined || !isDown(own) || own.crashes !== undefined) return undefined
  // A rollback or a restart may be the repair of a lapse that had begun before it.
  if (log.some(({ version, aborted }) => version === own.version && aborted)) return undefined
  return peers.find((other) => {
    const { turn, group, conditions, unreadiness, holdsPermit, missed } = other
    const record = other.objects[object]
    if (other === member || group !== member.group || isGone(other) || record === undefined) return false
    if (conditions?.[object] === 'stalled') return false
    // Only a turn that has begun has a basis.
    if (turn?.basis !== undefined) return turn.since <= (own.since ?? 0) && (!missed || turn.stage === 'working')
    if (missed) return false
    const isUpgrading = isStayingReady(record) || (!record.serving && (isSwitching(record) || isCatchingUp(record)))
    return unreadiness?.[object] === 'starting' || (holdsPermit === true && isUpgrading)
  })
}

/** Clients that have moved to a new version too early are refused, although every member is ready. */
export function describeUnservedClients({ peers, log }: Pick<Status, 'peers' | 'log'>): string | undefined {
  const present = peers.filter((peer) => !isGone(peer) && !peer.missed)
  const unserved = present
    .flatMap(({ listeners = [] }) => listeners)
    .find(({ class: className, version, inUse }) => {
      const classes = log.flatMap((upgrade) => upgrade.classes)
      const object = classes.find(({ name }) => name === className)?.object ?? className
      const highest = Math.max(0, ...present.map(({ objects }) => objects[object]?.highest ?? 0))
      return inUse && highest > 0 && highest < version
    })
  return unserved && `no peer serves the clients of ${unserved.class} ${unserved.version} yet`
}

export const isFullyReachable = ({ peers }: Pick<Status, 'peers'>, group: string | null): boolean =>
  peers.every((peer) => isGone(peer) || peer.group !== group || isReachable(peers, peer))

/** Returns the words that follow the name of a service. There are none if it runs in only one group. */
export function describeGroup({ peers }: Pick<Status, 'peers'>, object: string, group: string | null): string {
  if (peers.every((peer) => isGone(peer) || peer.group === group || !hostsService(peer, object))) return ''
  return group === null ? ' outside of the groups' : ` in group ${group}`
}

export function describeUnreadyGroup(status: Pick<Status, 'peers'>, object: string, group: string | null): string {
  const member = isFullyReachable(status, group) ? 'member' : 'reachable member'
  return `no ${member} of ${object}${describeGroup(status, object, group)} is ready`
}
