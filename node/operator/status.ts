/** What a peer tells operators: of itself, and of every peer that it knows. Plain JSON. */
import type { Fault, FinishStep, ObjectHealth, ReportedListener } from '../../src/overlay/protocol/annex.ts'
import type { ObjectRecord } from '../../src/overlay/protocol/record.ts'
import type { StatementBody } from '../../src/statements/statement.ts'
import type { Manifest } from '../../src/upgrade/manifest.ts'
import type { SettingProblem } from '../config/setting-problems.ts'
import type { DialCause } from '../network/dial-failure.ts'
import type { Relayed } from '../network/relay-server.ts'
import type { Tally } from './rollout-timeline.ts'
import type { ServedCount } from './served-counts.ts'
import type { CanaryStatus, HaltStatus, TrafficReport, VersionTraffic } from './traffic-status.ts'

/** Calls of other nodes and clients that this node answered, by the version called and by the versions that both ran. */
export interface AnsweredCount {
  object: string
  version: number
  running: number
  /** The version that the caller's node ran; null: a client, or a peer that is not known to host the object. */
  caller: number | null
  count: number
}

/** Calls that this node answered itself, by SOs for objects of other nodes (SPEC G10). */
export interface GuestCount {
  object: string
  class: string
  version: number
  /** The version at which the other node was called. */
  delegate: number
  count: number
}

/** A problem that an operator should know of, with the time of day at which it was found. */
export interface Alarm {
  at: string
  name: string
  text: string
}

/**
 * How clients reach an object. `listener`: through a `--proxy` or `--gateway` of its peer. `server`: directly. `calls`: only through
 * other peers or a client library. `none`: it is an HTTP service, and nothing passes requests to it.
 */
export type Entrance = 'listener' | 'server' | 'calls' | 'none'

export interface ObjectStatus extends ObjectRecord {
  className: string
  /** Missing in earlier releases. */
  entrance?: Entrance
  futures: number[]
  /** Why the next scheduled future SO has not started yet; empty if none is scheduled. */
  futureReason: string
  /** Share of the state that a running TF has transformed, 0 to 1. */
  progress: number
  /** For each upgrade since the start, how long the object did not serve, ms. */
  unavailableMs: readonly number[]
  /** When each of these times began, Unix ms. */
  unavailableAt: readonly number[]
  /** Calls that upgrades have cut since the start, because they ran longer than the drain allows. */
  cutCalls: number
}

export interface PeerStatus {
  peer: string
  /** What operators call it: `--name`, or its host's name. Not unique; null: it has none. Missing in earlier releases. */
  name?: string | null
  /** What it was called until its last start under another name; null: nothing else. Missing in earlier releases. */
  formerName?: string | null
  /** The release of upstart-peer that it runs, with its commit: `0.2.0+1a2b3c4d`. It is null if the peer does not state it, like release 0.1.0. */
  release?: string | null
  self: boolean
  connected: boolean
  /** It is unreachable: the reporting peer tries to connect to it without success, or its neighbours have lost it. */
  missed: boolean
  /** The relay through which it is connected; null: it is connected directly, or not at all. */
  via?: string | null
  /** It has left the fleet. */
  left: boolean
  /** It has the order to leave, and has not left yet. Missing in earlier releases. */
  leaving?: boolean
  /** An operator excluded it, and no newer roster names it. */
  excluded: boolean
  /** The fleet no longer counts it: it left, or an operator excluded it and it does not answer. Missing in earlier releases. */
  gone?: boolean
  group: string | null
  /** Number of its ticket in a private fleet. Missing in earlier releases. */
  ticket?: number | null
  labels: Record<string, string>
  addresses: string[]
  /** Addresses of other live processes with its identity (SPEC I9); null: none is known. Missing in earlier releases. */
  duplicates?: string[] | null
  /** Why the last dial of the reporting peer failed; null if it is connected or was not dialled. */
  unreached?: Unreached | null
  head: { version: number; hash: string }
  objects: Record<string, ObjectRecord>
  /** Object → more on its health than its record has: restarts within a day, failing calls. Missing in earlier releases. */
  health?: Record<string, ObjectHealth>
  /** Faults that the peer reports of its host: disk, clock, settings; with the fix that the reporting peer knows. Missing in earlier releases. */
  faults?: (Fault & { fix: string })[]
  /** Its `--proxy` and `--gateway` listeners. Missing if it, or the reporting peer, runs an earlier release. */
  listeners?: ReportedListener[]
  /** Whether `faults` and `listeners` are complete. Missing if it, or the reporting peer, runs an earlier release. */
  reportsAll?: boolean
  /** Server → how far it is with `upstart finish`: `agreed` (it has given up the rollback) or `done`. Missing in earlier releases. */
  finish?: Record<string, FinishStep>
  /** Object → its calls. An object has no entry if its peer does not report them. Missing in earlier releases. */
  traffic?: Record<string, TrafficReport>
}

