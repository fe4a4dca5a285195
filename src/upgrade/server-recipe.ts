/** The recipe in which an author describes how to run a server (SPEC X1), and the schedule constraint that `pack` derives from it. */
import { z } from 'zod'
import { DURATION_FORM, parseDuration } from '../schedule/duration.ts'
import { MAX_PORT, MAX_PORTS, type ServerConstraint } from '../schedule/schedule.ts'
import { commandSchema, filesSchema, transformProgramSchema } from './program-fields.ts'

/** A program with its arguments, or a single `/bin/sh` command line, which can use pipes and variables. */
export type ServerCommand = string[] | string

/** How a peer runs a server (docs/clusters.md). All commands run in the directory that holds the server's files and its data. */
export interface ServerRecipe {
  /** The directory with the server's files, next to `upgrade.ts`. @default the server is installed on the host */
  directory?: `./${string}`
  /** Files in `directory` to include even though they may contain secrets. */
  files?: `./${string}`[]
  /** Glob patterns, relative to `upgrade.ts`, for files to leave out. */
  exclude?: string[]
  /** Runs the server in the foreground. A shell line has to start the server with `exec`, so that the server receives the stop signal. */
  command: ServerCommand
  /** An environment file on each host, in the format of systemd's `EnvironmentFile`, and the variables that it must set. */
  environment?: { file: string; names?: string[] }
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
  /** An idempotent step that cannot be undone. It runs on every member after `upstart finish`, once all members are ready. */
  finish?: ServerCommand
  /**
   * The grace period after the server starts. During this period, a failing `alive` is ignored and a failing `ready` is not
   * reported as a fault.
   * @default within 5m
   */
  start?: { within?: string }
  /** The signal that stops the server, and the time after which it is killed. @default SIGTERM, within 1m */
  stop?: { signal?: StopSignal; within?: string }
  /**
   * Maps a port on which the peer listens to the server's port on 127.0.0.1. The peer holds new connections while the server
   * restarts.
   * @default none
   */
  ports?: Record<number, number>
}

const STOP_SIGNALS = ['SIGTERM', 'SIGINT', 'SIGQUIT', 'SIGHUP', 'SIGUSR1', 'SIGUSR2'] as const
export type StopSignal = (typeof STOP_SIGNALS)[number]

const DAY_MS = 24 * 3_600_000
const TIME = `write ${DURATION_FORM}, between 1s and 1d`

const timeSchema = z.string(TIME).refine((text) => {
  const ms = parseDuration(text) ?? 0
  return ms >= 1000 && ms <= DAY_MS
}, TIME)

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

export const serverProgramSchema = transformProgramSchema
  .extend({
    directory: filesSchema.element.optional(),
    command: serverCommandSchema,
    check: serverCommandSchema.optional(),
    alive: serverCommandSchema.optional(),
    ready: serverCommandSchema,
    leader: serverCommandSchema.optional(),
    beforeStop: serverCommandSchema.optional(),
    finish: serverCommandSchema.optional(),
    start: z.strictObject({ within: timeSchema.default('5m') }).prefault({}),
    stop: z
      .strictObject({ signal: z.enum(STOP_SIGNALS).default('SIGTERM'), within: timeSchema.default('1m') })
      .prefault({}),
    ports: portsSchema.default({})
  })
  .refine(
    ({ directory, files }) =>
      files.every((file) => directory !== undefined && file.startsWith(`${directory.replace(/\/$/, '')}/`)),
    'all files of a server must be inside its "directory"; use "files" only for files that would otherwise be left out as secrets'
  )

export type ServerProgram = z.infer<typeof serverProgramSchema>

/** The commands in a recipe that probe or control the server. */
export const HOOKS = ['check', 'alive', 'ready', 'leader', 'beforeStop', 'finish'] as const
export type HookName = (typeof HOOKS)[number]

/** Extracts the parts of a recipe that the overlay core needs. The commands themselves stay in the bundle. */
export function describeServer(recipe: ServerProgram, undo: ServerConstraint['undo']): ServerConstraint {
  const ports = Object.entries(recipe.ports).map(([outer, inner]): [number, number] => [Number(outer), inner])
  return {
    kind: 'server',
    ...(ports.length === 0 ? {} : { ports }),
    ...(recipe.leader === undefined ? {} : { leader: true }),
    ...(recipe.beforeStop === undefined ? {} : { beforeStop: true }),
    ...(recipe.finish === undefined ? {} : { finish: true }),
    ...(undo === undefined ? {} : { undo })
  }
}
