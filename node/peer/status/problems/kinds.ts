/**
 * The table of all kinds of problems. A new kind needs one row and one source. The source of a derived kind is the
 * `find` of its row. The source of a reported kind is added to `OwnProblems` in the daemon.
 */

import { BLANKING_KINDS } from './blanking-kinds.ts'
import { CLIENT_KINDS } from './client-kinds.ts'
import { DECISION_KINDS } from './decision-kinds.ts'
import { FLEET_KINDS } from './fleet-kinds.ts'
import { GROUP_KINDS } from './group-kinds.ts'
import { HOST_KINDS } from './host-kinds.ts'
import type { DerivedRow, ReportedRow } from './kind-definition.ts'
import { MIGRATION_KINDS } from './migration-kinds.ts'
import { OPERATION_KINDS } from './operation-kinds.ts'
import { PATCH_KINDS } from './patch-kinds.ts'
import { PLACEMENT_KINDS } from './placement-kinds.ts'
import type { Observation } from './problem.ts'
import { PROCESS_KINDS } from './process-kinds.ts'
import { REHEARSAL_KINDS } from './rehearsal-kinds.ts'
import { SMOKE_KINDS } from './smoke-kinds.ts'
import { STATE_KINDS } from './state-kinds.ts'
import { TASK_KINDS } from './task-kinds.ts'
import { TURN_KINDS } from './turn-kinds.ts'
import { UNIT_KINDS } from './unit-kinds.ts'
import { VERSION_KINDS } from './version-kinds.ts'

const KINDS = {
  ...MIGRATION_KINDS,
  ...SMOKE_KINDS,
  ...VERSION_KINDS,
  ...REHEARSAL_KINDS,
  ...BLANKING_KINDS,
  ...GROUP_KINDS,
  ...FLEET_KINDS,
  ...HOST_KINDS,
  ...TURN_KINDS,
  ...OPERATION_KINDS,
  ...STATE_KINDS,
  ...TASK_KINDS,
  ...UNIT_KINDS,
  ...PROCESS_KINDS,
  ...PATCH_KINDS,
  ...PLACEMENT_KINDS,
  ...CLIENT_KINDS,
  ...DECISION_KINDS
}

export type ProblemKind = keyof typeof KINDS

/** What a source in the daemon returns. The subject needs no peer, because a peer reports only about itself. */
export type OwnProblem = {
  [Kind in ProblemKind]: (typeof KINDS)[Kind] extends { facts: unknown; example: infer Example extends Observation }
    ? Example & { kind: Kind }
    : never
}[ProblemKind]

/** The rows without the types of their facts. Each row is given only the problems of its own kind. */
export const PROBLEM_KINDS = KINDS as unknown as Readonly<Record<ProblemKind, ReportedRow | DerivedRow>>

export const isDerived = (row: ReportedRow | DerivedRow): row is DerivedRow => 'find' in row

/** Returns the row of a kind. A kind that only a later release knows gets a general row. */
export const rowOf = (kind: string): ReportedRow | DerivedRow =>
  PROBLEM_KINDS[Object.hasOwn(PROBLEM_KINDS, kind) ? (kind as ProblemKind) : 'unknown']
