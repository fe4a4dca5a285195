/**
 * Generates long histories, in which clients write and read a few entries many times (SPEC Q51). A script is too short to fill a cache,
 * overwrite its entry and read it again, or to sell out a show and serve its waiting list. A history is generated while it runs, so
 * that its calls can use earlier responses. One that has shown a rare behaviour is continued by later ones.
 */
import type { Generator } from '../../prng.ts'
import type { Value } from '../../versions/author-api.ts'
import type { Response } from '../invisibility/paired-histories.ts'
import { isRecord, listLeaves } from '../invisibility/value-types.ts'
import { Disturber, type LongStep, listKeys } from './disturbances.ts'
import {
  BRISK,
  type ClientCall,
  type Entries,
  type GroupHistory,
  type GroupService,
  type GroupSetup,
  type GroupStep,
  isDisturbed,
  isFault,
  isRemote,
  isUpgraded,
  listInvariantReads,
  listMoves,
  type PeerCall,
  type Placed,
  type RunningGroup,
  type Wait,
  withRenamed
} from './group-histories.ts'
import { type Experience, LongValues, listSiblings, pickWeighted } from './long-values.ts'
import { describeBehaviour, type Explorer, SEEDS } from './scripts.ts'

type Phase = GroupHistory['uniform']

const ROUNDS = 18
/** What a write that has found no valid arguments counts, compared with one that has succeeded. */
const FAILURE_COST = 0.2
const MAX_PREFIX = 16
/** The numbers of arguments that are tried until a write or a read succeeds. A rejected call costs little. */
const WRITE_TRIES = 6
const READ_TRIES = 3
/** Generating a history costs less than examining it, so only the most promising one of several is examined. */
const CANDIDATES = 3
/** The number of disturbed histories that are derived from each calm one. */
const VARIANTS = 3
/** The share of the calm steps after which the invariants are asked. */
const PROBE_SHARE = 0.04
/** The waits begin above the time that messages take, and go a quarter beyond the usual periods and the constants of the code. */
const WAITS_MS = [30_000, 60_000, 60_000, 300_000, 900_000, 3_600_000, 86_400_000]
const WAIT_FACTOR = 1.25

const isRead = ({ to, version, method }: PeerCall): boolean =>
  to?.object.service.versions.find((one) => one.version === version)?.methods.find(({ name }) => name === method)
    ?.kind === 'observer'

/** Code may record an attempt although it refuses the call. */
const isRefusal = (value: Value): boolean =>
  value === false ||
  (isRecord(value) && (value['ok'] === false || value['success'] === false || Boolean(value['error'])))

/** Keeps the last step, and the earlier ones that are connected with it through a key or an id. */
function listCauses(steps: readonly LongStep[]): LongStep[] {
  const needed = new Set<unknown>()
  return steps
    .toReversed()
    .filter(({ step }, at) => {
      const keys = step.do === 'call' ? listKeys(step) : []
      if (at > 0 && keys.length > 0 && !keys.some((key) => needed.has(key))) return false
      for (const key of keys) needed.add(key)
      return true
    })
    .reverse()
}

/** Ends a history whose group cannot go on. */
class Stopped extends Error {}

/** Generates the long histories of one check, and keeps what they learn about the code. */
export class LongGenerator {
  readonly #setup: GroupSetup
  readonly #draws: Generator
  readonly #explorer: Explorer
  readonly #disturber: Disturber
  readonly #experience: Experience = new Map()
  /** How often each behaviour was seen. */
  readonly #behaviours = new Map<string, number>()
  /** The shortest steps that have led to each behaviour. */
  readonly #prefixes = { old: new Map<string, LongStep[]>(), new: new Map<string, LongStep[]>() }
  /** The fewest values that each method has returned. A response with more has found something. */
  readonly #emptiest = new Map<ClientCall['method'], number>()
  /** The methods that have asked observers of other objects, and nothing else. They may fill a cache. */
  readonly #asking = new Set<ClientCall['method']>()
  /** How much attention each method has had: one for a success, and a little for a failure. */
  readonly #efforts = new Map<ClientCall['method'], { spent: number; behaviours: Set<string> }>()
  /** A call that does not return costs seconds, so the first one ends the generation. */
  #hasHung = false
  #group!: RunningGroup
  #values!: LongValues
  #steps: LongStep[] = []
  /** The observers that were tested for a cache in this history. */
  #probed = new Set<ClientCall['method']>()
  /** The object of each class that gets most calls of this history, and the share of the calls that go elsewhere. */
  #homes = new Map<GroupService, Placed>()
  #strayShare = 0

