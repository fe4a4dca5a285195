/**
 * A peer under check with a real state directory (SPEC Q5), for code that keeps files. It uses the runtime of hosted
 * processes within this process, and is some thirty times slower than the stage in memory.
 */
import { access, constants, mkdtemp, readdir, readFile, statfs } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { withHooks } from '../../../src/spec/crash-points.ts'
import type { CodeClock } from '../../../src/spec/memory-stage.ts'
import { answerOfOther } from '../../../src/spec/other-classes.ts'
import { passed } from '../../../src/spec/plain-values.ts'
import { isSameButFor, type RerunConditions } from '../../../src/spec/rerun.ts'
import type { OtherClasses } from '../../../src/spec/specification.ts'
import { type Hooks, RerunDiffers, type Stage, type Subject } from '../../../src/spec/stage.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { simulationSpace } from '../../../src/versions/state-store.ts'
import { removeTreeSync } from '../../files/removed-trees.ts'
import type { TransformPlan } from '../../host-protocol/host.ts'
import { ObjectRuntime, type RuntimeOutward } from '../../runtime/object-runtime.ts'
import { Transform } from '../../runtime/transform.ts'
import { ObjectState } from '../../sqlite/object-state.ts'
import { isIdempotent, type LinkedCode, linksOf, withRetries } from './code.ts'
import { SimulatedProcess } from './file-crash-points.ts'

const PEER = 'peer-under-check'
const STOP_MS = 1_000
/** A call whose files are in memory takes less time than this. */
const PATIENCE_MS = 25

export interface DiskSurroundings {
  /** Directory for the states of peers. @default in memory, where there is room */
  parent?: string | undefined
  rerun?: RerunConditions
  others?: OtherClasses | undefined
  /** For histories in which time passes. @default the code has the time of the machine */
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
    await subject.begin()
    return subject
  }

  patience(): Promise<void> {
    return setTimeout(PATIENCE_MS)
  }

  hasAskedForTime(): boolean {
    return this.#around.clock?.isRead === true
  }
}

/** Free space that a file system in memory must have for the states of small histories. */
const MIN_FREE_BYTES = 256 * 1024 * 1024

/** Files in memory survive the kill of a process, which is all that a check does, and need no sync. */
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

class DiskSubject implements Subject {
  readonly #code: LinkedCode
  readonly #directory: string
  readonly #hooks: Hooks
  /** Null after a failed upgrade. */
  #runtime: ObjectRuntime | null = null
  #process: SimulatedProcess
  #attempt = 1
  #upgraded = false
  #simulated = false
  #calls = 0

  readonly #rerun: RerunConditions
  readonly #outward: RuntimeOutward
  readonly #clock: CodeClock | undefined

  constructor(code: LinkedCode, directory: string, hooks: Hooks, { rerun = {}, others, clock }: DiskSurroundings) {
    this.#outward = outwardOf(others, hooks)
    this.#rerun = rerun
    this.#clock = hooks.isTimed === true ? clock : undefined
    this.#code = code
    this.#directory = directory
    this.#hooks = hooks
    this.#process = new SimulatedProcess(hooks)
  }

  begin(): Promise<void> {
    return this.#start()
  }

  async call(version: number, method: string, args: readonly Value[]): Promise<Value> {
    this.#calls += 1
    const call = { version, method, args: passed(args) as Value[], callId: `call-${this.#calls}`, held: false }
    const process = this.#process
    // A caller that was killed with the callee does not retry.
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
        throw new RerunDiffers('the transform function made another state when it ran a second time')
    }
    this.#attempt = attempt
    this.#upgraded = true
    await this.#start()
  }

  async restart(): Promise<void> {
    const ended = this.#process.end()
    this.#running.crash(new Error('the check killed it'))
    this.#runtime = null
    await ended
    await this.#start()
  }

  async elapse(ms: number): Promise<void> {
    if (this.#clock === undefined) throw new Error('this node has the time of the machine')
    await this.#clock.elapse(ms)
  }

  async close(): Promise<void> {
    this.#clock?.release()
    await this.#stop()
    // Asynchronous removal takes longer than most histories.
    removeTreeSync(this.#directory)
  }

  async #start(): Promise<void> {
    this.#clock?.begin()
    const links = linksOf(this.#code, this.#upgraded, this.#simulated)
    const plan = { object: 'checked', peer: PEER, group: null, attemptDirectory: this.#at(this.#attempt), links }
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

  /** @returns the new attempt */
  async #transform(): Promise<number> {
    const { old, new: next, transform } = this.#code
    const attempts = (await readdir(this.#directory)).map(Number)
    const attempt = Math.max(this.#attempt, ...attempts) + 1
    const plan: TransformPlan = {
      object: 'checked',
      peer: PEER,
      group: null,
      module: transform,
      from: old.version,
      to: next.version,
      skipped: [],
      carried: [],
      futures: this.#simulated ? [next.version] : [],
      oldDirectory: this.#at(this.#attempt),
      newDirectory: this.#at(attempt)
    }
    const running = await Transform.warm(plan, { log: () => undefined, progress: () => undefined })
    await running.run(0)
    return attempt
  }

  /** The state of an attempt: spaces of the store, and files by their paths. */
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

const outwardOf = (others: OtherClasses | undefined, hooks: Hooks): RuntimeOutward => ({
  call: async (call) => passed(answerOfOther(others, { ...call, args: passed(call.args) }, hooks)),
  members: () => [],
  log: () => undefined,
  faulty: () => undefined,
  fatal: (error) => {
    throw error
  }
})
