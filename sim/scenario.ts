/**
 * A scenario: everything that a run depends on, as plain data (SPEC M1). Equal scenarios give equal runs. It says what the
 * operator does, which faults strike, and what surrounds the peers (`environment.ts`).
 */

import type { HostCommandName } from '../src/overlay/protocol/events.ts'
import type { PeerLimits } from '../src/overlay/protocol/peer-defaults.ts'
import type { ScheduleContext } from '../src/schedule/custom-api.ts'
import type { Condition, Schedule } from '../src/schedule/schedule.ts'
import type { DailyWindow } from '../src/schedule/window.ts'
import type { StatementBody } from '../src/statements/statement.ts'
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

/** When virtual time begins if the scenario does not say it, ms since 1970: 2027-01-15 08:00 UTC. */
export const EPOCH_MS = 1_800_000_000_000

/** A distribution by its quantiles: ⟨share, ms⟩ from share 0 to share 1, interpolated linearly. */
export type Curve = readonly (readonly [share: number, ms: number])[]

/** What the SOs of an upgrade do to calls. */
export interface SimulationEffort {
  /** Added to a call, ms. */
  costMs: number
  /** Share of the calls that the SO refuses. */
  disallows: number
}

/** What an upgrade costs, and where it fails. */
export interface Effort {
  /** Duration of commands to the host, where it differs from that of the scenario. */
  times?: Partial<Record<HostCommandName, Curve>>
  /** Share of the selected peers on which the version does not prove its health; the first selection that matches counts. */
  fails?: { share: number; where: Where }[]
  simulation?: SimulationEffort
}

/** A version that is a server: which hooks its recipe has, and what is wrong with it. */
export interface ServerVersion {
  leader?: boolean
  beforeStop?: boolean
  finish?: boolean
  undo?: 'never' | 'while-mixed'
  /** @default the data stays in place */
  migrates?: boolean
  /** It is a rollback, which brings back the code from before the versions that it replaces. */
  downgrades?: boolean
  /** `unready`: it never gets ready. `exits`: it exits soon after each start. `quorum`: no member is ready while a majority runs it. */
  fault?: 'unready' | 'exits' | 'quorum'
}

/** The code of custom schedules, by the module that a condition names. It must be pure, so that runs follow from their seeds. */
export type ScheduleCode = Readonly<Record<string, (context: ScheduleContext) => unknown>>

export type PausedOf = NonNullable<Extract<StatementBody, { what: 'pause' }>['of']>

export type UpgradeAction = Extract<Action, { what: 'upgrade' }>

/** The schedule of an upgrade and those of its single lineages. */
export const schedulesOf = ({ schedule, schedules }: UpgradeAction): Schedule[] => [
  schedule,
  ...Object.values(schedules ?? {})
]

/** An action of the operator, who retries it at another peer until one accepts it. Actions refer to others by their index. */
export type Action = { atMs: number } & (
  | {
      what: 'upgrade'
      schedule: Schedule
      /** When future SOs start without a call. @default never */
      simulate?: Condition
      /** Schedules of single lineages. */
      schedules?: Record<string, Schedule>
      /** Code of its custom conditions. @default none */
      code?: ScheduleCode
      pieces: number
      /** @default the least that a bundle may have */
      pieceBytes?: number
      future: boolean
      past: boolean
      /** Where it is injected: at one of the peers with these labels, or at the one that a list calls so. @default any */
      from?: Where | string
      /** The action whose upgrade it replaces, with the rival of that one and all that was chained on it since. */
      replaces?: number
      /** A second signer makes another upgrade on the same parent, injected elsewhere at the same moment: a fork (T6). */
      rival?: boolean
      /** Share of the peers on which no object of it proves its health. */
      broken?: number
      /** Share of the calls that fail because of its objects. */
      errors?: number
      /** How many times longer its objects take for a request. @default 1 */
      slowdown?: number
      effort?: Effort
      /** Needs `servers` in the scenario. @default its classes are ordinary objects */
      server?: ServerVersion
    }
  /** Members by index. @default the whole group */
  | { what: 'roster'; group: number; number: number; members?: number[] }
  /**
   * Pauses one version (null: all) for `lastsMs`, on the peers that `of` selects. `equivocates`: it has the sequence number of
   * the statement before it (T8).
   */
  | { what: 'pause'; version: number | null; lastsMs: number; of?: PausedOf; equivocates?: boolean }
  /** Lifts the pause that action `pause` made. */
  | { what: 'resume'; pause: number }
  /** An upgrade that replaces it must follow, or the fleet does not converge. */
  | { what: 'abort'; upgrade: number }
  | { what: 'retire'; version: number }
  | { what: 'approve'; upgrade: number }
  | { what: 'hasten'; upgrade: number }
  /** Lets the `finish` hook of a server run. */
  | { what: 'finish'; upgrade: number }
  /** At one peer, or at all (null). */
  | { what: 'retry'; upgrade: number; peer: number | null; discardFuture: boolean }
  /** The next root: new keys sign from now on, and it vouches for all that was signed before (T14). */
  | { what: 'rotate' }
  /** Waits until all peers run that version or a later one. */
  | { what: 'forget'; upgrade: number }
  /** Of a peer that is gone for good. A roster of its group without it must follow, or the group waits for one. */
  | { what: 'exclude'; node: number; group: number; roster: number }
  /** A roster of its group without the peer must follow, or the peer waits for one. */
  | { what: 'leave'; node: number }
  /** Revokes the peer's first ticket; a fault "ticket" gives it the next one. */
  | { what: 'revoke'; node: number }
)

