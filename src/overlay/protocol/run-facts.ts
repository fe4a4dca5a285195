/** What a peer publishes in its annex about the runs of `migrateOnce` (SPEC L41). Every peer repeats the facts that it has learned. */
import { z } from 'zod'
import { countSchema, versionSchema } from '../../names.ts'
import { runIdSchema } from '../../statements/statement.ts'
import { byObjectSchema } from './record.ts'

export const MAX_RUN_FACTS = 40
export const MAX_RUN_REASON = 300

/**
 * The states of a run. A later state in this list supersedes an earlier one, so facts can be merged in any order.
 * - `asked`: The run is due, and its peer waits for the earlier runs.
 * - `forgotten`: Its peer cannot tell whether it has begun.
 * - `running`: Its peer has durably begun it.
 * - `interrupted`: It has begun, and its peer has seen no outcome.
 * - `renounced`: It has not begun, and never will.
 * - `stopped`: An operator has ended it.
 */
export const RUN_STATES = [
  'asked',
  'forgotten',
  'running',
  'interrupted',
  'renounced',
  'stopped',
  'failed',
  'succeeded'
] as const

export type RunState = (typeof RUN_STATES)[number]
export type RunOutcome = Extract<RunState, 'interrupted' | 'stopped' | 'failed' | 'succeeded'>

const runFactSchema = z.object({
  run: runIdSchema,
  state: z.enum(RUN_STATES),
  /** When the run entered the state, in Unix seconds. */
  at: countSchema.max(Date.UTC(9999, 0) / 1000),
  reason: z.string().max(MAX_RUN_REASON).optional()
})

export const runFactsSchema = z.object({
  facts: z.array(runFactSchema).max(MAX_RUN_FACTS),
  /** For each object, the newest version whose code has begun to fail after the run of a later release had begun. */
  broken: byObjectSchema(versionSchema),
  /** The runs whose commands this peer is running now. An operator may have overridden them, which does not end them. */
  live: z
    .array(runFactSchema.pick({ run: true, at: true }))
    .max(MAX_RUN_FACTS)
    .optional()
})

export type RunFact = Readonly<z.infer<typeof runFactSchema>>

export interface RunFacts {
  readonly facts: RunFact[]
  readonly broken: Record<string, number>
  readonly live?: Pick<RunFact, 'run' | 'at'>[] | undefined
}
