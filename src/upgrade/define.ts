/**
 * The definition of an upgrade as its author writes it in `upgrade.ts`. It is plain data that refers to modules by
 * path. This file validates it without reading those modules. `pack` later bundles them and builds the manifest.
 */

import { z } from 'zod'
import { explain } from '../canonical-json.ts'
import { didYouMean } from '../did-you-mean.ts'
import { Refusal } from '../errors.ts'
import type { FailureStatus } from '../http-method.ts'
import { hostLabelSchema, nameSchema, versionSchema } from '../names.ts'
import { defaultSchedule, immediately } from '../schedule/dsl.ts'
import { DURATION_FORM, parseDuration } from '../schedule/duration.ts'
import { isMarker, type Marker, namesHosts } from '../schedule/markers.ts'
import { type Condition, MAX_CONSTRAINTS, type Schedule, scheduleSchema, whenSchema } from '../schedule/schedule.ts'
import { type Access, accessSchema } from './access-control.ts'
import type { Application, ApplicationFields } from './application/application.ts'
import { listRequiredFeatures, markFeatures } from './application/required-features.ts'
import { MAX_CLASSES, MAX_METHODS, MAX_REPLACED, type MethodDeclaration } from './manifest.ts'
import { encodeModule, type GeneratedModule } from './module-names.ts'
import { type Needs, needsSchema } from './permissions.ts'
import type { Value } from './plain-value.ts'
import { needsWith, type ObjectProgram, objectProgramSchema, type Program, type TransformProgram } from './program.ts'
import { transformProgramSchema } from './program-fields.ts'
import { listSecretVariables } from './public-variables.ts'
import { describeServer, type ServerProgram, type ServerRecipe, serverProgramSchema } from './server-recipe.ts'
import { type UnitProgram, type UnitRecipe, unitProgramSchema } from './unit-recipe.ts'
import { decodeMarkers } from './version-facts.ts'

/**
 * The path of a module relative to `upgrade.ts`, such as './color-set.ts'. The module may be TypeScript and may import
 * packages, since `pack` bundles it.
 */
export type ModulePath = `./${string}`

/**
 * A migration that is a program in any language (docs/tasks/programs.md). Arguments that start with "./" refer to files next to
 * `upgrade.ts`, and `pack` adds those files to the bundle.
 */
export interface TransformCommand {
  command: string[]
  /**
   * Additional files or directories to include in the bundle. TypeScript files are bundled with the packages that they import.
   * A file that may contain secrets is included only if it is listed here explicitly.
   */
  files?: ModulePath[]
  /** Glob patterns, relative to `upgrade.ts`, for files and directories to leave out, such as 'service/docs' or '**\/*.map'. */
  exclude?: string[]
  /**
   * Environment variables that must stay out of the bundle, such as passwords. `file` is the absolute path of a file on each
   * host, in the format of systemd's `EnvironmentFile`. `names` lists the variables that the file must set. The file is added
   * to the class's `needs`.
   */
  environment?: { file: string; names?: string[] }
}

/** An object that is a program in any language. The program serves HTTP on the socket that is named in its environment. */
export interface ObjectCommand extends TransformCommand {
  methods?: Record<string, MethodDeclaration['kind'] | MethodDeclaration>
  /** Maps each class that the program calls to the version that the program was written against. */
  calls?: Record<string, number>
  /** Whether any member of a group can serve any call of `methods`, as with `static interchangeable` in a class. @default false */
  interchangeable?: boolean
  /** A command that exits with 0 if the object is healthy. @default a GET of `healthPath` must return a status below 500 */
  health?: string[]
  /**
   * The path at which the peer and load balancers check the program's health. Requests for it do not count towards `minimumCalls`.
   * @default '/health'
   */
  healthPath?: string
  /** Whether the program also serves plain HTTP requests from clients (`upstart-peer --proxy`). @default false */
  http?: boolean
  /**
   * Where the program listens. Use `'port'` if it cannot listen on a Unix socket. `PORT` is then set to a free port. Use a
   * number for a service with a fixed port that may ignore `PORT`. The service gets that port if it runs in a sandbox with its
   * own network.
   * @default 'socket'
   */
  listen?: 'socket' | 'port' | number
  /**
   * The directory of an existing service that runs unmodified. Its files are installed in the state directory, and the command
   * runs there, so everything that the service writes next to its code is treated as state.
   */
  directory?: ModulePath
  /**
   * What a service file says about the data in `directory`. Everything else in that directory is replaced by each version. `pack`
   * generates the migration and the rollback, so the class has neither `transform` nor `undo`.
   */
  application?: ApplicationFields
  /**
   * Starts the program while the old version is still serving, which helps if it starts slowly. The program must wait for `POST
   * /start` before it opens its state, and respond once it is ready to serve.
   * @default false
   */
  early?: boolean
  /**
   * How long to keep the service running after its last request, such as '2s'. Use it for a service that responds first, writes
   * on a timer, and does not flush on SIGTERM. The maximum is 3s. Clients wait this much longer during an upgrade.
   * @default up to 3s, if no file has changed since the last request that may have written
   */
  writesWithin?: string
  /** The HTTP statuses that count as failed calls in guards, `status` and metrics, such as ['5xx', 429]. @default ['5xx'] */
  failureStatuses?: FailureStatus[]
}

