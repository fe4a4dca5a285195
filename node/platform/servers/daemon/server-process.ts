/**
 * Presents a server to the daemon's supervisor (SPEC X2 to X4). A server has the same lifecycle as any object's process, with
 * one essential difference: `start` does not start the server. `start` only prepares and checks the version, and if it fails,
 * the peer returns to the old version. The server itself is launched by `serve`, after the commit. As a result, no client or
 * cluster member ever sees state that could still be discarded.
 */

import { CallError } from '../../../../src/errors.ts'
import type { ServerConstraint } from '../../../../src/schedule/markers.ts'
import type { HookName } from '../../../../src/upgrade/server-recipe.ts'
import { shortened } from '../../../../src/waiting-times.ts'
import { isHostFault } from '../../../base/os/exit.ts'
import { NotStarted } from '../../../base/os/not-started.ts'
import type { ObjectProcess, Started, Stopped } from '../../../peer/process-protocol/host.ts'
import type { HookFacts, HookResult } from '../sandbox/hook.ts'
import type { ServerFacts } from '../sandbox/server-facts.ts'
import type { StagedFiles } from '../sandbox/server-files.ts'
import type { StartVariables } from '../sandbox/server-runtime.ts'
import type { HeldPorts } from './held-ports.ts'
import { LAPSE_MS, type Readiness, watchReadiness } from './readiness-watch.ts'
import { openInspection, ServerChannel, type ServerVersion } from './server-channel.ts'
import { type HookOutcome, type OnExited, runWithLimit, type ServerRunner } from './server-runner.ts'

export interface ServerProcessInit extends ServerVersion {
  server: ServerConstraint
  /** False while the version can still be discarded. `start` runs the `check` hook only while this field is false. */
  isCommitted: boolean
  /** The listeners belong to the object and outlive this process. */
  ports: HeldPorts
  /** Returns whether any cluster member is upgrading, in which case the other members need up-to-date probe results. */
  isRollingOut(): boolean
  /** @param pid the id of the server's main process on the host, if it is known */
  onReadiness(readiness: Readiness, pid?: number): void
}

export class ServerProcess implements ObjectProcess {
  readonly acceptsConnections = false
  readonly ended: Promise<string>
  /** The values that the server read from its environment file, or undefined if it has not read any. */
  variables: StartVariables | undefined
  /** Whether the last `ready` probe succeeded. */
  isReady = false
  /** Set while the `alive` hook fails and the server is left running all the same. */
  withheldRestart: { canProbe: boolean; isReady?: true; reason: string } | undefined
  readonly #killed = Promise.withResolvers<string>()
  /** Resolves with the reason if the server has to be killed when it is stopped. Otherwise it never settles. */
  readonly killedAtStop = this.#killed.promise
  /** The version that started the server. Later versions may have kept it running (X26). */
  readonly launchedVersion: number
  /** Resolves when the launch has succeeded or failed. */
  launching: Promise<void> | undefined
  #init: ServerProcessInit
  readonly #channel: ServerRunner
  /** Aborted when another version's `ready` hook takes over. */
  #watch = new AbortController()
  /** Why the hooks of the current version are not in place yet. Each probe tries again. */
  #switchFailure: string | undefined
  /** The last installation of hooks. It writes to the server's directory, so the end of this process waits for it. */
  #switching = Promise.resolve()
  /** Aborted when the server is told to stop, or has exited. */
  readonly #over = new AbortController()
  #prepared: Promise<StagedFiles> | undefined
  #checking: ServerRunner | undefined
  /** The `performance.now` time at which the server was launched, or undefined if it has not been launched. */
  #launchedAt: number | undefined
  #readiness: Readiness = { ready: false, overdue: false, reason: '' }
  #pid: number | undefined
  /** Set from the third failure of the `alive` hook in a row, for as long as a restart is possible. */
  #hang: string | undefined
  #wasAlive = false
  #wasKilled = false

  private constructor(init: ServerProcessInit, channel: ServerRunner) {
    this.#init = init
    this.launchedVersion = init.version
    this.#channel = channel
    this.ended = channel.hosted.ended.then(async (reason) => {
      this.#leave()
      await this.#checking?.hosted.kill('the upgrade attempt has ended')
      await this.#switching
      return reason
    })
  }

