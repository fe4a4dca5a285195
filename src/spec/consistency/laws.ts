/**
 * Checks that a specification is consistent in itself, without running any code. The laws are:
 * - The mapping is defined for every old state, satisfies the invariant, and agrees with the shadows.
 * - Each shadow preserves the invariant, and has an effect that the affected type's own mutators could have.
 * - No call returns a result that depends on an undetermined part of a state.
 */

import type { ElapseStep } from '../histories/steps.ts'
import { keyOf } from '../model/deep-equality.ts'
import { isSameState } from '../model/default-shadows.ts'
import { frozen } from '../model/frozen.ts'
import {
  after,
  begun,
  type Call,
  currentSide,
  elapsed,
  inForce,
  initialPair,
  isDisallowed,
  modelled,
  type Pair,
  type Phase,
  type Side,
  smallCalls
} from '../model/model.ts'
import { type Specification, undetermined } from '../model/specification.ts'
import { differInCalls, differInType } from './equivalence.ts'
import { callsBetween, type Found, isForeign, witnessed } from './legal-shadows.ts'
import { KNOWN_STEP, type Move, type NumberedPair, pairsOf } from './state-graph.ts'
import { Work } from './work.ts'

export type Law = 'invariant' | 'mapping' | 'shadow' | 'undetermined'

/** The ways in which a specification can be inconsistent, each with the law that it breaks. */
const LAWS = {
  'invariant-fails': 'invariant',
  'mapping-is-partial': 'mapping',
  'mapping-breaks-invariant': 'mapping',
  'mapping-contradicts-shadow': 'mapping',
  'mapping-contradicts-elapse': 'mapping',
  'shadow-breaks-invariant': 'shadow',
  'shadow-is-unreachable': 'shadow',
  'witness-has-unknown-mutator': 'shadow',
  'witness-contradicts-shadow': 'shadow',
  'result-is-undetermined': 'undetermined'
} as const satisfies Record<string, Law>

interface Fault {
  kind: keyof typeof LAWS
  /** The method that is at fault, or null if the fault does not concern a single method. */
  method: string | null
  /** A description of the fault and of how to fix it. */
  text: string
}

export interface Breach extends Fault {
  law: Law
  /** The calls that lead to the state in which the law is broken. */
  calls: readonly (Call | ElapseStep)[]
}

/** Returns a key that is the same for all occurrences of one fault, whatever the state and the arguments. */
export const faultKey = ({ kind, method }: Fault): string => `${kind} ${method}`

/** The maximum number of state pairs to check. Specifications with small domains stay below this limit. */
const MAX_PAIRS = 2_000
/** The fraction of the budget that is spent on finding the reachable pairs. */
const REACH_SHARE = 0.25
/** The fraction of the remaining budget that may be spent on finding calls that are equivalent to one shadow. */
const SHADOW_SHARE = 0.1

export interface Reached {
  place: NumberedPair
  phase: Phase
  calls: Breach['calls']
}

/**
 * Which simulation objects exist. A phase is null if it has no simulation object. In that phase, only the current object's
 * version is called.
 */
export interface Simulated {
  before: unknown
  after: unknown
}
const BOTH: Simulated = { before: true, after: true }

const isServed = (sight: Simulated, phase: Phase, side: Side): boolean =>
  side === currentSide(phase) || sight[phase] !== null

/**
 * Finds the state pairs that small calls can reach in either phase, each with the shortest sequence of calls. `whole` is true
 * if the search was complete.
 */
export function reach(
  spec: Specification,
  work = new Work(),
  sight: Simulated = BOTH
): { reached: Reached[]; whole: boolean } {
  const pairs = pairsOf(spec)
  const mutators = [...smallCalls(spec, 'old', 'mutator'), ...smallCalls(spec, 'new', 'mutator')]
  const reached: Reached[] = []
  const seen = { before: new Set<NumberedPair>(), after: new Set<NumberedPair>() }
  const add = (place: NumberedPair, phase: Phase, calls: () => Breach['calls']) => {
    if (seen[phase].has(place)) return
    seen[phase].add(place)
    reached.push({ place, phase, calls: calls() })
  }
  add(pairs.placeOf(initialPair(spec)), 'before', () => [])
  const isDone = work.within(() => {
    for (let at = 0; at < reached.length && reached.length < MAX_PAIRS; at++) {
      const { place, phase, calls } = reached[at]!
      if (phase === 'before') {
        add(pairs.placeOf(begun(spec, place.pair)), phase, () => calls)
        add(place, 'after', () => calls)
      }
      work.spend(mutators.length * KNOWN_STEP)
      for (const call of mutators)
        if (isServed(sight, phase, call.side) && !isDisallowed(spec, place.pair, phase, call))
          add(pairs.move(place, inForce(spec, phase, call), work).to, phase, () => [...calls, call])
      for (const ms of spec.durationsMs ?? [])
        add(pairs.elapsed(place, ms), phase, () => [...calls, { do: 'elapse', ms }])
    }
  })
  return { reached, whole: isDone && reached.length < MAX_PAIRS }
}

