/**
 * The interface between the I/O-free core of a peer and its driver, which is the daemon or the simulator (SPEC O1). The driver
 * calls `Peer.step(event, now)` and performs the effects that it returns. `now` is a monotonic time in milliseconds. It starts
 * at the time of the host's clock, and is not affected if that clock is set later (S27).
 *
 * The driver performs the effects in the given order, and guarantees the following:
 * - E1: A `persist` is durable before any later effect of the same step is performed.
 * - E2: If the process crashes before the `persist` is durable, none of the step's effects has happened.
 * - E3: The effects of a step start in order, and the effects of later steps never overtake them.
 * - E4: Every `run`, `send-piece`, `store-piece`, `reuse-pieces`, `unpack` and `ask-schedule` produces exactly one completion
 *   event, unless the process dies.
 */

import type { ErrorParts, RefusalName } from '../../errors.ts'
import type { UnmeasuredFacts } from '../../schedule/custom-condition.ts'
import type { Reason } from '../../schedule/verdict.ts'
import type { Selection } from '../../statements/recovery-order.ts'
import type { Directive, Statement } from '../../statements/statement.ts'
import type { StatementIndex } from '../../statements/statement-index.ts'
import type { Ticket } from '../../trust/ticket.ts'
import type { UnknownFields } from '../../unknown-fields.ts'
import type { Head, SharedLogs } from '../../upgrade/log.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import type {
  Acceptance,
  RehearsalLists,
  RehearsalResult,
  RehearsalScope,
  RehearsalWish
} from '../../upgrade/peer-rehearsal.ts'
import type { AlarmName, AlarmSubject } from './alarms.ts'
import type { Annex, DriverFields, SignedAnnex } from './annex.ts'
import type { CrashCause } from './annex-reports.ts'
import type { AdaptedCalls, MissingCalls } from './code-faults.ts'
import type { Blanking, LaterComparison } from './later-comparison.ts'
import type { CrashingWorkers } from './lifecycle.ts'
import type { Message } from './messages.ts'
import type { PeerRecord, SignedRecord } from './record.ts'
import type { RouteCalls } from './route-window.ts'
import type { RunOutcome } from './run-facts.ts'
import type { SmokeFailure } from './smoke-facts.ts'
import type { LocalRequest, OrderMark, RescueWish } from './turn.ts'

/** The fields of a trust root that the overlay reads. */
export interface TrustedRoot extends Readonly<Head> {
  /** The expiry in Unix milliseconds, or Infinity if the root never expires. */
  readonly expires: number
  readonly bytes: Uint8Array
  readonly unknown?: UnknownFields | undefined
}

/**
 * Verifies signed data against the known roots (SPEC T13 to T16). An instance is immutable, so peers in one process can share
 * it if they know the same roots. The methods are synchronous, cache their results by the identity of the bytes, and throw a
 * Refusal for bad input.
 */
export interface Trusted {
  /** The newest root. */
  readonly root: TrustedRoot
  /** All roots, starting with version 1. */
  readonly roots: readonly TrustedRoot[]
  /** Returns an instance that also trusts the next root, or this instance if the root is already known. */
  withRoot(bytes: Uint8Array): Trusted
  /** Verifies and parses an entry that any known root covers. Use `covers` to find out whether it is still valid. */
  openEntry(bytes: Uint8Array): Entry
  /** Opens the entries in this peer's own store (SPEC T19). @default `openEntry` opens each of them */
  openStoredEntries?(stored: readonly Uint8Array[]): Entry[]
  openStatement(bytes: Uint8Array): Statement
  openAcceptance(text: string): Acceptance
  openDirective(text: string): Directive
  /** Whether peers need a ticket to take part (SPEC A1). */
  readonly isPrivate: boolean
  /** Verifies and parses a ticket that the newest root covers. The ticket may have expired. */
  openTicket(text: string): Ticket
  /** Whether an entry or a statement may be accepted and sent, because the newest root covers it or a root vouches for it. */
  covers(topic: Topic, bytes: Uint8Array): boolean
  /** Whether an entry has expired at `now`, in Unix milliseconds. This matters only when an operator injects the entry. */
  expired(bytes: Uint8Array, now: number): boolean
}

/**
 * The functions with which the core signs, verifies and hashes. They are synchronous, cache their results by the identity of
 * the bytes, and throw a Refusal for bad input.
 */
