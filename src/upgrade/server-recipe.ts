/** The recipe in which an author describes how to run a server (SPEC X1), and the markers that `pack` derives from it. */

import { z } from 'zod'
import { DURATION_FORM, parseDuration } from '../schedule/duration.ts'
import { MAX_PORT, MAX_PORTS, type Marker, RECIPE_FIELDS, type ServerConstraint } from '../schedule/markers.ts'
import {
  commandSchema,
  filesSchema,
  MAX_VARIABLES,
  transformProgramSchema,
  variableNameSchema
} from './program-fields.ts'
import { STOP_SIGNALS } from './stop-signals.ts'

/** A program with its arguments, or a single `/bin/sh` command line, which can use pipes and variables. */
export type ServerCommand = string[] | string

/** How a peer runs a server (docs/reference/server-recipes.md). All commands run in the directory that holds the server's files and its data. */
export interface ServerRecipe {
  /** The directory with the server's files, next to `upgrade.ts`. @default the server is installed on the host */
  directory?: `./${string}`
  /** Files in `directory` to include even though they may contain secrets. */
  files?: `./${string}`[]
  /** Glob patterns, relative to `upgrade.ts`, for files to leave out. */
  exclude?: string[]
  /** Runs the server in the foreground. */
  command: ServerCommand
  /** An environment file on each host, in the format of systemd's `EnvironmentFile`, and the variables that it must set. */
  environment?: { file: string; names?: string[] }
  /**
   * Environment variables for the command and all hooks that are the same on every host. They are included in the bundle, so
   * they must not be secrets. As in systemd, the environment file overrides them.
   * @default none
   */
  variables?: Record<string, string>
  /** The names of variables that look like secrets, but whose values anybody may read. @default none */
  publicVariables?: string[]
  /**
   * Tests the new version before the upgrade is committed. It has no network access and cannot write to the data. If it fails,
   * the old version keeps running.
   */
  check?: ServerCommand
  /**
   * Exits with 0 if the server is working, even without a quorum. After three consecutive failures the server is restarted.
   * @default the process only has to be running
   */
  alive?: ServerCommand
  /**
   * Exits with 0 if the member has caught up with its cluster. A member that is not ready counts as down, but is never
   * restarted for that reason.
   */
  ready: ServerCommand
  /** Exits with 0 if this member is the leader, and with 1 if it is not. The leader upgrades last. */
  leader?: ServerCommand
  /** Runs just before the previous version stops, for example to hand over leadership. Exit code 75 means "not yet". */
  beforeStop?: ServerCommand
  /**
   * Reverses `beforeStop` if the previous version keeps running after all, for example because the upgrade was aborted. It must
   * be idempotent, and must also work if `beforeStop` was interrupted. It is retried until it exits with 0.
   */
  afterAbort?: ServerCommand
  /**
   * For how long `beforeStop` may respond with "not yet". The member then runs `afterAbort` and lets the other members go first.
   * Without `afterAbort`, it keeps asking and reports a problem.
   * @default within 10m
   */
  drain?: { within: string }
  /** An idempotent step that cannot be undone. It runs on every member after `upstart finish`, once all members are ready. */
  finish?: ServerCommand
  /**
   * The time limit of each hook, like `{ ready: '20s' }`. A hook that exceeds its limit is killed and counts as failed.
   * @default 10s for alive, ready and leader; 1m for beforeStop and afterAbort; `start.within` for check; 1d for finish
   */
  timeouts?: Partial<Record<HookName, string>>
  /**
   * How long an upgraded member has to stay ready before the next member may stop. `first` applies to the first member of a
   * group that runs the version. `others` applies to the remaining members and to rollbacks. A single duration sets both, and
   * '0s' turns the wait off. It does not apply to a first installation or to a group of one.
   * @default first 1m, others 10s
   */
  minReady?: string | { first?: string; others?: string }
  /**
   * The grace period after the server starts. During this period, a failing `alive` is ignored and a failing `ready` is not
   * reported as a fault.
   * @default within 5m
   */
  start?: { within?: string }
  /** The signal that stops the server, and the time after which it is killed. @default SIGTERM, within 1m */
  stop?: { signal?: StopSignal; within?: string }
  /** The signal that `upstart restart --reload` sends to the server's main process. @default SIGHUP */
  reload?: { signal?: ReloadSignal }
  /**
   * Maps a port on which the peer listens to the server's port on 127.0.0.1. The peer holds new connections while the server
   * restarts.
   * @default none
   */
  ports?: Record<number, number>
  /**
   * Forwards a held connection even if its client has closed its sending side. Set it only if clients send a request, shut down
   * their side and then wait for the response. The peer cannot tell such a client from a client that has given up.
   * @default false, so the peer resets such a connection
   */
  halfClose?: boolean
}

