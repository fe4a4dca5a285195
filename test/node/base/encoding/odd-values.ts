/** Values at the edges of what the store and calls keep, and a comparison for them. */
import assert from 'node:assert/strict'

export const MARKED = `\ufeff${'a,b;'.repeat(40)}`

/** Each of them comes back exactly. */
export const EXACT: Record<string, unknown> = {
  'minus zero': -0,
  'not a number': Number.NaN,
  'minus infinity': Number.NEGATIVE_INFINITY,
  'large double': 2 ** 60,
  'small bigint': 5n,
  'large bigint': -(2n ** 70n),
  'long string with a mark': MARKED,
  'short string with a mark': '\ufeffa',
  'name with a mark': { [MARKED]: [-0, 1n, new Date(1), Buffer.of(1), null] },
  'string with a NUL': 'a\0b😀',
  'late date': new Date('2139-07-05T16:22:35.792Z'),
  'early date': new Date(-1),
  'last date': new Date(8.64e15),
  'invalid date': new Date(Number.NaN),
  'undefined field': { a: undefined },
  'names of the language': { constructor: 1, toJSON: 2, hasOwnProperty: -0 },
  'object without a prototype': Object.assign(Object.create(null), { a: 1 }),
  bytes: Uint8Array.of(0, 255)
}

class Order {
  price = -0
}

/** The encoding accepts each of them, and changes it. */
export const CHANGED: Record<string, unknown> = {
  'short half of a pair': 'hi 😀'.slice(0, 4),
  'long half of a pair': `${'x'.repeat(99)}😀`.slice(0, 100),
  'name with half of a pair': { '\udc00': 1 },
  instance: new Order(),
  'object with a prototype': Object.create({ inherited: 1 }),
  URL: new URL('http://localhost/'),
  'boxed number': Object(1),
  'subclass of Date': new (class extends Date {})(1),
  'subclass of Uint8Array': new (class extends Uint8Array {})(1),
  ArrayBuffer: Uint8Array.of(1).buffer,
  DataView: new DataView(Uint8Array.of(1, 2).buffer, 1),
  'array with a hole': new Array(2),
  'array with fields': 'a'.match(/a/),
  'symbol as a name': { [Symbol('tag')]: 1 },
  'far date': new Date(4_500_000_000_000_021)
}

/** The encoding refuses each of them. */
export const REFUSED: Record<string, unknown> = {
  function: () => 1,
  symbol: Symbol('s'),
  Map: new Map(),
  Set: new Set(),
  Error: new Error('e'),
  RegExp: /x/,
  Float32Array: new Float32Array(1),
  'subclass of Array': new (class extends Array {})(),
  'field __proto__': JSON.parse('{"__proto__":1}'),
  'too deep': Array.from({ length: 64 }).reduce((inner) => [inner], [])
}

/** Bytes count by their contents, objects by their fields in order, and dates by their time. */
function comparable(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (value instanceof Uint8Array) return { bytes: [...value] }
  if (value instanceof Date) return { date: value.getTime() }
  if (Array.isArray(value)) return value.map(comparable)
  return { fields: Object.entries(value).map(([name, field]) => [name, comparable(field)]) }
}

export const assertSameValue = (actual: unknown, expected: unknown, message?: string): void =>
  message === undefined
    ? assert.deepStrictEqual(comparable(actual), comparable(expected))
    : assert.deepStrictEqual({ [message]: comparable(actual) }, { [message]: comparable(expected) })
