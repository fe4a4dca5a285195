/** The types of the JSON status that a peer reports about itself and about every peer that it knows. */

import type {
  DeletionCause,
  Fault,
  FinishStep,
  ObjectHealth,
  ReportedListener,
  ReportedPreviousState
} from '../../../../src/overlay/protocol/annex.ts'
import type {
  ForcedStop,
  FrontPage,
  MigrationReport,
  PatchReport,
  ReportedPort,
  ReportedTask,
  ReportedTurn,
  ReportedWait,
  UntriedPatch,
  VotingReport,
  WorkerKill,
  WorkerReport
} from '../../../../src/overlay/protocol/annex-reports.ts'
import type { RestartResult, Turn } from '../../../../src/overlay/protocol/turn.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import type { Remedy } from '../../../../src/remedy.ts'
import type { Schedule } from '../../../../src/schedule/schedule.ts'
import type { StatementBody } from '../../../../src/statements/statement.ts'
import type { Manifest } from '../../../../src/upgrade/manifest.ts'
import type { RankedFinding, RehearsalResult } from '../../../../src/upgrade/peer-rehearsal.ts'
import type { VersionFault } from '../../../../src/upgrade/standing/evidence.ts'
import type { Standing } from '../../../../src/upgrade/standing/standing.ts'
import type { SettingProblem } from '../../config/setting-problems.ts'
import type { DialCause } from '../../network/dial-failure.ts'
import type { Relayed } from '../../network/relay-server.ts'
import type { MigrationsStatus, ReleaseStatus, RunStatus } from '../applications/run-status.ts'
import type { DescribedProblem, Severity } from '../problems/problem.ts'
import type { Tally } from '../rollout/rollout-timeline.ts'
import type { ServedCount } from './served-counts.ts'
import type { CanaryStatus, HaltStatus, TrafficReport, VersionTraffic } from './traffic-status.ts'

/** The number of calls from other nodes and clients that this node served, for one combination of versions. */
export interface AnsweredCount {
  object: string
  version: number
  running: number
  /** The version that the caller's node was running, or null if the caller is a client or a peer that is not known to host the object. */
  caller: number | null
  count: number
}

/** The number of calls to other nodes' objects that this node translated with local adapters. */
export interface CallerSideCount {
  object: string
  class: string
  version: number
  /** The version at which the other node was called. */
  delegate: number
  count: number
}

/** A problem that an operator should know about, with the time at which it was detected. */
export interface Alarm {
  at: string
  name: string
  text: string
}

/**
 * How clients reach an object:
 * - `listener`: through a `--proxy` or `--gateway` listener of its peer.
 * - `server`: directly.
 * - `calls`: only through other peers or a client library.
 * - `none`: not at all, because it is an HTTP service and nothing forwards requests to it.
 */
export type AccessPath = 'listener' | 'server' | 'calls' | 'none'

export interface ObjectStatus extends ObjectRecord {
  className: string
  /** How clients reach the object. */
  entrance: AccessPath
  futures: number[]
  /** The reason why the next scheduled adapter for a newer version has not started, or an empty string if none is scheduled. */
  futureReason: string
  /** The progress of the running migration, from 0 to 1. */
  progress: number
  /** The downtime of each upgrade since the peer started, in milliseconds. */
  unavailableMs: readonly number[]
  /** The start of each downtime, as Unix time in milliseconds. */
  unavailableAt: readonly number[]
  /** The number of calls that upgrades have aborted since the peer started, because they exceeded the drain timeout. */
  cutCalls: number
}

/** An earlier state of a service on one host. */
export interface EarlierStateStatus {
  object: string
  /** The version that wrote the state. */
  version: number
  /** The size, including the files that it shares with other earlier states. It is omitted if it is not known yet. */
  bytes?: number
}

