/**
 * The keys of an application, which is a program whose code is replaced by each version while its data stays (SPEC Y30). Each key is
 * declared once, in `APPLICATION_KEYS`. The service file, `upgrade.ts` and the description in the bundle take it from there.
 */

import { z } from 'zod'
import { hostLabelSchema, MAX_WORKERS, workerNameSchema } from '../../names.ts'
import { parseDuration } from '../../schedule/duration.ts'
import { volumeDirectorySchema } from '../permissions.ts'
import { commandSchema, MAX_VARIABLES, variableNameSchema } from '../program-fields.ts'
import { STOP_SIGNALS } from '../stop-signals.ts'
import { withoutTrailingSlash } from './application-paths.ts'
import { DATABASE_FEATURE, databaseSchema } from './database.ts'
import { longPollsSchema } from './long-polls.ts'
import { adviseMove, areNested, findVolume, type Volumes } from './volumes.ts'

const MAX_PATHS = 64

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
  .regex(/^(?!!|\.?\/?$|(.*\/)?\.\.(\/|$))[^\0]+$/, 'expected a pattern like "*.bak" or "/var/cache"')

const TABLE_ADVICE = 'write only its name, such as objectcache, or a pattern such as "cache_*"'

export const tablePatternSchema = z
  .string(`this is not a table; ${TABLE_ADVICE}`)
  .max(200)
  .regex(/^[\p{L}\p{N}_$*-]+$/u, { error: `this is not a table; ${TABLE_ADVICE}`, abort: true })
  .regex(/[\p{L}\p{N}]/u, {
    error: 'this would hide lost data in any table; name the tables that hold caches',
    abort: true
  })
  .regex(/^[^*]*(\*[^*]*){0,2}$/, 'this pattern has too many wildcards; use at most two')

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

const MAX_VOLUMES = 16

const volumesSchema = z
  .record(
    z.string(),
    volumeDirectorySchema,
    'expected paths with the directories of the host; write them as in { uploads: /mnt/uploads }, or use "data" for the files that each host keeps for itself'
  )
  .superRefine((volumes, context) => {
    const paths = Object.keys(volumes)
    const refuse = (message: string, ...path: string[]): void => context.addIssue({ code: 'custom', path, message })
    if (paths.length > MAX_VOLUMES) return refuse(`there are too many volumes; list at most ${MAX_VOLUMES}`)
    for (const path of paths) {
      const outer = paths.find((one) => path.startsWith(`${one}/`))
      if (!assetDirectorySchema.safeParse(path).success)
        refuse('this is not a path inside the application; write it first, as in { uploads: /mnt/uploads }', path)
      else if (outer !== undefined) refuse(`this is inside the volume ${outer}; remove one of the two`, path)
    }
  })

/** Refuses a volume in the place of something that the peers keep or send. */
export function checkVolumePlaces(
  fields: { data: readonly string[]; assets?: Record<string, string> | undefined; volumes?: Volumes | undefined },
  context: z.core.$RefinementCtx
): void {
  const { data, assets = {}, volumes = {} } = fields
  for (const [path, directory] of Object.entries(volumes)) {
    const entry = data.map(withoutTrailingSlash).find((one) => areNested(one, path))
    if (entry === undefined) continue
    const unlist =
      entry.length < path.length ? `list the other parts of ${entry} in "data"` : `remove ${entry} from "data"`
    const message = `this volume would hide files in "data"; ${unlist}. If the hosts have files there, ${adviseMove(path, directory)} (docs/tasks/application-storage.md#store-uploads)`
    context.addIssue({ code: 'custom', path: ['volumes', path], message })
  }
  for (const [prefix, directory] of Object.entries(assets)) {
    const message = `${directory} is in a volume, which the peers never send; let the service or a web server send those files`
    if (findVolume(directory, volumes) !== undefined)
      context.addIssue({ code: 'custom', path: ['assets', prefix], message })
  }
}

