/** A group of peers in memory, each with an object of every class. */
import { AsyncResource } from 'node:async_hooks'
import { CallError } from '../../src/errors.ts'
import { MemoryNode } from '../../src/spec/memory-stage.ts'
import type { CheckedCode } from '../../src/spec/stage.ts'
import type {
  Declared,
  GroupMember,
  ObjectStatics,
  SimulationStatics,
  TransformContext,
  TransformFunction,
  Value
} from '../../src/versions/author-api.ts'
import { calledObject } from '../../src/versions/called-object.ts'
import type { ChainCall, OutwardCall } from '../../src/versions/chain-interface.ts'
import { withContext } from '../../src/versions/earlier-releases.ts'
import { exact, exactTransformContext } from '../../src/versions/exact-context.ts'
import { checkStorable } from '../../src/versions/exact-values.ts'
import { simulationSpace } from '../../src/versions/state-store.ts'
import { readStatics } from '../authoring/pack/interfaces.ts'
import { staticsOf } from '../authoring/pack/module-exports.ts'
import { memberOf } from '../calls/router.ts'
import { encoded } from '../host-protocol/ipc.ts'
import { formNumberOf } from '../library/forms/form.ts'
import { linkedClass } from '../library/forms/linked-class.ts'
import { RESERVED } from '../library/forms/side-rows.ts'
import { futureOf, pastOf } from '../library/forms/simulation.ts'
import { stepTo, transformBy } from '../library/forms/transform.ts'
import { TestFiles } from './files.ts'

export type ObjectClass = ObjectStatics & (new (context: any) => object)
export type SimulationClass = SimulationStatics & (new (context: any) => object)

/** As in `upgrade.ts`, with the classes and functions themselves. */
export interface TestUpgrade {
  object: ObjectClass
  /** @default the name of the old class */
  becomes?: string
  /** @default that of the form, else the new object opens the old state as it is */
  transform?: TransformFunction
  /** @default that of the form, or none */
  future?: SimulationClass
  /** @default that of the form, or none */
  past?: SimulationClass | 'subtype'
}

export interface TestClass {
  object: ObjectClass
  /** Version of `object`; each upgrade is the next one. @default 1 */
  version?: number
  /** Entries of `context.state` with which every peer begins. @default none */
  state?: Readonly<Record<string, Value>>
  upgrades?: readonly TestUpgrade[]
}

export interface TestGroupInit {
  /** By the names under which other classes call them. */
  classes: Readonly<Record<string, TestClass>>
  /** Number of peers. @default 1 */
  peers?: number
  /** @default 'test' */
  group?: string
}

export interface LoggedLine {
  message: string
  fields: Readonly<Record<string, Value>>
}

/** One peer. Classes are named as their callers name them, at any version. */
export interface TestPeer {
  readonly peer: string
  /** If false, calls of other peers end as `Unavailable`, and their `members()` show it as not reachable. */
  isReachable: boolean
  /** What the code has logged, oldest first. */
  readonly logged: readonly LoggedLine[]
  /**
   * The object of a class as a caller at a version sees it. Where the peer has not upgraded yet, a call starts the future SO.
   *
   * @param version that the caller was written for. @default that of the object
   */
  object<Class = any>(className: string, version?: number): Declared<Class>
  /** Entries of `context.state`. @param version of an SO, for its own ones. @default those of the object */
  stored(className: string, version?: number): Record<string, Value>
  /** Upgrades the object to its next version: the transform function runs, and the past SO begins. */
  upgrade(className: string): Promise<void>
  /** Kills the process of the object, and starts it again: its fields are lost, its state is not. */
  restart(className: string): Promise<void>
}

export interface TestGroup extends AsyncDisposable {
  readonly peers: readonly TestPeer[]
  /** Stops all objects, and removes their files. */
  close(): Promise<void>
}

/** What all peers share about one class. */
interface Lineage {
  codes: readonly CheckedCode[]
  /** Names of the class, from the oldest on. */
  names: readonly string[]
  upgrades: number
  state: Readonly<Record<string, Value>>
}