  constructor(setup: GroupSetup, draws: Generator, explorer: Explorer) {
    this.#setup = setup
    this.#draws = draws
    this.#explorer = explorer
    this.#disturber = new Disturber(draws)
  }

  /**
   * @param phase the version of the clients
   * @param isCallable whether they may call a method that is not part of the protocol
   * @returns a calm history and its disturbed variants, or none if those clients cannot write
   */
  async next(phase: Phase, isCallable: (call: ClientCall) => boolean, isUnusual: boolean): Promise<GroupHistory[]> {
    const models = this.#listCallable(phase).filter(isCallable)
    if (this.#hasHung || !models.some(({ method }) => method.kind === 'mutator')) return []
    const candidates: LongStep[][] = []
    while (candidates.length < CANDIDATES && !this.#hasHung)
      candidates.push(await this.#generate(phase, models, isUnusual))
    const best = candidates.sort((one, other) => this.#disturber.score(other) - this.#disturber.score(one))[0]!
    const services = new Set(models.map(({ object }) => object.service))
    const probes = [...services].flatMap((one) => listInvariantReads(this.#setup, one, phase))
    const variants = Array.from({ length: VARIANTS }, () => this.#disturber.disturb(best))
    return [best.map(({ step }) => step), ...variants].map((steps) => {
      const upgradeAt = phase === 'old' ? this.#placeUpgrade(steps) : 0
      const upgraded = steps.toSpliced(upgradeAt, 0, ...listMoves(this.#setup, 'new'))
      return { uniform: phase, steps: this.#withInvariants(upgraded, probes), last: 'new', reads: [], pace: BRISK }
    })
  }

  /** Returns what the clients of the new version leave in the stores in one long history. */
  async writeEntries(isCallable: (call: ClientCall) => boolean): Promise<Map<Placed, Entries>> {
    const models = this.#listCallable('new').filter(isCallable)
    const entries = new Map<Placed, Entries>()
    if (!this.#hasHung && models.some(({ method }) => method.kind === 'mutator'))
      await this.#generate('new', models, false, entries)
    return entries
  }

  /** Most histories run only the new code. In some, the migration meets the messages that a failing link has left in a queue. */
  #placeUpgrade(steps: readonly GroupStep[]): number {
    const draws = this.#draws
    const faultAt = steps.findIndex(isFault)
    if (faultAt >= 0 && draws.chance(0.4)) return steps.findIndex((step, at) => at > faultAt && step.do === 'heal')
    const calm = [...steps.keys()].filter((at) => !isDisturbed(steps, at))
    return draws.chance(0.15) ? draws.pick([0, ...calm]) : 0
  }

  /** The invariants are also asked between the steps, because a later write may repair the data. */
  #withInvariants(steps: readonly GroupStep[], reads: readonly ClientCall[]): GroupStep[] {
    return steps.flatMap((step, at) => {
      const isDue = step.do === 'heal' || at === steps.length - 1 || this.#draws.chance(PROBE_SHARE)
      return isDue && !isDisturbed(steps, at + 1) ? [step, ...reads.map((read) => ({ ...read }))] : [step]
    })
  }

  /** Returns a call without arguments for each method that the clients of a version may call. */
  #listCallable(phase: Phase): ClientCall[] {
    const objects = new Map(this.#setup.objects.map((object) => [object.service, object]))
    return [...objects].flatMap(([service, object]) => {
      const { versions, levels, isAdded, reserved, invariants } = service
      const isServed = !isAdded && (!isUpgraded(service) || versions[levels.new]!.hasPast)
      if (phase === 'old' && !isServed) return []
      const level = levels[phase]
      return versions[level]!.methods.filter(({ name }) => !reserved.has(name) && !invariants[phase].includes(name))
        .map((method): ClientCall => ({ do: 'call', object, level, method, args: [], seed: 1 }))
        .filter((call) => !this.#explorer.isInternal(call))
    })
  }

  /** @param entries receives the final entries of each object */
  async #generate(
    phase: Phase,
    models: readonly ClientCall[],
    isUnusual: boolean,
    entries?: Map<Placed, Entries>
  ): Promise<LongStep[]> {
    const draws = this.#draws
    this.#group = this.#setup.open()
    this.#values = new LongValues(draws, this.#explorer.accepted, this.#experience, isUnusual)
    this.#steps = []
    this.#probed = new Set()
    this.#homes = new Map()
    this.#strayShare = draws.pick([0, 0, 0.2, 1])
    try {
      await this.#addSteps(phase, models)
      for (const object of this.#setup.objects) entries?.set(object, this.#group.entries(object))
    } catch (error) {
      if (!(error instanceof Stopped)) throw error
    } finally {
      await this.#group.close()
    }
    if (!isUnusual) this.#keepPrefixes(phase)
    return this.#steps
  }

  async #addSteps(phase: Phase, models: readonly ClientCall[]): Promise<void> {
    const draws = this.#draws
    this.#expect(await this.#group.start(1))
    // Each version may accept calls that the other rejects, and send other messages.
    const isUpgradedFirst = phase === 'new' || draws.chance(0.6)
    for (const { object } of isUpgradedFirst ? listMoves(this.#setup, 'new') : [])
      this.#expect(await this.#group.move(object, 'new', 1))
    await this.#pass(BRISK.jumpsMs)
    const mayReplay = ({ step }: LongStep): boolean =>
      step.do === 'wait' || models.some(({ method }) => method === step.method)
    const prefixes = draws.chance(0.7) ? [...this.#prefixes[phase]].filter(([, steps]) => steps.every(mayReplay)) : []
    const [, prefix = []] = pickWeighted(draws, prefixes, ([behaviour]) => 1 / this.#behaviours.get(behaviour)!) ?? []
    await this.#replay(prefix)
    const weights = new Map(models.map((model) => [model, draws.pick([0.2, 1, 1, 3])]))
    const observers = models.filter(({ method }) => method.kind === 'observer')
    const waitShare = draws.pick([0, 0.05, 0.15])
    let model: ClientCall | undefined
    // The methods that rarely succeed or have many branches get most tries.
    const weigh = (one: ClientCall): number => {
      const { spent = 0, behaviours } = this.#efforts.get(one.method) ?? {}
      return this.#isActive(one) ? (weights.get(one)! * (1 + (behaviours?.size ?? 0))) / (5 + spent) : 0
    }
    for (let left = ROUNDS; left > 0; left -= FAILURE_COST) {
      model ??= pickWeighted(draws, models, weigh)!
      if (!(await this.#repeat()) && !(await this.#addCall(model, WRITE_TRIES))) {
        this.#effortOf(model).spent += FAILURE_COST
        // What the call lacks may come from a method that always succeeds.
        model = draws.chance(0.5) ? draws.pick(models.filter((one) => this.#isActive(one))) : undefined
        continue
      }
      left -= 1
      const asking = models.filter(({ method }) => this.#asking.has(method) && method !== model!.method)
      if (asking.length > 0 && draws.chance(0.5)) await this.#addCall(draws.pick(asking), READ_TRIES)
      // Two calls of one method in a row leave two entries in a queue, or compete for the last seat.
      if (!draws.chance(0.25)) model = undefined
      if (draws.chance(waitShare)) await this.#wait(this.#drawWait(models))
      if (observers.length > 0) await this.#addCall(draws.pick(observers), READ_TRIES)
    }
    for (const observer of observers)
      for (const object of this.#listObjects(observer)) await this.#try({ ...this.#fill(observer), object }, 1)
    await this.#readSiblings()
  }

  /** Repeats the last read of each method with similar keys, which code that shortens or normalizes its keys would confuse. */
  async #readSiblings(): Promise<void> {
    const reads = this.#steps.flatMap(({ step, isAsking }) =>
      step.do === 'call' && (isAsking || step.method.kind === 'observer') ? step : []
    )
    for (const call of new Map(reads.map((one) => [one.method, one])).values()) {
      const key = call.args.findLast((one) => typeof one === 'string')
      if (key === undefined) continue
      await this.#try({ ...call, seed: 1 + this.#draws.below(SEEDS) }, 1)
      const args = call.args.with(call.args.lastIndexOf(key), this.#draws.pick(listSiblings(key)))
      await this.#try({ ...call, args, seed: 1 + this.#draws.below(SEEDS) }, 1)
    }
  }

  /** Sometimes each call gets a twin with ids of its own, so that two entries go through the same stages side by side. */
  async #replay(prefix: readonly LongStep[]): Promise<void> {
    const draws = this.#draws
    const hasTwins = draws.chance(0.5)
    const hasOwnKeys = draws.chance(0.5)
    const names = new Map<Value, Value>()
    const twinNames = new Map<Value, Value>()
    const seen = new Set<unknown>()
    const make = async (model: ClientCall, renamed: Map<Value, Value>, seed: number): Promise<boolean> => {
      const call = { ...model, args: model.args.map((one) => withRenamed(one, renamed)), seed }
      const hasSucceeded = await this.#try(call, 0)
      for (const [path, id] of call.issued!) renamed.set(model.issued?.get(path) ?? id, id)
      return hasSucceeded
    }
    for (const { step } of prefix) {
      if (step.do === 'wait') {
        await this.#wait({ ...step })
        continue
      }
      await make(step, names, step.seed)
      const keys = listLeaves(step.args).filter((one) => typeof one === 'string' && !seen.has(one)) as string[]
      for (const one of [...keys, ...(step.issued?.values() ?? [])]) seen.add(one)
      if (!hasTwins || (await make(step, twinNames, 1 + draws.below(SEEDS))) || !hasOwnKeys) continue
      for (const key of keys) twinNames.set(key, `${key}2`)
      await make(step, twinNames, 1 + draws.below(SEEDS))
    }
  }

  #effortOf({ method }: ClientCall): { spent: number; behaviours: Set<string> } {
    return this.#efforts.getOrInsertComputed(method, () => ({ spent: 0, behaviours: new Set() }))
  }

  #isActive({ method }: ClientCall): boolean {
    return method.kind === 'mutator' || this.#asking.has(method)
  }

  /** Sometimes makes a recent call again, which then reads what has changed since, or is a duplicate. */
  async #repeat(): Promise<boolean> {
    const recent = this.#steps.filter(({ isActive }) => isActive).slice(-4)
    if (recent.length === 0 || !this.#draws.chance(0.1)) return false
    const call = this.#draws.pick(recent).step as ClientCall
    return await this.#try({ ...call, args: [...call.args], seed: 1 + this.#draws.below(SEEDS) }, 1)
  }

  async #addCall(model: ClientCall, tries: number): Promise<boolean> {
    for (let left = tries; left > 0; left--) if (await this.#try(this.#fill(model), 0.4 / tries)) return true
    return false
  }

  #fill(model: ClientCall): ClientCall {
    const draws = this.#draws
    const { service } = model.object
    const any = (): Placed => draws.pick(this.#listObjects(model))
    const strays = draws.chance(Math.max(this.#strayShare, model.method.kind === 'observer' ? 0.2 : 0))
    const object = strays ? any() : this.#homes.getOrInsertComputed(service, any)
    return { ...model, object, ...this.#values.next(service, model.method), seed: 1 + draws.below(SEEDS) }
  }

  #listObjects({ object }: ClientCall): Placed[] {
    return this.#setup.objects.filter(({ service }) => service === object.service)
  }

  /**
   * Makes a call, and adds it to the history if it has succeeded.
   * @param keptShare the chance that it is added otherwise, because the other version may accept it
   */
  async #try(call: ClientCall, keptShare: number): Promise<boolean> {
    const { method } = call
    const response = this.#expect(await this.#group.call(call))
    const during = this.#group.takeTrace()
    const value = response.kind === 'value' ? response.value : undefined
    // Writes to files are not counted, so any mutator that returns may have made some.
    const hasWritten = during.writes > 0 || (during.hasWritten && method.kind === 'mutator' && value !== undefined)
    const size = listLeaves(value).filter(Boolean).length
    if (response.kind === 'value') this.#emptiest.set(method, Math.min(size, this.#emptiest.get(method) ?? size))
    const hasSucceeded =
      response.kind === 'value' && !isRefusal(value) && (hasWritten || size > this.#emptiest.get(method)!)
    call.issued = this.#values.learn(call, value, hasSucceeded)
    if (during.calls.length > 0 && during.calls.every(isRead) && (await this.#mayCache(call))) this.#asking.add(method)
    if (!hasSucceeded && !hasWritten && !this.#draws.chance(keptShare)) return false
    if (method.kind === 'mutator' && response.kind === 'value') await this.#pass(BRISK.jumpsMs)
    const calls = [...during.calls, ...this.#group.takeTrace().calls]
    // The number of writes tells the branches of a method apart.
    const behaviour = `${describeBehaviour(call, response, { ...during, calls })} ${Math.min(during.writes, 12)}`
    this.#behaviours.set(behaviour, (this.#behaviours.get(behaviour) ?? 0) + 1)
    if (hasSucceeded) {
      this.#effortOf(call).spent += 1
      this.#effortOf(call).behaviours.add(behaviour)
    }
    const roles = {
      isActive: this.#isActive(call),
      isAsking: this.#asking.has(method) && hasSucceeded,
      hasWritten
    }
    this.#steps.push({ step: call, behaviour, messages: calls.filter(isRemote), ...roles })
    if (hasWritten) this.#homes.getOrInsertComputed(call.object.service, () => call.object)
    return hasSucceeded
  }

  /** An observer that asks again at once keeps nothing, so no race can make it stale. Either version may be the one with a cache. */
  async #mayCache(call: ClientCall): Promise<boolean> {
    if (call.method.kind === 'mutator') return true
    if (this.#probed.has(call.method)) return false
    this.#probed.add(call.method)
    const { kind } = this.#expect(await this.#group.call(call))
    return kind === 'value' && this.#group.takeTrace().calls.length === 0
  }

  #drawWait(models: readonly ClientCall[]): Wait {
    const periods = models.flatMap(({ object }) => object.service.known.sizes ?? []).filter((ms) => ms >= WAITS_MS[0]!)
    const ms = this.#draws.pick(periods.length > 0 && this.#draws.chance(0.5) ? periods : WAITS_MS)
    return { do: 'wait', ms: Math.ceil((ms * WAIT_FACTOR) / 1000) * 1000 }
  }

  async #wait(step: Wait): Promise<void> {
    await this.#pass([step.ms, ...BRISK.jumpsMs])
    const messages = this.#group.takeTrace().calls.filter(isRemote)
    this.#steps.push({ step, behaviour: '', messages, isActive: false, isAsking: false, hasWritten: true })
  }

  #keepPrefixes(phase: Phase): void {
    const writes = this.#steps.filter(({ hasWritten }) => hasWritten)
    for (const [at, { behaviour, step }] of writes.entries()) {
      const prefix = step.do === 'call' ? listCauses(writes.slice(0, at + 1)) : []
      const longest = this.#prefixes[phase].get(behaviour)?.length ?? MAX_PREFIX
      if (prefix.length > 0 && prefix.length < longest) this.#prefixes[phase].set(behaviour, prefix)
    }
  }

  async #pass(jumpsMs: readonly number[]): Promise<void> {
    this.#expect(await this.#group.pass(jumpsMs, 1, true))
  }

  #expect(response: Response): Response {
    if (response.kind !== 'none') return response
    this.#hasHung ||= response.obstacle === 'waits'
    throw new Stopped()
  }
}
