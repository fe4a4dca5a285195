/** Runs tests in mocha processes, several at a time; what each prints is shown whole when it has ended. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { availableParallelism, cpus, freemem, setPriority, tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { LOADING } from '../../../node/startup/package.ts'
import type { Outcome } from './reporter.ts'

/** What one mocha process runs. */
export interface Batch {
  /** Files, and options of mocha. */
  args: string[]
  /** It needs only the processor, and runs at low priority beside tests with bounds in real time. */
  computes: boolean
}

export interface PoolInit {
  /** How many batches run at a time; more of those that wait, while the processors have time left. */
  lanes: number
  /** The longest that a batch may take; then it is ended, and has failed. */
  boundMs: number
  /** Takes what a batch printed. */
  print: (text: string) => void
  /** @default that of this machine */
  spare?: Pick<Spare, 'share'>
}

/** Niceness of batches that compute: a third of the processor beside one of normal priority. */
const LOW_PRIORITY = 5
/** A batch that was begun has loaded its tests by then, and shows what it takes. */
const POLL_MS = 4_000
/** Half of one of two processors: what a batch that waits takes on average. */
const ENOUGH_SPARE = 0.25
/** Each has some hundred MiB in memory. */
const MOST_MORE = 4

/** Runs a command with a private disk in memory at TMPDIR, which ends with its last process. */
const ON_OWN_DISK = ['unshare', '--mount', 'sh', '-c', 'mount -t tmpfs tmpfs "$TMPDIR" && exec "$0" "$@"']
/** All tests together leave some hundred MiB at a time. */
const LEAST_MEMORY_BYTES = 4 * 2 ** 30

export class Pool {
  readonly #init: PoolInit
  readonly #directory = mkdtempSync(join(tmpdir(), 'upstart-test-'))
  /** Temporary files of the tests. Short: paths of sockets have a hundred characters. */
  readonly #files = mkdtempSync(join(tmpdir(), 'ut-'))
  /**
   * What is durable is synced all the time, and tests would wait for the disk longer than for anything else. Only root may
   * mount one in memory.
   */
  readonly #before = canMount(this.#files) ? ON_OWN_DISK : []
  readonly #running = new Set<ChildProcess>()
  #started = 0

  constructor(init: PoolInit) {
    this.#init = init
  }

