/**
 * In-memory nodes for the check (SPEC Q5). They run the production `Chain` on a store that loses uncommitted writes in a crash.
 * They are fast enough for exhaustive testing. Unless directories are provided, they support only code that keeps its state in
 * the host's store.
 */

import type { MethodDeclaration } from '../../upgrade/manifest.ts'
import type { KeyValueStore, LinkState, SimulationContext, TransformContext, Value } from '../../versions/author-api.ts'
import { Chain } from '../../versions/chain.ts'
import { type ChainCall, type ChainComponents, type OutwardCall, PROVIDED } from '../../versions/chain-interface.ts'
import type { LinkInit } from '../../versions/link.ts'
import {
  CHAIN_SPACE,
  type LinkRole,
  QuarantineMarks,
  simulationSpace,
  spaceOf,
  withWriteCheck
} from '../../versions/state-store.ts'
import type { OtherClasses } from '../model/specification.ts'
import { withHooks } from './crash-points.ts'
import { MemoryStore } from './memory-store.ts'
import { answerOfOther } from './other-classes.ts'
import { passed } from './plain-values.ts'
import { isSameButFor, type RerunConditions } from './rerun.ts'
import { type CheckedCode, type Hooks, NeedsDirectory, RerunDiffers, type Stage, type Subject } from './stage.ts'
import { StandIn } from './stand-in.ts'
import { traced } from './trace.ts'

/** Provides directories for code that keeps files. Each upgrade gets new directories, identified by the number of upgrades so far. */
export interface NodeFiles {
  directory(upgrades: number, space: string): string
  /** Copies a space's files from an earlier upgrade. @param from the upgrade to copy from @default the previous upgrade */
  carry(upgrades: number, space: string, from?: number): void
  /** Whether a space contains any files. @default no space contains files */
  has?(upgrades: number, space: string): boolean
}

export interface MemorySurroundings {
  /** Runs the callback later, after all work that is ready now. */
  defer(callback: () => void): void
  /** The node's identity and its connections to other nodes. @default the node is alone */
  outside?: Partial<
    Pick<
      ChainComponents,
      | 'peer'
      | 'group'
      | 'outward'
      | 'members'
      | 'hosts'
      | 'log'
      | 'checkAnswer'
      | 'now'
      | 'after'
      | 'skipsWaits'
      | 'newCallId'
    >
  >
  /** The directories for the code. @default code that accesses its directory fails with NeedsDirectory */
  files?: NodeFiles
  /** The initial entries of the first object. @default none */
  state?: Readonly<Record<string, Value>>
  /** Controls how a transform function is rerun to check that it is deterministic. @default it is simply run again */
  rerun?: RerunConditions
  /** Stubs for the other classes that the code calls. @default the code calls no other classes */
  others?: OtherClasses | undefined
  /** Returns the provided functions of a node. It is called when the code first needs one. @default there are none */
  openStandIn?(): Pick<StandIn, 'answer'>
  /** A simulated clock. @default the code sees the real clock */
  clock?: CodeClock
  /** Whether the clock advances slightly between calls, so that values derived from the time are distinct. */
  isTicking?: boolean
  /** Receives a description of everything that the links do, for tracing a history. */
  trace?: (text: string) => void
}

/** A simulated clock for the code under test. It stands still during a call. */
export interface CodeClock {
  /** Called when a new process starts. It discards the timers of the previous process. */
  begin(): void
  tick(): void
  /** Advances the clock and runs the timers that become due. */
  elapse(ms: number): Promise<void>
  /** Switches back to the real clock. */
  release(): void
  /** Whether any code has read the clock. */
  isRead: boolean
}

export class MemoryStage implements Stage {
  readonly name = 'in memory'
  readonly #codes: readonly CheckedCode[]
  readonly #around: MemorySurroundings

  /** @param codes one class upgrade, or several consecutive upgrades whose simulation objects are stacked */
  constructor(codes: CheckedCode | readonly CheckedCode[], around: MemorySurroundings) {
    this.#codes = 'from' in codes ? [codes] : codes
    this.#around = around
  }