  static async warm(init: ServerProcessInit): Promise<ServerProcess> {
    const exited: OnExited = (reason, isKilled) => {
      process.#wasKilled = isKilled
      void process.#onExited(reason)
    }
    const channel = await (init.openUnit?.(exited) ?? ServerChannel.open(init, 'server', exited))
    if (channel.facts.halfClose) init.ports.keepHalfClosed()
    const process: ServerProcess = new ServerProcess(init, channel)
    return process
  }

  get interrupted(): boolean {
    return this.#wasKilled || this.#channel.hosted.interrupted
  }
  get crash(): ObjectProcess['crash'] {
    return this.#channel.hosted.crash
  }
  get lackedSpace(): boolean {
    return this.#channel.hosted.lackedSpace
  }
  get stopMs(): number {
    return this.#channel.facts.stopMs
  }

  get isOverdue(): boolean {
    return this.#readiness.overdue
  }
  /** Whether the server has been launched, and has neither exited nor been told to stop. */
  get isLaunched(): boolean {
    return this.#launchedAt !== undefined && !this.#over.signal.aborted
  }
  get runner(): Pick<ServerRunner, 'readContents' | 'findsServer'> {
    return this.#channel
  }

  pids(): Promise<number[]> {
    return this.#channel.hosted.pids()
  }