export interface Unreached {
  cause: DialCause
  /** One clause, with the address. */
  text: string
}

/** What still uses a version (SPEC R7): peers that run it or an older one, classes whose code calls it, and the last call. */
export interface VersionUsage {
  /** The known peers furthest behind that run this version, or an older one, of an object in its upgrade. */
  behind: { peer: string; object: string; version: number; heardAt: string }[]
  /** Classes in force whose code, SOs included, calls this version or an older one. */
  callers: { class: string; version: number; peer: string | null; calls: string; at: number }[]
  /** Hour in which a call at this version, or at an older one, was last answered in the fleet; null: none is known. */
  lastCall: string | null
}

/** A class of an upgrade that is a server. */
export interface LoggedServer {
  object: string
  /** Each port that the peer holds, with the port of the server that it leads to. */
  ports: [outer: number, inner: number][]
  /** Whether it has a `finish` hook. */
  finish: boolean
  /** How its author has restricted the rollback; null: not at all. */
  undo: 'never' | 'while-mixed' | null
  /** For a rollback, the version whose code it brings back; otherwise null. */
  downgradeTo: number | null
}

export interface LoggedUpgrade {
  version: number
  hash: string
  description: string
  /** Hashes of the entries that it replaces. */
  replaces: string[]
  aborted: boolean
  /** No peer hosts past SOs of this version or older ones any more. */
  retired: boolean
  /** Of the newest version: whether `upstart undo` can roll it back. Missing if the peer does not have its bundle, and in earlier releases. */
  rollback?: boolean
  /** Orders about it that are in force; `retire` only if callers may not run it for themselves either. Missing in earlier releases. */
  ordered?: ('approve' | 'hasten' | 'forget' | 'retire' | 'finish')[]
  /** Its classes that are servers. Missing in earlier releases. */
  servers?: LoggedServer[]
  /** Results of its rehearsals, by object; empty if none is recorded. */
  rehearsed: NonNullable<Manifest['rehearsed']>
  /** What still uses its version or an older one; null for the newest version, which cannot be retired. */
  evidence: VersionUsage | null
  /** `object`: the name of the class's objects in all versions; `calls`: class → the version that its code calls. */
  classes: { name: string; object: string; calls: Record<string, number> }[]
}

type PausedOf = NonNullable<Extract<StatementBody, { what: 'pause' }>['of']>

export interface PauseStatus {
  hash: string
  /** Hash of the paused entry; null: all. */
  target: string | null
  /** Only this peer, peers with these labels, objects of this class; null: all. */
  of: PausedOf | null
  note: string
  expires: string
  /** Ids of the keys that signed it. */
  keys: string[]
  /** Number of known peers that wait only for the end of this pause. */
  holds: number
}

/** The newest roster of a group. */
export interface RosterStatus {
  group: string
  number: number
  members: string[]
  /** Two statements name different members for this number. Missing in earlier releases. */
  disputed?: boolean
  /** Members that are excluded under it. Missing in earlier releases. */
  excluded?: string[]
}

/** The newest root that the peer trusts. */
export interface RootStatus {
  version: number
  hash: string
  expires: string
  /** Hashes of stored entries and statements that no root covers any more, without those that a root lets lapse on purpose (SPEC T14). */
  lapsed: string[]
  /**
   * Of a private fleet: ids of holders whose keys have no role any more, and whose tickets were not revoked. Missing in earlier
   * releases.
   */
  replaced?: string[]
}

/**
 * `down`: it does not serve, and no upgrade is under way. `crashing`: it crashed several times in a row. `worse`: more of its calls
 * fail than before the upgrade. `restarting`: its process ended several times within a day. `failing`: many of its calls fail,
 * or more than usually. `slow`: its latency is several times what it was.
 */
export type Symptom = 'down' | 'crashing' | 'worse' | 'restarting' | 'failing' | 'slow'

/** An object that has a fault on one peer. */
export interface Case {
  peer: string
  symptom: Symptom
  /** In one clause, such as "crashed 3 times in a row: out of memory". */
  reason: string
  /** A problem that the peer reports of its host is the likely cause, such as a missing `--allow`. */
  isExplained?: boolean
}

