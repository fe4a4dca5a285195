/**
 * Turns scripts into histories. Each history picks one call whose effects reach another object, and arranges faults and upgrades
 * around it, so that the two ends run different versions or change their versions while the work is in flight.
 */
import type { Generator } from '../../prng.ts'
import type { ChainMethod } from '../invisibility/paired-histories.ts'
import { listLeaves, misfitOf } from '../invisibility/value-types.ts'
import {
  type ClientCall,
  type Fault,
  type GroupHistory,
  type GroupMove,
  type GroupSetup,
  type GroupStep,
  isRemote,
  isUpgraded,
  type Phase,
  type Placed
} from './group-histories.ts'
import type { Explorer, Script, ScriptedCall } from './scripts.ts'

interface Focus {
  readonly script: Script
  readonly at: number
}

/** The number of calls that may follow the chosen one. */
const MAX_LATER = 2
/** The number of observers that are read before and after a write. */
const MAX_REREAD = 4

/** Whether two calls name the same key. */
function isRelated({ call: one }: ScriptedCall, { call: other }: ScriptedCall): boolean {
  const keys = listLeaves(one.args).filter((leaf) => typeof leaf === 'string')
  return keys.length === 0 || listLeaves(other.args).some((leaf) => keys.includes(leaf as string))
}

/**
 * Returns how closely a read asks for what the writes have stored. The last write counts most, because its peer has upgraded. A key
 * that is written twice shows a remembered value even if missing entries are not remembered.
 */
function scoreRead({ args }: ClientCall, writes: readonly ScriptedCall[]): number {
  const asked = listLeaves(args)
  const shares = writes.map(({ call }) => {
    const given = listLeaves(call.args)
    return (asked.filter((leaf) => given.includes(leaf)).length / Math.max(1, asked.length)) ** 4
  })
  return shares.reduce((sum, share) => sum + share, 2 * shares.at(-1)!)
}

/**
 * Returns how often a behaviour is tried. A call that reaches no other peer is tried too, because the other version's timers may act
 * on it.
 */
function weigh({ call, traffic, background, hasEffect }: ScriptedCall): number {
  if (call.object.service.isAdded && traffic.some(isRemote)) return 8
  if (hasEffect && background.some(isRemote)) return 8
  return hasEffect && traffic.some(isRemote) ? 4 : 1
}

/**
 * Returns the call with the method that an old client would use for it, or undefined if there is none. A method with another name
 * counts too. The comparison of the two runs shows whether it really means the same.
 */
function withOldClient(call: ClientCall, draws: Generator): ClientCall | undefined {
  const { object, method, args } = call
  const { versions, levels } = object.service
  const isKept = (name: string): boolean => versions[levels.new]!.methods.some((one) => one.name === name)
  const accepts = ({ parameters }: ChainMethod): boolean =>
    method.parameters.slice(parameters.length).every(({ isOptional }) => isOptional) &&
    parameters.every(({ type, isOptional }, at) => (at < args.length ? !misfitOf(args[at], type) : isOptional))
  const mutators = versions[levels.old]!.methods.filter((one) => one.kind === 'mutator' && accepts(one))
  const candidates = mutators.filter(({ name }) => name === method.name || !isKept(name))
  if (method.kind !== 'mutator' || !isUpgraded(object.service) || candidates.length === 0) return undefined
  const asOld = candidates.find(({ name }) => name === method.name) ?? draws.pick(candidates)
  return { ...call, args: args.slice(0, asOld.parameters.length), asOld }
}

/** Generates the histories of one check. It takes the behaviours of the scripts in turn, so that a rare refusal is tried as often as a success. */
export class UpgradeGenerator {
  readonly #draws: Generator
  readonly #explorer: Explorer
  readonly #upgraded: readonly Placed[]
  readonly #focuses: readonly (readonly Focus[])[]
  #made = 0

  constructor(setup: GroupSetup, draws: Generator, explorer: Explorer, scripts: readonly Script[]) {
    this.#draws = draws
    this.#explorer = explorer
    this.#upgraded = setup.objects.filter(({ service }) => isUpgraded(service))
    const all = scripts.flatMap((script) => explorer.listUnforged(script).map((_, at) => ({ script, at })))
    const stepOf = ({ script, at }: Focus): ScriptedCall => script.calls[at]!
    const byBehaviour = Map.groupBy(all, (one) => `${one.script.phase} ${stepOf(one).behaviour}`)
    const weighted = [...byBehaviour.values()].flatMap((some) => Array(weigh(stepOf(some[0]!))).fill(some))
    this.#focuses = draws.shuffle(weighted)
  }

