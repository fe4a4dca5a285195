/**
 * The specification of a class upgrade (SPEC Q1): a node is one logical object with two types, the old one and the new one.
 * Authors give models of both, an invariant between their states, and the effect of each mutator of one type on the state of
 * the other. `upstart check` compares the real code with it.
 */
import fc from 'fast-check'
import { Refusal } from '../errors.ts'
import type { Duration } from '../schedule/dsl.ts'
import { DURATION_FORM, parseDuration } from '../schedule/duration.ts'
import type { Value } from '../versions/author-api.ts'
import { defaultShadows, hasSameArguments, isSameState } from './default-shadows.ts'

/** Values of one argument: a few that are tried in every combination, and a generator for random histories. */
export interface Domain<T> {
  readonly small: readonly T[]
  readonly any: fc.Arbitrary<T>
  /** The small values are interchangeable: of histories that differ only by exchanging them, one is tried. */
  readonly alike: boolean
  /** There are other values than the small ones. */
  readonly isOpen?: true
}

/** With more small values there would be too many histories to try all. */
const MAX_SMALL = 8

function domainOf<T>(small: readonly T[], any: fc.Arbitrary<T>, alike: boolean): Domain<T> {
  if (small.length === 0 || small.length > MAX_SMALL)
    throw new Refusal('Malformed', `spec: a domain has ${small.length} small values`, { fix: `give 1 to ${MAX_SMALL}` })
  return { small, any, alike }
}

/** Only these values, each with a meaning of its own. */
export function oneOf<T>(...small: readonly T[]): Domain<T> {
  return domainOf(small, fc.constantFrom(...small), false)
}

/** Interchangeable values, such as names. */
export function alike<T>(...small: readonly T[]): Domain<T> {
  return domainOf(small, fc.constantFrom(...small), true)
}

/** A few values to try in every combination, and a generator for random ones. */
export function domain<T>(small: readonly T[], any: fc.Arbitrary<T>): Domain<T> {
  return { ...domainOf(small, fc.oneof(fc.constantFrom(...small), any), false), isOpen: true }
}

type Domains = readonly Domain<any>[]
/** The arguments that domains stand for. */
export type Values<D extends Domains> = { -readonly [I in keyof D]: D[I] extends Domain<infer T> ? T : never }

/** The part of a state from which no call can be answered: calls that need it must be disallowed. */
export const undetermined: unique symbol = Symbol.for('upstart-peer:undetermined')
export type Result = Value | typeof undetermined

/** Whether an answer of the code is as good as the expected one, which is that of the model. */
export type Accepts = (answer: any, expected: any) => boolean

/** How the code writes a value that it makes up, such as an id or a time, at one version. */
export interface MadeUpForm {
  /**
   * The text that stands for the value, the same one at both versions; undefined if the value is none of this form. It is given each
   * value in an answer that is no list.
   */
  read(value: any): string | undefined
  /** The value that a text stands for. */
  write(text: string): Value
}

/** Values that the code makes up. A pattern stands for texts that are the same at both versions. */
export interface MadeUp {
  readonly old: RegExp | MadeUpForm
  readonly new: RegExp | MadeUpForm
  /** Two calls may make up the same value, such as a time. @default false */
  readonly mayRepeat?: boolean
}

/** What other classes answer to the code: by class, version and method. Equal arguments have equal answers. */
export type OtherClasses = Readonly<
  Record<string, Readonly<Record<number, Readonly<Record<string, (...args: any[]) => Value>>>>>
>

/** A method that changes nothing. Where its contract is to throw, `result` throws. */
export interface ObserverModel<State, D extends Domains = Domains> {
  readonly kind: 'observer'
  readonly args: D
  result(state: State, ...args: Values<D>): Result
  /** For contracts with more than one right answer, such as `anyOrder`. @default the answers are equal */
  readonly accepts?: Accepts
  /** Resolves arguments that depend on the state, such as "the first id". @default the arguments themselves */
  given?(state: State, ...args: Values<D>): Values<D>
}
/**
 * A method that changes the state. `effect` returns the next state, and does not modify the given one. Where the contract is that
 * the call throws, `effect` or `result` throws; such a call changes nothing.
 */
export interface MutatorModel<State, D extends Domains = Domains> {
  readonly kind: 'mutator'
  readonly args: D
  effect(state: State, ...args: Values<D>): State
  /** Its answer, from the state before. @default nothing */
  result?(state: State, ...args: Values<D>): Result
  /** Resolves arguments that depend on the state, such as "the current version". @default the arguments themselves */
  given?(state: State, ...args: Values<D>): Values<D>
  /** For contracts with more than one right answer, such as `anyOrder`. @default the answers are equal */
  readonly accepts?: Accepts
}
export type MethodModel<State> = ObserverModel<State, any> | MutatorModel<State, any>
export type Methods<State> = Record<string, MethodModel<State>>

