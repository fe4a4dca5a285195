/**
 * The API for writing the specification of a class upgrade. It treats a node as one logical object with two types,
 * the old and the new. The author provides a model of each type, an invariant between their states, and the *shadow* of each
 * mutator, which is its effect on the other type's state. `upstart check` tests the real code against this specification.
 */
import * as fc from 'fast-check'
import { Refusal } from '../../errors.ts'
import type { Duration } from '../../schedule/dsl.ts'
import { DURATION_FORM, parseDuration } from '../../schedule/duration.ts'
import type { Value } from '../../versions/author-api.ts'
import { defaultShadows, hasSameArguments, isSameState } from './default-shadows.ts'

/**
 * The possible values of one argument. The `small` values are tried in every combination, and the generator `any` is used for
 * random histories.
 */
export interface Domain<T> {
  readonly small: readonly T[]
  readonly any: fc.Arbitrary<T>
  /** Whether the small values are interchangeable. Histories that differ only by swapping such values are tried only once. */
  readonly alike: boolean
  /** Set if the domain has other values in addition to the small values. */
  readonly isOpen?: true
}

/** The maximum number of small values in a domain. More values would produce too many histories to try exhaustively. */
const MAX_SMALL = 8

function domainOf<T>(small: readonly T[], any: fc.Arbitrary<T>, alike: boolean): Domain<T> {
  if (small.length === 0 || small.length > MAX_SMALL)
    throw new Refusal('Malformed', `spec: a domain has ${small.length} small values`, {
      fix: `list between 1 and ${MAX_SMALL} values`
    })
  return { small, any, alike }
}

/** Creates a domain of exactly these values, each of which may behave differently. */
export function oneOf<T>(...small: readonly T[]): Domain<T> {
  return domainOf(small, fc.constantFrom(...small), false)
}

/** Creates a domain of interchangeable values, such as names. */
export function alike<T>(...small: readonly T[]): Domain<T> {
  return domainOf(small, fc.constantFrom(...small), true)
}

/** Creates a domain from a few values to try in every combination, and a generator for random values. */
export function domain<T>(small: readonly T[], any: fc.Arbitrary<T>): Domain<T> {
  return { ...domainOf(small, fc.oneof(fc.constantFrom(...small), any), false), isOpen: true }
}

type Domains = readonly Domain<any>[]
/** The argument types that correspond to a list of domains. */
export type Values<D extends Domains> = { -readonly [I in keyof D]: D[I] extends Domain<infer T> ? T : never }

/** A placeholder for a part of a state that cannot be known. Calls whose result depends on it must be disallowed. */
export const undetermined: unique symbol = Symbol.for('upstart-peer:undetermined')
export type Result = Value | typeof undetermined

/** Decides whether the code's result is acceptable, given the result that the model expects. */
export type Accepts = (answer: any, expected: any) => boolean

/** Describes how one version formats a value that the code generates, such as an id or a timestamp. */
export interface MadeUpForm {
  /**
   * Returns a string that identifies the value and is the same in both versions, or undefined if the value does not have this
   * format. It is called for every value in a result, except for arrays.
   */
  read(value: any): string | undefined
  /** Converts an identifying string back to a value in this format. */
  write(text: string): Value
}

/** A kind of value that the code generates. A regular expression matches strings that have the same format in both versions. */
export interface MadeUp {
  readonly old: RegExp | MadeUpForm
  readonly new: RegExp | MadeUpForm
  /** Whether two calls may generate the same value, as can happen with timestamps. @default false */
  readonly mayRepeat?: boolean
}

/**
 * Stubs for the other classes that the code calls, keyed by class, version and method. A stub must always return the same
 * result for the same arguments.
 */
export type OtherClasses = Readonly<
  Record<string, Readonly<Record<number, Readonly<Record<string, (...args: any[]) => Value>>>>>
>

