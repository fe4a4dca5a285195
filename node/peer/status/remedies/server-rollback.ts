/**
 * Determines whether a version may still be rolled back. A server's `undo` and `finish` rules can forbid that, and so can the
 * rehearsal of a release. The result reflects one peer's view, which may be stale, so each member of a server repeats the check
 * before it stops.
 */

import type { RehearsalResult } from '../../../../src/upgrade/peer-rehearsal.ts'
import { firstTakenBack, hasBegunRun } from '../applications/served-releases.ts'
import { isGone } from '../report/peer-status.ts'
import type { LoggedUpgrade, PeerStatus, Status } from '../report/status.ts'
import { findSuccessor } from '../rollout/upgrade-end.ts'

type Known = Pick<Status, 'log' | 'peers'>

/** Returns the peers that have the object installed and are still part of the fleet. */
export const findMembers = ({ peers }: Pick<Status, 'peers'>, object: string): PeerStatus[] =>
  peers.filter((one) => !isGone(one) && (one.objects[object]?.version ?? 0) > 0)

/** Whether a member has been told to finish the version that it runs, and cannot leave that version until its hook has succeeded. */
export function isFinishing({ log, peers }: Known, peer: string | undefined, object: string): boolean {
  const member = peers.find((one) => one.peer === peer)
  const { version, step } = member?.finish?.[object] ?? {}
  if (step !== 'agreed' || version !== member!.objects[object]?.version) return false
  return findSuccessor({ log }, log.find((one) => one.version === version)?.hash ?? '') === undefined
}

/** Whether a version of a server still needs `upstart finish` (SPEC X9). The first version needs none, nor does a replaced one. */
export const needsFinish = ({ log }: Pick<Status, 'log'>, upgrade: LoggedUpgrade, object: string): boolean =>
  upgrade.servers.some((one) => one.object === object && one.finish) &&
  !upgrade.ordered.includes('finish') &&
  log.some(({ version, classes }) => version < upgrade.version && classes.some((one) => one.object === object)) &&
  findSuccessor({ log }, upgrade.hash) === undefined

/** Returns an upgrade and the upgrades that it replaced. Rolling it back restores the code from before all of them. */
const listUndone = ({ log }: Known, upgrade: LoggedUpgrade): LoggedUpgrade[] =>
  log.filter(({ hash }) => hash === upgrade.hash || upgrade.replaces.includes(hash))

/** Whether a version is the rollback of a server. */
const isDowngrade = ({ servers }: LoggedUpgrade): boolean => servers.some((one) => one.downgradeTo !== null)

/** For each server that can be rolled back only while its cluster runs mixed versions, returns the groups that have fully upgraded. */
function findCompleteGroups(status: Known, upgrade: LoggedUpgrade) {
  return listUndone(status, upgrade).flatMap(({ version, servers }) =>
    servers
      .filter(({ undo, downgradeTo }) => undo === 'while-mixed' && downgradeTo === null)
      .map(({ object }) => {
        const groups = [...Map.groupBy(findMembers(status, object), ({ group }) => group)]
        const complete = groups.filter(([, members]) => members.every((one) => one.objects[object]!.version >= version))
        return { version, object, groups: complete.map(([group]) => group), isAll: complete.length === groups.length }
      })
      .filter(({ groups }) => groups.length > 0)
  )
}

/** A result that 0.5.0 has stored lacks `isReversible`, but a rehearsal that has left nothing out includes the rollback. */
export function showsReversible({ isReversible, isIrreversible, scope, totals }: RehearsalResult): boolean {
  const isComplete = scope === 'all' && totals?.notCompared === 0
  return isReversible ?? (isComplete && isIrreversible !== true)
}

/** Lists the findings that the record of a release hands on. */
export const listRecordedIrreversible = ({
  earlierIrreversible = [],
  irreversible
}: Pick<LoggedUpgrade, 'irreversible' | 'earlierIrreversible'> = {}): number[] =>
  earlierIrreversible.concat(irreversible ?? [])

