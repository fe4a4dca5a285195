/** The key `database` of an application, with which `migrateOnce` is rehearsed on a private copy before it runs (SPEC L54, Q42). */
import { z } from 'zod'
import { parseDuration } from '../../schedule/duration.ts'
import { variableNameSchema } from '../program-fields.ts'

export const DATABASE_FEATURE = 'database'
export const DEFAULT_LOCK_LIMIT = '5s'

const NAME_ADVICE = 'expected the name of the variable or secret that has the address; write it as in DATABASE_URL'
const DURATION_ADVICE = 'this is not a duration; write it with its unit, such as 10s'

/** The value may be the address itself, with its password, so the message must not quote it. */
const nameSchema = z.string(NAME_ADVICE).refine((name) => variableNameSchema.safeParse(name).success, NAME_ADVICE)
const durationSchema = z.string(DURATION_ADVICE).refine((text) => (parseDuration(text) ?? 0) > 0, DURATION_ADVICE)

/** The fields that a service file can set. */
export const databaseFields = {
  /** The variable or secret with the URL of the database. */
  postgres: nameSchema,
  /** The one with a URL that leads past a pooler, for the dump. @default `postgres` */
  direct: nameSchema.optional(),
  /** How long a migration may keep writers from a table. @default '5s' */
  lockLimit: durationSchema.optional()
}

/** `limit` repeats that of `rehearse`, because a first release has no other settings for rehearsals. */
export const databaseSchema = z.strictObject({ ...databaseFields, limit: durationSchema.optional() })

export type DatabaseSettings = z.infer<typeof databaseSchema>