export interface Examined {
  breaches: Breach[]
  /** Descriptions of what could not be decided. */
  notes: string[]
}

/** Returns the first breach of each kind for each method. Breaches that merely follow from a broken invariant are omitted. */
export const findBreaches = (spec: Specification): Breach[] => examine(spec).breaches

export function examine(spec: Specification, work = new Work(), sight: Simulated = BOTH): Examined {
  const found = new Map<string, Breach>()
  const notes = new Map<string, string | null>()
  const examiner: Examiner = {
    spec,
    work,
    sight,
    note: (fault, calls) => {
      if (!found.has(faultKey(fault))) found.set(faultKey(fault), { law: LAWS[fault.kind], ...fault, calls })
    },
    open: notes
  }
  const search = work.part(REACH_SHARE)
  const { reached, whole } = reach(spec, search, sight)
  work.join(search)
  let examined = 0
  const isDone = work.within(() => {
    for (const one of reached) {
      const { place, phase, calls } = one
      work.spend(KNOWN_STEP)
      examined += 1
      if (!holds(spec, place)) {
        const text = `the invariant does not hold: ${formatPair(place.pair)}; ${invariantFix(spec)}`
        examiner.note({ kind: 'invariant-fails', method: null, text }, calls)
        continue
      }
      // Future simulation objects start before the node upgrades, so the mapping does not have to cover later states.
      if (phase === 'before') for (const fault of mappingFaults(examiner, place)) examiner.note(fault, calls)
      checkCalls(examiner, one)
    }
  })
  if (!isDone || !whole)
    notes.set(
      '',
      `the consistency of the specification was checked for only ${examined} pairs of states, although more exist`
    )
  return { breaches: [...found.values()], notes: [...notes.values()].filter((text) => text !== null) }
}

interface Examiner {
  spec: Specification
  work: Work
  sight: Simulated
  note(fault: Fault, calls: Breach['calls']): void
  /** The methods whose shadow could not be verified, each with a note. The note is null if the search ran out of budget. */
  open: Map<string, string | null>
}

/**
 * Memoizes a function by its second argument, which is a pair or an edge in the graph. Use it only for results that do not
 * depend on refusals.
 */
function memoize<Of, Key extends object, Found>(work: (of: Of, key: Key) => Found) {
  const known = new WeakMap<Key, Found>()
  return (of: Of, key: Key): Found => known.getOrInsertComputed(key, () => work(of, key))
}

const holds = memoize((spec: Specification, { pair }: NumberedPair) =>
  modelled('invariant', (old, next) => spec.invariant(old, next), [pair.old, pair.next])
)

const invariantFix = ({ invariant }: Specification): string =>
  invariant === isSameState
    ? 'without "mapping" both states must be equal, so write a mapping and shadows, or list the method in "corrects"'
    : 'correct the shadow, or weaken "invariant"'

const formatPair = (pair: Pair): string => `old ${keyOf(pair.old)}, new ${keyOf(pair.next)}`
const formatCall = ({ method, args }: Call): string => `${method}(${args.map(keyOf).join(', ')})`

const START_IS_VISIBLE =
  'callers could tell when the future adapter started, so make the two produce the same state, or write fromNowOn: true if that is acceptable'

const mappingFaults = memoize(({ spec, work }: Examiner, { pair }: NumberedPair): Fault[] => {
  const mapped = mappedBy(spec, pair.old)
  if ('lacks' in mapped) {
    const text = `the mapping is not defined for every state: ${mapped.lacks}`
    return [{ kind: 'mapping-is-partial', method: null, text }]
  }
  const faults: Fault[] = []
  if (!spec.invariant(pair.old, mapped.next)) {
    const text = `the mapping violates the invariant: old ${keyOf(pair.old)} gives ${keyOf(mapped.next)}; correct "mapping", or weaken "invariant"`
    faults.push({ kind: 'mapping-breaks-invariant', method: null, text })
  }
  if (spec.fromNowOn === true) return faults
  const start = { old: pair.old, next: mapped.next }
  for (const call of smallCalls(spec, 'old', 'mutator')) {
    work.spend()
    const later = after(spec, start, call)
    const again = findOtherMapping(spec, later, work)
    if (again === undefined) continue
    const text = `the mapping and the shadow of ${call.method} disagree: after ${formatCall(call)} on ${keyOf(pair.old)} the mapping gives ${again}, but the shadow gives ${keyOf(later.next)}; ${START_IS_VISIBLE}`
    faults.push({ kind: 'mapping-contradicts-shadow', method: call.method, text })
  }
  for (const ms of spec.durationsMs ?? []) {
    const later = elapsed(spec, start, ms)
    const again = findOtherMapping(spec, later, work)
    if (again === undefined) continue
    const text = `the mapping and "elapse" disagree: ${ms} ms after ${keyOf(pair.old)} the mapping gives ${again}, but "elapse" of the new type gives ${keyOf(later.next)}; ${START_IS_VISIBLE}`
    faults.push({ kind: 'mapping-contradicts-elapse', method: null, text })
  }
  return faults
})

