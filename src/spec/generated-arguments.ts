/** Generates arguments for methods that have no specification (SPEC Q40). */
import type { Generator } from '../prng.ts'
import type { Value } from '../versions/author-api.ts'
import { type Field, isRecord, misfitOf, type ValueType } from './value-types.ts'

/** Values that the author has written. */
export interface KnownValues {
  /** The `examples` of forms. */
  readonly examples: readonly Value[]
  /** Short strings and small numbers in the code, such as the name of a currency or a limit. */
  readonly constants: readonly (string | number)[]
}

const STRINGS = ['a', 'b', 'Ann', 'ann']
const NUMBERS = [1, 2, 3, 10]
const UNUSUAL_STRINGS = ['', 'a/b', 'a b', 'Ä', '0', '10', 'A']
const UNUSUAL_NUMBERS = [0, -1, 0.5, 19.99, 1000, Number.POSITIVE_INFINITY]
/** The name of a parameter is the only hint at its type if that is not declared. */
const NUMERIC_NAME =
  /^(n|x|by)$|(amount|count|price|cents|size|limit|total|quantity|number|age|ms|seconds|minutes|hours|days)$/i
const STRING_NAME = /(id|key|name|owner|user|title|text|path|email|tag|label)$/i
const WHOLE_NAME = /(cents|count|index|offset|quantity)$/i
const ID_NAME = /(id|key|token|version|after|cursor|ref)s?$/i
/** Limits the values that are kept from one response. */
const MAX_LEARNED = 12

/**
 * The arguments of one history. They come from a few values, so that calls meet at the same keys, and from what earlier calls
 * have returned, so that ids which the code generates are used again.
 */
export class GeneratedArguments {
  readonly #draws: Generator
  readonly #known: KnownValues
  /** The one unusual string and the one unusual number of this history, if it has any. */
  readonly #unusual: { string: string; number: number } | undefined
  readonly #strings: string[]
  readonly #numbers: number[]
  /** Name of a parameter or field → the values that it has had. */
  readonly #named = new Map<string, unknown[]>()
  /** Strings and numbers that responses contained and no argument did. */
  readonly #returned: unknown[] = []
  readonly #seen = new Set<unknown>()
  /** Name of a parameter without a type → the type that it has in this history. */
  readonly #guessed = new Map<string, ValueType>()
  #isUnusual = false
  #isDistinct = false
  #serial = 0

