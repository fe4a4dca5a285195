/**
 * Converts plain values to and from JSON, for programs written in other languages. Integers are preserved exactly,
 * and become bigints if a JavaScript number cannot represent them. Values that the conversion would silently alter are
 * rejected.
 */
import { Refusal } from '../../../src/errors.ts'
import type { Value } from '../../../src/versions/author-api.ts'

/** This feature of `JSON` is missing from TypeScript's type declarations. */
const { rawJSON } = JSON as unknown as { rawJSON(text: string): unknown }

/** The maximum number of digits in an integer. Parsing time grows quadratically with the length. */
const MAX_DIGITS = 2_400
/** Matches long integers, exponents and escaped surrogates. JSON without any of them can be parsed without inspecting each value. */
const UNUSUAL = /\d{16}|\d[eE]|\\u[dD][89a-fA-F]/

/** @throws TypeError if part of the value cannot be represented in JSON. The message says which part. */
export function toJson(value: Value, what: string): string {
  return JSON.stringify(plain(value, what, false)) ?? 'null'
}

/**
 * Serializes the result of a call. The call has already run and cannot be rejected, so values that JSON cannot represent are
 * replaced (see `standIn`).
 */
export const resultToJson = (value: Value): string => JSON.stringify(plain(value, 'the result', true)) ?? 'null'

/**
 * Replaces a value that JSON cannot represent. Bytes become `{ base64 }`, dates become ISO strings, and NaN and the infinities
 * become their names as strings.
 */
function standIn(value: unknown): unknown {
  if (value instanceof Uint8Array) return { base64: Buffer.from(value).toString('base64') }
  if (value instanceof Date) return value.toJSON() ?? String(value)
  return typeof value === 'number' && !Number.isFinite(value) ? String(value) : value
}

/** Serializes a value for display or for a file. It applies `standIn` and preserves negative zero. @param numeral formats a bigint */
export const readableJson = (value: unknown, numeral: (integer: bigint) => unknown, space?: number): string =>
  JSON.stringify(
    value,
    function (this: Record<string, unknown>, name) {
      // Read the value from its holder, because the replacer's second argument has already been through the `toJSON` of a
      // Buffer or Date.
      const one = standIn(this[name])
      if (typeof one === 'bigint') return numeral(one)
      if (typeof one !== 'number') return one
      return Object.is(one, -0) ? rawJSON('-0.0') : withAllDigits(one)
    },
    space
  )

function plain(given: Value, what: string, hasStandIns: boolean): unknown {
  const value = hasStandIns ? (standIn(given) as Value) : given
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return value
  if (value === undefined) return null
  if (typeof value === 'bigint' || (typeof value === 'number' && Number.isFinite(value))) return withAllDigits(value)
  if (Array.isArray(value)) return value.map((one, at) => plain(one, `${what}[${at}]`, hasStandIns))
  const isPlain = typeof value === 'object' && [Object.prototype, null].includes(Object.getPrototypeOf(value))
  if (!isPlain) {
    const kind = typeof value === 'object' ? value.constructor.name : typeof value
    throw new TypeError(
      `${what} is ${kind === 'number' ? value : `a ${kind}`}, which JSON cannot represent; send a string or a number instead`
    )
  }
  // For an object with many keys, `Object.entries` takes three times as long.
  const fields = value as Record<string, Value>
  return Object.fromEntries(
    Object.keys(fields).map((name) => [name, plain(fields[name], `${what}.${name}`, hasStandIns)])
  )
}

/**
 * Wraps a number so that `JSON.stringify` writes all of its digits. On its own, `JSON.stringify` rejects bigints and rounds
 * large integers.
 */
export function withAllDigits(value: number | bigint): unknown {
  if (typeof value === 'bigint') return rawJSON(String(value))
  const isRounded = Number.isInteger(value) && !Number.isSafeInteger(value) && Math.abs(value) < 1e21
  return isRounded ? rawJSON(String(BigInt(value))) : value
}

