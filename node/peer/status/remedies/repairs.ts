/** Finds the repairs of servers that cannot get a permit, and says when it is right to force them (SPEC X5, X23). */
import type { AnnexFields } from '../../../../src/overlay/protocol/annex.ts'
import { mayRepairNextTo, type PublishedCondition, readUnreadiness } from '../../../../src/overlay/protocol/turn.ts'
import { option, type RemedyOption, step, upstart } from '../../../../src/remedy.ts'
import { isGone, isStayingReady, isSwitching, listAbsentVoters, nameOf } from '../report/peer-status.ts'
import type { PeerStatus, Status } from '../report/status.ts'
import { peerArgument } from './peer-remedies.ts'

type Fleet = Pick<Status, 'peers' | 'log' | 'rosters'>

export const forceRestart = (
  object: string,
  when = 'only if the cluster no longer serves, and can recover from a stop of all its unready members'
): RemedyOption => option('force', when, step('repair them without a permit', upstart`restart ${object} --force`))

export function forceMember(status: Pick<Status, 'peers'>, object: string, peer: string, when: string): RemedyOption {
  const command = upstart`restart ${object} --force --host ${peerArgument(status, peer)}`
  return option('force', when, step('repair only that member without a permit', command))
}

/** In a status, a server that has failed is `unready`, although its annex says so only in `unreadiness`. */
export function readConditions({
  conditions,
  unreadiness,
  probeTimeouts
}: AnnexFields): Pick<PeerStatus, 'conditions' | 'unreadiness' | 'probeTimeouts'> {
  if (unreadiness === undefined) return conditions === undefined ? {} : { conditions }
  const failed = Object.keys(unreadiness).filter((object) => unreadiness[object] === 'failed')
  return {
    conditions: { ...Object.fromEntries(failed.map((object) => [object, 'unready'])), ...conditions },
    unreadiness,
    ...(probeTimeouts && { probeTimeouts })
  }
}

export const hasFailed = (peer: PeerStatus, object: string): boolean => readUnreadiness(peer, object) === 'failed'

export const runsServer = ({ log }: Fleet, { objects }: PeerStatus, object: string): boolean =>
  log.find(({ version }) => version === objects[object]?.version)?.servers?.some((one) => one.object === object) ===
  true

export function awaitsReplacement({ log }: Fleet, { objects }: PeerStatus, object: string): boolean {
  const target = log.find(({ version }) => version === objects[object]?.target)
  if (target === undefined) return false
  if (target.replaces.length > 0) return true
  // Any release may repair an application (L52), but only one with `rolling` needs a permit for that.
  const mayRepair = target.application === 'release' && target.standing !== 'faulty'
  return mayRepair && objects[object]!.why?.kind === 'permit'
}

/**
 * Returns the members that wait for a correction on which another member does not stay ready. If `ready` asks about the whole cluster,
 * they may be the cause, and they get no permit until that member has stayed ready.
 */
export function listUncorrected(status: Fleet, stalled: PeerStatus, object: string): PeerStatus[] {
  const record = stalled.objects[object]!
  if (stalled.conditions?.[object] !== 'stalled' || !isStayingReady(record) || stalled.group === null) return []
  const members = status.peers.filter((one) => one.group === stalled.group && !isGone(one) && !one.missed)
  return members.filter(
    (one) => one.objects[object]?.target === record.version && awaitsReplacement(status, one, object)
  )
}

/** The hosts of an application need a permit only if the schedule has `rolling`, or for the turns of a rollback. */
function needsPermit({ log }: Fleet, { objects }: PeerStatus, object: string): boolean {
  const { target, why } = objects[object]!
  const { application, schedules = {} } = log.find(({ version }) => version === target)!
  if (application === undefined || why?.kind === 'permit') return true
  return Object.values(schedules).some(({ constraints }) => constraints.some(({ kind }) => kind === 'rolling'))
}

/** A service that keeps crashing, and needs the permit for its replacement, is in the position of a stalled server. */
function conditionOf(status: Fleet, peer: PeerStatus, object: string): PublishedCondition | undefined {
  const isCrashing = peer.objects[object]?.crashes !== undefined && !runsServer(status, peer, object)
  const isWaiting = isCrashing && awaitsReplacement(status, peer, object)
  return isWaiting && needsPermit(status, peer, object) ? 'stalled' : peer.conditions?.[object]
}

/** Whether a member is waiting to restart an object that has something wrong with it, or to replace its version. */
export function awaitsRepair(status: Fleet, peer: PeerStatus, object: string): boolean {
  if (peer.missed || conditionOf(status, peer, object) === undefined) return false
  const { stage, purpose, order } = peer.turn ?? {}
  // The restart for a failing `alive` hook has no order.
  const isRestart = order === undefined ? purpose === 'restart' : order.object === object
  return awaitsReplacement(status, peer, object) || (stage === 'waiting' && isRestart)
}

/** A failed outage without a permit also shows the healthy objects of its host as down, and no repair may ignore those (X21). */
function holdsHealthyObject(peer: PeerStatus): boolean {
  if (peer.turn?.hasFailed !== true) return false
  return Object.entries(peer.objects).some(([name, record]) => {
    const isExplained = peer.conditions?.[name] !== undefined || readUnreadiness(peer, name) !== undefined
    return record.version > 0 && !record.serving && !isSwitching(record) && !isExplained
  })
}

/** Returns a clause that says why a member's repair will not get the permit, or undefined if it may. */
export function findRepairObstacle(status: Fleet, member: PeerStatus, object: string): string | undefined {
  const own = conditionOf(status, member, object)
  if (member.group === null || own === undefined || own === 'stopped' || isSwitching(member.objects[object]!))
    return undefined
  const [unseen] = listAbsentVoters(status, member)
  if (unseen !== undefined) return `${nameOf({ peer: unseen })} cannot be reached`
  const isServing = member.objects[object]!.serving
  const blocksOthers = (own === 'stalled' && member.holdsPermit === true) || holdsHealthyObject(member)
  for (const other of status.peers) {
    if (other.peer === member.peer || other.group !== member.group || isGone(other)) continue
    if (other.missed && other.turn?.stage !== 'working') return `${nameOf(other)} cannot be reached`
    const goesFirst = !blocksOthers && Object.keys(other.objects).some((name) => awaitsRepair(status, other, name))
    if (holdsHealthyObject(other) && !goesFirst) return `${nameOf(other)} has not recovered`
    for (const [name, record] of Object.entries(other.objects)) {
      const condition = conditionOf(status, other, name)
      if (isSwitching(record)) continue
      // The other member's own repair comes first, unless each of the two is in the other's way.
      const holdsItUp = record.serving || (hasFailed(member, object) && !hasFailed(other, name))
      const isInItsWay = own === 'stalled' || (condition === 'stalled' && holdsItUp)
      if (!isInItsWay && awaitsRepair(status, other, name)) continue
      const keepsPermit = other.holdsPermit === true && condition === 'stalled' && !awaitsRepair(status, other, name)
      const mayRepair = mayRepairNextTo(hasFailed(member, object), readUnreadiness(other, name))
      if (!isServing && !keepsPermit && mayRepair) continue
      if (condition === 'stalled') return `${nameOf(other)} has not recovered`
      if (condition === 'stopped') return `${name} of ${nameOf(other)} has no process`
      if (condition === 'unready') return `${nameOf(other)} ${hasFailed(other, name) ? 'has failed' : 'is not ready'}`
    }
  }
  return undefined
}