function timeLimitSchema(most: string): z.ZodString {
  const advice = `expected a duration from 1s to ${most}; write it with its unit, such as 90s or 5m`
  const isAllowed = (ms = 0): boolean => ms >= 1_000 && ms <= parseDuration(most)!
  return z.string(advice).refine((text) => isAllowed(parseDuration(text) ?? undefined), advice)
}

const stopSignalSchema = z.enum(STOP_SIGNALS, `this is not a stop signal; write one of ${STOP_SIGNALS.join(', ')}`)

export const workerFields = {
  command: commandSchema,
  label: hostLabelSchema.optional(),
  stopSignal: stopSignalSchema.optional()
}

export const smokeTestFields = { command: commandSchema, limit: timeLimitSchema('1h').optional() }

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

const variableValueSchema = z
  .string()
  .max(4000)
  .regex(/^[^\0]*$/)

const variablesSchema = z
  .record(variableNameSchema, variableValueSchema)
  .refine((variables) => Object.keys(variables).length <= MAX_VARIABLES, `at most ${MAX_VARIABLES} variables`)

const NODE_FORM = 'write it as in { version: 22, path: /usr/bin/node }'
const MAJOR_FORM = 'expected the major version alone; write a number such as 22'
const NODE_PATH_FORM =
  'expected the path of a program named "node", on the host or in the release; write it as in /usr/bin/node or vendor/bin/node'

const nodeFields = {
  version: z.int(MAJOR_FORM).min(1, MAJOR_FORM).max(999, MAJOR_FORM),
  // The program is found through PATH, where a colon separates the directories.
  path: z
    .string(NODE_PATH_FORM)
    .max(200)
    .regex(/^\/?((?!\.\.\/|[~$])[^/:\0\n]+\/)+node$/, NODE_PATH_FORM)
}

const HOST_ADVICE = 'this is not a host name; write one that the service accepts, such as shop.example'

interface KeyDeclaration {
  /** Validates the value. Its `describe` is the help that editors show for a service file, unless that file has a form of its own. */
  schema: z.ZodType
  /**
   * What a peer must have to run a version that sets the key, and the first release of upstart-peer that has it. Only the keys of
   * release 0.5.0 have no feature. A key with a feature is optional and has no default, and `false` does not set it.
   */
  feature?: { name: string; since: string }
  /** Whether `deploy` computes the value for another key, so that a service file cannot set it. */
  isComputed?: true
}

const ASSETS = { name: 'assets', since: '0.6.0' } as const
const TIME_LIMITS = { name: 'time-limits', since: '0.6.0' } as const

