/** The rehearsal's handle on the sandboxed process that reads its states (`inspection.ts`). */
import { extname, join } from 'node:path'
import { errorMessage } from '../../../../src/error-codes.ts'
import type { InspectingProcess } from '../../../peer/process-protocol/host.ts'
import type { RehearsalPlan } from '../plan.ts'
import type { Inspections } from './inspection.ts'

const MODULE = join(import.meta.dirname, `inspection${extname(import.meta.filename)}`)

/** A state could not be read, for example because the memory did not suffice. That says nothing about the version. */
export class NotInspected extends Error {}

export interface InspectorInit
  extends Pick<RehearsalPlan, 'work' | 'signal'>,
    Partial<Pick<RehearsalPlan, 'snapshot'>> {
  host: Pick<RehearsalPlan['host'], 'warmInspection'>
  /** Further directories, to which the process must not write. @default none */
  readable?: string[]
}

/**
 * Starts its process when it is first needed or warmed, and kills that process when the rehearsal is stopped. It starts no process
 * after its disposal.
 */
export class Inspector implements AsyncDisposable {
  readonly #plan: InspectorInit
  #process: Promise<InspectingProcess> | undefined
  #isUnused = false
  #isDisposed = false
  readonly #stop = (): void => void this.kill()

  constructor(plan: InspectorInit) {
    this.#plan = plan
  }

  /** Starts the process in the background. It may be killed while it waits, so its first `run` gets a second try. */
  warm(): void {
    this.#isUnused = true
    void Promise.allSettled([this.#start()])
  }

  async #start(): Promise<InspectingProcess> {
    // Work that the disposal has interrupted may ask for another process, which nobody would kill.
    if (this.#isDisposed) throw new Error('the inspection was stopped')
    const { host, snapshot, work, readable } = this.#plan
    // SQLite has to write to a copy in order to recover it.
    this.#process ??= host.warmInspection(MODULE, snapshot === undefined ? [work] : [snapshot, work], readable)
    return await this.#process
  }

  /** @throws NotInspected */
  run<Name extends keyof Inspections>(
    name: Name,
    ...args: Parameters<Inspections[Name]>
  ): Promise<Awaited<ReturnType<Inspections[Name]>>> {
    return this.runUntil(this.#plan.signal, name, ...args)
  }

  /** Like `run`, with a signal of its own. */
  async runUntil<Name extends keyof Inspections>(
    signal: AbortSignal | undefined,
    name: Name,
    ...args: Parameters<Inspections[Name]>
  ): Promise<Awaited<ReturnType<Inspections[Name]>>> {
    signal?.throwIfAborted()
    signal?.addEventListener('abort', this.#stop)
    const mayRetry = this.#isUnused
    this.#isUnused = false
    try {
      return (await (await this.#start()).run(name, ...args)) as Awaited<ReturnType<Inspections[Name]>>
    } catch (cause) {
      await this.kill()
      if (mayRetry) return await this.runUntil(signal, name, ...args)
      throw new NotInspected(`a copy of the state could not be read: ${errorMessage(cause)}`, { cause })
    } finally {
      signal?.removeEventListener('abort', this.#stop)
    }
  }

  /** Unlike the disposal, this lets the next `run` start another process. */
  async kill(): Promise<void> {
    const starting = this.#process
    this.#process = undefined
    // A process that did not start is reported by `run`.
    await (await starting?.catch(() => undefined))?.kill()
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#isDisposed = true
    return this.kill()
  }
}
