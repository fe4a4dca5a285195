/**
 * Validates the programs, written in any language, that an upgrade can use instead of modules (SPEC Y1). `pack` generates a
 * module for each program.
 */
import { z } from 'zod'
import { HTTP_METHOD, MAX_LATE_SAVE_MS } from '../http-method.ts'
import { nameSchema, versionSchema } from '../names.ts'
import { parseDuration } from '../schedule/duration.ts'
import { MAX_PORT } from '../schedule/markers.ts'
import { applicationSchema } from './application/application.ts'
import { methodSchema } from './manifest.ts'
import type { Needs } from './permissions.ts'
import { commandSchema, filesSchema, transformProgramSchema } from './program-fields.ts'
import type { ServerProgram, SharedRecipe } from './server-recipe.ts'
import type { UnitProgram } from './unit-recipe.ts'

const LISTEN = "expected 'socket', 'port' or a port number"

const LATE =
  "expected a duration of at most 3s, like '1500ms'; a service that delays its writes for longer must flush its data on SIGTERM"
const lateSchema = z.string(LATE).refine((text) => (parseDuration(text) ?? Infinity) <= MAX_LATE_SAVE_MS, LATE)

const HEALTH_PATH = "expected a path without a query, like '/healthz'"
const STATUS = "expected a status from 400 to 599, or '4xx' or '5xx'"
const failureStatusesSchema = z
  .array(z.union([z.int().min(400, STATUS).max(599, STATUS), z.enum(['4xx', '5xx'])], STATUS))
  .max(200)

export const objectProgramSchema = transformProgramSchema
  .extend({
    methods: z.record(nameSchema, z.union([z.enum(['observer', 'mutator']), methodSchema])).default({}),
    calls: z.record(nameSchema, versionSchema).default({}),
    interchangeable: z.boolean().optional(),
    health: commandSchema.optional(),
    healthPath: z
      .string(HEALTH_PATH)
      .regex(/^\/[\w./~%:@-]{0,199}$/, HEALTH_PATH)
      .optional(),
    http: z.boolean().default(false),
    listen: z.union([z.enum(['socket', 'port']), z.int().min(1).max(MAX_PORT)], LISTEN).default('socket'),
    directory: filesSchema.element.optional(),
    application: applicationSchema.optional(),
    early: z.boolean().optional(),
    writesWithin: lateSchema.optional(),
    failureStatuses: failureStatusesSchema.optional()
  })
  .refine(({ http, failureStatuses }) => http || failureStatuses === undefined, '"failureStatuses" needs "http: true"')
  .refine(
    ({ methods }) => !Object.hasOwn(methods, HTTP_METHOD),
    `the method "${HTTP_METHOD}" is reserved; write "http: true" instead of declaring it`
  )
  .refine(
    ({ directory, files }) =>
      directory === undefined || files.every((file) => file.startsWith(`${directory.replace(/\/$/, '')}/`)),
    'all files of a service must be inside its "directory"; move them there, and use "files" only for files that would otherwise be left out'
  )
  .refine(
    ({ directory, early }) => directory === undefined || early !== true,
    'a service with a "directory" runs inside its state directory, so it cannot start before the state is ready; remove "early"'
  )
  .refine(
    ({ directory, application }) => directory !== undefined || application === undefined,
    '"application" needs a "directory"'
  )
  .refine(
    ({ listen, application }) => application?.overlap !== true || typeof listen !== 'number',
    '"overlap" excludes a fixed port, because two versions cannot listen on it'
  )
  .refine(
    ({ methods, http }) => http || Object.keys(methods).length > 0,
    'declare its "methods", or write "http: true"'
  )

export type TransformProgram = z.infer<typeof transformProgramSchema>
export type ObjectProgram = z.infer<typeof objectProgramSchema>

/**
 * Returns the paths to include in the bundle for a program. These are its `files`, plus either its `directory` or the command
 * arguments that start with "./". If there is a directory, the arguments refer to files inside it.
 */
export function filesOf(
  program: (TransformProgram & Pick<Partial<ObjectProgram>, 'health' | 'directory'>) | SharedRecipe
): string[] {
  const { files, directory } = program
  if (directory !== undefined) return [...files, directory]
  if ('ready' in program) return []
  const { command, health = [] } = program
  return [...files, ...[...command, ...health].filter((word) => word.startsWith('./'))]
}

export type Program =
  | ({ role: 'object' } & ObjectProgram)
  | ({ role: 'transform' } & TransformProgram)
  | ({ role: 'server' } & ServerProgram)
  | ({ role: 'unit' } & UnitProgram)

/** Returns a class's needs, extended by the environment files that its programs read. */
export function needsWith(needs: Needs | undefined, programs: readonly unknown[]): Needs | null {
  const files = programs.flatMap((program) => {
    const { environment } = Object(program) as Partial<TransformProgram>
    return environment === undefined ? [] : [environment.file]
  })
  if (files.length === 0) return needs ?? null
  return { ...needs, files: [...new Set([...(needs?.files ?? []), ...files])] }
}
