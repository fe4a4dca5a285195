/**
 * Defines a scenario: all inputs of a simulation run, as plain data (SPEC M1). The same scenario always produces the same run.
 * A scenario describes what the operator does, which faults occur, and the environment of the peers (`environment.ts`).
 */

import type { HostCommandName, MinReady } from '../src/overlay/protocol/events.ts'
import type { PeerLimits } from '../src/overlay/protocol/peer-defaults.ts'
import type { ScheduleContext } from '../src/schedule/custom-api.ts'
import type { Condition, Schedule } from '../src/schedule/schedule.ts'
import type { DailyWindow } from '../src/schedule/window.ts'
import type { StatementBody } from '../src/statements/statement.ts'
import type { WrittenDescription } from '../src/upgrade/application/application-description.ts'
import { deriveRehearsalWish } from '../src/upgrade/bundle-facts.ts'
import type { ClassUpgrade } from '../src/upgrade/manifest.ts'
import type { RehearsalSettings } from '../src/upgrade/rehearsal-settings.ts'
import type { Range } from './environment.ts'
import {
  type Bandwidth,
  calmHost,
  calmNetwork,
  type DiskOptions,
  type HostOptions,
  type Inventory,
  type NetworkOptions,
  type OnlineTimes,
  type Places,
  type Price,
  type ProcessorOptions,
  type ServerOptions,
  type TimeZones,
  type Topology,
  UTC,
  type Where
} from './environment.ts'

/** The default wall-clock time at which a run starts: 2027-01-15 08:00 UTC, in Unix milliseconds. */
export const EPOCH_MS = 1_800_000_000_000

/** A distribution of durations, given as quantiles from 0 to 1. Values between the quantiles are interpolated linearly. */
export type Curve = readonly (readonly [share: number, ms: number])[]

/** Returns the duration at the quantile `point`, which is between 0 and 1. */
export function quantile(curve: Curve, point: number): number {
  const above = Math.max(
    1,
    curve.findIndex(([share]) => share >= point)
  )
  const [lowShare, low] = curve[above - 1]!
  const [highShare, high] = curve[above] ?? curve[above - 1]!
  return highShare === lowShare ? high : low + ((point - lowShare) / (highShare - lowShare)) * (high - low)
}

/** How the simulation objects of an upgrade affect calls. */
export interface SimulationEffort {
  /** The latency that a simulation object adds to each call. */
  costMs: number
  /** The fraction of calls that a simulation object rejects. */
  disallows: number
  /** Whether the methods of the simulation objects are declared stateless, so that a calling peer may run them. @default false */
  isStateless?: boolean
}

/** How long an upgrade takes, and on which peers it fails. */
export interface Effort {
  /** Durations of host commands that override the scenario's durations. */
  times?: Partial<Record<HostCommandName, Curve>>
  /** The fraction of matching peers on which the version fails its health check. The first matching selector applies. */
  fails?: { share: number; where: Where }[]
  simulation?: SimulationEffort
}

/** Describes a version that runs as a server: which hooks its recipe has, and which defect it has, if any. */
export interface ServerVersion {
  leader?: boolean
  beforeStop?: boolean
  afterAbort?: boolean
  finish?: boolean
  undo?: 'never' | 'while-mixed'
  /** @default none, like a version that release 0.2.0 packed */
  minReady?: MinReady
  /** @default the data stays in place */
  migrates?: boolean
  /** Whether the version is a rollback, which restores the code that ran before the versions it replaces. */
  downgrades?: boolean
  /**
   * The defect of the version.
   * - `unready`: the server never becomes ready.
   * - `exits`: the server exits soon after every start.
   * - `quorum`: no member is ready while a majority runs this version.
   * - `crashes`: after every start, the server becomes ready and exits `crashesAfterMs` later.
   */
  fault?: 'unready' | 'exits' | 'quorum' | 'crashes'
  crashesAfterMs?: Range
}

