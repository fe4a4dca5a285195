/** Runs batches of test files in mocha processes, several at a time. A crash or a hang fails only the file that caused it. */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { freemem, tmpdir } from 'node:os'
import { join } from 'node:path'
import { processIds, readProcessFile, signal } from '../../../node/base/os/processes.ts'
import { LOADING } from '../../../node/base/startup/loading.ts'
import { trySandbox } from '../../../node/peer/processes/sandbox.ts'
import { type Exit, MochaProcess } from './mocha-process.ts'
import { emptyResult, type FileResult } from './reporter.ts'
import { Spare } from './spare.ts'

const SANDBOX = await trySandbox()

/** The work of one mocha process. */
export interface Batch {
  /** The paths of the test files, relative to the root of the repository. */
  files: string[]
  /** Additional arguments for mocha. */
  options: string[]
  /** Whether the batch is CPU-bound. Such a batch runs at a low priority, so that it does not delay tests with real-time deadlines. */
  computes: boolean
}

export interface PoolInit {
  /** How many batches run at a time. More start while the CPUs have spare time. */
  lanes: number
  /** Receives each file as soon as it is complete. */
  onFile: (result: FileResult) => void
  /** Receives each file again once its process has exited cleanly. Until then, the file may still turn out to leak or crash. */
  onPass?: (result: FileResult) => void
  /** Receives the titles of the tests and all other output as it arrives. @default output is shown only for failures */
  print?: ((text: string) => void) | undefined
  /** How long a process may be silent beyond the timeout of its current test, or while it loads. @default 5 minutes */
  graceMs?: number
  /** The source of spare CPU time measurements. @default measurements of this machine */
  spare?: Pick<Spare, 'share'>
}

const GRACE_MS = 300_000
/** The niceness of CPU-bound batches. They get a third of the CPU time of a batch with normal priority. */
const LOW_PRIORITY = 5
/**
 * Simulations and checks allocate many short-lived objects. A large young generation, collected by one thread, saves about a
 * fifth of their CPU time. Optimising only the hottest functions, as `scripts/swarm` does, saves about another tenth.
 */
const COMPUTING_FLAGS = [
  '--min-semi-space-size=64',
  '--max-semi-space-size=64',
  '--single-threaded-gc',
  '--invocation-count-for-turbofan=60000'
]
/** The number of lanes that prefer batches that mostly wait. The other lanes prefer CPU-bound batches. */
export const WAITING_LANES = 2
/** This interval is long enough for a new batch to load its tests, so that its CPU usage is visible at the next poll. */
const POLL_MS = 4_000
/** The spare share of CPU time that another batch needs. On average, a batch that mostly waits uses a quarter of two CPUs. */
const ENOUGH_SPARE = 0.25
/** Each additional batch needs a few hundred MiB of memory. */
const MAX_ADDITIONAL = 4

/** Runs a command with a private file system in memory at TMPDIR, which disappears with its last process. */
const ON_OWN_DISK = ['unshare', '--mount', 'sh', '-c', 'mount -t tmpfs tmpfs "$TMPDIR" && exec "$0" "$@"']
/** Together, the tests keep a few hundred MiB of temporary files at a time. */
const LEAST_MEMORY_BYTES = 4 * 2 ** 30

export class Pool {
  /** The CPU time that the processes needed to start and to load their files, which belongs to no single file. */
  loadingCpuMs = 0
  readonly #init: PoolInit
  readonly #directory = mkdtempSync(join(tmpdir(), 'upstart-test-'))
  /** The temporary files of the tests. The name is short, because the path of a socket has at most about 100 characters. */
  readonly #files = mkdtempSync(join(tmpdir(), 'ut-'))
  /** The product syncs often, so on a real disk the tests would mostly wait. They use a tmpfs if possible, which requires root. */
  readonly #before = canMount(this.#files) ? ON_OWN_DISK : []
  /** Each running process has a slot of its own, from 1 up, which selects its fleet in `test/harness/fleet.ts`. */
  readonly #running = new Map<number, MochaProcess>()
  readonly #results: FileResult[] = []
  #started = 0

  constructor(init: PoolInit) {
    this.#init = init
  }