/** Lists of valid arguments, by method. */
export type CallExamples = Readonly<Record<string, readonly (readonly Value[])[]>>

export type RehearsingPeers = 'canaries' | 'all' | 'none'

/** The hosts that run a class: those with a label, such as `{ label: 'role=store' }`, or each host. */
export type Hosts = 'each' | { label: string }

/** A class that replaces a class of the previous version. Its key in `classes` is the name of the old class. */
export interface ReplacingClass {
  /** The name of the new class. @default the name of the old class */
  becomes?: string
  object: ModulePath | ObjectCommand
  /**
   * The migration. A module must have a `TransformFunction` as its default export. If this is omitted, the class's form
   * converts the state (`upstart-peer/forms`). Without a form, the new object opens the state unchanged.
   */
  transform?: ModulePath | TransformCommand
  /**
   * The reverse migration for `upstart undo`. It converts this version's state back to that of the previous version. The rest
   * of the rollback is derived from the upgrade.
   * @default './undo/transform.ts', if that file exists
   */
  undo?: ModulePath | TransformCommand
  /**
   * The migrations from the other versions that a node may be running. They apply only if this upgrade replaces other upgrades.
   * Each key is a version or a prefix of an upgrade's hash. Null means that the new object opens that version's state
   * unchanged.
   */
  ways?: Record<number | string, ModulePath | TransformCommand | null>
  /** The adapter that serves the new version on nodes that have not upgraded yet. @default derived from the form, if the class has one */
  future?: ModulePath
  /**
   * The adapter that serves the old version after the upgrade. Use `'subtype'` if the new class can handle every old call. Use
   * `'form'` to derive the adapter from the form even though the old class has `needs` that the new class lacks.
   * @default derived from the form, if the class has one
   */
  past?: ModulePath | 'subtype' | 'form'
  /** Where the class runs. @default the `hosts` of the previous version */
  hosts?: Hosts
  /** When each peer upgrades. @default a few peers first, and one member of a group at a time (docs/reference/schedules.md) */
  schedule?: Schedule
  /**
   * The condition under which nodes start the future adapter without waiting for a call. The adapter keeps its own state from
   * then on.
   * @default at the first call
   */
  simulate?: Condition
  /**
   * The network access and files that the class, its migration and its adapters need in addition to their state. A node that
   * sandboxes code upgrades only if its operator has allowed them (`upstart-peer --allow`). `provided` lists the functions
   * that the class and its adapters call through `context.provided`. A node upgrades only once its program provides them.
   */
  needs?: Needs
  /** Restricts methods to certain peers, classes or operators. @default every caller that the fleet admits */
  access?: Access
  /** The specification for `upstart check`. It is not included in the bundle. */
  spec?: ModulePath
  /**
   * What this upgrade changes on purpose, for example to fix a bug. The check and rehearsals then accept that callers can tell
   * the versions apart there. Each item is a method, an HTTP route such as 'GET /invoices/*', or a route and a field of its
   * response such as 'GET /invoices/* total' (docs/reference/rehearsals.md). 'get@2' only allows version 2 to reject the
   * arguments that older clients pass to `get`.
   * @default none
   */
  changes?: string[]
  /**
   * Valid arguments for methods that reject the arguments that the check generates, such as `{ borrow: [['b1', '2026-12-31']] }`.
   * They are not included in the bundle.
   * @default none
   */
  examples?: CallExamples
  /**
   * The data that this upgrade drops or alters on purpose, so that the rollback cannot restore it. Each item is a table, a key
   * prefix or a file, optionally followed by a space and a column or field, such as 'sessions' or 'invoices fax'.
   * @default none
   */
  loses?: string[]
  /**
   * The peers that rehearse the upgrade on their own data before they commit to it, and optionally the time limit, such as
   * `{ peers: 'all', limit: '10m' }`.
   * @default 'canaries', with a limit of 5 minutes
   */
  rehearse?: RehearsingPeers | { peers?: RehearsingPeers; limit?: string }
  new?: never
}