/**
 * Where the fault of a version most likely lies. `host`: the hosts report the cause, or only one peer has the fault while others do the
 * same work. `unclear`: only one peer has the fault, but the others are idle. `changed`: the version worked on all affected peers
 * before. `version`: all other cases.
 */
export type Origin = 'host' | 'unclear' | 'changed' | 'version'

/** How one version does, after its commit too. */
export interface VersionHealth {
  version: number
  /** Known peers that run it, and those of them that nothing is known against. */
  run: number
  well: number
  /** Peers that ran it when they were last heard from, and are unreachable now. `run` does not count them. Missing in earlier releases. */
  unreachable?: number
  /** Missing if no peer has a fault or rolled back, and in earlier releases. */
  origin?: Origin
  /** Known peers that rolled back from it, and have not upgraded past it since. */
  failed: number
  /** Ends of its processes within a day, on all known peers together, at least so many. */
  restarts: number
  /** Share of its calls that fail through its fault, the mean of the peers that run it, in steps of a percent. */
  failing: number
  /** Symptom → number of peers that have it as their worst one. */
  unwell: Partial<Record<Symptom, number>>
  /** Calls that peers report for a guard of its schedule, and how many of them failed; null: none are reported. */
  calls: { calls: number; failed: number } | null
  /** The same peers before they upgraded to it. */
  before: { calls: number; failed: number } | null
  /** Peers with a fault, the worst first, at most 8; `run - well` counts all. */
  cases: Case[]
}

/** How each version of one object does on all known peers. */
export interface LineageHealth {
  object: string
  /** Name of the class in the newest version. */
  className: string
  /** Newest first. */
  versions: VersionHealth[]
}

/**
 * `bad`: something does not work. `poor`: it works, and will not for long, or less well than it should. `asks`: nothing is wrong, and
 * an upgrade waits for the decision of an operator.
 */
export type Grade = 'bad' | 'poor' | 'asks'

export type ConcernKind =
  | 'version'
  | 'fork'
  | 'isolated'
  | 'peer'
  | 'failed'
  | 'halt'
  | 'root'
  | 'ticket'
  | 'disk'
  | 'clock'
  | 'setting'
  | 'alarm'
  | 'host'
  | 'aborted'
  | 'approval'
  | 'adoption'
  | 'held'
  | 'pause'

/** Something that needs an operator. */
export interface Concern {
  /**
   * What it is about. `version`: peers have a fault at the version that they run. `failed`: peers rolled back from a version. `peer`: peers cannot be
   * reached. `isolated`: the peer that was asked reaches no other one. `host`: faults that peers of later releases report of their hosts.
   * `halt`: a guard halts a roll-out because calls fail or are slow.
   * `held`: peers wait for what only an operator can change, such as a label that no peer has.
   */
  kind: ConcernKind
  grade: Grade
  /** What is so, as a sentence without its full stop. */
  text: string
  /** Why, as one clause; null: the text has it, or it is not known. */
  cause: string | null
  /** What to do, with the command. */
  fix: string
  /** Ids of the peers concerned, at most 8. */
  peers: string[]
  object: string | null
  version: number | null
  /** Whether requests of clients fail or are slow because of it. Missing in earlier releases. */
  affectsClients?: boolean
}

/** A part of the fleet whose problems the peer that was asked cannot know. */
export interface Unobserved {
  /**
   * `release`: peers of earlier releases. `overflow`: peers that have more to report than their annex holds. `view`: the fleet is larger
   * than the view of one peer. `unseen`: peers of which no record has arrived.
   */
  kind: 'release' | 'overflow' | 'view' | 'unseen'
  /** What is not known and why, as a sentence without its full stop. */
  text: string
  /** How to find out. */
  fix: string
  /** Ids of the peers concerned, if they are known. */
  peers: string[]
}

/** One step of a schedule: a set of peers, their soak, or another condition. */
export interface RolloutStep {
  text: string
  /** `halted`: the roll-out does not continue by itself. */
  state: 'done' | 'now' | 'halted' | 'next'
  /** The peers that the step is about, as far as they are known, and those of them that run the version; null: it is about none. */
  peers: { known: number; run: number } | null
  /** Why a peer waits at this step, in its own words; empty if none does. */
  reason: string
  /** When the next step is due, ISO 8601; null unless this is the current step and it ends at a known time. */
  dueAt: string | null
}

/** The steps of an upgrade that is under way. */
export interface RolloutSteps {
  object: string
  className: string
  version: number
  steps: RolloutStep[]
}

