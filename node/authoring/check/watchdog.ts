/**
 * Identifies the call that makes a check hang. Code in an infinite loop cannot report the problem, so a worker
 * thread monitors the code and kills the process. If the code awaits a promise that never settles, the process exits by itself.
 * In both cases the name of the call is written to a file.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { flushCompileCache } from 'node:module'
import { join } from 'node:path'
import { isMainThread, Worker, workerData } from 'node:worker_threads'
import type { Member, Stage, Subject } from '../../../src/spec/stages/stage.ts'

/**
 * The time limit for one call. It counts CPU time, so that a busy machine does not fail a check. For comparison, a check makes
 * thousands of calls per second in memory, and hundreds on disk.
 */
export const STUCK_MS = 30_000
/** Marks the name of a call that has an argument such as Infinity. */
export const UNUSUAL_CALL = 'with an unusual argument'
/** A call that waits without using the CPU is stopped after this multiple of the time limit. */
const WAIT_FACTOR = 10
const IMPORT_FACTOR = 20
/** The number of times that the thread polls within one time limit. */
const POLLS = 10
/** The shared memory holds an update counter, the length of the current call's name, its multiple of the time limit, and from this offset on its name. */
const TEXT_AT = 12
const TEXT_BYTES = 256

interface Watched {
  shared: SharedArrayBuffer
  file: string
  stuckMs: number
}

const fileIn = (directory: string): string => join(directory, 'stuck')

/** Returns which call made the check hang and how, or null if no call did. */
export function stuckIn(directory: string): string | null {
  const file = fileIn(directory)
  return existsSync(file) ? readFileSync(file, 'utf8') : null
}

/**
 * Publishes the name of the most recently started call in shared memory, and clears it when no call is running. The worker
 * thread at the end of this file kills the process if that memory stays unchanged for too long during a call.
 */
export class Watchdog {
  readonly #shared = new SharedArrayBuffer(TEXT_AT + TEXT_BYTES)
  readonly #numbers = new Int32Array(this.#shared, 0, 3)
  readonly #text = Buffer.from(this.#shared, TEXT_AT)
  #running = { calls: 0 }

  constructor(directory: string, stuckMs: number) {
    const watched: Watched = { shared: this.#shared, file: fileIn(directory), stuckMs }
    new Worker(import.meta.filename, { workerData: watched, execArgv: [] }).unref()
    process.once('beforeExit', () => report(watched, 'waits for a promise that never settles'))
  }

  /** Returns a stage whose calls are watched. */
  wrap(stage: Stage): Stage {
    const { name, patience } = stage
    return {
      name,
      open: async (hooks) => this.#wrapSubject(await stage.open(hooks)),
      hasAskedForTime: () => stage.hasAskedForTime?.() === true,
      ...(patience === undefined ? {} : { patience: patience.bind(stage) })
    }
  }

  #wrapSubject(subject: Subject): Subject {
    const members = subject.members?.map((one): Member => {
      const setAway = (isAway: boolean) => this.watch('bringing a member back online', () => one.setAway(isAway))
      return { ...this.#wrapNode(one), setAway }
    })
    return {
      ...this.#wrapNode(subject),
      ...(members && { members }),
      elapse: (ms) => this.watch('a timer', () => subject.elapse(ms)),
      close: () => {
        this.forget()
        return subject.close()
      }
    }
  }

  #wrapNode(node: Subject | Member): Omit<Member, 'setAway'> {
    return {
      call: (version, method, args) => this.watch(`${method}@${version}`, () => node.call(version, method, args)),
      simulate: () => this.watch('starting the future adapter', () => node.simulate()),
      upgrade: (after) => this.watch('the migration, or starting the new object,', () => node.upgrade(after)),
      restart: () => {
        this.forget()
        return this.watch('restarting the object', () => node.restart())
      }
    }
  }

  /** Loads the code under the watchdog. That may take much longer than a call, because each module has its own copy of its libraries. */
  watchImport(load: () => Promise<void>): Promise<void> {
    return this.watch('importing the modules', load, IMPORT_FACTOR)
  }

  /** Runs a call under the watchdog. @param what the name under which the call is reported if it hangs */
  watch<Result>(what: string, run: () => Promise<Result>, limitFactor = 1): Promise<Result> {
    const running = this.#running
    this.#numbers[2] = limitFactor
    running.calls += 1
    this.#note(what)
    const result = run()
    const ended = () => {
      running.calls -= 1
      if (this.#running.calls === 0) this.#note('')
    }
    result.then(ended, ended)
    return result
  }

  /** Stops tracking the running calls. It is used when an object is killed, because its calls never finish. */
  forget(): void {
    this.#running = { calls: 0 }
    this.#note('')
  }

  #note(what: string): void {
    this.#numbers[0]! += 1
    this.#numbers[1] = what === '' ? 0 : this.#text.write(what)
  }
}

/**
 * Writes the name of the running call to the file, and returns whether a call was running. A delay between calls is not
 * reported, because evaluating a specification can legitimately take a long time.
 */
function report({ shared, file }: Watched, how: string): boolean {
  const [, length = 0] = new Int32Array(shared, 0, 2)
  if (length > 0) writeFileSync(file, `${Buffer.from(shared, TEXT_AT, length).toString()} ${how}`)
  return length > 0
}

if (!isMainThread && workerData?.shared !== undefined) {
  // Save the compile cache now, because this thread runs until its process is killed.
  flushCompileCache()
  const watched = workerData as Watched
  const numbers = new Int32Array(watched.shared, 0, 3)
  let seen = -1
  let polls = 0
  let began = process.cpuUsage()
  setInterval(() => {
    const now = Atomics.load(numbers, 0)
    if (now !== seen) {
      ;[seen, polls, began] = [now, 0, process.cpuUsage()]
      return
    }
    const factor = Math.max(1, numbers[2]!)
    const stuckMs = watched.stuckMs * factor
    polls += 1 / factor
    const { user, system } = process.cpuUsage(began)
    const how =
      (user + system) / 1000 >= stuckMs
        ? `did not finish within ${stuckMs / 1000} s of CPU time`
        : polls >= POLLS * WAIT_FACTOR
          ? `did not finish within ${(stuckMs * WAIT_FACTOR) / 1000} s`
          : undefined
    if (how !== undefined && report(watched, how)) process.kill(process.pid, 'SIGKILL')
  }, watched.stuckMs / POLLS)
}
