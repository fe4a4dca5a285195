/** An in-memory group of peers for tests. A peer hosts one object of each class whose `hosts` selects it. */
import { AsyncResource } from 'node:async_hooks'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CallError } from '../../src/errors.ts'
import { MemoryNode, type NodeFiles } from '../../src/spec/stages/memory-stage.ts'
import type { CheckedCode } from '../../src/spec/stages/stage.ts'
import type { Hosts } from '../../src/upgrade/define.ts'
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
import { exact, exactTransformContext } from '../../src/versions/exact-context.ts'
import { checkStorable } from '../../src/versions/exact-values.ts'
import { simulationSpace } from '../../src/versions/state-store.ts'
import { readStatics } from '../authoring/pack/checks/interfaces.ts'
import { staticsOf } from '../authoring/pack/modules/module-exports.ts'
import { memberOf } from '../calls/router.ts'
import { makeTemporaryDirectory, type TemporaryDirectory } from '../files/temporary-directories.ts'
import { upgradeDirectories } from '../files/upgrade-directories.ts'
import { encoded } from '../host-protocol/ipc.ts'
import { withContext } from '../library/forms/earlier-releases.ts'
import { formNumberOf } from '../library/forms/form.ts'
import { forwardingIfCompatible } from '../library/forms/forwarding.ts'
import { linkedClass } from '../library/forms/linked-class.ts'
import { RESERVED } from '../library/forms/side-rows.ts'
import { futureOf, pastOf } from '../library/forms/simulation.ts'
import { stepTo, transformBy } from '../library/forms/transform.ts'

export type ObjectClass = ObjectStatics & (new (context: any) => object)
export type SimulationClass = SimulationStatics & (new (context: any) => object)

/** An upgrade as in `upgrade.ts`, but with the classes and functions themselves instead of module paths. */
export interface TestUpgrade {
  object: ObjectClass
  /** The version of `object`. The classes of a fleet share the numbers, so a class may skip some. @default the next number */
  version?: number
  /** The name of the new class. @default the name of the old class */
  becomes?: string
  /** The migration. @default derived from the form. Without a form, the new object opens the old state unchanged. */
  transform?: TransformFunction
  /** The future adapter. @default derived from the form, if there is one */
  future?: SimulationClass
  /**
   * The past adapter. A test cannot see types, so remove `static servesOldClients` from a class that changes only those.
   * @default derived from the form, if there is one
   */
  past?: SimulationClass | 'subtype'
}

export interface TestClass {
  object: ObjectClass
  /** The version of `object`. @default 1 */
  version?: number
  /** The initial entries of `context.state` on every peer. @default none */
  state?: Readonly<Record<string, Value>>
  upgrades?: readonly TestUpgrade[]
  /** The peers that run the class, as in `{ label: 'role=store' }`. @default all peers */
  hosts?: Hosts
}

export interface TestPeerInit {
  /** The name by which `to: { peer }` finds the peer, in addition to its ID. @default the ID */
  name?: string
  /** The labels that `hosts` of a class selects. @default none */
  labels?: Readonly<Record<string, string>>
}

export interface TestGroupInit {
  /** The classes, keyed by the names under which other classes call them. */
  classes: Readonly<Record<string, TestClass>>
  /** The number of peers, or a description of each. @default 1 */
  peers?: number | readonly TestPeerInit[]
  /** The name of the group. @default 'test' */
  group?: string
}

export interface LoggedLine {
  message: string
  fields: Readonly<Record<string, Value>>
}

/** One peer of a test group. Its methods accept the name that a class has in any of its versions. */
export interface TestPeer {
  readonly peer: string
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
  /**
   * Set this to false to simulate an outage. Calls from other peers then fail with `Unavailable`, and `members()` shows this
   * peer as unreachable.
   */
  isReachable: boolean
  /** The lines that the code has logged, oldest first. */
  readonly logged: readonly LoggedLine[]
  /**
   * Returns the object of a class as a caller of the given version sees it. If the peer has not upgraded to that version yet, a
   * call starts the future adapter.
   * @param version the version that the caller was written for
   * @default the object's current version
   */
  object<Class = any>(className: string, version?: number): Declared<Class>
  /**
   * Returns the entries of `context.state`.
   * @param version an adapter's version, to get that adapter's own entries
   * @default the object's current version
   */
  stored(className: string, version?: number): Record<string, Value>
  /** Upgrades the object to its next version. This runs the migration and starts the past adapter. */
  upgrade(className: string): Promise<void>
  /** Simulates a crash and restart of the object's process. The object loses its fields but keeps its stored state. */
  restart(className: string): Promise<void>
}

export interface TestGroup extends AsyncDisposable {
  readonly peers: readonly TestPeer[]
  /** Stops all objects and removes their files. */
  close(): Promise<void>
}

