/**
 * An upgrade as its author writes it (SPEC U1): plain data that names modules by path. It is checked here without reading
 * them; `pack` bundles them and makes the manifest.
 */
import { z } from 'zod'
import { explain } from '../canonical-json.ts'
import { didYouMean } from '../did-you-mean.ts'
import { Refusal } from '../errors.ts'
import type { FailureStatus } from '../http-method.ts'
import { nameSchema, versionSchema } from '../names.ts'
import { defaultSchedule, immediately } from '../schedule/dsl.ts'
import { type Condition, MAX_CONSTRAINTS, type Schedule, scheduleSchema, whenSchema } from '../schedule/schedule.ts'
import { type Access, accessSchema } from './access-control.ts'
import { MAX_CLASSES, MAX_METHODS, MAX_REPLACED, type MethodDeclaration } from './manifest.ts'
import { type Needs, needsSchema } from './permissions.ts'
import { needsWith, type ObjectProgram, objectProgramSchema, type Program, type TransformProgram } from './program.ts'
import { transformProgramSchema } from './program-fields.ts'
import { moduleOfRelease } from './same-release.ts'
import { describeServer, type ServerProgram, type ServerRecipe, serverProgramSchema } from './server-recipe.ts'

/** A module beside `upgrade.ts`: './color-set.ts'. It may be TypeScript and import packages; `pack` bundles it. */
export type ModulePath = `./${string}`

/** A program in any language as a TF (docs/programs.md). Words that begin with "./" name files beside `upgrade.ts`; `pack` adds these to the bundle. */
export interface TransformCommand {
  command: string[]
  /**
   * More files or directories for the bundle. TypeScript is built together with the packages that it imports. A file that may hold secrets
   * travels only if it is named here itself.
   */
  files?: ModulePath[]
  /** Glob patterns of files and directories that are not packed, relative to `upgrade.ts`: 'service/docs', '**\/*.map'. */
  exclude?: string[]
  /**
   * Variables that are no part of the bundle, such as passwords: the absolute path of a file on each host, in the format of systemd's
   * `EnvironmentFile`, and the names that it must set. The class then `needs` this file.
   */
  environment?: { file: string; names?: string[] }
}

/** A program in any language as the object: it serves HTTP on the socket that its environment names. */
export interface ObjectCommand extends TransformCommand {
  methods?: Record<string, MethodDeclaration['kind'] | MethodDeclaration>
  /** Class that it calls → the version that it was written for. */
  calls?: Record<string, number>
  /** A command that exits with 0 if the object is healthy. @default `GET /health` has a status below 500 */
  health?: string[]
  /** It also serves raw HTTP requests (`upstart-peer --proxy`). @default false */
  http?: boolean
  /**
   * `port` for a program that cannot listen on a Unix socket: `PORT` names a free one. A number is the port of a service that
   * may not read `PORT`: it has that port where a sandbox gives it a network of its own. @default 'socket'
   */
  listen?: 'socket' | 'port' | number
  /**
   * The directory of a service that stays as it is. Its files are installed in the state directory, where the command runs, so
   * that all that it writes beside its code is state.
   */
  directory?: ModulePath
  /**
   * For a program that starts slowly: it is started while the old version serves. It opens its state when it gets `POST /start`, and
   * answers that when it serves. @default false
   */
  early?: boolean
  /**
   * For a service that answers first, writes by a timer, and does not do so at SIGTERM: how long it gets after its last request, like '2s'.
   * At most 3s; clients wait that much longer in an upgrade. @default it is stopped as soon as it is idle
   */
  writesWithin?: string
  /** The HTTP statuses that count as failed calls in guards, the status and metrics, like ['5xx', 429]. @default ['5xx'] */
  failureStatuses?: FailureStatus[]
}