/** How the `migrateOnce` of a release behaves. */
export interface MigrationPlan {
  durationMs: number
  /** What the first run does, unless it is interrupted. */
  ending: 'succeeds' | 'fails' | 'hangs'
  /** How the first runs end that the operator orders. Any further run succeeds. @default none */
  retries?: readonly ('failed' | 'interrupted')[]
  /** The peer that the operator chooses, if it is reachable. @default the host of the previous run */
  node?: number
  /** The peer that the signer of a competing release chooses. Each of the two releases is then sent to its own host. */
  rivalNode?: number
  /** Whether the operator lets a run take any time, and chooses its host among those that the schedule selects. */
  isRoutine?: true
}

/** One class of an upgrade file: its part of the manifest, and the documents that a daemon reads from the bundle. */
export interface PackedClass {
  upgrade: ClassUpgrade
  description: WrittenDescription | undefined
  rehearsal: RehearsalSettings
}

export interface PackedUpgrade {
  /** The hash of the real entry, by which later files refer to it. */
  hash: string
  /** The classes by the names of their simulated objects. */
  classes: Record<string, PackedClass>
  /** The services that its schedules wait for, but that are not simulated. */
  absent: string[]
}

/** The functions of custom schedules, keyed by module name. They must be pure, so that a run is reproducible from its seed. */
export type ScheduleCode = Readonly<Record<string, (context: ScheduleContext) => unknown>>

export type PausedOf = NonNullable<Extract<StatementBody, { what: 'pause' }>['of']>

export type UpgradeAction = Extract<Action, { what: 'upgrade' }>

export const isUpgrade = (action: Action): action is UpgradeAction => action.what === 'upgrade'

export const isRehearsed = ({ file }: UpgradeAction): boolean =>
  Object.values(file?.classes ?? {}).some(({ rehearsal }) => deriveRehearsalWish(rehearsal)?.peers !== undefined)

/** Returns the default schedule of an upgrade, followed by its per-lineage schedules. */
export const schedulesOf = ({ schedule, schedules }: UpgradeAction): Schedule[] => [
  schedule,
  ...Object.values(schedules ?? {})
]

/** An operator action. The operator retries it on different peers until a peer accepts it. Actions refer to each other by index. */
export type Action = { atMs: number } & (
  | {
      what: 'upgrade'
      schedule: Schedule
      /** The condition under which future simulation objects start without waiting for a call. @default never */
      simulate?: Condition
      /** Schedules that override `schedule` for individual lineages. */
      schedules?: Record<string, Schedule>
      /** The code of the upgrade's custom conditions. @default none */
      code?: ScheduleCode
      pieces: number
      /** @default the smallest allowed piece size */
      pieceBytes?: number
      future: boolean
      past: boolean
      /** The peer at which the upgrade is injected, given as a label selector or as a name in the inventory. @default any peer */
      from?: Where | string
      /**
       * The index of the upgrade that this upgrade replaces. The rival of the replaced upgrade and all later upgrades are
       * replaced as well.
       */
      replaces?: number
      /** Whether a second signer forks the upgrade log by injecting another upgrade with the same parent at the same time (T6). */
      rival?: boolean
      /** The fraction of peers on which the version fails its health check. */
      broken?: number
      /** The fraction of calls that fail because of this version. */
      errors?: number
      /** The factor by which this version makes requests slower. @default 1 */
      slowdown?: number
      effort?: Effort
      /** The upgrade file from which peers take what they know about the version. */
      file?: PackedUpgrade
      /** Makes the version a release from a service file, whose hosts are independent unless its schedule has `rolling`. */
      isRelease?: boolean
      /** Makes the release refer to the bundle before it, or to the same bundles as that one. Its rollback needs both. */
      sharesCode?: 'previous' | 'same'
      /** Gives the release a `migrateOnce`. */
      migrateOnce?: MigrationPlan
      /** The earlier version whose code this version restores, as the rollback of an application does. */
      repeats?: number
      /** Makes the version a server, which requires `servers` in the scenario. @default its classes are ordinary objects */
      server?: ServerVersion
    }
  /** Issues a roster. `members` holds peer indexes and defaults to the whole group. */
  | { what: 'roster'; group: number; number: number; members?: number[] }
  /**
   * Pauses one version, or all versions if `version` is null, on the peers that `of` selects. If `equivocates` is set, the
   * statement reuses the sequence number of the previous statement (T8).
   */
  | { what: 'pause'; version: number | null; lastsMs: number; of?: PausedOf; equivocates?: boolean }
  /** Lifts the pause that was created by the action with index `pause`. */
  | { what: 'resume'; pause: number }
  /** Aborts an upgrade. The fleet converges only if a replacement upgrade follows. */
  | { what: 'abort'; upgrade: number }
  | { what: 'retire'; version: number }
  | { what: 'approve'; upgrade: number }
  | { what: 'hasten'; upgrade: number }
  /** Allows the `finish` hook of a server to run. */
  | { what: 'finish'; upgrade: number }
  /** Retries an upgrade on one peer, or on all peers if `peer` is null. */
  | { what: 'retry'; upgrade: number; peer: number | null; discardFuture: boolean }
  /** Rotates the signing keys. The new trust root vouches for everything that was signed before (T14). */
  | { what: 'rotate' }
  /** Forgets an upgrade. The operator first waits until all peers run that version or a later one. */
  | { what: 'forget'; upgrade: number }
  /** Excludes a peer that is permanently gone. Its group waits until a new roster without the peer is issued. */
  | { what: 'exclude'; node: number; group: number; roster: number }
  /** Tells a peer to leave. The peer waits until its group has a new roster without it. */
  | { what: 'leave'; node: number }
  /** Revokes the peer's first ticket. The fault "ticket" gives the peer a second ticket. */
  | { what: 'revoke'; node: number }
)

