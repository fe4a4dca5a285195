/**
 * Describes a program whose code is replaced by each version, while its data stays (SPEC Y30). A service file is turned into such a
 * description. `pack` compiles the description into the modules of the bundle, so the manifest has no field for it.
 */
import { z } from 'zod'
import { commandSchema, MAX_VARIABLES, variableNameSchema } from './program-fields.ts'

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
  /** Environment variables for all commands of the program. The host's secrets take precedence. */
  variables?: Record<string, string>
  /** Converts the data in place. It runs in the new code before each version starts for the first time, and has no time limit. */
  migrate?: string[]
  /**
   * Reverses `migrate` before a rollback, on the peers where `migrate` has changed the data. It runs in the newer code, and
   * `UPSTART_PREVIOUS_CODE` names a directory that contains the older code.
   */
  revert?: string[]
  /** Whether every difference that a rehearsal finds halts the roll-out. @default false */
  strict?: boolean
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

export const applicationSchema = z
  .strictObject({
    data: z.array(dataPathSchema).max(MAX_PATHS),
    scratch: z.array(scratchPatternSchema).max(MAX_PATHS).default([]),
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
    revert: commandSchema.optional(),
    strict: z.boolean().default(false)
  })
  .refine(({ migrate, revert }) => migrate !== undefined || revert === undefined, '"revert" needs "migrate"')

export type Application = z.infer<typeof applicationSchema>
