/** The worker thread for `performAll`. It receives tasks, and sends back their progress and results. */
import { parentPort } from 'node:worker_threads'
import { perform, type Task } from './outcome.ts'
import type { FromWorker } from './parallel-runs.ts'

const say = (message: FromWorker) => parentPort!.postMessage(message)

parentPort!.on('message', (task: Task) => say({ run: perform(task, (progress) => say({ progress })) }))