/**
 * Parses JSON. Integers beyond ±(2⁵³ − 1) become bigints, and other numbers are rounded to the nearest double as usual.
 * @throws Refusal Malformed if a number is too large or a string is not valid Unicode
 * @throws SyntaxError if the input is not JSON
 */
export function fromJson(text: string): Value {
  const value: Value = JSON.parse(text)
  if (!UNUSUAL.test(text)) return value
  // A reviver would be simpler, but it needs about a hundred bytes of memory for each value.
  const parts: string[] = []
  const integers: bigint[] = []
  let copied = 0
  const tokens = /"|-?\d[\d.eE+-]*/g
  for (let found = tokens.exec(text); found !== null; found = tokens.exec(text)) {
    const { 0: source, index } = found
    if (source === '"') {
      tokens.lastIndex = endOfString(text, index) + 1
      const literal = text.slice(index, tokens.lastIndex)
      checkText(literal.includes('\\u') ? JSON.parse(literal) : literal)
    } else if (!Number.isSafeInteger(Number(source)) && /^-?\d+$/.test(source)) {
      parts.push(text.slice(copied, index), `"${INTEGER_MARK}${integers.push(exact(source)) - 1}"`)
      copied = tokens.lastIndex
    } else if (!Number.isFinite(Number(source)))
      throw new Refusal('Malformed', `the number ${shortened(source)} is too large`, { fix: 'send it as a string' })
  }
  return integers.length === 0 ? value : withIntegers(JSON.parse(parts.join('') + text.slice(copied)), integers)
}

/** Begins a string that stands for a large integer. It is half of a surrogate pair, so no accepted string begins with it. */
const INTEGER_MARK = '\udc00'

/** Replaces the marked strings in place. */
function withIntegers(value: Value, integers: readonly bigint[]): Value {
  if (typeof value === 'string') return value[0] === INTEGER_MARK ? integers[Number(value.slice(1))] : value
  if (typeof value !== 'object' || value === null) return value
  const members = value as Record<string | number, Value>
  for (const key of Array.isArray(value) ? value.keys() : Object.keys(value))
    members[key] = withIntegers(members[key], integers)
  return value
}

/** Returns the position of the closing quote, or the end of the text if there is none. */
export function endOfString(text: string, start: number): number {
  for (let end = text.indexOf('"', start + 1); end >= 0; end = text.indexOf('"', end + 1)) {
    let backslashes = 0
    while (text[end - backslashes - 1] === '\\') backslashes += 1
    if (backslashes % 2 === 0) return end
  }
  return text.length
}

function exact(source: string): bigint {
  if (source.length <= MAX_DIGITS) return BigInt(source)
  throw new Refusal('Malformed', `the integer ${shortened(source)} has more than ${MAX_DIGITS} digits`, {
    fix: 'send it as a string'
  })
}

function checkText(text: string): void {
  if (text.isWellFormed()) return
  throw new Refusal('Malformed', 'a string contains half of a surrogate pair ("\\ud800" to "\\udfff")', {
    fix: 'send whole characters'
  })
}

const shortened = (source: string): string => (source.length > 40 ? `${source.slice(0, 40)}…` : source)

/**
 * Decodes a body using the charset in its content type, or UTF-8 by default.
 * @throws Refusal Malformed if the bytes are not valid in that charset
 */
export function decodeBody(body: Uint8Array, contentType = ''): string {
  const charset = /;[\t ]*charset=[\t ]*"?([^\s";]+)/i.exec(contentType)?.[1] ?? 'utf-8'
  try {
    return new TextDecoder(charset, { fatal: true }).decode(body)
  } catch (cause) {
    const fix = 'send UTF-8, or declare the charset in the content type'
    throw new Refusal('Malformed', `the body is not valid ${charset}`, { fix, cause })
  }
}
