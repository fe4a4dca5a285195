/**
 * Decides from the status of a host's own peer whether its timer may patch it (SPEC C66). Each function returns what the timer has
 * to wait for, or undefined. The permit keeps a group safe without these rules. They keep a bad update from reaching a second host.
 */

import { findOpenWindow } from '../../../../src/schedule/weekly-window.ts'
import { appliesTo } from '../../../../src/statements/statement.ts'
import { findNewestOf } from '../remedies/version-remedies.ts'
import { isFormerMember } from '../report/absent-hosts.ts'
import {
  hasWorker,
  hostsService,
  isGone,
  isStayingReady,
  isSwitching,
  listUnseenMembers,
  nameOf,
  namesIn
} from '../report/peer-status.ts'
import type { PeerStatus, Status } from '../report/status.ts'
import { isAwayAsPlanned } from '../report/turns.ts'
import { forecast } from '../rollout/forecast.ts'
import { listHosted } from '../rollout/installations.ts'

/** How long a timer may need to start, and its peer to spread the news. It also covers a difference between the clocks. */
const START_MS = 60_000

const listPresent = (status: Status): PeerStatus[] =>
  status.peers.filter((one) => !isGone(one) && !isFormerMember(status, one))
const selfIn = ({ peers }: Status): PeerStatus => peers.find(({ self }) => self)!

/** What keeps a timer from doing anything. A host whose result cannot be seen is not known to be fine. */
export function findFleetObstacle(status: Status): string | undefined {
  const present = listPresent(status)
  const failed = present.find(({ patch }) => patch?.last?.state === 'failed')
  if (failed !== undefined) return `the patch of ${nameOf(failed)} has failed`
  if (!status.joined) return 'its peer has not joined the fleet'
  if (status.tally.by !== 'records') return 'the fleet is too large for its peer to see the result of every host'
  const unseen = listUnseenMembers(status)
  if (unseen.length > 0) return `nothing is known about ${namesIn(status, unseen)}`
  const isRebooting = (one: PeerStatus): boolean =>
    one.patch?.last?.state === 'working' && isAwayAsPlanned(one, status.at)
  const lost = present.find((one) => one.missed && !isRebooting(one))
  if (lost !== undefined) return `${nameOf(lost)} cannot be reached, so the result of its last patch is not known`
  const silent = present.find(({ patch }) => patch === undefined)
  if (silent !== undefined) return `${nameOf(silent)} has not published its patches`
  return isPaused(status) ? 'a pause is in force' : undefined
}

/**
 * Finds what makes a timer discard the updates that it has found, and search again afterwards. The operator may be about to replace
 * a faulty update, which this host would otherwise still install from its earlier download.
 */
export const findReasonToSearchLater = (status: Status): string | undefined =>
  findFleetObstacle(status) ??
  (selfIn(status).patch?.last?.state === 'working' ? 'another command is patching it' : undefined)

function isPaused(status: Status): boolean {
  const { peer, labels, objects } = selfIn(status)
  const hosted = status.log.flatMap(({ classes }) => classes.filter(({ object }) => Object.hasOwn(objects, object)))
  const classes = hosted.map(({ name }) => name)
  return status.pauses.some(({ of }) => appliesTo(of ?? {}, { peer, labels, classes }))
}

/**
 * Finds another host of the fleet that goes first. A host announces that it is `asking`, and looks again a little later. If two
 * hosts have done so at once, the one with the lower id goes on.
 */
export function findRival(status: Status, isAsking: boolean): string | undefined {
  const present = listPresent(status)
  const working = present.find(({ patch }) => patch?.last?.state === 'working')
  if (working !== undefined) return `${nameOf(working)} is being patched`
  const goesFirst = ({ peer, self, patch }: PeerStatus): boolean =>
    !self && patch?.run?.state === 'asking' && (!isAsking || peer < status.peer)
  const rival = present.find(goesFirst)
  return rival && `${nameOf(rival)} goes first`
}

/** A service that is down would be taken for a victim of the patch. This is not asked during a hand-over, which may drain a server. */
export function findServiceObstacle(status: Status): string | undefined {
  const own = selfIn(status)
  for (const member of listPresent(status).filter(
    ({ self, group }) => self || (group !== null && group === own.group)
  )) {
    const [down] = Object.entries(member.objects).find(([, { version, serving }]) => version > 0 && !serving) ?? []
    if (down !== undefined) return describeDown(member, down)
  }
  const hosted = Object.entries(own.objects).filter(([, { version, target }]) => version > 0 || target > 0)
  for (const [object] of hosted.filter(([name]) => hostsService(own, name))) {
    const newest = findNewestOf(status, object)
    if (newest === undefined) continue
    const { state, outcome } = forecast(status, newest.hash)
    if (state === 'done' || state === 'removed' || (outcome === 'aborted' && isAtRest(status, object))) continue
    return describeUnsettled(status, object, newest.version)
  }
  return undefined
}

const describeDown = (peer: PeerStatus, object: string): string => `${object} does not serve on ${nameOf(peer)}`

/** The forecast is not done either while a version that every peer has installed is down or has a fault. */
function describeUnsettled(status: Status, object: string, version: number): string {
  const hosted = listHosted(status, object)
  const isUpgrading = ({ objects: { [object]: record } }: PeerStatus): boolean =>
    record === undefined || record.version < version || isSwitching(record) || isStayingReady(record)
  if (hosted.some(isUpgrading)) return `the roll-out of version ${version} is unfinished`
  const down = hosted.find(({ objects }) => !objects[object]!.serving)
  if (down !== undefined) return describeDown(down, object)
  const crashing = hosted.find(({ objects }) => objects[object]!.crashes !== undefined)
  if (crashing !== undefined) return `${object} has crashed repeatedly on ${nameOf(crashing)}`
  const starting = hosted.find((one) => hasWorker(one, object, 'starting'))
  return starting ? `the workers of ${object} are starting on ${nameOf(starting)}` : `${object} has a problem`
}

/** A fleet may stay on the version before an aborted one for months, and still needs its patches. */
function isAtRest(status: Status, object: string): boolean {
  const records = listHosted(status, object).map(({ objects }) => objects[object])
  return records.every((one) => one !== undefined && one.version === records[0]?.version && !isSwitching(one))
}

/** Finds a member without a leader whose timer may still patch it in this window. */
export function findFollower(status: Status): string | undefined {
  const { group } = selfIn(status)
  const follower = listPresent(status).find(({ self, group: other, patch: { timer, run } = {} }) => {
    const openedAt = timer && findOpenWindow(timer, Date.parse(status.at))
    if (self || group === null || other !== group || openedAt === undefined) return false
    // A timer that has not started with its window does not catch up.
    if (run === undefined || 1000 * run.window !== openedAt) return Date.parse(status.at) < openedAt + START_MS
    return run.state === 'waiting' || run.state === 'asking'
  })
  return follower && `it has a leader, so ${nameOf(follower)} goes first`
}

/** Returns the peers that have been patched since a time, or have had nothing to do. */
export const listDone = (status: Status, sinceMs: number): string[] =>
  listPresent(status)
    .filter(({ self, patch }) => !self && 1000 * (patch?.patchedAt ?? 0) >= sinceMs)
    .map(({ peer }) => peer)