/** The state of the fleet in one sentence. */
export interface Headline {
  /**
   * The grade of the worst concern. Without one: `moving`, while some peer is upgrading; `waiting`, while an upgrade waits for something
   * that comes by itself; `done`.
   */
  state: Grade | 'moving' | 'waiting' | 'done'
  /** The worst thing known, or how far the newest upgrade is, as a sentence without its full stop. */
  text: string
  cause: string | null
  /** What to do; null: nothing needs an operator. */
  fix: string | null
  /** Time until all peers run the newest version at the present pace, ms; null unless something moves. */
  leftMs: number | null
}

/** A ticket that is still valid and expires within a week. */
export interface ExpiringTicket {
  /** The id of its holder. */
  peer: string
  as: 'member' | 'operator'
  expires: string
}

export interface Status {
  /** The worst thing known of the fleet, or how far its newest upgrade is. Missing in earlier releases. */
  headline?: Headline
  /** The steps of each upgrade that is under way. Missing in earlier releases. */
  rollouts?: RolloutSteps[]
  /** All that needs an operator, the worst first. Missing in earlier releases. */
  concerns?: Concern[]
  /** What `concerns` may lack. The fleet is known to be healthy only if both lists are empty. Missing in earlier releases. */
  unobserved?: Unobserved[]
  /** Object by object, how each version does on all known peers. Missing in earlier releases. */
  health?: LineageHealth[]
  /** The calls of each object by the version that runs, the newest first. Missing in earlier releases. */
  traffic?: VersionTraffic[]
  /** How many calls the canaries of each version in use have served. Missing in earlier releases. */
  canaries?: CanaryStatus[]
  /** The guards that hold peers back. Missing in earlier releases. */
  halts?: HaltStatus[]
  fleet: string
  peer: string
  /** What operators call this peer. Missing in earlier releases. */
  name?: string | null
  release: string
  /** The time of day by which the peer acts. */
  at: string
  upMs: number
  addresses: string[]
  /** Address of its page; null: none. */
  http: string | null
  /** Its `--proxy` listeners, as the flag has them. Missing in earlier releases. */
  proxies?: readonly string[]
  head: { version: number; hash: string }
  root: RootStatus
  log: LoggedUpgrade[]
  fork: { version: number; hash: string }[]
  pauses: PauseStatus[]
  /** Progress of the roll-out in the fleet. */
  tally: Tally
  /** Locks of programs on its host; upgrades whose schedule respects locks wait for them. */
  locks: { name: string; reason: string; until: string }[]
  rosters: RosterStatus[]
  objects: Record<string, ObjectStatus>
  neighbours: string[]
  /** Whether it has joined its fleet, or is the first peer of it. Missing in earlier releases. */
  joined?: boolean
  /** The ticket that admits this peer, and when it expires; null in an open fleet. */
  ticket: { number: number; expires: string; isGood: boolean } | null
  /** Operators whose tickets it has accepted since its start; none in an open fleet. Missing in earlier releases. */
  operators?: { peer: string; ticket: number }[]
  /** The tickets of known members and operators that expire soon, the earliest first. Missing in earlier releases. */
  expiring?: ExpiringTicket[]
  /** Why this peer has not left yet despite a statement to leave; null without such a statement. */
  leaving: string | null
  peers: PeerStatus[]
  /** Traffic that it relays for members that cannot reach each other directly; null: none. */
  relayed?: Relayed | null
  /** Messages sent to other peers since the start, by kind. */
  sent: Record<string, number>
  /** Disk space that bundles take, and may take; and bytes of pieces sent to other peers since the start. */
  bundles: { usedBytes: number; quotaBytes: number; sentBytes: number }
  /** Calls made by this node. */
  calls: { class: string; version: number; method: string; outcome: string; count: number }[]
  /** Calls of other nodes and of clients that this node answered. */
  answered: AnsweredCount[]
  /** What the objects of this node have served since its start, with estimates of the durations. Missing in earlier releases. */
  served?: (ServedCount & { p50Ms: number | null; p99Ms: number | null })[]
  /** Calls made by this node and answered by SOs on it, because the other node does not serve the version. */
  guests: GuestCount[]
  /** How hosted code is confined: `bwrap` or `none`. */
  sandbox: string
  /** Why hosted code is not confined, and the fix; null if it is. Missing in earlier releases. */
  unconfined?: { reason: string; fix: string } | null
  /** Settings that do not work (SPEC J9). Missing in earlier releases. */
  problems?: SettingProblem[]
  alarms: Alarm[]
}
