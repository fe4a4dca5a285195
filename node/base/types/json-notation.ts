/**
 * Restores the values that JSON lacks from the notation in which a gateway and `upstart call` print them (SPEC N34). Only the
 * declared type can tell that notation from a string or an object that looks like it. The reader follows the graph of types along
 * the value, so its cost is linear in the size of the value.
 */
import { Refusal } from '../../../src/errors.ts'
import {
  alternativesOf,
  type Field,
  isRecord,
  misfitOf,
  resolveType,
  type Signature,
  UNKNOWN,
  type ValueType
} from '../../../src/spec/invisibility/value-types.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { partsOf } from './type-parts.ts'

/** RFC 3339, with the years beyond 9999 that `toISOString` prints. A time needs its zone, and a day alone begins in UTC. */
const DATE = /^((?:\d{4}|[+-]\d{6})-\d\d-\d\d)(?:[T ](\d\d:\d\d:[0-5]\d)(?:\.(\d{1,3})(\d*))?(Z|[+-]\d\d:\d\d))?$/i
const LIKE_A_DATE = /^(?:\d{4}|[+-]\d{6})-\d\d-\d\d(?:$|[T ]\d\d:)/i
const NOT_FINITE: ReadonlySet<unknown> = new Set(['NaN', 'Infinity', '-Infinity'])
/** The length is limited as it is for a JSON number, because the time to parse an integer grows quadratically. */
const INTEGER = /^-?\d{1,2400}$/

/** Why a part of a value must not reach the method. */
interface Fault {
  readonly problem: string
  readonly fix: string
  /** The fields that lead to the part, outermost first. */
  readonly path: readonly string[]
}

const NO_DATE: Fault = {
  problem: 'is declared as a date, but is not a valid date with a time zone',
  fix: 'write it as RFC 3339 requires, like "2030-01-31T12:00:00Z"',
  path: []
}
const TOO_PRECISE: Fault = {
  problem: 'is more precise than a millisecond, which a date cannot hold',
  fix: 'round it to milliseconds, or declare it as a string',
  path: []
}
const NO_NUMBER: Fault = {
  problem: 'is declared as a number, but is an integer that a number cannot hold exactly',
  fix: 'declare it as a bigint or a string',
  path: []
}
const NO_BYTES: Fault = {
  problem: 'is declared as bytes, but is not an object whose only field "base64" is valid Base64',
  fix: 'write it like {"base64": "AP8="}, in the standard alphabet, with padding and without line breaks',
  path: []
}
const UNREADABLE: Fault = {
  problem: 'may contain bytes or a date, but its declared type is too complex to tell where',
  fix: 'send CBOR, or declare the type with objects, arrays and unions',
  path: []
}

export interface Reading {
  /** It is the given value itself if that has nothing to restore. */
  readonly value: Value
  /** Whether `value` has the type. A part that does not is left for the method to judge, unless there is a fault. */
  readonly fits: boolean
  /** The number of fields that the type does not declare. */
  readonly undeclared: number
  readonly fault: Fault | undefined
}

const reading = (value: Value, fits: boolean, fault?: Fault): Reading => ({ value, fits, undeclared: 0, fault })

const isLikeBytes = (value: unknown): value is { base64: string } =>
  isRecord(value) && typeof value['base64'] === 'string' && Object.keys(value).length === 1
const isLikeDate = (value: unknown): boolean => typeof value === 'string' && LIKE_A_DATE.test(value)

function contains(value: unknown, test: (part: unknown) => boolean): boolean {
  if (test(value)) return true
  return typeof value === 'object' && value !== null && Object.values(value).some((one) => contains(one, test))
}

/** Whether any part of a value could be the notation of bytes or of a date. */
export const mayContainNotation = (value: unknown): boolean =>
  contains(value, (one) => isLikeBytes(one) || isLikeDate(one))

/** Whether each argument with a part that looks like such a notation fits its declared type as it is. */
export function hasNoNotation(args: readonly Value[], { parameters, rest }: Signature): boolean {
  return args.every((given, at) => {
    if (!mayContainNotation(given)) return true
    const type = (parameters[at] ?? rest)?.type
    if (type === undefined) return false
    const { value, fits, fault } = readNotation(given, type)
    return fits && fault === undefined && value === given
  })
}

