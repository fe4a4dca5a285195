/**
 * Runs the peer under check with a real state directory, for code that uses files (SPEC Q5). It uses the runtime of hosted
 * processes inside this process, and is about 30 times slower than the in-memory stage.
 */

import { access, constants, mkdtemp, readdir, readFile, statfs } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import type { OtherClasses } from '../../../src/spec/model/specification.ts'
import { withHooks } from '../../../src/spec/stages/crash-points.ts'
import type { CodeClock } from '../../../src/spec/stages/memory-stage.ts'
import { answerOfOther } from '../../../src/spec/stages/other-classes.ts'
import { passed } from '../../../src/spec/stages/plain-values.ts'
import { isSameButFor, type RerunConditions } from '../../../src/spec/stages/rerun.ts'
import { type Hooks, RerunDiffers, type Stage, type Subject } from '../../../src/spec/stages/stage.ts'
import { StandIn } from '../../../src/spec/stages/stand-in.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { PROVIDED } from '../../../src/versions/chain-interface.ts'
import { simulationSpace } from '../../../src/versions/state-store.ts'
import { removeTreeSync } from '../../base/files/removed-trees.ts'
import { ObjectState } from '../../base/sqlite/object-state.ts'
import { ObjectRuntime, type RuntimeOutward } from '../../peer/runtime/object-runtime.ts'
import { Transform } from '../../peer/runtime/transform.ts'
import { CHECKED, isIdempotent, type LinkedCode, planTransform, selectLinks, withRetries } from './code.ts'
import { SimulatedProcess } from './file-crash-points.ts'

const STOP_MS = 1_000
/**
 * A call finishes within this time if its files are on an in-memory file system. A call that takes longer is assumed to be waiting
 * for another call.
 */
const PATIENCE_MS = 25

export interface DiskSurroundings {
  /** The directory in which state directories are created. @default an in-memory file system, if it has enough space */
  parent?: string | undefined
  rerun?: RerunConditions
  others?: OtherClasses | undefined
  /** Returns the provided functions for one history. @default there are none */
  openStandIn?(): StandIn
  /** The simulated clock for histories in which time passes. @default the code sees the real clock */
  clock?: CodeClock
}

export class DiskStage implements Stage {
  readonly name = 'on a disk'
  readonly #code: LinkedCode
  readonly #around: DiskSurroundings

  constructor(code: LinkedCode, around: DiskSurroundings = {}) {
    this.#code = code
    this.#around = around
  }

  async open(hooks: Hooks = {}): Promise<Subject> {
    const parent = this.#around.parent ?? (await parentDirectory())
    const directory = await mkdtemp(join(parent, 'upstart-check-'))
    const subject = new DiskSubject(this.#code, directory, hooks, this.#around)
    await subject.start()
    return subject
  }

  patience(): Promise<void> {
    return setTimeout(PATIENCE_MS)
  }

  hasAskedForTime(): boolean {
    return this.#around.clock?.isRead === true
  }
}

/** An in-memory file system needs this much free space to hold the state of small histories. */
const MIN_FREE_BYTES = 256 * 1024 * 1024

/**
 * Chooses where to create state directories. It prefers an in-memory file system, where syncs cost nothing. That is safe
 * because a check only kills processes and never simulates a power loss.
 */
export async function parentDirectory(): Promise<string> {
  const memory = '/dev/shm'
  try {
    await access(memory, constants.W_OK)
    const { bavail, bsize } = await statfs(memory)
    return bavail * bsize >= MIN_FREE_BYTES ? memory : tmpdir()
  } catch {
    return tmpdir()
  }
}

/**
 * The peer that one history runs against. It owns a temporary directory with one subdirectory for each upgrade attempt, and
 * runs at most one object at a time.
 */
class DiskSubject implements Subject {
  readonly #code: LinkedCode
  readonly #directory: string
  readonly #hooks: Hooks
  /** The running object, or null if it is stopped, as it is after a failed upgrade. */
  #runtime: ObjectRuntime | null = null
  #process: SimulatedProcess
  #attempt = 1
  #upgraded = false
  #simulated = false
  #calls = 0

  readonly #rerun: RerunConditions
  readonly #outward: RuntimeOutward
  readonly #clock: CodeClock | undefined

  constructor(
    code: LinkedCode,
    directory: string,
    hooks: Hooks,
    { rerun = {}, others, openStandIn, clock }: DiskSurroundings
  ) {
    this.#outward = createOutward(others, hooks, openStandIn?.())
    this.#rerun = rerun
    this.#clock = hooks.isTimed === true ? clock : undefined
    this.#code = code
    this.#directory = directory
    this.#hooks = hooks
    this.#process = new SimulatedProcess(hooks)
  }