export interface Authority {
  /** The fleet's hash, which is the parent of version 1. */
  readonly fleet: string
  /** The data that the upgrade logs share when many peers run in one process. */
  readonly logs?: SharedLogs
  /** The shared index of statements when many peers run in one process. */
  readonly statements?: StatementIndex
  /** The `Trusted` instance for the roots that are known at startup. */
  readonly trust: Trusted
  openRecord(bytes: Uint8Array): SignedRecord
  sealRecord(record: PeerRecord): Uint8Array
  openAnnex(bytes: Uint8Array): SignedAnnex
  sealAnnex(annex: Annex): Uint8Array
  /**
   * The Unix time, in milliseconds, at which `now` was 0. Simulated peers count from a recent date, because small integers need
   * less memory and CPU time.
   * @default 0
   */
  readonly epochMs?: number
  /** Returns a 53-bit hash of a string, which is used to order and sample peers pseudorandomly. */
  hash53(text: string): number
}

/** The attempt that a command applies to, and the version that the attempt runs. */
interface OfAttempt {
  object: string
  attempt: number
  version: number
}

/** The attempt that a step of an upgrade prepares. */
interface OfUpgrade extends OfAttempt {
  /** For a server without a migration, the earlier attempt whose state directory is reused instead of being copied (SPEC X3). */
  inPlace?: number
  /** The version is the one that runs, and `transform` puts data of an earlier state into the copy (SPEC L57). */
  recovery?: OrderedRecovery
}

export interface OrderedRecovery {
  /** The hash of the directive. */
  readonly hash: string
  readonly selection: Selection
}

/**
 * A command to the host of one object. `attempt` identifies a state directory; it increases and is never reused. Below, SO
 * stands for simulation object, and TF for transform function.
 */
export type HostCommand =
  /**
   * Opens the state of `attempt` and serves it with the listed SOs. It is used at boot, after a rollback and after a crash. With
   * `restarts`, it is a restart that needed no `drain`, and workers that are still running start again too.
   */
  | ({ command: 'start'; past: readonly number[]; future: number[]; restarts?: true } & OfAttempt)
  /**
   * Copies the state of the running object into `attempt`, and converts it if the TF works incrementally. The command completes
   * when the copy has nearly caught up. The copy then keeps following the object until a later command uses or abandons the
   * attempt. Other commands do not wait for this command.
   */
  | ({ command: 'copy'; future: number[] } & OfUpgrade)
  /**
   * Starts the processes of the new version and of the TF, and imports their code, while the old object keeps serving. It also
   * copies the state if no `copy` command preceded it. `past` lists the past SOs of the new object. `future` lists the future
   * SOs of the old object. The future SOs above `version` carry over to the new object. If the object is `adopted`, its
   * files are unpacked too, because the original service stops next.
   */
  | ({ command: 'warm'; past: readonly number[]; future: number[]; adopted?: true } & OfUpgrade)
  /**
   * Lets the running object continue as `version`, which has the same code, and starts the past SOs that it lacks (L27). A trial
   * precedes the commit, and leaves no trace. After the commit, this command takes the place of `serve`.
   */
  | ({ command: 'renumber'; past: readonly number[]; isTrial: boolean } & OfAttempt)
  /**
   * Runs the `leader` hook of the server that `attempt` prepares, while the old version serves. If `version` is the one that
   * serves, its own hook runs. Other commands do not wait for it.
   */
  | ({ command: 'leader' } & OfAttempt)
  /** Like `leader`, but runs the `beforeStop` hook. `done` lists the members that the same work will not stop again. */
  | ({ command: 'hand-over'; done?: readonly DoneMember[] } & OfAttempt)
  /** Runs the `afterAbort` hook of `version` against the running server, whose directory is that of `attempt`. Other commands do not wait for it. */
  | ({ command: 'after-abort' } & OfAttempt)
  /** Runs the `finish` hook of the running server. Other commands do not wait for it. */
  | ({ command: 'finish' } & OfAttempt)
  /** Tests whether the current version of a server could start again with the host's present settings, and runs its `check` hook. */
  | ({ command: 'check' } & OfAttempt)
  /** Sends the running server its reload signal. */
  | ({ command: 'reload' } & OfAttempt)
  /** Runs the `ready` hook of the running server once. */
  | ({ command: 'probe' } & OfAttempt)
  /**
   * Queues new calls, gives running calls up to `boundMs` to finish, and then stops the old object and closes its state. With
   * `restarts`, the same version starts again next.
   */
  | { command: 'drain'; object: string; boundMs: number; restarts?: true }
  /** Copies the state of `from`, runs the TF into `attempt`, and fsyncs the result. If `from` is null, the state starts empty. */
  | ({
      command: 'transform'
      from: { attempt: number; version: number; future: number[] } | null
      /** The object starts with the data of an adopted service, which has already been copied to the data directory. */
      adopted?: true
    } & OfUpgrade)
  /**
   * Starts the new object and its past and future SOs on `attempt`, and checks their health without serving calls. A server is
   * not started. Only its `check` hook runs, unless the hook has already run in this attempt.
   */
  | ({ command: 'prove'; past: readonly number[]; future: number[] } & OfUpgrade)
  /**
   * Does the work of `transform` and `prove` while the current object keeps serving (Y38). If `version` is the one that serves, this
   * is a restart on a copy of its directory, which the host may decline. Other commands do not wait for this command.
   */
  | ({ command: 'overlap'; past: readonly number[]; future: number[] } & OfUpgrade)
  /**
   * Lets the new object serve once the commit is durable. The queued calls are served first. A server is installed and started
   * at this point.
   */
  | ({
      command: 'serve'
      /** The running server gets the hooks of the version instead, and the command completes after their first probe (X26). */
      keepsProcess?: true
      /** After `overlap`, how long the calls of the previous process may take. The command does not wait for them. */
      drainMs?: number
    } & OfAttempt)
  /** Stops the processes of `attempt` and deletes its directory. The current object is not affected. */
  | { command: 'abandon'; object: string; attempt: number; adopted?: true }
  /** Checks the future SO of `version`, and then starts it on the current object. */
  | { command: 'simulate'; object: string; version: number }
  /** Removes retired past SOs or discarded future SOs from the running object, and deletes their state. */
  | { command: 'remove'; object: string; versions: number[] }
  /** Deletes the state directories of all attempts except `keep`. */
  | { command: 'clean'; object: string; keep: number }
  /**
   * Ends a removed service: fails its queued calls, gives running calls up to `boundMs` to finish, stops its processes, closes its
   * ports, and then cleans up like `clean`. A unit keeps running. This is the last command for the object, but it may be repeated.
   * With `isLocal`, other peers still run the service, so the failed calls may be retried.
   */
  | { command: 'end'; object: string; keep: number; boundMs: number; isLocal?: true }
