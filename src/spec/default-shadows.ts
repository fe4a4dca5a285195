/**
 * What a specification need not say (SPEC Q1): a method that is the same at both versions has the same effect on both states, and so
 * has every method where both states are equal.
 */
import { keyOf } from './deep-equality.ts'

/** What counts here of the model of a method. */
interface Method {
  readonly kind: string
  readonly args: readonly { readonly small: readonly unknown[] }[]
  effect?(state: any, ...args: any[]): any
}
interface Type {
  readonly methods: Readonly<Record<string, Method>>
}

/** What is known of the two states. */
interface Relation {
  /** They are equal at every moment. */
  readonly isEqual: boolean
  /** Methods that differ, and that only one of the two types has at a time: it changes both states. */
  readonly corrected: readonly string[]
}

/** The shadows of the mutators of the other type on the own state: the given ones, and those that follow from the models. */
export function defaultShadows<Shadow>(
  own: Type,
  other: Type,
  given: Readonly<Record<string, Shadow>> | undefined,
  { isEqual, corrected }: Relation
): Record<string, Shadow | NonNullable<Method['effect']>> {
  const shadows: Record<string, NonNullable<Method['effect']>> = {}
  for (const [method, model] of Object.entries(other.methods)) {
    if (model.kind !== 'mutator') continue
    const same = own.methods[method]
    const isSame = same?.kind === 'mutator' && hasSameArguments(model, same)
    const effect = isSame && !corrected.includes(method) ? same.effect : isSame || isEqual ? model.effect : undefined
    if (effect !== undefined) shadows[method] = (state, ...args) => effect(state, ...args)
  }
  return { ...shadows, ...given }
}

/** Whether two methods are called with the same values: minutes and seconds are numbers, and not the same. */
export function hasSameArguments(one: Method, other: Method): boolean {
  const valuesOf = (model: Method) => model.args.map(({ small }) => small)
  return keyOf(valuesOf(one)) === keyOf(valuesOf(other))
}

/** Without a mapping the states of both types are the same. */
export const isSameState = (old: unknown, next: unknown): boolean => keyOf(old) === keyOf(next)
