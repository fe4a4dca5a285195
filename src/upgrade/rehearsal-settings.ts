/**
 * The file in a bundle that holds the author's settings for rehearsals. Unknown fields in this file are ignored.
 */
import { z } from 'zod'
import { tryParseJson } from '../text-decoding.ts'

export const SETTINGS_FILE = 'upstart-rehearsal.json'

/** A timer for more than 24.8 days fires at once, so a longer limit is read as this one. */
export const MAX_LIMIT_MS = 24 * 86_400_000

/** What a rehearsal has to know about a release from a service file. */
const releaseRulesSchema = z.object({
  /** The paths that hold data. Everything else is replaced by each release, and is not compared. */
  data: z.array(z.string()),
  /** Patterns for the tables that are not compared. */
  scratchTables: z.array(z.string()).optional(),
  strict: z.boolean(),
  hasAdapter: z.boolean()
})

const settingsSchema = z.object({
  /** The peers that rehearse. It is missing if the version was not packed for rehearsals on peers. */
  peers: z.enum(['canaries', 'all', 'none']).optional(),
  /** The time limit of a peer's rehearsal, if the author has set one. */
  limitMs: z
    .number()
    .positive()
    .overwrite((ms) => Math.min(ms, MAX_LIMIT_MS))
    .optional(),
  /** Whether the class may have a new form, whose round trip can be tested. */
  hasForm: z.boolean().optional(),
  /** Whether the version may migrate data. A peer then does not upgrade by itself unless it has compared its data. */
  hasMigration: z.boolean().optional(),
  /** It is present only for a release from a service file, which has a verdict of its own (`release-verdict.ts`). */
  release: releaseRulesSchema.optional(),
  /** For each earlier version, the observers whose calls are repeated at the new version. */
  repeatedReads: z.record(z.string(), z.array(z.string())).optional(),
  /** The methods and routes whose responses change on purpose. */
  changes: z.array(z.string()).default([]),
  /** The tables, key prefixes and files that lose data on purpose. */
  loses: z.array(z.string()).default([])
})

const fileSchema = z.object({ classes: z.record(z.string(), settingsSchema) })

export type RehearsalSettings = z.infer<typeof settingsSchema>
export type ReleaseRules = z.infer<typeof releaseRulesSchema>
export type Declared = Pick<RehearsalSettings, 'changes' | 'loses' | 'release'>

/** @param classes the settings by the class's name in the new version */
export const encodeRehearsalSettings = (classes: Record<string, RehearsalSettings>): Uint8Array =>
  new TextEncoder().encode(JSON.stringify({ classes }))

export function parseRehearsalSettings(text: string, className: string): RehearsalSettings {
  const classes = fileSchema.safeParse(tryParseJson(text)).data?.classes ?? {}
  return Object.hasOwn(classes, className) ? classes[className]! : { changes: [], loses: [] }
}