export type HostCommandName = HostCommand['command']

const HOOK_NAMES = ['leader', 'hand-over', 'after-abort', 'finish', 'check', 'reload', 'probe'] as const
/** The commands that run a hook of a server, or signal the server. Other commands do not wait for them. */
/** A member as a hook can recognize it: by its peer's name, or by the IP addresses and DNS names of its host. */
export interface DoneMember {
  readonly name: string
  readonly hosts: readonly string[]
}

export type HookCommand = Extract<HostCommand, { command: (typeof HOOK_NAMES)[number] }>
const HOOK_COMMANDS: ReadonlySet<HostCommandName> = new Set(HOOK_NAMES)
export const isHook = (command: HostCommand): command is HookCommand => HOOK_COMMANDS.has(command.command)

/** How long a server has to stay ready after its upgrade: as the first member of its group, and otherwise (SPEC X4). */
export interface MinReady {
  readonly firstMs: number
  readonly othersMs: number
}

/** A new hook that has failed against the running server (SPEC X25). */
export interface HookFailure {
  readonly reason: string
  /** The version is installed all the same. */
  readonly isAdvisory?: true
}

export type Event =
  /** The first event after a start. It lists the bundles that are on disk. */
  | { type: 'boot'; bundles: { bundle: string; pieces: Uint8Array; unpacked: boolean }[] }
  /** The time requested by the last `wake` effect has arrived. */
  | { type: 'wake' }
  /** `roundTripMs` is the shortest round trip to the sender. It is set for `have` and `piece`, if the driver knows it. */
  | { type: 'message'; from: string; message: Message; roundTripMs?: number | undefined }
  /** Parts of a piece are arriving from a peer. The driver reports this about once a second, and when a piece has `begun`. */
  | { type: 'receiving'; peer: string; begun?: { bundle: string; index: number } | undefined }
  /** A connection to an authenticated peer has opened or closed. `connect-failed` reports that a `connect` effect failed. */
  | { type: 'connected'; peer: string }
  | { type: 'disconnected'; peer: string }
  | { type: 'connect-failed'; peer: string; reason: string }
  /** A call could not reach a peer. */
  | { type: 'unreached'; peer: string }
  /** A peer of this fleet announced itself on the local network. This provides only an address to dial. */
  | { type: 'found'; peer: string; addresses: string[] }
  /** An entry or a statement arrived by broadcast. `unreached` lists the connected peers that take no part in broadcasts. */
  | { type: 'published'; from: string; topic: Topic; bytes: Uint8Array; unreached?: readonly string[] }
  /** An operator submits a signed document. The core responds with an `answer` that has the same request number. */
  | { type: 'inject'; request: number; topic: Submitted; bytes: Uint8Array }
  /** A call or a response carried a log head or a digest of statements that may be newer than this peer's. */
  | { type: 'head-seen'; from: string; head: Head; statements: string }
  /** A call arrived for a newer version than the object serves. */
  | { type: 'wanted'; object: string; version: number }
  /** The object served a call to this version. The event is sent at most once an hour for each version. */
  | { type: 'called'; object: string; version: number }
  /** The gateways of this peer need the types in the bundles of these entries, and no others (SPEC N34). */
  | { type: 'gateway-types'; entries: readonly string[] }
  /** This peer keeps the data of these versions, so it also keeps the code that a restore needs (SPEC B13). */
  | { type: 'earlier-states'; states: readonly { object: string; version: number }[] }
  /** A piece has been sent, or could not be sent. Either way, there is room for the next piece. */
  | { type: 'piece-sent'; to: string; bundle: string; index: number }
  /**
   * `wrong` means that the piece does not match its hash, which is the sender's fault. `failed` means that the local disk
   * failed or, with `full`, that there is no more space for bundles.
   */
  | {
      type: 'piece-stored'
      bundle: string
      index: number
      from: string
      outcome: 'stored' | 'wrong' | 'failed'
      full?: boolean
    }
  /**
   * Reports the result of `unpack`. `wrong` means that the pieces do not yield the content that the bundle's table lists, or
   * that they cannot repair unpacked code that was damaged later. `pieces` then lists the pieces that are still intact. Any
   * other failure is retried: either the disk failed or, with `full`, there is no more space for bundles.
   */
  | {
      type: 'unpacked'
      bundle: string
      ok: boolean
      wrong?: boolean
      pieces?: Uint8Array
      full?: boolean
      reason: string
      fix?: string | undefined
    }
  /**
   * The pieces that this bundle shares with other local bundles have been reused. `pieces` is a bit field of all the pieces
   * that are now stored for the bundle.
   */
  | { type: 'pieces-reused'; bundle: string; pieces: Uint8Array }
  /** A stored piece was corrupted on disk and has been removed. */
  | { type: 'piece-lost'; bundle: string; index: number }
  /** A HostCommand has completed. */
  | {
      type: 'done'
      command: HostCommandName
      object: string
      attempt: number
      version: number
      ok: boolean
      /** The version did not cause the failure (for example, the disk was full), so the command may be retried automatically. */
      again?: boolean
      /** The command failed because another program killed a process (L20). */
      interrupted?: boolean
      /** The command failed because a hook responded with "not the leader" or "not yet", or because a restart cannot overlap. */
      declined?: boolean
      /** After a hook, for how long its recipe lets it respond with "not yet". It is absent if the recipe does not say. */
      drainMs?: number
      reason: string
      /** After a failure, the problem and the fix that `reason` consists of. */
      parts?: ErrorParts
      /** After `start`, the versions whose future SO has missed calls and still has state. */
      stale?: number[]
      /** After `drain`, present if a server had to be killed. The value says why. */
      killed?: string
      /** After `copy` or `warm`, present if the version changes nothing about the process of the running server. */
      keepsProcess?: true
      /** After `warm`, present if `overlap` may follow. After `start` or `serve`, present if a restart may use that command. */
      overlaps?: true
      /** After `warm`, present if the host expects a long pause. The value says why, and for how long. */
      longPause?: string
      /** The `ready` hook differs from the running one, and has had no trial or has passed it only when it was repeated. */
      isReadyUnproven?: true
      hookFailure?: HookFailure
    }
  /** The `ScheduleResult` of a custom schedule with the load that it was given, or the reason why it failed. */
  | {
      type: 'schedule-answer'
      question: number
      value?: unknown
      readsLoad?: boolean
      callsPerSecond?: number
      failure?: string
    }
  /** Completes a `rehearsal` effect. After `read`, `wish` is absent if rehearsals are turned off. A comparison that had nothing to compare has no `result`. */
  | {
      type: 'rehearsal'
      object: string
      number: number
      wish?: RehearsalWish | undefined
      result?: RehearsalResult
      lists?: RehearsalLists
      /** Replaces the result of a rehearsal that lacked the rollback, and did not find the data unchanged. */
      needsRollback?: true
      /** Replaces the result of a comparison during which another process has used the old state, and says which (Y41). */
      outdated?: string
    }
  /** Completes a `compare-later` effect. It is not complete if some or all of the data has not been read. */
  | { type: 'compared-later'; object: string; number: number; blankings: readonly Blanking[]; isComplete: boolean }
  /** The command of a `migrate-once` effect and all of its descendants have exited, or the command could not start. */
  | { type: 'migrated'; run: string; outcome: RunOutcome; reason: string }
  /** The run of a `smoke-test` effect has ended. It is `interrupted` if the peer has ended it, or could not admit it. */
  | {
      type: 'smoke-tested'
      object: string
      number: number
      outcome: 'passed' | 'failed' | 'interrupted'
      failure?: SmokeFailure | undefined
      wasOnlyRedirected?: true | undefined
    }
  /** The bundle of a later release says that it corrects this release (L46). */
  | { type: 'corrected'; version: number; entry: string }
  /** The process has begun a clean shutdown. */
  | { type: 'stopping' }
  /** A future SO of the running object broke a rule and no longer serves (V10). */
  | { type: 'quarantined'; object: string; version: number; reason: string }
  /** The workers of a version that keep crashing have changed. `crashing` is undefined if there are none. */
  | { type: 'workers'; object: string; version: number; crashing: CrashingWorkers | undefined }
  /** A patch has repaired the host, so the object's earlier crashes and faults no longer count (C65). */
  | { type: 'repaired'; object: string }
  /** The object's process exited unexpectedly. `interrupted` means that it was killed, and `again` that its disk was full. */
  | {
      type: 'died'
      object: string
      attempt: number
      interrupted?: boolean
      again?: boolean
      reason: string
      cause?: CrashCause | undefined
    }
  /**
   * The result of a server's `ready` hook has changed. `overdue` means that the hook has been failing for longer than expected,
   * which is a fault. If the version has a minimum ready time, the event is also sent when a probe succeeds after each of its
   * two durations.
   */
  | {
      type: 'readiness'
      object: string
      version: number
      ready: boolean
      overdue: boolean
      reason: string
      minReady?: MinReady
      /** How long the hook has been succeeding without interruption. It is absent when the server has just become ready. */
      readyMs?: number
      /** The id of the server's main process on the host. */
      pid?: number
      /** The control group of the server's unit is known to be empty. */
      hasNoProcess?: boolean
      /** The `ready` hook has exceeded its time limit. */
      isTimedOut?: boolean
      /** Identifies the present run of the server's unit, also across reboots. */
      run?: string
      /** The recipe's time for a start, in milliseconds. */
      startMs?: number
      /** Why the `alive` hook calls for a restart. The event is also sent when this changes. */
      hang?: string
    }
  /**
   * The copy in `attempt` no longer follows the object, because the process of the copy or of the object exited, or because the
   * copy could not keep up.
   */
  | { type: 'copy-lost'; object: string; attempt: number }
  /** Why an object must not leave its current directory, because other processes use the data there, or undefined if it may (Y40). */
  | { type: 'data-use'; object: string; reason: Reason | undefined }
  /** Whether files of an object's state are deleted and, if so, whether they are still open. */
  | { type: 'deleted-files'; object: string; files: 'intact' | 'open' | 'closed'; rescue?: RescueWish | undefined }
  /**
   * The calls that an attempt's process has served since the last such event, as a `CallSample`. `fault` describes
   * the last failure.
   */
  | {
      type: 'measured'
      object: string
      attempt: number
      calls: number
      failed: number
      durations?: readonly number[]
      fault?: string
      /** How many of the calls were requests for the health path, and how many of those failed. */
      probes?: number
      failedProbes?: number
      /** How many of the other calls got a 4xx status. It is omitted if there were no HTTP responses to judge. */
      rejected?: number
      /** How many of the failed calls were HTTP requests that their clients have abandoned. */
      abandoned?: number
      /** The requests of an application, by route. */
      routes?: readonly RouteCalls[]
      /** An application's responses that were judged for `rejected`, by route. Those with a 4xx status are `failed`. */
      responses?: readonly RouteCalls[]
    }
  /** The recent calls, by the versions whose code has taken part in them (SPEC S68). */
  | { type: 'attributed'; adapted: readonly AdaptedCalls[]; missing: readonly MissingCalls[] }
  /** The driver has looked up the `uncheckedWords` of an object's traffic in its code, and says how each may be shown. */
  | { type: 'route-words'; object: string; words: readonly (readonly [word: string, shown: string])[] }
  /** A write to a bundle, or else to other data, does not fit. The core responds with an `answer`, which is a refusal unless it has removed a bundle. */
  | { type: 'make-room'; request: number; bundle: string | undefined; isUploaded: boolean }
  /** A local program blocks or unblocks upgrades. The core responds with an `answer` that has the same request number. */
  | { type: 'lock'; request: number; name: string; reason: string; forMs: number }
  | { type: 'unlock'; request: number; name: string }
  /** `upstart adopt` requests the next step for a class. The core responds with an `answer` that has the same request number. */
  | { type: 'adopt'; request: number; name: string; order: AdoptionOrder; discardFuture?: boolean }
  /** The request of a command on this host has changed. The driver also sends this event after a start, if the peer holds a turn. */
  | { type: 'turn'; request: LocalRequest | null }
  /** An operator has signed `upstart restart --force` for this incarnation of the peer. The driver has verified the signatures. */
  | { type: 'forced-restart'; order: OrderMark; incarnation: number; note: string }
  /** `upstart secrets` has marked a waiting restart order on this host, so offline members do not hold it back (SPEC S53). */
  | { type: 'pass-offline'; object: string; sequence: number }
  /** The node's load has crossed a threshold from `watch-load`. `quiet` is true if the load is now below the threshold. */
  | { type: 'load'; below: number; quiet: boolean }
  /** The host's clock was set, or the host was suspended. The clock is now `aheadMs` ahead of `now`; at startup the offset is 0. */
  | { type: 'clock'; aheadMs: number }
  /** The operator has changed the permissions of confined code (SPEC H11). */
  | { type: 'allow'; allowed: string[] }
  /** The program that embeds this peer now provides these functions (V22). */
  | { type: 'provided'; names: readonly string[] }
  /** What this host lacks for each release, by the hash of its entry, such as a secret. It replaces the earlier list (SPEC Y70). */
  | { type: 'provisions'; lacks: Readonly<Record<string, string>> }
  /** The operator has changed this peer's labels. The driver has checked that its ticket allows them (SPEC J9). */
  | { type: 'labels'; labels: Record<string, string> }
  /** This peer has been given a new ticket, and perhaps the roots that verify it, oldest first (SPEC A10). */
  | { type: 'ticket'; ticket: string; roots?: readonly Uint8Array[] }
  /** The addresses at which this peer can be dialled have changed. */
  | { type: 'addresses'; addresses: string[] }
  /** These fields of this peer's annex have changed. An undefined value removes a field (SPEC O29). */
  | { type: 'annex'; fields: DriverFields }

