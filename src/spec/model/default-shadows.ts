/**
 * Derives the shadows that a specification may omit. A shadow is a mutator's effect on the other version's state. It
 * can be derived if both versions have the same method, or if both states are always equal.
 */
import { keyOf } from './deep-equality.ts'

/** The parts of a method's model that this file needs. */
interface Method {
  readonly kind: string
  readonly args: readonly { readonly small: readonly unknown[] }[]
  effect?(state: any, ...args: any[]): any
}
interface Type {
  readonly methods: Readonly<Record<string, Method>>
}

/** What is known about the relation between the two states. */
interface Relation {
  /** Whether the two states are always equal. */
  readonly isEqual: boolean
  /**
   * The methods in which the new version fixes a bug. At any given time, only one version's behaviour applies, and its effect
   * is applied to both states.
   */
  readonly corrected: readonly string[]
}

/** Returns the shadows that describe how `other`'s mutators affect `own`'s state. Explicit shadows take precedence over derived ones. */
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

/**
 * Whether two methods have the same small argument values. Comparing types would not be enough, since minutes and seconds are
 * both numbers.
 */
export function hasSameArguments(one: Method, other: Method): boolean {
  const valuesOf = (model: Method) => model.args.map(({ small }) => small)
  return keyOf(valuesOf(one)) === keyOf(valuesOf(other))
}

/** The default invariant when there is no mapping, which requires both states to be equal. */
export const isSameState = (old: unknown, next: unknown): boolean => keyOf(old) === keyOf(next)
