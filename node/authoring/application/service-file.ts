/**
 * Reads the service file, which describes an application in its own repository (SPEC U30).
 * The JSON Schema for editors is generated from the schema here.
 */

import { existsSync } from 'node:fs'
import { basename, dirname, isAbsolute, join, normalize, resolve } from 'node:path'
import { isScalar, isSeq, visit } from 'yaml'
import { z } from 'zod'
import { didYouMean } from '../../../src/did-you-mean.ts'
import { attempt, partsOfIssue, Refusal } from '../../../src/errors.ts'
import { deepest, describeIssue, show } from '../../../src/field-issues.ts'
import { hostLabelSchema, nameSchema } from '../../../src/names.ts'
import { DURATION_FORM, exactDuration, parseDuration } from '../../../src/schedule/duration.ts'
import { MAX_PORT } from '../../../src/schedule/markers.ts'
import {
  assetDirectorySchema,
  assetsSchemaOf,
  byWorkerSchema,
  checkVolumePlaces,
  SETTABLE_KEYS,
  shapeOf,
  smokeTestFields,
  tablePatternSchema,
  workerFields
} from '../../../src/upgrade/application/application.ts'
import {
  ApplicationPaths,
  isBareName,
  withoutTrailingSlash
} from '../../../src/upgrade/application/application-paths.ts'
import { databaseFields } from '../../../src/upgrade/application/database.ts'
import { filePathSchema, missingPermissions, type Needs, needsSchema } from '../../../src/upgrade/permissions.ts'
import { objectProgramSchema } from '../../../src/upgrade/program.ts'
import { variableNameSchema } from '../../../src/upgrade/program-fields.ts'
import { writtenScheduleSchema } from '../../../src/upgrade/written-schedule.ts'
import { hideUrlPasswords } from '../../../src/url-passwords.ts'
import { parseYamlFile, readYamlBytes, type YamlFile } from '../../base/encoding/yaml-file.ts'
import { unreadable } from '../../base/os/system-errors.ts'
import { isFile, SYSTEM } from '../pack/programs/file-trees.ts'

export const SERVICE_FILE = 'upstart-service.yaml'
const SERVICE_FILE_NAMES: readonly string[] = [SERVICE_FILE, 'upstart-service.yml']

const MAX_PATHS = 64
const MAX_LINE = 3900

const EXTERNAL_DATABASE =
  '"migrate" is only for the files in "data". An external database, such as PostgreSQL, is not copied, rehearsed or rolled back'

/** Keys of similar tools and of upgrade.ts, whose spelling does not suggest the right key. */
const SYNONYMS: Readonly<Record<string, string>> = {
  env: 'variables',
  environment: 'secrets',
  start: 'command',
  run: 'command',
  release: 'migrate',
  transform: 'migrate',
  undo: 'revert',
  mounts: 'volumes',
  static: 'assets',
  cache: 'caches',
  loses: 'scratchTables',
  asset_path: 'assets',
  ignore: 'exclude',
  files: 'include',
  listen: 'port',
  startTimeout: 'startsWithin',
  stopTimeout: 'stopsWithin',
  stop_grace_period: 'stopsWithin',
  signal: 'stopSignal',
  KillSignal: 'stopSignal',
  permissions: 'needs',
  processes: 'workers',
  jobs: 'workers',
  cmd: 'command',
  engines: 'node',
  runtime: 'node',
  nodeVersion: 'node',
  test: 'smokeTest',
  smoke: 'smokeTest'
}
/** Keys that would apply to one release only. */
const PER_RELEASE: Readonly<Record<string, string>> = {
  version: '"deploy" takes the next number of the fleet',
  description: '"deploy" takes the subject of the commit',
  past: 'pass the adapter with "upstart deploy --past FILE"',
  future: 'pass the adapter with "upstart deploy --future FILE"'
}

/** @param form says what to write instead of a value that is no mapping */
function mapping<Shape extends z.ZodRawShape>(shape: Shape, form?: string) {
  const error: z.core.$ZodErrorMap = (issue) => {
    if (issue.code === 'invalid_type' && form !== undefined) return `expected a mapping; ${form}`
    if (issue.code !== 'unrecognized_keys') return undefined
    const key = issue.keys[0]!
    const keys = Object.keys(shape)
    if (Object.hasOwn(PER_RELEASE, key)) return `unknown key; remove it, because ${PER_RELEASE[key]}`
    const meant = keys.find((one) => one === SYNONYMS[key]) ?? key
    return `unknown key${didYouMean(meant, keys) || `; the keys are ${keys.join(', ')}`}`
  }
  return z.strictObject(shape, { error })
}

