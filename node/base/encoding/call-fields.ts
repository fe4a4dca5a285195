/**
 * A fast path for the CBOR header of a call frame. The header is an array of small numbers and short strings. Each call is
 * encoded and decoded four times in transit, and for data this small the general codec is several times slower. The fast path
 * and the general codec produce the same bytes.
 */
const MAX_BYTES = 1024
const MAX_FIELDS = 16
const NUMBER = 0x00
const TEXT = 0x60
const ARRAY = 0x80
const FALSE = 0xf4
const TRUE = 0xf5
const NULL = 0xf6
const UNDEFINED = 0xf7
/** The maximum size of a field, not counting the contents of a string. */
const INITIAL_BYTES = 5

const scratch = Buffer.alloc(MAX_BYTES)
/** The offset just past the last field that was written or read. */
let end = 0

/** Encodes the fields into a scratch buffer that the next call overwrites. Returns undefined if they need the general encoder. */
export function encodeFields(fields: readonly unknown[]): Uint8Array | undefined {
  if (fields.length > MAX_FIELDS) return undefined
  scratch[0] = ARRAY + fields.length
  end = 1
  for (let index = 0; index < fields.length; index++) if (!write(fields[index])) return undefined
  return scratch.subarray(0, end)
}

function write(field: unknown): boolean {
  if (end + INITIAL_BYTES > MAX_BYTES) return false
  if (typeof field === 'number') return writeNumber(NUMBER, field)
  if (typeof field === 'string') return writeText(field)
  if (field === null) scratch[end++] = NULL
  else if (field === undefined) scratch[end++] = UNDEFINED
  else if (typeof field === 'boolean') scratch[end++] = field ? TRUE : FALSE
  else return false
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

/** Writes a string. Only ASCII is supported, because its length in bytes is known in advance. */
function writeText(text: string): boolean {
  const { length } = text
  if (end + INITIAL_BYTES + length > MAX_BYTES) return false
  writeNumber(TEXT, length)
  for (let index = 0; index < length; index++) {
    const code = text.charCodeAt(index)
    if (code >= 0x80) return false
    scratch[end++] = code
  }
  return true
}

/**
 * Decodes the fields at the start of `bytes`, and returns them with their end offset. Returns undefined if they need the
 * general decoder.
 */
export function decodeFields(bytes: Uint8Array): { value: unknown[]; end: number } | undefined {
  const count = bytes[0]! - ARRAY
  if (!(count >= 0 && count <= MAX_FIELDS)) return undefined
  end = 1
  const value: unknown[] = []
  for (let index = 0; index < count; index++) {
    const initial = bytes[end++]!
    if (initial >= FALSE && initial <= UNDEFINED) {
      value.push(initial === NULL ? null : initial === UNDEFINED ? undefined : initial === TRUE)
      continue
    }
    const isText = initial >= TEXT && initial < ARRAY
    const short = initial & 31
    if (!(isText || initial < 0x20) || short > 26) return undefined
    let number = short
    if (short >= 24) {
      number = 0
      for (const last = end + (1 << (short - 24)); end < last; end++) number = number * 256 + bytes[end]!
    }
    const text = isText ? readText(bytes, number) : undefined
    // `number` is NaN if the input is truncated, so the check is written to fail for NaN too.
    if (isText ? text === undefined : !(end <= bytes.byteLength)) return undefined
    value.push(isText ? text : number)
  }
  return { value, end }
}

/**
 * A cache of recently decoded strings, indexed by hash. There are few class and method names, so the cache avoids an allocation
 * on most calls.
 */
const known: string[] = new Array(256).fill('')
const MAX_KNOWN_LENGTH = 32
/** The method behind `Buffer.toString('latin1')`. Node's type definitions do not declare it. */
const { latin1Slice } = Buffer.prototype as unknown as { latin1Slice(start: number, end: number): string }

/** Reads a string, or returns undefined if it is truncated or not ASCII. */
function readText(bytes: Uint8Array, length: number): string | undefined {
  const start = end
  if (!(start + length <= bytes.byteLength)) return undefined
  end = start + length
  const isName = length > 0 && length <= MAX_KNOWN_LENGTH
  const place = isName ? (length * 31 + bytes[start]! * 7 + bytes[end - 1]!) & 255 : 0
  if (isName && equals(known[place]!, bytes, start, length)) return known[place]!
  for (let at = start; at < end; at++) if (bytes[at]! >= 0x80) return undefined
  const text = latin1Slice.call(bytes, start, end)
  if (isName) known[place] = text
  return text
}

function equals(text: string, bytes: Uint8Array, start: number, length: number): boolean {
  if (text.length !== length) return false
  for (let index = 0; index < length; index++) if (text.charCodeAt(index) !== bytes[start + index]) return false
  return true
}