/** What follows from the form of the new class, unless it is given (SPEC V15). */
function withForm(given: TestUpgrade, before: ObjectClass): TestUpgrade {
  const { object } = given
  if (formNumberOf(object) <= formNumberOf(before)) return given
  const derived = { transform: transformBy([stepTo(object)]), future: futureOf(object), past: pastOf(object, before) }
  return { ...derived, ...given } as TestUpgrade
}

function lineageOf(name: string, { object, version = 1, state = {}, upgrades = [] }: TestClass): Lineage {
  for (const [key, value] of Object.entries(state)) checkStorable(key, value)
  const names = [name]
  const codeOf = (className: string, Class: ObjectClass | SimulationClass) => {
    const { interface: declared, ...others } = readStatics(Class.name || className, staticsOf(Class))
    return { ...others, className, interface: declared, construct: (context: unknown) => new Class(context) }
  }
  let old = codeOf(name, linkedClass(exact(object)) as ObjectClass)
  const codes: CheckedCode[] = upgrades.map((given, at) => {
    const one = withForm(given, upgrades[at - 1]?.object ?? object)
    const className = one.becomes ?? names.at(-1)!
    names.push(className)
    const { future, past = null, transform = null } = one
    const code = {
      from: version + at,
      to: version + at + 1,
      old,
      new: codeOf(className, linkedClass(exact(one.object)) as ObjectClass),
      future: future === undefined ? null : codeOf(className, withContext(exact(future))),
      past: past === null || past === 'subtype' ? past : codeOf(old.className, withContext(exact(past))),
      transform: transform && ((context: TransformContext) => transform(exactTransformContext(context)))
    }
    old = code.new
    return code
  })
  // A node needs an upgrade to know its first class. This one is never made.
  const none = { from: version, to: version + 1, old, new: old, future: null, past: null, transform: null }
  return { codes: codes.length > 0 ? codes : [none], names, upgrades: upgrades.length, state }
}

/** Copies values as the way to another process would, and refuses what has none. */
const passed = (value: Value, method?: string): Value => encoded(value, method).value

class MemoryPeer implements TestPeer {
  readonly peer: string
  isReachable = true
  readonly logged: LoggedLine[] = []
  readonly #group: MemoryGroup
  readonly #nodes = new Map<Lineage, MemoryNode>()
  #calls = 0

  constructor(peer: string, group: MemoryGroup) {
    this.peer = peer
    this.#group = group
  }

  object<Class = any>(className: string, version?: number): Declared<Class> {
    const answer = async (method: string, args: Value[]) => {
      this.#calls += 1
      const callId = `${this.peer}.test.${this.#calls}`
      return this.answer(className, {
        version: version ?? this.#node(className).current,
        method,
        args,
        callId,
        held: false
      })
    }
    return calledObject(answer) as Declared<Class>
  }

  /** For calls of other objects. */
  async answer(className: string, call: ChainCall, observersOnly = false): Promise<Value> {
    const node = this.#node(className)
    await this.simulate(className, call.version)
    if (observersOnly && node.kindOf(call.version, call.method) === 'mutator')
      throw new CallError(
        'NotCommitted',
        `${className}.${call.method} is a mutator, and the caller's upgrade is not committed`
      )
    const { method, args } = call
    return passed(await node.answer({ ...call, args: passed(args) as Value[] }), method)
  }

  /** Starts the future SOs up to a version, as the first call at it does. */
  async simulate(className: string, version: number): Promise<void> {
    const node = this.#node(className)
    for (let highest = 0; highest < node.highest && node.highest < version; ) {
      highest = node.highest
      await node.simulate()
    }
  }

  stored(className: string, version?: number): Record<string, Value> {
    const node = this.#node(className)
    const stored = node.stored(version === undefined || version === node.current ? 'object' : simulationSpace(version))
    return Object.fromEntries(Object.entries(stored).filter(([key]) => !key.startsWith(RESERVED)))
  }