/**
 * Applies the mapping to the pair's old state. If callers could distinguish the result from the pair's new state, returns the
 * result as a string.
 */
function findOtherMapping(spec: Specification, pair: Pair, work: Work): string | undefined {
  const mapped = mappedBy(spec, pair.old)
  // If the mapping fails for this state, the failure is reported when the state itself is examined.
  if ('lacks' in mapped) return undefined
  const pairs = pairsOf(spec)
  const one = pairs.placeOf({ old: pair.old, next: mapped.next })
  const other = pairs.placeOf(pair)
  return one !== other && differInCalls(spec, one, other, work) ? keyOf(mapped.next) : undefined
}

function mappedBy(spec: Specification, old: unknown): { next: unknown } | { lacks: string } {
  try {
    const next = spec.mapping(old)
    return next === undefined ? { lacks: `it returns nothing for ${keyOf(old)}` } : { next: frozen(next) }
  } catch (error) {
    return { lacks: `for ${keyOf(old)} it throws ${(error as Error).message}` }
  }
}

function checkCalls(examiner: Examiner, { place, phase, calls }: Reached): void {
  const { spec, work, sight, note } = examiner
  for (const side of ['old', 'new'] as const) {
    if (!isServed(sight, phase, side)) continue
    for (const kind of ['mutator', 'observer'] as const) {
      for (const call of smallCalls(spec, side, kind)) {
        work.spend(KNOWN_STEP)
        if (isDisallowed(spec, place.pair, phase, call)) continue
        // For a method in `corrects`, the other version's model applies in this phase, and that model is checked separately.
        if (inForce(spec, phase, call) !== call) continue
        const move = pairsOf(spec).move(place, call, work)
        if (kind === 'mutator') for (const fault of shadowFaults(examiner, move)) note(fault, [...calls, move.given])
        if (move.outcome !== 'undetermined') continue
        const text = `${call.method} depends on an undetermined state: ${formatCall(move.given)} with ${formatPair(place.pair)}; refuse the call in that state with disallows.${phase}`
        note({ kind: 'result-is-undetermined', method: call.method, text }, calls)
      }
    }
  }
}

const shadowFaults = memoize((examiner: Examiner, { given, from, to }: Move): Fault[] => {
  const { spec, work, open } = examiner
  const faults: Fault[] = []
  const add = (kind: Fault['kind'], text: string) => faults.push({ kind, method: given.method, text })
  if (!holds(spec, to))
    add(
      'shadow-breaks-invariant',
      `${formatCall(given)} and its shadow break the invariant: ${formatPair(to.pair)}; ${invariantFix(spec)}`
    )
  const [other, state] = given.side === 'old' ? (['new', 'next'] as const) : (['old', 'old'] as const)
  const key = `${other} ${given.method}`
  if (isUndetermined(to[state]) || isForeign(spec, other, given) || open.has(key)) return faults
  const named = witnessed(spec, other, given, from.pair)
  if (named !== undefined && 'lacks' in named)
    add(
      'witness-has-unknown-mutator',
      `the witness of ${given.method} calls ${named.lacks}, which is not a mutator of the other type`
    )
  else if (named !== undefined && differInType(spec, other, named.state, to.pair[state], work))
    add(
      'witness-contradicts-shadow',
      `the witness of ${given.method} is wrong: its calls lead from ${from[state]} to ${keyOf(named.state)}, but the shadow leads to ${to[state]}`
    )
  if (named !== undefined) return faults
  // Use a separate budget, so that one unexplainable shadow cannot use up the budget of all the others.
  const part = work.part(SHADOW_SHARE)
  let found: Found | null = null
  const search = () => {
    found = callsBetween(spec, other, from.pair[state], to.pair[state], part)
  }
  if (!part.within(search)) open.set(key, null)
  work.join(part)
  if ((found as Found | null) === 'none')
    add(
      'shadow-is-unreachable',
      `the shadow of ${given.method} has an effect that the other type cannot produce: no calls lead from ${from[state]} to ${to[state]}; write a different effect, refuse the call (disallows), or write witness: 'none' if callers of that type must accept such states`
    )
  if ((found as Found | null) === 'unknown')
    open.set(
      key,
      `the shadow of ${given.method} leads from ${from[state]} to ${to[state]}, but no equivalent calls of the other type were found with the values in your domains; list such calls as its witness, or write witness: 'none'`
    )
  return faults
})

/** Whether a state has an undetermined part. Such a state does not have to be reachable through its own type's calls. */
const isUndetermined = (key: string): boolean => key.includes(String(undetermined))
