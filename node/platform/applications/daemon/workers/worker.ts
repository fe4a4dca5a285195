/** Keeps one worker of an application running, and decides whether it keeps crashing (SPEC Y39). */
import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../../../../../src/error-codes.ts'
import type { WorkerReport } from '../../../../../src/overlay/protocol/annex-reports.ts'
import {
  extendLongestRun,
  findRecoveryMs,
  SlowCrashes
} from '../../../../../src/overlay/rollout/objects/restart-backoff.ts'
import { shortened } from '../../../../../src/waiting-times.ts'
import { isTransient } from '../../../../peer/daemon/objects/upgrade-attempt.ts'
import type { CommandExit, HostedCommand } from '../../../../peer/process-protocol/command.ts'

/** The delay before a restart doubles between these limits. */
const FIRST_DELAY_MS = 500
const LONGEST_DELAY_MS = 30_000
/** A launch that the host refuses, for example for lack of a volume, costs little. */
const LONGEST_REFUSAL_DELAY_MS = 5_000
/**
 * A worker may exit with 0 on purpose, for example after a number of jobs. An exit before this time is early. The worker may have had
 * a few fast jobs, or it may have loaded its framework and be unable to wait for any.
 */
const EARLY_MS = 5_000
/** After this many early exits in a row, a worker is slowed down. One that has run for longer before probably has a backlog. */
const MANY_EARLY_EXITS = 10
const MANY_LATER_EARLY_EXITS = 100
/** Jobs may be waiting, so the delay has a low limit, and it grows only after runs that are too short for much work. */
const LONGEST_EARLY_DELAY_MS = 5_000
const INSTANT_MS = 1_000
/** Most faults of a new version show within this time, so `deploy` waits for it. */
const STARTING_MS = 10_000
/** After a run of this length, the earlier exits are forgotten. */
const STEADY_MS = 60_000
/** A worker keeps crashing after this many exits in a row. Kills by other programs and faults of the host say less about the code. */
const MANY_CRASHES = 2
const MANY_EXITS = 5

/** @param exits the number of exits in a row */
export const findRestartDelay = (exits: number): number => Math.min(LONGEST_DELAY_MS, FIRST_DELAY_MS * 2 ** (exits - 1))

export interface WorkerInit {
  name: string
  /** The time between the stop signal and SIGKILL, in milliseconds. */
  stopMs: number
  stopSignal: NodeJS.Signals | undefined
  /** Why the worker kept crashing when its peer stopped, if it did. */
  earlierFault: string | undefined
  /** How long it then had to run to count as recovered, if a minute was not enough. */
  recoveryMs?: number | undefined
  /** @param lastStart the Unix time in milliseconds at which the previous process was launched, if there was one */
  launch(lastStart: number | undefined): Promise<HostedCommand>
  /** Whether a run of less than a minute can show that the worker has recovered. */
  isSettled(): boolean
  /** Whether its version is still rolling out, so that rare crashes count too. */
  isRollingOut(): boolean
  changed(): void
}

interface Run {
  readonly stopping: AbortController
  /** Resolves when the run has no process and will start none. */
  readonly stopped: Promise<{ isKilled: boolean }>
}

/** A worker has at most one process at a time. Its count of crashes survives a planned stop, so a `restart` cannot hide a fault. */
export class Worker {
  readonly name: string
  /** The process that is running, if any. */
  process: HostedCommand | undefined
  /** The number of exits that no stop has caused, and of those in a row whose code was not 0. */
  restarts = 0
  exits = 0
  /** Whether a process has run steadily since the last planned start. */
  wasSteady = false
  readonly slow = new SlowCrashes()
  readonly #init: WorkerInit
  #run: Run | undefined
  #crashes = 0
  /** How many of the `exits` are launches that the host has refused. The next process proves that their cause is gone. */
  #refusals = 0
  #longestRunMs = 0
  /** The total time of the runs that have ended with 0, since the last other exit or planned start. */
  #cleanMs = 0
  #earlyExits = 0
  /** Whether any process has run for longer than `EARLY_MS` since the last planned start, which may have changed the secrets. */
  #hasLasted = false
  #lastReason = ''
  #lastStart: number | undefined
  /** What has happened since the last planned start, which may have cured or caused a fault. */
  #hasStayedUp = false
  #hasExited = false
  /** Whether a process is being launched or has not exited, and whether it has been told to stop. */
  #isAlive = false
  #isStopping = false

