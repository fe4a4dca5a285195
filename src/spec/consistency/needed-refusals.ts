/**
 * Determines which refusals a design really needs.
 *
 * Regardless of its code, a simulation object can know only three things: the calls made to it, the calls that it intercepts,
 * and its delegate's state whenever it runs. Sometimes this knowledge is not enough to determine a result, or the state that
 * the transform function must produce. A refusal is needed if it prevents such a case. All other refusals can be dropped.
 */

import { isAlike } from '../model/accepted-answers.ts'
import { keyOf } from '../model/deep-equality.ts'
import {
  allSmallCalls,
  begun,
  type Call,
  currentSide,
  inForce,
  initialPair,
  isDisallowed,
  methodOf,
  type Phase,
  simulatedSide,
  smallCalls
} from '../model/model.ts'
import type { Specification } from '../model/specification.ts'
import { differInType } from './equivalence.ts'
import { examine, faultKey, reach } from './laws.ts'
import { KNOWN_STEP, type NumberedPair, type Pairs, pairsOf } from './state-graph.ts'
import { Work } from './work.ts'

/** The mutators that each phase's simulation object intercepts, or null if the phase has no simulation object. */
export interface Interceptions {
  before: readonly string[] | null
  after: readonly string[] | null
}

export interface Undecided {
  phase: Phase
  /** A method of the simulation object, or `transform`. */
  method: string
  text: string
}

export interface Droppable {
  phase: Phase
  method: string
  /** The arguments for which the refusal can be dropped, or null if it can be dropped for all arguments. */
  args: readonly unknown[] | null
}

/** The maximum number of search nodes to explore. */
const MAX_NODES = 3_000
const NOTHING: ReadonlySet<number> = new Set()
/** The cost of processing one member of a set, in model evaluations. */
const SET_STEP = 0.005

/**
 * A search node. It holds the actual pair of states, and all pairs that the simulation object considers possible. Pairs are
 * identified by their index in the graph.
 */
interface Node {
  pair: number
  possible: ReadonlySet<number>
}

/**
 * Explores what one phase's simulation object can know. For each reachable pair of states, the explorer tracks the set of pairs
 * that the simulation object cannot tell apart. If those pairs require different results, the conflict is recorded in
 * `undecided`.
 */
class Explorer {
  readonly undecided = new Map<string, Undecided>()
  readonly #spec: Specification
  readonly #phase: Phase
  readonly #own: Call[]
  readonly #seen: Call[]
  readonly #unseen: Call[]
  readonly #pairs: Pairs
  /** The cached outcome of each call in each pair. Many sets contain the same pairs. */
  readonly #steps = new Map<Call, { outcome: string; next: number }[]>()
  readonly #around = new Map<number, ReadonlySet<number>>()
  readonly #texts = new WeakMap<ReadonlySet<number>, string>()
  readonly #work: Work

  /** @param intercepts the intercepted mutators, or null if there is no simulation object, in which case its version is not called */
  constructor(spec: Specification, phase: Phase, intercepts: readonly string[] | null, work: Work) {
    this.#work = work
    this.#spec = spec
    this.#phase = phase
    this.#pairs = pairsOf(spec)
    this.#own = intercepts === null ? [] : allSmallCalls(spec, simulatedSide(phase))
    const others = smallCalls(spec, currentSide(phase), 'mutator')
    this.#seen = others.filter((call) => intercepts?.includes(call.method))
    this.#unseen = others.filter((call) => intercepts?.includes(call.method) !== true)
  }

