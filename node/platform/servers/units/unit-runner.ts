/**
 * Runs one version of a server through its own systemd unit (SPEC X34, X35). systemd and administrators also start and stop that
 * unit, so the runner acts on what it observes. It keeps these invariants:
 *
 * - The runner starts the unit, or installs anything, only if its record says that the peer has stopped the unit. The one exception
 *   is a first installation on a unit that is down.
 * - Nothing is installed before the commit, because the scripts of a package start the unit.
 * - Ending the runner leaves the unit as it is.
 */

import { setTimeout as delay } from 'node:timers/promises'
import { z } from 'zod'
import { advise, formatRemedy, option, step, system, upstart } from '../../../../src/remedy.ts'
import type { HookName } from '../../../../src/upgrade/server-recipe.ts'
import { EXIT_CAUSES, hasRun } from '../../../base/os/exit.ts'
import { NotStarted } from '../../../base/os/not-started.ts'
import { within } from '../../../peer/process-protocol/deadlines.ts'
import type { OnExited, RunnerLifetime, ServerRunner } from '../daemon/server-runner.ts'
import type { ServerContents } from '../daemon/version-change.ts'
import type { HookExit, HookFacts, HookResult } from '../sandbox/hook.ts'
import { factsOf, type ServerFacts } from '../sandbox/server-facts.ts'
import type { StagedFiles } from '../sandbox/server-files.ts'
import { AgentLost, HostBusy } from './agent-connection.ts'
import type { ManagedUnit } from './managed-unit.ts'
import { readRecord, type UnitRecord, writeRecord } from './unit-record.ts'
import {
  describeDown,
  describeKill,
  hasStarted,
  hasSurvivors,
  isAtRest,
  isEmpty,
  isRunning,
  isStopped,
  isStopping,
  type UnitState,
  unitStateSchema
} from './unit-state.ts'
import { provideDirectory, type UnitVersion } from './unit-version.ts'

export interface WatchTimes {
  /** How often the runner looks whether the main process still exists, which needs no agent. */
  pollMs: number
  /** How often it asks the agent about a unit that is active, and about a unit that is not. */
  activeMs: number
  inactiveMs: number
  /** How often it compares the host with the version. */
  compareMs: number
  /** How often it tries again to download the running packages, if that has failed. */
  keepMs: number
}

const WATCH_TIMES: WatchTimes = { pollMs: 250, activeMs: 5_000, inactiveMs: 1_000, compareMs: 30_000, keepMs: 600_000 }
/** Extra time for the hook runner to start and respond, on top of the hook's own time limit, in milliseconds. */
const MARGIN_MS = 30_000
/** How many times the runner looks whether the processes that a stop has left behind are gone. */
const SURVIVOR_LOOKS = 20
const NO_FILES: StagedFiles = { unpacked: null, kept: [], removed: [] }

const differencesSchema = z.array(z.string())
const exitSchema = z.object({ code: z.int().nullable(), cause: z.enum(EXIT_CAUSES), text: z.string().max(10_000) })

class Lifetime implements RunnerLifetime {
  interrupted = false
  readonly lackedSpace = false
  isOver = false
  readonly #end = Promise.withResolvers<string>()
  readonly ended = this.#end.promise

  pids(): Promise<number[]> {
    return Promise.resolve([])
  }

  /** `isOfHost` is ignored. A failed installation keeps the server down, so it has to count like a crash, and halt the roll-out. */
  kill(reason: string): Promise<void> {
    return this.halt(reason)
  }

  halt(reason: string): Promise<void> {
    this.isOver = true
    this.#end.resolve(reason)
    return Promise.resolve()
  }
}

export class UnitRunner implements ServerRunner {
  readonly hosted = new Lifetime()
  facts: ServerFacts
  hasNoProcess = false
  readonly #unit: ManagedUnit
  #version: UnitVersion
  readonly #exited: OnExited
  readonly #times: WatchTimes
  #directory: Promise<string> | undefined
  #launched: Promise<unknown> | undefined
  /** The last state that was observed after the launch, and since when that run of the unit has been known. */
  #seen: { state: UnitState; since: number; wasAlive: boolean } | undefined
  #observing: Promise<UnitState> | undefined
  #isWatching = false
  #hasExited = false

