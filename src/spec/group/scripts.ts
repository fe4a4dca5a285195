/**
 * Explores a group to find *scripts*, which are sequences of clients' calls that make the peers call each other. A script is
 * generated while it runs on peers of one version, and without faults. A script that shows new behaviour is extended by later ones.
 */

import type { Generator } from '../../prng.ts'
import type { Value } from '../../versions/author-api.ts'
import { LargeValues } from '../invisibility/large-values.ts'
import type { ChainMethod, Response } from '../invisibility/paired-histories.ts'
import { isRecord, listLeaves } from '../invisibility/value-types.ts'
import { keyOf } from '../model/deep-equality.ts'
import { chooseReads, listRelatedArguments } from './final-reads.ts'
import {
  type ClientCall,
  type GroupService,
  type GroupSetup,
  hasOldObservers,
  isKnownToOld,
  isUpgraded,
  type PeerCall,
  type Placed,
  type RunningGroup,
  STEP_JUMPS_MS,
  type Trace,
  versionAt
} from './group-histories.ts'
import { GroupValues, NAMES, NamedValues } from './group-values.ts'

export interface ScriptedCall {
  readonly call: ClientCall
  /** The calls between objects that have followed. */
  readonly traffic: readonly PeerCall[]
  /** Those of them that were made after the client's response, such as the messages of a queue. */
  readonly background: readonly PeerCall[]
  readonly hasEffect: boolean
  /** Describes what the call has caused, without its values. */
  readonly behaviour: string
}

export interface Script {
  readonly phase: 'old' | 'new'
  readonly calls: readonly ScriptedCall[]
  readonly reads: readonly ClientCall[]
}

/** The calls that lead to a behaviour. */
interface Prefix {
  readonly calls: readonly ClientCall[]
  readonly behaviour: string
}

type Failure = Extract<Response, { kind: 'none' }>
type Callable = readonly [service: GroupService, level: number, method: ChainMethod]

/** The number of arguments and peers that are tried until a call has an effect. */
const TRIES = 30
/** The same for a method that has never had one. */
const HARD_TRIES = 80
const READ_TRIES = 8
const MAX_PREFIX = 16
/** Longer scripts repeat no calls, because they would make every history slow. */
const MAX_POPULATED = 9
/** A call without an effect is kept only the first few times that it behaves in a certain way. */
const RARE = 3
const MAX_SAMPLES = 8
const HISTORIES_PER_SCRIPT = 4
const MIN_SCRIPTS = 50
/** The share of the budget after which no further script is generated. */
export const EXPLORATION_SHARE = 0.3
/** Each item of a list may cause a call between peers. */
const MAX_ITEMS = 130
export const SEEDS = 2 ** 30

export const nameOf = (service: GroupService, method: string): string => `${service.name}.${method}`

export const titleOf = (service: GroupService, method: string, level: number): string =>
  `${nameOf(service, method)}@${versionAt(service, level)}`

/** Keeps what tells a success from a refusal, such as `false` or a word that occurs in the code. */
function outline(service: GroupService, value: unknown): string {
  const isConstant = (leaf: unknown): boolean => typeof leaf === 'string' && service.known.constants.includes(leaf)
  const kinds = listLeaves(value).map((leaf) => (typeof leaf === 'boolean' || isConstant(leaf) ? leaf : typeof leaf))
  return [...new Set(kinds)].sort().join()
}

export function describeBehaviour(call: ClientCall, response: Response, { calls, ownCalls }: Trace): string {
  const { service } = call.object
  const remote = calls.map(({ from, to, method, outcome }) => {
    const result = 'value' in outcome ? outline(from.object.service, outcome.value) : outcome.error
    return `${method}${to?.object === from.object ? ' here' : ''}: ${result}`
  })
  const caused = new Set([...remote, ...ownCalls.map(({ method }) => method)])
  const result = response.kind === 'value' ? outline(service, response.value) : response.kind
  return [nameOf(service, call.method.name), call.level, result, ...[...caused].sort()].join(' ')
}