  /**
   * Starts the batches in order. CPU-bound batches run concurrently with batches that mostly wait, as long as both kinds
   * remain. An additional waiting batch starts whenever there is spare CPU time.
   * @returns the result of each file, in the order of completion
   */
  async run(batches: readonly Batch[]): Promise<FileResult[]> {
    const computing = batches.filter((one) => one.computes)
    const waiting = batches.filter((one) => !one.computes)
    const lane = async (first: Batch[], then: Batch[]): Promise<void> => {
      for (let batch = first.shift() ?? then.shift(); batch !== undefined; batch = first.shift() ?? then.shift())
        await this.#runBatch(batch)
    }
    const additional = new Set<Promise<void>>()
    const spare = this.#init.spare ?? new Spare()
    const polls = setInterval(() => {
      if (spare.share() < ENOUGH_SPARE || additional.size === MAX_ADDITIONAL) return
      const batch = waiting.shift()
      if (batch === undefined) return
      const one = this.#runBatch(batch).finally(() => additional.delete(one))
      additional.add(one)
    }, POLL_MS)
    try {
      await Promise.all(
        Array.from({ length: this.#init.lanes }, (_, index) =>
          index < WAITING_LANES ? lane(waiting, computing) : lane(computing, waiting)
        )
      )
      await Promise.all(additional)
    } finally {
      clearInterval(polls)
    }
    return this.#results
  }

  /** Kills the remaining processes, and removes the temporary files. */
  close(): void {
    for (const mocha of this.#running.values()) mocha.kill()
    killUsersOf(this.#files)
    for (const directory of [this.#directory, this.#files])
      rmSync(directory, { recursive: true, force: true, maxRetries: 5 })
  }

  async #runBatch(batch: Batch): Promise<void> {
    const results: FileResult[] = []
    const exit = await this.#mocha(batch, (result) => {
      results.push(result)
      this.#report(result)
    })
    this.loadingCpuMs += exit.loadingCpuMs ?? 0
    if (exit.isComplete && exit.problem === undefined) for (const result of results) this.#init.onPass?.(result)
    const output = exit.output.trim() === '' ? '' : `\nThe output of the process ends with:\n${exit.output}\n`
    const failed = results.findLast((one) => one.failed > 0)
    if (exit.isComplete && failed !== undefined) failed.failures += output
    if (exit.isComplete && (failed !== undefined || exit.problem === undefined)) return

    const left = exit.isComplete ? [] : batch.files.filter((file) => !results.some((one) => one.file === file))
    const culprit = left.length === 1 ? left[0] : left.find((file) => file === exit.file)
    if (culprit === undefined && left.length > 1) {
      // No test is to blame, for example because a file does not load. Running each file alone shows which one it is.
      for (const file of left) await this.#runBatch({ ...batch, files: [file] })
      return
    }
    const file = culprit ?? ['mocha', ...batch.options, ...batch.files].join(' ')
    const failures = `\n  The process ${exit.problem ?? 'exited before the end of its tests'}.\n${output}`
    this.#report({ ...emptyResult(file), failed: 1, failures })
    if (left.length > 1) await this.#runBatch({ ...batch, files: left.filter((one) => one !== culprit) })
  }

  #report(result: FileResult): void {
    this.#results.push(result)
    this.#init.onFile(result)
  }

  async #mocha({ files, options, computes }: Batch, onFile: (result: FileResult) => void): Promise<Exit> {
    this.#started += 1
    let slot = 1
    while (this.#running.has(slot)) slot += 1
    const mocha = new MochaProcess({
      before: this.#before,
      nodeFlags: computes ? COMPUTING_FLAGS : [],
      args: [...options, ...files],
      env: {
        ...process.env,
        TMPDIR: this.#files,
        // Compilation is half of a process's startup time, so all processes share one compile cache.
        NODE_COMPILE_CACHE: join(this.#directory, 'compiled'),
        UPSTART_TEST_PACKED: this.#directory,
        UPSTART_TEST_SLOT: String(slot),
        // Most tests that deploy are not about the check. Those that are pass --effort.
        UPSTART_EFFORT: 'short',
        // The peers of the tests must install versions on a machine without a sandbox too.
        ...(SANDBOX.bwrap === null && { UPSTART_PEER_SANDBOX: 'auto' }),
        // Loading unbundled libraries would take half of the remaining startup time, so use the bundled libraries.
        NODE_OPTIONS: [process.env['NODE_OPTIONS'], ...LOADING].join(' ')
      },
      events: join(this.#directory, `${this.#started}.jsonl`),
      niceness: computes ? LOW_PRIORITY : 0,
      graceMs: this.#init.graceMs ?? GRACE_MS,
      onFile,
      print: this.#init.print
    })
    this.#running.set(slot, mocha)
    try {
      return await mocha.ended()
    } finally {
      this.#running.delete(slot)
    }
  }
}

/** Some processes, such as the peers of a practice fleet, leave mocha's group and lose their parent, but keep its TMPDIR. */
function killUsersOf(directory: string): void {
  if (process.platform !== 'linux') return
  for (const pid of processIds())
    if (readProcessFile(pid, 'environ', 'utf8').includes(`TMPDIR=${directory}`)) signal(pid, 'SIGKILL')
}

function canMount(directory: string): boolean {
  if (freemem() < LEAST_MEMORY_BYTES) return false
  const [command, ...rest] = [...ON_OWN_DISK, 'true']
  return spawnSync(command!, rest, { env: { ...process.env, TMPDIR: directory }, stdio: 'ignore' }).status === 0
}