export interface PeerStatus {
  peer: string
  /** The value of `--name` or the host name, or null if there is neither. Names are not unique. */
  name: string | null
  /** The peer's previous name, or null if it was never renamed. */
  formerName: string | null
  /** The peer's release of upstart-peer, such as `0.13.0+1a2b3c4d`, or null until its annex has arrived. */
  release: string | null
  self: boolean
  connected: boolean
  /** Whether the peer is unreachable, because the reporting peer cannot connect to it or its neighbours have lost contact with it. */
  missed: boolean
  /** The reporting peer has only a stored record of this peer, and has not heard of it since its own start, or for days. */
  remembered?: true
  /** The last known sign of life of a peer that is `missed`. */
  lastSeenAt?: string
  /** The peer's setting `may-be-off`, if it has one. */
  mayBeOffMs?: number
  /** When the peer's absence becomes a problem. It is present only while the peer is `missed` and that is no problem. */
  mayBeOffUntil?: string
  /** The relay through which the peer is connected, or null if it is connected directly or not at all. */
  via: string | null
  /** Whether the peer has left the fleet. */
  left: boolean
  /** Whether the peer has been told to leave but has not left yet. */
  leaving: boolean
  /** Whether an operator has excluded the peer, and no newer roster lists it. */
  excluded: boolean
  /** Whether the fleet no longer counts the peer, because it has left, or is excluded and does not respond. */
  gone: boolean
  group: string | null
  /** The number of the peer's ticket in a private fleet. */
  ticket: number | null
  labels: Record<string, string>
  addresses: string[]
  /** The addresses of other live processes with the same identity, or null if none are known (SPEC I9). */
  duplicates: string[] | null
  /** The reason why the reporting peer's last dial failed, or null if the peer is connected or was not dialled. */
  unreached: Unreached | null
  head: { version: number; hash: string }
  objects: Record<string, ObjectRecord>
  /** The facts of each object's wait that its record lacks. */
  waits: Readonly<Record<string, ReportedWait>>
  /** The releases that each object will skip on its way to a later one. Omitted if there are none. */
  skips?: Record<string, number[]>
  /** For each object whose code is at least two releases behind the shared database, the release that has migrated that database. */
  outdatedBy?: Record<string, number>
  /** Additional health data for each object: its restarts within a day and its failure rate. */
  health: Record<string, ObjectHealth>
  /** The disk, clock and settings faults that this peer has published. The peer that produced the status adds a fix to each. */
  faults: (Fault & { fix: string })[]
  /** The peer's `--proxy` and `--gateway` listeners. This field and `reportsAll` are omitted until its annex has arrived. */
  listeners?: ReportedListener[]
  /** The ports of servers that `--ports-address` has opened. Omitted if there are none. */
  ports?: ReportedPort[]
  /** Whether `faults` and `listeners` are complete. */
  reportsAll?: boolean
  /** @deprecated It is true for every peer whose annex has arrived. */
  appliesMinReady?: boolean
  /** @deprecated It is true for every peer whose annex has arrived. */
  takesTurns?: boolean
  /** @deprecated It is true for every peer whose annex has arrived. */
  repairsInTurn?: boolean
  /** @deprecated It is true for every peer whose annex has arrived. */
  takesAcceptances?: boolean
  /** The kinds of directive that the peer obeys. */
  obeys?: readonly string[]
  /** The services that the peer runs although they do not belong on it. */
  misplaced?: string[]
  /** The removed services that the peer is still stopping. */
  removing?: readonly string[]
  /** @deprecated It is true for every peer whose annex has arrived. */
  dropsDirectives?: boolean
  /** A random string that changes whenever the peer starts. */
  startId?: string
  /** For each object whose requests fail on the schema of a later release, the calls that showed it. */
  oldCodeFailures?: Record<string, { version: number; calls: number; failed: number }>
  /** The servers that have no process, that run without being ready, or whose planned stop will not end without an operator. */
  conditions?: Readonly<Record<string, 'stopped' | 'unready' | 'stalled'>>
  /** Why a running server is not ready: it has `lapsed` and may still serve, is `starting`, or has `failed`. */
  unreadiness?: Readonly<Record<string, 'lapsed' | 'starting' | 'failed'>>
  /** The unready servers whose `ready` hook has exceeded its time limit. */
  probeTimeouts?: Readonly<Record<string, boolean>>
  /** Present while the peer holds its group's permit. */
  holdsPermit?: true
  /** For each replicated class, whether the peer votes. */
  voting?: Readonly<Record<string, VotingReport>>
  /** The restart, maintenance or backup that the peer is carrying out or waiting for. It stays visible while the host reboots. */
  turn?: Turn
  /** The last turns that the peer has begun, oldest first. */
  recentTurns?: readonly ReportedTurn[]
  /** The last commands of `upstart run` that have ended on the peer, oldest first. */
  recentTasks?: readonly ReportedTask[]
  /** A string that changes whenever the peer's host boots. */
  boot?: string
  /** The CPU architecture of the peer's host, such as `x64`. */
  architecture?: string
  /** The version of the peer's Node.js, such as `26.10.0`. */
  nodeVersion?: string
  /** The results of the peer's last restarts. */
  restarts?: readonly RestartResult[]
  /** A number that increases whenever the peer starts. */
  incarnation: number
  /** The progress of `upstart finish` for each server: `agreed` (rollback is no longer possible) or `done`. */
  finish: Record<string, FinishStep>
  /** The result of each object's last rehearsal, with the worst findings and gaps first. Omitted if the peer has not rehearsed. */
  rehearsals?: Record<string, RehearsalResult & { ranked?: RankedFinding[]; notCompared?: string[] }>
  /** For each object whose rehearsal would not fit on the peer's disk, the free space that it needs in MiB. */
  rehearsalNeedsMib?: Record<string, number>
  /** What the running rehearsal is doing, in words for people. */
  rehearsalSteps?: Record<string, string>
  /** For each object, the last stop that has cut off requests or killed an application. */
  forcedStops?: Record<string, ForcedStop>
  /** For each application whose health check gets only a 404, the result of requesting `/`. */
  frontPages?: Record<string, FrontPage>
  /** For each application, the workers that run on this peer. Omitted if there are none. */
  workers?: Record<string, WorkerReport[]>
  /** For each application, the label that each of its workers needs. Omitted if no worker has one. */
  workerLabels?: Record<string, { version: number; labels: Record<string, string> }>
  /** For each application, the last stop that has killed workers. Omitted if there is none. */
  workerKills?: Record<string, WorkerKill>
  /** Present if the peer runs code without a sandbox. */
  isUnconfined?: true
  /** It is present if the host lacks the programs with which a PostgreSQL database is rehearsed. */
  lacksPostgres?: true
  /** Why the peer's host needs a reboot. Only a peer that runs under systemd reports this. */
  rebootNeed?: string
  /** The last patch of the peer's host, and its timer. */
  patch?: PatchReport
  /** For a few objects, the recent patch that has not restarted them. */
  untriedPatches?: Readonly<Record<string, UntriedPatch>>
  /** The states that upgrades, rollbacks and recoveries have replaced, and that the peer still keeps. Omitted if there are none. */
  previousStates?: (ReportedPreviousState & EarlierStateStatus)[]
  /** For each application, its latest releases on this peer, as pairs of versions, by whether `migrate` has changed the data. */
  migrations?: Record<string, MigrationReport>
  /** The states that `upstart undo --restore-data` has given up. They stay until `upstart discard --given-up` deletes them. */
  givenUpStates?: EarlierStateStatus[]
  /** The states of failed or replaced versions that may have writes which the running version lacks. They stay until an operator deletes them. */
  seenStates?: EarlierStateStatus[]
  /** The earlier states that were deleted within the last day, oldest first. `at` is in Unix milliseconds. */
  deletedStates?: { object: string; version: number; cause: DeletionCause; at: number }[]
  /** The states that the peer has deleted within the last day, because it needed their space. */
  evictedStates?: Omit<ReportedPreviousState, 'until'>[]
  /** When the peer's last good backup was made, or null if it reports none. */
  lastBackupAt: string | null
  /** The traffic of each object for which the peer reports it. */
  traffic: Record<string, TrafficReport>
}

