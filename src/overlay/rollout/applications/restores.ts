/** Decides on which data an object takes a rollback that returns to kept data (SPEC L31). */

import type { Reason } from '../../../schedule/verdict.ts'
import { type Directive, restoreOrderOf } from '../../../statements/statement.ts'
import type { StatementSet } from '../../../statements/statement-set.ts'
import type { UpgradeLog } from '../../../upgrade/log.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import type { ObjectState } from '../../protocol/lifecycle.ts'

export interface RestoreFacts {
  self: string
  log: Pick<UpgradeLog, 'schemaOf'>
  statements: Pick<StatementSet, 'approved'>
  /** Oldest first. */
  directives: readonly Directive[]
}

/** `current` is the choice of every ordinary upgrade. With `none`, the object must not take the version yet. */
export type DataChoice = { data: 'current' } | { data: 'kept'; copy: string } | { data: 'none' }

export const UNCOVERED: Reason = {
  kind: 'restore',
  sentence: 'it keeps its data, because "upstart undo --restore-data" has not covered this host'
}

export function chooseData({ object, current }: ObjectState, target: LineageVersion, facts: RestoreFacts): DataChoice {
  const restored = decodeVersion(target.upgrade).restoreTo
  // An object that has never run an undone version has nothing to give up.
  if (restored === undefined || current === null || current.version <= restored) return { data: 'current' }
  const copy = facts.directives
    .flatMap(({ body, isLapsed }) => (isLapsed ? [] : (restoreOrderOf(body) ?? [])))
    .filter((order) => order.target === target.entry.hash && order.object === object)
    .findLast(({ copies }) => Object.hasOwn(copies, facts.self))?.copies[facts.self]
  if (copy !== undefined) return { data: 'kept', copy }
  const running = facts.log.schemaOf(current.entry).at(object, current.version)
  // A plain rollback has already put the old code on this data.
  const hasOldCode = running !== undefined && decodeVersion(running.upgrade).repeats === restored
  return { data: hasOldCode || facts.statements.approved(target.entry.hash) ? 'current' : 'none' }
}