/** A class that no earlier version has. Every class in version 1 is new. In later versions, a new class must set `new: true`. */
export interface NewClass {
  new: true
  object: ModulePath | ObjectCommand
  /** Where the class runs. Later versions keep it. @default 'each' */
  hosts?: Hosts
  /** When each peer starts the class. @default immediately */
  schedule?: Schedule
  /** These fields have the same meaning as in `ReplacingClass`. */
  needs?: Needs
  access?: Access
  spec?: ModulePath
}

/** A new version of a server, which is a program that clients and other cluster members connect to directly (docs/tasks/servers.md). */
export interface ReplacingServer extends Pick<ReplacingClass, 'becomes' | 'ways' | 'hosts' | 'needs' | 'new'> {
  server: ServerRecipe | UnitRecipe
  /** The migration. It runs without network access while the server is stopped. @default the data stays in place and is not copied */
  transform?: ModulePath | TransformCommand
  /**
   * Whether `upstart undo` may start the previous version on this version's data. `'never'` forbids it. `'while-mixed'` allows
   * it only while some member still runs the previous version. If this version has a migration, give the reverse migration
   * here.
   * @default a version without a migration can be rolled back until it is finished
   */
  undo?: 'never' | 'while-mixed' | ModulePath | TransformCommand
  /** When each member upgrades. @default one member of each group at a time, and a failure halts the rollout */
  schedule?: Schedule
}

/** A server that no earlier version has. */
export interface NewServer extends Pick<NewClass, 'new' | 'hosts' | 'schedule' | 'needs'> {
  server: ServerRecipe | UnitRecipe
}

export type FirstClass = (Omit<NewClass, 'new'> | Omit<NewServer, 'new'>) & { new?: true }

interface Described<Class> {
  description: string
  /** The upgrade of each class, keyed by the old class's name. A new class is keyed by its own name. */
  classes: Record<string, Class>
  /**
   * Modules whose private keys are safe to distribute to every peer, such as the test key in
   * './node_modules/ssh2/lib/protocol/constants.js'. `pack` rejects code that contains any other private key.
   * @default none
   */
  sharedKeys?: string[]
  /**
   * The module that replaces the provided functions in `upstart check` and `upstart dev`. Its default export is called once for
   * each simulated peer, and returns the functions. It is not included in the bundle.
   * @default the check skips the calls that reach a provided function
   */
  standIn?: ModulePath | `../${string}`
}
export interface FirstUpgrade extends Described<FirstClass> {
  version: 1
}
export interface LaterUpgrade extends Described<ReplacingClass | NewClass | ReplacingServer | NewServer> {
  version: number
  /** The upgrades that this upgrade replaces and thereby aborts. Each is given as a version or as a prefix of its hash. */
  replaces?: (number | string)[]
  /**
   * A rolled-back version that this version reintroduces with a fix. Both must have the same methods or requests, and the same
   * state format. Callers of that version are then served by this version.
   * @default none
   */
  again?: number
}

/** One class of a validated definition, with the defaults filled in. */
export interface ClassDefinition {
  from: string | null
  to: string
  object: string
  transform: string | null
  /** The reverse migration for a rollback, if there is one. */
  undo?: string
  ways: { from: string; transform: string | null }[]
  future: string | null
  past: string | null
  /** It is omitted if the class keeps its placement. `pack` adds the placement to the schedule. */
  hosts?: Hosts
  schedule: Schedule
  simulate: Condition | null
  needs: Needs | null
  access: Access | null
  spec: string | null
  /** The methods and routes whose behaviour changes on purpose. */
  changes?: readonly string[]
  examples?: CallExamples
  loses?: readonly string[]
  rehearse?: { peers: RehearsingPeers; limitMs?: number }
  /** It is set if the object is a program from a service file. */
  application?: Application
  /** The file of secrets that the commands of such a program get. */
  environment?: TransformProgram['environment']
}

