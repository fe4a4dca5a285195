/**
 * The interface between the daemon and the host, which runs the code of objects in separate processes (`process-host.ts`, SPEC
 * H). Tests also use an in-process host. The same contract test suite covers both implementations.
 */

import type { Socket } from 'node:net'
import type { Crash } from '../../../src/errors.ts'
import type { FailureStatus, LastWrite } from '../../../src/http-method.ts'
import type { ScheduleFacts, ScheduleResult } from '../../../src/schedule/custom-api.ts'
import type {
  ApplicationDescription,
  ApplicationProgram
} from '../../../src/upgrade/application/application-description.ts'
import type { Volumes } from '../../../src/upgrade/application/volumes.ts'
import type { Interface } from '../../../src/upgrade/manifest.ts'
import type { Needs } from '../../../src/upgrade/permissions.ts'
import type { CallSource, Value } from '../../../src/versions/author-api.ts'
import type { DelegateCall } from '../../../src/versions/caller-side-links.ts'
import type { Count } from '../../../src/versions/class-metrics.ts'
import type { InPlaceContext, InPlaceOutcome, MigrateTrial } from '../../../src/versions/in-place-transform.ts'
import type { Call, CallSignal, CallWait, Target } from '../../base/encoding/call.ts'
import type { Encoded } from '../../base/encoding/encoded-value.ts'
import type { Seals } from './code-seals.ts'
import type { AttachedCommand, Attachment, CommandPlan, HostedCommand } from './command.ts'
import type { DatabaseCopy } from './database-copy.ts'

/** The flag that makes a hosted process log the argument values of failed calls. */
export const LOG_ARGUMENTS = '--log-arguments'

export interface LinkPlan {
  version: number
  className: string
  role: 'past' | 'current' | 'future'
  /** The absolute path of the ES module in the verified, unpacked bundle, or null for `past: 'subtype'`. */
  module: string | null
  interface: Interface
  intercepts: string[]
}

/** The fields that a host adds to a plan before it sends the plan to a hosted process. */
export interface ApplicationSetting {
  /** The mark of the hosted process and its descendants, if the host can set one (SPEC H5). */
  mark?: string | undefined
  /** The description of the module, if it belongs to an application. A bundle of release 0.5.0 has none. */
  application?: ApplicationDescription | undefined
  /** The application as its description has it. For a bundle of release 0.6.0, only the compiled copy has that. */
  program?: ApplicationProgram | undefined
  /** Whether the sandbox has the mounts of `stable-paths.ts`. */
  hasStablePaths?: boolean
  /** Where the host keeps its seals (`code-seals.ts`). */
  seals?: Omit<Seals, 'report'>
  /** Where this process finds each volume. A migration has none. */
  volumeTargets?: Volumes | undefined
  /** The values that take precedence over all variables and secrets. They are present only in a rehearsal. */
  overrides?: Record<string, string> | undefined
  /** It is present only in the rehearsal of a database. */
  databaseCopy?: DatabaseCopy | undefined
}

export interface ObjectPlan extends ApplicationSetting {
  /** Whether it runs on a copy next to the real service, and therefore gets disposable volumes. @default false */
  isTrial?: boolean
  /** Whether a tool makes one call at a time, so that no change can come while a call waits for one. @default false */
  skipsWaits?: boolean
  /** The name of the object on this node. It stays the same across versions. */
  object: string
  peer: string
  group: string | null
  /** The directory of the attempt whose state this process opens. */
  attemptDirectory: string
  /** The links in ascending order of version. Exactly one of them is current. */
  links: LinkPlan[]
  /** Whether another process is still serving the object. If so, there is time to warm up the code by running it on an empty state. */
  ahead?: boolean
  /** Whether the version has network access before it is committed. If so, the first write to the object's store is recorded (SPEC L22). */
  isExposed?: boolean
  /** The files and network access that the current version's upgrade declares (SPEC H11). */
  needs?: Needs | undefined
}