/** The code and initial state of one class, which all peers share. */
interface Lineage {
  codes: readonly CheckedCode[]
  /** The names that the class has had, oldest first. */
  names: readonly string[]
  /** The versions of the class, oldest first. */
  versions: readonly number[]
  state: Readonly<Record<string, Value>>
  hosts: Hosts
}

/** Derives the migration and the adapters from the new class's form, unless they are given explicitly (SPEC V15, V16). */
function withForm(given: TestUpgrade, before: ObjectClass): TestUpgrade {
  const { object, past } = given
  const forward = (Past: SimulationClass) =>
    given.transform === undefined ? (forwardingIfCompatible(Past, object, before) as SimulationClass) : Past
  if (typeof past === 'function' && 'replicaVote' in past.methods) return { ...given, past: forward(past) }
  if (formNumberOf(object) <= formNumberOf(before)) return given
  const derived = {
    transform: transformBy([stepTo(object)]),
    future: futureOf(object),
    past: forward(pastOf(object, before))
  }
  return { ...derived, ...given } as TestUpgrade
}

function buildLineage(name: string, given: TestClass): Lineage {
  const { object, version = 1, state = {}, upgrades = [], hosts = 'each' } = given
  for (const [key, value] of Object.entries(state)) checkStorable(key, value)
  const names = [name]
  const versions = [version]
  const codeOf = (className: string, Class: ObjectClass | SimulationClass) => {
    const { interface: declared, ...others } = readStatics(Class.name || className, staticsOf(Class))
    return { ...others, className, interface: declared, construct: (context: unknown) => new Class(context) }
  }
  let old = codeOf(name, linkedClass(exact(object)) as ObjectClass)
  const codes: CheckedCode[] = upgrades.map((upgrade, at) => {
    const one = withForm(upgrade, upgrades[at - 1]?.object ?? object)
    const className = one.becomes ?? names.at(-1)!
    names.push(className)
    const from = versions.at(-1)!
    const { future, past = null, transform = null, version: to = from + 1 } = one
    if (!Number.isInteger(to) || to <= from)
      throw new RangeError(`an upgrade of ${className} has "version: ${to}"; write a whole number above ${from}`)
    versions.push(to)
    const code = {
      from,
      to,
      old,
      new: codeOf(className, linkedClass(exact(one.object)) as ObjectClass),
      future: future === undefined ? null : codeOf(className, withContext(exact(future))),
      past: past === null || past === 'subtype' ? past : codeOf(old.className, withContext(exact(past))),
      transform: transform && ((context: TransformContext) => transform(exactTransformContext(context)))
    }
    old = code.new
    return code
  })
  // A node takes its initial class from an upgrade, so supply a placeholder upgrade that is never run.
  const none = { from: version, to: version + 1, old, new: old, future: null, past: null, transform: null }
  return { codes: codes.length > 0 ? codes : [none], names, versions, state, hosts }
}

/** Copies a value as if it were sent to another process, and throws if it cannot be sent. */
const passed = (value: Value, method?: string): Value => encoded(value, method).value

/** A test peer, which runs one in-memory node for each class. */
class MemoryPeer implements TestPeer {
  readonly peer: string
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
  isReachable = true
  readonly logged: LoggedLine[] = []
  readonly #group: MemoryGroup
  readonly #nodes = new Map<Lineage, MemoryNode>()
  /** The future adapters that are starting. Concurrent calls share one start. */
  readonly #starting = new Map<MemoryNode, Promise<void>>()
  #calls = 0

  constructor(peer: string, { name = peer, labels = {} }: TestPeerInit, group: MemoryGroup) {
    this.peer = peer
    this.name = name
    this.labels = labels
    this.#group = group
  }

  runs({ hosts }: Lineage): boolean {
    return hosts === 'each' || Object.entries(this.labels).some(([label, value]) => `${label}=${value}` === hosts.label)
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

  /** Handles a call from the test or from another object. */
  async answer(className: string, call: ChainCall, observersOnly = false): Promise<Value> {
    const node = this.#node(className)
    const { versions } = this.#group.lineage(className)
    if (call.version > versions[0]! && !versions.includes(call.version))
      throw new CallError(
        'Unavailable',
        `${className} has no version ${call.version} in the test group, but only ${versions.join(', ')}; write "version: ${call.version}" next to the "object" of that version`
      )
    await this.simulate(className, call.version)
    if (observersOnly && node.kindOf(call.version, call.method) === 'mutator')
      throw new CallError(
        'NotCommitted',
        `${className}.${call.method} is a mutator, and the caller's upgrade is not committed`
      )
    const { method, args } = call
    return passed(await node.answer({ ...call, args: passed(args) as Value[] }), method)
  }

  /** Starts the future simulation objects up to a version, as the first call for that version would. */
  async simulate(className: string, version: number): Promise<void> {
    const node = this.#node(className)
    for (let highest = 0; highest < node.highest && node.highest < version; ) {
      highest = node.highest
      const starting = this.#starting.get(node) ?? node.simulate().finally(() => this.#starting.delete(node))
      this.#starting.set(node, starting)
      await starting
    }
  }

  stored(className: string, version?: number): Record<string, Value> {
    const node = this.#node(className)
    const stored = node.stored(version === undefined || version === node.current ? 'object' : simulationSpace(version))
    return Object.fromEntries(Object.entries(stored).filter(([key]) => !key.startsWith(RESERVED)))
  }

  async upgrade(className: string): Promise<void> {
    const node = this.#node(className)
    const { versions, names } = this.#group.lineage(className)
    if (node.current === versions.at(-1))
      throw new Error(`${names.at(-1)} has no upgrade after version ${node.current}; add one to "upgrades"`)
    await node.upgrade()
  }

  async restart(className: string): Promise<void> {
    await this.#node(className).restart()
  }

  #node(className: string): MemoryNode {
    const node = this.#nodes.get(this.#group.lineage(className))
    if (node !== undefined) return node
    throw new CallError('Unavailable', `${this.name} does not run ${className}; use a peer that its "hosts" selects`)
  }

