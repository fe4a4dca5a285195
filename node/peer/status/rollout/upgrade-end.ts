/** Determines why no more peers will start an upgrade, so that commands can say so instead of waiting forever (SPEC L11, R1). */

import { type AbortScope, doesAbortReach, doesAbortStop, sharesService } from '../../../../src/upgrade/replacement.ts'
import { listLoggedAfter, walkLoggedAfter } from '../report/logged-versions.ts'
import type { LoggedUpgrade, Status } from '../report/status.ts'

export type UpgradeEnd =
  /** A later version replaces the upgrade on all peers. */
  | { by: 'replacement'; version: number }
  /** The upgrade was aborted, or it builds on an aborted version without replacing that version. */
  | { by: 'abort'; version: number }
  /** All services of the upgrade have been removed. `version` is that of the upgrade itself. */
  | { by: 'removal'; version: number }

export const isRemoved = ({ classes }: LoggedUpgrade): boolean =>
  classes.length > 0 && classes.every((one) => one.removed)

/** Returns the newest version that has a service which has not been removed. */
export const findNewestInUse = ({ log }: Pick<Status, 'log'>): LoggedUpgrade | undefined =>
  log.findLast((one) => !isRemoved(one))

/** Returns the newest version of each application, and the newest one of all other services, which an abort stops together. */
export function listNewestInUse({ log }: Pick<Status, 'log'>): LoggedUpgrade[] {
  const newest = new Map<string, LoggedUpgrade>()
  for (const one of log.filter((upgrade) => !isRemoved(upgrade))) {
    for (const { object } of one.classes) newest.delete(object)
    newest.set(one.application === undefined ? '' : one.classes[0]!.object, one)
  }
  return [...newest.values()]
}

/** Returns the first version that replaces the entry with this hash. */
export const findSuccessor = ({ log }: Pick<Status, 'log'>, hash: string): LoggedUpgrade | undefined =>
  log.find(({ replaces }) => replaces.includes(hash))

/** Returns the aborted versions that nothing replaces. */
export function listAborted({ log }: Pick<Status, 'log'>): LoggedUpgrade[] {
  const replaced = new Set(log.flatMap(({ replaces }) => replaces))
  return log.filter(({ aborted, hash }) => aborted && !replaced.has(hash))
}

function stops(status: Pick<Status, 'log'>, aborted: LoggedUpgrade, upgrade: LoggedUpgrade): boolean {
  if (upgrade.version <= aborted.version) return upgrade.version === aborted.version
  return doesAbortStop(aborted, upgrade, walkLoggedAfter(status, aborted.version, upgrade.version))
}

/** Returns the aborted versions that stop an upgrade, oldest first. They may include the upgrade itself. */
export const listAbortsOf = (status: Pick<Status, 'log'>, upgrade: LoggedUpgrade): LoggedUpgrade[] =>
  listAborted(status).filter((aborted) => stops(status, aborted, upgrade))

/** Returns the rollback that has taken a release back without replacing it, if an abort of that release would stop the rollback (U40). */
export const findStoppedRollback = (status: Pick<Status, 'log'>, release: LoggedUpgrade): LoggedUpgrade | undefined =>
  listLoggedAfter(status, release.version)
    .filter(({ restores = release.version }) => restores < release.version)
    .find((rollback) => stops(status, release, rollback))

/** Returns the first aborted version that would stop a next version, unless that version replaces it. */
export const findOpenAbort = (status: Pick<Status, 'log'>, next: AbortScope): LoggedUpgrade | undefined =>
  listAborted(status).find((aborted) => doesAbortReach(aborted, [...listLoggedAfter(status, aborted.version), next]))

/** Returns the first aborted version of a service that has not been corrected yet. */
export function findUncorrectedAbort(status: Pick<Status, 'log'>, object: string): LoggedUpgrade | undefined {
  const next = { classes: [{ object }] }
  const own = listAborted(status).filter((aborted) => sharesService(aborted, next))
  return own.find((aborted) => doesAbortReach(aborted, [...listLoggedAfter(status, aborted.version), next]))
}

/** Hosts get the changes of a superseded release only with a later one, so an abort of the newest release ends it too (L49). */
function findAbortedSuccessor({ log }: Pick<Status, 'log'>, upgrade: LoggedUpgrade): LoggedUpgrade | undefined {
  if (upgrade.release?.stage !== 'superseded') return undefined
  const later = log.filter((one) => one.version > upgrade.version && sharesService(one, upgrade))
  const wanted = later.filter(({ release }) => release?.stage !== 'superseded')
  return wanted.every(({ aborted }) => aborted) ? wanted.at(-1) : undefined
}

/** Returns the reason why an upgrade is over, or undefined if peers may still start it. */
export function endOf(status: Pick<Status, 'log'>, upgrade: LoggedUpgrade): UpgradeEnd | undefined {
  const { version, hash } = upgrade
  if (isRemoved(upgrade)) return { by: 'removal', version }
  const successor = findSuccessor(status, hash)
  if (successor !== undefined) return { by: 'replacement', version: successor.version }
  const aborted = listAbortsOf(status, upgrade).at(-1) ?? findAbortedSuccessor(status, upgrade)
  return aborted === undefined ? undefined : { by: 'abort', version: aborted.version }
}

/** Returns the upgrades for which `endOf` is undefined. It takes one pass, because the upgrade log has an entry for each release. */
export function listOpen({ log }: Pick<Status, 'log'>): LoggedUpgrade[] {
  const replaced = new Set(log.flatMap(({ replaces }) => replaces))
  const standing = log.filter(({ hash }) => !replaced.has(hash))
  const aborted = standing.filter((one) => one.aborted)
  const wanted = standing.filter((one) => findAbortedSuccessor({ log }, one) === undefined)
  return wanted.filter((one) => !isRemoved(one) && !aborted.some((earlier) => stops({ log }, earlier, one)))
}

/** Returns the first of these class names that belongs to a removed service. */
export function findRemovedName({ log }: Pick<Status, 'log'>, names: readonly string[]): string | undefined {
  const classes = log.flatMap((one) => one.classes)
  return names.find((name) => classes.findLast((one) => one.name === name)?.removed === true)
}

export const listRemoved = ({ directives = [] }: Pick<Status, 'directives'>): string[] =>
  directives.flatMap(({ object }) => object ?? [])
