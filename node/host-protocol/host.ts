/**
 * The interface between the daemon and the host, which runs the code of objects in processes (`process-host.ts`; SPEC H). Tests also
 * run it inside their own process; one contract suite tests both forms.
 */

import type { Socket } from 'node:net'
import type { FailureStatus } from '../../src/http-method.ts'
import type { ScheduleFacts } from '../../src/schedule/custom-api.ts'
import type { Interface } from '../../src/upgrade/manifest.ts'
import type { Needs } from '../../src/upgrade/permissions.ts'
import type { Value } from '../../src/versions/author-api.ts'
import type { DelegateCall } from '../../src/versions/caller-side-links.ts'
import type { Count } from '../../src/versions/class-metrics.ts'
import type { Call, CallSignal, Target } from '../encoding/call.ts'
import type { Encoded } from '../encoding/encoded-value.ts'

/** Argument of hosted processes that log the values with which failed calls were made. */
export const LOG_ARGUMENTS = '--log-arguments'

/** The host could not start a process, which is no fault of the hosted code (SPEC L20). Only the name survives the way to the daemon. */
export class NotStarted extends Error {
  override readonly name = 'NotStarted'
}

export interface LinkPlan {
  version: number
  className: string
  role: 'past' | 'current' | 'future'
  /** Absolute path of the ES module in the verified, unpacked bundle; null for `past: 'subtype'`. */
  module: string | null
  interface: Interface
  intercepts: string[]
}

export interface ObjectPlan {
  /** Name of the object (its lineage) on this node. */
  object: string
  peer: string
  group: string | null
  /** Directory of the attempt whose state this process opens. */
  attemptDirectory: string
  /** Ascending by version, exactly one is current. */
  links: LinkPlan[]
  /** Another process still serves: there is time to run the code once with an empty state, so that it is compiled. */
  ahead?: boolean
  /** The version is not committed and has network access, so the first write to its store is noted (SPEC L22). */
  isExposed?: boolean
  /** Rights beyond the state that the entry of the current version declares (SPEC H11). */
  needs?: Needs | undefined
}

export interface TransformPlan {
  object: string
  peer: string
  group: string | null
  /** Null: there is no TF, and the new object opens the state of the old one unchanged. */
  module: string | null
  from: number
  to: number
  /** Replaced versions between `from` and `to`, which this node skips, ascending (SPEC R5). */
  skipped: number[]
  /** Versions of SOs whose state, if they have any, is copied unchanged. */
  carried: number[]
  /** Closed state of the old attempt. The host copies it and never writes to it. */
  oldDirectory: string
  /** Future SOs that were served. The transform is refused if the state marks one of them as quarantined (SPEC V10). */
  futures: number[]
  /** Fresh directory that becomes the new attempt. */
  newDirectory: string
  /** Rights beyond the state that the entry of the new version declares (SPEC H11). */
  needs?: Needs | undefined
  /** The state is that of a server, so the limit on memory is that of servers. */
  isForServer?: boolean
}

/** The fields of a call that an object's process needs. */
export type HostCall = Pick<Call, 'version' | 'method' | 'args' | 'callId' | 'held' | 'simulates' | 'timeoutMs'> & {
  signal?: CallSignal | undefined
  /** The peer or client that calls: those of one object share it fairly. */
  from?: string
  /** It belongs to a raw request that the object has begun, and is accepted while the object stops, too (SPEC D29). */
  continues?: boolean
}

/** SOs for an object of another node (SPEC G). */
export interface GuestPlan {
  object: string
  peer: string
  /** The link nearest to the delegate first, the called version last. */
  links: (LinkPlan & { role: 'past' | 'future' })[]
  delegate: { version: number; className: string; interface: Interface }
}

/** A call at a guest; `run` names it in its delegate call. */
export type GuestVisit = Omit<HostCall, 'version' | 'simulates'> & { run: number }

/** A delegate call as it leaves the guest's process. */
export type PassedDelegateCall = Omit<DelegateCall, 'args'> & { args: Encoded }

/** What a guest's process asks of the daemon. */
export interface GuestOutward {
  /** The delegate call of a run. */
  delegate(call: PassedDelegateCall): Promise<Encoded>
  log(message: string, fields: Record<string, Value>): void
}

export interface GuestProcess {
  /** Rejects with CallError. */
  call(visit: GuestVisit): Promise<Encoded>
  kill(): Promise<void>
  /** Resolves with the reason when the process has ended, whatever ended it. */
  readonly ended: Promise<string>
}

/** Calls that hosted code makes; the daemon answers them. */
export interface Outward {
  /** Its signal is aborted when the process that calls has ended. */
  call(call: Call & { to: Target }): Promise<Encoded>
  members(): { peer: string; self: boolean; reachable: boolean }[]
  /** Calls back when `members()` may have changed. Returns a function that ends it. Absent where they never change. */
  watchMembers?(changed: () => void): () => void
  log(message: string, fields: Record<string, Value>): void
  /** The SO of `version` is no longer served (SPEC V10). If it has state, this is durable. */
  faulty?(version: number, reason: string): void
  /** What the code of a version has counted since it last said so (SPEC W20). */
  counted?(className: string, version: number, counts: Count[]): void
}

/** `stale`: versions of future SOs that missed calls and still have state (SPEC V10). */
export interface Started {
  stale: number[]
}