export type Fault = { atMs: number } /** The machine loses power, and what was not synced. */ & (
  | { what: 'crash'; node: number; downMs: number }
  /** The operator copies the machine's data directory, whether its process runs or not. */
  | { what: 'copy'; node: number }
  /** The machine stops, and starts again with the last copy in place of its data directory. */
  | { what: 'restore'; node: number; downMs: number }
  /** The machine is gone for good, without a statement. */
  | { what: 'depart'; node: number }
  /** The object's process ends, the daemon lives. */
  | { what: 'kill'; node: number }
  /** Peers of different cells cannot reach each other. */
  | { what: 'partition'; cells: number[] }
  | { what: 'heal' }
  /** This share of the peer's connections break. */
  | { what: 'flap'; node: number; share: number }
  /** Messages to the peer take `delayMs` longer; its disk and host are slower by `factor`. */
  | { what: 'slow'; node: number; delayMs: number; factor: number }
  /** The clock of the machine is set: from now on it is ahead by so much, or behind. */
  | { what: 'skew'; node: number; skewMs: number }
  /** Clients call the peer this often from now on. */
  | { what: 'load'; node: number; perSecond: number }
  /** A program on the machine takes an upgrade lock, which times out after `forMs`. */
  | { what: 'lock'; node: number; forMs: number }
  | { what: 'unlock'; node: number }
  /** The peer of a private fleet receives its second ticket. */
  | { what: 'ticket'; node: number }
  /** An attacker has the peer for so long: it forges, replays, offers pieces that it lacks, and lies about its clock. */
  | { what: 'hostile'; node: number; forMs: number }
  /** `from` sends the peer forged entries, statements and records. */
  | { what: 'forge'; node: number; from: number }
  /** From now on the pieces that the peer sends do not match their hashes. */
  | { what: 'rot'; node: number }
  /** A client calls the peer at the newest version that `from` knows, with its log head. */
  | { what: 'call'; node: number; from: number }
  /** Faults of network, disk and host stop, slow peers recover, partitions heal. */
  | { what: 'stop' }
)

export interface CallOptions {
  /** Over the whole fleet, where `overDay` says nothing else. @default 0 */
  perSecond: number
  /** How long a call is retried, ms. @default 5000 */
  deadlineMs: number
  /** Programs outside of the fleet, or its peers. @default fleet */
  from?: 'clients' | 'fleet'
  /** At which clients outside of the fleet call. @default they move on as the peers do */
  version?: number
  /** ⟨ms since midnight in the scenario's time zone, factor⟩ in ascending order: `perSecond` is multiplied by it; between two times it changes evenly. */
  overDay?: readonly (readonly [timeMs: number, factor: number])[]
  /** Calls a second that a peer can answer. @default any number */
  capacity?: number
}

