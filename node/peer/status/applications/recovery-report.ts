/** What a host tells an operator about the data that its earlier states have (SPEC L57). The names and the examples are users' data. */
import { z } from 'zod'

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
  /** What could not be compared, and why. */
  skipped: z.array(z.string())
})

export type Survey = z.infer<typeof surveySchema>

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
