/**
 * A fast path for the CBOR of small, flat values. Such a value is a field or a short array of fields, and a field is a natural number,
 * a string, bytes, a boolean, null or undefined. The header of every call has that form, and so do many arguments and results. For
 * data this small, the general codec is several times slower. The fast path and the general codec produce the same bytes.
 */
import { Buffer } from 'node:buffer'

const MAX_BYTES = 1024
const MAX_FIELDS = 16
const NUMBER = 0x00
const BYTES = 0x40
const TEXT = 0x60
const ARRAY = 0x80
const FALSE = 0xf4
const TRUE = 0xf5
const NULL = 0xf6
const UNDEFINED = 0xf7
/** The maximum size of a field, not counting the contents of a string. */
const INITIAL_BYTES = 5
/** For a longer string, Node's native encoder is faster than a loop. */
const MAX_LOOPED_LENGTH = 12
/** UTF-8 needs at most this many bytes for each unit of a string's length. */
const MAX_UNIT_BYTES = 3

/** Stands for a value that needs the general decoder. */
export const NOT_FLAT: unique symbol = Symbol('not flat')

/** The methods behind `Buffer.write` and `Buffer.toString`. Node's type definitions do not declare them. */
const { utf8Write, utf8Slice } = Buffer.prototype as unknown as {
  utf8Write(text: string, start: number, maxBytes: number): number
  utf8Slice(start: number, end: number): string
}
/** V8 has many representations of strings. Once a loop has seen several of them, it looks the method up for each character. */
const { charCodeAt } = String.prototype

const scratch = Buffer.alloc(MAX_BYTES)
/** The prefixes of `scratch` by length. Creating a view takes about as long as encoding a small value. */
const views: (Uint8Array | undefined)[] = new Array(MAX_BYTES + 1)
/** The offset just past the last field that was written or read. */
let end = 0

/** Encodes a value into a scratch buffer that the next call overwrites. Returns undefined if it needs the general encoder. */
export function encodeFlat(value: unknown): Uint8Array | undefined {
  end = 0
  const isWritten = Array.isArray(value) ? writeArray(value) : write(value)
  if (!isWritten) return undefined
  views[end] ??= scratch.subarray(0, end)
  return views[end]
}

function writeArray(fields: readonly unknown[]): boolean {
  const isSubclass: boolean = fields.constructor !== Array
  if (isSubclass || fields.length > MAX_FIELDS) return false
  scratch[end++] = ARRAY + fields.length
  for (let index = 0; index < fields.length; index++) if (!write(fields[index])) return false
  return true
}

const hasRoomFor = (length: number): boolean => end + INITIAL_BYTES + length <= MAX_BYTES

function write(field: unknown): boolean {
  if (!hasRoomFor(0)) return false
  if (typeof field === 'number') return writeNumber(NUMBER, field)
  if (typeof field === 'string') return writeText(field)
  if (field === null) scratch[end++] = NULL
  else if (field === undefined) scratch[end++] = UNDEFINED
  else if (typeof field === 'boolean') scratch[end++] = field ? TRUE : FALSE
  else return field instanceof Uint8Array && writeBytes(field)
  return true
}

function writeNumber(kind: number, value: number): boolean {
  if (value >>> 0 !== value || Object.is(value, -0)) return false
  if (value < 24) scratch[end++] = kind + value
  else if (value < 0x100) {
    scratch[end++] = kind + 24
    scratch[end++] = value
  } else {
    const isShort = value < 0x10000
    scratch[end++] = kind + (isShort ? 25 : 26)
    if (!isShort) {
      scratch[end++] = value >>> 24
      scratch[end++] = value >>> 16
    }
    scratch[end++] = value >>> 8
    scratch[end++] = value
  }
  return true
}

function writeBytes(bytes: Uint8Array): boolean {
  if (!hasRoomFor(bytes.length)) return false
  writeNumber(BYTES, bytes.length)
  scratch.set(bytes, end)
  end += bytes.length
  return true
}

