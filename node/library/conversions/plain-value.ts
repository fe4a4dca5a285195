/** Copies the values that pass between the store and functions of authors, so that neither side can change what the other one holds. */
import type { Value } from '../../../src/versions/author-api.ts'

/** The limit of the store. It also ends the copy of a value that contains itself. */
const MAX_DEPTH = 64

/** A part of a value that the store cannot keep. The message names the part, such as "a Promise". */
export class NotPlain extends TypeError {
  /** The fields that lead to the part, outermost first. */
  readonly path: string[] = []
}

/** Copies a value as the store does: of an instance of a class, only the public fields are kept. @throws NotPlain */
export const copied = (value: unknown): Value => copy(value, false, 0)

/** Copies a value that must come out of the store exactly as it is now. @throws NotPlain */
export const copiedExactly = (value: unknown): Value => copy(value, true, 0)

function copy(value: unknown, isExact: boolean, depth: number): Value {
  if (typeof value === 'function' || typeof value === 'symbol') throw new NotPlain(`a ${typeof value}`)
  if (typeof value !== 'object' || value === null) return value as Value
  if (depth > MAX_DEPTH) throw new NotPlain(`a value that contains itself or has more than ${MAX_DEPTH} levels`)
  const prototype = Object.getPrototypeOf(value)
  if (prototype !== Object.prototype) {
    if (Array.isArray(value)) {
      const items = [...value]
      for (let at = 0; at < items.length; at++) items[at] = copyField(items[at], at, isExact, depth)
      return items
    }
    if (value instanceof Uint8Array) return Buffer.isBuffer(value) ? Buffer.from(value) : new Uint8Array(value)
    const tag = Object.prototype.toString.call(value)
    if (tag === '[object Date]') return new Date((value as Date).getTime())
    // Test runners evaluate modules in a realm of their own, which has another Object.prototype.
    const isPlain = prototype === null || Object.getPrototypeOf(prototype) === null
    if (tag !== '[object Object]' || (isExact && !isPlain))
      throw new NotPlain(`an instance of ${prototype?.constructor?.name || 'a class'}`)
  }
  // A spread copies the layout of an object at once, which is faster than to add each field.
  const fields: Record<string, Value> = { ...value }
  for (const name in fields) {
    if (name === '__proto__') throw new NotPlain('a field named __proto__')
    const field = fields[name]
    if (typeof field !== 'string' && typeof field !== 'number') fields[name] = copyField(field, name, isExact, depth)
  }
  return fields
}

function copyField(value: unknown, name: string | number, isExact: boolean, depth: number): Value {
  if (typeof value === 'string' || typeof value === 'number') return value
  try {
    return copy(value, isExact, depth + 1)
  } catch (error) {
    if (error instanceof NotPlain) error.path.unshift(String(name))
    throw error
  }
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
