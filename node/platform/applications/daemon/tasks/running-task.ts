/** One command of `upstart run`, or a smoke test, from its admission until none of its processes is left (SPEC Y40). */
import { convertProcessSignalToExitCode } from 'node:util'
import type { AttachedCommand } from '../../../../peer/process-protocol/command.ts'
import type { RunResult } from './task-protocol.ts'

/** The time between the signal with which the peer ends a task and SIGKILL. A shutdown must not exceed systemd's timeout. */
const GRACE_MS = 5_000

export interface RunningTaskInit {
  number: number
  object: string
  version: number
  /** The attempt in whose directory it runs. */
  attempt: number
  /** The name of the program. It is shown only on the task's own host. */
  program: string
  /** The start, in Unix milliseconds. */
  since: number
  start(): Promise<AttachedCommand>
}

export class RunningTask {
  readonly facts: Omit<RunningTaskInit, 'start'>
  /** The start, as a `performance.now` time. */
  readonly admittedAt = performance.now()
  readonly started: Promise<AttachedCommand>
  /** Rejects if the command could not be started. */
  readonly result: Promise<RunResult>
  /** Resolves once none of the task's processes is left. */
  readonly ended: Promise<unknown>
  #command: AttachedCommand | undefined
  #endedBecause: string | undefined

  constructor({ start, ...facts }: RunningTaskInit) {
    this.facts = facts
    this.started = start()
    this.result = this.#watch()
    this.ended = Promise.allSettled([this.result])
  }

  async #watch(): Promise<RunResult> {
    const { object: service, version, number: task } = this.facts
    this.#command = await this.started
    const { code, signal, reason } = await this.#command.ended
    const exitCode = code ?? convertProcessSignalToExitCode(signal ?? 'SIGKILL')
    // Only the death of the hosted process, as at the memory limit, leaves neither a code nor a signal.
    const endedBecause = this.#endedBecause ?? (code === null && signal === null ? reason : undefined)
    return { service, version, task, exitCode, ...(endedBecause !== undefined && { endedBecause }) }
  }

  get isEndedByPeer(): boolean {
    return this.#endedBecause !== undefined
  }

  /** @param because a clause for the task's caller */
  async end(because: string, signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    this.#endedBecause ??= because
    const [start] = await Promise.allSettled([this.started])
    if (start.status === 'fulfilled') await start.value.stop(GRACE_MS, signal)
    await this.ended
  }

  async pids(): Promise<number[]> {
    return (await this.#command?.pids()) ?? []
  }
}