  constructor(init: WorkerInit) {
    this.name = init.name
    this.#init = init
    if (init.earlierFault === undefined) return
    this.#lastReason = init.earlierFault
    this.slow.recoveryMs = init.recoveryMs
    this.#crashes = MANY_CRASHES
    this.exits = MANY_CRASHES
    // How long the earlier processes ran is not stored.
    this.#longestRunMs = STEADY_MS
  }

  /** The reason for the last exit, if the worker keeps crashing. */
  get fault(): string | undefined {
    return this.#crashes >= MANY_CRASHES || this.exits >= MANY_EXITS ? this.#lastReason : undefined
  }

  /** Whether the worker keeps exiting with 0 right after its start. */
  get exitsAtOnce(): boolean {
    return this.#earlyExits >= this.#earlyExitLimit
  }

  get #earlyExitLimit(): number {
    return this.#hasLasted ? MANY_LATER_EARLY_EXITS : MANY_EARLY_EXITS
  }

  get state(): WorkerReport['state'] {
    if (this.#isStopping) return 'stopping'
    if (this.#run === undefined) return this.#isAlive ? 'stopping' : 'stopped'
    if (this.fault !== undefined && this.#hasExited) return 'crashing'
    if (!this.#hasStayedUp) return 'starting'
    return this.process === undefined && this.exits > 0 ? 'restarting' : 'running'
  }

  /** Does nothing if the worker has been started. @param after resolves when all earlier processes have exited */
  start(after: Promise<unknown>): void {
    if (this.#run !== undefined) return
    this.#hasStayedUp = false
    this.#hasExited = false
    this.#cleanMs = 0
    this.#earlyExits = 0
    this.#hasLasted = false
    this.wasSteady = false
    const stopping = new AbortController()
    this.#run = { stopping, stopped: after.then(() => this.#supervise(stopping.signal)) }
  }

  async stop(): Promise<{ isKilled: boolean }> {
    const run = this.#run
    this.#run = undefined
    run?.stopping.abort()
    return (await run?.stopped) ?? { isKilled: false }
  }

  async #supervise(signal: AbortSignal): Promise<{ isKilled: boolean }> {
    while (!signal.aborted) {
      this.#isAlive = true
      const ending = await this.#runOnce(signal)
      this.#isAlive = false
      if ('isKilled' in ending) return ending
      if (signal.aborted) break
      await this.#pause(this.#countExit(ending), signal)
    }
    return { isKilled: false }
  }

  async #runOnce(signal: AbortSignal): Promise<Ending | { isKilled: boolean }> {
    const lastStart = this.#lastStart
    this.#lastStart = Date.now()
    try {
      this.process = await this.#init.launch(lastStart)
    } catch (error) {
      if (isTransient(error)) this.#refusals += 1
      return { code: null, reason: errorMessage(error), isInterrupted: isTransient(error), ranMs: 0 }
    }
    this.exits = Math.max(this.#crashes, this.exits - this.#refusals)
    this.#refusals = 0
    const began = performance.now()
    const timers = [
      setTimeout(() => this.#onStayedUp(), shortened(STARTING_MS)),
      setTimeout(() => this.#onOutlastedCrashes(), findRecoveryMs(this.#longestRunMs)),
      setTimeout(() => this.#onSteady(), this.slow.recoveryMs ?? shortened(STEADY_MS))
    ]
    this.#init.changed()
    const exit = await unlessAborted(this.process.ended, signal)
    for (const timer of timers) clearTimeout(timer)
    const ranMs = exit?.ranMs ?? performance.now() - began
    const ending = exit ? { ...exit, ranMs } : await this.#stopProcess(this.process)
    this.process = undefined
    return ending
  }

  async #stopProcess(process: HostedCommand): Promise<{ isKilled: boolean }> {
    this.#isStopping = true
    this.#init.changed()
    const stopped = await process.stop(this.#init.stopMs, this.#init.stopSignal)
    this.#isStopping = false
    return stopped
  }

  /** Called when the cause of the earlier exits has been repaired. A worker without a process has to stay up again. */
  onRepaired(): void {
    this.slow.recoveryMs = undefined
    this.#crashes = 0
    this.exits = 0
    this.#hasStayedUp &&= this.process !== undefined
    this.#init.changed()
  }

  #onLasted(): void {
    this.#earlyExits = 0
    this.#hasLasted = true
  }

  #onStayedUp(): void {
    this.#onLasted()
    this.#hasStayedUp = true
    this.#init.changed()
  }

  #onOutlastedCrashes(): void {
    if (this.fault === undefined || !this.#init.isSettled()) return
    this.#forgetExits()
    this.#init.changed()
  }

  #onSteady(): void {
    this.wasSteady = true
    this.#forgetExits()
    this.#init.changed()
  }

  #forgetExits(): void {
    this.slow.recoveryMs = undefined
    this.#crashes = 0
    this.exits = 0
    this.#hasStayedUp = true
  }

  /** Returns the delay before the restart. */
  #countExit({ code, reason, isInterrupted, ranMs }: Ending): number {
    this.restarts += 1
    if (code === 0) return this.#countCleanExit(ranMs)
    this.#cleanMs = 0
    this.#earlyExits = 0
    this.#lastReason = reason
    this.#hasExited = true
    this.exits += 1
    if (!isInterrupted) this.#crashes += 1
    if (!isInterrupted && this.#init.isRollingOut()) this.slow.add(ranMs, performance.now())
    const delayMs = findRestartDelay(this.exits)
    if (this.slow.recoveryMs !== undefined) this.#crashes = Math.max(MANY_CRASHES, this.#crashes)
    this.exits = Math.max(this.#crashes, this.exits)
    this.#longestRunMs = extendLongestRun(this.#longestRunMs, ranMs)
    return shortened(this.#refusals > 0 ? Math.min(LONGEST_REFUSAL_DELAY_MS, delayMs) : delayMs)
  }

  #countCleanExit(ranMs: number): number {
    this.#cleanMs += ranMs
    if (ranMs < shortened(EARLY_MS)) this.#earlyExits += 1
    else this.#onLasted()
    // A worker that has only ever exited early is still starting, so that `deploy` waits for the report.
    const isProven = this.#hasLasted && this.#cleanMs >= shortened(EARLY_MS)
    if (isProven || this.exitsAtOnce) this.#forgetExits()
    if (!this.exitsAtOnce) return 0
    if (ranMs >= shortened(INSTANT_MS)) return shortened(FIRST_DELAY_MS)
    return shortened(Math.min(LONGEST_EARLY_DELAY_MS, findRestartDelay(this.#earlyExits - this.#earlyExitLimit + 1)))
  }

  async #pause(ms: number, signal: AbortSignal): Promise<void> {
    if (ms === 0) return
    this.#init.changed()
    // The promise rejects only if the worker is stopped, which the caller checks.
    await Promise.allSettled([delay(ms, undefined, { signal })])
  }
}

type Ending = Omit<CommandExit, 'signal'> & { ranMs: number }

/** Resolves with undefined once the signal is aborted. It leaves no listener behind, because one signal outlives many processes. */
async function unlessAborted<Value>(promise: Promise<Value>, signal: AbortSignal): Promise<Value | undefined> {
  const aborted = Promise.withResolvers<undefined>()
  const onAbort = (): void => aborted.resolve(undefined)
  if (signal.aborted) onAbort()
  signal.addEventListener('abort', onAbort)
  try {
    return await Promise.race([promise, aborted.promise])
  } finally {
    signal.removeEventListener('abort', onAbort)
  }
}
