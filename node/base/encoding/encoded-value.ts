/**
 * A plain value in encoded form (SPEC N3). Arguments and results pass through daemons in this form. Only the calling program
 * and the object's process decode them.
 */
import { Buffer } from 'node:buffer'
import type { Value } from '../../../src/versions/author-api.ts'
import { check, decodeChecked, foundByteOrderMark } from './cbor.ts'
import { encodeValueToScratch } from './value-codec.ts'

const ARRAY = 4

export class Encoded {
  readonly bytes: Uint8Array
  readonly #hasByteOrderMark: boolean

  /** `bytes` must be the most recently checked or encoded value, because `foundByteOrderMark` refers to that value. */
  private constructor(bytes: Uint8Array) {
    this.bytes = bytes
    this.#hasByteOrderMark = foundByteOrderMark()
  }

  /** Encodes a value like `encodeValueToScratch`. @throws Refusal `Malformed` if it is not a plain value */
  static of(value: unknown): Encoded {
    // `Buffer.from` uses Node's shared pool for small values. A separate allocation would cost more than the encoding.
    return new Encoded(Buffer.from(encodeValueToScratch(value)))
  }

  /** Validates received bytes without decoding or copying them. @throws Refusal `Malformed` */
  static from(bytes: Uint8Array): Encoded {
    check(bytes)
    return new Encoded(bytes)
  }

  /** The decoded value. It is decoded again on every access, and its byte strings are views into `bytes`. */
  get value(): Value {
    return decodeChecked(this.bytes, this.#hasByteOrderMark) as Value
  }

  /** The number of elements if the value is an array, and undefined otherwise. */
  get items(): number | undefined {
    const { 0: initial = 0, 1: one = 0, 2: two = 0 } = this.bytes
    if (initial >> 5 !== ARRAY) return undefined
    const short = initial & 31
    if (short < 24) return short
    return short === 24 ? one : short === 25 ? one * 256 + two : Number.POSITIVE_INFINITY
  }
}
