/**
 * Evaluates the specification's model of a node (SPEC Q2). The model is a pair of states, one of the old type and one of the
 * new type. Each mutator changes both states. The pair determines a call's result and whether the call is refused.
 */

import { errorMessage } from '../../error-codes.ts'
import { Refusal } from '../../errors.ts'
import type { Value } from '../../versions/author-api.ts'
import { answerKeyOf, argumentText, keyOf } from './deep-equality.ts'
import { frozen, thawed } from './frozen.ts'
import { canonical, nameFresh, unusedIn } from './opaque.ts'
import {
  type Domain,
  type MethodModel,
  makesUp,
  type Result,
  type Specification,
  type TypeModel,
  undetermined
} from './specification.ts'

export type Side = 'old' | 'new'
/** Whether the node has upgraded yet. */
export type Phase = 'before' | 'after'

/** Returns the side (old or new) that the current object serves in a phase. */
export const currentSide = (phase: Phase): Side => (phase === 'before' ? 'old' : 'new')
/** Returns the side (old or new) that the simulation object serves in a phase. */
export const simulatedSide = (phase: Phase): Side => (phase === 'before' ? 'new' : 'old')

export interface Pair {
  readonly old: any
  readonly next: any
}

export interface Call {
  readonly side: Side
  readonly method: string
  readonly args: readonly Value[]
  /** Set if the state-dependent arguments have already been resolved. */
  readonly isGiven?: true
  /** For a group, the zero-based index of the member that is called. */
  readonly member?: number
}

/** The outcome of a call according to the model. `throws` holds the error message, for reports. */
export type Outcome = { readonly value: Result } | { readonly refused: true } | { readonly throws: string }

/** The outcome that a call must have, and the states after it. A call that is refused or throws changes neither state. */
export interface Expected {
  readonly outcome: Outcome
  readonly pair: Pair
}

const firstPairs = new WeakMap<Specification['mapping'], { initial: unknown; pair: Pair }>()

export function initialPair(spec: Specification): Pair {
  const { initial } = spec.old
  const known = firstPairs.get(spec.mapping)
  if (known !== undefined && known.initial === initial) return known.pair
  const old = frozen(initial)
  const pair = { old, next: mapped(spec, old) }
  firstPairs.set(spec.mapping, { initial, pair })
  return pair
}

/**
 * Runs a function from the specification that must not throw.
 * @throws Refusal Malformed, with the function's name and arguments, if it does throw
 */
export function modelled<Answer>(
  what: string,
  run: (...args: any[]) => Answer,
  given: readonly unknown[],
  fix?: string
): Answer {
  try {
    return run(...given)
  } catch (error) {
    const thrown = error instanceof Error ? String(error) : errorMessage(error)
    throw detectMutation(what, error, given, run) ?? modelError(what, `throws ${thrown}`, given, fix)
  }
}

const modelError = (what: string, does: string, given: readonly unknown[], fix?: string): Refusal =>
  new Refusal('Malformed', `spec: ${what} ${does} when it is called with ${given.map(argumentText).join(', ')}`, {
    fix
  })

/**
 * Returns an error if a function threw because it tried to modify its frozen arguments. This is detected by running the
 * function again on mutable copies.
 */
function detectMutation(
  what: string,
  error: unknown,
  given: readonly unknown[],
  again: (...args: any[]) => unknown
): Refusal | undefined {
  if (error instanceof Refusal) return error
  if (!(error instanceof TypeError)) return undefined
  const copies = given.map(thawed)
  try {
    again(...copies)
  } catch (other) {
    // On the mutable copies, the function may still throw for an unrelated reason.
    if (other instanceof Refusal) return other
  }
  if (copies.every((copy, at) => keyOf(copy) === keyOf(given[at]))) return undefined
  return modelError(what, 'modifies its arguments', given, 'return a new value instead')
}

/** Validates and freezes a state returned by a function from the specification. */
function checkedState(what: string, state: unknown, before: unknown, args: readonly unknown[]): unknown {
  // Undefined is accepted as a state only if the previous state or an argument was undefined too.
  if (state === undefined && before !== undefined && !args.includes(undefined))
    throw modelError(what, 'returns nothing', [before, ...args], 'return the next state')
  return frozen(state, before)
}

/** Resolves the call's state-dependent arguments against this pair of states. */
export function resolveArgs(spec: Specification, pair: Pair, call: Call): Call {
  const model = methodOf(spec, call)
  if (call.isGiven === true || model.given === undefined) return call
  const args = givenArgs(call.method, model, call.side === 'old' ? pair.old : pair.next, call.args)
  return { ...call, args, isGiven: true }
}

function givenArgs(method: string, model: MethodModel<any>, state: unknown, args: readonly Value[]): Value[] {
  if (model.given === undefined) return args as Value[]
  return frozen(modelled(`"given" of ${method}`, model.given, [state, ...args])) as Value[]
}

export const methodOf = (spec: Specification, { side, method }: Pick<Call, 'side' | 'method'>): MethodModel<any> =>
  spec[side].methods[method]!

