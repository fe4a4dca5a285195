/**
 * The moments of an object's life at which the supervisor calls its extension. An extension adds what only some kinds of objects
 * need, such as further processes that write the state. It is called for every object, and has to tell for itself which
 * ones concern it. The moments follow the core's commands:
 *
 *     start       (beforeStop, for a restart) → completePlan → afterStart → onServing
 *     renumber    onServing
 *     copy        onServing → onWaiting → beforeCopy → afterCopy
 *     warm        beforeWarm → beforeCopy → completePlan, planTransform → mayOverlap → isStateInUse → windDown
 *     drain       beforeStop → explainStop → afterDrain
 *     transform   stopWriters → checkOldState → beforeTransform → afterTransform
 *     prove       beforeCommit → (afterComparison, if that has taken long)
 *     overlap     overlap, which takes the place of drain, transform and prove
 *     serve       onServing → (onReplaced, after an overlap)
 *     abandon     onInterrupted → onAbandoned → onServing
 *     clean       beforeCleaning → holdsDirectory
 *     end         beforeStop → explainStop → the moments of clean → afterRemoval
 *     shutdown    beforeStop → onShutdown → beforeStop → afterShutdown
 *
 * The first command of an attempt also calls `beginAttempt`. `createDelivery` and `onInterrupted` must not throw. Any other moment
 * that throws fails its command. `NotStarted` says that the version is not at fault, so the core tries again. After a crash of
 * the peer, the core may resume with any command, so an extension must not count on having seen the earlier moments.
 */
import type { ForcedStop } from '../../../../src/overlay/protocol/annex-reports.ts'
import type { MigrateTrial } from '../../../../src/versions/in-place-transform.ts'
import type { NotStarted } from '../../../base/os/not-started.ts'
import type { ObjectPlan, ObjectProcess, TransformPlan } from '../../process-protocol/host.ts'
import type { CallDelivery, Running } from '../calls/object-service.ts'

/** The state that an upgrade starts from. `future` lists the versions of the object's future simulation objects. */
export interface OldState {
  attempt: number
  version: number
  future: readonly number[]
}

/** The versions that a process hosts. */
export interface Versions {
  past: readonly number[]
  current: number
  future: number[]
}

/** One attempt to bring an object to a version. */
export interface AttemptId {
  readonly object: string
  readonly attempt: number
  readonly version: number
}

export interface BegunAttempt extends AttemptId {
  /** Whether the object already runs this version. */
  readonly isRestart: boolean
  /** Returns the plan that the transform process gets without an extension. */
  planTransform(from: OldState): Promise<TransformPlan>
}

/** `return` means that an adopted service takes its data back. After the last three causes, no start is planned. */
export type StopCause = 'upgrade' | 'restart' | 'return' | 'removal' | 'shutdown'

/** What an overlap may do with its attempt. */
export interface OverlappingAttempt {
  readonly number: number
  readonly process: ObjectProcess | undefined
  overlap(from: OldState, versions: Versions, beforeCopy: () => Promise<void>): Promise<void>
}

/** The failure of an overlap that is not the version's fault. The core then restarts the object, or repeats its upgrade. */
export interface Declined {
  ok: false
  declined: true
  interrupted: true
  reason: string
}

export interface ObjectExtension extends ServingMoments, UpgradeMoments, StopMoments, DirectoryMoments {}

interface ServingMoments {
  /** Called once for each object, before its first call. */
  createDelivery(object: string): CallDelivery
  /** Called before a process of the object is launched, for an upgrade as well as for a restart. Servers have no such plan. */
  completePlan?(plan: ObjectPlan): Promise<ObjectPlan>
  /** A committed version has started, and gets no call before this resolves. A failure kills the process. */
  afterStart?(object: string, process: ObjectProcess): Promise<void>
  /**
   * A committed version serves, and no stop is imminent. This is called again for the same process when an upgrade goes back to
   * waiting or is abandoned, and when the process gets another version number. It must undo `windDown`.
   */
  onServing(object: string, running: Running): void
  /** The host has been repaired, so the object's earlier faults no longer count. */
  onRepaired(object: string): void
}

interface UpgradeMoments {
  /** Called once for each attempt that builds a new state, before its directory exists. */
  beginAttempt(attempt: BegunAttempt): AttemptExtension
  /** The upgrade is due, and the new version is about to be loaded. This is called again if the upgrade has gone back to waiting. */
  beforeWarm(upgrade: AttemptId, old: Running | undefined): Promise<void>
  /** The attempt is warm. Resolves with true if the old process may serve until the commit. */
  mayOverlap(upgrade: AttemptId, old: Running | undefined): Promise<boolean>
  /** Resolves with true if the upgrade has to go back to waiting. The extension must have told the core by then. */
  isStateInUse(object: string): Promise<boolean>
  /**
   * The old process is about to stop, but still serves, so slow work here costs no downtime. It must end early on `onInterrupted` and
   * if the process exits. If it resolves with true, the state may have changed: the copy catches up, and `isStateInUse` is asked again.
   */
  windDown(upgrade: AttemptId, old: Running | undefined): Promise<boolean>
  /** The old process has stopped, or has died without a drain. Resolves when the extension's own processes have exited too. */
  stopWriters(object: string): Promise<void>
  /** No process of the object is left, and deleted files are back. Throws if the old state could still change. */
  checkOldState(object: string): Promise<void>
  /**
   * The new version is healthy, has had no call, and can still be refused. Three ways commit without this moment: an overlap, a server
   * that keeps its process, and a rollback to the running code.
   */
  beforeCommit(upgrade: AttemptId, process: ObjectProcess | undefined): Promise<void>
  /** The comparison of the data has delayed the commit. Throws if the old state has been written since `beforeCommit`. */
  afterComparison(object: string): Promise<void>
  /**
   * Proves the new version while the old one serves. The core commits unless this declines or throws.
   * @param serving returns the process that serves, which changes if the old version crashes
   */
  overlap(
    object: string,
    attempt: OverlappingAttempt,
    versions: Versions,
    serving: () => Running | undefined
  ): Promise<Declined | undefined>
  /** Whether a restart of a process that has just begun to serve may be an overlap. */
  mayOverlapRestart(process: ObjectProcess): boolean
  /** The core has abandoned an attempt. This is called at once, although earlier commands may still be running. */
  onInterrupted(object: string, attempt: number): void
  /** The processes of an abandoned attempt have exited, and its directory still exists. */
  onAbandoned(object: string, attempt: number): void
}

