/** What a host tells an operator about the data that its earlier states have (SPEC L57). The names and the examples are users' data. */
import { z } from 'zod'
import type { Selection } from '../../../../src/statements/recovery-order.ts'

const count = z.int().min(0)

/** What the present lacks of one item. Without a field, it counts whole rows, entries or files. */
const lackSchema = z.object({
  unit: z.enum(['row', 'entry', 'file']),
  /** A table, a key prefix, a directory or a file. */
  subject: z.string(),
  field: z.string().optional(),
  /** The number of earlier rows, entries or files of the subject. */
  of: count,
  missing: count,
  blanked: count,
  differing: count,
  examples: z.array(z.string()),
  /** With a selection, the examples of what stays are apart. */
  leftExamples: z.array(z.string()),
  /** Why nothing of this item can be put back. */
  obstacle: z.string().optional(),
  /** How many a recovery puts back. The next three count those that it leaves although they are selected. */
  returned: count,
  /** They have changed since the state of `unchangedSince`. */
  edited: count,
  /** Their ids may belong to later rows. */
  doubtful: count,
  forbidden: count,
  /** The first few reasons for `forbidden`. */
  reasons: z.array(z.string())
})

export type Lack = z.infer<typeof lackSchema>

export const surveySchema = z.object({
  lacks: z.array(lackSchema),
  /** The versions in between whose hand-written migrations were not run, so that the format may differ. */
  handWritten: z.array(z.int()),
  /** The selected items that the earlier state does not have. */
  unmatched: z.array(z.string()),
  /** What could not be compared, and why. */
  skipped: z.array(z.string()),
  /** It is false if an error or a lack of space is among the reasons. */
  isComplete: z.boolean()
})

export type Survey = z.infer<typeof surveySchema>

/** Returns why the earlier data may not fit the present, unless the operator has said what to do about that. */
export function findFormatObstacle({ handWritten: [version] }: Survey, { migrations }: Selection): string | undefined {
  if (version === undefined || migrations !== undefined) return undefined
  return `the migration of version ${version} is hand-written, so the earlier data may have another format`
}

export const hostStatesSchema = z.object({
  /** The time of the host, in Unix milliseconds. */
  at: count,
  incarnation: count,
  /** The version that runs. */
  version: count,
  isServing: z.boolean(),
  /** Oldest first. `stoppedAt` is in Unix milliseconds, and `until` in Unix seconds. */
  states: z.array(
    z.object({ name: z.string(), kind: z.string(), version: count, stoppedAt: count, until: count.optional() })
  ),
  /** Why no data can be put back into this kind of service. */
  refusal: z.object({ problem: z.string(), fix: z.string() }).optional(),
  /** Where an application has data of which the peer keeps no earlier states. */
  outside: z.object({ volumes: z.array(z.string()), hasData: z.boolean(), hasDatabase: z.boolean() }),
  /** The last recovery. Only the process that has carried it out knows `lacks`. */
  last: z
    .object({
      order: z.string(),
      outcome: z.enum(['done', 'failed']),
      reason: z.string().optional(),
      lacks: z.array(lackSchema).optional()
    })
    .optional(),
  /** What the host's turn is waiting for. */
  waitsFor: z.string().optional()
})

export type HostStates = z.infer<typeof hostStatesSchema>

/** A host must not make the command write outside of its directory. */
const relativePathSchema = z.string().refine((path) => path.split('/').every((name) => !['', '.', '..'].includes(name)))

export const downloadPartSchema = z.object({
  /** Each continues its file. */
  chunks: z.array(z.object({ path: relativePathSchema, bytes: z.instanceof(Uint8Array), mtimeMs: z.number() })),
  /** The last part has this list of what is left out. */
  skipped: z.array(z.string()).optional()
})

export type DownloadPart = z.infer<typeof downloadPartSchema>

/** Returns the name of an item, as `--only` and `loses` take it. */
export const itemOf = ({ subject, field }: Pick<Lack, 'subject' | 'field'>): string =>
  field === undefined ? subject : `${subject} ${field}`

interface NamedState {
  name: string
  version: number
}

/** Returns the argument of `--from` for a state. A recovery leaves a second state of one version. */
export const labelOf = (state: NamedState, all: readonly NamedState[]): string =>
  all.filter(({ version }) => version === state.version).length > 1 ? state.name : String(state.version)
