/** Performs many runs, one after another or in worker threads (SPEC M30). A single run uses one thread. */
import { extname } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { Worker } from 'node:worker_threads'
import { perform, type Run, type RunProgress, type Task } from './outcome.ts'

export interface Watching {
  /** A run has ended; called in the order of the tasks. */
  run(run: Run, index: number): void
  progress(index: number, progress: RunProgress): void
}

export async function performAll(tasks: readonly Task[], jobs: number, watching: Watching): Promise<void> {
  if (jobs <= 1 || tasks.length <= 1) {
    for (const [index, task] of tasks.entries()) {
      watching.run(
        perform(task, (progress) => watching.progress(index, progress)),
        index
      )
      // Lets the process handle events, for example that the reader of its output has closed the pipe.
      await setImmediate()
    }
    return
  }
  let next = 0
  const inOrder = ordered(watching)
  const workers = Array.from({ length: Math.min(jobs, tasks.length) }, () => new Worker(workerFile))
  try {
    await Promise.all(
      workers.map(async (worker) => {
        for (let index = next++; index < tasks.length; index = next++)
          inOrder(await performIn(worker, tasks[index]!, (progress) => watching.progress(index, progress)), index)
      })
    )
  } finally {
    await Promise.all(workers.map((worker) => worker.terminate()))
  }
}

/** TypeScript in a checkout, JavaScript in a build. */
const workerFile = new URL(`./worker${extname(import.meta.url)}`, import.meta.url)

export type FromWorker = { run: Run } | { progress: RunProgress }

function performIn(worker: Worker, task: Task, watch: (progress: RunProgress) => void): Promise<Run> {
  return new Promise((resolve, reject) => {
    const ended = (code: number) => reject(new Error(`the worker thread of seed ${task.seed} ended with ${code}`))
    const settle = () => worker.off('message', onMessage).off('error', onError).off('exit', ended)
    const onMessage = (message: FromWorker) => {
      if ('progress' in message) return watch(message.progress)
      settle()
      resolve(message.run)
    }
    const onError = (error: Error) => {
      settle()
      reject(error)
    }
    worker.on('message', onMessage).on('error', onError).on('exit', ended)
    worker.postMessage(task)
  })
}

/** Reports runs in the order of their tasks, so that the output does not depend on the threads. */
function ordered({ run }: Watching): (made: Run, index: number) => void {
  const early = new Map<number, Run>()
  let due = 0
  return (made, index) => {
    early.set(index, made)
    for (let one = early.get(due); one !== undefined; one = early.get(due)) {
      early.delete(due)
      run(one, due++)
    }
  }
}