  async open(hooks: Hooks = {}): Promise<Subject> {
    const subject = new MemoryNode(this.#codes, this.#around, hooks)
    await subject.begin()
    return subject
  }

  hasAskedForTime(): boolean {
    return this.#around.clock?.isRead === true
  }
}

/**
 * One in-memory node, which runs an object and its simulation objects through a series of upgrades. Every restart or upgrade
 * builds a new chain, so only committed state survives it.
 */
export class MemoryNode implements Subject {
  readonly #codes: readonly CheckedCode[]
  readonly #around: MemorySurroundings
  readonly #hooks: Hooks
  #store = new MemoryStore()
  #chain!: Chain
  /** The number of completed upgrades, and the number of future simulation objects that are running. */
  #upgrades = 0
  #futures = 0
  #calls = 0
  #standIn: Pick<StandIn, 'answer'> | undefined
  /** Whether the code has accessed its directory. This is recorded because the code may have caught the resulting error. */
  #asksForFiles = false
  /** The simulated clock, or undefined if the code sees the real clock. */
  readonly #clock: CodeClock | undefined
  readonly #needsFiles = (): never => {
    this.#asksForFiles = true
    throw needsDirectory()
  }

  constructor(codes: readonly CheckedCode[], around: MemorySurroundings, hooks: Hooks = {}) {
    this.#codes = codes
    this.#around = around
    this.#hooks = hooks
    this.#clock = hooks.isTimed === true || around.isTicking === true ? around.clock : undefined
  }

  begin(): Promise<void> {
    const space = this.#store.space('object')
    this.#store.begin()
    for (const [key, value] of Object.entries(this.#around.state ?? {})) space.put(key, value)
    this.#store.commit()
    return this.#start()
  }

  answer(call: ChainCall): Promise<Value> {
    return this.#chain.call(call)
  }

  /** The version of the current object. */
  get current(): number {
    return this.#codes[this.#upgrades]?.from ?? this.#codes.at(-1)!.to
  }

  /** The highest version that the node serves. */
  get highest(): number {
    return this.#futures === 0 ? this.current : this.#codes[this.#upgrades + this.#futures - 1]!.to
  }

  /** The number of writes since the last migration or crash, including those that were rolled back. */
  get writes(): number {
    return this.#store.writes
  }

  /** Returns the kind of a method in a version that the node serves. */
  kindOf(version: number, method: string): MethodDeclaration['kind'] | undefined {
    return this.#links().findLast((link) => link.version <= version)?.interface.methods[method]?.kind
  }

  /** Returns the stored entries of the object or of a simulation object. */
  stored(space: string): Record<string, Value> {
    return Object.fromEntries(this.#store.space(space).entries())
  }

  /** Calls a method. The arguments and the result are copied, as they would be between two nodes. */
  async call(version: number, method: string, args: readonly Value[]): Promise<Value> {
    this.#tick()
    const call = { version, method, args: passed(args) as Value[], callId: this.#callId(), held: false }
    try {
      return passed(await this.#chain.answer(call))
    } finally {
      this.#mustBeInMemory()
    }
  }

  /** Runs a function. @throws NeedsDirectory if the code accessed its directory, even if it caught the error */
  async #inMemory<Result>(run: () => Promise<Result>): Promise<Result> {
    try {
      return await run()
    } finally {
      this.#mustBeInMemory()
    }
  }

  #mustBeInMemory(): void {
    if (this.#asksForFiles) throw needsDirectory()
  }

  /** Returns a call id that is unique across the group, because members deduplicate calls by id. */
  #callId(): string {
    this.#calls += 1
    return `${this.#around.outside?.peer ?? 'call'}-${this.#calls}`
  }

  async simulate(): Promise<void> {
    const next = this.#codes[this.#upgrades + this.#futures]
    if (next === undefined || next.future === null) return
    await this.#inMemory(() => this.#chain.add(this.#futureLink(next)))
    this.#futures += 1
  }

  /**
   * Stops the object gracefully, applies the given number of upgrades, and starts the object again. The intermediate versions
   * are skipped (SPEC R5).
   */
  advance(upgrades: number): Promise<void> {
    return this.#replaceStore(upgrades, async () => (upgrades > 0 ? await this.#transformed(upgrades) : this.#store))
  }

  upgrade(interruptedAfter?: number): Promise<void> {
    this.#tick()
    return this.#replaceStore(1, () =>
      interruptedAfter === undefined ? this.#transformed() : this.#transformedTwice(interruptedAfter)
    )
  }

  /** Stops the object gracefully, and starts it again on the store that `transform` returns. */
  async #replaceStore(upgrades: number, transform: () => Promise<MemoryStore>): Promise<void> {
    await this.#chain.drain()
    await this.#chain.stop()
    this.#store = await transform()
    this.#upgrades += upgrades
    this.#futures = Math.max(0, this.#futures - upgrades)
    await this.#start()
  }

  #repeatably(): Promise<MemoryStore> {
    const run = () => this.#transformed()
    return this.#around.rerun?.repeatably?.(run) ?? run()
  }

