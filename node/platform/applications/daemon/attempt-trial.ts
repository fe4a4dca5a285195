/** Decides when an attempt tries `migrate` on a copy, and for how long the result holds (SPEC Y31). */
import type { MigrateTrial } from '../../../../src/versions/in-place-transform.ts'
import type { Running } from '../../../peer/daemon/calls/object-service.ts'
import type { AttemptExtension, OldState } from '../../../peer/daemon/objects/extension.ts'

export interface AttemptTrialInit {
  /** Returns a number that grows with each task, or undefined while a task of the object is running. */
  countTasks(): number | undefined
  /** Returns undefined if the version asks for no trial. */
  tryMigrate(from: OldState, signal: AbortSignal): Promise<MigrateTrial | undefined>
}

/** Holds the result of one attempt's trial. The result holds only until the next task, because a task could reverse a migration. */
export class AttemptTrial implements AttemptExtension {
  readonly #init: AttemptTrialInit
  #trial: { result: MigrateTrial | undefined; tasks: number } | undefined

  constructor(init: AttemptTrialInit) {
    this.#init = init
  }

  /** An attempt may have gone back to waiting because another process is using the data. */
  onWaiting(): void {
    this.#trial = undefined
  }

  /**
   * Finds out whether `migrate` can stay out of the downtime, unless that is known. It comes before the first copy, which borrows the
   * spare directory of code until the commit.
   */
  async beforeCopy(old: Running | undefined, future: readonly number[], interrupted: AbortSignal): Promise<void> {
    const tasks = this.#init.countTasks()
    if (old !== undefined && tasks === this.#trial?.tasks) return
    this.#trial = undefined
    if (old === undefined || tasks === undefined) return
    const { attempt, version, process } = old
    const died = new AbortController()
    void process.ended.then(() => died.abort())
    const signal = AbortSignal.any([died.signal, interrupted])
    this.#trial = { result: await this.#init.tryMigrate({ attempt, version, future }, signal), tasks }
  }

  async beforeTransform(): Promise<MigrateTrial | undefined> {
    return this.#trial?.result
  }
}
