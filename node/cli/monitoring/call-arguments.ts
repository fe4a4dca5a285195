/** Turns the words of `upstart call` into the arguments that the method declares. */
import { attempt, Refusal } from '../../../src/errors.ts'
import { formatCount } from '../../../src/format.ts'
import {
  alternativesOf,
  type Field,
  misfitOf,
  type Signature,
  UNKNOWN,
  type ValueType
} from '../../../src/spec/invisibility/value-types.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { readNotation, reviveArguments } from '../../base/types/json-notation.ts'
import { fromJson } from '../../library/program/json-values.ts'

/** Matches commit hashes such as 25921e05, which JSON would parse as a number. A plain exponent such as 1e3 does not match. */
const LIKE_A_HASH = /^(\d{2,}e\d+|\d+e0\d+)$/i

/** Returns a warning for an argument such as 1.10. It is sent as the number 1.1, although the user may have meant a string. */
export function changedNumeral(text: string): string | undefined {
  if (!/^-?\d+\.\d*0$/.test(text)) return undefined
  return `argument ${text} is sent as the number ${Number(text)}; to send a string, write '"${text}"'`
}

/** Parses an argument as JSON if possible, and otherwise treats it as a string: `call KV put name '{"a":1}'`. */
export function argumentOf(text: string): Value {
  if (LIKE_A_HASH.test(text)) {
    const choice = `to send a string, write '"${text}"'; to send a number, write ${Number(text)}`
    throw new Refusal('Usage', `argument ${text} could be a string or a number`, { fix: choice })
  }
  const looksLikeJson = /^([[{"]|-?\d|(true|false|null)$)/.test(text)
  if (!looksLikeJson) return text
  try {
    return fromJson(text)
  } catch (cause) {
    if (cause instanceof Refusal) throw cause
    if (/^["[{]/.test(text))
      throw new Refusal('Usage', `argument ${text}: not valid JSON`, {
        fix: 'put it in single quotes for the shell',
        cause
      })
    return text
  }
}

export interface DeclaredMethod extends Signature {
  /** The class and the method, such as `Cart.put`. */
  title: string
  isObserver: boolean
}

export interface CallArguments {
  args: Value[]
  notes: string[]
}

/** An implementation may leave out a parameter that it does not use, and scripts still pass it. */
const UNDECLARED: Field = { name: 'argument', type: UNKNOWN, isOptional: true }

/** Reads a word as JSON if the parameter accepts the result, and otherwise as a string. @throws Refusal if it accepts neither */
function readArgument(word: string, field: Field, { title }: DeclaredMethod): Value {
  const { name, type } = field
  const kinds = alternativesOf(type).map(({ kind }) => kind)
  const isText = kinds.includes('string')
  if (kinds.includes('unknown') || (isText && kinds.includes('number') && LIKE_A_HASH.test(word)))
    return reviveArguments([argumentOf(word)], { parameters: [field], result: UNKNOWN })[0]
  const parsed = !isText && LIKE_A_HASH.test(word) ? Number(word) : attempt(() => argumentOf(word))
  const readings = [...(parsed instanceof Refusal ? [] : [parsed]), word].map((one) => readNotation(one, type))
  const fitting = readings.find(({ fits }) => fits)
  if (fitting !== undefined) return fitting.value
  if (parsed instanceof Refusal) throw parsed
  const { value, fault } = readings[0]!
  const problem = fault ? `${[name, ...fault.path].join('.')} ${fault.problem}` : misfitOf(value, type, name)?.text
  throw new Refusal('Usage', `${title} was not called, because ${problem}`, {
    fix: fault?.fix ?? `pass ${describeType(type)} instead of ${word === '' ? 'an empty string' : word}`
  })
}

const DESCRIPTIONS: Readonly<Partial<Record<ValueType['kind'], string>>> = {
  bigint: 'an integer',
  boolean: 'true or false',
  date: 'a date such as 2030-01-31T12:00:00Z',
  bytes: `bytes as '{"base64":"…"}'`,
  list: 'a JSON array',
  tuple: 'a JSON array'
}

const describeType = (type: ValueType): string =>
  [...new Set(alternativesOf(type).map(describeAlternative))].join(' or ')

function describeAlternative(type: ValueType): string {
  if (type.kind === 'literal') return String(type.value ?? null)
  if (type.kind !== 'object') return DESCRIPTIONS[type.kind] ?? `a ${type.kind}`
  const required = type.fields.filter(({ isOptional }) => !isOptional).map(({ name }) => name)
  return required.length === 0 ? 'a JSON object' : `a JSON object with ${required.join(', ')}`
}

/** JavaScript cannot mark a parameter as optional, so an untyped one may be left out wherever that cannot change any data. */
function isOmittable({ type, isOptional }: Field, isObserver: boolean): boolean {
  const isAbsence = (one: ValueType) => one.kind === 'void' || (one.kind === 'literal' && one.value === undefined)
  return isOptional || alternativesOf(type).some(isAbsence) || (isObserver && type.kind === 'unknown')
}

/** @throws Refusal if an argument is missing, or if there are too many for a method that changes data */
function checkCount(count: number, parameters: readonly Field[], { title, rest, isObserver }: DeclaredMethod): void {
  const names = parameters.map(({ name, isOptional }) => `${name}${isOptional ? '?' : ''}`)
  const called = `${title}(${[...names, ...(rest === undefined ? [] : [`...${rest.name}`])].join(', ')}) was not called`
  const missing = parameters.slice(count).find((one) => !isOmittable(one, isObserver))
  if (missing !== undefined)
    throw new Refusal('Usage', `${called}, because the argument ${missing.name} is missing`, {
      fix: 'pass one argument for each parameter'
    })
  if (count > parameters.length && rest === undefined && !isObserver)
    throw new Refusal('Usage', `${called}, because it was given ${formatCount(count, 'argument')}`, {
      fix: 'put an argument that contains spaces in quotes, or leave out the extra ones'
    })
}

/**
 * @param method is undefined if the types are not known. Each word is then JSON if it looks like JSON.
 * @throws Refusal if the words do not fit the parameters
 */
export function readArguments(words: readonly string[], method: DeclaredMethod | undefined): CallArguments {
  if (method === undefined)
    return { args: words.map(argumentOf), notes: words.flatMap((word) => changedNumeral(word) ?? []) }
  const { rest } = method
  const parameters = rest === undefined ? method.parameters : method.parameters.slice(0, -2)
  checkCount(words.length, parameters, method)
  const fields = words.map((_, at) => parameters[at] ?? rest ?? UNDECLARED)
  const args = words.map((word, at) => readArgument(word, fields[at]!, method))
  const isGuessed = (at: number): boolean =>
    typeof args[at] === 'number' && misfitOf(words[at], fields[at]!.type) === undefined
  const notes = words.flatMap((word, at) => (isGuessed(at) ? (changedNumeral(word) ?? []) : []))
  const declared = `${method.title} declares ${formatCount(parameters.length, 'parameter')}`
  const surplus = fields.includes(UNDECLARED) ? [`${declared}, but is given ${words.length}`] : []
  return { args, notes: [...surplus, ...notes] }
}