/** @throws Refusal Malformed if declared bytes or a declared date cannot be restored exactly */
export function reviveArguments(args: Value[], { parameters, rest }: Signature): Value[] {
  const reader = new NotationReader()
  return args.map((given, at) => {
    const field = parameters[at] ?? rest
    if (field === undefined) return given
    const { value, fault } = reader.readField(given, field)
    if (fault === undefined) return value
    const place = [field.name || String(at + 1), ...fault.path].join('.').slice(0, 200)
    throw new Refusal('Malformed', `the argument ${place} ${fault.problem}`, { fix: fault.fix })
  })
}

export const readNotation = (value: Value, type: ValueType): Reading => new NotationReader().read(value, type)

function readWith(parse: () => Value, value: Value, fault: Fault): Reading {
  try {
    return reading(parse(), true)
  } catch (error) {
    if (error instanceof RangeError || error instanceof SyntaxError) return reading(value, false, fault)
    throw error
  }
}

/** `Date` would turn 30 February into 2 March. `Temporal` refuses that, but would change a leap second, so `DATE` has none. */
function readDate(value: Value): Reading {
  const found = typeof value === 'string' ? DATE.exec(value) : null
  if (found === null) return reading(value, false, NO_DATE)
  const [, day, time = '00:00:00', fraction = '0', finer = '', zone = 'Z'] = found
  if (/[1-9]/.test(finer)) return reading(value, false, TOO_PRECISE)
  const text = `${day}T${time}.${fraction}${zone}`
  return readWith(() => new Date(Temporal.Instant.from(text).epochMilliseconds), value, NO_DATE)
}

/** Even the strict decoder skips white space. */
function readBytes(value: Value): Reading {
  if (!isLikeBytes(value) || /\s/.test(value.base64)) return reading(value, false, NO_BYTES)
  return readWith(() => Uint8Array.fromBase64(value.base64, { lastChunkHandling: 'strict' }), value, NO_BYTES)
}

/** JavaScript prints a large number with rounded digits, which still name exactly that number. */
function readLargeNumber(value: bigint): Reading {
  const number = Number(value)
  const isExact = Number.isFinite(number) && (BigInt(number) === value || String(number) === String(value))
  return isExact ? reading(number, true) : reading(value, false, NO_NUMBER)
}

const isInteger = (value: unknown): value is number | string =>
  typeof value === 'string' ? INTEGER.test(value) : Number.isSafeInteger(value)

function readUnknown(value: Value, type: ValueType): Reading {
  const parts = partsOf(type)
  const hidesBytes = parts.has('bytes') && contains(value, isLikeBytes)
  const hidesDate = parts.has('date') && contains(value, isLikeDate)
  return hidesBytes || hidesDate ? reading(value, false, UNREADABLE) : reading(value, true)
}

const isTag = (type: ValueType): boolean => alternativesOf(type).every(({ kind }) => kind === 'literal')

/** Whether an object or an array has the shape of an alternative, and no field such as `kind: 'text'` that names another one. */
function mayBe(value: object, type: ValueType): boolean {
  if (type.kind === 'unknown') return true
  if (Array.isArray(value)) return type.kind === 'list' || type.kind === 'tuple'
  if (type.kind === 'bytes') return isLikeBytes(value)
  if (type.kind !== 'object') return false
  const record = value as Record<string, Value>
  const contradicts = ({ name, type: declared }: Field): boolean =>
    record[name] != null && isTag(declared) && misfitOf(record[name], declared) !== undefined
  return !type.fields.some(contradicts)
}

/** Lasts for one value. */
class NotationReader {
  /** Each alternative of a union reads the same parts again, which would take exponential time for a recursive type. */
  readonly #known = new Map<ValueType, Map<Value, Reading>>()
  /** The number of enclosing unions that try several alternatives. */
  #ambiguity = 0