/** A class that replaces one of version − 1; the key is the name of the old class. */
export interface ReplacingClass {
  /** The name of the new class. @default that of the old one */
  becomes?: string
  object: ModulePath | ObjectCommand
  /**
   * TF: default export of type TransformFunction. Without one the form of the class converts the state (`upstart-peer/forms`), or the
   * new object opens it as it is.
   */
  transform?: ModulePath | TransformCommand
  /**
   * The TF of the rollback, which "upstart undo" takes back to the old class: it converts the state of this version to that of the one
   * before. All else of the rollback follows from the upgrade. @default './undo/transform.ts', if that exists
   */
  undo?: ModulePath | TransformCommand
  /**
   * Only for an upgrade that replaces others: TFs from the other versions that a node may hold, by version or by the beginning
   * of their entry's hash; null if the new object opens that state as it is.
   */
  ways?: Record<number | string, ModulePath | TransformCommand | null>
  /** SO that serves the new version before the node upgrades. @default that of the form, if the class has one */
  future?: ModulePath
  /**
   * SO that serves the old version afterwards; `'subtype'` if the new class understands every old call; `'form'` for that of the form,
   * although the old class needs more than the new one. @default that of the form, if the class has one
   */
  past?: ModulePath | 'subtype' | 'form'
  /** @default a few peers first, one member of a group at a time (docs/schedules.md) */
  schedule?: Schedule
  /** When nodes start the future SO, even without a call. Its own state begins then. @default at the first call */
  simulate?: Condition
  /**
   * What its code, its TF and its SOs need beyond their state: the network, and files to read. A node that confines code only
   * upgrades if its operator allows these (`upstart-peer --allow`).
   */
  needs?: Needs
  /** Method → its callers: peers, classes, operators. @default every caller that the fleet admits */
  access?: Access
  /** Specification for `upstart check`; not part of the bundle. */
  spec?: ModulePath
  /**
   * Methods that behave differently after this upgrade on purpose, such as a bug fix. `pack` and `check` then accept that callers can tell
   * the versions apart by these methods (docs/check.md). Not part of the bundle. @default none
   */
  changes?: string[]
  new?: never
}

/** A class that no earlier version has. Every class of version 1 is new; later ones have `new: true`. */
export interface NewClass {
  new: true
  object: ModulePath | ObjectCommand
  /** @default immediately */
  schedule?: Schedule
  /** As for a class that replaces another. */
  needs?: Needs
  access?: Access
  spec?: ModulePath
}

/** A new version of a server: a program whose clients and fellow nodes connect to it directly (docs/clusters.md). */
export interface ReplacingServer extends Pick<ReplacingClass, 'becomes' | 'ways' | 'needs' | 'new'> {
  server: ServerRecipe
  /** The migration, which runs without network while the server is stopped. @default the data stays in place, and is not copied */
  transform?: ModulePath | TransformCommand
  /**
   * Whether `upstart undo` may start the previous version on this version's data: `'never'`, or `'while-mixed'`, which means only while
   * some member still runs the previous version. A version with a migration names the migration back here.
   * @default a version without a migration can be undone until it is finished
   */
  undo?: 'never' | 'while-mixed' | ModulePath | TransformCommand
  /** @default one member of each group at a time, and a failure halts the roll-out */
  schedule?: Schedule
}

/** A server that no earlier version has. */
export interface NewServer extends Pick<NewClass, 'new' | 'schedule' | 'needs'> {
  server: ServerRecipe
}

export type FirstClass = (Omit<NewClass, 'new'> | Omit<NewServer, 'new'>) & { new?: true }

interface Described<Class> {
  description: string
  /** Old class → its upgrade. The key of a new class is its own name. */
  classes: Record<string, Class>
  /**
   * Modules with a private key that every peer is to have, like the test key of a published package: './node_modules/ssh2/lib/protocol/constants.js'.
   * Code with another key is not packed. @default none
   */
  sharedKeys?: string[]
}
export interface FirstUpgrade extends Described<FirstClass> {
  version: 1
}
export interface LaterUpgrade extends Described<ReplacingClass | NewClass | ReplacingServer | NewServer> {
  version: number
  /** Upgrades that this one replaces, by version or by the beginning of their entry's hash. They are aborted by it. */
  replaces?: (number | string)[]
  /**
   * A version that was rolled back, and that this one brings again, corrected: with the same methods or requests, and the same state.
   * Callers of that version are then callers of this one. @default none
   */
  again?: number
}

/** One class of a checked definition, with defaults filled in. */
export interface ClassDefinition {
  from: string | null
  to: string
  object: string
  transform: string | null
  /** TF of the rollback, if there is one. */
  undo?: string
  ways: { from: string; transform: string | null }[]
  future: string | null
  past: string | null
  schedule: Schedule
  simulate: Condition | null
  needs: Needs | null
  access: Access | null
  spec: string | null
  /** Methods that behave differently on purpose. */
  changes?: readonly string[]
}

/** The result of `defineUpgrade`, for `pack`. */
export interface UpgradeDefinition {
  readonly version: number
  readonly description: string
  /** Versions, or beginnings of entry hashes. */
  readonly replaces: readonly string[]
  /** The version that this one brings again. */
  readonly again?: number
  readonly classes: readonly ClassDefinition[]
  /** Modules with a private key that every peer is to have. */
  readonly sharedKeys?: readonly string[]
  /** Module → the program that `pack` makes it of. */
  readonly programs: Readonly<Record<string, Program>>
}