export interface Unreached {
  cause: DialCause
  /** A one-clause description that includes the address. */
  text: string
}

/** What still uses a version: peers that run it or an older one, classes whose code calls it, and the last call. */
export interface VersionUsage {
  /** The known peers that still run this version or an older one, starting with the peer that is furthest behind. */
  behind: { peer: string; object: string; version: number; heardAt: string }[]
  /**
   * The classes and adapters that call this version or an older one, and that its retirement would leave running. For a past
   * adapter, `serves` is the version whose clients it serves, and `version` is the version that introduced it.
   */
  callers: { class: string; version: number; peer: string | null; calls: string; at: number; serves?: number }[]
  /** The last hour in which any peer served a call to this version or an older one, or null if no call is known. */
  lastCall: string | null
}

/** A class in an upgrade that runs as a server. */
export interface LoggedServer {
  object: string
  /** Each port that the peer listens on, paired with the server port to which it forwards connections. */
  ports: [outer: number, inner: number][]
  /** Whether it has a `finish` hook. */
  finish: boolean
  /** Set if it has a `beforeStop` hook. */
  beforeStop?: true
  /** The restriction that the server's author has placed on rollbacks, or null if there is none. */
  undo: 'never' | 'while-mixed' | null
  /** If the upgrade is a rollback, the version whose code it restores, and otherwise null. */
  downgradeTo: number | null
  /** The server's own systemd unit, if that unit runs it. */
  unit?: string
}

