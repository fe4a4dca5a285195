/**
 * Encodes the values of users, for calls and for the store (SPEC N3, H16). Unlike the messages of peers, these values may contain -0, and
 * code of earlier releases may pass values that the encoding changes. Every release can decode what this module writes.
 */
import { addExtension } from 'cbor-x'
import type { Value } from '../../src/versions/author-api.ts'
import {
  CHANGED_VALUE,
  describeInexact,
  findInexact,
  findInexactOrNegativeZero,
  fixForInexact
} from '../../src/versions/exact-values.ts'
import { check, decodeChecked, encodeToScratch, foundByteOrderMark } from './cbor.ts'

/** cbor-x writes -0 as the integer 0. An instance of this class takes its place, and is written as a float without a tag. */
class NegativeZero {}

addExtension({
  Class: NegativeZero,
  encode(this: { alwaysUseFloat: boolean }, _: NegativeZero, encode: (value: number) => void) {
    this.alwaysUseFloat = true
    encode(-0)
    this.alwaysUseFloat = false
  }
} as unknown as Parameters<typeof addExtension>[0])

/** @param value the encoder has accepted it, so it is finite */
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

/** Makes this process log the values that the encoding changes. */
export function logChangedValues(log: Log | undefined): void {
  warn = log
  logged.clear()
}

function reportChange(value: unknown, key: string | undefined): void {
  const found = findInexact(value)
  if (warn === undefined || found === undefined) return
  const where = key === undefined ? 'call' : 'store'
  const kind = `${where} ${found.what}`
  if (logged.has(kind) || logged.size >= MAX_LOGGED) return
  logged.add(kind)
  const fields = { where, found: describeInexact(found), fix: fixForInexact(found) }
  warn(CHANGED_VALUE, key === undefined ? fields : { ...fields, key })
}

/**
 * The next encoded value overwrites the bytes.
 *
 * @param key under which the value is stored, for the log
 * @throws Refusal Malformed for functions, Maps, cycles and other values that have no encoding
 */
export function encodeValueToScratch(value: unknown, key?: string): Uint8Array {
  if (findInexactOrNegativeZero(value) === undefined) return encodeToScratch(value)
  // A value that is refused must not be reported as changed.
  encodeToScratch(value)
  reportChange(value, key)
  return encodeToScratch(withNegativeZeros(value))
}

export const encodeValue = (value: unknown): Uint8Array => Uint8Array.prototype.slice.call(encodeValueToScratch(value))

const LONG_HEAD = 27
const LONG_HEAD_BYTES = 9

/**
 * Earlier releases stored byte order marks, but objects did not get them back from long strings, and those entries must read as before.
 * An entry whose marks count is recognized by its first head, which has a length of eight bytes. No earlier release writes such a head.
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
