/** Copies the values that pass between the store and the author's functions, so that neither side can modify the other's data. */

import type { Value } from '../../../src/versions/author-api.ts'
import { MAX_DEPTH } from '../../../src/versions/exact-values.ts'

/** Thrown for a part of a value that the store cannot keep. The message describes that part, for example "a Promise". */
class NotPlain extends TypeError {}

/** Copies a value the way the store does, keeping only the public fields of class instances. @throws NotPlain */
export const copied = (value: unknown): Value => copy(value, 0)

function copy(value: unknown, depth: number): Value {
  if (typeof value === 'function' || typeof value === 'symbol') throw new NotPlain(`a ${typeof value}`)
  if (typeof value !== 'object' || value === null) return value as Value
  if (depth > MAX_DEPTH) throw new NotPlain(`a value that contains itself or has more than ${MAX_DEPTH} levels`)
  const prototype = Object.getPrototypeOf(value)
  if (prototype !== Object.prototype) {
    if (Array.isArray(value)) {
      const items = [...value]
      for (let at = 0; at < items.length; at++) items[at] = copy(items[at], depth + 1)
      return items
    }
    if (value instanceof Uint8Array) return Buffer.isBuffer(value) ? Buffer.from(value) : new Uint8Array(value)
    const tag = Object.prototype.toString.call(value)
    if (tag === '[object Date]') return new Date((value as Date).getTime())
    if (tag !== '[object Object]') throw new NotPlain(`an instance of ${prototype?.constructor?.name || 'a class'}`)
  }
  // Spreading copies the object's layout in one step, which is faster than adding the fields one by one.
  const fields: Record<string, Value> = { ...value }
  for (const name in fields) {
    if (name === '__proto__') throw new NotPlain('a field named __proto__')
    const field = fields[name]
    if (typeof field !== 'string' && typeof field !== 'number') fields[name] = copy(field, depth + 1)
  }
  return fields
}

/** Whether the value is a promise. If it is, its rejection is silenced, because an unhandled rejection would crash the process. */
export function isAbandonedPromise(value: unknown): boolean {
  const then = (value as PromiseLike<unknown> | null | undefined)?.then
  if (typeof then !== 'function') return false
  then.call(value, undefined, () => undefined)
  return true
}

/** The maximum length of a value in a message, in characters. */
const MAX_TEXT = 200
const SHOWN_BYTES = 8

/** Formats a value for a message, truncating it if necessary. */
export function formatValue(value: unknown): string {
  const text = JSON.stringify(value, replaceUnprintable) ?? String(value)
  return text.length > MAX_TEXT ? `${text.slice(0, MAX_TEXT)}…` : text
}

/** A Buffer has already converted itself when a replacer gets it, so the original is read from its holder. */
function replaceUnprintable(this: Record<string, unknown>, key: string, value: unknown): unknown {
  const original = this[key]
  if (original instanceof Uint8Array) return `${original.length} bytes: ${original.subarray(0, SHOWN_BYTES).join()}`
  return typeof value === 'bigint' ? `${value}n` : value
}