export interface SmokeTestStatus {
  object: string
  state: 'pending' | 'passed' | 'failed' | 'skipped'
  /** The hosts that are running the test, have passed it, or have failed it. */
  peers: string[]
  /** How the test has ended on the first of the hosts that have failed it, and its last lines with the secrets masked. */
  reason?: string
  output?: string
  /** Set if the test has passed on a host where it has met only redirects to HTTPS. */
  wasOnlyRedirected?: true
}

export interface LoggedUpgrade {
  version: number
  hash: string
  description: string
  /** Hashes of the entries that it replaces. */
  replaces: string[]
  aborted: boolean
  /** Whether this version is retired, so that no peer hosts adapters for it or for older versions. */
  retired: boolean
  /**
   * Whether `upstart undo` can roll this version back. It is set only for the newest version, and only if the peer has its
   * bundle.
   */
  rollback?: boolean
  /**
   * The operator commands in effect for this version. `retire` is listed only if the retirement also prevents callers from
   * running the version's adapters.
   */
  ordered: ('approve' | 'hasten' | 'forget' | 'retire' | 'finish')[]
  /** The classes that run as servers. */
  servers: LoggedServer[]
  /** The objects whose data the upgrade migrates. */
  migrates: string[]
  /** The schedule of each class, while a known peer has yet to upgrade to this version. */
  schedules?: Record<string, Schedule>
  /** Whether the version is a release from a service file. For a first version, it is set only if the peer has its bundle. */
  fromServiceFile?: true
  /** Present if the version belongs to an application, which an abort of another service does not stop. */
  application?: 'release' | 'rollback' | undefined
  /** The path of an application's secrets file, if `upstart secrets` can write it. */
  secretsFile?: string
  /** The permissions that the version needs, if any, as values of `allow`. */
  needs?: string[]
  /** For the rollback of an application, the version whose code it has. */
  restores?: number | undefined
  /** Present if that rollback runs `revert` on the hosts that have migrated their data. */
  runsRevert?: true
  /** The release that has introduced the API of this version of an application. It is omitted unless a breaking change is in force. */
  api?: number | undefined
  /** Set if the peer remembers that a host has served this version of an application. */
  wasServed?: true
  /** The run that decides whether hosts may start the release. It is present only if the release has `migrateOnce`. */
  migrateOnce?: RunStatus
  /** It is present if that run is rehearsed on a copy of the database first. */
  rehearsesDatabase?: true
  /** For a rollback, the release with its code, while the `migrateOnce` of that release has not succeeded. */
  awaitsRunOf?: number
  /** Whether the roll-out goes on without offline hosts. */
  hasIndependentHosts?: true
  /** Set if the version is a release whose canaries can be any hosts. */
  drawsCanaries?: true
  /** The hosts that the release has named to go first, in their order. */
  firstHosts?: readonly string[]
  /** Set while a rollback takes turns that `hasten` would end. */
  takesTurns?: true
  /** For a correction, the first faulty version. It is set only if the peer has the bundle, and so is `irreversible`. */
  corrects?: number | undefined
  /** Set if an operator has aborted the version. Unlike `aborted`, it is not set by a replacement. */
  wasAborted?: true
  /** Set if the peer remembers that a later release corrects this one without replacing it. */
  corrected?: true
  /** The first version that the release has superseded. It is set only if the peer has the bundle. */
  supersedes?: number | undefined
  /** Set if no host had served any earlier release when this one was packed, and if the peer has the bundle. */
  followsUnserved?: true | undefined
  /** What has become of a recent version of an application, unless it is replaced. */
  release?: ReleaseStatus
  /** How the version stands. It is omitted for an old version whose facts are forgotten. */
  standing?: Standing
  /** Why the version is faulty, with up to 8 of the hosts that show it. */
  fault?: VersionFault
  /** It is omitted if the release has no smoke test, is withdrawn, or is so old that the outcome is forgotten. */
  smokeTest?: SmokeTestStatus
  /** The newest earlier release of the service whose rollback has failed in a rehearsal. */
  irreversible?: number | undefined
  /** The other such releases, oldest first. */
  earlierIrreversible?: number[] | undefined
  /** Whether the peer or one of its neighbours has the whole bundle. */
  available?: true
  /** Whether the peer itself has the whole bundle. */
  stored?: true
  /** The rehearsal results by object. It is empty if none were recorded. */
  rehearsed: NonNullable<Manifest['rehearsed']>
  /** What still uses this version or an older one. It is null for the newest version, which cannot be retired. */
  evidence: VersionUsage | null
  /**
   * The classes in the upgrade. `object` is the name that stays the same across versions. `calls` maps each called class to the
   * version called. `removed` is present if the service has been removed.
   */
  classes: { name: string; object: string; calls: Record<string, number>; removed?: true }[]
}

