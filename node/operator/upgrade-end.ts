/** Determines why no more peers will start an upgrade, so that commands can say so instead of waiting forever (SPEC L11, R1). */

import type { LoggedUpgrade, Status } from './status.ts'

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

/** Returns the first version that replaces the entry with this hash. */
export const findSuccessor = ({ log }: Pick<Status, 'log'>, hash: string): LoggedUpgrade | undefined =>
  log.find(({ replaces }) => replaces.includes(hash))

/** Returns the reason why an upgrade is over, or undefined if peers may still start it. */
export function endOf(status: Pick<Status, 'log'>, upgrade: LoggedUpgrade): UpgradeEnd | undefined {
  const { version, hash } = upgrade
  if (isRemoved(upgrade)) return { by: 'removal', version }
  const successor = findSuccessor(status, hash)
  if (successor !== undefined) return { by: 'replacement', version: successor.version }
  const aborted = status.log.findLast(
    (one) => one.version <= version && one.aborted && !findSuccessor(status, one.hash)
  )
  return aborted === undefined ? undefined : { by: 'abort', version: aborted.version }
}

/** Returns the upgrades for which `endOf` is undefined. It takes one pass, because the upgrade log has an entry for each release. */
export function listOpen({ log }: Pick<Status, 'log'>): LoggedUpgrade[] {
  const replaced = new Set(log.flatMap(({ replaces }) => replaces))
  const standing = log.filter(({ hash }) => !replaced.has(hash))
  const firstAborted = standing.find(({ aborted }) => aborted)?.version ?? Number.POSITIVE_INFINITY
  return standing.filter((one) => one.version < firstAborted && !isRemoved(one))
}

/** Returns the first of these class names that belongs to a removed service. */
export function findRemovedName({ log }: Pick<Status, 'log'>, names: readonly string[]): string | undefined {
  const classes = log.flatMap((one) => one.classes)
  return names.find((name) => classes.findLast((one) => one.name === name)?.removed === true)
}

export const listRemoved = ({ directives = [] }: Pick<Status, 'directives'>): string[] =>
  directives.flatMap(({ object }) => object ?? [])