/** The result of `defineUpgrade`, which `pack` reads. */
export interface UpgradeDefinition {
  readonly version: number
  readonly description: string
  /** The replaced upgrades, as versions or hash prefixes. */
  readonly replaces: readonly string[]
  /** The rolled-back version that this version reintroduces. */
  readonly again?: number
  readonly classes: readonly ClassDefinition[]
  /** The modules whose private keys are safe to distribute to every peer. */
  readonly sharedKeys?: readonly string[]
  readonly standIn?: string
  /** The programs, keyed by the path of the module that `pack` generates for each. */
  readonly programs: Readonly<Record<string, Program>>
}

const moduleSchema = z
  .string()
  .max(200)
  .regex(/^\.\/[^\0]+$/, 'expected a module path relative to upgrade.ts, like "./name.ts"')

const entryNameSchema = z
  .string()
  .regex(
    /^([1-9]\d{0,6}|[0-9a-f]{8,64})$/,
    'expected the version of an earlier upgrade, or at least 8 digits of its hash'
  )

const PROGRAM_OR_MODULE =
  'expected a module path like "./name.ts", or a program like { command: ["python3", "./name.py"] }'
const transformSchema = z.union([moduleSchema, transformProgramSchema], PROGRAM_OR_MODULE)

const MAX_LOSSES = 256
const MAX_EXAMPLES = 100

const UNDO = `${PROGRAM_OR_MODULE}; a server also accepts "never" or "while-mixed"`

const ROUTE = /^[A-Z]+ \/[^\s?]*( \S+)?$/
/** Whether an item of `changes` is an HTTP route rather than a method. */
export const isRoute = (change: string): boolean => ROUTE.test(change)

/** Returns the method of an item of `changes` such as 'get@2', which concerns only the reads that a rehearsal repeats at that version. */
export const methodIn = (change: string): string => change.replace(/@[1-9]\d*$/, '')

const changeSchema = z
  .string()
  .max(200)
  .refine(
    (change) => isRoute(change) || nameSchema.safeParse(methodIn(change)).success,
    'expected a method, or a route without a query and with an optional field, like "GET /invoices/* total"'
  )

const peersSchema = z.enum(['canaries', 'all', 'none'])
const limitSchema = z.string().refine((text) => (parseDuration(text) ?? 0) > 0, `expected ${DURATION_FORM}`)
const rehearseSchema = z.union(
  [peersSchema, z.strictObject({ peers: peersSchema.optional(), limit: limitSchema.optional() })],
  'expected "canaries", "all", "none", or an object like { peers: "all", limit: "10m" }'
)

function rehearsalFor(given: z.infer<typeof rehearseSchema>): NonNullable<ClassDefinition['rehearse']> {
  if (typeof given === 'string') return { peers: given }
  const { peers = 'canaries', limit } = given
  return limit === undefined ? { peers } : { peers, limitMs: parseDuration(limit)! }
}

const hasUnit = (server: unknown): boolean => (Object(server) as { unit?: unknown }).unit !== undefined

/** The field `unit` selects the schema, so that an error describes only the kind of recipe that the author has written. */
const recipeSchema = z.unknown().transform((given, context): ServerProgram | UnitProgram => {
  const schema = hasUnit(given) ? unitProgramSchema : serverProgramSchema
  const { publicVariables: marked, ...recipe } = Object(given) as { publicVariables?: unknown }
  // The peers do not know the marks, which only this check needs.
  const parsed = schema.safeParse(marked === undefined ? given : recipe)
  if (!parsed.success) {
    context.issues.push(...(parsed.error.issues as z.core.$ZodRawIssue[]))
    return z.NEVER
  }
  const message =
    'every peer would get what may be a secret; move it to "environment", or list its name in "publicVariables"'
  for (const name of listSecretVariables(parsed.data.variables ?? {}, Array.isArray(marked) ? marked : []))
    context.addIssue({ code: 'custom', path: ['variables', name], message })
  return parsed.data
})

const hostsSchema = z.union(
  [z.literal('each'), z.strictObject({ label: hostLabelSchema })],
  'expected a label of the hosts, like { label: "role=store" }, or "each"'
)

