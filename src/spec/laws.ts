/**
 * Checks that a specification is consistent in itself, without running any code (SPEC Q3). The laws are:
 * - The mapping is defined for every old state, satisfies the invariant, and agrees with the shadows.
 * - Each shadow preserves the invariant, and has an effect that the affected type's own mutators could have.
 * - No call returns a result that depends on an undetermined part of a state.
 */

import { getOrInsert } from '../get-or-insert.ts'
import { keyOf } from './deep-equality.ts'
import { isSameState } from './default-shadows.ts'
import { differInCalls, differInType } from './equivalence.ts'
import { frozen } from './frozen.ts'
import { callsBetween, type Found, isForeign, witnessed } from './legal-shadows.ts'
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
} from './model.ts'
import { type Specification, undetermined } from './specification.ts'
import { KNOWN_STEP, type Move, type NumberedPair, pairsOf } from './state-graph.ts'
import type { ElapseStep } from './steps.ts'
import { Work } from './work.ts'

export type Law = 'invariant' | 'mapping' | 'shadow' | 'undetermined'

export interface Breach {
  law: Law
  /** A one-sentence description of the breach. */
  text: string
  /** The calls that lead to the state in which the law is broken. */
  calls: readonly (Call | ElapseStep)[]
}

/** The maximum number of state pairs to check. Specifications with small domains have fewer. */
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

/** Returns the first breach of each law by each method. Breaches that merely follow from a broken invariant are omitted. */
export const findBreaches = (spec: Specification): Breach[] => examine(spec).breaches

export function examine(spec: Specification, work = new Work(), sight: Simulated = BOTH): Examined {
  const found = new Map<string, Breach>()
  const notes = new Map<string, string | null>()
  const examiner: Examiner = {
    spec,
    work,
    sight,
    note: (breach) => {
      const key = `${breach.law} ${breach.text.split(/[:(]/)[0]}`
      if (!found.has(key)) found.set(key, breach)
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
        examiner.note({
          law: 'invariant',
          text: `the invariant does not hold: ${said(place.pair)}; ${invariantFix(spec)}`,
          calls
        })
        continue
      }
      // Future simulation objects start before the node upgrades, so the mapping does not have to cover later states.
      if (phase === 'before')
        for (const text of mappingFaults(examiner, place)) examiner.note({ law: 'mapping', text, calls })
      checkCalls(examiner, one)
    }
  })
  if (!isDone || !whole)
    notes.set(
      '',
      `the consistency of the specification was checked for only ${examined} pairs of states; there are more`
    )
  return { breaches: [...found.values()], notes: [...notes.values()].filter((text) => text !== null) }
}

interface Examiner {
  spec: Specification
  work: Work
  sight: Simulated
  note(breach: Breach): void
  /** The methods whose shadow could not be verified, each with a note. The note is null if the search ran out of budget. */
  open: Map<string, string | null>
}

/** Memoizes a function by its second argument, a pair or an edge of the graph. Use it only for results that do not depend on refusals. */
function memoize<Of, Key extends object, Found>(work: (of: Of, key: Key) => Found) {
  const known = new WeakMap<Key, Found>()
  return (of: Of, key: Key): Found => getOrInsert(known, key, () => work(of, key))
}

const holds = memoize((spec: Specification, { pair }: NumberedPair) =>
  modelled('invariant', (old, next) => spec.invariant(old, next), [pair.old, pair.next])
)

const invariantFix = ({ invariant }: Specification): string =>
  invariant === isSameState
    ? 'without "mapping" both states must be equal: write a mapping and shadows, or name the method in "corrects"'
    : 'correct the shadow, or weaken "invariant"'

const said = (pair: Pair): string => `old ${keyOf(pair.old)}, new ${keyOf(pair.next)}`
const written = ({ method, args }: Call): string => `${method}(${args.map(keyOf).join(', ')})`

