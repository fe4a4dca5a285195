/** A pool of worker threads for bundle I/O. Each thread has its own queue, and all peers in a process share the threads. */

import { extname } from 'node:path'
import { Worker } from 'node:worker_threads'
import { hasCode } from '../../../src/error-codes.ts'
import { decodeError } from '../../../src/errors.ts'
import { LOADING, sharingCompiled } from '../../base/startup/loading.ts'
import type { Answer, Request, ThreadData, Work, WorkResult } from './worker-messages.ts'

interface Waiting {
  cost: number
  resolve(result: unknown): void
  reject(error: Error): void
}

/** A worker thread that is started on demand, and restarted on demand if it dies. Unfinished work is rejected when the thread exits. */
class Thread {
  #worker: Worker | null = null
  readonly #waiting = new Map<number, Waiting>()
  #next = 0

  /** The total cost of the thread's unfinished work. */
  get load(): number {
    let load = 0
    for (const { cost } of this.#waiting.values()) load += cost
    return load
  }
  get runs(): boolean {
    return this.#worker !== null
  }

  begin(data: ThreadData): void {
    if (this.#worker !== null) return
    this.#worker = this.#start(data)
    this.#worker.unref()
  }

  run(work: Work, transfer: ArrayBuffer[]): Promise<unknown> {
    this.begin({ isForUnpacked: false })
    const id = this.#next++
    const { promise, resolve, reject } = Promise.withResolvers<unknown>()
    this.#waiting.set(id, { cost: costOf(work), resolve, reject })
    // Keep the process alive only while the thread has work.
    this.#worker!.ref()
    this.#worker!.postMessage({ id, work } satisfies Request, transfer)
    return promise
  }

  /** Terminates the thread. Later work starts a new thread. */
  async close(): Promise<void> {
    const worker = this.#worker
    const lost = this.#reset()
    await worker?.terminate()
    fail(lost)
  }

  /** Forgets the worker and returns its unfinished work. */
  #reset(): Waiting[] {
    this.#worker = null
    const lost = [...this.#waiting.values()]
    this.#waiting.clear()
    return lost
  }

  #start(workerData: ThreadData): Worker {
    // The extension is `.ts` in a source checkout and `.js` in the built package.
    const worker = new Worker(new URL(`./worker${extname(import.meta.filename)}`, import.meta.url), {
      name: 'bundles',
      workerData,
      execArgv: [...LOADING],
      env: sharingCompiled()
    })
    let cause: Error | undefined
    worker.on('message', (answer: Answer) => this.#settle(answer))
    worker.on('error', (error) => {
      cause = error as Error
    })
    worker.on('exit', () => {
      if (this.#worker === worker) fail(this.#reset(), cause)
    })
    return worker
  }

  #settle(answer: Answer): void {
    const waiting = this.#waiting.get(answer.id)
    this.#waiting.delete(answer.id)
    if (this.#waiting.size === 0) this.#worker?.unref()
    if (answer.ok) waiting?.resolve(answer.result)
    else waiting?.reject(decodeError(answer.error))
  }
}

function fail(lost: readonly Waiting[], cause?: Error): void {
  for (const { reject } of lost)
    reject(new Error('the bundle worker thread exited before it finished its work', { cause }))
}

/**
 * Estimates the cost of a job, where storing or reading one piece costs 1. `inspect` has a fixed cost because the bundle's size
 * is unknown here.
 */
function costOf(work: Work): number {
  if (work.kind === 'unpack') return 2 * work.pieces.length
  if (work.kind === 'verify' || work.kind === 'reuse') return work.pieces.length
  return work.kind === 'inspect' ? WORTH_A_THREAD / 4 : 1
}

/**
 * The cost of starting a thread, in the units of `costOf`. Each thread also uses 10 MB of memory, so another thread is started
 * only if the backlog exceeds this cost.
 */
const WORTH_A_THREAD = 64

const threads: Thread[] = []
let pools = 0

/** A handle to the shared threads. It sends each job to the thread that can start the job soonest. */
export class Pool {
  readonly #most: number
  readonly #running = new Set<Promise<unknown>>()
  #isClosed = false

  /** @param most The maximum number of threads to use. */
  constructor(most: number) {
    this.#most = most
    pools += 1
    while (threads.length < most) threads.push(new Thread())
  }

  /** Starts a thread ahead of expected work on unpacked bundles. If the system cannot start the thread now, the first job tries again. */
  begin(): void {
    try {
      threads[0]!.begin({ isForUnpacked: true })
    } catch (error) {
      if (!hasCode(error, 'ERR_WORKER_INIT_FAILED')) throw error
    }
  }

  async run<W extends Work>(work: W, transfer: ArrayBuffer[] = []): Promise<WorkResult[W['kind']]> {
    const delayOf = ({ load, runs }: Thread): number => load + (runs ? 0 : WORTH_A_THREAD)
    const thread = threads.slice(0, this.#most).reduce((least, one) => (delayOf(one) < delayOf(least) ? one : least))
    const running = thread.run(work, transfer)
    this.#running.add(running)
    try {
      return (await running) as WorkResult[W['kind']]
    } finally {
      this.#running.delete(running)
    }
  }

  /** Closing the last pool terminates the threads and rejects any running work. Closing any other pool waits for its work to finish. */
  async close(): Promise<void> {
    if (this.#isClosed) return
    this.#isClosed = true
    pools -= 1
    if (pools === 0) await Promise.all(threads.map((thread) => thread.close()))
    else await Promise.allSettled(this.#running)
  }
}
