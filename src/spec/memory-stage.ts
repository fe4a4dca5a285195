/**
 * Nodes in memory (SPEC Q5): the production chain over a store that loses uncommitted writes in a crash. Fast enough to try every
 * history, but only for code that keeps its state in the host's store.
 */

import type { MethodDeclaration } from '../upgrade/manifest.ts'
import type { KeyValueStore, LinkState, SimulationContext, TransformContext, Value } from '../versions/author-api.ts'
import { Chain } from '../versions/chain.ts'
import type { ChainCall, ChainComponents } from '../versions/chain-interface.ts'
import type { LinkInit } from '../versions/link.ts'
import { CHAIN_SPACE, type LinkRole, QuarantineMarks, simulationSpace, spaceOf } from '../versions/state-store.ts'
import { withHooks } from './crash-points.ts'
import { MemoryStore } from './memory-store.ts'
import { answerOfOther } from './other-classes.ts'
import { passed } from './plain-values.ts'
import { isSameButFor, type RerunConditions } from './rerun.ts'
import type { OtherClasses } from './specification.ts'
import { type CheckedCode, type Hooks, NeedsDirectory, RerunDiffers, type Stage, type Subject } from './stage.ts'
import { traced } from './trace.ts'

/** Directories for code that keeps files. Each upgrade has its own, by the number of upgrades before it. */
export interface NodeFiles {
  directory(upgrades: number, space: string): string
  /** Copies what an earlier upgrade has in a space. @param from @default the upgrade before */
  carry(upgrades: number, space: string, from?: number): void
  /** Whether a space has files. @default it has none */
  has?(upgrades: number, space: string): boolean
}

export interface MemorySurroundings {
  /** Runs the callback in a later turn, after what is ready to run now. */
  defer(callback: () => void): void
  /** What the node knows of others. @default it is alone */
  outside?: Partial<Pick<ChainComponents, 'peer' | 'group' | 'outward' | 'members' | 'log' | 'checkAnswer'>>
  /** @default code that uses its directory ends with NeedsDirectory */
  files?: NodeFiles
  /** Entries with which the first object begins. @default none */
  state?: Readonly<Record<string, Value>>
  /** How a TF is run again to compare what it makes. @default as it is */
  rerun?: RerunConditions
  /** What other classes answer. @default the code calls none */
  others?: OtherClasses | undefined
  /** @default the code has the time of the machine */
  clock?: CodeClock
  /** Time goes on a little from call to call, so that what the code makes up from it can be told apart. */
  isTicking?: boolean
  /** Told what links do, for a trace of one history. */
  trace?: (text: string) => void
}

/** Time for the code under check. It stands still during a call. */
export interface CodeClock {
  /** A process of the code begins: timers of the one before are forgotten. */
  begin(): void
  tick(): void
  /** So much time passes, and timers that are due run. */
  elapse(ms: number): Promise<void>
  /** Back to the time of the machine. */
  release(): void
  /** Whether code has looked at it. */
  isRead: boolean
}

export class MemoryStage implements Stage {
  readonly name = 'in memory'
  readonly #codes: readonly CheckedCode[]
  readonly #around: MemorySurroundings

  /** @param codes one class upgrade, or several in a row, whose SOs stack */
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

/** One node: an object with its simulation objects, through its upgrades. */
export class MemoryNode implements Subject {
  readonly #codes: readonly CheckedCode[]
  readonly #around: MemorySurroundings
  readonly #hooks: Hooks
  #store = new MemoryStore()
  #chain!: Chain
  /** Upgrades done, and future SOs started above the current object. */
  #upgrades = 0
  #futures = 0
  #calls = 0
  /** Code has asked for its directory. It may have caught what it got for that. */
  #asksForFiles = false
  /** None: the code has the time of the machine. */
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

  /** Version of the object. */
  get current(): number {
    return this.#codes[this.#upgrades]?.from ?? this.#codes.at(-1)!.to
  }

  /** The highest version that it serves. */
  get highest(): number {
    return this.#futures === 0 ? this.current : this.#codes[this.#upgrades + this.#futures - 1]!.to
  }

  /** The kind of a method at a version that it serves. */
  kindOf(version: number, method: string): MethodDeclaration['kind'] | undefined {
    return this.#links().findLast((link) => link.version <= version)?.interface.methods[method]?.kind
  }

