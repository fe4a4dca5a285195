/**
 * Lets an object take a rollback without a restart, if it has never left the code that the rollback restores (SPEC L27). Nothing
 * is taken out of service, so this needs no permit.
 */

import { decodeVersion } from '../../../upgrade/module-names.ts'
import { listNeeds } from '../../../upgrade/permissions.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { commit, enter } from '../../protocol/lifecycle.ts'
import { pastOf } from '../objects/current-object.ts'
import type { FutureSosOwner } from '../objects/future-sos.ts'
import { type ObjectTraffic, storedBaseline } from '../traffic/own-traffic.ts'

interface Owner extends FutureSosOwner {
  readonly server: object | undefined
  readonly traffic: ObjectTraffic | undefined
  /** The entry of a rollback that needs a restart, because its trial in the running process has failed. */
  readonly restartsFor: string | undefined
}

export function keepsProcess(owner: Owner, { upgrade, entry }: LineageVersion): boolean {
  const { object, current, futures } = owner.state
  if (current === null || entry.manifest.replaces === undefined || decodeVersion(upgrade).repeats !== current.version)
    return false
  if (!owner.isServing || owner.server !== undefined || owner.restartsFor === entry.hash) return false
  const { schema } = owner.host.log
  const running = schema.at(object, current.version)
  // A version that reintroduces a replaced one names it in the same way, but has code of its own.
  if (running?.entry.hash !== current.entry || schema.replaced.has(current.entry)) return false
  // What a future adapter has stored needs a migration, and the sandbox of a running process cannot change.
  return futures.length === 0 && listNeeds(running.upgrade.needs).join() === listNeeds(upgrade.needs).join()
}

function renumber(owner: Owner, version: number, isTrial: boolean): void {
  const { object, attempts: attempt } = owner.state
  owner.run({ command: 'renumber', object, attempt, version, past: pastOf(owner, version), isTrial })
}

/** Returns the time of the next run. */
export function beginTrial(owner: Owner, { version, entry }: LineageVersion): number {
  const attempt = owner.state.attempts + 1
  owner.persistState(enter(owner.state, { name: 'warming', target: version, entry: entry.hash, attempt }))
  renumber(owner, version, true)
  return Number.POSITIVE_INFINITY
}

export function commitInPlace(owner: Owner, { version }: LineageVersion): void {
  const { state, traffic } = owner
  owner.persistState({ ...commit(state, state.current!.attempt), ...storedBaseline(traffic?.nextBaseline()) })
  traffic?.onVersion()
  renumber(owner, version, false)
}