  async call(version: number, method: string, args: readonly Value[]): Promise<Value> {
    this.#calls += 1
    const call = { version, method, args: passed(args) as Value[], callId: `call-${this.#calls}`, held: false }
    const process = this.#process
    // If the simulated process was killed, the caller was killed too and does not retry.
    const mayRetry = () => this.#process === process && isIdempotent(this.#code, version, method)
    return passed(await withRetries(mayRetry, () => process.run(async () => await this.#running.call(call))))
  }

  async simulate(): Promise<void> {
    const { future } = this.#code
    if (this.#simulated || this.#upgraded || future === null) return
    await this.#process.run(() => this.#running.simulate(future))
    this.#simulated = true
  }

  async upgrade(interruptedAfter?: number): Promise<void> {
    await this.#stop()
    const { repeatably = (run) => run(), opaque } = this.#rerun
    const attempt = await (interruptedAfter === undefined ? this.#transform() : repeatably(() => this.#transform()))
    if (interruptedAfter !== undefined) {
      const second = await repeatably(() => this.#transform())
      if (!isSameButFor(opaque, await this.#contents(attempt), await this.#contents(second)))
        throw new RerunDiffers('the migration produced a different state when it ran a second time')
    }
    this.#attempt = attempt
    this.#upgraded = true
    await this.start()
  }

  async restart(): Promise<void> {
    const ended = this.#process.end()
    this.#running.crash(new Error('the check killed the object'))
    this.#runtime = null
    await ended
    await this.start()
  }

  async elapse(ms: number): Promise<void> {
    if (this.#clock === undefined) throw new Error('cannot advance time, because this peer uses the real clock')
    await this.#clock.elapse(ms)
  }

  async close(): Promise<void> {
    this.#clock?.release()
    await this.#stop()
    // Remove the directory synchronously, because asynchronous removal takes longer than most histories.
    removeTreeSync(this.#directory)
  }

  async start(): Promise<void> {
    this.#clock?.begin()
    const links = selectLinks(this.#code, this.#upgraded, this.#simulated)
    const plan = { ...CHECKED, attemptDirectory: this.#at(this.#attempt), links }
    const runtime = await ObjectRuntime.warm(plan, this.#outward, (construct, link) =>
      withHooks(construct, link.interface, this.#hooks)
    )
    this.#process = new SimulatedProcess(this.#hooks)
    await this.#process.run(() => runtime.start())
    runtime.serve()
    this.#runtime = runtime
  }

  async #stop(): Promise<void> {
    const runtime = this.#runtime
    this.#runtime = null
    if (runtime !== null) await this.#process.run(() => runtime.stop(STOP_MS))
    await this.#process.end()
  }

  get #running(): ObjectRuntime {
    if (this.#runtime === null) throw new Error('the object is not running')
    return this.#runtime
  }

  /** Runs the transform function into a new attempt directory, and returns the number of that attempt. */
  async #transform(): Promise<number> {
    const attempts = (await readdir(this.#directory)).map(Number)
    const attempt = Math.max(this.#attempt, ...attempts) + 1
    const directories = { oldDirectory: this.#at(this.#attempt), newDirectory: this.#at(attempt) }
    const plan = { ...planTransform(this.#code, this.#simulated), ...directories }
    const running = await Transform.warm(plan, { log: () => undefined, progress: () => undefined })
    await running.run(0)
    return attempt
  }

  /** Reads the complete state of an attempt: the key spaces of its store, and its files by path. */
  async #contents(attempt: number): Promise<Map<string, unknown>> {
    const contents = new Map<string, unknown>()
    const directory = this.#at(attempt)
    const state = new ObjectState(directory)
    for (const space of ['object', simulationSpace(this.#code.old.version)])
      contents.set(space, [...state.space(space).entries()])
    state.close()
    const files = join(directory, 'files')
    for (const entry of await readdir(files, { withFileTypes: true, recursive: true })) {
      const path = join(entry.parentPath, entry.name)
      contents.set(path.slice(files.length), entry.isFile() ? new Uint8Array(await readFile(path)) : 'directory')
    }
    return contents
  }

  #at(attempt: number): string {
    return join(this.#directory, String(attempt))
  }
}

const createOutward = (
  others: OtherClasses | undefined,
  hooks: Hooks,
  standIn = new StandIn(undefined)
): RuntimeOutward => ({
  call: async (call) =>
    call.class === PROVIDED
      ? await standIn.answer(call)
      : passed(answerOfOther(others, { ...call, args: passed(call.args) }, hooks)),
  members: () => [],
  log: () => undefined,
  faulty: () => undefined,
  fatal: (error) => {
    throw error
  }
})
