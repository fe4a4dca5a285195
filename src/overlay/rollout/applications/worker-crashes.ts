/**
 * Lets the workers that keep crashing count against their version (SPEC Y39). The object's record then has `crashes`, on which the
 * canaries and guards of every release halt. The object keeps serving, and is neither restarted nor counted as down.
 */

import type { UpgradeLog } from '../../../upgrade/log.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { AnnexFields } from '../../protocol/annex.ts'
import type { EventOf } from '../../protocol/events.ts'
import type { ObjectState } from '../../protocol/lifecycle.ts'
import type { RunLedger } from './run-ledger.ts'

interface VersionKnowledge {
  readonly log: Pick<UpgradeLog, 'schemaOf'>
  readonly runs: { readonly ledger: Pick<RunLedger, 'findNewestBegun'> } | undefined
}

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
function areCrashesExcused(state: ObjectState, { log, runs }: VersionKnowledge): boolean {
  const { version, entry } = state.current!
  if (decodeVersion(log.schemaOf(entry).at(state.object, version)!.upgrade).kind !== 'rollback') return false
  const isOldCode = (runs?.ledger.findNewestBegun(state.object) ?? 0) > version
  return findCrashingWorkers(state)?.isExcused ?? !isOldCode
}

/**
 * Returns the state with the reported crashes, or undefined if they have not changed. The caller persists it, because a restart of
 * the peer must not let the roll-out continue.
 */
export function withWorkerCrashes(
  state: ObjectState,
  { version, crashing }: EventOf<'workers'>,
  knowledge: VersionKnowledge
): ObjectState | undefined {
  const { current } = state
  if (current?.version !== version) return undefined
  const crashingWorkers = crashing && {
    ...crashing,
    entry: current.entry,
    isExcused: areCrashesExcused(state, knowledge)
  }
  const isSame = JSON.stringify(crashingWorkers) === JSON.stringify(state.crashingWorkers)
  return isSame ? undefined : { ...state, crashingWorkers }
}