export interface TransformPlan extends ApplicationSetting {
  object: string
  peer: string
  group: string | null
  /** The module of the transform function, or null if the new object uses the old state unchanged. */
  module: string | null
  from: number
  to: number
  /** The replaced versions between `from` and `to`, which this node skips. They are in ascending order (SPEC R5). */
  skipped: number[]
  /** The versions of the simulation objects whose state, if any, is copied unchanged. */
  carried: number[]
  /** The state directory of the old attempt. The host copies it and never writes to it. */
  oldDirectory: string
  /** The versions of the future simulation objects that were served. The transform is refused if any of them is quarantined (SPEC V10). */
  futures: number[]
  /** An empty directory that will hold the state of the new attempt. */
  newDirectory: string
  /** The files and network access that the new version's upgrade declares (SPEC H11). */
  needs?: Needs | undefined
  /** Whether the state belongs to a server, in which case the memory limit for servers applies. */
  isForServer?: boolean
  /** It is set if `oldDirectory` is a kept state (SPEC L31). `module` is then that of the restored object. */
  restore?: {
    undoneDirectory: string
    /** Whether the restored version is itself a rollback. */
    isOfRollback: boolean
  }
  /** Whether a snapshot of an application leaves out its code, and so is a parked state (SPEC Y43). */
  omitsCode?: boolean
  /** The only files of the object that a snapshot has, apart from their journals. */
  onlyFiles?: readonly string[] | undefined
  /** For a release of an application, where this host stands among the earlier releases. */
  release?: Required<Pick<InPlaceContext, 'reached' | 'isSkipping'>>
  /** For the rollback of an application. @see InPlaceContext */
  isRevertNeedless?: boolean
  /** Whether the process only tries `migrate`. Such a process never runs without a sandbox. */
  isTrial?: boolean
}

/** The fields of a call that an object's process needs. */
export type HostCall = Pick<
  Call,
  | 'version'
  | 'method'
  | 'args'
  | 'callId'
  | 'held'
  | 'simulates'
  | 'timeoutMs'
  | 'isUntargeted'
  | 'position'
  | 'isFromRehearsal'
> & {
  signal?: CallSignal | undefined
  /** The calling peer or client. An object's capacity is shared fairly among its callers. */
  from?: string
  /** Names the caller in the log of a failed call. */
  caller?: string | undefined
  /** The value of `context.caller`. @default a program on this peer */
  source?: CallSource | undefined
  /**
   * Whether the call continues a raw HTTP request that is already in progress. A continuing call is accepted even while the
   * object is stopping.
   */
  continues?: boolean
  wait?: CallWait | undefined
}

/** Describes the simulation objects that run on this node for an object on another node (SPEC G). */
export interface CallerSidePlan {
  object: string
  peer: string
  /** The links, starting with the link closest to the delegate and ending with the version being called. */
  links: (LinkPlan & { role: 'past' | 'future' })[]
  delegate: { version: number; className: string; interface: Interface }
}

/** A call to a caller-side adapter, which includes `run` in its delegate call to identify the original call. */
export type CallerSideInvocation = Omit<HostCall, 'version' | 'simulates'> & { run: number }

/** A delegate call in the form in which the process of a caller-side adapter sends it. */
export type PassedDelegateCall = Omit<DelegateCall, 'args'> & { args: Encoded }

/** The daemon's services that the process of a caller-side adapter can use. */
export interface CallerSideOutward {
  /** Forwards the adapter's call to its delegate. */
  delegate(call: PassedDelegateCall): Promise<Encoded>
  log(message: string, fields: Record<string, Value>): void
}

export interface CallerSideProcess {
  /** Rejects with CallError. */
  call(call: CallerSideInvocation): Promise<Encoded>
  kill(): Promise<void>
  /** Resolves with the reason when the process has exited, whatever the cause. */
  readonly ended: Promise<string>
}

