/**
 * A plain value as its bytes (SPEC N3). Arguments and results pass through daemons in this form: only the program that calls and
 * the process of the object decode them.
 */
import type { Value } from '../../src/versions/author-api.ts'
import { check, decodeChecked, foundByteOrderMark } from './cbor.ts'
import { encodeValueToScratch } from './value-codec.ts'

const ARRAY = 4

export class Encoded {
  readonly bytes: Uint8Array
  readonly #hasByteOrderMark: boolean

  /** The bytes must be the last ones that were checked or encoded. */
  private constructor(bytes: Uint8Array) {
    this.bytes = bytes
    this.#hasByteOrderMark = foundByteOrderMark()
  }

  /** Throws Refusal `Malformed` if it is no plain value. */
  static of(value: unknown): Encoded {
    // In memory that small values share: a buffer for each costs more than to encode it.
    return new Encoded(Buffer.from(encodeValueToScratch(value)))
  }

  /** Checks received bytes, without decoding or copying them. Throws Refusal `Malformed`. */
  static from(bytes: Uint8Array): Encoded {
    check(bytes)
    return new Encoded(bytes)
  }

  /** Decoded at each access. Byte strings are views of the bytes. */
  get value(): Value {
    return decodeChecked(this.bytes, this.#hasByteOrderMark) as Value
  }

  /** The length of an array; undefined for other values. */
  get items(): number | undefined {
    const [initial = 0, one = 0, two = 0] = this.bytes
    if (initial >> 5 !== ARRAY) return undefined
    const short = initial & 31
    if (short < 24) return short
    return short === 24 ? one : short === 25 ? one * 256 + two : Number.POSITIVE_INFINITY
  }
}
