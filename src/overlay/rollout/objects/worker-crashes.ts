/**
 * Lets the workers that keep crashing count against their version (SPEC Y39). The object's record then has `crashes`, on which the
 * canaries and guards of every release halt. The object keeps serving, and is neither restarted nor counted as down.
 */
import { decodeVersion } from '../../../upgrade/module-names.ts'
import type { AnnexFields } from '../../protocol/annex.ts'
import type { EventOf } from '../../protocol/events.ts'
import type { CrashingWorkers, ObjectState } from '../../protocol/lifecycle.ts'
import type { FutureSosOwner } from './future-sos.ts'

/** The crashes of an earlier version must not halt its correction, so they end with the commit. */
export function findCrashingWorkers({ crashingWorkers, current }: ObjectState): CrashingWorkers | undefined {
  return crashingWorkers?.entry === current?.entry ? crashingWorkers : undefined
}

/** With `overlap`, a version serves before its workers have run. A soak must not begin until they can show their faults. */
export function awaitsEarlierWorkers({ current, object }: ObjectState, { workers }: AnnexFields): boolean {
  return workers?.[object]?.some((one) => one.awaitsEarlier === true && one.version === current?.version) === true
}

/** The crashes are durable, because a restart of the peer must not let the roll-out continue. */
export function recordWorkerCrashes(owner: FutureSosOwner, { version, crashing }: EventOf<'workers'>): void {
  const { state, host } = owner
  const { current, object } = state
  if (current?.version !== version) return
  // A rollback restores code that has run before. If a broken queue could halt it, the faulty version would keep serving.
  const isRollback = decodeVersion(host.log.schemaOf(current.entry).at(object, version)!.upgrade).kind === 'rollback'
  const crashingWorkers = crashing === undefined || isRollback ? undefined : { ...crashing, entry: current.entry }
  if (JSON.stringify(crashingWorkers) === JSON.stringify(state.crashingWorkers)) return
  owner.persistState({ ...state, crashingWorkers })
}
