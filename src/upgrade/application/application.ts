/**
 * Describes a program whose code is replaced by each version, while its data stays (SPEC Y30). A service file is turned into such a
 * description. `pack` compiles the description into the modules of the bundle, so the manifest has no field for it.
 */

import { z } from 'zod'
import { MAX_WORKERS, workerNameSchema } from '../../names.ts'
import { parseDuration } from '../../schedule/duration.ts'
import { commandSchema, MAX_VARIABLES, variableNameSchema } from '../program-fields.ts'

const MAX_PATHS = 64

export interface ApplicationFields {
  /**
   * The files and directories that every version keeps, relative to the program's `directory`. A SQLite database includes its
   * companion files. An entry that ends with "/" is a directory, and is created if it is missing. For any other entry, only the
   * parent directory is created.
   */
  data: string[]
  /** Patterns, as in .gitignore, for the files that a version may drop. They are added to `DEFAULT_SCRATCH`. */
  scratch?: string[]
  /** Patterns for the scratch files that a version takes over, because they check their own inputs. It needs peers of release 0.6.0. */
  caches?: string[]
  /** Environment variables for all commands of the program. The host's secrets take precedence. */
  variables?: Record<string, string>
  /** Converts the data in place, in the new code, before each version first starts. Only a rehearsal limits its time. */
  migrate?: string[]
  /**
   * Whether `migrate` is left out if it does nothing on a copy of the data. That is sound only if the command records in the data
   * what it has applied. It needs peers of release 0.6.0.
   */
  skipNoopMigrate?: boolean
  /**
   * Reverses `migrate` before a rollback, on the peers where `migrate` has changed the data. It runs in the newer code, and
   * `UPSTART_PREVIOUS_CODE` names a directory that contains the older code.
   */
  revert?: string[]
  /** Migrates a database that all hosts share, on the host that the schedule names. Only `deploy` of a service file sets it (SPEC L40). */
  migrateOnce?: string[]
  /** Whether every difference that a rehearsal finds halts the roll-out. @default false */
  strict?: boolean
  /** How long the program may take to become healthy, like '5m'. It needs peers of release 0.6.0. @default '1m' */
  startsWithin?: string
  /** How long the program may take to exit after SIGTERM, before it is killed. It needs peers of release 0.6.0. @default '30s' */
  stopsWithin?: string
  /** Whether a version starts while the old one serves, so that no request waits. It needs peers of release 0.6.0, and no `data`. */
  overlap?: boolean
  /**
   * Background processes by name. They run only while the version is committed, on every peer of the program or on those with the
   * `label`, like 'clock=here'. They need peers of release 0.6.0.
   */
  workers?: Record<string, { command: string[]; label?: string | undefined }>
  /**
   * Maps prefixes of request paths to shipped directories, like `{ '/static/': 'staticfiles' }`. If the program responds with 404
   * below a prefix, the peer sends the file of the running, the next or the previous version. It needs peers of release 0.6.0.
   */
  assets?: Record<string, string>
  /** The paths in those directories that were symlinks when the version was packed. The peer sends nothing at or below them. */
  assetSymlinks?: string[]
}

const dataPathSchema = z
  .string()
  .max(200)
  .regex(
    /^((?!\.{1,2}(\/|$)|\.upstart)[^/\0*?]+(\/|$))+$/,
    'expected a path inside the application, without ".", ".." or wildcards, like "db.sqlite3" or "media/"'
  )

const scratchPatternSchema = z
  .string()
  .max(200)
  .regex(/^(?!!|\.?\/?$|(.*\/)?\.\.(\/|$))[^\0]+$/, 'expected a pattern as in .gitignore, like "*.bak" or "/var/cache"')

const MAX_PREFIXES = 16
const MAX_ASSET_SYMLINKS = 10_000
const PREFIX = /^\/((?!\.{1,2}\/)[\w.~@+-]+\/)*$/