/** Describes why a call had no effect, without the values that the message repeats. It only guides the search. */
function describeRejection({ method, args }: ClientCall, response: Response): string {
  const text = response.kind === 'value' ? keyOf(response.value) : response.text
  const strings = listLeaves(args).filter((leaf) => typeof leaf === 'string')
  const general = strings.sort((a, b) => b.length - a.length).reduce((rest, one) => rest.replaceAll(one, ''), text)
  return `${method.name} ${general.replaceAll(/[^a-z]+/gi, '')}`
}

/** Replaces one field of an object with that of another object, or else the whole value. */
function blend(value: Value, other: Value, draws: Generator): Value {
  if (!isRecord(value) || !isRecord(other) || Object.keys(other).length === 0) return other
  const name = draws.pick(Object.keys(other))
  return { ...value, [name]: blend(value[name] as Value, other[name] as Value, draws) }
}

/** Ends the generation of a script whose group cannot go on. */
class Stopped extends Error {}

/** Generates the scripts of one check, and keeps what it learns about the code between them. */
export class Explorer {
  /**
   * The methods that the code has called although no client had. They are part of the protocol. A client that called them would
   * forge a message, with ids that one version may use for a real message, so the scripts leave them out.
   */
  readonly internal = new Set<string>()
  /** The methods that cannot be called here, as `Class.method@version`. */
  readonly obstacles: Map<string, Failure>
  /** Valid arguments that the code has passed to each method. */
  readonly samples = new Map<string, (readonly Value[])[]>()
  /** Why a group has last failed to start or to let time pass. */
  failure: Failure | undefined
  /** Why the new version does not start on the empty states of a group, if it does not. */
  newFailure: { service: GroupService; failure: Failure } | undefined
  /** The values of the calls that have had an effect. */
  readonly accepted = new NamedValues()
  readonly #setup: GroupSetup
  readonly #draws: Generator
  /** How often each behaviour was seen. */
  readonly #behaviours = new Map<string, number>()
  readonly #prefixes = { old: [] as Prefix[], new: [] as Prefix[] }
  /** The methods that both the code and the clients may call, such as one that adds a player to a zone. */
  readonly #shared = new Set<string>()
  /** The observers to which another observer passes its own arguments. */
  readonly #details = new Set<string>()
  /** How often a call of each method was accepted. */
  readonly #successes = new Map<ChainMethod, number>()
  /** How often calls are rejected for each reason. A rare reason is one that few arguments get as far as. */
  readonly #reasons = new Map<string, number>()
  #hasTraffic = false
  #group!: RunningGroup
  #values!: GroupValues
  #calls: ScriptedCall[] = []

  constructor(setup: GroupSetup, draws: Generator, excluded: ReadonlySet<string>) {
    this.#setup = setup
    this.#draws = draws
    this.obstacles = new Map(
      [...excluded].map((method) => [method, { kind: 'none', obstacle: 'waits', text: 'it does not return' }])
    )
  }

  isInternal({ object, method }: Pick<ClientCall, 'object' | 'method'>): boolean {
    return method.kind === 'mutator' && this.internal.has(nameOf(object.service, method.name))
  }

  /** Returns the calls of a script up to the first one that forges a message. */
  listUnforged({ calls }: Script): readonly ScriptedCall[] {
    const forged = calls.findIndex(({ call }) => this.isInternal(call))
    return forged < 0 ? calls : calls.slice(0, forged)
  }

  /**
   * Whether a read only shows a detail of the protocol, such as a replica or a forwarding address. The new version may arrange those
   * differently, and the observer that asks for them shows what clients see.
   */
  isDetail(read: ClientCall): boolean {
    return isKnownToOld(read) && this.#details.has(nameOf(read.object.service, read.method.name))
  }

  /** Whether the code itself has called the method. */
  isCalledByCode({ object, method }: ClientCall): boolean {
    return this.#shared.has(nameOf(object.service, method.name))
  }