const orMissing =
  (fix: string): z.core.$ZodErrorMap =>
  ({ input }) =>
    `${input === undefined ? 'this key is missing' : `${show(input)} is not valid`}; ${fix}`

const line = (example: string) =>
  z
    .string({ error: orMissing(`write a shell line, such as "${example}"`) })
    .trim()
    .min(1)
    .max(MAX_LINE)
    .regex(/^[^\0]*$/)

/** Whitespace, or a comma outside of the braces of a glob pattern. */
const SEPARATOR = /(?:\s|,(?![^{]*\}))+/

/** A single value may stand for a list. An entry that would silently match nothing is refused, because data would then be shipped. */
function toList(given: unknown, context: z.core.$RefinementCtx): unknown {
  const entries: unknown = typeof given === 'string' ? [given] : given
  if (typeof given === 'string' && SEPARATOR.test(given)) {
    const words = given.split(SEPARATOR).filter((word) => word !== '')
    const written = words.map((word) => (/^[\w./][\w./-]*$/.test(word) ? word : JSON.stringify(word)))
    const single = given.includes('\n') ? '' : `, or [${JSON.stringify(given)}] if it is one name`
    const message = `${show(given)} would be one entry; write the list in brackets, as in [${written.join(', ')}]${single}`
    context.addIssue({ code: 'custom', message })
  }
  for (const [index, entry] of (Array.isArray(entries) ? entries : []).entries()) {
    if (typeof entry !== 'string' || !entry.includes('\\')) continue
    const message = `${entry} has a backslash; write ${entry.replaceAll('\\', '/')}`
    context.addIssue({ code: 'custom', message, path: [index] })
  }
  return entries
}

const list = <Item extends z.ZodType>(item: Item) => z.preprocess(toList, z.array(item).max(MAX_PATHS)).default([])

/** An empty list must not make the release need a newer peer. */
const unlessEmpty = (all: string[]): string[] | undefined => (all.length === 0 ? undefined : all)

const isOutside = (path: string): boolean => isAbsolute(path) || /^(~|\.\.)(\/|$)/.test(normalize(path))

/** A path inside the application, which is normalized. */
const innerPath = (fixIfOutside: string) =>
  z
    .string()
    .min(1)
    .max(200)
    .refine((path) => !isOutside(path), {
      error: ({ input }) => `${input} is outside of the application's directory; ${fixIfOutside}`,
      abort: true
    })
    .overwrite(normalize)
    .refine((path) => !/^\.\/?$/.test(path), {
      error: 'this is the whole application; list single files and directories',
      abort: true
    })

/** Accepts "./" and trailing slashes. An empty mapping must not make the release need a newer peer. */
function normalizeVolumes(given: unknown, context: z.core.$RefinementCtx): unknown {
  if (!z.core.util.isPlainObject(given)) return given
  const volumes = new Map<string, unknown>()
  for (const [written, directory] of Object.entries(given)) {
    const path = withoutTrailingSlash(normalize(written))
    if (volumes.has(path))
      context.addIssue({ code: 'custom', path: [written], message: `${path} is listed twice; remove one of the two` })
    volumes.set(path, typeof directory === 'string' ? directory.replace(/(?<=.)\/$/, '') : directory)
  }
  return volumes.size === 0 ? undefined : Object.fromEntries(volumes)
}

const hostLabel = z
  .string({ error: orMissing('write a label of the hosts, such as "label: role=till"') })
  .pipe(hostLabelSchema)

const workerLine = line('celery -A shop worker')
const longWorker = mapping({ ...workerFields, command: workerLine, label: hostLabel.optional() })
const worker = z.union([workerLine, longWorker], {
  error: orMissing('write a shell line, or its "command" and a "label" in braces')
})

