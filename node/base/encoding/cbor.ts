/**
 * Encodes plain values as CBOR, and safely decodes CBOR from untrusted senders (SPEC N3). `check` validates the bytes before
 * cbor-x decodes them, because senders must not be able to use cbor-x extensions such as records, shared structures, cycles and
 * classes.
 */
import { isUtf8 } from 'node:buffer'
// The package's main entry would load a native addon, which slows every start.
import { Encoder } from 'cbor-x/encode'
import { Refusal } from '../../../src/errors.ts'
import { MAX_DEPTH } from '../../../src/versions/exact-values.ts'
import { MAX_OBJECTS } from '../../../src/versions/state-store.ts'
import { decodeFlat, encodeFlat, flatEnd, NOT_FLAT } from './flat-values.ts'

export { MAX_DEPTH, MAX_OBJECTS }

const MAX_BIGINT_BYTES = 1024
/** Without its native addon, cbor-x drops a leading byte order mark from strings longer than this. */
const MAX_SHORT_STRING_BYTES = 64
const TAG_DATE = 1
const TAG_BIGINT = 2
const TAG_NEGATIVE_BIGINT = 3
/** The tags that cbor-x writes for types that authors commonly pass by mistake. */
const TAGS_OF_CLASSES: Readonly<Record<number, string>> = { 27: 'an Error or a RegExp', 258: 'a Set', 259: 'a Map' }

/** Documented methods of cbor-x that are missing from its type definitions. */
interface Reusing {
  encode(value: unknown, mode: number): Uint8Array
  useBuffer(bytes: Uint8Array): void
  decode(bytes: Uint8Array, end: number): unknown
}

const codec = new Encoder({ useRecords: false, mapsAsObjects: true, tagUint8Array: false, variableMapSize: true })
const reusing = codec as unknown as Reusing
/** In this mode the encoder writes every value to the start of the same buffer, which saves an allocation. */
const RESET_BUFFER_MODE = 1024
/** If a large value has grown the buffer beyond this size, the buffer is released after use. */
const MAX_KEPT_BYTES = 1024 * 1024

/** Encodes a value. @throws Refusal `Malformed` for functions, Maps, class instances, cycles and values that are nested too deeply */
export function encode(value: unknown): Uint8Array {
  return Uint8Array.prototype.slice.call(encodeToScratch(value))
}

/** Like `encode`, but returns a shared buffer that the next call overwrites. */
export function encodeToScratch(value: unknown): Uint8Array {
  let bytes: Uint8Array
  try {
    const flat = encodeFlat(value)
    walk.hasByteOrderMark = false
    if (flat !== undefined) return flat
    bytes = reusing.encode(value, RESET_BUFFER_MODE)
  } catch (error) {
    throw new Refusal('Malformed', `not a plain value: ${(error as Error).message}`, { cause: error })
  }
  if (bytes.buffer.byteLength > MAX_KEPT_BYTES) reusing.useBuffer(Buffer.allocUnsafeSlow(8192))
  check(bytes)
  return bytes
}

/**
 * Validates and decodes a value. Byte strings in the result are views into `bytes`.
 * @param maxItems limits the elements, keys and values of all containers together. An item of one byte can cost over a
 * hundred bytes once it is decoded, so a limit on the size of a message is not enough.
 * @throws Refusal `Malformed`
 */
export function decode(bytes: Uint8Array, maxItems?: number): unknown {
  check(bytes, false, maxItems)
  return decodeChecked(bytes, walk.hasByteOrderMark)
}

/**
 * Like `decode`, for CBOR from other programs. It also rejects invalid UTF-8 and the dates that decoding would silently alter, and
 * counts byte strings as objects, because each of them becomes one.
 */
export function decodeForeign(bytes: Uint8Array): unknown {
  check(bytes, true)
  return decodeChecked(bytes, walk.hasByteOrderMark)
}

/** Returns whether the most recently checked or encoded value contains a string whose byte order mark cbor-x might drop. */
export const foundByteOrderMark = (): boolean => walk.hasByteOrderMark