/** A fault, or another event that the fleet does not control. In a `crash`, the machine loses power, and unsynced writes are lost. */
export type Fault = {
  atMs: number
} /** With `isClean`, the peer shuts down first. It restarts with the changed `labels`. */ & (
  | { what: 'crash'; node: number; downMs: number; isClean?: true; isTraced?: true; labels?: Record<string, string> }
  /** The operator backs up the machine's data directory, whether or not the peer is running. */
  | { what: 'copy'; node: number }
  /** The machine stops, and then restarts from the latest backup of its data directory. */
  | { what: 'restore'; node: number; downMs: number }
  /** The machine disappears permanently, and the fleet is not told. */
  | { what: 'depart'; node: number; isTraced?: true }
  /** The object's process is killed, while the daemon keeps running. */
  | { what: 'kill'; node: number }
  /** Splits the network. `cells` assigns each peer to a cell, and peers in different cells cannot reach each other. */
  | { what: 'partition'; cells: number[] }
  | { what: 'heal' }
  /** Breaks a fraction of the peer's connections. */
  | { what: 'flap'; node: number; share: number }
  /** Delays messages to the peer by `delayMs`, and slows down its disk and host by `factor`. */
  | { what: 'slow'; node: number; delayMs: number; factor: number }
  /** Sets the machine's clock ahead by `skewMs`, or behind if the value is negative. */
  | { what: 'skew'; node: number; skewMs: number }
  /** Sets the rate at which clients call the peer. */
  | { what: 'load'; node: number; perSecond: number }
  /** A program on the machine takes an upgrade lock, which times out after `forMs`. */
  | { what: 'lock'; node: number; forMs: number }
  | { what: 'unlock'; node: number }
  /** An operator tells the peer to restart or reload the object of the lineage with this index. */
  | { what: 'restart'; node: number; lineage: number; isReload: boolean; unlessLeader: boolean; onlyIfDown: boolean }
  /** A command on the machine takes its turn and works for `workMs`. For a reboot, the machine is then down for `downMs`. */
  | { what: 'maintain'; node: number; purpose: 'maintenance' | 'reboot' | 'backup'; workMs: number; downMs: number }
  /** The peer of a private fleet receives its second ticket. */
  | { what: 'ticket'; node: number }
  /**
   * An attacker controls the peer for `forMs`. The peer forges and replays messages, offers pieces that it does not have, and
   * reports a false clock time.
   */
  | { what: 'hostile'; node: number; forMs: number }
  /** `from` sends the peer forged entries, statements and records. */
  | { what: 'forge'; node: number; from: number }
  /** From now on, the peer sends corrupt pieces that do not match their hashes. */
  | { what: 'rot'; node: number }
  /** A client calls the peer, passing the log head of the peer `from` and using the newest version that `from` knows. */
  | { what: 'call'; node: number; from: number }
  /** Stops all network, disk and host faults. Slow peers recover, and partitions heal. */
  | { what: 'stop' }
)

