/** Says what an upgrade asks of its peer's outage and permit, and whether it is a repair (SPEC P, X5). */
import { takesRollbackTurns } from '../../../upgrade/rollback-turns.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import type { FutureSosOwner } from '../objects/future-sos.ts'
import { type Claim, needsRepair, type OutageObject } from '../outages/outage-work.ts'
import type { ServerMember } from '../servers/server-member.ts'

/** The parts of a hosted object that the decision to upgrade reads. */
export interface WaitingObject extends OutageObject, Pick<FutureSosOwner, 'host'> {
  /** This is undefined unless the object is a server or is about to become one. */
  readonly server: ServerMember | undefined
  /** Whether a later version replaces the current one. */
  readonly isReplaced: boolean
  readonly isUnstable: boolean
}

export const isReplacement = ({ entry }: LineageVersion): boolean => entry.manifest.replaces !== undefined

const isUnhealthy = ({ isUp, isUnstable }: WaitingObject): boolean => !isUp || isUnstable

/** Nothing replaces a good release, so an application that is down is repaired by the next ordinary one (L52). */
function mayRepairApplication(object: WaitingObject, target: LineageVersion): boolean {
  if (decodeVersion(target.upgrade).kind !== 'release' || !isUnhealthy(object)) return false
  return object.host.releases.standings.judge(object.state.object, target).standing !== 'faulty'
}

export function isForced(object: WaitingObject, target: LineageVersion): boolean {
  if (object.host.forced?.order?.object !== object.state.object) return false
  return isReplacement(target) || mayRepairApplication(object, target)
}

/** Whether the version replaces another on a server that does not become ready, or the operator has forced it. */
export function isRepair(object: WaitingObject, target: LineageVersion, now: number): boolean {
  const { server } = object
  if (isForced(object, target)) return true
  if (server?.recipe === undefined || !isReplacement(target)) return false
  return server.trial?.hasBeenReady === false || needsRepair(object, now)
}

/** Whether the members that the schedule lets go first cannot get the permit until this member has installed a version. */
export function isInTheWay(object: WaitingObject, target: LineageVersion): boolean {
  const { host, state, busy, isReplaced } = object
  const isRolling = decodeVersion(target.upgrade).schedule.constraints.some(({ kind }) => kind === 'rolling')
  if (state.current === null) return state.failures.length > 0 && isRolling
  const awaitsRepair = isReplaced ? isUnhealthy(object) : mayRepairApplication(object, target)
  if (isRolling && awaitsRepair) return true
  if (!host.outage.affects(object)) return false
  return busy || (host.outage.stall !== undefined && !isRestarting(object))
}

/** A server that is starting again after one exit will probably recover, so it has no reason to try a version before the canaries. */
function isRestarting({ server, service, isUnstable }: WaitingObject): boolean {
  if (server?.readiness === undefined || isUnstable) return false
  return service === 'starting' || server.unreadiness === 'starting'
}

/** The turns of a rollback stand in for a scheduling function, so `hasten` skips them as it would skip the function (S64). */
export function takesTurns({ host, state }: WaitingObject, target: LineageVersion): boolean {
  if (host.statements.hastened(target.entry.hash)) return false
  return takesRollbackTurns(host.log.schema, state.object, target)
}

/** Returns how many members may be down at once, or null if the upgrade needs no permit. @param rolling the limits in its schedule */
function findLimit(object: WaitingObject, target: LineageVersion, rolling: readonly number[]): number | null {
  if (rolling.length > 0) return object.host.isPermitNeedless ? null : Math.min(...rolling)
  if (!takesTurns(object, target)) return null
  const { self, group, statements } = object.host.context
  const isListed = statements.currentRoster(group)?.members.includes(self) === true
  return isListed && !statements.excludedAnywhere(self) ? 1 : null
}

/** Returns undefined for a first installation, which stops nothing. */
export function claimOf(object: WaitingObject, target: LineageVersion, now: number): Claim | undefined {
  const { state, host, server } = object
  if (state.current === null) return undefined
  const most = decodeVersion(target.upgrade).schedule.constraints.flatMap((one) =>
    one.kind === 'rolling' ? [one.unavailable] : []
  )
  const limit = findLimit(object, target, most)
  // A member that the undone version has taken down interrupts nothing, and the others wait for it.
  const isRollbackTurn = limit !== null && most.length === 0
  const isAffected = host.outage.affects(object)
  // After an attempt that did not commit, waiting for the old version to become ready could take forever.
  const mayTakeOver = isReplacement(target) || host.outage.record?.work === 'upgrade'
  return {
    id: `${state.object} ${target.entry.hash}`,
    kind: 'upgrade',
    objects: [object],
    limit,
    isAlwaysCounted: !isRollbackTurn && server?.recipe === undefined && !isAffected,
    isRepair: isRepair(object, target, now),
    supersedes: isAffected && mayTakeOver,
    isForced: isForced(object, target)
  }
}