/** Bundles list the keys and their features in this order, so a new key goes at the end. */
const APPLICATION_KEYS = {
  /**
   * The files and directories that every version keeps, relative to the program's `directory`. A SQLite database includes its
   * companion files. An entry that ends with "/" is a directory, and is created if it is missing. For any other entry, only the
   * parent directory is created.
   */
  data: { schema: z.array(dataPathSchema).max(MAX_PATHS) },
  /** Patterns with `*`, `?` and `**` for the files that a version may drop. They are added to `DEFAULT_SCRATCH`. */
  scratch: { schema: z.array(scratchPatternSchema).max(MAX_PATHS).default([]) },
  /** Environment variables for all commands of the program. The host's secrets take precedence. */
  variables: {
    schema: variablesSchema
      .default({})
      .describe('Environment variables for all commands on the hosts. Every peer can read them.')
  },
  /** Converts the data in place, in the new code, before each version first starts. Only a rehearsal limits its time. */
  migrate: { schema: commandSchema.optional() },
  /**
   * Reverses `migrate` before a rollback, on the peers where `migrate` has changed the data. It runs in the newer code, and
   * `UPSTART_PREVIOUS_CODE` names a directory that contains the older code.
   */
  revert: { schema: commandSchema.optional() },
  /** Whether every difference that a rehearsal finds halts the roll-out. The default is false. */
  strict: { schema: z.boolean().default(false).describe('Whether every changed response halts the roll-out.') },
  /** Whether a version starts while the old one serves, so that no request waits. It needs a service without `data`. */
  overlap: {
    schema: z
      .boolean()
      .optional()
      .describe(
        'Whether a release starts while the old version serves, so that no request waits. It excludes `data` and `port`.'
      ),
    feature: { name: 'overlap', since: '0.6.0' }
  },
  /**
   * Maps prefixes of request paths to shipped directories, like `{ '/static/': 'staticfiles' }`. If the program responds with 404
   * below a prefix, the peer sends the file of the running, the next or the previous version.
   */
  assets: { schema: assetsSchemaOf(assetDirectorySchema).optional(), feature: ASSETS },
  /** The paths in those directories that were symlinks when the version was packed. The peer sends nothing at or below them. */
  assetSymlinks: { schema: z.array(z.string()).max(MAX_ASSET_SYMLINKS).optional(), feature: ASSETS, isComputed: true },
  /** How long the program may take to become healthy, like '5m'. The default is '1m'. */
  startsWithin: {
    schema: timeLimitSchema('1d')
      .optional()
      .describe('How long the service may take to become healthy. The default is 1m.'),
    feature: TIME_LIMITS
  },
  /** How long the program may take to exit after its stop signal. The default is '30s'. */
  stopsWithin: {
    schema: timeLimitSchema('1h')
      .optional()
      .describe('How long the service may take to exit after its stop signal. The default is 30s.'),
    feature: TIME_LIMITS
  },
  /**
   * Background processes by name. They run only while the version is committed, on every peer of the program or on those with the
   * `label`, like 'clock=here'.
   */
  workers: {
    schema: byWorkerSchema(z.strictObject(workerFields)).optional(),
    feature: { name: 'workers', since: '0.6.0' }
  },
  /** Migrates a database that all hosts share, on the host that the schedule names. Only `deploy` of a service file sets it (SPEC L40). */
  migrateOnce: { schema: commandSchema.optional(), feature: { name: 'migrate-once', since: '0.6.0' } },
  /** Patterns for the scratch files that a version takes over, because they check their own inputs. */
  caches: {
    schema: z.array(scratchPatternSchema).max(MAX_PATHS).optional(),
    feature: { name: 'caches', since: '0.6.0' }
  },
  /**
   * Whether `migrate` is left out if it does nothing on a copy of the data. That is sound only if the command records in the data
   * what it has applied.
   */
  skipNoopMigrate: {
    schema: z
      .boolean()
      .optional()
      .describe(
        'Whether `migrate` is left out if it does nothing on a copy. The command must record in `data` what it has applied.'
      ),
    feature: { name: 'skip-noop-migrate', since: '0.6.0' }
  },
  /** The tables that rehearsals do not compare, like 'cache_*'. Peers keep their rows. */
  scratchTables: {
    schema: z.array(tablePatternSchema).max(MAX_PATHS).optional(),
    feature: { name: 'scratch-tables', since: '0.7.0' }
  },
  /** The signal that stops the program. Each worker has its own. The default is 'SIGTERM'. */
  stopSignal: {
    schema: stopSignalSchema
      .optional()
      .describe('The signal that stops `command`. Each worker has its own. The default is SIGTERM.'),
    feature: { name: 'stop-signal', since: '0.7.0' }
  },
  /**
   * Maps paths in the program's `directory` to directories of the host, like `{ uploads: '/mnt/uploads' }`. The peers never copy or
   * change those. Each host must allow them with `write:PATH`.
   */
  volumes: { schema: volumesSchema.optional(), feature: { name: 'volumes', since: '0.7.0' } },
  /**
   * The Node.js of all commands: its major version, and the path of its program on the host or in the program's `directory`. The default is the peer's own Node.js.
   */
  node: {
    schema: z
      .strictObject(nodeFields, `expected a major version and a path; ${NODE_FORM}`)
      .optional()
      .describe('The major `version` of Node.js for all commands, and its `path` on the hosts or in the release.'),
    feature: { name: 'node', since: '0.8.0' }
  },
  /** The `Host` header of the peer's own requests, like 'shop.example'. The default is '127.0.0.1'. */
  healthHost: {
    schema: z
      .string(HOST_ADVICE)
      .regex(/^\w[\w.-]{0,252}(:\d{1,5})?$/, HOST_ADVICE)
      .optional()
      .describe('The name in the Host header of health checks and smoke tests. The default is 127.0.0.1.'),
    feature: { name: 'health-host', since: '0.8.0' }
  },
  /** The paths whose requests wait for news, like '/poll'. A `*` stands for one segment. */
  longPolls: {
    schema: longPollsSchema.optional().describe('The paths whose requests wait for news. `*` stands for one segment.'),
    feature: { name: 'long-polls', since: '0.9.0' }
  },
  /**
   * Tests a release on its first hosts, which reach it at `UPSTART_URL`. The `limit` of its time is '5m' by default.
   */
  smokeTest: {
    schema: z.strictObject(smokeTestFields).optional(),
    feature: { name: 'smoke-test', since: '0.9.0' }
  },
  /**
   * Names the variable with the address of the PostgreSQL database, on a private copy of which `migrateOnce` is rehearsed. Only
   * `deploy` of a service file sets it (SPEC L54).
   */
  database: { schema: databaseSchema.optional(), feature: { name: DATABASE_FEATURE, since: '0.9.0' } },
  /**
   * Values that take precedence over `variables` and the secrets while this version is rehearsed, also for the old code. A service
   * file has them as `rehearse.variables`.
   */
  rehearsalVariables: { schema: variablesSchema.optional(), feature: { name: 'rehearsal-variables', since: '0.10.0' } }
} as const satisfies Record<string, KeyDeclaration>