/** The model of a read-only method. If the method is supposed to throw, `result` should throw. */
export interface ObserverModel<State, D extends Domains = Domains> {
  readonly kind: 'observer'
  readonly args: D
  result(state: State, ...args: Values<D>): Result
  /** A custom comparison for methods that have more than one correct result, such as `anyOrder`. @default the results must be equal */
  readonly accepts?: Accepts
  /** Resolves arguments that depend on the state, such as "the first id". @default the arguments are used as they are */
  given?(state: State, ...args: Values<D>): Values<D>
}
/**
 * The model of a method that changes the state. `effect` returns the next state and must not modify the state that it is given.
 * If the method is supposed to throw, `effect` or `result` should throw, and the state then stays unchanged.
 */
export interface MutatorModel<State, D extends Domains = Domains> {
  readonly kind: 'mutator'
  readonly args: D
  effect(state: State, ...args: Values<D>): State
  /** Computes the return value from the state before the call. @default the method returns nothing */
  result?(state: State, ...args: Values<D>): Result
  /** Resolves arguments that depend on the state, such as "the current version". @default the arguments are used as they are */
  given?(state: State, ...args: Values<D>): Values<D>
  /** A custom comparison for methods that have more than one correct result, such as `anyOrder`. @default the results must be equal */
  readonly accepts?: Accepts
}
export type MethodModel<State> = ObserverModel<State, any> | MutatorModel<State, any>
export type Methods<State> = Record<string, MethodModel<State>>

/** The model of a type, which consists of its initial state (a plain value) and its methods. */
export interface TypeModel<State, M extends Methods<State> = Methods<State>> {
  readonly initial: State
  readonly methods: M
  /**
   * Returns the state after `ms` milliseconds without calls, for example with expired entries removed.
   * @default time does not change the state
   */
  elapse?(state: State, ms: number): State
}

type MutatorsOf<M> = { [K in keyof M]: M[K] extends { kind: 'mutator' } ? K : never }[keyof M]
type ArgsOf<One> = One extends { args: infer D extends Domains } ? Values<D> : never

/** A mutator call, written as the method's name followed by its arguments, such as `['remove', 'ann']`. */
export type Words = readonly [method: string, ...args: unknown[]]

/**
 * The long form of a shadow (a mutator's effect on the other type's state). Use it if the effect depends on both states, or if
 * the check cannot find equivalent calls by itself.
 */
export interface PairShadow<State, O, N, Args extends readonly unknown[]> {
  /** Computes the next state from both states before the call. */
  effect(old: O, next: N, ...args: Args): State
  /**
   * Returns a list of calls that have the same effect and use only the affected type's mutators. Use `'none'` if no such calls
   * exist. In that case, callers of the affected type must expect states that they could not produce themselves, such as old
   * data that breaks a new rule.
   * @default the check searches for such calls
   */
  readonly witness?: 'none' | ((old: O, next: N, ...args: Args) => readonly Words[])
}
type ShadowOf<State, O, N, Args extends readonly unknown[]> =
  ((state: State, ...args: Args) => State) | PairShadow<State, O, N, Args>

/** The mutators of `Other` that have the same name and arguments as a mutator of `Own`. */
type Alike<Own, Other> = {
  [K in MutatorsOf<Own> & MutatorsOf<Other> & string]: ArgsOf<Other[K]> extends ArgsOf<Own[K]> ? K : never
}[MutatorsOf<Own> & MutatorsOf<Other> & string]

/** The shadows for one state, which are the effects that the other type's mutators have on it. */
type Shadows<State, O, N, Own, Other> = {
  readonly [K in Exclude<MutatorsOf<Other>, Alike<Own, Other>>]: ShadowOf<State, O, N, ArgsOf<Other[K]>>
} & { readonly [K in Alike<Own, Other>]?: ShadowOf<State, O, N, ArgsOf<Other[K]>> }

/** A property that is optional if all of its own properties are optional. */
type Member<Name extends string, Content> =
  Record<never, never> extends Content ? { readonly [K in Name]?: Content } : { readonly [K in Name]: Content }

