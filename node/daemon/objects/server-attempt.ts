/**
 * One attempt to upgrade a server, up to the commit (SPEC X3, X7). As much as possible is verified while the old version is
 * still running. The ports must be free. If the data stays in place, `check` must also pass.
 *
 * An attempt with a migration builds its new state like any other attempt. An attempt without a migration reuses the existing
 * directory.
 */
import type { HookName } from '../../../src/upgrade/server-recipe.ts'
import { NotStarted, type ObjectProcess } from '../../host-protocol/host.ts'
import type { StagedFiles } from '../../runtime/server/server-files.ts'
import type { ServerProcess } from '../../server/server-process.ts'
import { type HookOutcome, runWithLimit, type ServerRunner } from '../../server/server-runner.ts'
import { checkNextStart, checkRestart, variablesOf } from '../../server/start-checks.ts'
import type { Running } from '../calls/object-service.ts'
import type { Attempt, OldState, UpgradeAttempt, Versions } from './upgrade-attempt.ts'

export interface ServerAttemptInit {
  number: number
  /** Either an ordinary attempt that builds the new state, or the number of the earlier attempt whose directory is reused. */
  state: { migration: UpgradeAttempt } | { inPlace: number; warm(): Promise<ServerProcess> }
  /** Returns the reason why the new version's ports cannot be used, or undefined if they can. */
  checkPorts(old: Running): Promise<string | undefined>
  /** Starts the process for the `leader` and `beforeStop` hooks. Undefined if the version has neither hook. */
  openHooks: ((old: Running, staged: StagedFiles | undefined) => Promise<ServerRunner>) | undefined
}

export class ServerAttempt implements Attempt {
  readonly number: number
  readonly stateNumber: number
  readonly #init: ServerAttemptInit
  readonly #migration: UpgradeAttempt | undefined
  #warming: Promise<ServerProcess> | undefined
  #process: ServerProcess | undefined
  #hooks: Promise<ServerRunner> | undefined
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
    if (obstacle !== undefined) throw new NotStarted(obstacle)
    if (old !== undefined && this.#migration !== undefined) await checkRestart(old.process)
    const staged = await this.#stageInPlace()
    if (old !== undefined && this.#init.openHooks !== undefined) await this.#openHooks(old, staged)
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
    this.#hooks = this.#init.openHooks!(old, staged)
    this.#hooks.then(({ hosted }) => hosted.ended).then(forget, forget)
    return this.#hooks
  }

  /** Runs a hook of the new version against the running old version. */
  async runHook(old: Running, name: HookName): Promise<HookOutcome> {
    const channel = await this.#openHooks(old, await this.#stageInPlace())
    return await runWithLimit(channel, name, variablesOf(old.process))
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
}
