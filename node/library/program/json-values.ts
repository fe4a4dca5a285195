/**
 * JSON of plain values, for programs in other languages (SPEC Y4). Integers of any size are exact: those that a JavaScript number cannot
 * represent are bigints. What JSON or plain values would silently change is refused.
 */
import { Refusal } from '../../../src/errors.ts'
import type { Value } from '../../../src/versions/author-api.ts'

/** Methods of `JSON` that its types lack. */
const { parse, rawJSON } = JSON as unknown as {
  parse(text: string, reviver?: (key: string, value: unknown, context: { source?: string }) => unknown): unknown
  rawJSON(text: string): unknown
}

/** Longest integer, in digits. Converting one takes time that grows with the square of its length. */
const MAX_DIGITS = 2_400
/** Only text with these needs a look at each value: long integers, exponents, and halves of surrogate pairs. */
const UNUSUAL = /\d{16}|\d[eE]|\\u[dD][89a-fA-F]/

/** @throws TypeError that names the value without a JSON form */
export function toJson(value: Value, what: string): string {
  return JSON.stringify(plain(value, what, false)) ?? 'null'
}

/** The result of a call that has been executed. It is too late to refuse it, so values without a JSON form get their stand-ins. */
export const resultToJson = (value: Value): string => JSON.stringify(plain(value, 'the result', true)) ?? 'null'

/** Bytes are `{ base64 }`, dates are ISO strings, and NaN and the infinities are their names. Other values stay as they are. */
function standIn(value: unknown): unknown {
  if (value instanceof Uint8Array) return { base64: Buffer.from(value).toString('base64') }
  if (value instanceof Date) return value.toJSON() ?? String(value)
  return typeof value === 'number' && !Number.isFinite(value) ? String(value) : value
}

/** JSON for people and for files, with stand-ins and with the sign of zero. @param numeral writes a bigint */
export const readableJson = (value: unknown, numeral: (integer: bigint) => unknown, space?: number): string =>
  JSON.stringify(
    value,
    function (this: Record<string, unknown>, name) {
      // The second argument is of no use: a Buffer or a Date has already replaced itself by its toJSON.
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
      `${what} is ${kind === 'number' ? value : `a ${kind}`}, which JSON cannot represent; send text or numbers`
    )
  }
  return Object.fromEntries(
    Object.entries(value).map(([name, one]) => [name, plain(one, `${what}.${name}`, hasStandIns)])
  )
}

/** What `JSON.stringify` writes with all its digits: it refuses bigints, and rounds long integers. */
export function withAllDigits(value: number | bigint): unknown {
  if (typeof value === 'bigint') return rawJSON(String(value))
  const isRounded = Number.isInteger(value) && !Number.isSafeInteger(value) && Math.abs(value) < 1e21
  return isRounded ? rawJSON(String(BigInt(value))) : value
}

/**
 * Integers beyond ±(2⁵³ − 1) become bigints. Other numbers become the nearest double, as in every language that reads JSON.
 * @throws Refusal Malformed for a number that is too large, and for text that is not valid; SyntaxError
 */
export function fromJson(text: string): Value {
  if (!UNUSUAL.test(text)) return parse(text) as Value
  return parse(text, (key, value, { source = '' }) => {
    checkText(key)
    if (typeof value === 'string') checkText(value)
    if (typeof value !== 'number' || Number.isSafeInteger(value)) return value
    if (/^-?\d+$/.test(source)) return exact(source)
    if (Number.isFinite(value)) return value
    throw new Refusal('Malformed', `the number ${shortened(source)} is too large`, { fix: 'send it as text' })
  }) as Value
}

function exact(source: string): bigint {
  if (source.length <= MAX_DIGITS) return BigInt(source)
  throw new Refusal('Malformed', `the integer ${shortened(source)} has more than ${MAX_DIGITS} digits`, {
    fix: 'send it as text'
  })
}

function checkText(text: string): void {
  if (text.isWellFormed()) return
  throw new Refusal('Malformed', 'a text has one half of a surrogate pair ("\\ud800" to "\\udfff")', {
    fix: 'send whole characters'
  })
}

const shortened = (source: string): string => (source.length > 40 ? `${source.slice(0, 40)}…` : source)

/**
 * The text of a body, by the charset that its content type declares. Default: UTF-8.
 * @throws Refusal Malformed if the bytes are not in that charset
 */
export function textOf(body: Uint8Array, contentType = ''): string {
  const charset = /;[\t ]*charset=[\t ]*"?([^\s";]+)/i.exec(contentType)?.[1] ?? 'utf-8'
  try {
    return new TextDecoder(charset, { fatal: true }).decode(body)
  } catch (cause) {
    const fix = 'send UTF-8, or declare the charset in the content type'
    throw new Refusal('Malformed', `the body is not valid ${charset}`, { fix, cause })
  }
}