/** A type: its initial state, which is a plain value, and its methods. */
export interface TypeModel<State, M extends Methods<State> = Methods<State>> {
  readonly initial: State
  readonly methods: M
  /** The state after so many milliseconds without calls: what has expired, is due, or has less time left. @default the same */
  elapse?(state: State, ms: number): State
}

type MutatorsOf<M> = { [K in keyof M]: M[K] extends { kind: 'mutator' } ? K : never }[keyof M]
type ArgsOf<One> = One extends { args: infer D extends Domains } ? Values<D> : never

/** A call of a mutator by its name: `['remove', 'ann']`. */
export type Words = readonly [method: string, ...args: unknown[]]

/** The effect of a mutator on the other state, where that depends on both states, or calls that have it are hard to find. */
export interface PairShadow<State, O, N, Args extends readonly unknown[]> {
  /** The next state, from both states before the call. */
  effect(old: O, next: N, ...args: Args): State
  /**
   * Mutators of the state's own type that have the same effect. `'none'`: there are none, and callers of this type have to expect what
   * none of their own calls could do, such as old data that breaks a new rule. @default the check looks for some
   */
  readonly witness?: 'none' | ((old: O, next: N, ...args: Args) => readonly Words[])
}
type ShadowOf<State, O, N, Args extends readonly unknown[]> =
  | ((state: State, ...args: Args) => State)
  | PairShadow<State, O, N, Args>

/** Mutators of another type that have the name and the arguments of an own one. */
type Alike<Own, Other> = {
  [K in MutatorsOf<Own> & MutatorsOf<Other> & string]: ArgsOf<Other[K]> extends ArgsOf<Own[K]> ? K : never
}[MutatorsOf<Own> & MutatorsOf<Other> & string]

/** The effects of another type's mutators on a state. */
type Shadows<State, O, N, Own, Other> = {
  readonly [K in Exclude<MutatorsOf<Other>, Alike<Own, Other>>]: ShadowOf<State, O, N, ArgsOf<Other[K]>>
} & { readonly [K in Alike<Own, Other>]?: ShadowOf<State, O, N, ArgsOf<Other[K]>> }

/** A member that may be left out if nothing in it is needed. */
type Member<Name extends string, Content> =
  Record<never, never> extends Content ? { readonly [K in Name]?: Content } : { readonly [K in Name]: Content }

type SidesOf<O, N, OM, NM> = Member<'old', Shadows<O, O, N, OM, NM>> & Member<'new', Shadows<N, O, N, NM, OM>>

/** What says how the two types hang together. */
export type RelationInit<O, N, OM, NM> =
  | StatedRelation<O, N, OM, NM>
  | ([O, N] extends [N, O] ? EqualStates<O, N, OM, NM> : never)

/** Without a mapping and an invariant both states are equal, so that every shadow follows from the models. */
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
      /** MF: the new state when the future SO starts, for every old state. @default the same state */
      mapping?(old: O): N
    }
  : {
      /** MF: the new state when the future SO starts, for every old state. */
      mapping(old: O): N
    }) &
  /**
   * For each mutator of one type, its effect on the state of the other. @default that of the other type's own mutator, if that has the same
   * name and the same arguments
   */
  Member<'shadows', SidesOf<O, N, OM, NM>>

