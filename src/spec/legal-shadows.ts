/** Whether a shadow is an effect that mutators of its own type can have (SPEC Q3). */
import { differInType } from './equivalence.ts'
import { type Call, effectOf, MAX_COMBINATIONS, methodOf, modelled, type Side, smallCalls, stateKey } from './model.ts'
import { type Domain, mutatorsOf, type Specification, type TypeModel } from './specification.ts'
import type { Work } from './work.ts'

/** States that mutators of the same type lead to from one state, explored step by step, as far as needed. */
interface Surroundings {
  readonly seen: Map<string, unknown>
  edge: unknown[]
}
/** By type, so that variants of a specification share it. */
const within = new WeakMap<TypeModel<any>, Map<string, Surroundings>>()
/** Of a type with more states it is not known whether some calls lead from one to another. */
const MAX_STATES = 400

/** `none`: all states were visited, and no call leads there. `unknown`: there are too many. */
export type Found = 'some' | 'none' | 'unknown'

export function callsBetween(spec: Specification, side: Side, from: unknown, to: unknown, work: Work): Found {
  const known = within.get(spec[side]) ?? new Map<string, Surroundings>()
  within.set(spec[side], known)
  const key = stateKey(from)
  const around = known.get(key) ?? { seen: new Map([[key, from]]), edge: [from] }
  known.set(key, around)
  const wanted = stateKey(to)
  while (!around.seen.has(wanted) && around.seen.size < MAX_STATES && around.edge.length > 0)
    widen(spec, side, around, work)
  if (around.seen.has(wanted)) return 'some'
  // One that callers cannot tell from it is as good.
  for (const state of around.seen.values()) if (!differInType(spec, side, state, to, work)) return 'some'
  return around.edge.length > 0 || hasOtherCalls(spec, side) ? 'unknown' : 'none'
}

/** There are always more lists and objects than a domain names. */
const isCompound = (value: unknown): boolean => typeof value === 'object' && value !== null && !(value instanceof Date)

/** Whether mutators may be called with more than their small arguments, which may lead anywhere. */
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

/** Whether callers have to expect an effect that none of their own calls have. */
export function isForeign(spec: Specification, side: Side, { method }: Call): boolean {
  const shadow = spec.shadows[side][method]!
  return spec.corrects?.includes(method) === true || (typeof shadow !== 'function' && shadow.witness === 'none')
}

/**
 * The state that the calls lead to which the author names as a witness of a shadow; undefined without one.
 *
 * @param call of the other type, with its arguments resolved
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