  /**
   * Explores from initial pairs in which the simulation object knows both states exactly.
   * @returns the pairs in which the node can upgrade
   */
  explore(from: Iterable<number>): ReadonlySet<number> {
    const seen = new Set<string>()
    const pairs = new Set<number>()
    const open: Node[] = []
    const add = (pair: number, possible: Iterable<number>) => {
      const node = { pair, possible: this.#closed(possible) }
      this.#work.spend(KNOWN_STEP + node.possible.size * SET_STEP)
      const key = `${pair} | ${this.#keyOf(node.possible)}`
      if (seen.has(key) || seen.size >= MAX_NODES) return
      seen.add(key)
      open.push(node)
    }
    for (const pair of from) add(pair, [pair])
    // Search breadth first, so that messages show the shortest example.
    for (const node of open) {
      const { pair } = node
      pairs.add(pair)
      for (const call of this.#unseen) add(this.#step(pair, call).next, node.possible)
      const known = [...node.possible].filter((one) => this.#seenState(one) === this.#seenState(pair))
      if (this.#phase === 'before') this.#checkTransform(known)
      for (const ms of this.#spec.durationsMs ?? [])
        add(
          this.#later(pair, ms),
          known.map((one) => this.#later(one, ms))
        )
      for (const call of [...this.#own, ...this.#seen]) {
        if (call.side === simulatedSide(this.#phase)) this.#checkOwn(call, known)
        add(
          this.#step(pair, call).next,
          known.map((one) => this.#step(one, call).next)
        )
      }
    }
    return pairs
  }

  /** Returns the delegate's state, which the simulation object can read. */
  #seenState(pair: number): string {
    const { old, next } = this.#pairs.at(pair)
    return this.#phase === 'before' ? old : next
  }

  /** Returns the pair after `ms` milliseconds. Every simulation object can observe the passage of time. */
  #later(pair: number, ms: number): number {
    return this.#pairs.elapsed(this.#pairs.at(pair), ms).number
  }

  #step(pair: number, call: Call): { outcome: string; next: number } {
    const steps = this.#steps.getOrInsertComputed(call, () => [])
    steps[pair] ??= this.#follow(this.#pairs.at(pair), call)
    return steps[pair]
  }

  #follow(place: NumberedPair, call: Call): { outcome: string; next: number } {
    if (isDisallowed(this.#spec, place.pair, this.#phase, call)) return { outcome: 'refused', next: place.number }
    const { outcome, to } = this.#pairs.move(place, inForce(this.#spec, this.#phase, call), this.#work)
    return { outcome, next: to.number }
  }

  #keyOf(possible: ReadonlySet<number>): string {
    return this.#texts.getOrInsertComputed(possible, () => [...possible].sort((a, b) => a - b).join(' '))
  }

  /** Returns the given pairs, plus all pairs that are reachable from them through calls that the simulation object does not see. */
  #closed(from: Iterable<number>): ReadonlySet<number> {
    // The set that is reachable from one pair usually contains all the other pairs already, so that set can be shared instead
    // of copied.
    let shared: ReadonlySet<number> = NOTHING
    let own: Set<number> | undefined
    for (const pair of from) {
      const possible = own ?? shared
      if (possible.size >= MAX_NODES) break
      if (possible.has(pair)) continue
      if (possible.size === 0) shared = this.#reachable(pair)
      else {
        own ??= new Set(shared)
        for (const one of this.#reachable(pair)) own.add(one)
      }
    }
    return own ?? shared
  }

  #reachable(from: number): ReadonlySet<number> {
    return this.#around.getOrInsertComputed(from, () => {
      const reached = new Set([from])
      for (const pair of reached) {
        if (reached.size >= MAX_NODES) break
        for (const call of this.#unseen) reached.add(this.#step(pair, call).next)
      }
      return reached
    })
  }

  #checkOwn(call: Call, known: readonly number[]): void {
    // For a method in `corrects`, the simulation object may simply respond as its delegate does.
    if (inForce(this.#spec, this.#phase, call) !== call) return
    const outcomes = new Set(known.map((pair) => this.#step(pair, call).outcome))
    if (outcomes.size < 2 || this.#haveOneAnswer(call, known)) return
    const what = [...outcomes].slice(0, 2).join(' or ')
    this.#note(
      call.method,
      `${call.method}(${call.args.map(keyOf).join(', ')}) cannot be determined from what the adapter sees: the result could be ${what}`
    )
  }

  /** Whether a single result is acceptable in all of these pairs, even though the model's results differ. */
  #haveOneAnswer(call: Call, known: readonly number[]): boolean {
    const model = methodOf(this.#spec, call)
    if (model.accepts === undefined) return false
    const places = known.map((pair) => this.#pairs.at(pair))
    if (places.some(({ pair }) => isDisallowed(this.#spec, pair, this.#phase, call))) return false
    const answers = new Map(
      places.map((place) => this.#pairs.move(place, call, this.#work)).map((move) => [move.outcome, move.answer])
    )
    const all = [...answers.values()]
    return all.some((one) => all.every((other) => one === other || isAlike(call.method, model, one, other)))
  }

  #checkTransform(known: readonly number[]): void {
    if (this.undecided.has(`${this.#phase} transform`)) return
    const places = new Map(known.map((pair) => [this.#pairs.at(pair).next, this.#pairs.at(pair)]))
    const [one, ...others] = places.values()
    // If callers cannot distinguish two states, the transform function does not need to distinguish them either.
    const other = others.find((place) => differInType(this.#spec, 'new', one!.pair.next, place.pair.next, this.#work))
    if (other === undefined) return
    this.#note(
      'transform',
      `the migration cannot determine the new state, which could be ${one!.next} or ${other.next}`
    )
  }

  #note(method: string, text: string): void {
    const key = `${this.#phase} ${method}`
    if (!this.undecided.has(key)) this.undecided.set(key, { phase: this.#phase, method, text })
  }
}

/** Returns the pairs in which a future simulation object can start with full knowledge of both states. */
function startsOf(spec: Specification, work: Work): number[] {
  const pairs = pairsOf(spec)
  const first = pairs.placeOf(initialPair(spec)).number
  if (spec.fromNowOn !== true) return [first]
  const reached = reach(spec, work, { before: null, after: null }).reached.filter(({ phase }) => phase === 'before')
  return [...new Set([first, ...reached.map(({ place }) => pairs.placeOf(begun(spec, place.pair)).number)])]
}

/**
 * Finds the results and states that cannot be determined from what the simulation objects can know.
 * @throws OutOfWork if the budget runs out
 */
export function findUndecided(spec: Specification, sight: Interceptions, work = new Work()): Undecided[] {
  const before = new Explorer(spec, 'before', sight.before, work)
  const upgraded = before.explore(startsOf(spec, work))
  const past = new Explorer(spec, 'after', sight.after, work)
  past.explore(upgraded)
  return [
    ...(sight.before === null ? [] : before.undecided.values()),
    ...(sight.after === null ? [] : past.undecided.values())
  ]
}

/**
 * Finds refusals that the simulation objects do not need, either for a whole method or for specific arguments.
 * @param work the budget. When it runs out, the search returns what it has found so far.
 */
export function findDroppable(spec: Specification, sight: Interceptions, work = new Work()): Droppable[] {
  const found: Droppable[] = []
  work.within(() => {
    for (const one of droppableOf(spec, sight, work)) found.push(one)
  })
  return found
}

function* droppableOf(spec: Specification, sight: Interceptions, work: Work): Generator<Droppable> {
  const { before, after } = spec.disallows
  if (Object.keys(before).length + Object.keys(after).length === 0) return
  const needed = new Set(faultsOf(spec, sight, work))
  const isNeedless = (changed: Specification) => {
    for (const fault of faultsOf(changed, sight, work)) if (!needed.has(fault)) return false
    return true
  }
  const { reached } = reach(spec, work, sight)
  const isEverRefused = (phase: Phase, call: Call) =>
    reached.some((one) => one.phase === phase && isDisallowed(spec, one.place.pair, phase, call))
  for (const phase of ['before', 'after'] as const) {
    for (const method of Object.keys(spec.disallows[phase])) {
      if (isNeedless(without(spec, phase, method, null))) {
        yield { phase, method, args: null }
        continue
      }
      const kind = methodOf(spec, { side: simulatedSide(phase), method }).kind
      const calls = smallCalls(spec, simulatedSide(phase), kind).filter((call) => call.method === method)
      if (calls.length < 2) continue
      for (const call of calls)
        if (isEverRefused(phase, call) && isNeedless(without(spec, phase, method, call.args)))
          yield { phase, method, args: call.args }
    }
  }
}

/** Yields an identifier for each fault of a specification. It is lazy because callers often need only the first. */
function* faultsOf(spec: Specification, sight: Interceptions, work: Work): Generator<string> {
  for (const one of examine(spec, work, sight).breaches) yield faultKey(one)
  for (const one of findUndecided(spec, sight, work)) yield `${one.phase} ${one.method}`
}

function without(spec: Specification, phase: Phase, method: string, args: readonly unknown[] | null): Specification {
  const predicate = spec.disallows[phase][method]!
  const key = keyOf(args)
  const weaker = (old: unknown, next: unknown, ...given: unknown[]) =>
    args !== null && keyOf(given) !== key && predicate(old, next, ...given)
  return { ...spec, disallows: { ...spec.disallows, [phase]: { ...spec.disallows[phase], [method]: weaker } } }
}