  /**
   * Begins them in their order, but every second lane with those that compute, so that waiting and computing go on
   * beside each other for as long as there are both. One more that waits begins whenever the processors have time for it.
   * @returns the outcome of each, in the order of their ends
   */
  async run(batches: readonly Batch[]): Promise<Outcome[]> {
    const computing = batches.filter((one) => one.computes)
    const waiting = batches.filter((one) => !one.computes)
    const outcomes: Outcome[] = []
    const lane = async (first: Batch[], then: Batch[]): Promise<void> => {
      for (let batch = first.shift() ?? then.shift(); batch !== undefined; batch = first.shift() ?? then.shift())
        outcomes.push(await this.#mocha(batch))
    }
    const more = new Set<Promise<void>>()
    const spare = this.#init.spare ?? new Spare()
    const polls = setInterval(() => {
      if (spare.share() < ENOUGH_SPARE || more.size === MOST_MORE) return
      const batch = waiting.shift()
      if (batch === undefined) return
      const one = lane([batch], []).finally(() => more.delete(one))
      more.add(one)
    }, POLL_MS)
    try {
      await Promise.all(
        Array.from({ length: this.#init.lanes }, (_, index) =>
          index % 2 === 0 ? lane(waiting, computing) : lane(computing, waiting)
        )
      )
      await Promise.all(more)
    } finally {
      clearInterval(polls)
    }
    return outcomes
  }

  /** Ends what runs, with the processes that it started, and clears away. */
  close(): void {
    for (const child of this.#running) endGroup(child)
    for (const directory of [this.#directory, this.#files])
      rmSync(directory, { recursive: true, force: true, maxRetries: 5 })
  }

  async #mocha({ args, computes }: Batch): Promise<Outcome> {
    const { boundMs, print } = this.#init
    this.#started += 1
    const file = join(this.#directory, `${this.#started}.json`)
    const reporter = [
      '--reporter',
      resolve('scripts/src/test-runner/reporter.ts'),
      '--reporter-option',
      `outcome=${file}`
    ]
    // Half of the start of a process is compiling: what one of them has compiled is there for all.
    const env = {
      ...process.env,
      TMPDIR: this.#files,
      NODE_COMPILE_CACHE: join(this.#directory, 'compiled'),
      UPSTART_TEST_PACKED: this.#directory,
      // Half of the rest is loading libraries, of which there are few files.
      NODE_OPTIONS: [process.env['NODE_OPTIONS'], ...LOADING].join(' ')
    }
    // How long computing takes depends on other load: only tests that wait have bounds of their own.
    const timeout = computes ? ['--timeout', String(boundMs)] : []
    // A group of its own, so that no process of its group outlives it.
    const [command, ...rest] = [...this.#before, 'mocha', ...reporter, ...timeout, ...args]
    const child = spawn(command!, rest, {
      env,
      detached: true,
      stdio: ['ignore', 'pipe', 'pipe']
    })
    this.#running.add(child)
    let end = ''
    const bound = setTimeout(() => {
      end = `was ended after ${boundMs / 1000} s`
      endGroup(child)
    }, boundMs)
    let output = ''
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding('utf8').on('data', (text: string) => {
        // A single batch is watched: print it as it comes.
        if (this.#init.lanes === 1) print(text)
        else output += text
      })
    child.once('exit', (code, signal) => {
      end ||= signal === null ? `ended with exit code ${code}` : `ended by ${signal}`
      endGroup(child)
    })
    child.once('spawn', () => {
      if (computes) setPriority(child.pid!, LOW_PRIORITY)
    })
    try {
      await once(child, 'close')
    } catch (error) {
      end = `did not start: ${String(error)}`
    }
    clearTimeout(bound)
    this.#running.delete(child)
    print(output)
    return outcomeOf(file, `mocha ${args.join(' ')} ${end}`, child.exitCode === 0)
  }
}

function canMount(directory: string): boolean {
  if (freemem() < LEAST_MEMORY_BYTES) return false
  const [command, ...rest] = [...ON_OWN_DISK, 'true']
  return spawnSync(command!, rest, { env: { ...process.env, TMPDIR: directory }, stdio: 'ignore' }).status === 0
}

/** A mocha that died, was ended, or failed outside of any test must not pass for its counts. */
function outcomeOf(file: string, end: string, endedWell: boolean): Outcome {
  let outcome: Outcome
  try {
    outcome = JSON.parse(readFileSync(file, 'utf8')) as Outcome
  } catch (cause) {
    return { passed: 0, failed: 1, skipped: 0, failures: `${end}, without its outcome: ${String(cause)}\n`, times: [] }
  }
  if (endedWell || outcome.failed > 0) return outcome
  return { ...outcome, failed: 1, failures: `${end}, after its tests had passed\n` }
}

function endGroup({ pid }: ChildProcess): void {
  if (pid === undefined) return
  try {
    process.kill(-pid, 'SIGKILL')
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error
  }
}

interface Times {
  /** Of all processors, ms. */
  all: number
  /** Idle, or used by processes of low priority. */
  spare: number
}

/** Spare processor time, by which a run decides whether one more batch of tests fits beside the others. */
export class Spare {
  readonly #readTimes: () => Times
  #last: Times

  /** @param readTimes what processors did since some moment in the past */
  constructor(readTimes: () => Times = processorTimes) {
    this.#readTimes = readTimes
    this.#last = readTimes()
  }

  /** @returns the share since the last call, from 0 to 1 */
  share(): number {
    const [now, last] = [this.#readTimes(), this.#last]
    this.#last = now
    return now.all > last.all ? (now.spare - last.spare) / (now.all - last.all) : 0
  }
}

function processorTimes(): Times {
  const found = cpus()
  // This process may use but some of them, and what the others do says nothing.
  if (found.length !== availableParallelism()) return { all: 0, spare: 0 }
  const sum = { all: 0, spare: 0 }
  for (const { times } of found) {
    sum.all += times.user + times.nice + times.sys + times.idle + times.irq
    sum.spare += times.idle + times.nice
  }
  return sum
}