export interface SpecificationInit<O, N, OM extends Methods<O>, NM extends Methods<N>> {
  readonly old: TypeModel<O, OM>
  readonly new: TypeModel<N, NM>
  /** I: holds between the two states at every moment. @default without a mapping they are equal, else anything holds */
  invariant?(old: NoInfer<O>, next: NoInfer<N>): boolean
  /** Calls that SOs refuse: of the new type before the node upgrades, of the old type afterwards. @default none */
  readonly disallows?: {
    readonly before?: { [K in keyof NM]?: (old: NoInfer<O>, next: NoInfer<N>, ...args: ArgsOf<NM[K]>) => boolean }
    readonly after?: { [K in keyof OM]?: (old: NoInfer<O>, next: NoInfer<N>, ...args: ArgsOf<OM[K]>) => boolean }
  }
  /**
   * Matches texts that can only be compared, such as ids. In answers, models write `fresh()` for them; in what a TF writes, another
   * run may write others. @default none
   */
  readonly opaque?: RegExp
  /**
   * Answers of other classes that the code of either version calls: `{ Prices: { 1: { price: () => 100 } } }`. The check also loses
   * one of these calls: then the code throws and changes nothing, or does what its model says. @default it calls none
   */
  readonly others?: OtherClasses
  /**
   * Values that the code makes up, of any form: models write `fresh()` for them. Where a form differs between the versions, `read`
   * and `write` translate it. @default none
   */
  readonly madeUp?: readonly MadeUp[]
  /**
   * What must be equal where a model throws: only the word before the first colon, which is the class of the error or begins its
   * message, or all of it. With `'any'` every exception is right. @default that word, where the model has one and the object of the
   * caller's version throws it
   */
  readonly errors?: 'name' | 'message' | 'any'
  /** Whether a replicated class is also checked in a group, whose members must all answer as the model does. @default true */
  readonly inGroup?: boolean
  /**
   * Methods of both types that version 2 corrects: the old model has the error of version 1. Before the node upgrades callers of both
   * versions may see the error, afterwards neither needs to. @default none
   */
  readonly corrects?: readonly (keyof OM & keyof NM & string)[]
  /**
   * Callers of version 2 may see when a peer began to serve them: what happened before counts as `mapping` says, and not as the shadows
   * do. @default false
   */
  readonly fromNowOn?: boolean
  /**
   * Times that pass between calls: for what is kept for ten minutes `['9m', '11m']`. The types say what that changes (`elapse`).
   * @default only what one version would lose too early is looked for
   */
  readonly durations?: readonly Duration[]
}

export type Shadow = ((state: any, ...args: any[]) => any) | PairShadow<any, any, any, any[]>
type Predicate = (old: any, next: any, ...args: any[]) => boolean

/** The result of `defineSpec`: checked, with defaults filled in, without type parameters. */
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

/** Makes the methods of a type. It knows the type of the state, so that authors need not repeat it. */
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

/** The model of a type. The type of its state is that of `initial`. */
export function defineType<State, M extends Methods<State>>(type: {
  initial: State
  methods: (kinds: Kinds<State>) => M
  elapse?: (state: NoInfer<State>, ms: number) => NoInfer<State>
}): TypeModel<State, M> {
  const { initial, methods, elapse } = type
  return { initial, methods: methods(kinds), ...(elapse === undefined ? {} : { elapse }) }
}

/** @throws Refusal Malformed if a shadow is missing, or a name does not exist */
export function defineSpec<O, N, OM extends Methods<O>, NM extends Methods<N>>(
  spec: SpecificationInit<O, N, OM, NM> & RelationInit<NoInfer<O>, NoInfer<N>, NoInfer<OM>, NoInfer<NM>>
): Specification {
  const { mapping, shadows: given } = spec as unknown as {
    mapping?: unknown
    shadows?: Partial<Specification['shadows']>
  }
  // With a mapping the states have two forms, and no effect suits both.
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
    throw new Refusal('Malformed', `spec: errors is ${spec.errors}`, { fix: "write 'name', 'message' or 'any'" })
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
    const [one, other] = [old.methods[name], next.methods[name]]
    if (one === undefined || other === undefined || one.kind !== other.kind || !hasSameArguments(one, other))
      throw new Refusal(
        'Malformed',
        `spec: corrects names ${name}, which is no method of both types with the same arguments`,
        { fix: 'remove it, and let the shadows say what a call does' }
      )
  }
}

/** More would make too many histories. */
const MAX_DURATIONS = 8

function durationsOf(
  durations: readonly Duration[] | undefined,
  { old, new: next }: { old: TypeModel<any>; new: TypeModel<any> }
): number[] | undefined {
  if (durations === undefined) {
    if (old.elapse !== undefined || next.elapse !== undefined)
      throw new Refusal('Malformed', `spec: a type has "elapse", and no time passes`, { fix: "add durations: ['1m']" })
    return undefined
  }
  if (durations.length === 0 || durations.length > MAX_DURATIONS)
    throw new Refusal('Malformed', `spec: there are ${durations.length} durations`, {
      fix: `give 1 to ${MAX_DURATIONS}`
    })
  return durations.map((one) => {
    const ms = typeof one === 'string' ? parseDuration(one) : one
    if (ms !== undefined && Number.isSafeInteger(ms) && ms > 0) return ms
    throw new Refusal('Malformed', `spec: "${one}" is no duration that can pass`, { fix: `write ${DURATION_FORM}` })
  })
}

/** Whether models write `fresh()`. */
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
      fix: 'add its effect on the other state, which no method of the same name and arguments shows'
    })
}
