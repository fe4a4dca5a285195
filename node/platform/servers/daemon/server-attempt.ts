/**
 * One attempt to upgrade a server, up to the commit (SPEC X3, X7). As much as possible is verified while the old version is
 * still running. The ports must be free. If the data stays in place, `check` must also pass.
 *
 * An attempt with a migration builds its new state like any other attempt. An attempt without a migration reuses the existing
 * directory.
 */

import type { HookName } from '../../../../src/upgrade/server-recipe.ts'
import { decodeMarkers } from '../../../../src/upgrade/version-facts.ts'
import type { NotStarted } from '../../../base/os/not-started.ts'
import type { Running } from '../../../peer/daemon/calls/object-service.ts'
import type { OldState, Versions } from '../../../peer/daemon/objects/extension.ts'
import type { Assessment, Attempt, UpgradeAttempt } from '../../../peer/daemon/objects/upgrade-attempt.ts'
import type { ObjectProcess } from '../../../peer/process-protocol/host.ts'
import type { Log } from '../../../peer/process-protocol/log-throttle.ts'
import type { HookFacts } from '../sandbox/hook.ts'
import type { StagedFiles } from '../sandbox/server-files.ts'
import { tryHooks } from './hook-trial.ts'
import { ServerProcess } from './server-process.ts'
import { type HookOutcome, runWithLimit, type ServerRunner } from './server-runner.ts'
import { checkNextStart, checkRestart, variablesOf } from './start-checks.ts'
import { type ComparedVersion, compareVersions } from './version-change.ts'

export interface ServerAttemptInit {
  number: number
  version: number
  /** Either an ordinary attempt that builds the new state, or the number of the earlier attempt whose directory is reused. */
  state: { migration: UpgradeAttempt } | { inPlace: number; warm(): Promise<ServerProcess> }
  /** Returns the reason why the new version's ports cannot be used, or undefined if they can. */
  checkPorts(old: Running): Promise<NotStarted | undefined>
  /** Whether the version has a `leader` or a `beforeStop` hook. */
  hasStopHooks: boolean
  /** Starts a process in which the hooks of a version talk to the running server. */
  openHooks(version: number, old: Running, staged: StagedFiles | undefined): Promise<ServerRunner>
  /** Returns what the upgrade log says about a version. */
  signed(version: number): Pick<ComparedVersion, 'upgrade' | 'replaces'>
  log: Log
}

/** A member that has waited for longer than this, for example during a pause, tries the hooks again. */
const EXAMINED_MS = 300_000

type Examination = Omit<Assessment, 'keepsProcess'> & { restartReasons: string[] }

export class ServerAttempt implements Attempt {
  readonly number: number
  readonly stateNumber: number
  readonly #init: ServerAttemptInit
  readonly #migration: UpgradeAttempt | undefined
  #warming: Promise<ServerProcess> | undefined
  #process: ServerProcess | undefined
  #hooks: Promise<ServerRunner> | undefined
  #examination: Promise<Examination> | undefined
  #expiresAt: number | undefined
  /** The process that was prepared when the running server was last found to need no restart. */
  #successor: ServerProcess | undefined
  #isAbandoned = false

  constructor(init: ServerAttemptInit) {
    const { number, state } = init
    this.number = number
    this.stateNumber = 'inPlace' in state ? state.inPlace : number
    this.#init = init
    this.#migration = 'migration' in state ? state.migration : undefined
  }

  get process(): ObjectProcess | undefined {
    return this.#migration?.process ?? this.#process
  }
  get hasTransform(): boolean {
    return this.#migration?.hasTransform ?? true
  }

  async copy(old: Running | undefined, future: readonly number[]): Promise<void> {
    await this.#prepare(old)
    await this.#migration?.copy(old, future)
  }