  constructor(unit: ManagedUnit, version: UnitVersion, exited: OnExited = () => undefined, times = WATCH_TIMES) {
    this.#unit = unit
    this.#version = version
    this.#exited = exited
    this.#times = times
    this.facts = factsOf(version.recipe, 0)
  }

  async stage(): Promise<StagedFiles> {
    const unit = this.#unit
    const { installation, attemptDirectory } = this.#version
    const record = await readRecord(attemptDirectory)
    const state = await unit.inspect()
    if (state.LoadState !== 'loaded')
      throw new NotStarted(describeDown(unit.name, state), { fix: 'install or unmask the unit' })
    if (record?.isStoppedByPeer === false && this.#mustStayStopped(state)) throw this.#leftStopped(state)
    if (record === undefined && (!isAtRest(state) || hasSurvivors(state))) await this.#checkFirstInstallation()
    await this.#provideDirectory()
    // The running version is fetched first, because fetching the new one may update apt's lists, which then lack the old one.
    if (record !== undefined) await this.#keep(record.packages)
    await unit.request('prepare', installation).catch((error: Error) => {
      if (error instanceof AgentLost || error instanceof HostBusy || !(error instanceof NotStarted)) throw error
      const abort = step('withdraw the version', upstart`abort ${this.#version.version}`)
      const hint = formatRemedy([option('abort', 'if the recipe is wrong', abort)])
      const fix = error.fix === undefined ? hint : `${error.fix}; ${hint}`
      throw new NotStarted(error.problem, { fix, cause: error })
    })
    if (record !== undefined) await this.#prepareRollback(record)
    await unit.openHooks()
    return NO_FILES
  }

  /** A rollback or a correction is the operator's own order, so it yields only to a stop that is known to be deliberate. */
  #mustStayStopped(state: UnitState): boolean {
    if (state.isCauseUnknown === true && this.#version.isReplacing === true) return false
    return isStopped(state) || isStopping(state)
  }

  #leftStopped(state: UnitState): NotStarted {
    const { name } = this.#unit
    const problem = isStopping(state) ? `${name} is stopping, and the peer did not stop it` : describeDown(name, state)
    return new NotStarted(problem, { fix: formatRemedy(advise('repair', 'start it', system`systemctl start ${name}`)) })
  }

