/**
 * Represents the declared types of methods. The check gets them as finite trees of plain data, from which it generates arguments.
 * Gateways and clients get a graph, in which a recursive type refers to itself.
 */
import { memoize } from '../../caches.ts'
import { formatCount } from '../../format.ts'

/** In a graph, `name` is the name under which a type is declared. */
export type ValueType = TypeForm & { readonly name?: string }

type TypeForm =
  /**
   * `unknown` is also used for a type that is not declared or that this representation cannot express. In a graph, it lists what
   * its source text mentions, and the types that are its arguments.
   */
  | { readonly kind: 'unknown'; readonly mentions?: readonly string[]; readonly hidden?: readonly ValueType[] }
  | { readonly kind: 'reference'; readonly resolve: () => ValueType }
  | { readonly kind: 'void' | 'string' | 'number' | 'bigint' | 'boolean' | 'date' | 'bytes' }
  | { readonly kind: 'literal'; readonly value: string | number | boolean | null | undefined }
  | { readonly kind: 'list'; readonly of: ValueType }
  | { readonly kind: 'tuple'; readonly items: readonly Field[] }
  /** `others` is the type of any additional fields, as in a `Record`. */
  | { readonly kind: 'object'; readonly fields: readonly Field[]; readonly others?: ValueType }
  | { readonly kind: 'union'; readonly of: readonly ValueType[] }

/** A field of an object, an item of a tuple, or a parameter of a method. */
export interface Field {
  readonly name: string
  readonly type: ValueType
  readonly isOptional: boolean
}

export interface Signature {
  readonly parameters: readonly Field[]
  readonly result: ValueType
  /** Describes each argument of a rest parameter. The last two `parameters` then stand for that parameter. */
  readonly rest?: Field
}

export const UNKNOWN: ValueType = { kind: 'unknown' }

/** No valid declaration has a longer chain of references. An alias of itself has an endless one. */
const MAX_REFERENCES = 64

export function resolveType(type: ValueType): ValueType {
  let target = type
  for (let step = 0; target.kind === 'reference'; step++) target = step < MAX_REFERENCES ? target.resolve() : UNKNOWN
  return target
}

/** Flattens nested unions. Any other type is its own only alternative. */
export const alternativesOf = memoize((type: ValueType): readonly ValueType[] => {
  const all = new Set([resolveType(type)])
  for (const one of all) if (one.kind === 'union') for (const inner of one.of) all.add(resolveType(inner))
  return [...all].filter(({ kind }) => kind !== 'union')
})

export interface Misfit {
  /** Describes the location and the problem without the value, so that all responses with the same fault have the same description. */
  readonly text: string
  /** Whether a required field is missing. Other mismatches may be caused by generated arguments that real callers never send. */
  readonly isMissingField: boolean
}

export const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' &&
  value !== null &&
  !Array.isArray(value) &&
  !(value instanceof Date) &&
  !(value instanceof Uint8Array)

/** Returns the strings, numbers and other values inside a value. */
export function listLeaves(value: unknown): unknown[] {
  if (Array.isArray(value)) return value.flatMap(listLeaves)
  return isRecord(value) ? Object.values(value).flatMap(listLeaves) : [value]
}

const IS_OF_KIND: Readonly<Record<string, (value: unknown) => boolean>> = {
  string: (value) => typeof value === 'string',
  number: (value) => typeof value === 'number' && !Number.isNaN(value),
  bigint: (value) => typeof value === 'bigint',
  boolean: (value) => typeof value === 'boolean',
  date: (value) => value instanceof Date,
  bytes: (value) => value instanceof Uint8Array,
  list: Array.isArray,
  tuple: Array.isArray,
  object: isRecord
}

const WHOLE_RESPONSE = 'the response'

/** Describes how a value fails to match a type, or returns undefined if it matches. Extra fields are allowed. */
export function misfitOf(value: unknown, given: ValueType, path = WHOLE_RESPONSE): Misfit | undefined {
  const type = resolveType(given)
  const wrong = (problem: string): Misfit => ({ text: `${path} ${problem}`, isMissingField: false })
  if (IS_OF_KIND[type.kind]?.(value) === false) return wrong(`is not of type ${type.kind}`)
  const inside = (name: string): string => (path === WHOLE_RESPONSE ? `the field ${name}` : `${path}.${name}`)
  switch (type.kind) {
    case 'literal':
      // Callers receive null when a method returns undefined.
      return (value ?? null) === (type.value ?? null) ? undefined : wrong(`is not ${JSON.stringify(type.value)}`)
    case 'list':
      return firstOf(value as unknown[], (item) =>
        misfitOf(item, type.of, path === WHOLE_RESPONSE ? path : `${path}[]`)
      )
    case 'tuple':
      return firstOf([...type.items.entries()], ([at, { type, isOptional }]) => {
        const item = (value as unknown[])[at]
        return isOptional && item === undefined ? undefined : misfitOf(item, type, inside(`[${at}]`))
      })
    case 'object': {
      const record = value as Record<string, unknown>
      const ofFields = firstOf(type.fields, ({ name, type, isOptional }) => {
        if (record[name] !== undefined) return misfitOf(record[name], type, inside(name))
        const isAllowed = isOptional || misfitOf(undefined, type) === undefined
        return isAllowed ? undefined : { text: `${inside(name)} is missing`, isMissingField: true }
      })
      const { others } = type
      return ofFields ?? (others && firstOf(Object.values(record), (one) => misfitOf(one, others, inside('*'))))
    }
    case 'union': {
      const alike: Misfit[] = []
      for (const one of alternativesOf(type)) {
        const misfit = misfitOf(value, one, path)
        if (misfit === undefined) return undefined
        if (IS_OF_KIND[one.kind]?.(value) === true) alike.push(misfit)
      }
      return alike.length === 1 ? alike[0] : wrong('does not match any of the declared types')
    }
    default:
      return undefined
  }
}

/** Describes why a method does not accept a list of arguments, or returns undefined if it does. */
export function misfitOfCall(args: readonly unknown[], { parameters, rest }: Signature): string | undefined {
  if (args.length > parameters.length && rest === undefined)
    return `it has ${formatCount(args.length, 'argument')}, but the method takes ${parameters.length}`
  const missing = parameters.slice(args.length).find(({ isOptional }) => !isOptional)
  if (missing !== undefined) return `the argument ${missing.name} is missing`
  return firstOf([...args.entries()], ([at, value]) => {
    const { name, type, isOptional } = parameters[at] ?? rest!
    return isOptional && value === undefined ? undefined : misfitOf(value, type, `the argument ${name}`)
  })?.text
}

function firstOf<Item>(items: readonly Item[], test: (item: Item) => Misfit | undefined): Misfit | undefined {
  for (const item of items) {
    const found = test(item)
    if (found !== undefined) return found
  }
  return undefined
}