type Declarations = typeof APPLICATION_KEYS
type Key = keyof Declarations
type KeyWith<Part> = { [One in Key]: Declarations[One] extends Part ? One : never }[Key]
type SettableKey = Exclude<Key, KeyWith<{ isComputed: true }>>
export type FeatureKey = Extract<SettableKey, KeyWith<{ feature: object }>>
type CompiledKey = Exclude<SettableKey, FeatureKey>
type Shape = { -readonly [One in keyof Declarations]: Declarations[One]['schema'] }

const declarations: Record<Key, KeyDeclaration> = APPLICATION_KEYS
const hasFeature = (key: Key): boolean => declarations[key].feature !== undefined

const ALL_KEYS = Object.keys(APPLICATION_KEYS) as Key[]
/** The keys that a service file can set. */
export const SETTABLE_KEYS = ALL_KEYS.filter((key): key is SettableKey => declarations[key].isComputed !== true)
export const FEATURE_KEYS = SETTABLE_KEYS.filter((key): key is FeatureKey => hasFeature(key))
/** The keys that are also compiled into the modules of a bundle. Release 0.5.0 reads those strictly, and knows no others. */
export const COMPILED_KEYS = SETTABLE_KEYS.filter((key): key is CompiledKey => !hasFeature(key))

export const featureOf = (key: FeatureKey): Declarations[FeatureKey]['feature'] => APPLICATION_KEYS[key].feature

/** Returns the schemas of some keys, by key. */
export const shapeOf = <Chosen extends Key>(keys: readonly Chosen[]): Pick<Shape, Chosen> =>
  Object.fromEntries(keys.map((key) => [key, declarations[key].schema])) as Pick<Shape, Chosen>

/** Whether a value sets its key. A switch that is off must not make a version require its feature. */
export const isSet = (key: Key, value: unknown): boolean => (value === false ? !hasFeature(key) : value !== undefined)

/** Copies those of the given keys that are set, in the order of `keys`. */
export function pickKeys<Fields extends { [One in Chosen]?: unknown }, Chosen extends Key>(
  fields: Fields,
  keys: readonly Chosen[]
): Pick<Fields, Chosen> {
  const set = keys.filter((key) => isSet(key, fields[key]))
  return Object.fromEntries(set.map((key) => [key, fields[key]])) as Pick<Fields, Chosen>
}

export const applicationSchema = z
  .strictObject(shapeOf(ALL_KEYS) as Shape)
  .superRefine(checkVolumePlaces)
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
/** An application as its author writes it, where only `data` is required. */
export type ApplicationFields = Pick<Application, 'data'> & Partial<Application>
