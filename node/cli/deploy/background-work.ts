/** Runs a part of a command concurrently with its steps. */
import { errorMessage } from '../../../src/error-codes.ts'
import type { Steps } from '../fleet/steps.ts'

export interface BackgroundTask<Result> {
  /** Waits for the task. If the task has failed, its error is thrown here, and is then the caller's to report. */
  join(): Promise<Result>
}

/**
 * Owns the tasks that run while the steps of a command go on.
 *
 * - A task fails only the step that joins it. Which error the command reports therefore depends on the order of its steps, and not
 *   on which of them is faster.
 * - No task outlives this object, because disposing of it waits for all of them.
 * - No failure is unhandled or lost. The failure of a task that no step has joined does not change the result of the command, so it
 *   is printed as a detail.
 */
export class BackgroundWork implements AsyncDisposable {
  readonly #output: Pick<Steps, 'detail'>
  readonly #tasks: { name: string; isJoined: boolean; settled: Promise<[PromiseSettledResult<unknown>]> }[] = []

  constructor(output: Pick<Steps, 'detail'>) {
    this.#output = output
  }

  /** Takes over work that has just been started. @param name completes the sentence "… has failed" */
  add<Result>(name: string, work: Promise<Result>): BackgroundTask<Result> {
    const task = { name, isJoined: false, settled: Promise.allSettled([work]) }
    this.#tasks.push(task)
    return {
      join: () => {
        task.isJoined = true
        return work
      }
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { name, isJoined, settled } of this.#tasks) {
      const [outcome] = await settled
      if (outcome.status === 'rejected' && !isJoined)
        this.#output.detail(`${name} has failed: ${errorMessage(outcome.reason)}`)
    }
  }
}
