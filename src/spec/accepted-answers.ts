/**
 * Answers that are right though they are not those of the model (SPEC Q35): where a contract leaves something open, such as the
 * order of a list, one state of the model stands for all of them.
 */
import { answerKeyOf, same } from './deep-equality.ts'
import { frozen } from './frozen.ts'
import { modelled, type Outcome } from './model.ts'
import { type Names, namesIn, rename } from './opaque.ts'
import type { Accepts, MethodModel, Specification } from './specification.ts'

/** For `accepts`: two lists with the same members, in any order. What is no list must be equal. */
export function anyOrder(answer: unknown, expected: unknown): boolean {
  if (!Array.isArray(answer) || !Array.isArray(expected)) return same(answer, expected)
  const keysOf = (list: readonly unknown[]) => list.map(answerKeyOf).sort()
  return same(keysOf(answer), keysOf(expected))
}

/** For `accepts`: numbers, also in lists and fields, differ by at most this much. All else must be equal. */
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

/** Whether the author takes an answer for another one, which the model gives. */
export function isAccepted(method: string, model: MethodModel<any>, answer: unknown, expected: unknown): boolean {
  const { accepts } = model
  if (accepts === undefined || typeof answer === 'symbol' || typeof expected === 'symbol') return false
  return modelled(`accepts of ${method}`, accepts, [frozen(answer), frozen(expected)])
}

/** Whether callers take two outcomes of a method for the same. */
export const isAlike = (method: string, model: MethodModel<any>, one: Outcome, other: Outcome): boolean =>
  'value' in one && 'value' in other && isAccepted(method, model, one.value, other.value)

/** Of more made-up values that callers see for the first time, only the order of the answer is tried. */
const MAX_UNKNOWN = 4

/**
 * @param answer with the names of made-up values that the code answered
 * @param expected with those of the model
 * @returns the names with which the answer is accepted, in every way that there is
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

/** All lists of so many of these names, each once unless it is one of those that repeat. */
function choicesOf(count: number, names: readonly string[], repeating: ReadonlySet<string>): string[][] {
  if (count === 0) return [[]]
  return names.flatMap((one) => {
    const left = repeating.has(one) ? names : names.filter((other) => other !== one)
    return choicesOf(count - 1, left, repeating).map((rest) => [one, ...rest])
  })
}

/** Whether an exception of the code is one that the model allows. @param text of the call's error */
export function isExpectedError(errors: Specification['errors'], text: string, expected: string): boolean {
  if (errors === undefined || errors === 'any') return true
  const thrown = thrownText(text)
  return errors === 'message' ? thrown === expected : errorName(thrown) === errorName(expected)
}

/** `NotFound` of `NotFound: atlas`. */
export const errorName = (text: string): string | undefined => /^\w+(?=: )/.exec(text)?.[0]

/** What the code threw: before it the text of a call's error names the method, and each one that threw it again. */
export const thrownText = (text: string): string => text.replace(/^(?:\S+@\d+\.\w+: )+/, '')
