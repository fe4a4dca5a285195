/** Runs the workers of one application on this peer (SPEC Y39). `ApplicationExtension` decides when, and `worker.ts` keeps each one running. */
import type { WorkerKill, WorkerLabels, WorkerReport } from '../../../../../src/overlay/protocol/annex-reports.ts'
import type { CrashingWorkers } from '../../../../../src/overlay/protocol/lifecycle.ts'
import { runsWorker } from '../../../../../src/upgrade/application/application.ts'
import { roundToStep } from '../../../../peer/daemon/reports/own-annex.ts'
import type { HostedCommand } from '../../../../peer/process-protocol/command.ts'
import type { ObjectProcess } from '../../../../peer/process-protocol/host.ts'
import { truncateText } from '../../../../peer/status/problems/published-faults.ts'
import { Worker } from './worker.ts'

/** A committed version, and the attempt whose directory it uses. */
export interface Committed {
  readonly attempt: number
  readonly version: number
  readonly process: Pick<ObjectProcess, 'application'>
}

export interface WorkerLaunch extends Pick<Committed, 'attempt' | 'version'> {
  name: string
  words: readonly string[]
  /** @see CommandPlan */
  staleSince: number | undefined
}

/** How the workers of an object reach the rest of the peer. */
export interface WorkerReports {
  /** Returns the workers of the current version that kept crashing when the peer stopped. */
  findCrashing(): CrashingWorkers | undefined
  /** @see CurrentObject */
  isSettled(): boolean
  isRollingOut(): boolean
  changed(version: number, workers: WorkerReport[], crashing: CrashingWorkers | undefined): void
  /** Reports the labels that the workers of the serving version need. */
  declared(labels: WorkerLabels): void
  killed(kill: Omit<WorkerKill, 'at'>): void
}

export interface WorkersInit {
  labels: Readonly<Record<string, string>>
  launch(launch: WorkerLaunch): Promise<HostedCommand>
  reports: WorkerReports | undefined
}

/** The workers that belong to one attempt. Its version changes if it keeps its processes for a rollback (SPEC L27). */
interface Installed {
  committed: Committed
  /** When the web process began to serve, in Unix milliseconds. Its start has removed all older pid files, and written its own. */
  servingSince: number
  readonly stopMs: number
  /** All workers of the version. Those whose label this host lacks are not started. */
  readonly workers: Worker[]
}

/**
 * The workers are independent of the web process, so neither one exits because the other does. No worker starts before all workers
 * that were stopped earlier have exited.
 */
export class Workers {
  /** The number of processes that have been launched. */
  launches = 0
  readonly #init: WorkersInit
  #installed: Installed | undefined
  #stopped: Promise<void> = Promise.resolve()
  /** The workers that have been told to stop, and may still have a process. */
  readonly #stopping = new Set<Installed>()
  #wait: { attempt: number; end(): void } | undefined
  #labels: WorkersInit['labels']
  /** Whether the workers are meant to run, which is from `start` until `stop`. */
  #isStarted = false
  #isClosed = false

  constructor(init: WorkersInit) {
    this.#init = init
    this.#labels = init.labels
  }

  get isActive(): boolean {
    return this.#active.length > 0
  }