/** A signed command that applies forever, such as the removal of a service. */
export interface DirectiveStatus {
  hash: string
  /** Its kind, which may be one that only a later release knows. */
  what: string
  /** The service that it removes, if its kind is `remove`. */
  object?: string
  /** The hash of the rollback and the peers that it covers, if its kind is `restore`. */
  covers?: { target: string; peers: string[] }
  note: string
  /** Whether the newest root no longer accepts its signatures. It then still applies, but does not reach peers that lack it. */
  isLapsed: boolean
  /** The known peers that will obey it, but have not done so yet. */
  pending: string[]
  /** The known peers whose release cannot obey it. */
  cannotObey: string[]
}

type PausedOf = NonNullable<Extract<StatementBody, { what: 'pause' }>['of']>

export interface PauseStatus {
  hash: string
  /** The hash of the paused log entry, or null if all upgrades are paused. */
  target: string | null
  /** Limits the pause to one peer, to peers with certain labels, or to one class. It is null if the pause applies everywhere. */
  of: PausedOf | null
  note: string
  expires: string
  /** Ids of the keys that signed it. */
  keys: string[]
  /** The number of known peers that are waiting only for this pause to end. */
  holds: number
}

/** The newest roster of a group. */
export interface RosterStatus {
  group: string
  number: number
  members: string[]
  /** Whether two statements list different members for this roster number. */
  disputed: boolean
  /** The members that are excluded from this roster. */
  excluded: string[]
  /** The former members that are gone, but for which the queried peer's own group still waits. It is omitted if there are none. */
  awaited?: string[]
  /** This is omitted unless too many members are excluded, or were dropped while they were absent. */
  lostMajority?: LostMajority
}

export interface LostMajority {
  /** The roster that lacks its majority. It is an earlier one if the newest roster cannot take effect. */
  roster: number
  remaining: number
  needed: number
  /** Its members that are excluded or dropped, and have not come back. */
  absent: string[]
}

/** The newest root that the peer trusts. */
export interface RootStatus {
  version: number
  hash: string
  expires: string
  /**
   * The hashes of stored entries and statements that no root vouches for any more. Items that were dropped on purpose are not
   * listed (SPEC T14).
   */
  lapsed: string[]
  /** In a private fleet, the ids of key holders who no longer have a role but whose tickets were not revoked. */
  replaced: string[]
}

/**
 * A symptom of an unhealthy object:
 * - `down`: it is not serving, and no upgrade is in progress.
 * - `crashing`: it has crashed several times in a row.
 * - `worse`: more of its calls fail than before the upgrade.
 * - `worker`: one of its workers keeps crashing.
 * - `restarting`: its process has exited several times within a day.
 * - `failing`: many of its calls fail, or more than usual, or the peer's own request of `/` has failed.
 * - `slow`: its latency is several times higher than before.
 */
