/** Says what each part of an application does at each moment of the supervisor (`../../../peer/daemon/objects/extension.ts`). */

import type { ForcedStop } from '../../../../src/overlay/protocol/annex-reports.ts'
import type { CallDelivery, Running } from '../../../peer/daemon/calls/object-service.ts'
import type {
  AttemptExtension,
  AttemptId,
  BegunAttempt,
  Declined,
  ObjectExtension,
  OverlappingAttempt,
  StopCause,
  Versions
} from '../../../peer/daemon/objects/extension.ts'
import type { FindAsset } from '../../../peer/daemon/platform-requests.ts'
import type { ObjectProcess } from '../../../peer/process-protocol/host.ts'
import { ApplicationAttempt, type ApplicationAttemptInit } from './application-attempt.ts'
import { TunnelledAssets } from './assets/tunnelled-assets.ts'
import type { FrontPages } from './front-pages.ts'
import { OverlappedDirectories } from './overlapped-directories.ts'
import { Overlaps } from './overlaps.ts'
import type { StateUsers } from './tasks/state-users.ts'
import { withClientAddress } from './tunnelled-clients.ts'
import { launchWorker } from './workers/worker-launch.ts'
import { type WorkerReports, Workers } from './workers/workers.ts'

export interface ApplicationExtensionInit extends ApplicationAttemptInit {
  /** The labels of this peer at its start, which select its workers. */
  labels: Readonly<Record<string, string>>
  workerReports(object: string): WorkerReports | undefined
  stateUsers: Pick<StateUsers, 'isInUse' | 'checkStopped' | 'checkUnchanged' | 'untilUnused' | 'endTasks' | 'close'>
  findAsset: FindAsset
  frontPages: FrontPages
}

/**
 * The parts own their state and make their own decisions. This class only fixes the order in which they act, which keeps two
 * invariants: the last copy of the data begins only when no worker and no task runs, and a directory is removed only when no
 * process uses it.
 */
export class ApplicationExtension implements ObjectExtension {
  readonly #init: ApplicationExtensionInit
  readonly #workers = new Map<string, Workers>()
  readonly #overlapped: OverlappedDirectories
  readonly #overlaps: Overlaps
  #labels: ApplicationExtensionInit['labels']
  #removalsEnded: Promise<void> | undefined

  constructor(init: ApplicationExtensionInit) {
    this.#init = init
    this.#labels = init.labels
    this.#overlapped = new OverlappedDirectories(init, init.directories)
    this.#overlaps = new Overlaps(init, this.#overlapped)
  }