/** Decodes bytes that `check` has accepted, up to `end`. @param keepsMarks true selects a slower decoder that keeps byte order marks */
export function decodeChecked(bytes: Uint8Array, keepsMarks: boolean, end = bytes.byteLength): unknown {
  const flat = decodeFlat(bytes)
  if (flat !== NOT_FLAT) return flat
  try {
    return keepsMarks ? decodeWithMarks(bytes) : reusing.decode(bytes, end)
  } catch (error) {
    throw new Refusal('Malformed', `not CBOR: ${(error as Error).message}`, { cause: error })
  }
}

/** Preserves byte order marks by decoding strings, arrays and maps here. All other items are left to cbor-x. */
function decodeWithMarks(bytes: Uint8Array): unknown {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  let at = 0
  const item = (): unknown => {
    const start = at
    const major = bytes[at]! >> 5
    const short = bytes[at]! & 31
    if (major < 3 || major > 5) {
      at += walk.run(bytes.subarray(start))
      return codec.decode(bytes.subarray(start, at))
    }
    at += short < 24 ? 1 : 1 + (1 << (short - 24))
    const length = short < 24 ? short : bytes.subarray(start + 1, at).reduce((sum, byte) => sum * 256 + byte, 0)
    if (major === 4) return Array.from({ length }, item)
    if (major === 5) return Object.fromEntries(Array.from({ length }, () => [item(), item()]))
    at += length
    return buffer.toString('utf8', at - length, at)
  }
  return item()
}

/**
 * Validates one CBOR item without recursion or per-item allocation. It accepts integers, floats, strings, arrays, maps with
 * string keys other than `__proto__`, dates, bigints, null, undefined and booleans. Lengths must be definite, and the nesting
 * depth is limited.
 */
export function check(bytes: Uint8Array, isForeign = false, maxItems?: number): void {
  if (walk.run(bytes, isForeign, maxItems) !== bytes.byteLength)
    throw new Refusal('Malformed', 'not a plain value: unexpected trailing bytes')
}

/** Decodes the first of several values, and returns it with the position of its end. Throws Refusal `Malformed`. */
export function decodeFirst(bytes: Uint8Array, maxItems?: number): { value: unknown; end: number } {
  const flat = decodeFlat(bytes)
  if (flat !== NOT_FLAT) return { value: flat, end: flatEnd() }
  const end = walk.run(bytes, false, maxItems)
  return { value: decodeChecked(bytes, walk.hasByteOrderMark, end), end }
}

const NOTHING = new Uint8Array()

/** The validator behind `check`. One shared instance is enough, because a walk is synchronous and starts no other walk. */
class Walk {
  #bytes: Uint8Array = NOTHING
  #position = 0
  /** The number of open containers. The top-level value counts as one. */
  #open = 0
  /** For each open container, the number of remaining items and whether it is a map. In a map, items alternate between keys and values. */
  readonly #left = new Float64Array(MAX_DEPTH + 1)
  readonly #isMap = new Uint8Array(MAX_DEPTH + 1)
  #objects = 0
  #itemsLeft = 0
  #isForeign = false
  /** Whether the last walk found a long string that begins with a byte order mark. */
  hasByteOrderMark = false

  /** Validates one value and returns its end offset. */
  run(bytes: Uint8Array, isForeign = false, maxItems = bytes.byteLength): number {
    this.#isForeign = isForeign
    this.#itemsLeft = maxItems
    this.hasByteOrderMark = false
    this.#bytes = bytes
    this.#position = 0
    this.#objects = 0
    this.#open = 1
    this.#left[0] = 1
    try {
      while (this.#open > 0) {
        const top = this.#open - 1
        const left = this.#left[top]!
        if (left === 0) {
          this.#open = top
          continue
        }
        this.#left[top] = left - 1
        this.#item(this.#isMap[top] === 1 && left % 2 === 0)
      }
      return this.#position
    } finally {
      this.#bytes = NOTHING
    }
  }