export type Symptom = 'down' | 'crashing' | 'worse' | 'worker' | 'restarting' | 'failing' | 'slow'

/** An object that has a fault on one peer. */
export interface Case {
  peer: string
  symptom: Symptom
  /** A one-clause description, such as "crashed 3 times in a row: out of memory". */
  reason: string
  /** Whether the likely cause is a problem that the peer reports about its host, such as a missing `--allow`. */
  isExplained?: boolean
}

/**
 * The most likely cause of a version's failures. `shared` is something that its hosts share, such as a database. `migration` is the
 * `migrateOnce` of a later release.
 */
export type Suspect = 'version' | 'host' | 'shared' | 'migration' | 'none'

/** The observation that has decided on a suspect. `docs/reference/signals.md` describes each one. */
export type Ground =
  | 'only this version'
  | 'host problem'
  | 'works elsewhere'
  | 'outage'
  | 'several versions'
  | 'worked before'
  | 'running migration'
  | 'new schema'
  | 'no witness'
  | 'no baseline'
  | 'one route'
  | 'brief failures'
  | 'untested'

/** The suspect in fewer words: `changed` stands for `shared` and `migration`, and `unclear` stands for `none`. */
export type Origin = 'host' | 'unclear' | 'changed' | 'version'

/** The health of one version across all known peers. */
export interface VersionHealth {
  version: number
  /** `run` is the number of known peers that run this version, and `well` is how many of them have no known fault. */
  run: number
  well: number
  /** The number of unreachable peers that were last seen running this version. They are not included in `run`. */
  unreachable: number
  /** These three fields are omitted if nothing speaks against the version. */
  suspect?: Suspect
  ground?: Ground
  origin?: Origin
  /** The number of known peers that rolled back from this version and have not moved past it since. */
  failed: number
  /** A lower bound for the number of restarts within a day, summed over all known peers. */
  restarts: number
  /**
   * The fraction of calls that fail because of this version, averaged over the peers that run it. Each peer reports a
   * whole-number percentage.
   */
  failing: number
  /** For each symptom, the number of peers for which it is the most severe symptom. */
  unwell: Partial<Record<Symptom, number>>
  /** The total and failed calls that peers report for a guard of the schedule, or null if they report none. */
  calls: { calls: number; failed: number } | null
  /** The same counts for the same peers before they upgraded. */
  before: { calls: number; failed: number } | null
  /** Up to 8 peers with a fault, most severe first. The total number is `run - well`. */
  cases: Case[]
}

/** The health of each version of one object across all known peers. */
export interface LineageHealth {
  object: string
  /** The name of the class in the newest version. */
  className: string
  /** The versions, newest first. */
  versions: VersionHealth[]
}

/** The released name of a problem's severity. */
export type Grade = Severity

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

/** One or more problems that are alike. */
export interface Concern {
  /**
   * The subject of the concern. The less obvious kinds are:
   * - `version`: peers have a fault in the version that they run.
   * - `failed`: peers have rolled back from a version.
   * - `peer`: peers are unreachable.
   * - `isolated`: the queried peer cannot reach any other peer.
   * - `host`: other faults of a host, such as kinds that only later releases know.
   * - `halt`: a guard has halted a roll-out because calls fail or are slow.
   * - `held`: peers are waiting for something that only an operator can change, such as a label that no peer has.
   */
  kind: ConcernKind
  grade: Grade
  /** The description, as a sentence without a full stop. */
  text: string
  /** The cause, as one clause, or null if it is unknown or already part of `text`. */
  cause: string | null
  /** What to do, with the command. */
  fix: string
  /** The options from which `fix` is rendered. */
  remedy: Remedy
  /** The text and the cause, arranged so that the text quotes no error and no setting. */
  heading: { text: string; cause: string | null }
  /** The ids of up to 8 affected peers. */
  peers: string[]
  object: string | null
  version: number | null
  /** Whether client requests fail or are slow as a result. */
  affectsClients: boolean
  /** The keys of its entries in `fleetProblems`. */
  keys: string[]
}

