/**
 * Accepts results that are correct even though they differ from the model's result. If a contract leaves something
 * unspecified, such as the order of a list, one model state can then represent all variants.
 */
import { answerKeyOf, same } from './deep-equality.ts'
import { frozen } from './frozen.ts'
import { modelled, type Outcome } from './model.ts'
import { type Names, namesIn, rename } from './opaque.ts'
import type { Accepts, MethodModel, Specification } from './specification.ts'

/** A comparison for `accepts` that ignores the order of a list. Values that are not lists must be equal. */
export function anyOrder(answer: unknown, expected: unknown): boolean {
  if (!Array.isArray(answer) || !Array.isArray(expected)) return same(answer, expected)
  const keysOf = (list: readonly unknown[]) => list.map(answerKeyOf).sort()
  return same(keysOf(answer), keysOf(expected))
}

/**
 * Creates a comparison for `accepts` that lets numbers differ by at most `most`, including numbers nested in lists and objects.
 * Everything else must be equal.
 */
export function near(most: number): Accepts {
  const isNear = (answer: unknown, expected: unknown): boolean => {
    if (typeof answer === 'number' && typeof expected === 'number' && Math.abs(answer - expected) <= most) return true
    if (!isCompound(answer) || !isCompound(expected) || Array.isArray(answer) !== Array.isArray(expected))
      return same(answer, expected)
    const keys = Object.keys(answer)
    return (
      keys.length === Object.keys(expected).length &&
      keys.every((key) => Object.hasOwn(expected, key) && isNear(answer[key], expected[key]))
    )
  }
  return isNear
}

const isCompound = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !(value instanceof Date) && !ArrayBuffer.isView(value)

/** Whether the method's `accepts` function allows `answer` in place of the model's result. */
export function isAccepted(method: string, model: MethodModel<any>, answer: unknown, expected: unknown): boolean {
  const { accepts } = model
  if (accepts === undefined || typeof answer === 'symbol' || typeof expected === 'symbol') return false
  return modelled(`accepts of ${method}`, accepts, [frozen(answer), frozen(expected)])
}

/** Whether two outcomes of a method are equivalent according to its `accepts` function. */
export const isAlike = (method: string, model: MethodModel<any>, one: Outcome, other: Outcome): boolean =>
  'value' in one && 'value' in other && isAccepted(method, model, one.value, other.value)

/**
 * If a result contains more new generated values than this, they are matched only in their order of appearance instead of in
 * every permutation.
 */
const MAX_UNKNOWN = 4

/**
 * Finds every mapping from the model's generated values to the code's generated values under which the result is accepted.
 * @param answer the code's result, with placeholders for its generated values
 * @param expected the model's result, with the model's placeholders
 */
export function acceptedNames(
  method: string,
  model: MethodModel<any>,
  answer: unknown,
  expected: unknown,
  names: Names,
  repeating: ReadonlySet<string> = new Set()
): Names[] {
  const taken = new Set(names.values())
  const unknown = namesIn(expected).filter((name) => !names.has(name))
  const open = namesIn(answer).filter((name) => !taken.has(name) || repeating.has(name))
  if (unknown.length > MAX_UNKNOWN && unknown.length !== open.length) return []
  return (unknown.length > MAX_UNKNOWN ? [open] : choicesOf(unknown.length, open, repeating)).flatMap((order) => {
    const known = new Map([...names, ...unknown.map((name, at) => [name, order[at]!] as const)])
    const translated = rename(expected, (name) => JSON.parse(known.get(JSON.stringify(name))!) as string)
    return answerKeyOf(answer) === answerKeyOf(translated) || isAccepted(method, model, answer, translated)
      ? [known]
      : []
  })
}

/** Returns all ordered selections of `count` names. Only the names in `repeating` may be selected more than once. */
function choicesOf(count: number, names: readonly string[], repeating: ReadonlySet<string>): string[][] {
  if (count === 0) return [[]]
  return names.flatMap((one) => {
    const left = repeating.has(one) ? names : names.filter((other) => other !== one)
    return choicesOf(count - 1, left, repeating).map((rest) => [one, ...rest])
  })
}

/** Whether an error from the code matches the error that the model throws. @param text the message of the failed call */
export function isExpectedError(errors: Specification['errors'], text: string, expected: string): boolean {
  if (errors === undefined || errors === 'any') return true
  const thrown = thrownText(text)
  return errors === 'message' ? thrown === expected : errorName(thrown) === errorName(expected)
}

/** Extracts the name from an error message, for example `NotFound` from `NotFound: atlas`. */
export const errorName = (text: string): string | undefined => /^\w+(?=: )/.exec(text)?.[0]

/** Returns the message that the code threw, without the method names that each link has prefixed to it. */
export const thrownText = (text: string): string => text.replace(/^(?:\S+@\d+\.\w+: )+/, '')