  constructor(draws: Generator, known: KnownValues, mayBeUnusual: boolean) {
    this.#draws = draws
    this.#known = known
    this.#unusual = mayBeUnusual
      ? { string: draws.pick(UNUSUAL_STRINGS), number: draws.pick(UNUSUAL_NUMBERS) }
      : undefined
    const constants = draws.sample(known.constants, Math.min(known.constants.length, draws.below(4)))
    this.#strings = [
      ...draws.sample(STRINGS, draws.between(1, 3)),
      ...constants.filter((one) => typeof one === 'string')
    ]
    this.#numbers = [
      ...draws.sample(NUMBERS, draws.between(1, 3)),
      ...constants.filter((one) => typeof one === 'number')
    ]
    if (known.examples.length > 0 && draws.chance(0.5)) this.learn(draws.pick(known.examples))
  }

  /** @param isDistinct whether strings and numbers are new ones, which makes the state grow */
  next(parameters: readonly Field[], isDistinct = false): { args: Value[]; isUnusual: boolean } {
    this.#isUnusual = false
    this.#isDistinct = isDistinct
    const args = this.#items(parameters)
    return { args, isUnusual: this.#isUnusual }
  }

  /** Keeps the strings and numbers of a response for later calls. */
  learn(response: unknown): void {
    let left = MAX_LEARNED
    const visit = (value: unknown, name: string): void => {
      if (left <= 0) return
      if (Array.isArray(value)) for (const item of value) visit(item, name)
      else if (isRecord(value)) for (const [field, one] of Object.entries(value)) visit(one, field)
      else if (typeof value === 'string' || Number.isSafeInteger(value)) {
        left -= 1
        // A time or a large sum could make the code loop for hours if it is passed as a count.
        if (typeof value === 'number' && Math.abs(value) > 10_000 && !ID_NAME.test(name) && name !== '') return
        if (!this.#seen.has(value)) this.#returned.push(value)
        this.#remember(name, value)
      }
    }
    visit(response, '')
  }

  #remember(name: string, value: unknown): void {
    this.#seen.add(value)
    const values = this.#named.get(name) ?? []
    if (!values.includes(value)) this.#named.set(name, [...values, value])
  }

  #items(fields: readonly Field[]): Value[] {
    const items: Value[] = []
    for (const { name, type, isOptional } of fields) {
      if (isOptional && this.#draws.chance(0.4)) break
      items.push(this.#value(type, name))
    }
    return items
  }

  #value(type: ValueType, name: string): Value {
    const draws = this.#draws
    switch (type.kind) {
      case 'void':
        return undefined
      case 'unknown':
        return this.#value(this.#guess(name), name)
      case 'literal':
        return type.value
      case 'boolean':
        return draws.chance(0.5)
      case 'string':
        return this.#scalar('string', name, this.#strings)
      case 'number':
        return this.#scalar('number', name, this.#numbers)
      case 'bigint':
        return BigInt(draws.pick(NUMBERS) * draws.pick([1, 100]))
      case 'date':
        return new Date(Date.UTC(2026, 6, draws.pick(NUMBERS)))
      case 'bytes':
        return Uint8Array.from(draws.sample(NUMBERS, draws.below(3)))
      case 'union':
        return this.#value(draws.pick(type.of), name)
      case 'tuple':
        return this.#items(type.items)
      case 'list':
        return Array.from({ length: draws.pick([0, 1, 2, 2, 3]) }, () => this.#value(type.of, name))
      case 'object':
        return this.#object(type, name)
    }
  }

  #object(type: Extract<ValueType, { kind: 'object' }>, name: string): Value {
    const draws = this.#draws
    const examples = this.#known.examples.filter((one) => misfitOf(one, type) === undefined)
    if (examples.length > 0 && type.fields.length > 0 && draws.chance(0.3)) return draws.pick(examples)
    const made: Record<string, Value> = {}
    if (type.others !== undefined)
      for (const key of draws.sample(STRINGS, draws.below(3))) made[key] = this.#value(type.others, name)
    for (const field of type.fields)
      if (!field.isOptional || draws.chance(0.5)) made[field.name] = this.#value(field.type, field.name)
    return made
  }

  #scalar(kind: 'string' | 'number', name: string, usual: readonly Value[]): Value {
    const draws = this.#draws
    const unusual = this.#unusual?.[kind]
    if (unusual !== undefined && draws.chance(0.5)) {
      this.#isUnusual = true
      return typeof unusual === 'number' && WHOLE_NAME.test(name) ? Math.ceil(unusual) : unusual
    }
    const ofKind = (values: readonly unknown[] = []) => values.filter((one) => typeof one === kind) as Value[]
    const [named, returned] = [ofKind(this.#named.get(name)), ofKind(this.#returned)]
    let value: Value
    if (this.#isDistinct) value = kind === 'string' ? `k${++this.#serial}` : ++this.#serial
    else if (returned.length > 0 && draws.chance(ID_NAME.test(name) ? 0.7 : 0.2)) value = draws.pick(returned)
    else value = draws.pick(named.length > 0 && draws.chance(0.5) ? named : usual)
    this.#remember(name, value)
    return value
  }

  #guess(name: string): ValueType {
    const [string, number] = [{ kind: 'string' }, { kind: 'number' }] as const
    if (NUMERIC_NAME.test(name)) return number
    if (STRING_NAME.test(name)) return string
    const records = this.#known.examples.filter(isRecord)
    const guessed =
      this.#guessed.get(name) ??
      this.#draws.pick<ValueType>([string, number, { kind: 'union', of: [string, number] }, ...records.map(typeOf)])
    this.#guessed.set(name, guessed)
    return guessed
  }
}

function typeOf(example: unknown): ValueType {
  if (Array.isArray(example)) return { kind: 'list', of: typeOf(example[0] ?? '') }
  if (isRecord(example)) {
    const fields = Object.entries(example).map(([name, value]) => ({ name, type: typeOf(value), isOptional: false }))
    return { kind: 'object', fields }
  }
  const kind = typeof example
  if (kind === 'string' || kind === 'number' || kind === 'boolean' || kind === 'bigint') return { kind }
  return example == null ? { kind: 'literal', value: null } : { kind: example instanceof Date ? 'date' : 'bytes' }
}