/** A part of the fleet whose problems the queried peer cannot see. */
export interface Unobserved {
  /**
   * The reason for the gap:
   * - `release`: the annex of some peers, which names their release and their problems, has not arrived.
   * - `overflow`: some peers have more to report than fits in their annex.
   * - `view`: the fleet has more peers than one peer keeps records for.
   * - `unseen`: no record has arrived from some peers.
   */
  kind: 'release' | 'overflow' | 'view' | 'unseen'
  /** What is unknown and why, as a sentence without a full stop. */
  text: string
  /** How to get the missing information. */
  fix: string
  /** The options from which `fix` is rendered. */
  remedy: Remedy
  /** The ids of the affected peers, if they are known. */
  peers: string[]
}

/** One step of a schedule: upgrading a set of peers, their soak time, or another condition. */
export interface RolloutStep {
  /** The title and the constraints together. */
  text: string
  /** The peers or the condition of the step. */
  title: string
  /** The limits that apply while its peers upgrade. */
  constraints: string[]
  /** `halted` means that the roll-out will not continue by itself. */
  state: 'done' | 'now' | 'halted' | 'next'
  /** The number of known peers in this step and how many of them run the version, or null if the step does not upgrade peers. */
  peers: { known: number; run: number } | null
  /** The reason that a waiting peer gives for this step, or an empty string if no peer is waiting. */
  reason: string
  /** When the next step is due, in ISO 8601 format. It is null unless this is the current step and its end time is known. */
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
   * The grade of the most severe concern. If there are no concerns, it is `moving` while a peer is upgrading, `waiting` while
   * an upgrade waits for something that needs no operator, and `done` otherwise.
   */
  state: Grade | 'moving' | 'waiting' | 'done'
  /** The most severe concern or the progress of the newest upgrade, as a sentence without a full stop. */
  text: string
  cause: string | null
  /** What to do, or null if nothing needs an operator's attention. */
  fix: string | null
  /** The options from which `fix` is rendered. */
  remedy: Remedy
  /** The estimated milliseconds until all peers run the newest version, or null unless the roll-out is progressing. */
  leftMs: number | null
}

/** How the roll-out of one version will end. */
export interface Forecast {
  /**
   * - `done`: every peer that hosts a service of the version serves it or a later one, and no problem affects its clients.
   * - `moving`: a peer is at work, and the roll-out will end by itself unless a fault occurs.
   * - `waiting`: the same, except that all remaining peers wait for a time or a condition of the schedule, will follow when they return,
   *   or have the version and are restarting.
   * - `needs-operator`: the roll-out will not end unless an operator acts.
   * - `replaced`: a later version has taken its place.
   * - `removed`: its services have been removed.
   */
  state: 'done' | 'moving' | 'waiting' | 'needs-operator' | 'replaced' | 'removed'
  /** The outcome of `upstart wait`, or null while it is worth waiting, because some peers still go on. */
  outcome: 'done' | 'rolled back' | 'aborted' | 'waits for you' | null
  version: number | null
  hash: string | null
  /** `done` is the number of known peers that run the version, and `of` is the number that should run it. */
  done: number
  of: number
  /** When the next wait ends, in ISO 8601 format. If an operator is needed, it is when other peers stop waiting for the obstacle. */
  until: string | null
  /** The verdict, as a sentence without a full stop. */
  text: string
  cause: string | null
  /** All options of the operator, with the usual one first. */
  remedy: Remedy
  /** The peers at which the cause lies. */
  peers: string[]
  /** The keys of the entries in `fleetProblems` that the forecast describes. */
  keys: string[]
  /** Whether the cause is a fault of a host, which may pass without an operator, as a reboot does. */
  mayRecover: boolean
  /** The ids of the offline hosts that will follow. It is present only once every reachable host runs the version. */
  following?: string[]
}

/** A ticket that is still valid and expires within a week. */
export interface ExpiringTicket {
  /** The id of its holder. */
  peer: string
  as: 'member' | 'operator'
  expires: string
}

export interface StatusRequest {
  /** Whether `log` may leave out the old releases of applications that no longer affect anything. @default false */
  abridged?: boolean
}