export interface CallOptions {
  /** The number of calls per second across the fleet, before `overDay` is applied. @default 0 */
  perSecond: number
  /** How long a client keeps retrying a call. @default 5000 */
  deadlineMs: number
  /** Whether calls come from external clients or from the fleet's own peers. @default fleet */
  from?: 'clients' | 'fleet'
  /** Whether another peer can serve a call if the called one cannot. @default true, except between peers without groups */
  failover?: boolean
  /** Whether a call may be retried after an unknown outcome. @default as an upgrade file declares it, and otherwise false */
  idempotent?: boolean
  /** Whether calls name no version, like the requests to an application. */
  isUnversioned?: true
  /** The version at which external clients call. @default clients upgrade at the same pace as the peers */
  version?: number
  /**
   * The daily load profile: factors for `perSecond` by time of day, in milliseconds since midnight in the scenario's time zone.
   * The points are in ascending order, and the factor is interpolated linearly between them.
   */
  overDay?: readonly (readonly [timeMs: number, factor: number])[]
  /** The number of calls per second that one peer can serve. @default unlimited */
  capacity?: number
}

/** The request traffic that guards and `minimumCalls` evaluate. */
export interface RequestOptions {
  /** The number of requests per second on each peer. */
  perSecond: number
  /** The median latency of a request. */
  latencyMs: number
  /**
   * The random variation in failure rates. Every five seconds, each peer's failure rate is scaled by a new log-normal factor
   * with this sigma.
   */
  noise: number
  /**
   * Outages of a dependency that all versions share. An outage causes a fraction of the requests to fail, or slows them down by
   * a factor.
   */
  outages: { atMs: number; forMs: number; errors: number; slowdown: number }[]
}