  /** All members install their first version at once and without a permit, so that installation must not stop a server. */
  async #checkFirstInstallation(): Promise<void> {
    const differences = await this.#compare()
    if (differences.length === 0) return
    throw new NotStarted(
      `${differences.join(', and ')}, but the first version on a host never stops a running server`,
      { fix: `install that version yourself, or stop ${this.#unit.name} so that the peer installs it` }
    )
  }

  /** Downloads as many of the packages as possible for a later rollback. Returns the first failure. */
  async #keep(packages: Record<string, string>): Promise<Error | undefined> {
    let failure: Error | undefined
    for (const [name, version] of Object.entries(packages))
      await this.#unit.request('keep', { packages: { [name]: version } }).catch((error: Error) => {
        failure ??= error
      })
    return failure
  }

  /** Downloads the running packages, so that the operator learns of a missing rollback before the next upgrade is injected. */
  async #keepRunning(): Promise<void> {
    for (; this.#isActive; await delay(this.#times.keepMs, undefined, { ref: false })) {
      const failure = await this.#keep(this.#version.installation.packages)
      if (this.#isActive && !(failure instanceof AgentLost)) this.#unit.troubles.unkept = failure?.message
      if (failure === undefined) return
    }
  }

  async #prepareRollback({ packages }: UnitRecord): Promise<void> {
    const unit = this.#unit
    const { installation, version, isRollback } = this.#version
    try {
      if (isRollback !== true) await unit.request('prepare-rollback', { packages, after: installation.packages })
      unit.troubles.noRollback = undefined
    } catch (error) {
      if (error instanceof AgentLost) throw error
      unit.troubles.noRollback = { version, reason: (error as Error).message, at: Date.now() }
    }
  }

  /** Before the commit, `stage` has verified everything. A restart needs only the unit. */
  async verify(): Promise<void> {
    const state = await this.#unit.inspect()
    if (state.LoadState !== 'loaded') throw new Error(describeDown(this.#unit.name, state))
  }

  /** After a crash or a reboot, the upgrade resumes without a stop, although the previous version may be running again. */
  async prepareCommit(): Promise<string | undefined> {
    const unit = this.#unit
    const { attemptDirectory } = this.#version
    const killed = unit.stopped === undefined ? await this.#stop() : undefined
    const before = unit.beforeStop
    if (before === undefined || !this.#mustStayStopped(before)) {
      // The lock was free before the stop. Until the commit, the previous version can still serve while the upgrade waits.
      if (unit.stopped?.arePackagesLocked === true && killed === undefined)
        await unit.request('prepare', this.#version.installation)
      return killed
    }
    // An administrator has stopped the unit since the version was staged, so the previous version must not start it either.
    writeRecord(attemptDirectory, { ...(await readRecord(attemptDirectory))!, isStoppedByPeer: false })
    unit.stopped = undefined
    unit.beforeStop = undefined
    throw this.#leftStopped(before)
  }

  get runId(): string | undefined {
    return this.#seen?.state.InvocationID
  }

  watchAfterExit(report: (hasNoProcess: boolean) => void): void {
    void this.#unit.watchAfterExit(report, this.#times.inactiveMs)
  }

  launch(): Promise<undefined> {
    this.#unit.endExitWatch()
    const launched = this.#launch().then(() => undefined)
    this.#launched = launched
    return launched
  }

  async #launch(): Promise<void> {
    const unit = this.#unit
    const { installation, version, attemptDirectory } = this.#version
    const installed = { version, packages: installation.packages, isStoppedByPeer: false }
    if (performance.now() < unit.restartDueUntil) await this.#stopAgain()
    const record = (await readRecord(attemptDirectory)) ?? (await this.#takeOver(installed))
    await this.#provideDirectory()
    if (record.isStoppedByPeer) {
      if (record.version !== version) await this.#install()
      // A unit that has failed too often refuses to start.
      if (unit.stopped?.Result !== 'success' && (await unit.inspect()).Result !== 'success')
        await unit.request('reset-failed', {})
      await unit.request('start', {})
      unit.onStarted()
      writeRecord(attemptDirectory, installed)
    } else if (record.version < version && (await this.#compare()).length === 0) {
      // The peer has exited between the commit of a version that keeps the process and `switchTo`.
      writeRecord(attemptDirectory, installed)
    }
    this.#isWatching = true
    void this.#watch()
    void this.#keepRunning()
  }

  readContents(): Promise<ServerContents> {
    return Promise.resolve(this.#version)
  }

  async findsServer(): Promise<boolean> {
    return hasStarted(await this.#unit.inspect())
  }

  async findRestartReasons(next: UnitRunner): Promise<string[]> {
    return await this.#unit.findRestartReasons(next.#version.installation)
  }

  async switchTo(next: UnitRunner): Promise<void> {
    const { installation, version, attemptDirectory } = next.#version
    await next.#provideDirectory()
    // A stop that has begun in the meantime owns the record.
    if (!this.#isActive) return
    writeRecord(attemptDirectory, { version, packages: installation.packages, isStoppedByPeer: false })
    this.#version = next.#version
    this.#directory = next.#directory
    this.facts = next.facts
    this.#unit.troubles.drift = undefined
    // After a failed download, the loop is still running.
    if (this.#unit.troubles.unkept === undefined) void this.#keepRunning()
  }

  /** Writes the first record. A unit that is down gets the version installed, and any other unit is left as it is. */
  async #takeOver(installed: UnitRecord): Promise<UnitRecord> {
    const state = await this.#unit.inspect()
    const isDue = isAtRest(state) && !hasSurvivors(state) && (await this.#compare()).length > 0
    const record = isDue ? { version: 0, packages: {}, isStoppedByPeer: true } : installed
    writeRecord(this.#version.attemptDirectory, record)
    return record
  }

  async #install(): Promise<void> {
    const unit = this.#unit
    // After a reboot, systemd may have started either version, or a mixture of both.
    if (unit.stopped === undefined && (await this.#compare()).length > 0) await this.#stopAgain()
    const late = () => new Error(`its installation has not finished within ${this.#version.recipe.start.within}`)
    const installing = within(unit.request('install', this.#version.installation), this.facts.startMs, late)
    const mayBeOutdated = await installing.catch((error: unknown) => {
      // A package's scripts may have started the unit before the failure.
      unit.stopped = undefined
      throw error
    })
    // A socket, a timer or another unit may have started the previous version in the meantime.
    if (mayBeOutdated === true && isRunning(await unit.inspect())) await this.#stopAgain()
  }

  /** Stops the unit after the commit, when a kill can only be logged. */
  async #stopAgain(): Promise<void> {
    const killed = await this.#stop()
    if (killed !== undefined) this.#unit.log(killed, {})
  }

  async #compare(): Promise<string[]> {
    return differencesSchema.parse(await this.#unit.request('compare', this.#version.installation))
  }

  #provideDirectory(): Promise<string> {
    this.#directory ??= provideDirectory(this.#unit, this.#version).catch((error: unknown) => {
      this.#directory = undefined
      throw error
    })
    return this.#directory
  }

  /** Reports the first exit, and compares the host with the version, until the runner ends or stops the unit. */
  async #watch(): Promise<void> {
    const unit = this.#unit
    const { pollMs, activeMs, inactiveMs, compareMs } = this.#times
    let inspectAt = 0
    let compareAt = 0
    for (;;) {
      await delay(pollMs, undefined, { ref: false })
      if (!this.#isActive) return
      const now = performance.now()
      try {
        if (now >= inspectAt || this.#hasLostProcess) {
          inspectAt = now + inactiveMs
          if ((await this.#observe()).ActiveState === 'active') inspectAt = now + activeMs
        }
        if (now < compareAt || !this.#isActive) continue
        compareAt = now + compareMs
        const drift = (await this.#compare()).join(', and ')
        if (this.#isActive) unit.troubles.drift = drift || undefined
      } catch {
        // Without the agent, the `ready` hook cannot run either, and that failure says why.
        await delay(activeMs, undefined, { ref: false })
      }
    }
  }

  get #isActive(): boolean {
    return this.#isWatching && !this.hosted.isOver && !this.#unit.isClosed
  }

  get #hasLostProcess(): boolean {
    const pid = this.#seen?.state.MainPID ?? 0
    return pid !== 0 && !processExists(pid)
  }

  /** Concurrent callers share one request, because states that arrived out of order would look like restarts. */
  #observe(): Promise<UnitState> {
    this.#observing ??= this.#inspect().finally(() => {
      this.#observing = undefined
    })
    return this.#observing
  }

  async #inspect(): Promise<UnitState> {
    const state = await this.#unit.inspect()
    if (!this.#isActive) return state
    const isSameRun = this.#seen?.state.InvocationID === state.InvocationID
    this.#seen = isSameRun ? { ...this.#seen!, state } : { state, since: performance.now(), wasAlive: false }
    this.#unit.troubles.isStopped = isStopped(state) && state.isCauseUnknown !== true
    const exit = this.#unit.observe(state)
    if (exit === undefined) return state
    this.#isWatching = false
    this.#hasExited = true
    this.#exited(exit.reason, exit.isCommanded)
    return state
  }

  /** Returns the last state if it shows a started unit with a main process that still exists, and asks the agent otherwise. */
  async #currentState(): Promise<UnitState> {
    const state = this.#seen?.state
    return state !== undefined && hasStarted(state) && state.MainPID !== 0 && !this.#hasLostProcess
      ? state
      : await this.#observe()
  }

  async findPid(): Promise<number | undefined> {
    return (await this.#currentState()).MainPID || undefined
  }

  async run(name: HookName, _running?: unknown, facts?: HookFacts): Promise<HookExit & HookResult> {
    try {
      if (this.#launched === undefined || (name !== 'ready' && name !== 'alive'))
        return await this.#runHook(name, facts)
      return name === 'ready' ? await this.#probeReady() : await this.#probeAlive()
    } catch (error) {
      const text = `the "${name}" hook could not be run: ${(error as Error).message}`
      // A lost connection is opened again for the next probe, so one loss is no fault yet.
      return { code: null, cause: 'no-resources', hasRun: name === 'ready' && error instanceof AgentLost, text }
    }
  }

  /** Another program may respond on the server's port, so a unit that is not running is never ready. */
  async #probeReady(): Promise<HookExit & HookResult> {
    const wasEmpty = this.hasNoProcess
    this.hasNoProcess = false
    const latest = await this.#currentState()
    this.hasNoProcess = isEmpty(latest)
    const { name } = this.#unit
    const unready = (text: string) => ({ code: null, cause: 'own', hasRun: !isAtRest(latest), text }) as const
    if (!isRunning(latest)) return unready(describeDown(name, latest))
    if (!hasStarted(latest)) return unready(`systemd reports ${name} as ${latest.ActiveState}`)
    // The hook may hang, and the member must not count as stopped in the meantime.
    if (wasEmpty) return unready(`${name} has just started`)
    const result = await this.#runHook('ready')
    if (result.code === 0 && latest.SubState === 'running') this.#unit.trackedRun = latest.InvocationID
    return result
  }

  /** A unit that is down or stopping has nothing to restart, and each run of the unit gets the recipe's time to start. */
  async #probeAlive(): Promise<HookExit & HookResult> {
    const spared = { code: 0, cause: 'own', hasRun: true, text: '', isSkipped: true } as const
    const state = await this.#observe()
    if (!isRunning(state) || isStopping(state)) return spared
    const result = await this.#runHook('alive')
    const seen = this.#seen
    if (seen === undefined) return spared
    seen.wasAlive ||= result.code === 0
    return seen.wasAlive || !result.hasRun || performance.now() >= seen.since + this.facts.startMs ? result : spared
  }

  async #runHook(name: HookName, facts: HookFacts = {}): Promise<HookExit & HookResult> {
    const { recipe, peer, group, version } = this.#version
    const timeoutMs = this.facts.hookMs[name]
    const request = this.#unit.runHook({
      ...{ name, command: recipe[name]!, cwd: await this.#provideDirectory(), timeoutMs },
      ...{ variables: recipe.variables ?? {}, environment: recipe.environment },
      identity: { UPSTART_PEER: peer, UPSTART_GROUP: group ?? '', UPSTART_VERSION: String(version), ...facts }
    })
    const late = () => new Error('the process that runs it is not responding')
    const exit = exitSchema.parse(await within(request, timeoutMs + MARGIN_MS, late))
    return { ...exit, hasRun: hasRun(exit.cause) }
  }

  async reload(): Promise<void> {
    await this.#unit.request('reload', {})
  }

  async stop(): Promise<string | undefined> {
    // After an exit, the rest is up to systemd.
    if (this.#hasExited) return undefined
    // An installation in progress is completed first.
    await Promise.allSettled([this.#launched])
    this.#isWatching = false
    try {
      return await this.#stop()
    } catch (cause) {
      if (this.#unit.isClosed) return undefined
      throw new NotStarted(`${this.#unit.name} could not be stopped: ${(cause as Error).message}`, { cause })
    }
  }

  async #stop(): Promise<string | undefined> {
    const unit = this.#unit
    const { attemptDirectory } = this.#version
    unit.restartDueUntil = 0
    const record = (await readRecord(attemptDirectory)) ?? { version: 0, packages: {}, isStoppedByPeer: false }
    const known = this.#seen?.state
    const before = known?.MainPID && !this.#hasLostProcess ? known : await unit.inspect()
    // The result of a unit that is down is that of its last run. It is news only if an earlier process of the peer began the stop.
    const isNews = record.isStoppedByPeer || isRunning(before)
    unit.beforeStop = record.isStoppedByPeer ? undefined : before
    if (unit.isClosed) throw new NotStarted('the peer is stopping')
    if (!record.isStoppedByPeer) writeRecord(attemptDirectory, { ...record, isStoppedByPeer: true })
    unit.troubles.isStopped = false
    unit.troubles.drift = unit.troubles.unkept = undefined
    unit.stopped = unitStateSchema.parse(await unit.request('stop', {}))
    if (!isNews) return undefined
    return describeKill(unit.name, unit.stopped) ?? (await this.#awaitSurvivors(before, unit.stopped))
  }

  /** An init script with a stale pid file stops nothing, and the old server would then pass the new version's probes. */
  async #awaitSurvivors({ MainPID }: UnitState, stopped: UnitState): Promise<string | undefined> {
    // If the main process is known and gone, the others are children that `KillMode` spares on purpose.
    const mayServe = (state: UnitState): boolean => hasSurvivors(state) && (MainPID === 0 || processExists(MainPID))
    for (let state = stopped, looks = 0; mayServe(state); state = await this.#unit.inspect()) {
      if (++looks > SURVIVOR_LOOKS)
        return `processes of ${this.#unit.name} have survived its stop, so the old server may still be running`
      await delay(this.#times.inactiveMs)
    }
    return undefined
  }
}

/** Signal 0 works across users, and also where /proc hides the processes of other users. */
function processExists(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM'
  }
}