  /** Lists the methods that never return in the new version, although they do in the previous one. */
  listNewHangs(): { service: GroupService; method: string }[] {
    return this.#listMethods((service) => (isUpgraded(service) ? [service.levels.old] : [])).flatMap(
      ([service, , old]) => {
        const hangs = this.obstacles.get(titleOf(service, old.name, service.levels.new))?.obstacle === 'waits'
        return hangs && this.#successes.has(old) && !service.changes.has(old.name)
          ? [{ service, method: old.name }]
          : []
      }
    )
  }

  /** @param hasLargeValues whether some arguments are large. Later scripts may extend this one, so such scripts come last. */
  async generate(phase: Script['phase'], hasLargeValues = false): Promise<Script | undefined> {
    const draws = this.#draws
    const sizes = [...new Set(this.#setup.objects.map(({ service }) => service))].flatMap(
      ({ known }) => known.sizes ?? []
    )
    this.#group = this.#setup.open()
    this.#values = new GroupValues(
      this.#setup,
      draws,
      this.accepted,
      hasLargeValues ? new LargeValues(draws, sizes, MAX_ITEMS) : undefined
    )
    this.#calls = []
    try {
      this.#expect(await this.#group.start(1))
      if (phase === 'new') await this.#upgradeAll()
      await this.#settle()
      const prefix = this.#pickPrefix(phase)
      // A variant of the call that has shown new behaviour often shows more.
      const isVaried = prefix.length > 0 && draws.chance(0.5)
      for (const call of isVaried ? prefix.slice(0, -1) : prefix) await this.#try(phase, call)
      const callable = this.#listCallable(phase)
      const last = callable.find(([, , method]) => method === prefix.at(-1)?.method)
      for (let left = isVaried && last ? 3 : 0; left > 0; left--) await this.#addCall(phase, last!, prefix.at(-1))
      for (let left = draws.between(3, 6); left > 0 && callable.length > 0; left--) {
        const call = await this.#addCall(phase, this.#pickMethod(callable))
        if (call !== undefined && this.#effects.length < MAX_POPULATED && draws.chance(0.6))
          await this.#populate(phase, call)
      }
      if (phase === 'old') await this.#upgradeAll()
      return { phase, calls: this.#calls, reads: await this.#chooseReads(phase) }
    } catch (error) {
      if (!(error instanceof Stopped)) throw error
      return undefined
    } finally {
      await this.#group.close()
    }
  }

  #listMethods(levelsOf: (service: GroupService) => number[]): Callable[] {
    const services = new Set(this.#setup.objects.map(({ service }) => service))
    return [...services].flatMap((service) =>
      [...new Set(levelsOf(service))].flatMap((level) =>
        service.versions[level]!.methods.flatMap((method): Callable[] => {
          const isChanged = method.kind === 'observer' && service.changes.has(method.name)
          // The observers that an invariant asks would count as details of the protocol, and no longer be compared.
          if ([...service.invariants.old, ...service.invariants.new].includes(method.name)) return []
          return isChanged || this.obstacles.has(titleOf(service, method.name, level)) ? [] : [[service, level, method]]
        })
      )
    )
  }

  /** A script calls at most one shared mutator, so that it shows which of the others the code reaches by itself. */
  #listCallable(phase: Script['phase']): Callable[] {
    const all = this.#listMethods((service) => (service.isAdded && phase === 'old' ? [] : [service.levels[phase]]))
    const isIn = (names: ReadonlySet<string>, [service, , method]: Callable): boolean =>
      method.kind === 'mutator' && names.has(nameOf(service, method.name))
    const shared = all.filter((one) => isIn(this.#shared, one) && !isIn(this.internal, one))
    return [
      ...all.filter((one) => !isIn(this.#shared, one)),
      ...this.#draws.sample(shared, this.#draws.pick([0, 1, 1]))
    ]
  }

  /** The calls of this script that have changed the state. */
  get #effects(): ClientCall[] {
    return this.#calls.filter(({ hasEffect }) => hasEffect).map(({ call }) => call)
  }

  /** Picks an earlier script to go on with. Those that end in a rare behaviour come first. */
  #pickPrefix(phase: Script['phase']): readonly ClientCall[] {
    const usable = this.#prefixes[phase].filter(({ calls }) => !calls.some((call) => this.isInternal(call)))
    if (this.#draws.chance(0.2)) return []
    const countOf = ({ behaviour }: Prefix): number => this.#behaviours.get(behaviour) ?? 0
    return this.#draws.sample(usable, 3).sort((one, other) => countOf(one) - countOf(other))[0]?.calls ?? []
  }

  /** Mostly picks a mutator, and of those one that has rarely had an effect, because it depends on the others. */
  #pickMethod(callable: readonly Callable[]): Callable {
    // No other test calls the methods of an added class.
    const added = callable.filter(([{ isAdded }]) => isAdded)
    if (added.length > 0 && this.#draws.chance(0.3)) return this.#draws.pick(added)
    const mutators = callable.filter(([, , { kind }]) => kind === 'mutator')
    if (mutators.length === 0 || this.#draws.chance(0.2)) return this.#draws.pick(callable)
    const countOf = ([, , method]: Callable): number => this.#successes.get(method) ?? 0
    const isEmpty = this.#effects.length === 0
    const [easy, hard] = [this.#draws.pick(mutators), this.#draws.pick(mutators)].sort(
      (a, b) => countOf(b) - countOf(a)
    )
    return isEmpty ? easy! : hard!
  }

  #newCall([service, level, method]: Callable, isInventive: boolean): ClientCall {
    const before = this.#values.largeCount
    const args = this.#values.next(service, method, isInventive)
    const isLarge = this.#values.largeCount > before
    const objects = this.#setup.objects.filter((one) => one.service === service)
    // An entry is usually on the peer on which an earlier call has named its key.
    const [key] = listLeaves(args)
    const related = this.#effects.filter((call) => listLeaves(call.args).includes(key))
    const near = objects.filter(({ peer }) => related.some((call) => call.object.peer === peer))
    const object = this.#draws.pick(near.length > 0 && this.#draws.chance(0.6) ? near : objects)
    return { do: 'call', object, level, method, args, isLarge, seed: 1 + this.#draws.below(SEEDS) }
  }

  /** Repeats a call for the script's other keys, or on the other peers. A call between peers often needs an entry at both ends. */
  async #populate(phase: Script['phase'], call: ClientCall): Promise<void> {
    const draws = this.#draws
    const objects = this.#setup.objects.filter(({ service }) => service === call.object.service)
    const copy = (object: Placed, args: readonly Value[]) => ({ ...call, object, args, seed: 1 + draws.below(SEEDS) })
    const [key] = call.args
    if (typeof key !== 'string' || draws.chance(0.25)) {
      for (const object of objects) if (object !== call.object) await this.#try(phase, copy(object, call.args))
      return
    }
    const known = this.#effects.map(({ args }) => args[0]).filter((one) => typeof one === 'string' && one !== key)
    for (const other of new Set(known.length > 0 ? known : draws.sample(NAMES, 3)))
      for (const object of draws.shuffle([...objects]))
        if ((await this.#try(phase, copy(object, call.args.with(0, other)))).hasEffect) break
  }

  /** Returns a call with one other argument, or on another peer. */
  #vary(call: ClientCall, callable: Callable): ClientCall {
    const other = this.#newCall(callable, this.#draws.chance(0.4))
    const at = this.#draws.below(call.args.length + 1)
    if (at === call.args.length) return { ...other, args: call.args, isLarge: call.isLarge === true }
    const args =
      at < other.args.length ? call.args.with(at, blend(call.args[at], other.args[at], this.#draws)) : other.args
    return { ...other, object: call.object, args, isLarge: call.isLarge === true || other.isLarge === true }
  }

  /**
   * Calls a method until it has an effect. A call that is rejected for a rare reason has got past the earlier tests of its
   * arguments, so the next ones vary it.
   * @param model a call to vary from the beginning
   */
  async #addCall(phase: Script['phase'], callable: Callable, model?: ClientCall): Promise<ClientCall | undefined> {
    const byReason = new Map<string, ClientCall>()
    const countOf = (reason: string): number => this.#reasons.get(reason) ?? 0
    for (let left = this.#successes.has(callable[2]) ? TRIES : HARD_TRIES; left > 0; left--) {
      const best = model ?? [...byReason].sort(([a], [b]) => countOf(a) - countOf(b))[0]?.[1]
      const isInventive = this.#draws.chance(best === undefined && this.#hasTraffic ? 0.05 : 0.3)
      const call = best && this.#draws.chance(0.7) ? this.#vary(best, callable) : this.#newCall(callable, isInventive)
      const { response, hasEffect } = await this.#try(phase, call)
      const hasSucceeded = hasEffect || (call.method.kind === 'observer' && response.kind === 'value')
      if (hasSucceeded) this.#successes.set(call.method, (this.#successes.get(call.method) ?? 0) + 1)
      if (hasSucceeded || response.kind === 'none') return hasEffect ? call : undefined
      const reason = describeRejection(call, response)
      // Only fresh draws show how hard a reason is to get past.
      if (!byReason.has(reason)) this.#reasons.set(reason, countOf(reason) + 1 / (byReason.size + 1))
      byReason.set(reason, call)
    }
    return undefined
  }

  /** Makes a call, and adds it to the script if it has an effect or has reached another peer in a way that is still rare. */
  async #try(phase: Script['phase'], call: ClientCall): Promise<{ response: Response; hasEffect: boolean }> {
    const response = await this.#call(call)
    const during = this.#group.takeTrace()
    const hasEffect = call.method.kind === 'mutator' && response.kind === 'value' && during.hasWritten
    const isRare = (this.#behaviours.get(describeBehaviour(call, response, during)) ?? 0) < RARE
    const isRead = call.method.kind === 'observer' && response.kind === 'value'
    if (!hasEffect && !(during.calls.length > 0 && (isRare || isRead))) return { response, hasEffect }
    if (hasEffect) this.#values.learn(call.method, call.args, response.value)
    const { calls: background, ownCalls } = await this.#settle()
    const trace = { ...during, calls: [...during.calls, ...background], ownCalls: [...during.ownCalls, ...ownCalls] }
    const behaviour = describeBehaviour(call, response, trace)
    this.#calls.push({ call, traffic: trace.calls, background, hasEffect, behaviour })
    this.#learnProtocol(call, trace)
    this.#hasTraffic ||= trace.calls.some(({ to }) => to !== undefined)
    const calls = this.#effects
    if (calls.some((one) => this.isInternal(one))) return { response, hasEffect }
    const count = this.#behaviours.get(behaviour) ?? 0
    this.#behaviours.set(behaviour, count + 1)
    if (hasEffect && count === 0 && calls.length <= MAX_PREFIX) this.#prefixes[phase].push({ calls, behaviour })
    return { response, hasEffect }
  }

  #learnProtocol(cause: ClientCall, { calls, ownCalls }: Trace): void {
    // A class that the upgrade leaves alone is an old client, and new clients call the same methods directly.
    const arrived = calls.flatMap(({ from, to, method, args }) => {
      const isOldClient = !isUpgraded(from.object.service) && from.object.service !== to?.object.service
      return to === undefined || isOldClient ? [] : [{ service: to.object.service, method, args }]
    })
    const byClients = this.#calls.map(({ call }) => nameOf(call.object.service, call.method.name))
    const isForged = this.#calls.some(({ call }) => this.isInternal(call))
    for (const { service, method, args } of [...arrived, ...ownCalls]) {
      const name = nameOf(service, method)
      const samples = this.samples.getOrInsertComputed(name, () => [])
      if (samples.length < MAX_SAMPLES && !samples.some((one) => keyOf(one) === keyOf(args))) samples.push(args)
      // A method that hands its call on to the owner of a key is still one for clients.
      if (name === nameOf(cause.object.service, cause.method.name)) continue
      this.#shared.add(name)
      if (isForged || byClients.includes(name) || this.internal.has(name)) continue
      this.internal.add(name)
      // The behaviours that forged messages have led to must be found again without them.
      this.#behaviours.clear()
    }
  }

  async #chooseReads(phase: Script['phase']): Promise<ClientCall[]> {
    const levelsOf = (service: GroupService): number[] => {
      const { levels, isAdded } = service
      if (isAdded) return []
      if (!hasOldObservers(service)) return [levels.new]
      return phase === 'old' ? [levels.old] : [levels.old, levels.new]
    }
    const reads: ClientCall[] = []
    for (const callable of this.#listMethods(levelsOf).filter(([, , { kind }]) => kind === 'observer')) {
      const [service, , method] = callable
      const asked = this.#calls.map(({ call }) => call).filter((call) => call.method === method)
      const drawn = Array.from({ length: READ_TRIES }, () => this.#newCall(callable, false))
      const related = listRelatedArguments(method, this.#effects).map((args) => ({ ...drawn[0]!, args }))
      const objects = this.#setup.objects.filter((one) => one.service === service)
      const candidates = [...asked, ...related, ...drawn]
      if (!this.isDetail(drawn[0]!)) reads.push(...(await chooseReads(candidates, objects, (one) => this.#read(one))))
    }
    return reads
  }

  async #read(read: ClientCall): Promise<Value> {
    this.#group.takeTrace()
    const response = await this.#call(read)
    if (response.kind !== 'value') return response.kind
    const own = nameOf(read.object.service, read.method.name)
    const given = listLeaves(read.args)
    for (const { to, method, args } of isKnownToOld(read) ? this.#group.takeTrace().calls : []) {
      const name = to && nameOf(to.object.service, method)
      if (name !== undefined && name !== own && listLeaves(args).every((one) => given.includes(one)))
        this.#details.add(name)
    }
    return response.value
  }

  async #call(call: ClientCall): Promise<Response> {
    const response = await this.#group.call(call)
    if (response.kind !== 'none' || !['waits', 'outside'].includes(response.obstacle)) return response
    this.obstacles.set(titleOf(call.object.service, call.method.name, call.level), response)
    throw new Stopped()
  }

  async #upgradeAll(): Promise<void> {
    for (const object of this.#setup.objects) {
      const failure = await this.#group.move(object, 'new', 1)
      if (failure.kind !== 'none') continue
      const isOwnFault = this.#calls.length === 0 && ['start', 'waits'].includes(failure.obstacle)
      if (isOwnFault) this.newFailure = { service: object.service, failure }
      throw new Stopped()
    }
    await this.#settle()
  }

  async #settle(): Promise<Trace> {
    this.#expect(await this.#group.pass(STEP_JUMPS_MS, 1))
    return this.#group.takeTrace()
  }

  #expect(response: Response): void {
    if (response.kind !== 'none') return
    this.failure = response
    throw new Stopped()
  }
}

/** Generates the scripts for a number of histories, for the clients of each phase in turn. */
export async function explore(
  explorer: Explorer,
  { histories, usedBudget, progress }: { histories: number; usedBudget(): number; progress(share: number): void },
  phases: readonly Script['phase'][] = ['old', 'new']
): Promise<Script[]> {
  const scripts: Script[] = []
  const count = Math.max(MIN_SCRIPTS, histories / HISTORIES_PER_SCRIPT)
  for (let made = 0; made < count && usedBudget() < EXPLORATION_SHARE; made++) {
    const script = await explorer.generate(phases[made % phases.length]!)
    if (script !== undefined) scripts.push(script)
    progress((made / count) * EXPLORATION_SHARE)
  }
  return scripts
}
