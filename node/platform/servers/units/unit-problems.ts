/** The source of the problems of servers that their own systemd units run. */
import type { OwnProblem } from '../../../peer/status/problems/kinds.ts'
import type { ManagedUnit } from './managed-unit.ts'

/** A missing rollback counts as a problem for this long. */
const NO_ROLLBACK_MS = 24 * 3_600_000

/** @param isInTurn whether the host has its group's turn, during which an administrator may stop the unit as planned */
export function* findUnitProblems(
  object: string,
  { name, troubles: { drift, isStopped, noRollback, unkept } }: Pick<ManagedUnit, 'name' | 'troubles'>,
  isInTurn: boolean,
  now: number
): Iterable<OwnProblem> {
  const subject = { object }
  const facts = { unit: name }
  if (drift !== undefined) yield { kind: 'unit-drift', subject, severity: 'poor', facts, detail: drift }
  if (isStopped === true && !isInTurn) yield { kind: 'unit-stopped', subject, severity: 'bad', facts }
  const missing = { kind: 'unit-no-rollback', severity: 'poor', facts } as const
  if (noRollback !== undefined && now - noRollback.at < NO_ROLLBACK_MS)
    yield { ...missing, subject: { object, version: noRollback.version }, detail: noRollback.reason }
  else if (unkept !== undefined) yield { ...missing, subject, detail: unkept }
}