  #item(isKey: boolean): void {
    const initial = this.#byte()
    const major = initial >> 5
    const short = initial & 31
    if (isKey && major !== 3) this.#refuse('a key that is not a string')
    const isObject = (major >= 4 && major <= 6) || (major === 2 && this.#isForeign)
    if (isObject && ++this.#objects > MAX_OBJECTS) this.#refuse(`more than ${MAX_OBJECTS} objects`)
    switch (major) {
      case 0:
      case 1:
        this.#length(short)
        return
      case 2:
        this.#skip(this.#length(short))
        return
      case 3: {
        const length = this.#length(short)
        if (isKey && length === 9 && this.#isProto()) this.#refuse('the key __proto__')
        this.#text(length)
        return
      }
      case 4:
        this.#enter(this.#length(short), 0)
        return
      case 5:
        this.#enter(this.#length(short) * 2, 1)
        return
      case 6:
        this.#tag(this.#length(short))
        return
      default:
        this.#simple(short)
    }
  }

  #text(length: number): void {
    const bytes = this.#bytes
    const start = this.#position
    this.#skip(length)
    if (
      length > MAX_SHORT_STRING_BYTES &&
      bytes[start] === 0xef &&
      bytes[start + 1] === 0xbb &&
      bytes[start + 2] === 0xbf
    )
      this.hasByteOrderMark = true
    if (this.#isForeign && !isUtf8(bytes.subarray(start, this.#position))) this.#refuse('a string that is not UTF-8')
  }

  #enter(items: number, isMap: 0 | 1): void {
    // Every item takes at least one byte. A larger count is refused before anything is allocated for it.
    if (items > this.#bytes.byteLength - this.#position) this.#refuse('more items than bytes')
    this.#itemsLeft -= items
    if (this.#itemsLeft < 0) this.#refuse('too many items')
    if (this.#open > MAX_DEPTH) this.#refuse(`nested deeper than ${MAX_DEPTH}`)
    this.#left[this.#open] = items
    this.#isMap[this.#open] = isMap
    this.#open += 1
  }

  #tag(tag: number): void {
    const start = this.#position
    const initial = this.#byte()
    const major = initial >> 5
    const short = initial & 31
    const isNumber = major <= 1 || (major === 7 && short >= 25)
    if (tag === TAG_DATE && isNumber) {
      if (major === 7) this.#simple(short)
      else this.#length(short)
      if (this.#isForeign) this.#checkDate(Number(codec.decode(this.#bytes.subarray(start, this.#position))))
    } else if ((tag === TAG_BIGINT || tag === TAG_NEGATIVE_BIGINT) && major === 2) {
      const length = this.#length(short)
      if (length > MAX_BIGINT_BYTES) this.#refuse('a bigint that is too long')
      this.#skip(length)
    } else {
      this.#refuse(TAGS_OF_CLASSES[tag] ?? `tag ${tag}`)
    }
  }

  /** An encoder may be off by the last bit when it converts whole milliseconds to seconds. NaN stands for an invalid date. */
  #checkDate(seconds: number): void {
    if (Number.isNaN(seconds)) return
    const ms = new Date(Math.round(seconds * 1000)).getTime()
    if (Number.isNaN(ms)) this.#refuse('a date that is too far away')
    const isWhole = Math.abs(ms / 1000 - seconds) <= Math.abs(seconds) * Number.EPSILON
    if (!isWhole) this.#refuse('a date that is more precise than a millisecond')
  }

  #simple(short: number): void {
    if (short >= 20 && short <= 23) return
    if (short < 25 || short > 27) this.#refuse('an unknown simple value')
    this.#skip(1 << (short - 24))
  }

  #byte(): number {
    if (this.#position >= this.#bytes.byteLength) this.#refuse('it ends too early')
    return this.#bytes[this.#position++]!
  }

  /** Reads the argument of an item, which is the value for integers and tags and the length for all other types. */
  #length(short: number): number {
    if (short < 24) return short
    if (short > 27) this.#refuse('an indefinite or reserved length')
    const end = this.#position + (1 << (short - 24))
    let length = 0
    for (let at = this.#position; at < end; at++) length = length * 256 + (this.#bytes[at] ?? 0)
    this.#skip(end - this.#position)
    return length
  }

  #skip(length: number): void {
    if (length > this.#bytes.byteLength - this.#position) this.#refuse('it ends too early')
    this.#position += length
  }

  #isProto(): boolean {
    const end = this.#position + 9
    return (
      end <= this.#bytes.byteLength &&
      Buffer.from(this.#bytes.subarray(this.#position, end)).toString('latin1') === '__proto__'
    )
  }

  #refuse(what: string): never {
    throw new Refusal('Malformed', `not a plain value: ${what} (at byte ${this.#position})`)
  }
}

const walk = new Walk()