  /** Starts the peer's objects. The group calls this once. */
  async start(): Promise<void> {
    for (const lineage of this.#group.lineages.filter((one) => this.runs(one))) {
      const [name] = lineage.names
      const node = new MemoryNode(lineage.codes, {
        defer: queueMicrotask,
        files: this.#group.filesFor(`${this.peer}/${name}`),
        state: lineage.state,
        outside: {
          peer: this.peer,
          group: this.#group.name,
          members: () => this.#group.membersFor(this),
          outward: (call) => this.#group.route(this, call),
          log: (message, fields) => void this.logged.push({ message, fields }),
          now: () => this.#group.tick(),
          skipsWaits: false,
          after: (ms, callback) => {
            const timer = setTimeout(callback, ms)
            return () => clearTimeout(timer)
          },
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

/** Owns the test peers and their temporary files, and routes the calls between their objects. */
export class MemoryGroup implements TestGroup {
  readonly name: string
  readonly peers: readonly MemoryPeer[]
  readonly lineages: readonly Lineage[]
  /** The directory for the files of all objects. It is created on first use. */
  #directory: TemporaryDirectory | undefined
  /** A neutral async context for calls between objects. The callee must not run in the caller's context. */
  readonly #outside = new AsyncResource('MemoryGroup')
  #ticks = 0

  constructor({ classes, peers = 1, group = 'test' }: TestGroupInit) {
    this.name = group
    this.lineages = Object.entries(classes).map(([name, one]) => buildLineage(name, one))
    const inits = typeof peers === 'number' ? Array.from({ length: peers }, () => ({})) : peers
    this.peers = inits.map((init, at) => new MemoryPeer(`peer${at + 1}`, init, this))
    for (const { name, peer } of this.peers)
      if (this.peers.some((other) => other.peer !== peer && [other.name, other.peer].includes(name)))
        throw new RangeError(`"${name}" names two peers of the test group; give each peer its own "name"`)
  }

  async start(): Promise<void> {
    for (const peer of this.peers) await peer.start()
  }

  async close(): Promise<void> {
    for (const peer of this.peers) await peer.close()
    this.#directory?.remove()
    this.#directory = undefined
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  lineage(className: string): Lineage {
    const found = this.lineages.find(({ names }) => names.includes(className))
    if (found !== undefined) return found
    const known = this.lineages.flatMap(({ names }) => names).join(', ')
    throw new CallError(
      'Unavailable',
      `no peer hosts ${className}; add it to "classes" (the test group has only ${known})`
    )
  }

  /** Returns the directories for one object. @param object the name of the object's subdirectory */
  filesFor(object: string): NodeFiles {
    return upgradeDirectories(() => {
      this.#directory ??= makeTemporaryDirectory(join(tmpdir(), 'upstart-test-'))
      return join(this.#directory.path, object)
    })
  }

  /** Advances the clock that orders the calls. It is a counter, because a test may have replaced the real clocks. */
  tick(): number {
    return ++this.#ticks
  }

  membersFor(peer: MemoryPeer): GroupMember[] {
    return this.peers.map((one) => ({ peer: one.peer, self: one === peer, reachable: one === peer || one.isReachable }))
  }

  /** Tries each peer that may serve the call in turn. Unlike a real fleet, it does not wait for a peer that is down. */
  async route(from: MemoryPeer, { class: className, to, observersOnly, ...call }: OutwardCall): Promise<Value> {
    let refusal = new CallError(
      'Unavailable',
      `${className}.${call.method}: none of the peers that could serve the call is reachable`
    )
    for (const peer of this.#candidates(from, to)) {
      try {
        const { version, method, args, callId, held, position } = call
        const answer = () => peer.answer(className, { version, method, args, callId, held, position }, observersOnly)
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
    if ('peer' in to) return reachable.filter(({ peer, name }) => peer === to.peer || name === to.peer)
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