/** Peers read only whole numbers, so "2.5s" becomes "2500ms". Any other value stays as it is written. */
function toWholeDuration(given: unknown): unknown {
  const [, amount, unit] = /^(\d{1,6}\.\d{1,3}) ?([a-z]+)$/.exec(typeof given === 'string' ? given : '') ?? []
  const unitMs = parseDuration(`1${unit}`)
  return unitMs === undefined ? given : exactDuration(Math.round(Number(amount) * unitMs))
}

const withFractions = <Schema extends z.ZodType>(schema: z.ZodOptional<Schema>) =>
  z.preprocess(toWholeDuration, schema).optional()

const smokeLine = line('curl --fail $UPSTART_URL/')
const smokeTest = z.union([smokeLine, mapping({ command: smokeLine, limit: withFractions(smokeTestFields.limit) })], {
  error: orMissing('write a shell line, or its "command" and a "limit" in braces')
})

const rehearsing = z.enum(['canaries', 'all', 'none'])
const duration = z
  .string()
  .refine((text) => (parseDuration(text) ?? 0) > 0, `this is not a duration; write ${DURATION_FORM}`)
const program = objectProgramSchema.shape
const application = shapeOf(SETTABLE_KEYS)
const COPY_INSIDE = 'let "build" copy it into that directory'
const DATA_OUTSIDE =
  'let the service keep its data below its working directory, and write a relative path, or use "volumes"'

const dataPath = innerPath(DATA_OUTSIDE).pipe(application.data.element)
const dataFile = mapping({
  file: dataPath.refine((path) => !path.endsWith('/'), 'a path that ends with a slash is a directory; remove the slash')
})
const dataEntry = z.union([dataPath, dataFile], {
  error: ({ input, errors: [ofPath] }) =>
    typeof input === 'string'
      ? ofPath?.[0]?.message
      : `${show(input)} is not valid; write a path, or a file as in { file: htpasswd }`
})
const pathOf = (entry: z.infer<typeof dataEntry>): string => (typeof entry === 'string' ? entry : entry.file)

/** A sandbox has only the system directories, and the paths in `needs`. */
function checkNodeVisible(path: string, files: readonly string[], context: z.core.$RefinementCtx): void {
  if (!isAbsolute(path) || SYSTEM.test(path)) return
  if (missingPermissions({ files: [path] }, files).length === 0) return
  const installation = path.replace(/(?<=.)\/bin\/node$/, '')
  const message = `the sandbox would hide ${path}; add "needs: { files: [${installation}] }", or install Node.js below /usr`
  context.addIssue({ code: 'custom', path: ['node', 'path'], message })
}

/** A cache is a scratch file too, so it is neither shipped nor taken for a stray file. */
export function listScratch({ scratch, caches = [] }: { scratch: string[]; caches?: string[] | undefined }): string[] {
  return [...scratch, ...caches]
}

