/**
 * Copies of plain values, as they come out of the way between two processes (SPEC N3, Q28): what has no such way is refused, halves of
 * surrogate pairs are replaced, and -0 is 0. Much faster than encoding them, since a check copies every argument and answer.
 */
import { CallError, Refusal } from '../errors.ts'
import type { Value } from '../versions/author-api.ts'
import { checkedKey, MAX_VALUE_BYTES } from '../versions/state-store.ts'

/** Nesting of a value that is sent. */
const MAX_DEPTH = 64
const MAX_BIGINT_BITS = 8192n

/** @throws Refusal Malformed if it is no plain value */
export function passed<Kind>(value: Kind): Kind {
  return copyOf(value, 0) as Kind
}

function copyOf(value: unknown, depth: number): unknown {
  switch (typeof value) {
    case 'number':
      return value === 0 ? 0 : value
    case 'string':
      return value.isWellFormed() ? value : value.toWellFormed()
    case 'boolean':
    case 'undefined':
      return value
    case 'bigint':
      if ((value < 0n ? -value : value) >> MAX_BIGINT_BITS !== 0n) refuse('a bigint that is too long')
      return value
    case 'object':
      return value === null ? null : objectOf(value, depth)
    default:
      return refuse(`Unknown type: ${typeof value}`)
  }
}

function objectOf(value: object, depth: number): unknown {
  if (value instanceof Date) return new Date(value.getTime())
  if (value instanceof Uint8Array && !(value instanceof Uint8ClampedArray)) return Buffer.from(value)
  if (depth === MAX_DEPTH) refuse(`nested deeper than ${MAX_DEPTH}`)
  if (Array.isArray(value)) {
    // Not by `map`, which leaves holes.
    const list: unknown[] = []
    for (const one of value) list.push(copyOf(one, depth + 1))
    return list
  }
  if (isOfClass(value)) refuse(`a ${value.constructor.name}`)
  const copy: Record<string, unknown> = {}
  for (const key of Object.keys(value)) {
    if (key === '__proto__') refuse('the key __proto__')
    copy[key] = copyOf((value as Record<string, unknown>)[key], depth + 1)
  }
  return copy
}

/** Objects that hold more than their fields. */
const isOfClass = (value: object): boolean =>
  ArrayBuffer.isView(value) || value instanceof Error || value instanceof RegExp || Symbol.iterator in value

function refuse(what: string): never {
  throw new Refusal('Malformed', `not a plain value: ${what}`)
}

/** The same value for a store, which refuses what is too long for it. */
export function storable(key: string, value: Value): Value {
  checkedKey(key)
  const copy = passed(value)
  const bytes = leastBytes(copy)
  if (bytes <= MAX_VALUE_BYTES) return copy
  throw new CallError(
    'PayloadTooLarge',
    `the value of ${key} has ${bytes} bytes; at most ${MAX_VALUE_BYTES} are kept under one key`
  )
}

/** Never more than its encoding has, so that nothing is refused that fits. */
function leastBytes(value: Value): number {
  if (typeof value === 'string' || value instanceof Uint8Array) return value.length + 1
  if (typeof value !== 'object' || value === null || value instanceof Date) return 1
  let bytes = 1
  for (const key in value)
    bytes += leastBytes((value as Record<string, Value>)[key]) + (Array.isArray(value) ? 0 : key.length + 1)
  return bytes
}
