/**
 * Lets the workers that keep crashing count against their version (SPEC Y39). The object's record then has `crashes`, on which the
 * canaries and guards of every release halt. The object keeps serving, and is neither restarted nor counted as down.
 */
import { decodeVersion } from '../../../upgrade/module-names.ts'
import type { AnnexFields } from '../../protocol/annex.ts'
import type { EventOf } from '../../protocol/events.ts'
import type { ObjectState } from '../../protocol/lifecycle.ts'
import type { FutureSosOwner } from '../objects/future-sos.ts'

/** The crashes of an earlier version must not halt its correction, so they end with the commit. */
export function findCrashingWorkers({ crashingWorkers, current }: ObjectState): ObjectState['crashingWorkers'] {
  return crashingWorkers?.entry === current?.entry ? crashingWorkers : undefined
}

/** With `overlap`, a version serves before its workers have run. A soak must not begin until they can show their faults. */
export function awaitsEarlierWorkers({ current, object }: ObjectState, { workers }: AnnexFields): boolean {
  return workers?.[object]?.some((one) => one.awaitsEarlier === true && one.version === current?.version) === true
}

/**
 * A rollback restores code that has run before. If a broken queue could halt it, the faulty version would keep serving. So its crashes
 * count only if they begin on the schema of a later release (L45).
 */
function areCrashesExcused({ state, host }: FutureSosOwner): boolean {
  const { version, entry } = state.current!
  if (decodeVersion(host.log.schemaOf(entry).at(state.object, version)!.upgrade).kind !== 'rollback') return false
  const isOldCode = (host.runs?.ledger.findNewestBegun(state.object) ?? 0) > version
  return findCrashingWorkers(state)?.isExcused ?? !isOldCode
}

/** The crashes are durable, because a restart of the peer must not let the roll-out continue. */
export function recordWorkerCrashes(owner: FutureSosOwner, { version, crashing }: EventOf<'workers'>): void {
  const { state } = owner
  const { current } = state
  if (current?.version !== version) return
  const crashingWorkers = crashing && { ...crashing, entry: current.entry, isExcused: areCrashesExcused(owner) }
  if (JSON.stringify(crashingWorkers) === JSON.stringify(state.crashingWorkers)) return
  owner.persistState({ ...state, crashingWorkers })
}
