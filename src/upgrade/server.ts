/**
 * Servers (SPEC X): programs whose clients and fellow nodes connect to them directly. Manifests cannot get new fields, so a constraint of the
 * schedule is what tells a peer that a class is a server. This file reads it; `server-recipe.ts` has what an author writes.
 */
import { sha256 } from '../canonical-json.ts'
import type { Schedule, ServerConstraint } from '../schedule/schedule.ts'

/** The server constraint of a class upgrade; undefined if the class is not a server. */
export function findServer(upgrade: { schedule: Schedule } | undefined): ServerConstraint | undefined {
  return upgrade?.schedule.constraints.find((one) => one.kind === 'server')
}

/** For the rollback of a server: the version whose code it brings back. Undefined for all other upgrades. */
export function findDowngrade({ schedule }: { schedule: Schedule }): number | undefined {
  return schedule.constraints.find((one) => one.kind === 'downgrade')?.to
}

/**
 * The target of the statement that `upstart finish` signs. It is an `approve`, which every release stores and passes on. Its target is derived
 * from the entry's hash, so that it does not also satisfy a `manual()` condition of the upgrade.
 */
export function finishTarget(entryHash: string): string {
  return sha256(`finish ${entryHash}`)
}
