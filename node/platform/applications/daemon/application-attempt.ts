/** What an application adds to the building of a new state: the spare code, the trial of `migrate`, and the restore of kept data. */
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import type { LineageVersion } from '../../../../src/upgrade/version-schema.ts'
import type { MigrateTrial } from '../../../../src/versions/in-place-transform.ts'
import { readDescription } from '../../../peer/bundles/description-file.ts'
import type { Running } from '../../../peer/daemon/calls/object-service.ts'
import type { AttemptDirectories } from '../../../peer/daemon/objects/attempt-directories.ts'
import type { AttemptExtension, BegunAttempt, OldState } from '../../../peer/daemon/objects/extension.ts'
import type { ObjectSite } from '../../../peer/daemon/objects/process-plans.ts'
import type { Outward, TransformPlan } from '../../../peer/process-protocol/host.ts'
import { AttemptTrial } from './attempt-trial.ts'
import { Restore } from './restore.ts'

export interface ApplicationAttemptInit extends ObjectSite {
  directories: Pick<AttemptDirectories, 'pathOf' | 'reclaimCode'>
  /** Returns a number that grows with each task, or undefined while a task of the object is running. */
  countTasks(object: string): number | undefined
  /** Returns the name of the kept state on which an object has to take a version, or undefined if it uses its current state. */
  orderedCopy(object: string, version: number): string | undefined
  /** Whether a rollback may start the old code without `revert`, because other hosts have seen no migration. */
  isRevertNeedless(object: string, from: number, to: number): boolean
}

/** Belongs to one attempt of any object. Whether the attempt restores kept data is settled when it begins. */
export class ApplicationAttempt implements AttemptExtension {
  readonly #init: ApplicationAttemptInit
  readonly #attempt: BegunAttempt
  readonly #trial: AttemptTrial
  readonly #restore: Restore | undefined

  constructor(init: ApplicationAttemptInit, attempt: BegunAttempt) {
    const { object, version, isRestart } = attempt
    this.#init = init
    this.#attempt = attempt
    this.#trial = new AttemptTrial({
      countTasks: () => init.countTasks(object),
      tryMigrate: (from, signal) => this.#tryMigrate(from, signal)
    })
    // A restart of a version that has restored kept data must not restore that data again.
    const copy = isRestart ? undefined : init.orderedCopy(object, version)
    this.#restore = copy === undefined ? undefined : new Restore(init, attempt, copy)
  }

  get followsObject(): boolean {
    return this.#restore === undefined
  }

  get #target(): LineageVersion | undefined {
    const { object, version } = this.#attempt
    return this.#init.schema(object, version).at(object, version)
  }

  async planTransform(from: OldState): Promise<TransformPlan> {
    if (this.#restore !== undefined) return await this.#restore.planTransform(from)
    const plan = await this.#planMigration(from)
    const installs = plan.module !== null && decodeVersion(this.#target!.upgrade).installsCode
    if (installs) await this.#init.spareCode?.(plan.object).lend(plan.newDirectory)
    return plan
  }

  async #planMigration(from: OldState): Promise<TransformPlan> {
    const { object, version } = this.#attempt
    const plan = await this.#attempt.planTransform(from)
    return { ...plan, isRevertNeedless: this.#init.isRevertNeedless(object, from.version, version) }
  }

  onWaiting(): void {
    this.#trial.onWaiting()
  }

  beforeCopy(old: Running | undefined, future: readonly number[], interrupted: AbortSignal): Promise<void> {
    return this.#trial.beforeCopy(old, future, interrupted)
  }

  /** Returns undefined unless the version is a release with `skipNoopMigrate`. */
  async #tryMigrate(from: OldState, signal: AbortSignal): Promise<MigrateTrial | undefined> {
    const { host, outward, spareCode, directories } = this.#init
    const { object } = this.#attempt
    const upgrade = this.#target?.upgrade
    if (upgrade === undefined || decodeVersion(upgrade).kind !== 'release') return undefined
    const plan = await this.#planMigration(from)
    if (plan.module === null || readDescription(plan.module)?.skipNoopMigrate !== true) return undefined
    const { runMigrateTrial } = await import('./migrate-trial.ts')
    const log: Outward['log'] = (message, fields) => outward(object).log(message, { ...fields, trial: true })
    return await runMigrateTrial({
      ...{ host, plan, signal, log },
      lendCode: async (directory) => await spareCode?.(object).lend(directory),
      reclaimCode: (directory) => directories.reclaimCode(object, directory)
    })
  }

  async beforeTransform(): Promise<MigrateTrial | undefined> {
    return await this.#trial.beforeTransform()
  }

  async afterTransform(from: OldState): Promise<void> {
    await this.#restore?.complete(from)
  }
}