/** @param directory the schema of a directory's path, without a trailing slash */
export const assetsSchemaOf = (directory: z.ZodType<string>) =>
  z
    .record(
      z.string(),
      directory,
      'expected prefixes with their directories; write them as in { /static/: staticfiles }'
    )
    .superRefine((assets, context) => {
      const prefixes = Object.keys(assets)
      const advice = 'write a path with a slash at both ends, such as /static/'
      for (const prefix of prefixes.filter((one) => one.length > 200 || !PREFIX.test(one)))
        context.addIssue({ code: 'custom', path: [prefix], message: `this is not the prefix of a path; ${advice}` })
      if (prefixes.length === 0 || prefixes.length > MAX_PREFIXES)
        context.addIssue({ code: 'custom', message: `expected 1 to ${MAX_PREFIXES} prefixes` })
    })

export const assetDirectorySchema = z
  .string()
  .max(200)
  .regex(
    /^((?!\.{1,2}(\/|$)|\.upstart)[^/\0*?]+(\/(?!$)|$))+$/,
    'expected a directory inside the application, without ".", ".." or wildcards, like "public/assets"'
  )

function timeLimitSchema(most: string): z.ZodString {
  const advice = `expected a duration from 1s to ${most}; write it with its unit, such as 90s or 5m`
  const isAllowed = (ms = 0): boolean => ms >= 1_000 && ms <= parseDuration(most)!
  return z.string(advice).refine((text) => isAllowed(parseDuration(text) ?? undefined), advice)
}

export const hostLabelSchema = z
  .string()
  .regex(/^[^=\s,]{1,64}=[^=\s,]{1,64}$/, 'this is not a label; write one name and one value, such as role=till')

export const workerFields = { command: commandSchema, label: hostLabelSchema.optional() }

export const byWorkerSchema = <Worker extends z.ZodType>(worker: Worker) =>
  z
    .record(workerNameSchema, worker, {
      error: (issue) => (issue.code === 'invalid_key' ? issue.issues[0]?.message : undefined)
    })
    .refine((all) => Object.keys(all).length <= MAX_WORKERS, `there are too many workers; list at most ${MAX_WORKERS}`)

/** Whether a worker runs on a host of its service that has these labels. */
export const runsWorker = (
  labels: Readonly<Record<string, string>>,
  { label }: { label?: string | undefined }
): boolean => label === undefined || Object.entries(labels).some((one) => one.join('=') === label)

export const applicationSchema = z
  .strictObject({
    data: z.array(dataPathSchema).max(MAX_PATHS),
    scratch: z.array(scratchPatternSchema).max(MAX_PATHS).default([]),
    caches: z.array(scratchPatternSchema).max(MAX_PATHS).optional(),
    variables: z
      .record(
        variableNameSchema,
        z
          .string()
          .max(4000)
          .regex(/^[^\0]*$/)
      )
      .refine((variables) => Object.keys(variables).length <= MAX_VARIABLES, `at most ${MAX_VARIABLES} variables`)
      .default({}),
    migrate: commandSchema.optional(),
    skipNoopMigrate: z.boolean().optional(),
    revert: commandSchema.optional(),
    migrateOnce: commandSchema.optional(),
    strict: z.boolean().default(false),
    overlap: z.boolean().optional(),
    assets: assetsSchemaOf(assetDirectorySchema).optional(),
    assetSymlinks: z.array(z.string()).max(MAX_ASSET_SYMLINKS).optional(),
    startsWithin: timeLimitSchema('1d').optional(),
    stopsWithin: timeLimitSchema('1h').optional(),
    workers: byWorkerSchema(z.strictObject(workerFields)).optional()
  })
  .refine(({ migrate, revert }) => migrate !== undefined || revert === undefined, '"revert" needs "migrate"')
  .refine(
    ({ migrate, skipNoopMigrate }) => migrate !== undefined || skipNoopMigrate !== true,
    '"skipNoopMigrate" needs "migrate"'
  )
  .refine(
    ({ overlap, data, migrate }) => overlap !== true || (data.length === 0 && migrate === undefined),
    '"overlap" excludes "data" and "migrate", because two versions cannot share the files of a host'
  )

export type Application = z.infer<typeof applicationSchema>