  read(value: Value, given: ValueType): Reading {
    const type = resolveType(given)
    switch (type.kind) {
      case 'unknown':
        return readUnknown(value, type)
      case 'number':
        if (typeof value === 'bigint') return readLargeNumber(value)
        if (NOT_FINITE.has(value)) return reading(Number(value), true)
        return reading(value, typeof value === 'number')
      case 'bigint':
        return isInteger(value) ? reading(BigInt(value), true) : reading(value, typeof value === 'bigint')
      case 'date':
        return readDate(value)
      case 'bytes':
        return readBytes(value)
      case 'list':
        return Array.isArray(value) ? this.#readMembers(value, [], type.of) : reading(value, false)
      case 'tuple':
        return Array.isArray(value) ? this.#readMembers(value, type.items, undefined) : reading(value, false)
      case 'object':
        return isRecord(value) ? this.#readMembers(value, type.fields, type.others) : reading(value, false)
      case 'union':
        return this.#readUnion(value, type)
      default:
        return reading(value, misfitOf(value, type) === undefined)
    }
  }

  /** JSON has no `undefined`, so clients send null for an optional field. */
  readField(value: Value, { type, isOptional }: Field): Reading {
    return isOptional && value === null ? reading(value, true) : this.read(value, type)
  }

  #readMembers(container: object, fields: readonly Field[], others: ValueType | undefined): Reading {
    const isList = Array.isArray(container)
    const members = container as Record<string | number, Value>
    const isMissing = ({ name, type, isOptional }: Field, at: number): boolean =>
      !isOptional && !Object.hasOwn(members, isList ? at : name) && misfitOf(undefined, type) !== undefined
    let fits = !fields.some(isMissing)
    let undeclared = 0
    let fault: Fault | undefined
    let copy: Record<string | number, Value> | undefined
    for (const key of isList ? container.keys() : Object.keys(container)) {
      const field = isList ? fields[key as number] : fields.find(({ name }) => name === key)
      const member = field ? this.readField(members[key], field) : this.read(members[key], others ?? UNKNOWN)
      fits &&= member.fits
      undeclared += (field ?? others) === undefined ? 1 : member.undeclared
      fault ??= member.fault && { ...member.fault, path: [String(key), ...member.fault.path] }
      if (member.value === members[key]) continue
      copy ??= (isList ? [...container] : { ...container }) as typeof members
      copy[key] = member.value
    }
    return { value: (copy ?? container) as Value, fits, undeclared, fault }
  }

  #readUnion(value: Value, type: ValueType): Reading {
    const all = alternativesOf(type)
    if (typeof value !== 'object' || value === null) {
      const readings = all.map((one) => this.read(value, one))
      return choose(
        value,
        readings.filter(({ fits, fault }) => fits || fault !== undefined)
      )
    }
    const possible = all.filter((one) => mayBe(value, one))
    const read = (): Reading => this.#readAlternatives(value, possible.length > 0 ? possible : all)
    if (this.#ambiguity === 0) return read()
    const known = this.#known.getOrInsertComputed(type, () => new Map<Value, Reading>())
    return known.getOrInsertComputed(value, read)
  }

  #readAlternatives(value: Value, alternatives: readonly ValueType[]): Reading {
    if (alternatives.length === 1) return this.read(value, alternatives[0]!)
    this.#ambiguity += 1
    const readings = alternatives.map((one) => this.read(value, one))
    this.#ambiguity -= 1
    return choose(value, readings)
  }
}

/**
 * Prefers the alternative that fits and declares the most fields. Among those, a value that fits as it is stays unchanged, so a
 * parameter of the type `string | Date` gets a string.
 */
function choose(given: Value, readings: readonly Reading[]): Reading {
  const isChanged = ({ value }: Reading): boolean => value !== given
  const fitting = readings.filter(({ fits }) => fits)
  const [best] = fitting.sort((a, b) => a.undeclared - b.undeclared || Number(isChanged(a)) - Number(isChanged(b)))
  // If nothing fits, for example because a field is missing, the bytes and dates in the other fields must still arrive or be refused.
  return best ?? readings.find((one) => isChanged(one) || one.fault !== undefined) ?? reading(given, false)
}