const classSchema = z.strictObject({
  becomes: nameSchema.optional(),
  object: z.union([moduleSchema, objectProgramSchema], PROGRAM_OR_MODULE).optional(),
  server: recipeSchema.optional(),
  transform: transformSchema.optional(),
  undo: z.union([...transformSchema.options, z.enum(['never', 'while-mixed'])], UNDO).optional(),
  ways: z.record(entryNameSchema, transformSchema.nullable()).optional(),
  future: moduleSchema.optional(),
  past: z.union([z.enum(['subtype', 'form']), moduleSchema]).optional(),
  hosts: hostsSchema.optional(),
  schedule: scheduleSchema.optional(),
  simulate: whenSchema.optional(),
  needs: needsSchema.optional(),
  access: accessSchema.optional(),
  spec: moduleSchema.optional(),
  changes: z
    .array(changeSchema)
    .max(2 * MAX_METHODS)
    .optional(),
  examples: z
    .record(nameSchema, z.array(z.array(z.custom<Value>(), 'expected a list of arguments')).max(MAX_EXAMPLES))
    .optional(),
  loses: z.array(z.string().max(200)).max(MAX_LOSSES).optional(),
  rehearse: rehearseSchema.optional(),
  new: z.literal(true).optional()
})

const MAX_SHARED = 64

const upgradeSchema = z.strictObject({
  version: versionSchema,
  description: z.string().max(1000),
  replaces: z
    .array(z.union([versionSchema.transform(String), entryNameSchema]))
    .max(MAX_REPLACED)
    .optional(),
  again: versionSchema.optional(),
  sharedKeys: z
    .array(
      z
        .string()
        .max(400)
        .regex(/^\.\.?\/[^\0]+$/, 'expected a module path relative to upgrade.ts, like "./node_modules/…"')
    )
    .max(MAX_SHARED)
    .optional(),
  standIn: z
    .string()
    .max(200)
    .regex(/^\.\.?\/[^\0]+$/, 'expected a module path relative to upgrade.ts, like "./stand-in.ts"')
    .optional(),
  classes: z
    .record(nameSchema, classSchema)
    .refine((classes) => Object.keys(classes).length > 0, 'an upgrade needs at least one class')
    .refine((classes) => Object.keys(classes).length <= MAX_CLASSES, `at most ${MAX_CLASSES} classes`)
})

type ClassInput = z.infer<typeof classSchema>

/** The fields that control how an upgrade is compared with the previous version. */
const TESTING_FIELDS = ['changes', 'examples', 'loses', 'rehearse'] as const

const isUndoRule = (undo: ClassInput['undo']): undo is 'never' | 'while-mixed' =>
  undo === 'never' || undo === 'while-mixed'

const applicationOf = ({ object }: ClassInput): Application | undefined =>
  typeof object === 'object' ? object.application : undefined

function refuseClass(name: string, problem: string, fix: string): never {
  throw new Refusal('Malformed', `class ${name}: ${problem}`, { fix })
}

/** @throws Refusal Malformed if a class mixes the fields of servers with those of other objects */
function checkKind(name: string, input: ClassInput): void {
  const refuse = (problem: string, fix: string): never => refuseClass(name, problem, fix)
  const { object, server, undo, transform, schedule } = input
  if ((object === undefined) === (server === undefined))
    refuse('it needs exactly one of "object" and "server"', 'write "server" if clients connect to the program directly')
  if (input.needs?.provided !== undefined && typeof object !== 'string')
    refuse('only a class can call provided functions', 'remove "provided" from "needs"')
  const namesHost = schedule !== undefined && decodeMarkers(schedule).runHost !== undefined
  if (namesHost !== (applicationOf(input)?.migrateOnce !== undefined))
    refuse('only "deploy" of a service file can name the host that runs "migrateOnce"', 'write a service file')
  const markers = schedule?.constraints.filter(isMarker) ?? []
  const marker = applicationOf(input) === undefined ? markers[0] : markers.find((one) => !namesHosts(one))
  if (marker !== undefined) refuse(`only "pack" writes the constraint "${marker.kind}"`, 'remove it from the schedule')
  const migrations = [transform, undo, ...Object.values(input.ways ?? {})]
  if (applicationOf(input) !== undefined && migrations.some((one) => one != null))
    refuse('an "application" is migrated only by its own commands', 'use "migrate" and "revert" instead')
  if (server === undefined) {
    if (isUndoRule(undo))
      refuse(`"undo: '${undo}'" is for servers only`, 'remove it, or specify the reverse migration instead')
    return
  }
  const misplaced = (['future', 'past', 'simulate', 'access', 'spec', ...TESTING_FIELDS] as const).find(
    (one) => input[one] !== undefined
  )
  if (misplaced !== undefined)
    refuse(`the peer does not see the requests to a server, so a server cannot have "${misplaced}"`, 'remove it')
  if (hasUnit(server)) checkUnitClass(name, input)
  if (undo === 'while-mixed' && transform !== undefined)
    refuse(
      'the previous version cannot open migrated data',
      `specify the reverse migration as "undo", or write 'never'`
    )
}

