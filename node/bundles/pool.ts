/** Worker threads for bundles, each with a queue, which all peers of a process share (SPEC D12). */

import { getCompileCacheDir } from 'node:module'
import { dirname, extname } from 'node:path'
import { Worker } from 'node:worker_threads'
import { hasCode } from '../../src/error-codes.ts'
import { decodeError } from '../../src/errors.ts'
import { LOADING } from '../startup/loading.ts'
import type { Answer, Request, ThreadData, Work, WorkResult } from './worker-messages.ts'

interface Waiting {
  cost: number
  resolve(result: unknown): void
  reject(error: Error): void
}

/** One thread, which is started by its first work at the latest, and again after it has died. */
class Thread {
  #worker: Worker | null = null
  readonly #waiting = new Map<number, Waiting>()
  #next = 0

  /** What its unfinished work costs. */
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
    // An idle thread does not keep the process alive.
    this.#worker!.ref()
    this.#worker!.postMessage({ id, work } satisfies Request, transfer)
    return promise
  }

  /** Ends the thread. Later work starts a new one. */
  async close(): Promise<void> {
    const worker = this.#worker
    const lost = this.#reset()
    await worker?.terminate()
    fail(lost)
  }

  /** @returns the unfinished work of the thread */
  #reset(): Waiting[] {
    this.#worker = null
    const lost = [...this.#waiting.values()]
    this.#waiting.clear()
    return lost
  }

  #start(workerData: ThreadData): Worker {
    // `.ts` in a checkout, `.js` in the built package.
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

/** Threads find compiled code only by a variable of the environment. */
function sharingCompiled(): NodeJS.ProcessEnv {
  const compiled = getCompileCacheDir()
  // Node adds a folder for its own version.
  return compiled === undefined ? process.env : { ...process.env, NODE_COMPILE_CACHE: dirname(compiled) }
}

function fail(lost: readonly Waiting[], cause?: Error): void {
  for (const { reject } of lost) reject(new Error('the thread for bundles ended during its work', { cause }))
}

/** How long work takes, in pieces that are stored or read. Of an unpacked bundle only the name is known. */
function costOf(work: Work): number {
  if (work.kind === 'unpack') return 2 * work.pieces.length
  if (work.kind === 'verify' || work.kind === 'reuse') return work.pieces.length
  return work.kind === 'inspect' ? WORTH_A_THREAD / 4 : 1
}

/** Work that takes as long as starting a thread, which also needs 10 MB: below it, no further thread is started. */
const WORTH_A_THREAD = 64

const threads: Thread[] = []
let pools = 0

export class Pool {
  readonly #most: number
  readonly #running = new Set<Promise<unknown>>()
  #isClosed = false

  /** @param most number of threads that may share the work */
  constructor(most: number) {
    this.#most = most
    pools += 1
    while (threads.length < most) threads.push(new Thread())
  }

  /** Starts a thread for expected work on unpacked bundles. If the host refuses it, that work tries again. */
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

  /** The last pool ends the threads, which rejects its running work. Other pools wait for theirs. */
  async close(): Promise<void> {
    if (this.#isClosed) return
    this.#isClosed = true
    pools -= 1
    if (pools === 0) await Promise.all(threads.map((thread) => thread.close()))
    else await Promise.allSettled(this.#running)
  }
}