/**
 * Whether the specification refuses a call in this phase. Only calls to a simulation object can be refused, never calls to the
 * current object.
 */
export function isDisallowed(spec: Specification, pair: Pair, phase: Phase, call: Call): boolean {
  if (call.side !== simulatedSide(phase)) return false
  const predicate = spec.disallows[phase][call.method]
  if (predicate === undefined) return false
  const all = [pair.old, pair.next, ...resolveArgs(spec, pair, call).args]
  return modelled(`disallows.${phase}.${call.method}`, predicate, all)
}

/** A call's result and the next state of the type that was called, or the error that the call throws. */
type Performed = { readonly value: Result; readonly state: unknown } | { readonly throws: string }

/** Runs a method's model on a state of the type that declares the method. @param args the arguments, already resolved */
export function perform(method: string, model: MethodModel<any>, state: unknown, args: readonly Value[]): Performed {
  try {
    const value = resultOf(model, state, args)
    if (model.kind === 'observer') return { value, state }
    return { value, state: checkedState(`the effect of ${method}`, model.effect(state, ...args), state, args) }
  } catch (error) {
    const again = (state: unknown, ...args: Value[]) => {
      resultOf(model, state, args)
      if (model.kind === 'mutator') model.effect(state, ...args)
    }
    const fault = detectMutation(`the model of ${method}`, error, [state, ...args], again)
    if (fault !== undefined) throw fault
    return { throws: error instanceof Error && error.name !== 'Error' ? String(error) : errorMessage(error) }
  }
}

/**
 * Returns the expected outcome of a call and the states after it.
 * @param made the placeholder name for values that the call generates
 * @default a name that does not occur in the pair
 */
export function expect(spec: Specification, pair: Pair, phase: Phase, call: Call, made?: string): Expected {
  const given = resolveArgs(spec, pair, call)
  if (isDisallowed(spec, pair, phase, given)) return { outcome: { refused: true }, pair }
  const model = methodOf(spec, given)
  const done = perform(given.method, model, given.side === 'old' ? pair.old : pair.next, given.args)
  if ('throws' in done) return { outcome: done, pair }
  const { value } = done
  const next = model.kind === 'observer' ? pair : pairAfter(spec, pair, given, done.state)
  if (!makesUp(spec)) return { outcome: { value }, pair: next }
  const name = made ?? unusedIn(pair.old, pair.next)
  return { outcome: { value: nameFresh(value, name) }, pair: next === pair ? pair : namedPair(next, name, pair) }
}

/**
 * Returns all acceptable outcomes of a call. For a method in `corrects`, a mutator behaves like the current object's version,
 * and an observer may behave like either version.
 */
export function expectations(spec: Specification, pair: Pair, phase: Phase, call: Call, made?: string): Expected[] {
  const decided = inForce(spec, phase, call)
  if (decided === call) return [expect(spec, pair, phase, call, made)]
  if (isDisallowed(spec, pair, phase, call)) return [{ outcome: { refused: true }, pair }]
  const other = expect(spec, pair, phase, decided, made)
  return methodOf(spec, call).kind === 'mutator' ? [other] : [expect(spec, pair, phase, call, made), other]
}

/**
 * Returns the call as the current object executes it. A method in `corrects` is executed at the current object's version,
 * regardless of which version was called.
 */
export function inForce(spec: Specification, phase: Phase, call: Call): Call {
  const side = currentSide(phase)
  if (call.side === side || spec.corrects?.includes(call.method) !== true) return call
  return counterparts.getOrInsertComputed(call, () => ({ ...call, side }))
}

const counterparts = new WeakMap<Call, Call>()

/** Returns the states at the moment when a peer starts serving the new version. */
export function begun(spec: Specification, { old, next }: Pair): Pair {
  return { old, next: spec.fromNowOn === true ? mapped(spec, old) : next }
}

const mapped = (spec: Specification, old: unknown): unknown =>
  frozen(modelled('mapping', (state) => spec.mapping(state), [old]))

/**
 * Returns the states after a call that is not refused. The call's effect is applied to the state of the called type, and its
 * shadow is applied to the state of the other type.
 */
export function after(spec: Specification, pair: Pair, call: Call, made?: string): Pair {
  const { side, method, args } = resolveArgs(spec, pair, call)
  const model = spec[side].methods[method]!
  if (model.kind === 'observer') return pair
  const done = perform(method, model, side === 'old' ? pair.old : pair.next, args)
  if ('throws' in done) return pair
  const next = pairAfter(spec, pair, { side, method, args }, done.state)
  return !makesUp(spec) ? next : namedPair(next, made ?? unusedIn(pair.old, pair.next), pair)
}

/** Returns the states after `ms` milliseconds without calls. */
export function elapsed(spec: Specification, pair: Pair, ms: number): Pair {
  const after = (side: Side, state: unknown) => stateAfter(spec[side], side, state, ms)
  return { old: after('old', pair.old), next: after('new', pair.next) }
}