/** @throws Refusal Malformed if the class expects the peer to have the server's data, or to confine the server */
function checkUnitClass(name: string, { transform, undo, ways = {}, needs }: ClassInput): void {
  const migrations = [transform, isUndoRule(undo) ? undefined : undo, ...Object.values(ways)]
  if (migrations.some((one) => one != null))
    refuseClass(
      name,
      'the peer has no access to the data of a server that its own unit runs, so the class cannot have a migration',
      'remove the migration, or let the peer run the server (docs/tasks/servers.md)'
    )
  if (needs !== undefined)
    refuseClass(name, 'the unit and the account of the hooks decide what this server can access', 'remove "needs"')
}

function listMarkers(input: ClassInput): Marker[] {
  const { server, undo } = input
  if (server !== undefined) return describeServer(server, isUndoRule(undo) ? undo : undefined)
  const application = applicationOf(input)
  return application === undefined ? [] : markFeatures(listRequiredFeatures(application))
}

/** @throws Refusal Malformed if the schedule leaves no room for the markers */
function scheduleFor(name: string, input: ClassInput, isNew: boolean, repairs: boolean): Schedule {
  const { schedule, server } = input
  // Servers get no canaries, because a canary is chosen by hash and could be the leader. The first member to upgrade acts as a
  // canary anyway, since it has to become ready before the next member starts.
  const usual = defaultSchedule(repairs || server !== undefined)
  const { when, constraints } = schedule ?? (isNew ? { when: immediately(), constraints: [] } : usual)
  const markers = listMarkers(input)
  const room = MAX_CONSTRAINTS - markers.length
  const subject = server === undefined ? 'this version' : 'a server'
  if (constraints.length > room) refuseClass(name, `${subject} can have at most ${room} constraints`, 'remove one')
  return { when, constraints: [...constraints, ...markers] }
}

/** Replaces each program with the path of the module that `pack` will generate for it, and adds the program to `programs`. */
function withModules(name: string, input: ClassInput, again: number | undefined, programs: Record<string, Program>) {
  type Given = string | TransformProgram | ObjectProgram | ServerProgram | UnitProgram
  const named = (given: Given, role: Program['role'], generated: GeneratedModule) => {
    if (typeof given === 'string') return given
    const module = encodeModule(input.becomes ?? name, generated)
    programs[module] = { role, ...given } as Program
    return module
  }
  const { object, server, transform, undo, ways = {} } = input
  return {
    object:
      server === undefined
        ? named(object!, 'object', { role: 'program', repeats: again })
        : named(server, hasUnit(server) ? 'unit' : 'server', { role: 'server' }),
    transform: transform === undefined ? null : named(transform, 'transform', { role: 'command' }),
    ...(undo === undefined || isUndoRule(undo) ? {} : { undo: named(undo, 'transform', { role: 'reverseCommand' }) }),
    ways: Object.entries(ways).map(([from, way]) => ({
      from,
      transform: way === null ? null : named(way, 'transform', { role: 'wayCommand', from })
    }))
  }
}

/** An application's own migration tool converts the data of any earlier version, so every way uses the same transform function. */
function applicationMigrations(name: string, { becomes = name, ways = {} }: ClassInput) {
  const transform = encodeModule(becomes, { role: 'install' })
  return { transform, ways: Object.keys(ways).map((from) => ({ from, transform })) }
}