function writeText(text: string): boolean {
  const { length } = text
  if (!hasRoomFor(MAX_UNIT_BYTES * length)) return false
  // Most strings are ASCII, so the length in bytes is assumed first, and corrected if necessary.
  const start = end
  writeNumber(TEXT, length)
  const first = end
  const isCopied = length <= MAX_LOOPED_LENGTH && copyAscii(text, length)
  const bytes = isCopied ? length : utf8Write.call(scratch, text, first, MAX_BYTES - first)
  if (bytes !== length) {
    if (!text.isWellFormed() || hasByteOrderMark(text)) return false
    end = start
    writeNumber(TEXT, bytes)
    if (end !== first) utf8Write.call(scratch, text, end, bytes)
  }
  end += bytes
  return true
}

/** Copies a string to the current offset, and returns whether it is ASCII. */
function copyAscii(text: string, length: number): boolean {
  for (let index = 0; index < length; index++) {
    const code = charCodeAt.call(text, index)
    if (code >= 0x80) return false
    scratch[end + index] = code
  }
  return true
}

/** Codecs differ in what they do with a byte order mark and with invalid text, so both are left to the general codec. */
const hasByteOrderMark = (text: string): boolean => charCodeAt.call(text, 0) === 0xfeff

/** Returns the offset just past the value that `decodeFlat` has returned last. */
export const flatEnd = (): number => end

/** Decodes the value at the start of `bytes`, or returns `NOT_FLAT`. Byte strings in the result are views into `bytes`. */
export function decodeFlat(bytes: Uint8Array): unknown {
  const count = bytes[0]! - ARRAY
  const isArray = count >= 0 && count <= MAX_FIELDS
  end = isArray ? 1 : 0
  if (!isArray) return read(bytes)
  const fields: unknown[] = new Array(count)
  for (let index = 0; index < count; index++) {
    const field = read(bytes)
    if (field === NOT_FLAT) return NOT_FLAT
    fields[index] = field
  }
  return fields
}

function read(bytes: Uint8Array): unknown {
  if (end >= bytes.length) return NOT_FLAT
  const initial = bytes[end++]!
  if (initial === NULL) return null
  if (initial === UNDEFINED) return undefined
  if (initial === TRUE || initial === FALSE) return initial === TRUE
  const short = initial & 31
  const kind = initial - short
  if (short > 26) return NOT_FLAT
  let number = short
  if (short >= 24) {
    const last = end + (1 << (short - 24))
    if (last > bytes.length) return NOT_FLAT
    for (number = 0; end < last; end++) number = number * 256 + bytes[end]!
  }
  if (kind === NUMBER) return number
  if (kind !== TEXT && kind !== BYTES) return NOT_FLAT
  const start = end
  if (number > MAX_BYTES || start + number > bytes.length) return NOT_FLAT
  end = start + number
  return kind === TEXT ? readText(bytes, start, number) : bytes.subarray(start, end)
}

const KNOWN_PLACES = 256
const MAX_KNOWN_BYTES = 64
/**
 * A cache of recently decoded strings, indexed by hash. There are few names of classes, methods and peers, so the cache avoids an
 * allocation for most of them.
 */
const knownTexts: string[] = new Array(KNOWN_PLACES).fill('')
const knownLengths = new Uint8Array(KNOWN_PLACES)
const knownBytes = new Uint8Array(KNOWN_PLACES * MAX_KNOWN_BYTES)

function readText(bytes: Uint8Array, start: number, length: number): string | typeof NOT_FLAT {
  if (length === 0) return ''
  const place = (length * 31 + bytes[start]! * 7 + bytes[start + length - 1]!) % KNOWN_PLACES
  if (isKnown(place, bytes, start, length)) return knownTexts[place]!
  const text = utf8Slice.call(bytes, start, start + length)
  if (hasByteOrderMark(text) || text.includes('\ufffd')) return NOT_FLAT
  if (length > MAX_KNOWN_BYTES) return text
  knownTexts[place] = text
  knownLengths[place] = length
  for (let index = 0; index < length; index++) knownBytes[place * MAX_KNOWN_BYTES + index] = bytes[start + index]!
  return text
}

/** Compares from the end, where the ids of calls differ. */
function isKnown(place: number, bytes: Uint8Array, start: number, length: number): boolean {
  if (knownLengths[place] !== length) return false
  const known = place * MAX_KNOWN_BYTES
  for (let index = length - 1; index >= 0; index--) if (knownBytes[known + index] !== bytes[start + index]) return false
  return true
}