const moduleSchema = z
  .string()
  .max(200)
  .regex(/^\.\/[^\0]+$/, 'a module is named by its path beside upgrade.ts: "./name.ts"')

const entryNameSchema = z
  .string()
  .regex(
    /^([1-9]\d{0,6}|[0-9a-f]{8,64})$/,
    'an earlier upgrade is named by its version, or by 8 or more digits of its hash'
  )

const PROGRAM_OR_MODULE = 'a module beside upgrade.ts, "./name.ts", or a program, { command: ["python3", "./name.py"] }'
const transformSchema = z.union([moduleSchema, transformProgramSchema], PROGRAM_OR_MODULE)

const UNDO = `${PROGRAM_OR_MODULE}; for a server also "never" or "while-mixed"`

const classSchema = z.strictObject({
  becomes: nameSchema.optional(),
  object: z.union([moduleSchema, objectProgramSchema], PROGRAM_OR_MODULE).optional(),
  server: serverProgramSchema.optional(),
  transform: transformSchema.optional(),
  undo: z.union([...transformSchema.options, z.enum(['never', 'while-mixed'])], UNDO).optional(),
  ways: z.record(entryNameSchema, transformSchema.nullable()).optional(),
  future: moduleSchema.optional(),
  past: z.union([z.enum(['subtype', 'form']), moduleSchema]).optional(),
  schedule: scheduleSchema.optional(),
  simulate: whenSchema.optional(),
  needs: needsSchema.optional(),
  access: accessSchema.optional(),
  spec: moduleSchema.optional(),
  changes: z
    .array(nameSchema)
    .max(2 * MAX_METHODS)
    .optional(),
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
        .regex(/^\.\.?\/[^\0]+$/, 'a module is named by its path, as seen from upgrade.ts: "./node_modules/…"')
    )
    .max(MAX_SHARED)
    .optional(),
  classes: z
    .record(nameSchema, classSchema)
    .refine((classes) => Object.keys(classes).length > 0, 'an upgrade names at least one class')
    .refine((classes) => Object.keys(classes).length <= MAX_CLASSES, `at most ${MAX_CLASSES} classes`)
})

type ClassInput = z.infer<typeof classSchema>

const isUndoRule = (undo: ClassInput['undo']): undo is 'never' | 'while-mixed' =>
  undo === 'never' || undo === 'while-mixed'

/** @throws Refusal Malformed if a class mixes the fields of servers with those of other objects */
function checkKind(name: string, input: ClassInput): void {
  const refuse = (problem: string, fix: string): never => {
    throw new Refusal('Malformed', `class ${name}: ${problem}`, { fix })
  }
  const { object, server, undo, transform, schedule } = input
  if ((object === undefined) === (server === undefined))
    refuse('it needs exactly one of "object" and "server"', 'write "server" if clients connect to the program directly')
  const marker = schedule?.constraints.find(({ kind }) => kind === 'server' || kind === 'downgrade')
  if (marker !== undefined) refuse(`only "pack" writes the constraint "${marker.kind}"`, 'remove it from the schedule')
  if (server === undefined) {
    if (isUndoRule(undo)) refuse(`"undo: '${undo}'" is for servers only`, 'remove it, or name the migration back')
    return
  }
  const misplaced = (['future', 'past', 'simulate', 'access', 'spec', 'changes'] as const).find(
    (one) => input[one] !== undefined
  )
  if (misplaced !== undefined)
    refuse(`the peer does not see the requests of a server, so a server cannot have "${misplaced}"`, 'remove it')
  if (undo === 'while-mixed' && transform !== undefined)
    refuse('the previous version cannot open migrated data', `name the migration back as "undo", or write 'never'`)
  if (schedule?.constraints.length === MAX_CONSTRAINTS)
    refuse(`a server can have at most ${MAX_CONSTRAINTS - 1} constraints`, 'remove one')
}

function scheduleFor({ schedule, server, undo }: ClassInput, isNew: boolean, repairs: boolean): Schedule {
  // A canary is chosen by a hash, and could be the leader. The first member that has to become ready serves the same purpose.
  const usual = defaultSchedule(repairs || server !== undefined)
  const { when, constraints } = schedule ?? (isNew ? { when: immediately(), constraints: [] } : usual)
  if (server === undefined) return { when, constraints }
  return { when, constraints: [...constraints, describeServer(server, isUndoRule(undo) ? undo : undefined)] }
}