/** One object's process. Calls are accepted only between `serve` and `stop`. */
export interface ObjectProcess {
  /** Opens state and starts every link: no calls yet, outward calls are observers only. */
  start(): Promise<Started>
  /** Throws if any link's health() does. */
  health(): Promise<void>
  /** The object is committed: from now on it accepts calls, and may call mutators of other objects. */
  serve(): void
  /** Rejects with CallError. Versions that the chain lacks reject with Unavailable (above) or Retired (below). */
  call(call: HostCall): Promise<Encoded>
  /** Imports and starts a future SO on the running object (its `initial` runs inside the section). */
  simulate(link: LinkPlan): Promise<void>
  /** Imports SOs of another object that this one calls, so that they run in its process (SPEC G11). Absent where there is none. */
  place?(plan: GuestPlan): Promise<void>
  /** Removes SOs and their state from the running object, the outermost ones of either side. */
  remove(versions: number[]): Promise<void>
  /** Whether the object takes HTTP requests on connections. Known after `start`. */
  readonly acceptsConnections: boolean
  /** The HTTP statuses that are failures, if the author has named any. Known after `start`. */
  readonly failureStatuses?: readonly FailureStatus[] | undefined
  /**
   * Opens a connection for a client of `--proxy` at this version (SPEC Y8): to the program, or to the process of the object, whose
   * simulation objects translate.
   */
  connect(version: number): Promise<Socket>
  /**
   * The file of the store becomes complete and stays as it is, with all changes beside it, and what changes from now on is listed, for
   * a copy that follows (SPEC H15). False ends both, which is not awaited. Absent in hosts without processes.
   */
  listChanges?(isFollowed: boolean): Promise<void>
  /** The file is copied, and may change again. The list goes on. */
  releaseFile?(): void
  /** What has changed since, or a part of it, each change once. Rejects if too much has. */
  changes?(): Promise<Encoded>
  /**
   * Ends running calls within the bound, cuts the rest (OutcomeUnknown), checkpoints and closes state, ends.
   *
   * @param stopped runs before the process ends. `changes` has the last ones then
   */
  stop(boundMs: number, stopped?: () => Promise<void>): Promise<{ cut: number }>
  /** Kills the process; resolves when it has ended. `reason` is reported to callers and operators. */
  kill(reason?: string): Promise<void>
  /** Resolves with the reason when the process has ended, whatever ended it. */
  readonly ended: Promise<string>
  /** Once it has ended: whether another program killed it (SPEC L20). Undefined in hosts without processes. */
  readonly interrupted?: boolean
  /** Once it has ended: whether its disk was full. */
  readonly lackedSpace?: boolean
  /** The ids of this process and of all that it has started. Absent in hosts without processes. */
  pids?(): Promise<number[]>
  /** For a server: how long its stop may take, ms. */
  readonly stopMs?: number
}

export interface TransformProcess {
  /** Copies the old state while its object still serves; again: what has changed since. `run` then copies the rest. */
  copyAhead(progress?: (fraction: number) => void): Promise<void>
  /** Absent in hosts without processes. */
  readonly following?: FollowingCopy
  /**
   * Copies the old state, runs the TF, fsyncs every file and directory of the output.
   *
   * @param hasStore whether `following` has all changes of the store. @default false
   */
  run(progress: (fraction: number) => void, hasStore?: boolean): Promise<void>
  kill(): Promise<void>
}

/** A copy of an object's state that follows it while it serves (SPEC H15). `progress` is that of its first three steps together. */
export interface FollowingCopy {
  /** Copies the files beside the store; again: what has changed since. All that was converted is durable then. */
  copyFiles(progress?: (fraction: number) => void): Promise<void>
  /** The object must keep the file meanwhile. */
  copyStore(progress: (fraction: number) => void): Promise<void>
  /** Converts the copy, if the TF can do that in parts. Rejects with errors of the TF. */
  convert(progress: (fraction: number) => void): Promise<void>
  /** Applies changes of the object, converts them where the copy was converted, and tells how many there were, and how many are left. */
  follow(changes: Encoded): Promise<{ count: number; left: number }>
  /** `convert` soon rejects, and `run` does everything. */
  end(): void
}

export interface Host {
  /** Starts a process and imports all links' code, so that `start` is quick. Opens no state. */
  warm(plan: ObjectPlan, outward: Outward): Promise<ObjectProcess>
  /** @param log receives the log lines of the TF */
  warmTransform(
    plan: TransformPlan,
    log?: (message: string, fields: Record<string, Value>) => void
  ): Promise<TransformProcess>
  /** Starts a process with the SOs, constructed and ready for calls. */
  warmGuest(plan: GuestPlan, outward: GuestOutward): Promise<GuestProcess>
  /** Runs the code of a custom schedule in a separate process with a time limit (SPEC S62). Throws the errors of that code. */
  ask(module: string, facts: ScheduleFacts): Promise<unknown>
  /** Imports a module in a separate process. Throws the errors of that module. */
  probe(module: string): Promise<void>
  /** What confined code may use beyond its state where its upgrade declares it, from the next process on. Absent: nothing is confined. */
  allow?(allowed: readonly string[]): void
  /** Ends the processes that an earlier daemon left behind; resolves when they have ended. Called before any state is opened. */
  endSurvivors(): Promise<number>
  close(): Promise<void>
}