  /** Committed entries of the object, or of an SO. */
  stored(space: string): Record<string, Value> {
    return Object.fromEntries(this.#store.space(space).entries())
  }

  /** Arguments and answer are copied, as on the way between two nodes. */
  async call(version: number, method: string, args: readonly Value[]): Promise<Value> {
    this.#tick()
    const call = { version, method, args: passed(args) as Value[], callId: this.#callId(), held: false }
    try {
      return passed(await this.#chain.answer(call))
    } finally {
      this.#mustBeInMemory()
    }
  }

  /** @throws NeedsDirectory if code asks for its directory, whatever it makes of what it gets for that */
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

  /** Members of a group recognise a repetition by its id, so that no two of them may use the same one. */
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

  /** Stops the object in good order, and starts it again after this many upgrades. All but the last of them are skipped (SPEC R5). */
  async advance(upgrades: number): Promise<void> {
    await this.#chain.drain()
    await this.#chain.stop()
    if (upgrades > 0) this.#store = await this.#transformed(undefined, upgrades)
    this.#upgrades += upgrades
    this.#futures = Math.max(0, this.#futures - upgrades)
    await this.#start()
  }

  async upgrade(interruptedAfter?: number): Promise<void> {
    this.#tick()
    await this.#chain.drain()
    await this.#chain.stop()
    const fresh = await (interruptedAfter === undefined ? this.#transformed() : this.#repeatably())
    if (interruptedAfter !== undefined) await this.#rerun(fresh, interruptedAfter)
    this.#store = fresh
    this.#upgrades += 1
    this.#futures = Math.max(0, this.#futures - 1)
    await this.#start()
  }

  #repeatably(): Promise<MemoryStore> {
    const run = () => this.#transformed()
    return this.#around.rerun?.repeatably?.(run) ?? run()
  }

  /** After a crash a TF runs again from the same input, and must make the same state. */
  async #rerun(made: MemoryStore, writes: number): Promise<void> {
    let left = writes
    const interrupt = () => {
      if (left-- === 0) throw new Interruption('the check interrupted the TF')
    }
    await this.#transformed(interrupt).catch((error: unknown) => {
      if (!(error instanceof Interruption)) throw error
    })
    const again = await this.#repeatably()
    if (!isSameButFor(this.#around.rerun?.opaque, again.contents(), made.contents()))
      throw new RerunDiffers('the TF made another state when it was run again after an interruption')
  }

  async restart(): Promise<void> {
    this.#chain.crash(KILLED)
    this.#store = this.#store.crash()
    await this.#start()
  }

  async elapse(ms: number): Promise<void> {
    if (this.#clock === undefined) throw new Error('this node has the time of the machine')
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

  /** Runs the TF on a copy of the state, so that it can run again. */
  async #transformed(wrote?: () => void, upgrades = 1): Promise<MemoryStore> {
    const [before, after, from] = [this.#upgrades, this.#upgrades + upgrades, this.current]
    const { to, ways, transform: direct } = this.#codes[after - 1]!
    const transform = upgrades === 1 ? direct : ways!.get(from)!
    const skipped = this.#codes.slice(before, after - 1).map((code) => code.to)
    const old = this.#store.copy()
    const { files, outside } = this.#around
    const linkState = (upgrades: number, space: string, state: KeyValueStore): LinkState =>
      files === undefined
        ? withoutDirectory(state, this.#needsFiles)
        : { state, directory: files.directory(upgrades, space) }
    // The TF may write to the copy, too.
    old.begin()
    const fresh = new MemoryStore()
    fresh.begin()
    const [kept, marks] = [new QuarantineMarks(old.space(CHAIN_SPACE)), new QuarantineMarks(fresh.space(CHAIN_SPACE))]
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
      const written = (space: string) => linkState(after, space, watched(fresh.space(space), wrote))
      const futureOf = (version: number) => (kept.isStarted(version) ? read(simulationSpace(version)) : null)
      const context: TransformContext = {
        from,
        to,
        peer: outside?.peer ?? PEER,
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

  async #start(): Promise<void> {
    this.#clock?.begin()
    const { defer, others, outside } = this.#around
    this.#chain = new Chain(
      {
        peer: PEER,
        group: null,
        store: this.#store,
        outward: async (call) => passed(answerOfOther(others, { ...call, args: passed(call.args) }, this.#hooks)),
        members: () => [],
        log: () => undefined,
        faulty: () => undefined,
        fatal: (error) => {
          throw error
        },
        defer,
        after: () => () => undefined,
        // An answer that cannot be sent must fail the mutator before its commit.
        checkAnswer: (answer) => void passed(answer),
        newCallId: () => this.#callId(),
        ...outside
      },
      this.#links()
    )
    await this.#inMemory(() => this.#chain.start())
    this.#chain.serve()
  }

  /** The current object, the past SOs down to the first version without one, and the future SOs that were started. */
  #links(): LinkInit[] {
    const [first, last] = [this.#codes[0]!, this.#codes[this.#upgrades - 1]]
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

/** Made once, since its stack takes longer than a restart. */
const KILLED = new Error('the check killed it')

const PEER = 'the-node-under-check'

const needsDirectory = () => new NeedsDirectory('the code uses files, and a node in memory has none')

const withoutDirectory = (state: KeyValueStore, get: () => never): LinkState =>
  Object.defineProperty({ state } as LinkState & { directory: string }, 'directory', { get })

function watched(state: KeyValueStore, wrote: (() => void) | undefined): KeyValueStore {
  if (wrote === undefined) return state
  return {
    get: (key) => state.get(key),
    entries: (options) => state.entries(options),
    put: (key, value) => {
      wrote()
      state.put(key, value)
    },
    delete: (key) => {
      wrote()
      state.delete(key)
    }
  }
}