export type EventOf<Type extends Event['type']> = Extract<Event, { type: Type }>
/** The completion of a `HostCommand`. */
export type Done = EventOf<'done'>

export type Topic = 'entry' | 'statement'
/** What an operator can submit to a peer. */
export type Submitted = Topic | 'root' | 'acceptance' | 'directive'

/**
 * The steps of adopting a service and of giving its data back:
 * - `prepare`: The service is about to stop, so the object's code is imported.
 * - `install`: The service has stopped, and its data has been copied.
 * - `cancel`: The service starts again, so nothing is installed.
 * - `begin-empty`: There is no service, so the object starts without data.
 * - `stop`: The data will be given back, so the object stops permanently.
 * - `start`: The data is not given back after all, so the object starts again.
 * - `release`: The data has been copied back, and belongs to the service.
 */
export type AdoptionOrder = 'prepare' | 'install' | 'cancel' | 'begin-empty' | 'stop' | 'start' | 'release'

/** Changes to the durable key-value snapshot, whose format is versioned (SPEC D1). */
export type Persist = { put: [key: string, value: unknown][]; delete: string[] }

export type Effect =
  | ({ type: 'persist' } & Persist)
  | { type: 'send'; to: string; message: Message }
  /** Sends a stored piece as a `piece` message, or `lack` if it cannot be read. The pieces for one peer are sent in order. */
  | { type: 'send-piece'; to: string; bundle: string; index: number }
  | { type: 'publish'; topic: Topic; bytes: Uint8Array }
  | { type: 'connect'; peer: string; addresses: readonly string[] }
  /**
   * Reserves a slot at `relay`, if it offers relaying. This is needed when other peers cannot dial this peer, but are connected
   * to `relay` (N24).
   */
  | { type: 'reserve'; relay: string }
  /** Closes the session with a peer, because it is no longer needed or, with `blame`, because the peer broke a rule. */
  | { type: 'disconnect'; peer: string; reason: string; blame: boolean }
  /** Verifies a piece against `sha256` outside of the event loop, and stores it durably. */
  | { type: 'store-piece'; bundle: string; index: number; from: string; bytes: Uint8Array; sha256: string }
  /** Reuses the pieces that this bundle shares with other local bundles. A `pieces-reused` event always follows. */
  | { type: 'reuse-pieces'; bundle: string }
  /** Verifies a complete bundle and unpacks it durably. */
  | { type: 'unpack'; bundle: string; version: number }
  /** Deletes all data that has been stored for a bundle so far. Later writes are kept. No completion event follows. */
  | { type: 'remove-bundle'; bundle: string }
  | { type: 'run'; command: HostCommand }
  /** Runs a custom schedule from a bundle in a separate process, with limits on time and memory. */
  | { type: 'ask-schedule'; question: number; bundle: string; module: string; facts: UnmeasuredFacts }
  /**
   * Reads what the bundle of `entry` asks peers to rehearse, or rehearses the upgrade while the object serves. A `rehearsal`
   * event with the same number follows, unless `cancel` withdraws the request.
   */
  | {
      type: 'rehearsal'
      object: string
      entry: string
      number: number
      request:
        | { step: 'read' }
        /**
         * With `database`, `migrateOnce` is rehearsed on a copy of the shared database, alone or with the peer's own files (L54). With
         * `lacksRollback`, the code of the rollback has not arrived (U36).
         */
        | {
            step: 'run'
            scope: RehearsalScope
            mustFinish?: true
            lacksRollback?: true
            database?: 'alone' | 'with files'
          }
        /** Compares the data on which `attempt` has started with the current data, while neither version serves (L55). */
        | { step: 'compare'; attempt: number; followsControl: boolean }
        /** Judges the last comparison again, once the next `start` has shown what the old version changes by itself. */
        | { step: 'control' }
        | { step: 'cancel' }
    }
  /**
   * Compares a snapshot of the serving object with the state of version `from`, which `entry` has replaced (L58). A `compared-later`
   * event follows, unless an effect with the same number and without a request cancels it. Only a first comparison raises alarms.
   */
  | {
      type: 'compare-later'
      object: string
      number: number
      request?: Pick<LaterComparison, 'entry' | 'from' | 'excused'> & { isFirst: boolean }
    }
  /** Starts or stops the smoke test of the version that an object serves. One `smoke-tested` event follows each start. */
  | { type: 'smoke-test'; step: 'start' | 'stop'; object: string; version: number; number: number }
  /** Starts or stops the `migrateOnce` command of the release `entry`. One `migrated` event follows each start. */
  | { type: 'migrate-once'; step: 'start' | 'stop'; run: string; object: string; entry: string }
  /** The response to an operator's request. It contains only plain values, because it is sent to another process. */
  | { type: 'answer'; request: number; ok: boolean; refusal?: RefusalName; text: string }
  | { type: 'alarm'; name: AlarmName; text: string; about?: AlarmSubject | undefined; fix?: string | undefined }
  /**
   * Measures this node's load in calls per second. For each threshold, a `load` event reports whether the load is initially
   * above or below it, and further events report every crossing. The list replaces the previous list, and an empty list stops
   * the measurement.
   */
  | { type: 'watch-load'; thresholds: number[] }
  /** Another process signs records with this peer's key, and lists these addresses in them (SPEC I7). */
  | { type: 'contested'; addresses: readonly string[]; isOwnIncarnation?: true }
  /** This peer has left the fleet and sent its last record. The process should exit cleanly and keep all data. */
  | { type: 'left' }
  /** Requests a `wake` event at an absolute time. It replaces the previous request. */
  | { type: 'wake'; at: number }
