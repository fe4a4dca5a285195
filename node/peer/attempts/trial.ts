/** Runs a version on a state of its own, with the same driver as an upgrade. Nothing is committed, and no client reaches the object. */
import { CallError } from '../../../src/errors.ts'
import type { Host, ObjectPlan, ObjectProcess, Outward, TransformPlan } from '../process-protocol/host.ts'
import type { Log } from '../process-protocol/log-throttle.ts'
import { AttemptDriver, importAll } from './attempt-driver.ts'

export type TrialStep = 'import' | 'migration' | 'start' | 'health'

export interface TrialInit {
  host: Host
  plan: ObjectPlan
  /** Builds the state in the directory of `plan`. @default the version starts on the state that is already there */
  migration?: Omit<TransformPlan, 'newDirectory'> | undefined
  /** @default `isolatedOutward(log)` */
  outward?: Outward
  /** Receives the output of the hosted code. @default the output is discarded */
  log?: Log
  /** Reports the completed fraction of the migration. */
  progress?(fraction: number): void
  /** Called when a step begins. */
  begin?(step: TrialStep): void
}

/** Returns services for hosted code that refuse every call to another object, and that know no members. */
export const isolatedOutward = (log: Log): Outward => ({
  call: ({ class: name, method }) =>
    Promise.reject(
      new CallError('Unavailable', `the code called ${name}.${method}, but a test run cannot reach other objects`)
    ),
  members: () => [],
  log
})

const discard = (): void => undefined

/** One test run. The caller takes the steps in order, may inspect the state between them, and must call `end` afterwards. */
export class Trial implements AsyncDisposable {
  /** The step that is running, or that ran last. After a failure, this is the step that failed. */
  step: TrialStep = 'import'
  /** The duration of the migration, including the copy of the state. */
  transformMs = 0
  /** The time from the start of the object until it was healthy. */
  startMs = 0
  /** Whether an application's `migrate` or `revert` has changed any data. It is undefined for other kinds of migration. */
  isDataChanged: boolean | undefined
  /** The first few of the shipped files that an application had rewritten, and that the migration has replaced. */
  replacedFiles: readonly string[] = []
  readonly #init: TrialInit
  readonly #driver = new AttemptDriver()

  constructor(init: TrialInit) {
    this.#init = init
  }

  /** Imports the code ahead of the other steps, as a peer does, so that their durations predict the downtime. */
  async warm(): Promise<void> {
    const { migration } = this.#init
    this.#begin('import')
    await importAll([
      this.#driver.warmProcess(() => this.#warmProcess()),
      migration && this.#driver.warmTransform(() => this.#warmTransform(migration))
    ])
  }

  async migrate(): Promise<void> {
    const { migration, progress = discard } = this.#init
    if (migration === undefined) return
    this.#begin('migration')
    const begun = performance.now()
    const outcome = await this.#driver.migrate(() => this.#warmTransform(migration), progress)
    this.isDataChanged = outcome?.isDataChanged
    this.replacedFiles = outcome?.replaced ?? []
    this.transformMs = Math.round(performance.now() - begun)
  }

  /** Starts the object and checks its health. Call `serve` on the result to let it accept calls. */
  async prove(): Promise<ObjectProcess> {
    this.#begin('start')
    const begun = performance.now()
    const process = await this.#driver.prove(() => this.#warmProcess(), { started: () => this.#begin('health') })
    this.startMs = Math.round(performance.now() - begun)
    return process
  }

  /** Takes all steps. */
  async run(): Promise<ObjectProcess> {
    await this.warm()
    await this.migrate()
    return await this.prove()
  }

  /** Kills the processes, and resolves when they have exited. It may be called while a step is running, which then fails. */
  end(): Promise<void> {
    return this.#driver.end('its test run is over')
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.end()
  }

  #begin(step: TrialStep): void {
    this.step = step
    this.#init.begin?.(step)
  }

  #warmProcess(): Promise<ObjectProcess> {
    const { host, plan, log = discard, outward = isolatedOutward(log) } = this.#init
    return host.warm(plan, outward)
  }

  #warmTransform(migration: Omit<TransformPlan, 'newDirectory'>): ReturnType<Host['warmTransform']> {
    const { host, plan, log = discard } = this.#init
    return host.warmTransform({ ...migration, newDirectory: plan.attemptDirectory }, log)
  }
}