/** The traffic that guards and `minimumCalls` judge. */
export interface RequestOptions {
  /** On each peer. */
  perSecond: number
  /** The median duration. */
  latencyMs: number
  /** Each peer's failure rate is multiplied by a new log-normal factor every five seconds. This is the standard deviation of its logarithm. */
  noise: number
  /** Times in which a dependency of all versions fails a share of the requests, or makes them slower by a factor. */
  outages: { atMs: number; forMs: number; errors: number; slowdown: number }[]
}

export interface Scenario {
  seed: number
  /** Wall-clock time of virtual time 0, ms since 1970: windows, and what expires, go by it. @default EPOCH_MS */
  startsAtMs: number
  peers: number
  /** Members of a group; 0: no groups. The last group may be smaller. Of an inventory the largest one. */
  groupSize: number
  /** Members of a group that may be down for an upgrade at once, by all its schedules; Infinity: not checked. */
  unavailable: number
  /** Values of the label `region`, assigned in turn. @default none */
  regions: string[]
  /** Other labels: each with its values and the share of peers that has each. @default none */
  labels: Record<string, Record<string, number>>
  /** Peers that a list describes one by one. @default none */
  inventory?: Inventory
  /** @default UTC */
  timezones: TimeZones
  /** The first whose labels match says when a peer is on. @default always */
  online: { where: Where; times: OnlineTimes }[]
  /** Regions or clusters, which then give the label `region`; null: all peers are equally far from each other. */
  places: Places | null
  /** @default random */
  topology: Topology
  /** The first whose labels match bounds a peer's line. @default none */
  bandwidth: Bandwidth[]
  /** Peers that share one line: the members of each `group`, those with the same value of a label, or so many each. @default none do */
  sites?: string | number
  /** When peers send the bundles of upgrades. @default at any time */
  uploadHours?: DailyWindow
  /** Of traffic on lines without a price of their own. @default none is known */
  price?: Price
  /** Objects of each peer, by the name of their lineage. */
  lineages: string[]
  limits: Partial<PeerLimits>
  /** `formed`: peers know each other and run version 1 when the run begins (SPEC M32). @default empty */
  start: 'empty' | 'formed'
  /** Contacts that a peer knows at its first start. */
  bootstrap: number
  /** Peers start spread over this time, ms … */
  startMs: number
  /** … but this share of them only at `lateMs`. */
  lateShare: number
  lateMs: number
  network: NetworkOptions
  host: HostOptions
  /** The fleet has to start empty if version 1 is a server. @default no version is a server */
  servers?: ServerOptions
  /** Null: what peers compute takes no time. @default null */
  processors: ProcessorOptions | null
  disk: DiskOptions
  actions: Action[]
  faults: Fault[]
  calls: CallOptions
  /** Writes of clients a second, over the whole fleet. */
  writesPerSecond: number
  /** @default guards judge only the writes */
  requests?: RequestOptions
  /** Virtual time after which a run that has not converged is given up, ms. Infinity: once no peer gets any further (SPEC M72). */
  durationMs: number
  /** How long the run goes on after the fleet converged, ms. */
  idleMs: number
  /** Copy what peers hand over, so that a peer which changes it later is found. Costs time. */
  strict: boolean
  /** Every peer needs a ticket, and has one. @default false */
  private?: boolean
  /** Share of the durable steps at which a machine loses power, until faults stop. @default none */
  powerCuts?: number
  /** Last events of each peer that a report of a violation shows. */
  history: number
}

export const rollingSchedule: Schedule = {
  when: { kind: 'immediately' },
  constraints: [{ kind: 'rolling', by: 'group', unavailable: 1 }]
}
export const immediateSchedule: Schedule = { when: { kind: 'immediately' }, constraints: [] }

/** A calm fleet that installs version 1 and upgrades to version 2, rolling by group; fields may be replaced. */
export function scenario(fields: Partial<Scenario> & { seed: number; peers: number }): Scenario {
  const groupSize = fields.groupSize ?? 3
  const schedule = groupSize > 0 ? rollingSchedule : immediateSchedule
  const groups = groupSize > 0 ? Math.ceil(fields.peers / groupSize) : 0
  const upgrade = { what: 'upgrade', pieces: 4, future: true, past: true } as const
  const rosters = Array.from(
    { length: groups },
    (_, group): Action => ({ atMs: 2000, what: 'roster', group, number: 1 })
  )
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
      ...rosters,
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