type SidesOf<O, N, OM, NM> = Member<'old', Shadows<O, O, N, OM, NM>> & Member<'new', Shadows<N, O, N, NM, OM>>

/** The part of a specification that relates the two types to each other. */
export type RelationInit<O, N, OM, NM> =
  StatedRelation<O, N, OM, NM> | ([O, N] extends [N, O] ? EqualStates<O, N, OM, NM> : never)

/** Without a mapping and an invariant, the two states are always equal, so all shadows can be derived from the models. */
interface EqualStates<O, N, OM, NM> {
  readonly mapping?: undefined
  readonly invariant?: undefined
  readonly shadows?: {
    readonly old?: Partial<Shadows<O, O, N, OM, NM>>
    readonly new?: Partial<Shadows<N, O, N, NM, OM>>
  }
}

type StatedRelation<O, N, OM, NM> = (O extends N
  ? {
      /**
       * The mapping function. For any old state, it returns the new state at the moment when the future adapter starts.
       * @default the identity
       */
      mapping?(old: O): N
    }
  : {
      /** The mapping function. For any old state, it returns the new state at the moment when the future adapter starts. */
      mapping(old: O): N
    }) &
  /**
   * The effect that each mutator of one type has on the other type's state.
   * @default the effect of the other type's mutator with the same name and arguments, if there is one
   */
  Member<'shadows', SidesOf<O, N, OM, NM>>

export interface SpecificationInit<O, N, OM extends Methods<O>, NM extends Methods<N>> {
  readonly old: TypeModel<O, OM>
  readonly new: TypeModel<N, NM>
  /**
   * A condition that must always hold between the two states.
   * @default the states must be equal, unless there is a mapping, in which case there is no condition
   */
  invariant?(old: NoInfer<O>, next: NoInfer<N>): boolean
  /**
   * The calls that adapters reject. `before` covers calls of the new type before the node upgrades, and `after` covers calls of
   * the old type afterwards.
   * @default none
   */
  readonly disallows?: {
    readonly before?: { [K in keyof NM]?: (old: NoInfer<O>, next: NoInfer<N>, ...args: ArgsOf<NM[K]>) => boolean }
    readonly after?: { [K in keyof OM]?: (old: NoInfer<O>, next: NoInfer<N>, ...args: ArgsOf<OM[K]>) => boolean }
  }
  /**
   * Matches generated strings that can only be compared for equality, such as ids. Models use `fresh()` in their place. Two
   * runs of a migration are allowed to differ in such strings.
   * @default none
   */
  readonly opaque?: RegExp
  /**
   * Stubs for the other classes that either version calls, such as `{ Prices: { 1: { price: () => 100 } } }`. The check also
   * makes these calls fail, one at a time. The code must then either throw without changing anything, or behave as its model
   * says.
   * @default the code calls no other classes
   */
  readonly others?: OtherClasses
  /**
   * Generated values in any format. Models use `fresh()` in their place. If the format differs between the versions, `read` and
   * `write` translate it.
   * @default none
   */
  readonly madeUp?: readonly MadeUp[]
  /**
   * How the code's errors are compared with the model's. `'name'` compares only the word before the first colon, which is the
   * error's class or the start of its message. `'message'` compares the whole message. `'any'` accepts every error.
   * @default the names are compared, provided that the model's error has a name and that the class of the caller's version
   * throws an error with that name
   */
  readonly errors?: 'name' | 'message' | 'any'
  /** Whether a replicated class is also checked as a group, in which every member must behave like the model. @default true */
  readonly inGroup?: boolean
  /**
   * The methods in which the new version fixes a bug. The old model should reproduce the bug. Callers of either version may see
   * the bug before the node upgrades, and may see the fixed behaviour afterwards.
   * @default none
   */
  readonly corrects?: readonly (keyof OM & keyof NM & string)[]
  /**
   * Allows callers of the new version to notice when a peer started serving them. Calls made before that moment then affect the
   * new state through `mapping` rather than through the shadows.
   * @default false
   */
  readonly fromNowOn?: boolean
  /**
   * The amounts of time that may pass between calls, for example `['9m', '11m']` for data that expires after ten minutes. Each
   * type's `elapse` describes the effect.
   * @default the check only looks for data that expires too early in one version
   */
  readonly durations?: readonly Duration[]
}

