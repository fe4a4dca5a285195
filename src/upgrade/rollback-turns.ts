/**
 * Decides whether a rollback takes turns (SPEC S64). A rollback is urgent, and does not run the scheduling function of the version that
 * it undoes, but that function may have kept peers apart. The rule follows from the upgrade log alone. It therefore also holds for a
 * rollback that an earlier release has packed, and two operators who undo the same version still sign the same entry.
 */
import { listCustomModules } from '../schedule/custom-condition.ts'
import { type Condition, combinedCondition, conditionsOf } from '../schedule/schedule.ts'
import type { ClassUpgrade, Manifest } from './manifest.ts'
import { decodeVersion } from './version-facts.ts'
import type { LineageVersion, Schema } from './version-schema.ts'

/** These conditions select peers, but do not say when they go. */
const SELECTING: ReadonlySet<Condition['kind']> = new Set([
  'immediately',
  'where',
  'never',
  'not',
  'any',
  'all',
  'byClass'
])

interface Rollback {
  readonly upgrade: ClassUpgrade
  readonly entry: { readonly manifest: Manifest }
}

interface Undone extends Pick<LineageVersion, 'version' | 'upgrade'> {
  readonly entry: { readonly hash: string }
}

/** Every rollback has a guard. An author who writes a replacement without one wants all peers to go at once. */
function hasRollbackSchedule(upgrade: ClassUpgrade): boolean {
  const { when, constraints } = decodeVersion(upgrade).schedule
  const isUrgent = [...conditionsOf(when)].every(({ kind }) => SELECTING.has(kind))
  return isUrgent && constraints.some(({ kind }) => kind === 'guard')
}

/** @param previous the version of the same object that precedes it */
export function undoesFunction({ upgrade, entry }: Rollback, previous: Undone): boolean {
  const isReplacing = entry.manifest.replaces?.includes(previous.entry.hash) === true
  const { repeats, downgradeTo } = decodeVersion(upgrade)
  const restoresCode = (repeats ?? downgradeTo ?? previous.version) < previous.version
  if (!isReplacing && !restoresCode) return false
  return hasRollbackSchedule(upgrade) && listCustomModules(combinedCondition(previous.upgrade.schedule)).length > 0
}

export function takesRollbackTurns(schema: Schema, object: string, target: LineageVersion): boolean {
  const previous = schema.versions(object).findLast(({ version }) => version < target.version)
  return previous !== undefined && undoesFunction(target, previous)
}
