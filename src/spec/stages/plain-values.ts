/**
 * Copies values with exactly the same result as encoding and decoding them with the peer's codec (SPEC N3). The check
 * copies every argument and response, and this is much faster than the real codec. Lossy values, which only code packed by
 * earlier releases can pass, are altered just as the codec alters them.
 */
import { CallError, Refusal } from '../../errors.ts'
import type { Value } from '../../versions/author-api.ts'
import { MAX_DEPTH } from '../../versions/exact-values.ts'
import { checkedKey, MAX_OBJECTS, MAX_VALUE_BYTES } from '../../versions/state-store.ts'

const MAX_BIGINT_BITS = 8192n
const TWO_TO_64 = 1n << 64n

/** The number of arrays, objects, dates and long bigints found so far in the value that is being copied. */
let objects = 0
/**
 * Whether the value has already been encoded once. Encoding can round a date, and this flag prevents the date from being
 * rounded a second time.
 */
let isEncoded = false

/** Copies a value as if it were sent in a call. @throws Refusal Malformed if it is not a plain value */
export function passed<Kind>(value: Kind): Kind {
  objects = 0
  isEncoded = false
  return copyOf(value, 0) as Kind
}

/** Copies a value that `storable` has returned. */
export function readBack(value: Value): Value {
  objects = 0
  isEncoded = true
  return copyOf(value, 0) as Value
}

function copyOf(value: unknown, depth: number): unknown {
  switch (typeof value) {
    case 'string':
      return value.toWellFormed()
    case 'number':
    case 'boolean':
    case 'undefined':
      return value
    case 'bigint':
      if ((value < 0n ? -1n - value : value) >> MAX_BIGINT_BITS !== 0n) refuse('a bigint that is too long')
      if (isLong(value)) countObject()
      return value
    case 'object':
      return value === null ? null : objectOf(value, depth)
    default:
      return refuse(`Unknown type: ${typeof value}`)
  }
}

const isLong = (value: bigint): boolean => value >= TWO_TO_64 || value <= -TWO_TO_64

function countObject(): void {
  if (++objects > MAX_OBJECTS) refuse(`more than ${MAX_OBJECTS} objects`)
}

function objectOf(value: object, depth: number): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value)
  if (value instanceof ArrayBuffer) return Buffer.from(new Uint8Array(value))
  if (value instanceof DataView) return Buffer.from(new Uint8Array(value.buffer, value.byteOffset, value.byteLength))
  countObject()
  if (value instanceof Date) return new Date(isEncoded ? value.getTime() : Math.round((value.getTime() / 1000) * 1000))
  if (depth === MAX_DEPTH) refuse(`nested deeper than ${MAX_DEPTH}`)
  if (Array.isArray(value) && value.constructor.name === 'Array') {
    // Do not use `map`, which would preserve holes.
    const list: unknown[] = []
    for (const one of value) list.push(copyOf(one, depth + 1))
    return list
  }
  if (isOfClass(value)) refuse(`a ${value.constructor.name}`)
  const copy: Record<string, unknown> = {}
  for (const key of Object.keys(value)) {
    if (key === '__proto__') refuse('the key __proto__')
    copy[key.toWellFormed()] = copyOf((value as Record<string, unknown>)[key], depth + 1)
  }
  return copy
}

/** Whether an object holds data that is not in its enumerable fields. */
const isOfClass = (value: object): boolean =>
  value instanceof Error || value instanceof RegExp || Symbol.iterator in value || Symbol.asyncIterator in value

function refuse(what: string): never {
  throw new Refusal('Malformed', `not a plain value: ${what}`)
}

/** Copies a value as if it were written to the store, which also rejects values that are too large. */
export function storable(key: string, value: Value): Value {
  checkedKey(key)
  const copy = passed(value)
  const bytes = encodedBytes(copy)
  if (bytes <= MAX_VALUE_BYTES) return copy
  throw new CallError(
    'PayloadTooLarge',
    `the value of ${key} is ${bytes} bytes long; at most ${MAX_VALUE_BYTES} can be stored under one key`
  )
}

/** Returns the size of the CBOR header for a length or an integer. */
const headBytes = (count: number): number => (count < 24 ? 1 : count < 0x100 ? 2 : count < 0x10000 ? 3 : 5)
const withHead = (length: number): number => headBytes(length) + length
const DOUBLE_BYTES = 9

/** Returns the encoded size of a value in the store. */
export function encodedBytes(value: Value): number {
  if (typeof value === 'string') return withHead(Buffer.byteLength(value))
  if (typeof value === 'number') {
    const isShort = Number.isInteger(value) && value >= -(2 ** 32) && value < 2 ** 32 && !Object.is(value, -0)
    return isShort ? headBytes(value < 0 ? -1 - value : value) : DOUBLE_BYTES
  }
  if (typeof value === 'bigint')
    return isLong(value) ? 1 + withHead(Math.ceil((value < 0n ? -1n - value : value).toString(16).length / 2)) : 9
  if (typeof value !== 'object' || value === null) return 1
  if (value instanceof Uint8Array) return withHead(value.length)
  if (value instanceof Date) {
    const seconds = value.getTime() / 1000
    return 1 + (seconds >>> 0 === seconds ? 5 : DOUBLE_BYTES)
  }
  if (Array.isArray(value)) return value.reduce<number>((sum, one) => sum + encodedBytes(one), headBytes(value.length))
  const keys = Object.keys(value)
  return keys.reduce((sum, key) => sum + encodedBytes(key) + encodedBytes(value[key]), headBytes(keys.length))
}
