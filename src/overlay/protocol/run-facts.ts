/** What a peer publishes in its annex about the runs of `migrateOnce` (SPEC L41). Every peer repeats the facts that it has learned. */
import { z } from 'zod'
import { countSchema, peerIdSchema, versionSchema } from '../../names.ts'
import { startIdSchema } from '../../schedule/markers.ts'
import { runIdSchema } from '../../statements/statement.ts'
import { byObjectSchema } from './record.ts'

export const MAX_RUN_FACTS = 40
export const MAX_PUBLISHED_OVERRIDES = 32
export const MAX_RUN_REASON = 300
export const MAX_HAND_OVERS = 4
export const MAX_SUCCESSORS = 4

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
  /** The runs that an operator has declared to be over. */
  overridden: z.array(runIdSchema).max(MAX_PUBLISHED_OVERRIDES).optional(),
  /** The runs whose commands this peer is running now. An operator may have overridden them, which does not end them. */
  live: z
    .array(runFactSchema.pick({ run: true, at: true }))
    .max(MAX_RUN_FACTS)
    .optional(),
  /** The runs that name this peer and lack a hand-over, each with a peer that owes one. */
  handOvers: z
    .array(z.object({ run: runIdSchema, from: peerIdSchema }))
    .max(MAX_HAND_OVERS)
    .optional()
})

/** A process asks to take over the runs of its predecessor (SPEC L43). Both fields are the ids of processes. */
export const claimSchema = z.object({ predecessor: startIdSchema, witness: startIdSchema })

/** A witness confirms which process of a peer has been the first to make such a claim. */
export const successorSchema = z.object({ peer: peerIdSchema, predecessor: startIdSchema, startId: startIdSchema })

export type Successor = z.infer<typeof successorSchema>

export type RunFact = Readonly<z.infer<typeof runFactSchema>>

export interface RunFacts {
  readonly facts: RunFact[]
  readonly broken: Record<string, number>
  readonly overridden?: string[] | undefined
  readonly live?: Pick<RunFact, 'run' | 'at'>[] | undefined
  readonly handOvers?: { run: string; from: string }[] | undefined
}
