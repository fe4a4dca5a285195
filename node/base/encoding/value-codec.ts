/**
 * Encodes user values for calls and for the store (SPEC N3, H16). Unlike peer messages, these values may contain -0. Code
 * packed by earlier releases may also pass values that change when they are encoded. Every release can decode what this module
 * writes.
 */
import { addExtension } from 'cbor-x/encode'
import type { Value } from '../../../src/versions/author-api.ts'
import {
  CHANGED_VALUE,
  describeInexact,
  findInexact,
  fixForInexact,
  needsCare
} from '../../../src/versions/exact-values.ts'
import { check, decodeChecked, encodeToScratch, foundByteOrderMark } from './cbor.ts'

/** A stand-in for -0, which cbor-x would write as the integer 0. It is encoded as an untagged float. */
class NegativeZero {}

addExtension({
  Class: NegativeZero,
  encode(this: { alwaysUseFloat: boolean }, _: NegativeZero, encode: (value: number) => void) {
    this.alwaysUseFloat = true
    encode(-0)
    this.alwaysUseFloat = false
  }
} as unknown as Parameters<typeof addExtension>[0])

/** Replaces each -0 with a `NegativeZero`. The encoder must already have accepted the value, which rules out cycles. */
function withNegativeZeros(value: unknown): unknown {
  if (Object.is(value, -0)) return new NegativeZero()
  if (typeof value !== 'object' || value === null) return value
  if (value instanceof Date || value instanceof ArrayBuffer || ArrayBuffer.isView(value)) return value
  if (Array.isArray(value)) return value.map(withNegativeZeros)
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, withNegativeZeros(field)]))
}

type Log = (message: string, fields: Record<string, Value>) => void

let warn: Log | undefined
/** Each kind of change is logged once, so that a busy object does not fill the log. */
const logged = new Set<string>()
const MAX_LOGGED = 100
/**
 * A full search detects two kinds of alteration that the quick check misses. It runs on each of the first `SEARCHED` values,
 * and then on one value in every `SEARCHED`.
 */
const SEARCHED = 101
let encoded = 0

/** Enables logging of values that change when they are encoded. The setting applies to the whole process. */
export function logChangedValues(log: Log | undefined): void {
  warn = log
  logged.clear()
}

/** Logs how encoding alters the value, unless that kind of change was logged before. Returns whether it logged anything. */
function reportChange(value: unknown, key: string | undefined): boolean {
  const found = warn && findInexact(value)
  if (warn === undefined || found === undefined) return false
  const where = key === undefined ? 'call' : 'store'
  const kind = `${where} ${found.what}`
  if (logged.has(kind) || logged.size >= MAX_LOGGED) return false
  logged.add(kind)
  const fields = { where, found: describeInexact(found), fix: fixForInexact(found) }
  warn(CHANGED_VALUE, key === undefined ? fields : { ...fields, key })
  return true
}

/**
 * Encodes a value into a shared buffer that the next call overwrites.
 * @param key the key under which the value is stored, for log messages
 * @throws Refusal Malformed for functions, Maps, cycles and other values that cannot be encoded
 */
export function encodeValueToScratch(value: unknown, key?: string): Uint8Array {
  const isSpecial = needsCare(value)
  // Encode first, so that a value that is rejected is not also reported as altered.
  const bytes = encodeToScratch(value)
  encoded += 1
  if (!isSpecial && (warn === undefined || (encoded > SEARCHED && encoded % SEARCHED !== 0))) return bytes
  // Logging overwrites the shared buffer, so the value has to be encoded again afterwards.
  const hasLogged = reportChange(value, key)
  return isSpecial || hasLogged ? encodeToScratch(withNegativeZeros(value)) : bytes
}

export const encodeValue = (value: unknown): Uint8Array => Uint8Array.prototype.slice.call(encodeValueToScratch(value))

const LONG_HEAD = 27
const LONG_HEAD_BYTES = 9

/**
 * Encodes a value for the store. Earlier releases stored byte order marks, but dropped them from long strings on reading, and
 * entries written by those releases must still be read that way. An entry whose marks must be preserved is therefore flagged by
 * encoding its first CBOR length in eight bytes, which no earlier release does.
 */
export function encodeStored(key: string, value: Value): Uint8Array {
  const bytes = encodeValueToScratch(value, key)
  if (!foundByteOrderMark()) return bytes
  const short = bytes[0]! & 31
  const length = short < 24 ? Uint8Array.of(short) : bytes.subarray(1, 1 + (1 << (short - 24)))
  const head = new Uint8Array(LONG_HEAD_BYTES)
  head[0] = bytes[0]! - short + LONG_HEAD
  head.set(length, LONG_HEAD_BYTES - length.length)
  return Buffer.concat([head, bytes.subarray(short < 24 ? 1 : 1 + length.length)])
}

/** @throws Refusal Malformed */
export function decodeStored(bytes: Uint8Array): Value {
  check(bytes)
  return decodeChecked(bytes, foundByteOrderMark() && (bytes[0]! & 31) === LONG_HEAD) as Value
}