export type Shadow = ((state: any, ...args: any[]) => any) | PairShadow<any, any, any, any[]>
type Predicate = (old: any, next: any, ...args: any[]) => boolean

/** The result of `defineSpec`. It has been validated, its defaults are filled in, and it has no type parameters. */
export interface Specification {
  readonly old: TypeModel<any>
  readonly new: TypeModel<any>
  invariant(old: any, next: any): boolean
  mapping(old: any): any
  readonly shadows: { readonly old: Readonly<Record<string, Shadow>>; readonly new: Readonly<Record<string, Shadow>> }
  readonly disallows: {
    readonly before: Readonly<Record<string, Predicate>>
    readonly after: Readonly<Record<string, Predicate>>
  }
  readonly opaque?: RegExp
  readonly madeUp?: readonly MadeUp[]
  readonly others?: OtherClasses
  readonly errors?: 'name' | 'message' | 'any'
  readonly inGroup?: boolean
  readonly durationsMs?: readonly number[]
  readonly corrects?: readonly string[]
  readonly fromNowOn?: boolean
}

/** Factories for the method models of a type. They carry the TypeScript type of the state, so that authors do not have to repeat it. */
export interface Kinds<State> {
  observer<const D extends Domains>(
    args: D,
    result: (state: State, ...args: Values<D>) => Result,
    accepts?: Accepts,
    given?: (state: State, ...args: Values<D>) => Values<D>
  ): ObserverModel<State, D>
  mutator<const D extends Domains>(
    args: D,
    effect: (state: State, ...args: Values<D>) => State,
    result?: (state: State, ...args: Values<D>) => Result,
    given?: (state: State, ...args: Values<D>) => Values<D>,
    accepts?: Accepts
  ): MutatorModel<State, D>
}

const kinds: Kinds<any> = {
  observer: (args, result, accepts, given) => ({
    kind: 'observer',
    args,
    result,
    ...(accepts === undefined ? {} : { accepts }),
    ...(given === undefined ? {} : { given })
  }),
  mutator: (args, effect, result, given, accepts) => ({
    kind: 'mutator',
    args,
    effect,
    ...(result === undefined ? {} : { result }),
    ...(given === undefined ? {} : { given }),
    ...(accepts === undefined ? {} : { accepts })
  })
}

/** Defines the model of a type. The type of its state is inferred from `initial`. */
export function defineType<State, M extends Methods<State>>(type: {
  initial: State
  methods: (kinds: Kinds<State>) => M
  elapse?: (state: NoInfer<State>, ms: number) => NoInfer<State>
}): TypeModel<State, M> {
  const { initial, methods, elapse } = type
  return { initial, methods: methods(kinds), ...(elapse === undefined ? {} : { elapse }) }
}