/** The daemon's services that hosted code can use. */
export interface Outward {
  /** Calls another object, or a provided function. The call's signal is aborted when the calling process exits. */
  call(call: Call & { to: Target; shippedBy?: number | undefined }): Promise<Encoded>
  members(): { peer: string; self: boolean; reachable: boolean }[]
  /** Returns the peers that have installed a class. By default, no host is known. */
  hosts?(className: string, version: number): ReturnType<Outward['members']>
  /**
   * Calls `changed` whenever `members()` may have changed, and returns a function that unsubscribes. Omitted if the members
   * never change.
   */
  watchMembers?(changed: () => void): () => void
  log(message: string, fields: Record<string, Value>): void
  /**
   * Reports that the simulation object of `version` is no longer served (SPEC V10). If the simulation object has state, it
   * remains out of service after a restart.
   */
  faulty?(version: number, reason: string): void
  /** Reports the metrics that a version has counted since its last report. */
  counted?(className: string, version: number, counts: Count[]): void
}

/**
 * The result of starting an object. `stale` lists the versions of future simulation objects that missed calls and still have
 * state (SPEC V10).
 */
export interface Started {
  stale: number[]
}

export interface Stopped {
  /** The number of calls that were aborted. */
  cut: number
  /** One of the HTTP requests that were still running when the time to drain was over. */
  overdue?: { readonly method: string; readonly target: string }
  /**
   * Set if a server, or a process that it left behind, had to be killed, so that it may not have saved its data. The value is a
   * sentence for the operator that says what was killed and why.
   */
  killed?: string
  /** Set if an application had to be killed, to the time that it had after its stop signal, in milliseconds. */
  killedAfterMs?: number
}

