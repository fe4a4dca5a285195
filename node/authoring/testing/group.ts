/** An in-memory group of peers for tests. A peer hosts one object of each class whose `hosts` selects it. */
import { AsyncResource } from 'node:async_hooks'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CallError } from '../../../src/errors.ts'
import type { MemorySurroundings } from '../../../src/spec/stages/memory-stage.ts'
import type { CheckedCode } from '../../../src/spec/stages/stage.ts'
import type { Hosts } from '../../../src/upgrade/define.ts'
import type {
  CallSource,
  Declared,
  ObjectStatics,
  ProvidedFunctions,
  SimulationStatics,
  TransformContext,
  TransformFunction,
  Value
} from '../../../src/versions/author-api.ts'
import { calledObject } from '../../../src/versions/called-object.ts'
import type { ChainCall, OutwardCall } from '../../../src/versions/chain-interface.ts'
import { exact, exactTransformContext } from '../../../src/versions/exact-context.ts'
import { checkStorable } from '../../../src/versions/exact-values.ts'
import { currentContext } from '../../../src/versions/nested-calls.ts'
import { simulationSpace } from '../../../src/versions/state-store.ts'
import { encodeArguments } from '../../base/encoding/call.ts'
import { makeTemporaryDirectory, type TemporaryDirectory } from '../../base/files/temporary-directories.ts'
import { upgradeDirectories } from '../../base/files/upgrade-directories.ts'
import { formNumberOf } from '../../library/forms/form.ts'
import { forwardingIfCompatible } from '../../library/forms/forwarding.ts'
import { linkedClass } from '../../library/forms/linked-class.ts'
import { RESERVED } from '../../library/forms/side-rows.ts'
import { futureOf, pastOf } from '../../library/forms/simulation.ts'
import { stepTo, transformBy } from '../../library/forms/transform.ts'
import { withContext } from '../../library/forms/with-context.ts'
import { encoded } from '../../peer/process-protocol/ipc.ts'
import { type GroupObject, type Lineage, MemoryGroup, toChainCall } from '../check/memory-group.ts'
import { checkMethodNames, readStatics } from '../pack/checks/interfaces.ts'
import { staticsOf } from '../pack/modules/module-exports.ts'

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
  /** Returns the functions that the classes on a peer find in `context.provided`. @default a call of one throws */
  standIn?(peer: TestPeer): ProvidedFunctions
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
   * @param caller the value of `context.caller`
   * @default a program on this peer
   */
  object<Class = any>(className: string, version?: number, caller?: CallSource): Declared<Class>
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

interface TestLineage extends Lineage {
  /** The initial entries on every peer. */
  state: Readonly<Record<string, Value>>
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
  const stated = Object.entries(given).filter(([, part]) => part !== undefined)
  return { ...derived, ...Object.fromEntries(stated) } as TestUpgrade
}

function buildLineage(name: string, given: TestClass): TestLineage {
  const { object, version = 1, state = {}, upgrades = [], hosts = 'each' } = given
  for (const [key, value] of Object.entries(state)) checkStorable(key, value)
  const names = [name]
  const versions = [version]
  const codeOf = (className: string, Class: ObjectClass | SimulationClass) => {
    const { interface: declared, ...others } = readStatics(Class.name || className, staticsOf(Class))
    return { ...others, className, interface: declared, construct: (context: unknown) => new Class(context) }
  }
  const newest = upgrades.at(-1)?.object ?? object
  checkMethodNames(newest.name || name, readStatics(name, staticsOf(newest)).interface)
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
  const hasSeparateData = [given, ...upgrades].every((one) => staticsOf(one.object).interchangeable !== true)
  return { codes: codes.length > 0 ? codes : [none], names, versions, state, hosts, hasSeparateData }
}

/** Copies a value as if it were sent to another process, and throws if it cannot be sent. */
const passed = (value: Value, method?: string): Value => encoded(value, method).value

/** Copies the arguments and the result of a call, as the peers do. */
async function answerCopy(object: GroupObject, className: string, call: ChainCall, observersOnly = false) {
  const copy = { ...call, args: encodeArguments({ ...call, class: className }).value as Value[] }
  return passed(await object.answer(className, copy, observersOnly), call.method)
}

/** The handle through which a test controls the objects of one peer. */
class MemoryPeer implements TestPeer {
  readonly peer: string
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
  isReachable = true
  readonly logged: LoggedLine[] = []
  readonly #group: MemoryTestGroup
  #calls = 0