/** Names the module that `pack` will make of each program, and adds the program to `programs`. */
function withModules(name: string, input: ClassInput, again: number | undefined, programs: Record<string, Program>) {
  type Given = string | TransformProgram | ObjectProgram | ServerProgram
  const named = (given: Given, role: Program['role'], suffix: string = role) => {
    if (typeof given === 'string') return given
    const module = moduleOfRelease(input.becomes ?? name, role === 'object' ? again : undefined, suffix)
    programs[module] = { role, ...given } as Program
    return module
  }
  const { object, server, transform, undo, ways = {} } = input
  return {
    object: server === undefined ? named(object!, 'object') : named(server, 'server'),
    transform: transform === undefined ? null : named(transform, 'transform'),
    ...(undo === undefined || isUndoRule(undo) ? {} : { undo: named(undo, 'transform', 'undo') }),
    ways: Object.entries(ways).map(([from, way]) => ({
      from,
      transform: way === null ? null : named(way, 'transform', `from-${from}`)
    }))
  }
}

function classDefinition(
  name: string,
  input: ClassInput,
  { version, replaces = [], again }: Pick<z.infer<typeof upgradeSchema>, 'version' | 'replaces' | 'again'>,
  programs: Record<string, Program>
): ClassDefinition {
  checkKind(name, input)
  const isNew = version === 1 || input.new === true
  const misplaced = (['becomes', 'transform', 'undo', 'ways', 'future', 'past', 'simulate', 'changes'] as const).find(
    (field) => input[field] !== undefined
  )
  if (isNew && misplaced !== undefined) {
    const why = version === 1 ? 'every class of version 1 is new' : 'the class is new'
    throw new Refusal('Malformed', `class ${name}: ${why}, so it cannot have "${misplaced}"`, { fix: 'remove that' })
  }
  if (input.spec !== undefined && typeof input.object !== 'string')
    throw new Refusal('Malformed', `class ${name}: a program cannot be checked`, {
      fix: 'remove "spec", and check its SOs with a class in TypeScript that does the same'
    })
  if (input.simulate !== undefined && input.future === undefined)
    throw new Refusal('Malformed', `class ${name}: "simulate" needs a future SO`, {
      fix: 'name one as "future", or remove it'
    })
  const needs: Needs | undefined = input.server === undefined ? input.needs : { ...input.needs, network: true }
  return {
    from: isNew ? null : name,
    to: input.becomes ?? name,
    ...withModules(name, input, isNew ? undefined : again, programs),
    future: input.future ?? null,
    past: input.past ?? null,
    schedule: scheduleFor(input, isNew, replaces.length > 0),
    simulate: input.simulate ?? null,
    needs: needsWith(needs, [
      input.object,
      input.server,
      input.transform,
      input.server && input.undo,
      ...Object.values(input.ways ?? {})
    ]),
    access: input.access ?? null,
    spec: input.spec ?? null,
    ...(input.changes === undefined ? {} : { changes: input.changes })
  }
}

/** A suggestion for the first field that does not exist. */
function suggestField(error: z.ZodError): string {
  const unknown = error.issues.find((issue) => issue.code === 'unrecognized_keys')
  if (unknown === undefined) return ''
  const isOfServer = unknown.path.length === 3 && unknown.path[2] === 'server'
  const { shape } = unknown.path.length === 0 ? upgradeSchema : isOfServer ? serverProgramSchema : classSchema
  return didYouMean(unknown.keys[0]!, Object.keys(shape))
}

/** Defines the step from `version − 1` to `version`; the default export of `upgrade.ts`. */
export function defineUpgrade(upgrade: FirstUpgrade | LaterUpgrade): UpgradeDefinition {
  const parsed = upgradeSchema.safeParse(upgrade)
  if (!parsed.success) throw new Refusal('Malformed', `upgrade: ${explain(parsed.error)}${suggestField(parsed.error)}`)
  const { version, description, replaces = [], again, sharedKeys } = parsed.data
  if (again !== undefined && again > version - 2)
    throw new Refusal(
      'Malformed',
      `upgrade: version ${version} cannot bring version ${again} again; "again" names a version that a later one has rolled back`
    )
  const programs: Record<string, Program> = {}
  const classes = Object.entries(parsed.data.classes).map(([name, input]) =>
    classDefinition(name, input, parsed.data, programs)
  )
  const duplicate = classes.find((one, at) => classes.findIndex((other) => other.to === one.to) !== at)
  if (duplicate !== undefined)
    throw new Refusal('Malformed', `upgrade: two classes would be called ${duplicate.to}`, {
      fix: 'give each its own name'
    })
  return Object.freeze({
    version,
    description,
    replaces: Object.freeze(replaces),
    ...(again === undefined ? {} : { again }),
    classes: Object.freeze(classes),
    ...(sharedKeys === undefined ? {} : { sharedKeys: Object.freeze(sharedKeys) }),
    programs
  })
}