/** The hash of a release's contents depends on this order. In another order, an unchanged service would be deployed again. */
const orderedKeys = {
  name: z
    .string({ error: orMissing('write the name of the service, such as "name: Shop"') })
    .pipe(nameSchema)
    .describe('The name of the service.'),
  command: line('node server.js').describe('The shell line that starts the service. It must listen on $PORT.'),
  workers: byWorkerSchema(worker)
    .refine((all) => !Object.hasOwn(all, 'stopSignal'), {
      path: ['stopSignal'],
      error: 'this would be the name of a worker; write it as in "jobs: { command: …, stopSignal: SIGINT }"'
    })
    // Without a worker, the release must not need a newer peer.
    .transform((all) => (Object.keys(all).length === 0 ? undefined : all))
    .optional()
    .describe(
      'Background processes by name. Each is a shell line, or a `command` with the `label` of its hosts or a `stopSignal`.'
    ),
  hosts: z
    .union([z.enum(['one', 'each']), mapping({ label: hostLabel })], {
      error: orMissing('write "hosts: one" for a single instance, or "hosts: each" to give every host its own data')
    })
    .describe('Whether one host, each host, or each host with a `label` runs the service. Each host has its own data.'),
  build: line('npm ci').optional().describe('A shell line that `deploy` runs on the deploying machine first.'),
  node: application.node,
  include: list(innerPath(COPY_INSIDE)).describe(
    'Paths or glob patterns to ship although git does not track them, such as the output of `build`.'
  ),
  exclude: list(
    z
      .string()
      .min(1)
      .max(200)
      .refine((pattern) => !pattern.startsWith('!'), 'a pattern cannot be negated; list what to leave out')
  ).describe('Glob patterns not to ship. A pattern without a slash matches at any depth.'),
  data: list(dataEntry).describe(
    'The files and directories that every release keeps. Write a file without an extension as `{ file: PATH }`. Only committed files are shipped, as initial contents.'
  ),
  volumes: z
    .preprocess(normalizeVolumes, application.volumes)
    .optional()
    .describe(
      'Paths in the working directory, each with a directory of the host, such as a mount that all hosts share.'
    ),
  scratch: list(application.scratch.unwrap().element).describe(
    'Patterns for caches and logs that a release may drop, in addition to the usual ones.'
  ),
  caches: list(application.scratch.unwrap().element)
    .transform(unlessEmpty)
    .optional()
    .describe('Patterns for caches that check their own inputs, such as that of Bootsnap. A release keeps them.'),
  migrate: line('python3 manage.py migrate')
    .optional()
    .describe('A shell line that converts the files in `data` before a release starts.'),
  skipNoopMigrate: application.skipNoopMigrate,
  scratchTables: list(tablePatternSchema)
    .transform(unlessEmpty)
    .optional()
    .describe('Tables, such as caches, whose rows may change or vanish without halting a release.'),
  revert: line('./bin/revert').optional().describe('A shell line that reverses `migrate` before a rollback.'),
  migrateOnce: line('python3 manage.py migrate')
    .optional()
    .describe('A shell line that migrates a database server. One host runs it before any host starts the release.'),
  assets: assetsSchemaOf(innerPath(COPY_INSIDE).overwrite(withoutTrailingSlash).pipe(assetDirectorySchema))
    .optional()
    .describe(
      'Prefixes of request paths, each with a shipped directory. If the service lacks a file, the peer sends that of the running, the next or a recent release.'
    ),
  variables: application.variables,
  publicVariables: list(variableNameSchema).describe(
    'The names of variables that look like secrets, but whose values anybody may read.'
  ),
  secrets: mapping({ file: filePathSchema, names: list(variableNameSchema) })
    .optional()
    .describe('An environment `file` on each host, and the `names` that it must set.'),
  needs: mapping({ network: z.boolean().optional(), files: needsSchema.shape.files })
    .optional()
    .describe('Whether the service uses the `network`, and the `files` of the host that it reads.'),
  healthPath: program.healthPath.describe(
    'The path that must respond with a status below 500. The default is /health.'
  ),
  healthHost: application.healthHost,
  health: line('./bin/check')
    .refine(
      (text) => !/^\/\S*$/.test(text) || SYSTEM.test(text),
      'this key takes a command; write the path of a request as "healthPath"'
    )
    .optional()
    .describe('A shell line that exits with 0 if the service is healthy. It replaces `healthPath`.'),
  port: z.int().min(1).max(MAX_PORT).optional().describe('The fixed port of a service that ignores $PORT.'),
  overlap: application.overlap,
  startsWithin: withFractions(application.startsWithin),
  stopsWithin: withFractions(application.stopsWithin),
  stopSignal: application.stopSignal,
  writesWithin: program.writesWithin.describe(
    'How long the service needs after a response to write its data, up to 3s.'
  ),
  failureStatuses: program.failureStatuses.describe('The HTTP statuses that count as failures. The default is [5xx].'),
  longPolls: application.longPolls,
  schedule: writtenScheduleSchema.optional().describe('When each peer upgrades. By default, a canary goes first.'),
  rehearse: z
    .union([
      rehearsing,
      mapping({
        peers: rehearsing.optional(),
        limit: withFractions(duration.optional()),
        variables: application.rehearsalVariables.unwrap().optional()
      })
    ])
    .optional()
    .describe(
      'Which peers rehearse a release: canaries (the default), all or none. `limit` is 5m by default. `variables` overrides variables and secrets in rehearsals.'
    ),
  smokeTest: smokeTest
    .optional()
    .describe(
      'A shell line that each canary runs against a new release at $UPSTART_URL, or its `command` with a time `limit`, which is 5m by default.'
    ),
  database: z
    .union(
      [z.literal('none'), mapping({ ...databaseFields, lockLimit: withFractions(databaseFields.lockLimit) })],
      'expected a mapping or "none"; write it as in { postgres: DATABASE_URL }'
    )
    .optional()
    .describe(
      'Rehearses `migrateOnce` on a private copy. `postgres` names the variable or secret with the URL, and `direct` one that leads past a pooler. `lockLimit` is 5s by default. With none, `migrateOnce` runs without a rehearsal.'
    )
}