/** Defines the specification of an upgrade. @throws Refusal Malformed if a shadow is missing or a method name does not exist */
export function defineSpec<O, N, OM extends Methods<O>, NM extends Methods<N>>(
  spec: SpecificationInit<O, N, OM, NM> & RelationInit<NoInfer<O>, NoInfer<N>, NoInfer<OM>, NoInfer<NM>>
): Specification {
  const { mapping, shadows: given } = spec as unknown as {
    mapping?: unknown
    shadows?: Partial<Specification['shadows']>
  }
  // With a mapping, the two states have different formats, so one effect cannot be applied to both.
  const corrected = mapping === undefined ? (spec.corrects ?? []) : []
  const known = { corrected, isEqual: mapping === undefined && spec.invariant === undefined }
  const shadows = {
    old: defaultShadows(spec.old, spec.new, given?.old, known),
    new: defaultShadows(spec.new, spec.old, given?.new, known)
  }
  checkNames('shadows.old', shadows.old, mutatorsOf(spec.new), 'a mutator of the new type', true)
  checkNames('shadows.new', shadows.new, mutatorsOf(spec.old), 'a mutator of the old type', true)
  const { before = {}, after = {} } = spec.disallows ?? {}
  checkNames('disallows.before', before, Object.keys(spec.new.methods), 'a method of the new type', false)
  checkNames('disallows.after', after, Object.keys(spec.old.methods), 'a method of the old type', false)
  checkCorrected(spec)
  if (spec.errors !== undefined && !['name', 'message', 'any'].includes(spec.errors))
    throw new Refusal('Malformed', `spec: "errors" has the invalid value ${spec.errors}`, {
      fix: "write 'name', 'message' or 'any'"
    })
  const { durations, ...others } = spec
  const durationsMs = durationsOf(durations, spec)
  const relation = {
    invariant: spec.invariant ?? (mapping === undefined ? isSameState : () => true),
    mapping: mapping ?? ((old: unknown) => old)
  }
  return {
    ...others,
    ...relation,
    shadows,
    disallows: { before, after },
    ...(durationsMs && { durationsMs })
  } as Specification
}

function checkCorrected({ old, new: next, corrects = [] }: SpecificationInit<any, any, any, any>): void {
  for (const name of corrects) {
    const one = old.methods[name]
    const other = next.methods[name]
    if (one === undefined || other === undefined || one.kind !== other.kind || !hasSameArguments(one, other))
      throw new Refusal(
        'Malformed',
        `spec: "corrects" lists ${name}, but both types must have that method with the same arguments`,
        { fix: 'remove the method from the list, and describe the effect of the call in the shadows' }
      )
  }
}

/** The maximum number of durations. More durations would produce too many histories. */
const MAX_DURATIONS = 8

function durationsOf(
  durations: readonly Duration[] | undefined,
  { old, new: next }: { old: TypeModel<any>; new: TypeModel<any> }
): number[] | undefined {
  if (durations === undefined) {
    if (old.elapse !== undefined || next.elapse !== undefined)
      throw new Refusal('Malformed', `spec: a type has "elapse", but "durations" is missing`, {
        fix: "add durations: ['1m']"
      })
    return undefined
  }
  if (durations.length === 0 || durations.length > MAX_DURATIONS)
    throw new Refusal('Malformed', `spec: there are ${durations.length} durations`, {
      fix: `list between 1 and ${MAX_DURATIONS} durations`
    })
  return durations.map((one) => {
    const ms = typeof one === 'string' ? parseDuration(one) : one
    if (ms !== undefined && Number.isSafeInteger(ms) && ms > 0) return ms
    throw new Refusal('Malformed', `spec: "${one}" is not a positive duration`, { fix: `write ${DURATION_FORM}` })
  })
}

/** Whether the specification describes generated values, for which its models use `fresh()`. */
export const makesUp = ({ opaque, madeUp }: Pick<Specification, 'opaque' | 'madeUp'>): boolean =>
  opaque !== undefined || madeUp !== undefined

export function mutatorsOf(type: TypeModel<any>): string[] {
  return Object.keys(type.methods).filter((name) => type.methods[name]!.kind === 'mutator')
}

function checkNames(where: string, given: object, wanted: readonly string[], what: string, all: boolean): void {
  const unknown = Object.keys(given).find((name) => !wanted.includes(name))
  if (unknown !== undefined)
    throw new Refusal('Malformed', `spec: ${where} has ${unknown}, which is not ${what}`, { fix: 'remove it' })
  const missing = all ? wanted.find((name) => !Object.hasOwn(given, name)) : undefined
  if (missing !== undefined)
    throw new Refusal('Malformed', `spec: ${where} lacks ${missing}, ${what}`, {
      fix: 'write a shadow for it, because none can be derived unless both types have the mutator with the same arguments'
    })
}