export type StopSignal = (typeof STOP_SIGNALS)[number]

const RELOAD_SIGNALS = ['SIGHUP', 'SIGUSR1', 'SIGUSR2'] as const
export type ReloadSignal = (typeof RELOAD_SIGNALS)[number]

/** The commands in a recipe that probe or control the server. */
export const HOOKS = ['check', 'alive', 'ready', 'leader', 'beforeStop', 'afterAbort', 'finish'] as const
export type HookName = (typeof HOOKS)[number]

/** `pack` writes these defaults into the bundle, so versions that earlier releases packed have no minimum ready time. */
export const DEFAULT_MIN_READY = { first: '1m', others: '10s' } as const

const DAY_MS = 24 * 3_600_000
const TIME = `write ${DURATION_FORM}, between 1s and 1d`

const timeSchema = z.string(TIME).refine((text) => {
  const ms = parseDuration(text) ?? 0
  return ms >= 1000 && ms <= DAY_MS
}, TIME)

const MIN_READY = `write ${DURATION_FORM}, between 0s and 1d`

const readyTimeSchema = z.string(MIN_READY).refine((text) => (parseDuration(text) ?? Infinity) <= DAY_MS, MIN_READY)

const minReadySchema = z.preprocess(
  (given, context) => {
    if (typeof given !== 'string') return given
    // One wrong duration gets one message, not a message for each of the two times.
    if (!readyTimeSchema.safeParse(given).success) context.addIssue({ code: 'custom', message: MIN_READY })
    return { first: given, others: given }
  },
  z.strictObject(
    {
      first: readyTimeSchema.default(DEFAULT_MIN_READY.first),
      others: readyTimeSchema.default(DEFAULT_MIN_READY.others)
    },
    `write a duration like '30s', or { first: '5m', others: '30s' }`
  )
)

const variablesSchema = z
  .record(
    z.string(),
    z
      .string('the value of a variable must be a string')
      .max(4000)
      .regex(/^[^\0]*$/, 'the value of a variable cannot contain a NUL character')
  )
  .superRefine((variables, context) => {
    const names = Object.keys(variables)
    const refuse = (message: string, ...path: string[]): void => context.addIssue({ code: 'custom', message, path })
    if (names.length > MAX_VARIABLES) refuse(`at most ${MAX_VARIABLES} variables`)
    for (const name of names) {
      if (!variableNameSchema.safeParse(name).success) refuse('expected the name of an environment variable', name)
      if (name.startsWith('UPSTART_')) refuse('the peer sets the UPSTART_ variables; use another name', name)
    }
  })

const shellLineSchema = z
  .string()
  .max(4000)
  .regex(/^[^\0]*[^\0\s][^\0]*$/, 'the command is empty')

const serverCommandSchema = z.union(
  [commandSchema, shellLineSchema],
  `specify a program and its arguments, like ['./ready.sh'], or a one-line shell command`
)

const PORT = `a port must be a number from 1 to ${MAX_PORT}`

const portsSchema = z
  .record(
    z.string().refine((text) => /^[1-9]\d{0,4}$/.test(text) && Number(text) <= MAX_PORT, PORT),
    z.int(PORT).min(1, PORT).max(MAX_PORT, PORT)
  )
  .refine((ports) => Object.keys(ports).length <= MAX_PORTS, `at most ${MAX_PORTS} ports`)
  .refine(
    (ports) => Object.values(ports).every((inner) => !Object.hasOwn(ports, inner)),
    'the peer and the server cannot listen on the same port; use a different port for the server, like { 5432: 15432 }'
  )