const isUnordered = <Key extends string>(
  key: Key
): key is Exclude<Key, keyof typeof orderedKeys | 'rehearsalVariables'> =>
  !(key in orderedKeys) && key !== 'rehearsalVariables'

/** Every other key of an application is written as `application.ts` declares it. */
const otherKeys = shapeOf(SETTABLE_KEYS.filter(isUnordered))

const isRehearsed = (database: unknown): database is object => typeof database === 'object'

function checkDatabase(settings: z.infer<z.ZodObject<typeof orderedKeys>>, context: z.core.$RefinementCtx): void {
  const { database, migrateOnce, rehearse, variables, secrets } = settings
  if (!isRehearsed(database)) return
  const refuse = (message: string, ...path: string[]): void => context.addIssue({ code: 'custom', path, message })
  if (migrateOnce === undefined)
    refuse('there is no "migrateOnce" to rehearse; add that key, or remove this one', 'database')
  if ((typeof rehearse === 'object' ? rehearse.peers : rehearse) === 'none')
    refuse('"database" asks for a rehearsal; remove this key, or write "database: none"', 'rehearse')
  for (const field of ['postgres', 'direct'] as const) {
    const name = database[field]
    if (name === undefined || Object.hasOwn(variables, name) || secrets?.names.includes(name)) continue
    refuse(`the service has no such variable; list it in the "names" of "secrets"`, 'database', field)
  }
}

export const serviceSchema = mapping({ ...orderedKeys, ...otherKeys })
  .superRefine((settings, context) => checkVolumePlaces({ ...settings, data: settings.data.map(pathOf) }, context))
  .superRefine(({ node, needs }, context) => checkNodeVisible(node?.path ?? '', needs?.files ?? [], context))
  .refine(({ migrate, revert }) => migrate !== undefined || revert === undefined, {
    path: ['revert'],
    error: 'there is no "migrate" to reverse; add that key, or remove this one'
  })
  .refine(
    ({ data, database, scratchTables = [] }) => data.length > 0 || isRehearsed(database) || scratchTables.length === 0,
    {
      path: ['scratchTables'],
      error:
        'only the SQLite databases in "data" are compared, and the one in "database"; list the database there, or remove this key'
    }
  )
  .refine(({ migrate, skipNoopMigrate }) => migrate !== undefined || skipNoopMigrate !== true, {
    path: ['skipNoopMigrate'],
    error: 'there is no "migrate" to skip; add that key, or remove this one'
  })
  .refine((settings) => listScratch(settings).length <= MAX_PATHS, {
    path: ['caches'],
    error: `this key and "scratch" have more than ${MAX_PATHS} patterns together; combine some of them`
  })
  .superRefine(({ assets = {}, data }, context) => {
    const paths = new ApplicationPaths({ data: data.map(pathOf), scratch: [] })
    for (const [prefix, directory] of Object.entries(assets).filter(([, one]) => paths.isData(one))) {
      const message = `${directory} is in "data", which the peers never send; let the service or a web server send those files`
      context.addIssue({ code: 'custom', path: ['assets', prefix], message })
    }
  })
  .refine(({ migrate, data }) => migrate === undefined || data.length > 0, {
    path: ['migrate'],
    error: `${EXTERNAL_DATABASE}; list the service's database in "data", or rename this key to "migrateOnce"`
  })
  .refine(({ overlap, data }) => overlap !== true || data.length === 0, {
    path: ['overlap'],
    error:
      'the new version would miss what the old one writes to "data" while both run; remove this key, or keep the data in a database server and in "volumes"'
  })
  .refine(({ overlap, port }) => overlap !== true || port === undefined, {
    path: ['overlap'],
    error:
      'two versions cannot listen on the same "port"; let the service listen on $PORT and remove "port", or remove this key'
  })
  .refine(
    ({ migrateOnce, data, database, rehearse = 'none' }) =>
      migrateOnce === undefined || data.length > 0 || isRehearsed(database) || rehearse === 'none',
    {
      path: ['rehearse'],
      error:
        'a service with "migrateOnce" and without "data" has nothing that could be rehearsed; name its address in "database", or remove this key'
    }
  )
  .superRefine(checkDatabase)