/**
 * Lists the versions on whose data or schema older code has failed in a rehearsal, if a member or the shared database may have that
 * data. @param newest the version that a rollback would undo
 */
export function listIrreversible(status: Known, newest: LoggedUpgrade, object: string): number[] {
  const { version } = newest
  const own = status.log.filter((one) => one.version <= version && one.classes.some((each) => each.object === object))
  const results = status.peers.flatMap(({ rehearsals }) => rehearsals?.[object] ?? [])
  const published = results.filter((one) => one.isIrreversible).map((one) => one.version)
  const recorded = [...own, newest].flatMap(listRecordedIrreversible)
  const running = findMembers(status, object).map((one) => one.objects[object]!.version)
  const hasReversed = results.some((one) => one.version === version && showsReversible(one))
  const isAffected = (failed: number): boolean => {
    if (own.some((one) => one.version === failed && hasBegunRun(one))) return true
    // The rehearsal of a correction has tried its rollback on the files of the releases that it takes back.
    const isDisproved = hasReversed && firstTakenBack(newest) <= failed && failed < version
    return running.some((runs) => (runs === version ? !isDisproved : failed <= runs && runs < version))
  }
  return [...new Set([...published, ...recorded])].filter((failed) => failed <= version && isAffected(failed))
}

/** Returns the version, among those that the packed rollback takes back, on whose data the old code is known to fail. */
const findFailedRollback = (status: Known, upgrade: LoggedUpgrade, object: string): number | undefined =>
  listIrreversible(status, upgrade, object).find((failed) => failed >= firstTakenBack(upgrade))

/**
 * Returns the object whose old code failed in the rehearsal of the rollback, once some peer has installed the release. Until then
 * no data has been migrated, and a rollback only withdraws the release. The finding also holds for a correction of that release,
 * until a rehearsal of the correction has shown otherwise.
 */
export function findIrreversible(status: Known, upgrade: LoggedUpgrade): string | undefined {
  return upgrade.classes.find(({ object }) => findFailedRollback(status, upgrade, object) !== undefined)?.object
}

/** Returns the reason why all members would refuse a rollback, as a sentence without a full stop, or undefined if some would accept it. */
export function forbidRollback(status: Known, upgrade: LoggedUpgrade): string | undefined {
  if (isDowngrade(upgrade)) return undefined
  const irreversible = findIrreversible(status, upgrade)
  if (irreversible !== undefined) {
    const failed = findFailedRollback(status, upgrade, irreversible)
    const rehearsal =
      failed === upgrade.version
        ? 'its rehearsal'
        : `it ${failed! >= (upgrade.corrects ?? upgrade.version) ? 'corrects' : 'supersedes'} version ${failed}, whose rehearsal`
    return `${rehearsal} showed that the rollback of ${irreversible} fails on the migrated data`
  }
  const never = upgrade.servers.find(({ undo }) => undo === 'never')
  if (never !== undefined)
    return `the author of version ${upgrade.version} has ruled out a downgrade of ${never.object} (undo: 'never')`
  const finished = listUndone(status, upgrade).find(({ ordered }) => ordered.includes('finish'))
  if (finished !== undefined)
    return `"upstart finish ${finished.version}" was run, so the previous version may no longer be able to open the data`
  const complete = findCompleteGroups(status, upgrade).find(({ isAll }) => isAll)
  if (complete === undefined) return undefined
  return `version ${complete.version} of ${complete.object} can be undone only while some member runs the previous version (undo: 'while-mixed'), and all members have upgraded`
}

/** Returns warnings about the groups that will refuse a rollback although other groups accept it. */
export function listRefusingGroups(status: Known, upgrade: LoggedUpgrade): string[] {
  return findCompleteGroups(status, upgrade).map(
    ({ version, object, groups }) =>
      `${object} will not be rolled back in group ${groups.map((group) => group ?? '(none)').join(', ')}, because all members there have upgraded and version ${version} has undo: 'while-mixed'`
  )
}
