/**
 * Defines which values survive storage and calls unchanged (SPEC N3, H16). Bundles, the peer and the in-memory store all use
 * this module, so they apply the same rule.
 */

/** The maximum nesting depth of a value. The limit also stops the traversal of a circular value. */
export const MAX_DEPTH = 64

/** A part of a value that would not be read back as it was written. */
export interface InexactPart {
  /** A description of the part that does not reveal its contents, such as "an instance of URL". */
  readonly what: string
  /** The fields that lead to the part, outermost first. */
  readonly path: string[]
}

export const HALF_SURROGATE = 'a string with half of a surrogate pair'
/** The peer logs this message as a warning when an object's process sends it. */
export const CHANGED_VALUE = 'a value was changed when it was stored or sent'

export const TOO_LARGE = 'a value that is too large, if each shared part counts as often as it occurs'

/**
 * An array that contains another one twice, forty levels deep, is small in memory, but has no end when it is encoded. The search
 * therefore stops at a weight that no value within the limits on bytes and on objects reaches.
 */
const MAX_WEIGHT = 32 * 1024 * 1024
const OBJECT_WEIGHT = 32
let weightLeft = 0

const BYTE_CLASSES: readonly unknown[] = [Uint8Array, Reflect.get(globalThis, 'Buffer') ?? Uint8Array]

const part = (what: string): InexactPart => ({ what, path: [] })

/** Returns the first part that would be altered or rejected, or undefined if the whole value is preserved exactly. */
export function findInexact(value: unknown): InexactPart | undefined {
  weightLeft = MAX_WEIGHT
  return find(value, 0, false)
}

/**
 * A faster variant of `findInexact` that the encoder runs on every value. It also detects -0. It skips the two slowest checks,
 * which are for symbol keys and for named fields on arrays.
 */
export const needsCare = (value: unknown): boolean => find(value, 0, true) !== undefined

function weigh(value: unknown): number {
  if (typeof value === 'string') return value.length + 1
  if (typeof value !== 'object' || value === null) return 1
  return OBJECT_WEIGHT + (ArrayBuffer.isView(value) ? value.byteLength : 0)
}

function hasRoomFor(value: unknown): boolean {
  weightLeft -= weigh(value)
  return weightLeft >= 0
}

function find(value: unknown, depth: number, isQuick: boolean): InexactPart | undefined {
  if (!isQuick && !hasRoomFor(value)) return part(TOO_LARGE)
  if (typeof value === 'string') return value.isWellFormed() ? undefined : part(HALF_SURROGATE)
  if (typeof value === 'number') return isQuick && Object.is(value, -0) ? part('-0') : undefined
  if (typeof value === 'function' || typeof value === 'symbol') return part(`a ${typeof value}`)
  if (typeof value !== 'object' || value === null) return undefined
  // Bytes are common, and finding the name of a class is slow.
  if (ArrayBuffer.isView(value) && BYTE_CLASSES.includes(value.constructor)) return undefined
  const prototype = Object.getPrototypeOf(value)
  const kind = prototype === Object.prototype ? 'Object' : prototype === Array.prototype ? 'Array' : classOf(value)
  if (kind === 'Uint8Array' || kind === 'Buffer') return undefined
  if (kind === 'Date')
    return isExactTime((value as Date).getTime()) ? undefined : part('a date that is too far in the past or future')
  if (kind !== 'Object' && kind !== 'Array') return part(`an instance of ${kind}`)
  if (depth >= MAX_DEPTH) return part(`a value that contains itself or has more than ${MAX_DEPTH} levels`)
  return Array.isArray(value) ? findInArray(value, depth, isQuick) : findInObject(value, depth, isQuick)
}

/** Dates are stored as seconds in a double, which can be off by a millisecond for dates more than 130,000 years from 1970. */
const isExactTime = (ms: number): boolean => Object.is(Math.round((ms / 1000) * 1000), ms)

/**
 * Returns the name of a value's class. It compares names rather than prototypes, because test runners may load modules in a
 * realm with its own Object, Array and Date.
 */
function classOf(value: object): string {
  const prototype = Object.getPrototypeOf(value)
  const tag = Object.prototype.toString.call(value).slice(8, -1)
  // The fake timers of test runners replace Date with a subclass.
  if (prototype === null || prototype === Date.prototype) return tag
  const name: unknown = Object.hasOwn(prototype, 'constructor') ? prototype.constructor?.name : undefined
  if (name === 'Buffer' && tag === 'Uint8Array') return name
  const isBuiltIn = name === tag && (tag !== 'Object' || Object.getPrototypeOf(prototype) === null)
  if (isBuiltIn) return tag
  const isMistakable = ['Object', 'Array', 'Date', 'Uint8Array', 'Buffer', ''].includes(name as string)
  return typeof name === 'string' && !isMistakable ? name : 'a class'
}

function findInArray(items: unknown[], depth: number, isQuick: boolean): InexactPart | undefined {
  for (let at = 0; at < items.length; at++) {
    const item = items[at]
    const found = item === undefined && !(at in items) ? part('a hole in an array') : find(item, depth + 1, isQuick)
    if (found !== undefined) return within(String(at), found)
  }
  // For example, the array returned by String.prototype.match has named fields.
  return isQuick || Object.values(items).length === items.length ? undefined : part('an array with named fields')
}

function findInObject(fields: object, depth: number, isQuick: boolean): InexactPart | undefined {
  for (const name in fields) {
    if (name === '__proto__') return part('a field named __proto__')
    if (!isQuick && !hasRoomFor(name)) return part(TOO_LARGE)
    if (!name.isWellFormed()) return part(HALF_SURROGATE)
    const found = find((fields as Record<string, unknown>)[name], depth + 1, isQuick)
    if (found !== undefined) return within(name, found)
  }
  if (isQuick) return undefined
  for (const symbol of Object.getOwnPropertySymbols(fields))
    if (Object.prototype.propertyIsEnumerable.call(fields, symbol)) return part('a field whose name is a symbol')
  return undefined
}

function within(name: string, found: InexactPart): InexactPart {
  found.path.unshift(name)
  return found
}

/** The maximum number of path segments that a message shows. */
const SHOWN_FIELDS = 8

export const describeInexact = ({ what, path }: InexactPart): string =>
  path.length === 0 ? what : `${what} in the field ${path.slice(0, SHOWN_FIELDS).join('.')}`

const FIXES: ReadonlyMap<string, string> = new Map([
  [HALF_SURROGATE, 'split strings only between whole characters, or call toWellFormed()'],
  [TOO_LARGE, 'split it into smaller values'],
  ['an instance of Promise', 'await it']
])

export const fixForInexact = ({ what }: InexactPart): string =>
  FIXES.get(what) ?? 'use plain objects, arrays, strings, numbers, bigints, dates and bytes'

/**
 * Thrown for a value that would be altered when stored or sent. The error has the same name as the peer's errors for other
 * invalid values in the same operation.
 */
export class InexactValue extends TypeError {
  constructor(name: 'Malformed' | 'ApplicationError', subject: string, found: InexactPart) {
    super(`${subject}: not a plain value: ${describeInexact(found)}; ${fixForInexact(found)}`)
    this.name = name
  }
}

/** @throws InexactValue if the store would not return the value unchanged */
export function checkStorable(key: string, value: unknown): void {
  const found = findInexact(value)
  if (found === undefined) return
  // Nothing will await this promise now, so silence its rejection to keep it from crashing the process.
  if (value instanceof Promise) value.then(undefined, () => undefined)
  throw new InexactValue('Malformed', `the value of ${String(key)}`, found)
}
