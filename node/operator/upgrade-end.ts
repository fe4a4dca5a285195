/** Determines why no more peers will start an upgrade, so that commands can say so instead of waiting forever (SPEC L11, R1). */

import type { LoggedUpgrade, Status } from './status.ts'

export type UpgradeEnd =
  /** A later version replaces the upgrade on all peers. */
  | { by: 'replacement'; version: number }
  /** The upgrade was aborted, or it builds on an aborted version without replacing that version. */
  | { by: 'abort'; version: number }

/** Returns the reason why an upgrade is over, or undefined if peers may still start it. */
export function endOf({ log }: Pick<Status, 'log'>, { version, hash }: LoggedUpgrade): UpgradeEnd | undefined {
  const successor = log.find((one) => one.replaces.includes(hash))
  if (successor !== undefined) return { by: 'replacement', version: successor.version }
  const replaced = new Set(log.flatMap((one) => one.replaces))
  const aborted = log.findLast((one) => one.version <= version && one.aborted && !replaced.has(one.hash))
  return aborted === undefined ? undefined : { by: 'abort', version: aborted.version }
}