  workersOf(object: string): Workers {
    const { workerReports } = this.#init
    const create = (): Workers =>
      new Workers({
        labels: this.#labels,
        launch: (launch) => launchWorker(this.#init, object, launch),
        reports: workerReports(object)
      })
    return this.#workers.getOrInsertComputed(object, create)
  }

  setLabels(labels: ApplicationExtensionInit['labels']): void {
    if (labels === this.#labels) return
    this.#labels = labels
    for (const workers of this.#workers.values()) workers.setLabels(labels)
  }

  /** Whether the service file asks that no request waits for an attempt, whether that attempt succeeds or fails. */
  isOverlapping(object: string, attempt: number): boolean {
    return this.#overlaps.isDeclared(object, attempt)
  }

  createDelivery(object: string): CallDelivery {
    const { findAsset, outward } = this.#init
    const assets = new TunnelledAssets(object, findAsset, (message, fields) => outward(object).log(message, fields))
    return {
      send: (call, process) => assets.call(call, (passed) => process.call(withClientAddress(passed, process))),
      needsProcess: (call) => !assets.isReading(call)
    }
  }

  afterStart(object: string, process: ObjectProcess): Promise<void> {
    return this.#init.frontPages.afterStart(object, process)
  }

  onServing(object: string, running: Running): void {
    this.#overlapped.onServing(object, running.attempt)
    this.#init.frontPages.onServing(object, running.process)
    this.workersOf(object).start(running)
  }

  onRepaired(object: string): void {
    this.#workers.get(object)?.onRepaired()
  }

  beginAttempt(attempt: BegunAttempt): AttemptExtension {
    return new ApplicationAttempt(this.#init, attempt)
  }

  beforeWarm({ object, attempt, version }: AttemptId, old: Running | undefined): Promise<void> {
    return this.#overlaps.consider(object, attempt, version, old)
  }

  mayOverlap({ object, attempt }: AttemptId, old: Running | undefined): Promise<boolean> {
    return this.#overlaps.allowsUpgrade(object, attempt, old)
  }

  isStateInUse(object: string): Promise<boolean> {
    return this.#init.stateUsers.isInUse(object)
  }

  async windDown({ object, attempt }: AttemptId, old: Running | undefined): Promise<boolean> {
    const workers = this.workersOf(object)
    const hasWorkers = workers.isActive
    if (hasWorkers) await workers.stopFor(attempt, old?.process.ended)
    await this.#init.frontPages.beforeUpgrade(object, attempt, old)
    return hasWorkers
  }

  stopWriters(object: string): Promise<void> {
    return this.workersOf(object).stop()
  }

  checkOldState(object: string): Promise<void> {
    return this.#init.stateUsers.checkStopped(object)
  }

  async beforeCommit({ object, attempt, version }: AttemptId, process: ObjectProcess | undefined): Promise<void> {
    if (process !== undefined) await this.#init.frontPages.beforeCommit(object, attempt, { version, process })
    await this.#init.stateUsers.checkUnchanged(object)
  }

  afterComparison(object: string): Promise<void> {
    return this.#init.stateUsers.checkUnchanged(object)
  }

  overlap(
    object: string,
    attempt: OverlappingAttempt,
    versions: Versions,
    serving: () => Running | undefined
  ): Promise<Declined | undefined> {
    return this.#overlaps.prove(object, attempt, versions, serving)
  }

  mayOverlapRestart({ application }: ObjectProcess): boolean {
    return application?.overlap !== undefined
  }

  onInterrupted(object: string, attempt: number): void {
    this.workersOf(object).endWait(attempt)
  }

  onAbandoned(object: string, attempt: number): void {
    this.#overlaps.onAbandoned(object, attempt)
  }

  async beforeStop(object: string, cause: StopCause, old?: Running): Promise<void> {
    const workers = this.workersOf(object)
    switch (cause) {
      case 'restart':
        // A restart copies nothing, so its requests need not wait for the jobs.
        void workers.stop()
        return await this.#init.frontPages.beforeRestart(object, old)
      case 'upgrade':
      case 'return':
        if (workers.isActive) await workers.stop()
        return
      case 'removal':
        await Promise.all([workers.close(), this.#init.stateUsers.endTasks(object, 'its service has been removed')])
        return
      case 'shutdown':
        return await workers.close()
    }
  }

  get stopMs(): number {
    return Math.max(0, ...[...this.#workers.values()].map(({ stopMs }) => stopMs))
  }

  explainStop(object: string): Pick<ForcedStop, 'cameFirst'> {
    return this.#overlaps.takeObstacle(object) ? { cameFirst: true } : {}
  }

  async afterDrain(object: string, cause: StopCause): Promise<void> {
    if (cause === 'return') await this.#init.stateUsers.endTasks(object, 'the data of its service is being given back')
  }

  onShutdown(): Promise<void> {
    // A removal may be waiting for a search, which only the closing of the host ends.
    this.#removalsEnded = this.#overlapped.close()
    return this.#init.stateUsers.close()
  }

  async afterShutdown(): Promise<void> {
    await this.#removalsEnded
  }

  onReplaced(object: string, old: Running, stopped: Promise<unknown>): void {
    this.#overlapped.remove(object, old.attempt, Promise.all([stopped, this.workersOf(object).untilStopped()]))
  }

  beforeCleaning(object: string, current: number): void {
    this.#overlapped.resume(object, current)
  }

  holdsDirectory(object: string, attempt: number): boolean {
    return this.#overlapped.holds(object, attempt)
  }

  afterRemoval(object: string): Promise<void> {
    this.#init.frontPages.onRemoved(object)
    return this.#overlapped.settle(object)
  }
}
