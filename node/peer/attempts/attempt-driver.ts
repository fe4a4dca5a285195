/**
 * The steps that every attempt to run a version goes through: import the code, migrate the state, start the object and check
 * its health. An upgrade, a rehearsal, the trial of an adoption and the authoring tools all use this driver, so a test run of a
 * version takes the same steps as a peer's upgrade.
 */
import type { MigrateTrial } from '../../../src/versions/in-place-transform.ts'
import type { ObjectProcess, TransformProcess } from '../process-protocol/host.ts'

/** Starts a process and imports its code. */
export type Warm<Process> = () => Promise<Process>

export interface ProofHooks {
  /** Runs concurrently with the start. The health check waits for the returned promise. */
  starting?(): Promise<unknown> | undefined
  /** Called between the start and the health check. */
  started?(): void
}

/**
 * Owns the process of the new version and the process of its transform function. Each step starts the process that it needs,
 * unless an earlier step has started it. Once the attempt is abandoned, the driver starts no further process.
 */
export class AttemptDriver implements AsyncDisposable {
  #process: ObjectProcess | undefined
  #transform: TransformProcess | undefined
  /** Set once the attempt is abandoned. `ended` resolves when the process of the transform function has exited. */
  #abandoned: { ended: Promise<void> | undefined } | undefined
  #isEnded = false

  /** The process of the new version, which has at least loaded its code. */
  get process(): ObjectProcess | undefined {
    return this.#process
  }
  /** The process of the transform function, from the import of its code until the end of the migration. */
  get transform(): TransformProcess | undefined {
    return this.#transform
  }
  get isAbandoned(): boolean {
    return this.#abandoned !== undefined
  }

  /** @throws Error if the attempt was abandoned */
  checkWanted(): void {
    if (this.isAbandoned) throw new Error('the attempt was abandoned')
  }

  async warmProcess(warm: Warm<ObjectProcess>): Promise<ObjectProcess> {
    this.checkWanted()
    const process = this.#process ?? (await warm())
    this.#process = process
    // If `end` ran while the process was starting, it has missed the process.
    if (this.#isEnded) await process.kill()
    this.checkWanted()
    return process
  }

  async warmTransform(warm: Warm<TransformProcess>): Promise<TransformProcess> {
    if (this.#transform !== undefined) return this.#transform
    this.checkWanted()
    const transform = await warm()
    if (this.isAbandoned) await transform.kill()
    this.checkWanted()
    this.#transform = transform
    return transform
  }

  /** Builds the new state. @param hasStore whether the transform's copy has already received all changes to the store */
  async migrate(
    warm: Warm<TransformProcess>,
    progress: (fraction: number) => void,
    hasStore = false,
    trial?: MigrateTrial
  ): Promise<TransformProcess['outcome']> {
    const transform = await this.warmTransform(warm)
    progress(0)
    await transform.run(progress, hasStore, trial)
    this.checkWanted()
    this.#transform = undefined
    return transform.outcome
  }

  /** Starts the object and checks its health. The object does not serve calls yet. */
  async prove(warm: Warm<ObjectProcess>, hooks: ProofHooks = {}): Promise<ObjectProcess> {
    const process = await this.warmProcess(warm)
    await Promise.all([hooks.starting?.(), process.start()])
    hooks.started?.()
    await process.health()
    return process
  }

  /** Kills the process of the new version. A later step starts it again. */
  async discardProcess(): Promise<void> {
    const process = this.#process
    this.#process = undefined
    await process?.kill()
  }

  /** Kills the process of the transform function. A later step starts it again. */
  async discardTransform(): Promise<void> {
    const transform = this.#transform
    this.#transform = undefined
    await transform?.kill()
  }

  /** Abandons the attempt and kills the process that runs a migration, which unblocks any step that is waiting for it. */
  interrupt(): void {
    this.#abandoned ??= {
      ended: this.#process?.isInstalling === true ? this.#process.kill() : this.discardTransform()
    }
  }

  /** Abandons the attempt, and resolves when its processes have exited. */
  async end(reason?: string): Promise<void> {
    this.#isEnded = true
    this.interrupt()
    await Promise.allSettled([this.#process?.kill(reason), this.#abandoned?.ended])
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.end()
  }
}

/** Waits for all imports, so that no process is still starting when the first failure is thrown. */
export async function importAll(imports: readonly unknown[]): Promise<void> {
  for (const one of await Promise.allSettled(imports)) if (one.status === 'rejected') throw one.reason
}