  async warm(old: Running | undefined, versions: Versions, future: readonly number[]): Promise<number> {
    await this.#prepare(old)
    const leftMs = (await this.#migration?.warm(old, versions, future)) ?? 0
    if (old !== undefined) await checkNextStart(this.process)
    return leftMs
  }

  async #prepare(old: Running | undefined): Promise<void> {
    const obstacle = old === undefined ? undefined : await this.#init.checkPorts(old)
    // The host is at fault, not the version, so the core tries again later.
    if (obstacle !== undefined) throw obstacle
    if (old !== undefined && this.#migration !== undefined) await checkRestart(old.process)
    const staged = await this.#stageInPlace()
    if (old !== undefined && this.#init.hasStopHooks) await this.#openHooks(old, staged)
  }

  async #stageInPlace(): Promise<StagedFiles | undefined> {
    const { state } = this.#init
    if ('migration' in state) return undefined
    this.#checkWanted()
    this.#warming ??= state.warm()
    const process = await this.#warming
    if (this.#process === undefined)
      // Forget the process if it is killed while waiting for its turn, so that the upgrade never commits to a dead process.
      void process.ended.then(() => {
        this.#warming = this.#process = undefined
      })
    this.#process = process
    this.#checkWanted()
    return await process.prepare()
  }

  #openHooks(old: Running, staged: StagedFiles | undefined): Promise<ServerRunner> {
    this.#checkWanted()
    if (this.#hooks !== undefined) return this.#hooks
    const forget = (): void => {
      this.#hooks = undefined
    }
    this.#hooks = this.#init.openHooks(this.#init.version, old, staged)
    this.#hooks.then(({ hosted }) => hosted.ended).then(forget, forget)
    return this.#hooks
  }

  /** Runs a hook of the new version against the running old version. */
  async runHook(old: Running, name: HookName, facts?: HookFacts): Promise<HookOutcome> {
    const channel = await this.#openHooks(old, await this.#stageInPlace())
    return await runWithLimit(channel, name, variablesOf(old.process), facts)
  }

  async assess(old: Running | undefined): Promise<Assessment> {
    if (old === undefined) return await this.#assessFirst()
    const { process: running } = old
    if (!(running instanceof ServerProcess)) return {}
    // Such a rollback has no trial and always restarts, so it is spared the time and the space for unpacking its hooks.
    if (this.#migration && this.#isRollback()) return {}
    await Promise.race([running.launching, running.ended])
    if (!running.isLaunched) return {}
    if (performance.now() > (this.#expiresAt ?? Number.POSITIVE_INFINITY))
      this.#examination = this.#expiresAt = undefined
    this.#examination ??= this.#examine(old, running)
    const { restartReasons, ...trial } = await this.#examination
    this.#expiresAt ??= performance.now() + EXAMINED_MS
    const next = this.#process
    if (next === undefined || restartReasons.length > 0) return trial
    // The host may change while the member waits, so this part is repeated.
    const reasons = await running.findRestartReasons(next)
    this.#successor = next
    if (reasons.length === 0) return { ...trial, keepsProcess: true }
    this.#init.log(`version ${this.#init.version} needs a restart`, { reason: reasons.join(', and ') })
    return trial
  }

  /** The first version of a unit finds its server running already. */
  async #assessFirst(): Promise<Assessment> {
    const next = this.#migration?.process
    const { version, signed } = this.#init
    if (!(next instanceof ServerProcess) || !(await next.runner.findsServer())) return {}
    await next.prepare()
    const change = await compareVersions(
      undefined,
      { ...(await next.runner.readContents()), ...signed(version) },
      false
    )
    const hookFailure = await tryHooks({ ...change, run: (name) => next.runHook(name), control: undefined })
    return hookFailure === undefined ? {} : { hookFailure }
  }

  /** Compares the versions, and tries the hooks that are new. */
  async #examine(old: Running, running: ServerProcess): Promise<Examination> {
    const { version, signed } = this.#init
    const next = this.#process?.runner ?? (await this.#openHooks(old, await this.#stageInPlace()))
    const contents = { ...(await next.readContents()), ...signed(version) }
    const before = { ...(await running.runner.readContents()), ...signed(old.version) }
    const migrates = this.#migration !== undefined
    // The bundle of the running version may be damaged, which must not keep that version from being replaced.
    const { restartReasons, ...change } = await compareVersions(before, contents, migrates).catch(
      async (error: Error) => {
        this.#init.log('the files of the running version cannot be read', { reason: error.message })
        const assumed = await compareVersions({ ...before, archive: undefined }, contents, migrates)
        return { ...assumed, restartReasons: [error.message] }
      }
    )
    const found: Examination = { restartReasons, ...(change.isReadyUnproven && { isReadyUnproven: true }) }
    // A state that cannot be read counts as running.
    const isRunning = async () => running.isLaunched && (await running.runner.findsServer().catch(() => true))
    if (change.triedHooks.length === 0 || !(await isRunning())) return found
    const control = {
      isReady: () =>
        running.runHook('ready').then(
          ({ code }) => code === 0,
          () => false
        ),
      isReadyFromOutside: () => this.#probeFromOutside(old),
      wasOverdue: running.isOverdue
    }
    const run = async (name: HookName): Promise<HookOutcome> => {
      const outcome = await this.runHook(old, name)
      if (name === 'ready' && outcome.code !== 0) found.isReadyUnproven = true
      return outcome
    }
    const hookFailure = await tryHooks({ ...change, run, control })
    return hookFailure === undefined || !(await isRunning()) ? found : { ...found, hookFailure }
  }

  async #probeFromOutside(old: Running): Promise<boolean> {
    const channel = await this.#init.openHooks(old.version, old, { unpacked: null, kept: [], removed: [] })
    try {
      return (await channel.run('ready', variablesOf(old.process))).code === 0
    } finally {
      await channel.hosted.kill('its hook has finished')
    }
  }

  async switchOver(old: Running | undefined): Promise<void> {
    const { version, log } = this.#init
    // If the server has just exited, the core starts the committed version.
    if (old?.process instanceof ServerProcess) {
      old.version = version
      log('the server keeps running, because the version changes nothing about its process', { version })
      await old.process.switchTo(this.#successor!)
    }
    await this.end()
  }

  async copyLast(): Promise<void> {
    await this.#migration?.copyLast()
  }

  async transform(from: OldState): Promise<void> {
    await this.#migration?.transform(from)
  }

  async prove(versions: Versions): Promise<string | undefined> {
    await this.#stageInPlace()
    const killed = await this.#process?.prepareCommit()
    await this.#migration?.prove(versions)
    return killed
  }

  interrupt(): void {
    this.#isAbandoned = true
    this.#migration?.interrupt()
    // Kill the process, because its check may be hanging and would block the command that waits for it.
    void this.process?.kill('the attempt was abandoned')
  }

  async end(): Promise<void> {
    this.interrupt()
    const ended = this.#warming?.then((process) => process.kill('the attempt was abandoned'))
    await Promise.allSettled([ended, this.#migration?.end(), this.endHooks()])
  }

  async endHooks(): Promise<void> {
    await Promise.allSettled([this.#hooks?.then(({ hosted }) => hosted.kill('its attempt is over'))])
  }

  #checkWanted(): void {
    if (this.#isAbandoned) throw new Error('the attempt was abandoned')
  }

  #isRollback(): boolean {
    const { schedule } = this.#init.signed(this.#init.version).upgrade
    return decodeMarkers(schedule).downgradeTo !== undefined
  }
}