export interface Status {
  /** The fleet's most severe concern, or the progress of its newest upgrade. */
  headline: Headline
  /**
   * Whether an upgrade or a planned stop on a known peer will go on without an operator. If it is false, the fleet is at rest
   * or stuck, and `fleetProblems` tells which.
   */
  continuesByItself: boolean
  /** The forecast for the most urgent roll-out, or null if there is no upgrade. */
  forecast: Forecast | null
  /** The steps of each upgrade in progress. */
  rollouts: RolloutSteps[]
  /** Everything that needs an operator's attention, most severe first. */
  fleetProblems: DescribedProblem[]
  /** The same problems, with those that are alike merged into one entry. */
  concerns: Concern[]
  /**
   * The parts of the fleet that `concerns` cannot cover. The fleet is known to be healthy only if both lists are empty.
   */
  unobserved: Unobserved[]
  /** The health of each version of each object across all known peers. */
  health: LineageHealth[]
  /** The traffic of each object by running version, newest first. */
  traffic: VersionTraffic[]
  /** How many calls the canaries of each active version have served. */
  canaries: CanaryStatus[]
  /** The guards that are holding peers back. */
  halts: HaltStatus[]
  fleet: string
  peer: string
  /** The name of this peer. */
  name: string | null
  release: string
  /** The wall-clock time that the peer uses for its decisions. */
  at: string
  upMs: number
  addresses: string[]
  /** The addresses that this peer does not announce, because a record holds only eight. */
  omittedAddresses: string[]
  /** The URL of the dashboard, or null if there is none. */
  http: string | null
  /** The values of `--proxy`. */
  proxies: readonly string[]
  head: { version: number; hash: string }
  root: RootStatus
  log: LoggedUpgrade[]
  /** How many settled releases `log` leaves out. It is present only in an abridged status, and only if there are any. */
  omittedVersions?: number
  fork: { version: number; hash: string }[]
  pauses: PauseStatus[]
  /** The directives that have not been dropped, oldest first. Only they and `log` mention a removed service. The field is omitted if there are none. */
  directives?: DirectiveStatus[]
  /** The runs of `migrateOnce`. The field is omitted if no release has one. */
  migrationRuns?: MigrationsStatus
  /** Progress of the roll-out in the fleet. */
  tally: Tally
  /** The locks that local programs hold. Upgrades wait for them if their schedule respects locks. */
  locks: { name: string; reason: string; until: string }[]
  rosters: RosterStatus[]
  objects: Record<string, ObjectStatus>
  neighbours: string[]
  /** Whether the peer has joined its fleet, or is its first peer. */
  joined: boolean
  /** The ticket that admits this peer, and when it expires; null in an open fleet. */
  ticket: { number: number; expires: string; isGood: boolean } | null
  /** The operators whose tickets the peer has accepted since startup. It is empty in an open fleet. */
  operators: { peer: string; ticket: number }[]
  /** The tickets of known members and operators that expire soon, earliest first. */
  expiring: ExpiringTicket[]
  /** The reason why this peer has not left yet although it was told to, or null if it was not told to leave. */
  leaving: string | null
  peers: PeerStatus[]
  /** The traffic that this peer relays for members that cannot reach each other directly, or null if there is none. */
  relayed: Relayed | null
  /** The number of messages sent to other peers since startup, by kind. */
  sent: Record<string, number>
  /** The disk space that bundles use, their quota, and the bytes uploaded to other peers since startup. */
  bundles: { usedBytes: number; quotaBytes: number; sentBytes: number }
  /** Calls made by this node. */
  calls: { class: string; version: number; method: string; outcome: string; count: number }[]
  /** The calls from other nodes and clients that this node has served. */
  answered: AnsweredCount[]
  /** The traffic that this node's objects have served since startup, with estimated latencies. */
  served: (ServedCount & { p50Ms: number | null; p99Ms: number | null })[]
  /** The calls from this node that local adapters translated, because the other node does not serve the version. */
  guests: CallerSideCount[]
  /** The objects that have several hosts, unless the peer's own object shares its data with them. */
  separateData: string[]
  /** How hosted code is confined: `bwrap` or `none`. */
  sandbox: string
  /** The reason why hosted code is not confined and how to fix that, or null if it is confined. */
  unconfined: { reason: string; fix: string } | null
  /** The settings that do not work (SPEC J9). */
  problems: SettingProblem[]
  alarms: Alarm[]
}