export interface Scenario {
  seed: number
  /** The Unix time at virtual time 0. Maintenance windows and expiry times depend on it. @default EPOCH_MS */
  startsAtMs: number
  peers: number
  /** The size of each group, or 0 for no groups. With an inventory, this is the largest size. */
  groupSize: number
  /** The number of groups, of which the last has all remaining peers. @default as many as keep each within `groupSize` */
  groups?: number
  /** The maximum number of group members that any schedule allows to be down for an upgrade at once. Infinity disables the check. */
  unavailable: number
  /** The values of the label `region`, which are assigned to the peers round-robin. @default none */
  regions: string[]
  /** Further labels. Each label maps its values to the fraction of peers that have the value. @default none */
  labels: Record<string, Record<string, number>>
  /** A list that describes each peer individually. @default none */
  inventory?: Inventory
  /** @default UTC */
  timezones: TimeZones
  /** When peers are online. The first rule that matches a peer's labels applies. @default always online */
  online: { where: Where; times: OnlineTimes }[]
  /** The regions or clusters, which also set the label `region`. If null, all peers are the same distance apart. */
  places: Places | null
  /** @default random */
  topology: Topology
  /** Bandwidth limits. The first rule that matches a peer's labels applies. @default none */
  bandwidth: Bandwidth[]
  /**
   * Which peers share a network link: `group` for the members of each group, a label name for peers with the same value of that
   * label, or a number of peers per link.
   * @default each peer has its own link
   */
  sites?: string | number
  /** Whether the pieces of a bundle differ in length, as real ones do. Ideal links ignore this. @default false */
  unevenPieces?: boolean
  /** The hours during which peers may upload bundles. @default any time */
  uploadHours?: DailyWindow
  /** The price of traffic on links that have no price of their own. @default unknown */
  price?: Price
  /** The lineage names of the objects that each peer runs. */
  lineages: string[]
  /** The number that each version has in the real fleet, if the scenario has upgrade files. */
  versionNumbers?: number[]
  limits: Partial<PeerLimits>
  /** With `formed`, the peers already know each other and run version 1 when the run begins. @default empty */
  start: 'empty' | 'formed'
  /** The number of contacts that a peer knows when it first starts. */
  bootstrap: number
  /** The length of the period over which the peers' start times are spread. */
  startMs: number
  /** The fraction of peers that join late. Their starts are delayed by `lateMs`. */
  lateShare: number
  lateMs: number
  network: NetworkOptions
  host: HostOptions
  /** If version 1 is a server, `start` must be `empty`. @default no version is a server */
  servers?: ServerOptions
  /** The shared CPUs, or null if computation takes no virtual time. @default null */
  processors: ProcessorOptions | null
  disk: DiskOptions
  actions: Action[]
  faults: Fault[]
  calls: CallOptions
  /** The number of client writes per second across the fleet. */
  writesPerSecond: number
  /** @default guards evaluate only the writes */
  requests?: RequestOptions
  /** The time limit for convergence. With Infinity, the run is abandoned once no peer makes progress. */
  durationMs: number
  /** How long the run continues after the fleet has converged. */
  idleMs: number
  /**
   * Whether to copy the values that peers pass to the simulator, in order to detect a peer that mutates them later. Copying
   * slows the run down.
   */
  strict: boolean
  /** Whether the fleet is private. If so, every peer needs a ticket and starts with one. @default false */
  private?: boolean
  /** Whether the peers do without the capabilities of a daemon, except for rehearsals, in order to save memory. @default false */
  isLean?: boolean
  /** Whether some versions rely on a scheduling function instead of `rolling`, so that `unavailable` does not limit them. */
  hasOwnTurns?: boolean
  /** The fraction of durable steps at which a machine loses power, until faults stop. @default none */
  powerCuts?: number
  /** The number of a peer's most recent events that are shown with a violation. */
  history: number
}

export const rollingSchedule: Schedule = {
  when: { kind: 'immediately' },
  constraints: [{ kind: 'rolling', by: 'group', unavailable: 1 }]
}
export const immediateSchedule: Schedule = { when: { kind: 'immediately' }, constraints: [] }

/** Returns the actions that give each group its first roster. */
export const firstRosters = (groups: number): Action[] =>
  Array.from({ length: groups }, (_, group) => ({ atMs: 2000, what: 'roster', group, number: 1 }))

/** Builds a scenario from `fields`. By default, a fault-free fleet installs version 1 and then does a rolling upgrade to version 2. */
export function scenario(fields: Partial<Scenario> & { seed: number; peers: number }): Scenario {
  const groupSize = fields.groupSize ?? 3
  const schedule = groupSize > 0 ? rollingSchedule : immediateSchedule
  const groups = groupSize > 0 ? Math.ceil(fields.peers / groupSize) : 0
  const upgrade = { what: 'upgrade', pieces: 4, future: true, past: true } as const
  return {
    groupSize,
    unavailable: groupSize > 0 ? 1 : Number.POSITIVE_INFINITY,
    regions: [],
    startsAtMs: EPOCH_MS,
    labels: {},
    timezones: UTC,
    online: [],
    places: null,
    topology: 'random',
    bandwidth: [],
    lineages: ['Thing'],
    limits: {},
    start: 'empty',
    bootstrap: 3,
    startMs: 1000,
    lateShare: 0,
    lateMs: 0,
    network: calmNetwork,
    host: calmHost,
    processors: null,
    disk: { syncMs: [0.5, 3], storeMs: [2, 10] },
    actions: [
      { atMs: 1500, ...upgrade, schedule: immediateSchedule },
      ...firstRosters(groups),
      { atMs: 20_000, ...upgrade, schedule }
    ],
    faults: [],
    calls: { perSecond: 0, deadlineMs: 5000 },
    writesPerSecond: 20,
    durationMs: 600_000,
    idleMs: 0,
    strict: true,
    history: 24,
    ...fields
  }
}