  constructor(peer: string, { name = peer, labels = {} }: TestPeerInit, group: MemoryTestGroup) {
    this.peer = peer
    this.name = name
    this.labels = labels
    this.#group = group
  }

  object<Class = any>(className: string, version?: number, source?: CallSource): Declared<Class> {
    const answer = async (method: string, args: Value[]) => {
      this.#calls += 1
      const object = this.#group.objectOn(this, className)
      const callId = `${this.peer}.test.${this.#calls}`
      return answerCopy(object, className, {
        version: version ?? object.node.current,
        method,
        args,
        callId,
        source,
        // A stand-in runs in the context of the method that has called it.
        held: currentContext()?.held ?? false
      })
    }
    return calledObject(answer) as Declared<Class>
  }

  stored(className: string, version?: number): Record<string, Value> {
    const { node } = this.#group.objectOn(this, className)
    const stored = node.stored(version === undefined || version === node.current ? 'object' : simulationSpace(version))
    return Object.fromEntries(Object.entries(stored).filter(([key]) => !key.startsWith(RESERVED)))
  }

  async upgrade(className: string): Promise<void> {
    const { node, lineage } = this.#group.objectOn(this, className)
    if (node.current === lineage.versions.at(-1))
      throw new Error(`${lineage.names.at(-1)} has no upgrade after version ${node.current}; add one to "upgrades"`)
    await node.upgrade()
  }

  async restart(className: string): Promise<void> {
    await this.#group.objectOn(this, className).node.restart()
  }
}

/** A group on the real clock, which owns the test peers and their temporary files. */
export class MemoryTestGroup extends MemoryGroup<MemoryPeer> implements TestGroup {
  readonly name: string
  readonly peers: readonly MemoryPeer[]
  readonly lineages: readonly TestLineage[]
  /** The directory for the files of all objects. It is created on first use. */
  #directory: TemporaryDirectory | undefined
  /** A neutral async context for calls between objects. The callee must not run in the caller's context. */
  readonly #outside = new AsyncResource('MemoryGroup')
  /** The clock that orders the calls. It is a counter, because a test may have replaced the real clocks. */
  #ticks = 0
  /** The objects whose start has begun. The others neither take calls nor need to be stopped. */
  readonly #started = new Set<GroupObject>()

  constructor({ classes, peers = 1, group = 'test', standIn = () => ({}) }: TestGroupInit) {
    super()
    this.name = group
    this.lineages = Object.entries(classes).map(([name, one]) => buildLineage(name, one))
    const inits = typeof peers === 'number' ? Array.from({ length: peers }, () => ({})) : peers
    this.peers = inits.map((init, at) => new MemoryPeer(`peer${at + 1}`, init, this))
    for (const { name, peer } of this.peers)
      if (this.peers.some((other) => other.peer !== peer && [other.name, other.peer].includes(name)))
        throw new RangeError(`"${name}" names two peers of the test group; give each peer its own "name"`)
    this.place(standIn)
  }

  async start(): Promise<void> {
    for (const object of this.objects) {
      this.#started.add(object)
      await object.node.begin()
    }
  }

  async close(): Promise<void> {
    for (const { node } of this.#started) await node.close()
    this.#directory?.remove()
    this.#directory = undefined
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  protected reaches(from: GroupObject, to: MemoryPeer): boolean {
    return to === from.host || to.isReachable
  }

  protected async deliver(from: GroupObject, to: GroupObject, call: OutwardCall): Promise<Value> {
    if (!this.#started.has(to)) throw new CallError('Unavailable', `${to.host.name} has not started ${call.class} yet`)
    return await this.#outside.runInAsyncScope(() =>
      answerCopy(to, call.class, toChainCall(call, from.host), call.observersOnly)
    )
  }

  protected surround({ host, lineage }: GroupObject): MemorySurroundings {
    const files = upgradeDirectories(() => {
      this.#directory ??= makeTemporaryDirectory(join(tmpdir(), 'upstart-test-'))
      return join(this.#directory.path, host.peer, lineage.names[0]!)
    })
    return {
      defer: queueMicrotask,
      files,
      state: (lineage as TestLineage).state,
      outside: {
        log: (message, fields) => void (host as MemoryPeer).logged.push({ message, fields }),
        now: () => ++this.#ticks,
        skipsWaits: false,
        after: (ms, callback) => {
          const timer = setTimeout(callback, ms)
          return () => clearTimeout(timer)
        },
        checkAnswer: (answer) => void encoded(answer)
      }
    }
  }
}
