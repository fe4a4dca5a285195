/** Copies the values that pass between the store and functions of authors, so that neither side can change what the other one holds. */
import type { Value } from '../../../src/versions/author-api.ts'
import { MAX_DEPTH } from '../../../src/versions/exact-values.ts'

/** A part of a value that the store cannot keep. The message names the part, such as "a Promise". */
class NotPlain extends TypeError {}

/** Copies a value as the store does: of an instance of a class, only the public fields are kept. @throws NotPlain */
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
  // A spread copies the layout of an object at once, which is faster than to add each field.
  const fields: Record<string, Value> = { ...value }
  for (const name in fields) {
    if (name === '__proto__') throw new NotPlain('a field named __proto__')
    const field = fields[name]
    if (typeof field !== 'string' && typeof field !== 'number') fields[name] = copy(field, depth + 1)
  }
  return fields
}

/** Whether a function has returned a promise. The promise is given up, so that its rejection does not end the process. */
export function isAbandonedPromise(value: unknown): boolean {
  const then = (value as PromiseLike<unknown> | null | undefined)?.then
  if (typeof then !== 'function') return false
  then.call(value, undefined, () => undefined)
  return true
}

/** Of a value in a message. */
const MAX_TEXT = 200

/** A value for a message. */
export function textOf(value: unknown): string {
  const text = JSON.stringify(value, (_, one) => (typeof one === 'bigint' ? `${one}n` : one)) ?? String(value)
  return text.length > MAX_TEXT ? `${text.slice(0, MAX_TEXT)}…` : text
}