export function stateAfter(type: TypeModel<any>, side: Side, state: unknown, ms: number): unknown {
  const { elapse } = type
  if (elapse === undefined) return state
  const what = `"elapse" of the ${side} type`
  const later = modelled(what, (before) => elapse(before, ms), [state])
  return checkedState(what, later, state, [])
}

const namedPair = ({ old, next }: Pair, name: string, before: Pair): Pair => ({
  old: frozen(nameFresh(old, name, before.old), before.old),
  next: frozen(nameFresh(next, name, before.next), before.next)
})

function pairAfter(spec: Specification, pair: Pair, { side, method, args }: Call, own: unknown): Pair {
  return side === 'old'
    ? { old: own, next: shadowed(spec, 'new', method, pair, args) }
    : { old: shadowed(spec, 'old', method, pair, args), next: own }
}

/** Returns one side's state after a mutator of the other side. @param args the arguments, already resolved */
export function shadowed(
  spec: Specification,
  side: Side,
  method: string,
  pair: Pair,
  args: readonly unknown[]
): unknown {
  const shadow = spec.shadows[side][method]!
  const state = side === 'old' ? pair.old : pair.next
  const what = `the shadow of ${method} (shadows.${side})`
  const next =
    typeof shadow === 'function'
      ? modelled(what, shadow, [state, ...args], SHADOW_THROWS)
      : modelled(what, shadow.effect.bind(shadow), [pair.old, pair.next, ...args], SHADOW_THROWS)
  return checkedState(what, next, state, args)
}

/**
 * The advice for a shadow that throws. The advice also covers default shadows, which use the effect of the matching method in
 * the other type.
 */
const SHADOW_THROWS =
  'the call succeeds at its own version, so either refuse it with "disallows" or write a shadow that does not throw. Add witness: \'none\' if a new rule may be broken only by old data'

function resultOf(model: MethodModel<any>, state: unknown, args: readonly Value[]): Result {
  return model.kind === 'observer' ? model.result(state, ...args) : (model.result?.(state, ...args) ?? null)
}

/** Returns the state of the called type after a call. */
export function effectOf(model: MethodModel<any>, state: unknown, args: readonly Value[], method = 'a mutator'): any {
  if (model.kind === 'observer') return state
  const done = perform(method, model, state, givenArgs(method, model, state, args))
  if ('throws' in done) return state
  const next = done.state
  return nameFresh(next, '') === next ? next : frozen(nameFresh(next, unusedIn(state)))
}

/**
 * Returns every call of one side and kind with small arguments. The result is cached. Only the first `alike` values of each
 * interchangeable domain are used.
 */
export function smallCalls(
  spec: Specification,
  side: Side,
  kind: 'observer' | 'mutator',
  alike = Number.POSITIVE_INFINITY
): readonly Call[] {
  const type = spec[side]
  const known = small.getOrInsertComputed(type, () => new Map())
  return known.getOrInsertComputed(`${side} ${kind} ${alike}`, () => smallCallsOf(type, side, kind, alike))
}

/** Returns the small calls of all observers of one side, followed by those of all its mutators. */
export const allSmallCalls = (spec: Specification, side: Side): Call[] => [
  ...smallCalls(spec, side, 'observer'),
  ...smallCalls(spec, side, 'mutator')
]

const small = new WeakMap<TypeModel<any>, Map<string, readonly Call[]>>()

const smallCallsOf = (type: TypeModel<any>, side: Side, kind: 'observer' | 'mutator', alike: number): Call[] =>
  Object.entries(type.methods)
    .filter(([, model]) => model.kind === kind)
    .flatMap(([method, model]) =>
      combinations(
        model.args.map((domain: Domain<any>) => (domain.alike ? domain.small.slice(0, alike) : domain.small))
      ).map((args) => ({ side, method, args: frozen(args) }))
    )

/**
 * The maximum number of argument combinations per method. If there are more, only a sample is tried, and random histories cover
 * other combinations.
 */
export const MAX_COMBINATIONS = 64
/**
 * The stride for sampling combinations. It is a large prime, and a domain has at most eight values, so the stride is always
 * coprime to the number of combinations.
 */
const STRIDE = 10_007

function combinations(lists: readonly (readonly Value[])[]): Value[][] {
  const all = lists.reduce((product, list) => product * list.length, 1)
  const found: Value[][] = []
  for (let at = 0; at < Math.min(all, MAX_COMBINATIONS); at++) {
    let left = all > MAX_COMBINATIONS ? (at * STRIDE) % all : at
    // The last argument varies fastest. -0 is normalized to 0.
    const args = lists.toReversed().map((list) => {
      const value = list[left % list.length]
      left = Math.floor(left / list.length)
      return value === 0 ? 0 : value
    })
    found.push(args.reverse())
  }
  return found
}

export const stateKey = (state: unknown): string => canonical(keyOf(state))

/** The error name that callers see when the code itself throws. */
export const THROWN = 'ApplicationError'

export function outcomeKey(outcome: Outcome): string {
  if ('refused' in outcome) return 'refused'
  if ('throws' in outcome) return THROWN
  return outcome.value === undetermined ? 'undetermined' : answerKeyOf(outcome.value)
}