  /** How long the workers may take to stop, in milliseconds. */
  get stopMs(): number {
    return Math.max(0, ...this.#active.map(({ stopMs }) => stopMs))
  }

  get #active(): Installed[] {
    const all = new Set([...this.#stopping, this.#installed].filter((one) => one !== undefined))
    return [...all].filter(({ workers }) => workers.some(({ state }) => state !== 'stopped'))
  }

  async pids(): Promise<number[]> {
    const workers = this.#active.flatMap((one) => one.workers)
    return (await Promise.all(workers.map(({ process }) => process?.pids() ?? []))).flat()
  }

  /**
   * Starts the workers of the serving version, unless they are running. The workers of any other attempt are stopped first.
   * @param committed undefined if no version serves
   */
  start(committed: Committed | undefined): void {
    if (this.#isClosed || committed === undefined) return
    if (this.#installed?.committed.attempt !== committed.attempt) {
      void this.stop()
      this.#installed = this.#install(committed)
    }
    if (this.#installed.committed !== committed) Object.assign(this.#installed, { committed, servingSince: Date.now() })
    this.#isStarted = true
    for (const worker of this.#listPlaced(this.#installed)) worker.start(this.#stopped)
    this.#init.reports?.declared(listLabels(committed))
    this.#report()
  }

  /** Stops the workers that have lost their label, and then starts those that have got theirs. All others keep running. */
  setLabels(labels: WorkersInit['labels']): void {
    this.#labels = labels
    const installed = this.#installed
    if (installed !== undefined && this.#isStarted) {
      const placed = this.#listPlaced(installed)
      const others = installed.workers.filter((one) => !placed.includes(one))
      this.#stopped = Promise.all([this.#stopped, this.#stopEach(installed, others)]).then(() => undefined)
      for (const worker of placed) worker.start(this.#stopped)
    }
    this.#report()
  }

  #listPlaced({ workers, committed }: Installed): Worker[] {
    return workers.filter(({ name }) => runsWorker(this.#labels, committed.process.application!.workers![name]!))
  }

  #install(committed: Committed): Installed {
    const { launch, reports } = this.#init
    const { workers = {}, stopMs = 0 } = committed.process.application ?? {}
    const installed: Installed = { committed, servingSince: Date.now(), stopMs, workers: [] }
    const crashing = reports?.findCrashing()
    for (const [name, definition] of Object.entries(workers)) {
      const worker = new Worker({
        name,
        stopMs,
        stopSignal: definition.stopSignal,
        earlierFault: crashing?.names.includes(name) === true ? 'it kept crashing before its peer started' : undefined,
        launch: (lastStart) => {
          const staleSince = lastStart && Math.max(lastStart, installed.servingSince)
          const { attempt, version } = installed.committed
          return launch({ attempt, version, name, words: definition.command, staleSince }).finally(() => {
            this.launches += 1
          })
        },
        recoveryMs: crashing?.recoveryMs,
        isRollingOut: () => reports?.isRollingOut() === true,
        isSettled: () => reports?.isSettled() === true,
        changed: () => this.#report()
      })
      installed.workers.push(worker)
    }
    return installed
  }

  /** Sends each worker its stop signal, and kills those that outlast their time. Resolves when no worker has a process. */
  stop(): Promise<void> {
    const installed = this.#installed
    this.#isStarted = false
    if (installed === undefined || installed.workers.length === 0) return this.#stopped
    this.#stopping.add(installed)
    this.#stopped = Promise.all([this.#stopped, this.#stopEach(installed, installed.workers)]).then(() => {
      this.#stopping.delete(installed)
      this.#report()
    })
    return this.#stopped
  }

  /**
   * Stops the workers for an upgrade. The wait ends early if that attempt is abandoned or the web process exits, because requests
   * then wait for a command that is queued behind the caller's.
   */
  async stopFor(attempt: number, webEnded: Promise<unknown> | undefined): Promise<void> {
    const early = Promise.withResolvers<unknown>()
    this.#wait = { attempt, end: () => early.resolve(undefined) }
    void webEnded?.then(early.resolve)
    await Promise.race([this.stop(), early.promise])
  }

  onRepaired(): void {
    for (const worker of this.#installed?.workers ?? []) worker.onRepaired()
  }

  endWait(abandoned: number): void {
    if (this.#wait?.attempt === abandoned) this.#wait.end()
  }

  async #stopEach({ committed, stopMs }: Installed, workers: readonly Worker[]): Promise<void> {
    const stops = workers.map(async (worker) => {
      const { isKilled } = await worker.stop()
      this.#report()
      return isKilled ? [worker.name] : []
    })
    const names = (await Promise.all(stops)).flat()
    if (names.length > 0) this.#init.reports?.killed({ version: committed.version, names, killedAfterMs: stopMs })
  }

  /** Resolves when the workers that have been told to stop so far have exited. */
  untilStopped(): Promise<void> {
    return this.#stopped
  }

  /** Stops the workers for good, because the peer shuts down or the service has been removed. */
  close(): Promise<void> {
    this.#isClosed = true
    return this.stop()
  }

  #report(): void {
    if (this.#installed === undefined) return
    const { version } = this.#installed.committed
    const placed = this.#listPlaced(this.#installed)
    const workers = this.#installed.workers.filter((one) => placed.includes(one) || one.state !== 'stopped')
    const hasEarlier = this.#active.some((one) => one !== this.#installed)
    const reports = workers.map(({ name, state, restarts, fault, exitsAtOnce, wasSteady }) => ({
      name,
      state,
      ...(hasEarlier && state === 'starting' && { awaitsEarlier: true as const }),
      version,
      ...(restarts > 0 && { restarts: roundToStep(restarts) }),
      ...(exitsAtOnce && { exitsAtOnce }),
      ...(fault !== undefined && wasSteady && { wasSteady }),
      ...(fault !== undefined && { fault: truncateText(fault) })
    }))
    this.#init.reports?.changed(version, reports, describeCrashing(placed))
  }
}

function listLabels({ version, process }: Committed): WorkerLabels {
  const workers = Object.entries(process.application?.workers ?? {})
  const labelled = workers.flatMap(([name, { label }]) => (label === undefined ? [] : [[name, label] as const]))
  return { version, labels: Object.fromEntries(labelled) }
}

function describeCrashing(workers: readonly Worker[]): CrashingWorkers | undefined {
  const crashing = workers.filter(({ fault }) => fault !== undefined).sort((a, b) => b.exits - a.exits)
  const [worst] = crashing
  if (worst === undefined) return undefined
  const recoveryMs = Math.max(...crashing.map(({ slow }) => slow.recoveryMs ?? 0))
  return {
    ...(recoveryMs > 0 && { recoveryMs }),
    names: crashing.map(({ name }) => name).sort(),
    crashes: roundToStep(worst.exits),
    reason: truncateText(`the worker ${worst.name}: ${worst.fault}`)
  }
}