interface StopMoments {
  /**
   * An object that is serving goes on until this resolves. A shutdown calls it twice, first while the peer's listeners are still open.
   * @param old the process that a drain is about to stop
   */
  beforeStop(object: string, cause: StopCause, old?: Running): Promise<void>
  /** The time that `beforeStop` may take for any object, in milliseconds. */
  readonly stopMs: number
  /** Called once after each stop by a drain or a removal. Returns what the operator should learn about it. */
  explainStop(object: string): Pick<ForcedStop, 'cameFirst'>
  /** A drain has stopped the process. After a `return`, nothing may write the state once this resolves. */
  afterDrain(object: string, cause: StopCause): Promise<void>
  /** The peer shuts down, so no new work may begin. The host kills the remaining processes only after this has resolved. */
  onShutdown(): Promise<void>
  /** The host has killed all processes. Resolves when the extension no longer writes to the data directory. */
  afterShutdown(): Promise<void>
}

interface DirectoryMoments {
  /** An overlap has replaced a process. Its directory is left to the extension, which must not touch it before `stopped` resolves. */
  onReplaced(object: string, old: Running, stopped: Promise<unknown>): void
  /** The directories of all attempts but `current` are about to be removed or set aside. */
  beforeCleaning(object: string, current: number): void
  /** Whether the directory of an attempt before the current one has to stay. The response must survive a crash of the peer. */
  holdsDirectory(object: string, attempt: number): boolean
  /** A removed object has stopped, and has been cleaned. Resolves when the extension has finished with its directories. */
  afterRemoval(object: string): Promise<void>
}

/** The moments at which one attempt builds its new state. An overlap passes neither `beforeTransform` nor `afterTransform`. */
export interface AttemptExtension {
  /** Whether the new state is built from the state of the running object, whose changes a copy can follow. @default true */
  readonly followsObject?: boolean
  /** Called before each launch of a transform process. @default the plan of `BegunAttempt` */
  planTransform?(from: OldState): Promise<TransformPlan>
  /** The attempt begins to wait for its turn, or goes back to waiting. It may wait for days. */
  onWaiting?(): void
  /**
   * Called before the first copy of the state, and each time before the attempt is warmed. The object cannot restart meanwhile, so
   * this must end early if `old` exits, and if `interrupted` is aborted.
   */
  beforeCopy?(old: Running | undefined, future: readonly number[], interrupted: AbortSignal): Promise<void>
  /** Called once the copy that was made for waiting has caught up. The directory of the attempt may still be emptied. */
  afterCopy?(): Promise<void>
  /** Called during the downtime, before the transform function runs. Resolves with what a trial of that function has shown. */
  beforeTransform?(from: OldState): Promise<MigrateTrial | undefined>
  /** The new state is complete, and nothing has started on it. */
  afterTransform?(from: OldState): Promise<void>
  /** The attempt has been abandoned. Resolves when the extension's own processes have exited, and never rejects. */
  end?(): Promise<void>
}

/** The directory of code that the attempts of a large object pass on to each other (SPEC Y43). */
export interface ReusedCode {
  /** Returns the size of the code in the directory of an attempt, or undefined if that code is not reused. */
  measure(attempt: string): number | undefined
  /** Whether the state of an attempt is incomplete until `reclaim` has succeeded. */
  isHalfParked(attempt: string): boolean
  /** Gives the directory to an attempt that has not installed its code yet. */
  lend(attempt: string): Promise<void>
  /** Takes the code from an attempt whose processes have exited. */
  reclaim(attempt: string): Promise<void>
  discard(): Promise<void>
}

/** Compares the data of an attempt with the current data when the core asks for it, which is before the commit (SPEC L55). */
export interface DataComparisons {
  /** The old version still serves, so slow work here costs no downtime. It never rejects. */
  prepare(upgrade: AttemptId): Promise<void>
  /** Starts a committed version. It gets no call before this resolves, so that the changes of the start alone can be observed. */
  watchStart<Result extends { process: ObjectProcess }>(object: string, start: () => Promise<Result>): Promise<Result>
  /** No comparison is imminent, because a committed version serves or the object has ended. */
  release(object: string): void
}

/** Keeps the files that were deleted while an object had them open, and puts them back after its process has exited (SPEC D44). */
export interface DeletedFiles {
  /** Resolves with true if files of the object's state are deleted. */
  look(object: string, isPatient?: boolean): Promise<boolean | NotStarted>
  lookAtAll(isPatient?: boolean): Promise<void>
  /** Resolves with true if files have been put back. */
  settle(object: string): Promise<boolean>
  onEnded(object: string): Promise<void>
}