/** The fields that do not depend on who runs the server. */
export const sharedRecipeSchema = transformProgramSchema.omit({ command: true }).extend({
  directory: filesSchema.element.optional(),
  check: serverCommandSchema.optional(),
  alive: serverCommandSchema.optional(),
  ready: serverCommandSchema,
  leader: serverCommandSchema.optional(),
  beforeStop: serverCommandSchema.optional(),
  afterAbort: serverCommandSchema.optional(),
  drain: z.strictObject({ within: timeSchema }).optional(),
  finish: serverCommandSchema.optional(),
  variables: variablesSchema.optional(),
  timeouts: z.partialRecord(z.enum(HOOKS), timeSchema).optional(),
  minReady: minReadySchema.prefault({}),
  start: z.strictObject({ within: timeSchema.default('5m') }).prefault({}),
  ports: portsSchema.default({}),
  halfClose: z.boolean().optional()
})

/** What every recipe has, with its defaults. The bundles of release 0.2.0 lack `minReady`. */
export type SharedRecipe = Omit<z.infer<typeof sharedRecipeSchema>, 'minReady'> &
  Partial<Pick<z.infer<typeof sharedRecipeSchema>, 'minReady'>>

/** Checks the rules that involve several of the shared fields. */
export function checkRecipe(recipe: SharedRecipe, context: z.RefinementCtx): void {
  const refuse = (message: string, ...path: string[]): void => context.addIssue({ code: 'custom', message, path })
  const { directory, files } = recipe
  if (!files.every((file) => directory !== undefined && file.startsWith(`${directory.replace(/\/$/, '')}/`)))
    refuse(
      'all files of a server must be inside its "directory"; use "files" only for files that would otherwise be left out as secrets'
    )
  if (recipe.afterAbort !== undefined && recipe.beforeStop === undefined)
    refuse('this hook reverses "beforeStop", which the recipe does not have; remove it', 'afterAbort')
  if (recipe.halfClose === true && Object.keys(recipe.ports).length === 0)
    refuse('this setting applies to "ports", which the recipe does not have; remove it', 'halfClose')
  for (const name of HOOKS)
    if (recipe.timeouts?.[name] !== undefined && recipe[name] === undefined)
      refuse(`the recipe has no "${name}" hook; add the hook, or remove its time limit`, 'timeouts', name)
}

export const serverProgramSchema = z
  .strictObject({
    // The order of the fields is the order in the bundle, whose hash `deploy` compares with that of the fleet's version.
    command: serverCommandSchema,
    ...sharedRecipeSchema.omit({ ports: true, halfClose: true }).shape,
    stop: z
      .strictObject({ signal: z.enum(STOP_SIGNALS).default('SIGTERM'), within: timeSchema.default('1m') })
      .prefault({}),
    reload: z.strictObject({ signal: z.enum(RELOAD_SIGNALS).optional() }).optional(),
    ...sharedRecipeSchema.pick({ ports: true, halfClose: true }).shape
  })
  .superRefine(checkRecipe)

type ParsedRecipe = z.infer<typeof serverProgramSchema>

/** A recipe with its defaults, as a bundle holds it. The bundles of release 0.2.0 lack `minReady`. */
export type ServerProgram = Omit<ParsedRecipe, 'minReady'> & Partial<Pick<ParsedRecipe, 'minReady'>>

/** Extracts the parts of a recipe that the overlay core needs. The commands themselves stay in the bundle. */
export function describeServer(
  recipe: SharedRecipe & { unit?: string; packages?: Record<string, string> | undefined },
  undo: ServerConstraint['undo']
): Marker[] {
  const ports = Object.entries(recipe.ports).map(([outer, inner]): [number, number] => [Number(outer), inner])
  const server: ServerConstraint = {
    kind: 'server',
    ...(ports.length === 0 ? {} : { ports }),
    ...(recipe.leader === undefined ? {} : { leader: true }),
    ...(recipe.beforeStop === undefined ? {} : { beforeStop: true }),
    ...(recipe.finish === undefined ? {} : { finish: true }),
    ...(undo === undefined ? {} : { undo })
  }
  const uses = RECIPE_FIELDS.filter((field) => Object.keys(recipe[field] ?? {}).length > 0)
  const constraints: Marker[] = uses.length === 0 ? [server] : [server, { kind: 'recipe', uses }]
  const { unit: name, packages } = recipe
  if (name !== undefined) constraints.push({ kind: 'unit', name, ...(packages === undefined ? {} : { packages }) })
  return constraints
}

/**
 * What `init` writes for a hook that only the author can write. `deploy` refuses a hook that is exactly this string. Release 0.3.0
 * wrote the same string, so it must not change.
 */
export const PLACEHOLDER_HOOK = 'echo write the ready hook; false'