const mappingFaults = memoize(({ spec, work }: Examiner, { pair }: NumberedPair): string[] => {
  const mapped = mappedBy(spec, pair.old)
  if ('lacks' in mapped) return [`the mapping is not defined for every state: ${mapped.lacks}`]
  const faults: string[] = []
  if (!spec.invariant(pair.old, mapped.next))
    faults.push(
      `the mapping violates the invariant: old ${keyOf(pair.old)} gives ${keyOf(mapped.next)}; correct "mapping", or weaken "invariant"`
    )
  if (spec.fromNowOn === true) return faults
  const pairs = pairsOf(spec)
  for (const call of smallCalls(spec, 'old', 'mutator')) {
    work.spend()
    const { old, next } = after(spec, { old: pair.old, next: mapped.next }, call)
    const again = mappedBy(spec, old)
    // If the mapping fails for this state, the failure is reported when the state itself is examined.
    if ('lacks' in again) continue
    const [one, other] = [pairs.placeOf({ old, next: again.next }), pairs.placeOf({ old, next })]
    if (one === other || !differInCalls(spec, one, other, work)) continue
    faults.push(
      `the mapping and the shadow of ${call.method} disagree: after ${written(call)} on ${keyOf(pair.old)} the mapping gives ${keyOf(again.next)}, but the shadow gives ${keyOf(next)}; callers could tell when the future adapter started, so make both give the same state, or write fromNowOn: true if that is acceptable`
    )
  }
  for (const ms of spec.durationsMs ?? []) {
    const later = elapsed(spec, { old: pair.old, next: mapped.next }, ms)
    const again = mappedBy(spec, later.old)
    if ('lacks' in again) continue
    const [one, other] = [pairs.placeOf({ old: later.old, next: again.next }), pairs.placeOf(later)]
    if (one === other || !differInCalls(spec, one, other, work)) continue
    faults.push(
      `the mapping and "elapse" disagree: ${ms} ms after ${keyOf(pair.old)} the mapping gives ${keyOf(again.next)}, but "elapse" of the new type gives ${keyOf(later.next)}; callers could tell when the future adapter started, so make both give the same state, or write fromNowOn: true if that is acceptable`
    )
  }
  return faults
})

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
        if (kind === 'mutator')
          for (const text of shadowFaults(examiner, move)) note({ law: 'shadow', text, calls: [...calls, move.given] })
        if (move.outcome !== 'undetermined') continue
        const text = `${call.method} depends on an undetermined state: ${written(move.given)} with ${said(place.pair)}; disallow it there (${phase})`
        note({ law: 'undetermined', text, calls })
      }
    }
  }
}

const shadowFaults = memoize((examiner: Examiner, { given, from, to }: Move): string[] => {
  const { spec, work, open } = examiner
  const faults = holds(spec, to)
    ? []
    : [`${written(given)} and its shadow break the invariant: ${said(to.pair)}; ${invariantFix(spec)}`]
  const [other, state] = given.side === 'old' ? (['new', 'next'] as const) : (['old', 'old'] as const)
  const key = `${other} ${given.method}`
  if (isUndetermined(to[state]) || isForeign(spec, other, given) || open.has(key)) return faults
  const named = witnessed(spec, other, given, from.pair)
  if (named !== undefined && 'lacks' in named)
    faults.push(`the witness of ${given.method} names ${named.lacks}, which is not a mutator of the other type`)
  else if (named !== undefined && differInType(spec, other, named.state, to.pair[state], work))
    faults.push(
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
    faults.push(
      `the shadow of ${given.method} has an effect that the other type cannot produce: no calls lead from ${from[state]} to ${to[state]}; write another effect, refuse the call (disallows), or write witness: 'none' if callers of that type have to expect it`
    )
  if ((found as Found | null) === 'unknown')
    open.set(
      key,
      `the shadow of ${given.method} leads from ${from[state]} to ${to[state]}, but no equivalent calls of the other type were found with the values in your domains; list such calls as its witness, or write witness: 'none'`
    )
  return faults
})

/** Whether a state has an undetermined part. Such a state does not have to be reachable through calls of the type that it belongs to. */
const isUndetermined = (key: string): boolean => key.includes(String(undetermined))