/** One object's process. Calls are accepted only between `serve` and `stop`. */
export interface ObjectProcess {
  /** Opens the state and starts all links. The object accepts no calls yet, and may only call observers on other objects. */
  start(): Promise<Started>
  /** How long the object may take to start and to stop. It is set only for applications. */
  readonly application?:
    | Pick<
        ApplicationDescription,
        'startMs' | 'stopMs' | 'overlap' | 'workers' | 'volumes' | 'healthHost' | 'longPolls'
      >
    | undefined
  /** Whether the object has a state that the next version needs. That is false only for an application (SPEC Y38). */
  holdsData?(): Promise<boolean>
  /** Unpacks the files of the version before its data is there, so that `start` need not. */
  unpack?(): Promise<void>
  /** Whether the process is unpacking its files or running an application's first migration. Neither has a time limit. */
  readonly isInstalling?: boolean
  /** Throws if the `health` method of any link throws. */
  health(): Promise<void>
  /** Tells the process that the object is committed. From now on the object accepts calls, and may call mutators of other objects. */
  serve(): void
  /**
   * Rejects with CallError. The error is Unavailable if the called version is newer than every version in the chain, and
   * Retired if it is older than all of them.
   */
  call(call: HostCall): Promise<Encoded>
  /** Imports a future simulation object and adds it to the running object. Its `initial` method runs under the object's lock. */
  simulate(link: LinkPlan): Promise<void>
  /**
   * Lets the running object continue as a later version that has the same code (SPEC L27). Servers omit this method.
   * @param links the past links from the present version on, followed by the later version, whose module is not imported
   * @param isTrial whether the past links are only started and checked, which leaves no trace
   */
  renumber?(links: readonly LinkPlan[], isTrial: boolean): Promise<void>
  /**
   * Imports the simulation objects of a remote object that this object calls, so that they run in this process.
   * Hosts without processes omit this method.
   */
  place?(plan: CallerSidePlan): Promise<void>
  /** Removes simulation objects and their state from the running object. Only the versions at either end of the chain can be removed. */
  remove(versions: number[]): Promise<void>
  /** Whether the object accepts HTTP connections. This is known after `start`. */
  readonly acceptsConnections: boolean
  /** The HTTP statuses that count as failures, if the author has specified any. This is known after `start`. */
  readonly failureStatuses?: readonly FailureStatus[] | undefined
  /** The path of health checks, if the author has specified one. This is known after `start`. */
  readonly healthPath?: string | undefined
  /** Whether it is an application whose health check gets a 400, or any 4xx from the default path. This is known after `start`. */
  readonly hasWeakCheck?: boolean
  /** The HTTP status of the health check at the start. */
  readonly healthStatus?: number | undefined
  /** It is present if the application rejects its health checks, and then decides which of them are made. */
  readonly rareChecks?: { onClientRequest(status: number | undefined): void; takeTurn(): boolean } | undefined
  /** Returns the latest error that an application has printed since a time of `performance.now`, with its secrets masked. */
  quoteError?(since: number): string | undefined
  /** Replaces each secret that the process may know with `[secret NAME]`. */
  readonly maskSecrets?: (text: string) => string
  /** The directory with the signed code of the version. */
  readonly codeDirectory?: string | undefined
  /** Called after a client has requested the path of health checks, so that its line in the output is not taken for the peer's. */
  onClientProbe?(): void
  /** Called for each successful HTTP request that may have written, so that a stop can wait until it is saved. */
  onWrite?(write: LastWrite): void
  /**
   * Opens a connection for a `--proxy` client of this version (SPEC Y8). The connection leads either to the program or to the
   * object's process, where simulation objects translate the requests.
   */
  connect(version: number): Promise<Socket>
  /**
   * Checkpoints the store, freezes its main file so that it can be copied, and starts tracking changes (SPEC H15). New writes
   * stay in the WAL. Passing false stops both the freeze and the tracking, without waiting. Hosts without processes omit this
   * method.
   */
  listChanges?(isFollowed: boolean): Promise<void>
  /** Unfreezes the store's main file once it has been copied. Changes are still tracked. */
  releaseFile?(): void
  /** Returns the next batch of tracked changes. Each change is returned once. Rejects if too many changes have accumulated. */
  changes?(): Promise<Encoded>
  /** Whether a call that is in progress has waited for a change. Hosts without processes omit this and `announceDrain`. */
  readonly hasWaitingCalls?: boolean
  /** Fires `context.draining` ahead of `stop`, while calls are still served. It resolves when the waits have ended, and never rejects. */
  announceDrain?(): Promise<void>
  /**
   * Stops the object. Running calls get `boundMs` to finish, and the rest fail with OutcomeUnknown. The state is then
   * checkpointed and closed, and the process exits.
   * @param stopped runs just before the process exits, when `changes` can return the final changes
   */
  stop(boundMs: number, stopped?: () => Promise<void>): Promise<Stopped>
  /** Kills the process and resolves when it has exited. `reason` is reported to callers and operators. */
  kill(reason?: string): Promise<void>
  /** Replaces `kill` after failed health checks. Servers have it, because their restart needs the permit. */
  onUnhealthy?(reason: string): void
  /** Resolves with the reason when the process has exited, whatever the cause. */
  readonly ended: Promise<string>
  /**
   * Whether another program killed the process (SPEC L20). It is set once the process has exited, and is undefined in hosts
   * without processes.
   */
  readonly interrupted?: boolean
  /** Whether the process exited because the disk was full. It is set once the process has exited. */
  readonly lackedSpace?: boolean
  /** Whether the peer has killed the process at its memory limit. */
  readonly crash?: Crash | undefined
  /** Returns the PIDs of this process and all of its descendants. Hosts without processes omit this method. */
  pids?(): Promise<number[]>
  /** How long the server may take to stop, in milliseconds. It is set only for servers. */
  readonly stopMs?: number
}

export interface TransformProcess {
  /** Copies the old state while the object is still serving. Later calls copy only what has changed, and `run` copies the rest. */
  copyAhead(progress?: (fraction: number) => void): Promise<void>
  /**
   * Runs one pass of a plain copy of the old state, instead of `run`. The last pass completes the new directory without syncing it.
   * Hosts without processes omit this method.
   * @returns the reasons why large databases had to be compared in full
   */
  copySnapshot?(isLast: boolean): Promise<string[]>
  /** The incremental copy. Hosts without processes do not provide it. */
  readonly following?: FollowingCopy
  /** Whether the transform function, if there is one, only applies forms. Hosts without processes omit this method. */
  isDerived?(): Promise<boolean>
  pids?(): Promise<number[]>
  /** What the transform function of an application has reported. It is known after `run`. */
  readonly outcome?: InPlaceOutcome | undefined
  /**
   * Copies the old state, runs the transform function, and fsyncs every file and directory of the output.
   * @param hasStore whether `following` has received all changes to the store.
   * @default false
   * @param trial what `tryMigrate` has returned in another process
   */
  run(progress: (fraction: number) => void, hasStore?: boolean, trial?: MigrateTrial): Promise<void>
  /** Tries an application's `migrate` on a copy of the serving object's data, instead of `run`. Hosts without processes omit it. */
  tryMigrate?(): Promise<MigrateTrial>
  kill(): Promise<void>
}