  /** Interrupts the transform function and runs it again, as happens after a crash. It must produce the same state from the same input. */
  async #transformedTwice(writes: number): Promise<MemoryStore> {
    const made = await this.#repeatably()
    let left = writes
    const interrupt = () => {
      if (left-- === 0) throw new Interruption('the check interrupted the migration')
    }
    await this.#transformed(1, interrupt).catch((error: unknown) => {
      if (!(error instanceof Interruption)) throw error
    })
    const again = await this.#repeatably()
    if (!isSameButFor(this.#around.rerun?.opaque, again.contents(), made.contents()))
      throw new RerunDiffers('the migration produced a different state when it was run again after an interruption')
    return made
  }

  async restart(): Promise<void> {
    this.#chain.crash(KILLED)
    this.#store = this.#store.crash()
    await this.#start()
  }

  async elapse(ms: number): Promise<void> {
    if (this.#clock === undefined) throw new Error('this node uses the real clock')
    await this.#clock.elapse(ms)
  }

  #tick(): void {
    if (this.#around.isTicking === true) this.#clock?.tick()
  }

  async close(): Promise<void> {
    this.#clock?.release()
    await this.#chain.drain()
    await this.#chain.stop()
  }

  /** Runs the transform function on a copy of the state, so that it can be run again, and returns the new store. */
  async #transformed(upgrades = 1, beforeWrite = (): void => undefined): Promise<MemoryStore> {
    const before = this.#upgrades
    const after = this.#upgrades + upgrades
    const from = this.current
    const { to, ways, transform: direct } = this.#codes[after - 1]!
    const transform = upgrades === 1 ? direct : ways!.get(from)!
    const skipped = this.#codes.slice(before, after - 1).map((code) => code.to)
    const old = this.#store.copy()
    const { files, outside } = this.#around
    const linkState = (upgrades: number, space: string, state: KeyValueStore): LinkState =>
      files === undefined
        ? withoutDirectory(state, this.#needsFiles)
        : { state, directory: files.directory(upgrades, space) }
    // Open a transaction, because the transform function may write to its copy of the old state.
    old.begin()
    const fresh = new MemoryStore()
    fresh.begin()
    const kept = new QuarantineMarks(old.space(CHAIN_SPACE))
    const marks = new QuarantineMarks(fresh.space(CHAIN_SPACE))
    for (const version of kept.started()) {
      if (version === to || skipped.includes(version)) continue
      fresh.adopt(old, simulationSpace(version))
      files?.carry(after, simulationSpace(version), before)
      marks.start(version)
    }
    if (transform === null) {
      fresh.adopt(old, 'object')
      files?.carry(after, 'object', before)
    } else {
      const read = (space: string) => linkState(before, space, old.space(space))
      const written = (space: string) => linkState(after, space, withWriteCheck(fresh.space(space), beforeWrite))
      const futureOf = (version: number) => (kept.isStarted(version) ? read(simulationSpace(version)) : null)
      const context: TransformContext = {
        from,
        to,
        peer: outside?.peer ?? LONE_PEER,
        group: outside?.group ?? null,
        old: read('object'),
        future: futureOf(to),
        new: written('object'),
        past: written(simulationSpace(from)),
        skipped: skipped.map((version) => ({
          version,
          future: futureOf(version),
          past: written(simulationSpace(version))
        })),
        progress: () => undefined,
        log: (message, fields = {}) => outside?.log?.(message, fields)
      }
      await this.#inMemory(async () => await transform(context))
      for (const version of [from, ...skipped]) marks.start(version)
    }
    fresh.commit()
    return fresh
  }

  #callOutward(call: OutwardCall): Promise<Value> {
    const { others, outside, openStandIn } = this.#around
    if (call.class === PROVIDED) {
      this.#standIn ??= openStandIn?.() ?? new StandIn(undefined)
      return this.#standIn.answer(call)
    }
    if (outside?.outward !== undefined) return outside.outward(call)
    const answer = async () => passed(answerOfOther(others, { ...call, args: passed(call.args) }, this.#hooks))
    return answer()
  }

  async #start(): Promise<void> {
    this.#clock?.begin()
    const { defer, outside } = this.#around
    this.#chain = new Chain(
      {
        peer: LONE_PEER,
        group: null,
        store: this.#store,
        members: () => [],
        log: () => undefined,
        faulty: () => undefined,
        fatal: (error) => {
          throw error
        },
        defer,
        after: () => () => undefined,
        skipsWaits: true,
        // A result that cannot be sent must make the mutator fail before it is committed.
        checkAnswer: (answer) => void passed(answer),
        newCallId: () => this.#callId(),
        now: () => 0,
        ...outside,
        outward: (call) => this.#callOutward(call)
      },
      this.#links()
    )
    await this.#inMemory(() => this.#chain.start())
    this.#chain.serve()
  }

  /**
   * Returns the links of the chain. These are the current object, the future simulation objects that have been started, and the
   * past simulation objects. The past links stop at the first older version that has no simulation object.
   */
  #links(): LinkInit[] {
    const first = this.#codes[0]!
    const last = this.#codes[this.#upgrades - 1]
    const { className, ...current } = last === undefined ? first.old : last.new
    const links = [this.#link('current', last?.to ?? first.from, className, { ...current, intercepts: [] })]
    for (const { from, old, past } of this.#codes.slice(0, this.#upgrades).toReversed()) {
      if (past === null) break
      const subtype = { interface: old.interface, intercepts: [], construct: null }
      links.unshift(this.#link('past', from, old.className, past === 'subtype' ? subtype : past))
    }
    const futures = this.#codes.slice(this.#upgrades, this.#upgrades + this.#futures)
    return [...links, ...futures.map((code) => this.#futureLink(code))]
  }

  #futureLink({ to, new: next, future }: CheckedCode): LinkInit {
    return this.#link('future', to, next.className, future!)
  }

  #link(
    role: LinkRole,
    version: number,
    className: string,
    code: Pick<LinkInit, 'interface' | 'intercepts' | 'construct' | 'sameAs'>
  ): LinkInit {
    const { interface: declared, intercepts, construct, sameAs = [] } = code
    const { files, trace } = this.#around
    const space = spaceOf(role, version)
    const title = `${className}@${version}`
    const surrounded = (context: SimulationContext) => {
      if (files === undefined) Object.defineProperty(context, 'directory', { get: this.#needsFiles, enumerable: false })
      return trace === undefined ? context : traced(title, context, declared, trace)
    }
    return {
      version,
      className,
      role,
      interface: declared,
      intercepts,
      sameAs,
      hasFiles: () => files?.has?.(this.#upgrades, space) === true,
      directory: files?.directory(this.#upgrades, space) ?? space,
      construct:
        construct === null ? null : withHooks((context) => construct(surrounded(context)), declared, this.#hooks)
    }
  }
}

class Interruption extends Error {}

/** This error is created once, because capturing a stack trace takes longer than a restart. */
const KILLED = new Error('the check killed the process')

/** The id of a node that belongs to no group. */
export const LONE_PEER = 'the-node-under-check'

const needsDirectory = () => new NeedsDirectory('the code uses files, but an in-memory node has no directory')

const withoutDirectory = (state: KeyValueStore, get: () => never): LinkState =>
  Object.defineProperty({ state } as LinkState & { directory: string }, 'directory', { get })
