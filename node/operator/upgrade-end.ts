/** Determines why no more peers will start an upgrade, so that commands can say so instead of waiting forever (SPEC L11, R1). */

import type { LoggedUpgrade, Status } from './status.ts'

export type UpgradeEnd =
  /** A later version replaces the upgrade on all peers. */
  | { by: 'replacement'; version: number }
  /** The upgrade was aborted, or it builds on an aborted version without replacing that version. */
  | { by: 'abort'; version: number }

/** Returns the first version that replaces the entry with this hash. */
export const findSuccessor = ({ log }: Pick<Status, 'log'>, hash: string): LoggedUpgrade | undefined =>
  log.find(({ replaces }) => replaces.includes(hash))

/** Returns the reason why an upgrade is over, or undefined if peers may still start it. */
export function endOf(status: Pick<Status, 'log'>, { version, hash }: LoggedUpgrade): UpgradeEnd | undefined {
  const successor = findSuccessor(status, hash)
  if (successor !== undefined) return { by: 'replacement', version: successor.version }
  const aborted = status.log.findLast(
    (one) => one.version <= version && one.aborted && !findSuccessor(status, one.hash)
  )
  return aborted === undefined ? undefined : { by: 'abort', version: aborted.version }
}
