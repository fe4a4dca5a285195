/** Checks that the effect of a shadow on one type's state could also be produced by the mutators of that type. */

import {
  type Call,
  effectOf,
  MAX_COMBINATIONS,
  methodOf,
  modelled,
  type Side,
  smallCalls,
  stateKey
} from '../model/model.ts'
import { type Domain, mutatorsOf, type Specification, type TypeModel } from '../model/specification.ts'
import { differInType } from './equivalence.ts'
import type { Work } from './work.ts'

/** A breadth-first search over the states that a type's mutators can reach from one state. It is extended only as far as needed. */
interface Surroundings {
  readonly seen: Map<string, unknown>
  edge: unknown[]
}
/** The cached searches, keyed by type so that variants of a specification share them. */
const within = new WeakMap<TypeModel<any>, Map<string, Surroundings>>()
/** The maximum number of states to explore. Beyond it, the result is `unknown`. */
const MAX_STATES = 400

/**
 * Whether some calls lead from one state to another. `none` means that an exhaustive search found no such calls. `unknown`
 * means that the search was incomplete.
 */
export type Found = 'some' | 'none' | 'unknown'

export function callsBetween(spec: Specification, side: Side, from: unknown, to: unknown, work: Work): Found {
  const known = within.getOrInsertComputed(spec[side], () => new Map())
  const key = stateKey(from)
  const around = known.getOrInsertComputed(key, () => ({ seen: new Map([[key, from]]), edge: [from] }))
  const wanted = stateKey(to)
  while (!around.seen.has(wanted) && around.seen.size < MAX_STATES && around.edge.length > 0)
    widen(spec, side, around, work)
  if (around.seen.has(wanted)) return 'some'
  // Also accept a state that callers cannot distinguish from the target.
  for (const state of around.seen.values()) if (!differInType(spec, side, state, to, work)) return 'some'
  return around.edge.length > 0 || hasOtherCalls(spec, side) ? 'unknown' : 'none'
}

/** Whether a value is a list or an object. A domain can never enumerate all such values. */
const isCompound = (value: unknown): boolean => typeof value === 'object' && value !== null && !(value instanceof Date)

/** Whether any mutator accepts arguments beyond those that the search tries, in which case other states may be reachable. */
const hasOtherCalls = (spec: Specification, side: Side): boolean =>
  mutatorsOf(spec[side]).some((method) => {
    const domains = spec[side].methods[method]!.args as readonly Domain<unknown>[]
    return (
      domains.some(({ isOpen, small }) => isOpen === true || small.some(isCompound)) ||
      domains.reduce((product, { small }) => product * small.length, 1) > MAX_COMBINATIONS
    )
  })

function widen(spec: Specification, side: Side, around: Surroundings, work: Work): void {
  const next: unknown[] = []
  for (const state of around.edge) {
    for (const { method, args } of smallCalls(spec, side, 'mutator')) {
      work.spend()
      const after = effectOf(methodOf(spec, { side, method }), state, args, method)
      const key = stateKey(after)
      if (around.seen.has(key)) continue
      around.seen.set(key, after)
      next.push(after)
    }
  }
  around.edge = next
}

/** Whether the specification allows this shadow to have an effect that the affected type's own calls cannot produce. */
export function isForeign(spec: Specification, side: Side, { method }: Call): boolean {
  const shadow = spec.shadows[side][method]!
  return spec.corrects?.includes(method) === true || (typeof shadow !== 'function' && shadow.witness === 'none')
}

/**
 * Runs the witness calls that the author gave for a shadow, and returns the resulting state. Returns undefined if there is no
 * witness.
 * @param call the other type's call, with its arguments resolved
 */
export function witnessed(spec: Specification, side: Side, call: Call, pair: { old: unknown; next: unknown }) {
  const shadow = spec.shadows[side][call.method]!
  const witness = typeof shadow === 'function' ? undefined : shadow.witness
  if (witness === undefined || witness === 'none') return undefined
  const words = modelled(`the witness of ${call.method}`, witness, [pair.old, pair.next, ...call.args])
  let state = side === 'old' ? pair.old : pair.next
  for (const [method, ...args] of words) {
    const model = spec[side].methods[method]
    if (model?.kind !== 'mutator') return { lacks: method }
    state = effectOf(model, state, args as never, method)
  }
  return { state }
}