/**
 * A copy of an object's state that is kept up to date while the object is serving (SPEC H15). The `progress` callbacks report
 * the combined progress of `copyFiles`, `copyStore` and `convert`.
 */
export interface FollowingCopy {
  /**
   * Copies all files except the store. Later calls copy only what has changed. Everything converted so far is durable when this
   * resolves.
   */
  copyFiles(progress?: (fraction: number) => void): Promise<void>
  /** Copies the store. The object must keep the store's main file frozen until this resolves. */
  copyStore(progress: (fraction: number) => void): Promise<void>
  /** Converts the copy if the transform function supports incremental conversion. Rejects with any error from that function. */
  convert(progress: (fraction: number) => void): Promise<void>
  /**
   * Applies a batch of the object's changes, and converts them if the copy was converted. Returns how many changes were applied
   * and how many remain.
   */
  follow(changes: Encoded): Promise<{ count: number; left: number }>
  /** Abandons the incremental work. A running `convert` rejects soon afterwards, and `run` starts from scratch. */
  end(): void
}

/** A process that runs a module of upstart-peer itself on files that hosted code has written. */
export interface InspectingProcess {
  /** Calls the module's default export. */
  run(...args: (string | number | boolean | object | undefined)[]): Promise<unknown>
  pids?(): Promise<number[]>
  kill(): Promise<void>
}

export interface Host {
  /** Resolves when the first process has been asked to load its code. Hosts without processes omit it. */
  readonly firstLoading?: Promise<void>
  /** Starts a process and imports the code of all links, so that `start` is fast. It does not open the state. */
  warm(plan: ObjectPlan, outward: Outward): Promise<ObjectProcess>
  /** @param log receives the log lines of the transform function */
  warmTransform(
    plan: TransformPlan,
    log?: (message: string, fields: Record<string, Value>) => void
  ): Promise<TransformProcess>
  /**
   * Starts a command of an application. It has no input, and its output goes to the object's log. Hosts without processes omit
   * this method and the next one.
   * @throws Error if the secrets or the program are missing, and NotStarted if the host is at fault
   */
  startCommand?(plan: CommandPlan, log: Outward['log']): Promise<HostedCommand>
  /** Like `startCommand`, but the caller gets the standard streams. */
  attachCommand?(plan: CommandPlan, log: Outward['log'], attachment: Attachment): Promise<AttachedCommand>
  /** Starts a process in which the plan's simulation objects are constructed and ready for calls. */
  warmCallerSide(plan: CallerSidePlan, outward: CallerSideOutward): Promise<CallerSideProcess>
  /** Runs a custom schedule in a separate process with a timeout. Rethrows any error from the schedule. */
  ask(module: string, facts: ScheduleFacts): Promise<ScheduleResult>
  /** Imports a module in a separate process. Rethrows any error from the import. */
  probe(module: string): Promise<void>
  /** Starts a sandboxed process that reads states with a module of the peer. Hosts without processes omit this method. */
  warmInspection?(module: string, writable: string[], readable?: string[]): Promise<InspectingProcess>
  /**
   * Sets the extra permissions that the operator allows. A new sandboxed process gets a permission only if its upgrade declares
   * that need. Hosts without a sandbox omit this method.
   */
  allow?(allowed: readonly string[]): void
  /**
   * Kills the processes that an earlier daemon left behind, and resolves when they have exited. It is called before any state
   * is opened.
   * @param waiting is told from time to time which process has not exited yet
   */
  endSurvivors(waiting?: (text: string) => void): Promise<number>
  close(): Promise<void>
}