type WrittenSettings = z.infer<typeof serviceSchema>

export type ServiceSettings = Omit<WrittenSettings, 'data' | 'database' | 'needs' | 'rehearse' | 'publicVariables'> & {
  database?: Exclude<WrittenSettings['database'], 'none'>
  rehearse?:
    | z.infer<typeof rehearsing>
    | { peers?: z.infer<typeof rehearsing> | undefined; limit?: string | undefined }
    | undefined
  /** The value of `rehearse.variables`, unless that is empty. */
  rehearsalVariables?: Record<string, string>
  data: string[]
  /** The entries of `data` that are declared to be files. */
  dataFiles?: string[]
  needs?: Needs | undefined
  /** Whether the file states that the service needs no network. */
  isOffline?: true
}

/** The variables are a key of the application, because a first release has no settings for rehearsals. */
function splitRehearse(
  rehearse: WrittenSettings['rehearse']
): Pick<ServiceSettings, 'rehearse' | 'rehearsalVariables'> {
  if (typeof rehearse !== 'object') return {}
  const { variables = {}, ...others } = rehearse
  return { rehearse: others, ...(Object.keys(variables).length > 0 && { rehearsalVariables: variables }) }
}

/** Separates the forms that only `deploy` reads from those that peers of all releases know. The order of the keys stays. */
function toSettings({ publicVariables: _, ...written }: WrittenSettings): ServiceSettings {
  const dataFiles = written.data.filter((entry) => typeof entry !== 'string').map(pathOf)
  const { network, files } = written.needs ?? {}
  return {
    ...(written as ServiceSettings),
    data: written.data.map(pathOf),
    ...(dataFiles.length > 0 && { dataFiles }),
    ...splitRehearse(written.rehearse),
    ...(written.database === 'none' && { database: undefined }),
    ...(network === false && { needs: files && { files }, isOffline: true })
  }
}

/**
 * Returns `data` as the peers read it, where a slash marks a directory. They create a missing directory, but must not create one
 * where the service expects to create a file.
 */
export function markDirectories({ settings: { data, dataFiles = [] }, directory }: ServiceFile): string[] {
  const isKnownFile = (path: string): boolean => dataFiles.includes(path) || isFile(join(directory, path))
  return data.map((path) => (isBareName(path) && !isKnownFile(path) ? `${path}/` : path))
}

/** Returns the workers in their long form. */
export const listWorkers = ({ workers = {} }: ServiceSettings): ({ name: string } & z.infer<typeof longWorker>)[] =>
  Object.entries(workers).map(([name, one]) => ({ name, ...(typeof one === 'string' ? { command: one } : one) }))

/** Returns the name by which the file knows a setting. */
export const writtenNameOf = (key: keyof ServiceSettings): string =>
  key === 'rehearsalVariables' ? 'rehearse.variables' : key

export interface ServiceFile {
  /** The path as the user would write it. */
  path: string
  /** The absolute path of the application's directory. */
  directory: string
  settings: ServiceSettings
  /** This is no setting, because it changes nothing in a release. */
  publicVariables: readonly string[]
  /** Whether the file has `database: none`. It is no setting, because it changes nothing in a release. @default false */
  declinesDatabase?: boolean
  /** Returns the file, line and column of a key, for error messages. */
  placeOf(key: keyof ServiceSettings): string
  /** The values that YAML probably reads differently than their author meant. */
  warnings: string[]
}

const listServiceFiles = (directory: string): string[] =>
  SERVICE_FILE_NAMES.map((name) => join(directory, name)).filter((path) => existsSync(path))

export const hasServiceFile = (directory: string): boolean => listServiceFiles(directory).length > 0

/**
 * Returns the service file that a path names, as the file itself or as its directory.
 * @throws Refusal if the directory has a file with each of the two extensions
 */
export function findServiceFile(path: string): string | undefined {
  const [file, other] = listServiceFiles(path)
  if (other !== undefined) throw new Refusal('Usage', `both ${file} and ${other} exist`, { fix: 'remove one of them' })
  return file ?? (/\.ya?ml$/.test(basename(path)) ? path : undefined)
}