  get #mayRollBack(): boolean {
    if (this.#upgraded.length === 0) return false
    return this.#upgraded.every(({ service: { versions, levels } }) => {
      return levels.undone > levels.new && versions[levels.new]!.hasPast && versions[levels.undone]!.hasPast
    })
  }

  /** @returns undefined if no script has a call */
  next(): GroupHistory | undefined {
    const draws = this.#draws
    if (this.#focuses.length === 0) return undefined
    // A call that comes later in its script meets a richer state.
    const alike = this.#focuses[this.#made++ % this.#focuses.length]!
    const { script, at } = [draws.pick(alike), draws.pick(alike)].sort((one, other) => other.at - one.at)[0]!
    const focus = script.calls[at]!
    const before = script.calls.slice(0, at).filter(({ hasEffect }) => hasEffect)
    // The chosen call may also meet the work of an earlier one that is still in flight.
    const senders = before.filter((one) => isRelated(one, focus) && one.background.some(isRemote))
    const origin = senders.length > 0 && draws.chance(0.4) ? senders.at(-1)! : focus
    // Only a call that sends an entry itself can lose a field because its client is old.
    const isDirect = focus.traffic.some(isRemote) && !focus.background.some(isRemote)
    const hasOldClient = script.phase === 'new' && draws.chance(isDirect ? 0.7 : 0.25)
    const lowered = hasOldClient ? withOldClient(focus.call, draws) : undefined
    const isCalm = origin === focus && draws.chance(isDirect ? 0.6 : 0.3)
    const fault = isCalm ? undefined : this.#pickFault(origin)
    const rollsBack = script.phase === 'old' && this.#mayRollBack && draws.chance(0.15)
    const { early, late } = this.#pickMoves(rollsBack, fault?.do === 'lose' ? fault.from : undefined)
    const chosen = lowered ?? focus.call
    const mayInterfere = ({ call }: ScriptedCall): boolean => !this.#explorer.isCalledByCode(call)
    const position = origin === focus ? before.length : before.indexOf(origin)
    const earlier: GroupStep[] = before.slice(0, position).map(({ call }) => call)
    const meanwhile = before.slice(position + 1).filter(mayInterfere)
    for (const move of early) earlier.splice(draws.pick([0, earlier.length]), 0, move)
    const inFlight = [...(origin === focus ? [] : [origin, ...meanwhile]).map(({ call }) => call), chosen, ...late]
    // A client repeats a call with the same id if it does not know the outcome.
    const retry = fault !== undefined && draws.chance(0.25) ? [{ ...chosen }] : []
    const later = script.calls.slice(at + 1).filter((one) => isRelated(one, focus) && mayInterfere(one))
    const rest = [...retry, ...later.slice(0, draws.below(MAX_LATER + 1)).map(({ call }) => call)]
    const healing = rest.length > 0 ? [{ do: 'heal' } as const] : []
    const steps = [...earlier, ...(fault === undefined ? inFlight : [fault, ...inFlight, ...healing]), ...rest]
    const reads = script.reads.filter((one) => !this.#explorer.isDetail(one))
    return { uniform: script.phase, steps, last: rollsBack ? 'undone' : 'new', reads }
  }

  /**
   * Returns a history in which old clients read the same data before and after each write. The final reads of the other histories
   * follow the last upgrades and a restart. They show neither a stale cache, nor an old peer that misses what a new one has written.
   * @returns undefined if no script writes
   */
  nextWithRereads(): GroupHistory | undefined {
    const draws = this.#draws
    const writing = this.#focuses
      .flat()
      .filter(({ script, at }) => script.phase === 'old' && script.calls[at]!.hasEffect)
    if (writing.length === 0) return undefined
    const { script, at } = draws.sample(writing, 3).sort((one, other) => other.at - one.at)[0]!
    const writes = script.calls.slice(0, at + 1).filter(({ hasEffect }) => hasEffect)
    const writer = writes.at(-1)!.call.object.peer
    const isOld = ({ level, object }: ClientCall): boolean => level === object.service.levels.old
    const usable = script.reads.filter((one) => isOld(one) && !this.#explorer.isDetail(one))
    const score = (read: ClientCall): number => scoreRead(read, writes) + (read.object.peer === writer ? 0 : 0.1)
    const byObserver = [...Map.groupBy(draws.shuffle(usable), ({ method }) => method).values()]
    const reads = draws.sample(byObserver, MAX_REREAD).map((some) => some.sort((a, b) => score(b) - score(a))[0]!)
    const early = this.#made++ % 2 === 0 ? this.#upgraded.filter(({ peer }) => peer === writer) : this.#upgraded
    const moves = early.map((object): GroupMove => ({ do: 'move', object, phase: 'new' }))
    const calls = writes.flatMap(({ call }) => [call, ...reads.map((read) => ({ ...read }))])
    return { uniform: 'old', steps: [...moves, ...reads, ...calls], last: 'new', reads: [] }
  }

  /** Mostly disturbs a message that a timer sends. A call that fails at once leaves less in flight. */
  #pickFault({ traffic, background }: ScriptedCall): Fault | undefined {
    const draws = this.#draws
    const queued = background.filter(isRemote)
    const remote = queued.length > 0 && draws.chance(0.85) ? queued : traffic.filter(isRemote)
    if (remote.length === 0) return undefined
    const { from, to } = draws.pick(draws.pick([...Map.groupBy(remote, (one) => one.method).values()]))
    const { peer } = to!.object
    if (draws.chance(0.2)) return { do: 'cut', peer }
    return { do: 'lose', part: draws.chance(0.5) ? 'calls' : 'replies', from: from.object.peer, to: peer }
  }

  /** Decides for each object whether it moves before the chosen call, after it, or only at the end. @param sender the peer that retries */
  #pickMoves(rollsBack: boolean, sender: string | undefined): { early: GroupMove[]; late: GroupMove[] } {
    const draws = this.#draws
    const early: GroupMove[] = []
    const late: GroupMove[] = []
    for (const object of draws.shuffle([...this.#upgraded])) {
      const to = (phase: Phase): GroupMove => ({ do: 'move', object, phase })
      const moment = object.peer === sender && draws.chance(0.4) ? 'late' : draws.pick(['early', 'late', 'never'])
      if (moment === 'early') early.push(to('new'))
      if (moment === 'late') late.push(to('new'))
      if (moment !== 'never' && rollsBack && draws.chance(0.7)) late.push(to('undone'))
    }
    return { early, late }
  }
}
