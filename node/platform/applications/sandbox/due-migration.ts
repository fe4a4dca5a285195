/** Decides whether a rollback has to run the `migrate` of its target on one host (SPEC U42). This code is compiled into bundles. */
import type { MigrationHistory } from '../../../../src/upgrade/application/migration-history.ts'

export interface ReturnTarget {
  version: number
  /** The later versions that are rollbacks to code from before the target. */
  olderRollbacks: readonly number[]
}

/**
 * Whether a host has installed neither the target nor any later release. A migration tool may refuse a database that is ahead of it,
 * so a host that has rolled back to older code still counts as having the newer data, unless `revert` has taken that data back.
 * @param held the version that the host runs
 */
export function hasOlderData({ changed, unchanged }: MigrationHistory, held: number, target: ReturnTarget): boolean {
  const installed = [held, ...[...changed, ...unchanged].map(([, to]) => to)]
  return installed.every((version) => version < target.version || target.olderRollbacks.includes(version))
}