  async start(): Promise<Started> {
    if (!this.#init.isCommitted) await this.prepare()
    return { stale: [] }
  }

  /**
   * Unpacks the files next to the data and runs the `check` hook. Repeated calls return the same result.
   * @throws Error with the hook's output if the check fails
   */
  prepare(): Promise<StagedFiles> {
    this.#prepared ??= this.#stageAndCheck()
    return this.#prepared
  }

  /**
   * Takes the last step before the commit, while the old version is stopped.
   * @returns why the old version had to be killed, if its stop has not reported that
   * @throws Error if files now conflict
   */
  prepareCommit(): Promise<string | undefined> {
    return this.#channel.prepareCommit()
  }

  async #stageAndCheck(): Promise<StagedFiles> {
    const staged = await this.#channel.stage()
    if (!this.#channel.facts.hooks.includes('check')) return staged
    const checking = await openInspection(this.#init, 'check', staged)
    this.#checking = checking
    try {
      if (this.#over.signal.aborted) throw new Error('the upgrade attempt was abandoned')
      const { code, cause, text } = await checking.run('check')
      if (code === 0) return staged
      // A check that the host has killed or could not start says nothing about the version.
      throw isHostFault(cause) ? new NotStarted(text) : new Error(text)
    } finally {
      await checking.hosted.halt('the check has finished')
    }
  }

  /**
   * Checks that this version could start now, or start again if it is running.
   * @throws Error if its environment file or one of its programs is missing
   */
  async verifyStart(): Promise<void> {
    const isStaged = this.#launchedAt === undefined && this.#prepared !== undefined
    // Staging includes the check, and plans the installation again if the server's files have changed.
    const start = isStaged
      ? await this.#channel.stage()
      : this.#launchedAt === undefined
        ? 'after-migration'
        : 'restart'
    if ((this.#init.needs?.files ?? []).length === 0) return isStaged ? undefined : await this.#channel.verify(start)
    // A sandbox keeps showing a file of the host that has since been replaced or removed, so only a new sandbox can tell.
    const fresh = await ServerChannel.open(this.#init, 'check')
    try {
      await fresh.verify(start)
    } finally {
      await fresh.hosted.halt('the check has finished')
    }
  }

  /** Runs the `alive` hook. @throws NotStarted if the failure must not count towards a restart */
  async health(): Promise<void> {
    const { hooks, startMs } = this.#channel.facts
    if (this.#launchedAt === undefined || this.#over.signal.aborted || !hooks.includes('alive')) return
    const watch = this.#watch
    const { code, hasRun, text, isSkipped } = await this.#channel
      .run('alive')
      .catch((error: Error): HookResult => ({ code: null, hasRun: false, text: error.message }))
    // The verdict of an earlier version's hook no longer counts.
    if (watch !== this.#watch || this.#switchFailure !== undefined) return
    this.#wasAlive ||= code === 0 && isSkipped !== true
    if (code === 0) {
      this.withheldRestart = undefined
      return this.#setHang(undefined)
    }
    const spare = (why: string, reason: string): never => {
      this.#setHang(undefined)
      if (!this.#over.signal.aborted) this.withheldRestart = { canProbe: hasRun, reason }
      if (!this.#over.signal.aborted) this.#init.log(`the server will not be restarted, because ${why}`, { reason })
      throw new NotStarted(text)
    }
    if (!hasRun) spare('its "alive" hook cannot run', text)
    const isStarting = !this.#wasAlive && performance.now() < this.#launchedAt + startMs
    if (isStarting || this.#over.signal.aborted) throw new NotStarted(text)
    await this.verifyStart().catch((error: Error) => spare('it could not start again', error.message))
    // A planned stop may have begun in the meantime, which explains the failure.
    throw this.#over.signal.aborted ? new NotStarted(text) : new Error(text)
  }

  serve(): void {
    this.launching = this.#launch().catch((error: Error) => {
      const reason = `the server could not be started: ${error.message}`
      // A resource limit is treated like a full disk: the restart waits, and the version is not blamed.
      const isOfHost = error.name === 'NoSpace' || error.name === 'NotStarted'
      return this.#over.signal.aborted ? undefined : this.#channel.hosted.kill(reason, isOfHost)
    })
  }

  async #launch(): Promise<void> {
    const { ports, server } = this.#init
    // Update the listeners first, because the new version may bind a port that the peer has held until now.
    await ports.open(server.ports ?? [], this.#channel.facts.halfClose)
    if (this.#over.signal.aborted) return
    this.variables = await this.#channel.launch()
    if (this.#over.signal.aborted) return
    this.#launchedAt = performance.now()
    ports.onStarted()
    this.#watchReadiness(this.#channel.facts)
  }

  /** @param onReported is called after each report, if the watch continues that of an earlier version */
  #watchReadiness({ startMs, minReady }: ServerFacts, onReported?: () => void): void {
    const { ports, isRollingOut, log } = this.#init
    // The id is only shown to operators, so it is looked up concurrently with the first probe.
    const findPid = () =>
      this.#channel.findPid().then(
        (one) => {
          this.#pid = one
        },
        (error: Error) =>
          this.#over.signal.aborted || log("the server's process id is unknown", { reason: error.message })
      )
    const found = findPid()
    const probe = async (): Promise<HookResult> => {
      if (this.#switchFailure !== undefined) await this.#switchHooks(undefined)
      if (this.#switchFailure !== undefined) return { code: null, hasRun: false, text: this.#switchFailure }
      const [result] = await Promise.all([this.#channel.run('ready'), found])
      // A systemd unit may not have had its main process yet.
      if (this.#pid === undefined && result.code === 0 && !this.isReady) await findPid()
      const obstacle = result.code === 0 ? await ports.reopen() : undefined
      return obstacle === undefined ? result : { code: null, hasRun: false, text: obstacle }
    }
    const report = (readiness: Readiness): void => {
      this.isReady = readiness.ready
      if (readiness.ready) ports.release()
      const run = this.#channel.runId
      this.#readiness = { ...readiness, startMs: this.#channel.facts.startMs, ...(run && { run }) }
      this.#report()
      onReported?.()
    }
    const hasNoProcess = (): boolean => this.#channel.hasNoProcess === true
    const signal = AbortSignal.any([this.#over.signal, this.#watch.signal])
    const isContinued = onReported !== undefined
    void watchReadiness({ probe, hasNoProcess, report, isRollingOut, startMs, minReady, isContinued, signal })
  }

  /** Returns why this host has to restart the server for a version whose contents allow it to keep running. */
  async findRestartReasons(next: ServerProcess): Promise<string[]> {
    if (!this.isLaunched) return ['the server is not running']
    if (this.#switchFailure !== undefined) return [this.#switchFailure]
    return await this.#channel
      .findRestartReasons(next.#channel)
      .catch((error: Error) => [`the peer cannot tell what the server is running: ${error.message}`])
  }

  /**
   * Continues as the committed version that `next` has prepared, and resolves after the first probe (X26). All members may do
   * this at once, so a failure never stops the server. It only makes the member unready.
   */
  async switchTo(next: ServerProcess): Promise<void> {
    const { facts } = next.#channel
    const leftMs = this.isReady ? 0 : this.#launchedAt! + facts.startMs - performance.now()
    this.#watch.abort()
    await this.#switchHooks(next.#channel, next.#init)
    this.#init = next.#init
    this.#watch = new AbortController()
    this.#hang = this.withheldRestart = undefined
    this.#wasAlive = false
    const reported = Promise.withResolvers<void>()
    this.#watchReadiness({ ...facts, startMs: Math.max(leftMs, shortened(LAPSE_MS)) }, reported.resolve)
    await Promise.race([reported.promise, this.ended])
  }

  #switchHooks(prepared: ServerRunner | undefined, init = this.#init): Promise<void> {
    if (!this.#over.signal.aborted) this.#switching = this.#installHooks(prepared, init)
    return this.#switching
  }

  async #installHooks(prepared: ServerRunner | undefined, init: ServerProcessInit): Promise<void> {
    try {
      const next = prepared ?? (await (init.openUnit?.() ?? ServerChannel.open(init, 'server')))
      await this.#channel.switchTo(next).finally(() => next.hosted.halt('the running server is kept'))
      this.#switchFailure = undefined
    } catch (error) {
      this.#switchFailure = `the hooks of version ${init.version} could not be installed: ${(error as Error).message}`
    }
  }

  /** Runs a hook of this version against the running server. */
  runHook(name: HookName, facts?: HookFacts): Promise<HookOutcome> {
    if (this.#switchFailure !== undefined) return Promise.reject(new Error(this.#switchFailure))
    return runWithLimit(this.#channel, name, undefined, facts)
  }

  reload(): Promise<void> {
    return this.#channel.reload()
  }

  /** Stops the server within the timeout from its recipe. The timeout for draining calls does not apply to servers. */
  async stop(_boundMs: number, stopped?: () => Promise<void>): Promise<Stopped> {
    const { ports, log } = this.#init
    const hadExited = this.#over.signal.aborted
    this.#leave()
    await Promise.all([ports.settle(), this.#switching])
    const killed = await this.#channel.stop().catch(async (error: Error) => {
      if (!(error instanceof NotStarted))
        return hadExited ? undefined : `the server was killed because it could not be stopped: ${error.message}`
      await this.#channel.hosted.halt('the server could not be stopped')
      throw error
    })
    if (killed !== undefined) {
      log(killed, {})
      this.#killed.resolve(killed)
    }
    // The last copy of the data must not begin while a process can still write to the data.
    await this.#channel.hosted.halt('the peer stopped it')
    await stopped?.().catch((error: Error) => log('the last changes could not be copied', { reason: error.message }))
    return killed === undefined ? { cut: 0 } : { cut: 0, killed }
  }

  /** Gives the processes that the server has left behind their signal and their time, and then reports the exit. */
  async #onExited(reason: string): Promise<void> {
    this.#leave()
    this.#channel.watchAfterExit?.((hasNoProcess) =>
      this.#init.onReadiness({ ready: false, overdue: false, reason: '', ...(hasNoProcess && { hasNoProcess }) })
    )
    const killed = await this.#channel
      .stop()
      .catch((error: Error) => `its remaining processes were killed: ${error.message}`)
    if (killed !== undefined) this.#init.log(killed, {})
    await this.kill(reason)
  }

  /** The hook may be wrong on all members, so the server keeps running until the core restarts it under the permit. */
  onUnhealthy(reason: string): void {
    this.withheldRestart = this.isReady ? { canProbe: false, isReady: true, reason } : undefined
    this.#setHang(this.#hang ?? reason)
  }

  #setHang(reason: string | undefined): void {
    if (reason === this.#hang || this.#over.signal.aborted) return
    this.#hang = reason
    this.#report()
  }

  #report(): void {
    // If the hook has never succeeded for a server that is ready, it would fail again after every restart.
    const hang = this.#wasAlive || this.#readiness.overdue ? this.#hang : undefined
    this.#init.onReadiness({ ...this.#readiness, ...(hang !== undefined && { hang }) }, this.#pid)
  }

  async kill(reason = 'the peer terminated it'): Promise<void> {
    this.#leave()
    await this.#channel.hosted.kill(reason)
    await this.ended
  }

  /** Marks the member as down, and holds new connections until the next process is ready. */
  #leave(): void {
    if (this.#over.signal.aborted) return
    this.#over.abort()
    this.isReady = false
    if (this.#launchedAt === undefined) return
    this.#init.ports.hold()
    this.#init.onReadiness({ ready: false, overdue: false, reason: '' })
  }

  call(): Promise<never> {
    return Promise.reject(this.#noCalls())
  }
  connect(): Promise<never> {
    return Promise.reject(this.#noCalls())
  }
  simulate(): Promise<never> {
    return Promise.reject(new Error('a server cannot host adapters'))
  }
  remove(): Promise<never> {
    return this.simulate()
  }
  #noCalls(): CallError {
    return new CallError(
      'NoSuchMethod',
      `${this.#init.className} is a server; connect to its port directly instead of calling it`
    )
  }
}