  async upgrade(className: string): Promise<void> {
    const node = this.#node(className)
    const { upgrades, names, codes } = this.#group.lineage(className)
    if (node.current >= codes[0]!.from + upgrades)
      throw new Error(`${names.at(-1)} has no upgrade after version ${node.current}; name one in "upgrades"`)
    await node.upgrade()
  }

  async restart(className: string): Promise<void> {
    await this.#node(className).restart()
  }

  #node(className: string): MemoryNode {
    return this.#nodes.get(this.#group.lineage(className))!
  }

  /** Called once, by the group. */
  async start(files: TestFiles): Promise<void> {
    for (const lineage of this.#group.lineages) {
      const [name] = lineage.names
      const node = new MemoryNode(lineage.codes, {
        defer: queueMicrotask,
        files: files.of(`${this.peer}/${name}`),
        state: lineage.state,
        outside: {
          peer: this.peer,
          group: this.#group.name,
          members: () => this.#group.membersFor(this),
          outward: (call) => this.#group.route(this, call),
          log: (message, fields) => void this.logged.push({ message, fields }),
          checkAnswer: (answer) => void encoded(answer)
        }
      })
      this.#nodes.set(lineage, node)
    }
    for (const node of this.#nodes.values()) await node.begin()
  }

  async close(): Promise<void> {
    for (const node of this.#nodes.values()) await node.close()
  }
}

export class MemoryGroup implements TestGroup {
  readonly name: string
  readonly peers: readonly MemoryPeer[]
  readonly lineages: readonly Lineage[]
  readonly #files = new TestFiles()
  /** The code of one object must not run in the context of another one that calls it. */
  readonly #outside = new AsyncResource('MemoryGroup')

  constructor({ classes, peers = 1, group = 'test' }: TestGroupInit) {
    this.name = group
    this.lineages = Object.entries(classes).map(([name, one]) => lineageOf(name, one))
    this.peers = Array.from({ length: peers }, (_, at) => new MemoryPeer(`peer${at + 1}`, this))
  }

  async start(): Promise<void> {
    for (const peer of this.peers) await peer.start(this.#files)
  }

  async close(): Promise<void> {
    for (const peer of this.peers) await peer.close()
    this.#files.remove()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  lineage(className: string): Lineage {
    const found = this.lineages.find(({ names }) => names.includes(className))
    if (found !== undefined) return found
    const known = this.lineages.flatMap(({ names }) => names).join(', ')
    throw new CallError('Unavailable', `no peer hosts ${className}; this test has ${known}: name it in "classes"`)
  }

  membersFor(peer: MemoryPeer): GroupMember[] {
    return this.peers.map((one) => ({ peer: one.peer, self: one === peer, reachable: one === peer || one.isReachable }))
  }

  /** Sends a call to the peers that may serve it, one after the other. It does not wait for one that is away. */
  async route(from: MemoryPeer, { class: className, to, observersOnly, ...call }: OutwardCall): Promise<Value> {
    let refusal = new CallError('Unavailable', `${className}.${call.method}: no peer that may serve it is reachable`)
    for (const peer of this.#candidates(from, to)) {
      try {
        const { version, method, args, callId, held } = call
        const answer = () => peer.answer(className, { version, method, args, callId, held }, observersOnly)
        return await this.#outside.runInAsyncScope(answer)
      } catch (error) {
        if (!(error instanceof CallError) || error.name !== 'Unavailable') throw error
        refusal = error
      }
    }
    throw refusal
  }

  #candidates(from: MemoryPeer, to: OutwardCall['to']): MemoryPeer[] {
    const reachable = this.peers.filter((one) => one === from || one.isReachable)
    if (to === 'any') return reachable.sort((one, other) => Number(other === from) - Number(one === from))
    if ('peer' in to) return reachable.filter(({ peer }) => peer === to.peer)
    if (to.group !== this.name) return []
    if (to.key === undefined) return reachable
    const chosen = memberOf(
      to.key,
      this.peers.map(({ peer }) => peer)
    )
    const isChosen = ({ peer }: MemoryPeer): boolean => peer === chosen
    const others = to.roster === undefined ? reachable.filter((one) => !isChosen(one)) : []
    return [...reachable.filter(isChosen), ...others]
  }
}