/** Refuses valid YAML that means something else than it seems to: a value that loses its first word, and entries that merge. */
function checkScalars({ document, placeOfNode, sourceOf }: YamlFile): void {
  visit(document, {
    Scalar: (_, scalar, enclosing) => {
      const refuse = (problem: string, fix: string): never => {
        throw new Refusal('Malformed', `${placeOfNode(scalar)}: ${problem}`, { fix })
      }
      if (scalar.tag?.startsWith('!'))
        refuse(`YAML reads ${scalar.tag} as a tag, and drops it`, 'put the value in quotes')
      if (!isSeq(enclosing.at(-1))) return
      const source = sourceOf(scalar)
      const isJoined = source.includes('\n') || (scalar.type === 'PLAIN' && source.includes(', '))
      if (isJoined) refuse(`${show(scalar.value)} would be one entry`, 'write each entry on its own line, after "- "')
    }
  })
}

/** The keys whose values stay as they are written, although YAML would read 3.10 or true as another type. */
const TEXT_KEYS = new Set(
  'name command workers build include exclude data scratch caches migrate migrateOnce revert variables health smokeTest rehearse'.split(
    ' '
  )
)

const PATH_KEYS = ['include', 'exclude', 'data', 'scratch', 'caches']

/** Turns a single value into a list if it is clearly one entry despite its spaces, because it is quoted or that path exists. */
function listSinglePaths({ document, values, sourceOf }: YamlFile, directory: string): Record<string, string[]> {
  const lists: Record<string, string[]> = {}
  for (const key of PATH_KEYS) {
    const node = document.get(key, true)
    const value = values[key]
    if (typeof value !== 'string' || !isScalar(node) || sourceOf(node).includes('\n')) continue
    const isQuoted = node.type === 'QUOTE_SINGLE' || node.type === 'QUOTE_DOUBLE'
    if (isQuoted || existsSync(join(directory, value))) lists[key] = [value]
  }
  return lists
}

/** @throws Refusal Malformed, with the position of the first mistake and its fix */
export function parseServiceFile(path: string, bytes: Buffer): ServiceFile {
  // A message may quote any key or value, and often ends up in the log of a CI job.
  const service = attempt(() => parseSettings(path, bytes))
  if (!(service instanceof Refusal)) return { ...service, warnings: service.warnings.map(hideUrlPasswords) }
  throw new Refusal(service.code, hideUrlPasswords(service.problem), {
    fix: service.fix && hideUrlPasswords(service.fix)
  })
}

function parseSettings(path: string, bytes: Buffer): ServiceFile {
  const format = { flag: '', example: 'name: Shop', isText: (key: string) => TEXT_KEYS.has(key) }
  const read = attempt(() => parseYamlFile(path, bytes, format))
  if (read instanceof Refusal)
    throw new Refusal('Malformed', read.problem, {
      fix: read.fix ?? 'correct the YAML'
    })
  checkScalars(read)
  // A key without a value counts as absent, as when all entries of a list are commented out.
  const given = Object.entries({ ...read.values, ...listSinglePaths(read, dirname(path)) }).filter(
    ([key, value]) => value !== null || !Object.hasOwn(serviceSchema.shape, key)
  )
  const parsed = serviceSchema.safeParse(Object.fromEntries(given), { error: describeIssue })
  if (parsed.success)
    return {
      path,
      directory: resolve(dirname(path)),
      settings: toSettings(parsed.data),
      declinesDatabase: parsed.data.database === 'none',
      publicVariables: parsed.data.publicVariables,
      placeOf: (key) => read.placeOf(writtenNameOf(key).split('.')),
      warnings: read.warnings
    }
  const { path: keys, ...issue } = deepest(parsed.error.issues)
  const { problem, fix } = partsOfIssue(issue)
  const name = keys.filter((key) => typeof key === 'string').join('.')
  // A missing key has no line, so it is reported at the start of the file.
  const place = read.document.has(keys[0]) ? read.placeOf(keys) : `${path}:1:1`
  throw new Refusal('Malformed', `${place}: ${name}: ${problem}`, {
    fix: fix ?? 'correct the value (docs/reference/service-file.md)'
  })
}

export async function readServiceFile(path: string): Promise<ServiceFile> {
  return parseServiceFile(path, readYamlBytes(path, unreadable(path, 'write it with "upstart init --app"')))
}