function classDefinition(
  name: string,
  input: ClassInput,
  { version, replaces = [], again }: Pick<z.infer<typeof upgradeSchema>, 'version' | 'replaces' | 'again'>,
  programs: Record<string, Program>
): ClassDefinition {
  checkKind(name, input)
  const isNew = version === 1 || input.new === true
  const misplaced = (
    ['becomes', 'transform', 'undo', 'ways', 'future', 'past', 'simulate', ...TESTING_FIELDS] as const
  ).find((field) => field !== 'examples' && input[field] !== undefined)
  // The invariants of a new class are asked too, which may take examples.
  if (isNew && misplaced !== undefined) {
    const why = version === 1 ? 'every class of version 1 is new' : 'the class is new'
    refuseClass(name, `${why}, so it cannot have "${misplaced}"`, 'remove that field')
  }
  if (input.spec !== undefined && typeof input.object !== 'string')
    refuseClass(
      name,
      'a program cannot be checked',
      'remove "spec", and check its adapters against an equivalent TypeScript class'
    )
  if (input.simulate !== undefined && input.future === undefined)
    refuseClass(name, '"simulate" needs a future adapter', 'set "future", or remove "simulate"')
  // The hooks of a unit do not run in the peer's sandbox, so they need no permission from the peer.
  const confined = hasUnit(input.server) ? undefined : input.server
  const needs: Needs | undefined = confined === undefined ? input.needs : { ...input.needs, network: true }
  const application = applicationOf(input)
  return {
    from: isNew ? null : name,
    to: input.becomes ?? name,
    ...withModules(name, input, isNew ? undefined : again, programs),
    ...(application === undefined || isNew ? {} : applicationMigrations(name, input)),
    future: input.future ?? null,
    past: input.past ?? null,
    ...(input.hosts === undefined ? {} : { hosts: input.hosts }),
    schedule: scheduleFor(name, input, isNew, replaces.length > 0),
    simulate: input.simulate ?? null,
    needs: needsWith(needs, [
      input.object,
      confined,
      input.transform,
      input.server && input.undo,
      ...Object.values(input.ways ?? {})
    ]),
    access: input.access ?? null,
    spec: input.spec ?? null,
    ...(input.changes === undefined ? {} : { changes: input.changes }),
    ...(input.examples === undefined ? {} : { examples: input.examples }),
    ...(input.loses === undefined ? {} : { loses: input.loses }),
    ...(input.rehearse === undefined ? {} : { rehearse: rehearsalFor(input.rehearse) }),
    ...(application === undefined ? {} : { application, environment: (input.object as ObjectProgram).environment })
  }
}

/** Returns a "did you mean" suggestion for the first unknown field. */
function suggestField(error: z.ZodError): string {
  const unknown = error.issues.find((issue) => issue.code === 'unrecognized_keys')
  if (unknown === undefined) return ''
  const isOfServer = unknown.path.length === 3 && unknown.path[2] === 'server'
  const { shape } = unknown.path.length === 0 ? upgradeSchema : isOfServer ? serverProgramSchema : classSchema
  return didYouMean(
    unknown.keys[0]!,
    [...Object.keys(shape), ...(isOfServer ? ['unit', 'packages'] : [])].filter((one) => one !== unknown.keys[0])
  )
}

/** Defines the upgrade from `version − 1` to `version`. The result must be the default export of `upgrade.ts`. */
export function defineUpgrade(upgrade: FirstUpgrade | LaterUpgrade): UpgradeDefinition {
  const parsed = upgradeSchema.safeParse(upgrade)
  if (!parsed.success) throw new Refusal('Malformed', `upgrade: ${explain(parsed.error)}${suggestField(parsed.error)}`)
  const { version, description, replaces = [], again, sharedKeys, standIn } = parsed.data
  if (again !== undefined && again > version - 2)
    throw new Refusal(
      'Malformed',
      `upgrade: version ${version} cannot reintroduce version ${again}; "again" must be a version that has been rolled back`
    )
  const programs: Record<string, Program> = {}
  const classes = Object.entries(parsed.data.classes).map(([name, input]) =>
    classDefinition(name, input, parsed.data, programs)
  )
  const duplicate = classes.find((one, at) => classes.findIndex((other) => other.to === one.to) !== at)
  if (duplicate !== undefined)
    throw new Refusal('Malformed', `upgrade: two classes would be called ${duplicate.to}`, {
      fix: 'give each class its own name'
    })
  return Object.freeze({
    version,
    description,
    replaces: Object.freeze(replaces),
    ...(again === undefined ? {} : { again }),
    classes: Object.freeze(classes),
    ...(sharedKeys === undefined ? {} : { sharedKeys: Object.freeze(sharedKeys) }),
    ...(standIn === undefined ? {} : { standIn }),
    programs
  })
}
