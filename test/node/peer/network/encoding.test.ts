import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { Encoder } from 'cbor-x/encode'
import * as fc from 'fast-check'
import {
  check,
  decode,
  decodeFirst,
  decodeForeign,
  encode,
  MAX_DEPTH,
  MAX_OBJECTS
} from '../../../../node/base/encoding/cbor.ts'
import { decodeFlat, encodeFlat, flatEnd, NOT_FLAT } from '../../../../node/base/encoding/flat-values.ts'
import { FrameReader, frame, frameAround, frameOf, isUnshared } from '../../../../node/base/encoding/frames.ts'
import { decodeMessage } from '../../../../node/peer/network/peer-session.ts'

const malformed = { name: 'Malformed' }

const key = fc.string().filter((name) => name !== '__proto__')
const { value } = fc.letrec((tie) => ({
  value: fc.oneof(
    { depthSize: 'small' },
    fc.constant(null),
    fc.constant(undefined),
    fc.boolean(),
    fc.integer(),
    fc.double().filter((number) => !Object.is(number, -0)),
    fc.bigInt({ min: -(2n ** 200n), max: 2n ** 200n }),
    fc.string({ unit: 'grapheme' }),
    fc.uint8Array(),
    fc.date({ noInvalidDate: true, min: new Date('1900-01-01'), max: new Date('2200-01-01') }),
    fc.array(tie('value'), { maxLength: 6 }),
    fc.dictionary(key, tie('value'), { maxKeys: 6, noNullPrototype: true })
  )
}))

/** Normalises a value for comparison, because byte strings may be decoded as Buffers. */
function plain(one: unknown): unknown {
  if (one instanceof Uint8Array) return { bytes: [...one] }
  if (one instanceof Date) return { date: one.getTime() }
  if (Array.isArray(one)) return one.map(plain)
  if (one !== null && typeof one === 'object') {
    return Object.fromEntries(Object.entries(one).map(([name, inner]) => [name, plain(inner)]))
  }
  return one
}

describe('network: encodings', () => {
  it('N3: every plain value is decoded as it was encoded', async () => {
    await fc.assert(
      fc.property(value, (one) => {
        assert.deepEqual(plain(decode(encode(one))), plain(one))
      }),
      { numRuns: 500 }
    )
  })

  it('N3: any bytes either decode or are refused as Malformed, and nothing else happens', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
        try {
          decode(bytes)
        } catch (error) {
          assert.equal((error as Error).name, 'Malformed')
        }
      }),
      { numRuns: 3000 }
    )
  })

  it('N3: a mutated value never reaches a prototype', () => {
    const hostile = new Encoder({ useRecords: false, variableMapSize: true })
    const bytes = hostile.encode(new Map([['__proto__', { polluted: true }]]))
    assert.throws(() => decode(bytes), malformed)
    assert.equal(({} as { polluted?: boolean }).polluted, undefined)
  })

  it('N3: extensions of the encoder, cycles, classes and indefinite lengths are refused', () => {
    const everything = new Encoder({ structuredClone: true })
    const cycle: { self?: unknown } = {}
    cycle.self = cycle
    for (const one of [cycle, new Map([[1, 2]]), new Set([1]), /x/, new Error('x'), new Float64Array(2)]) {
      assert.throws(() => check(everything.encode(one)), malformed)
    }
    assert.throws(() => check(Uint8Array.from([0x9f, 0x01, 0xff])), malformed, 'indefinite array')
    assert.throws(() => check(Uint8Array.from([0xbf, 0xff])), malformed, 'indefinite map')
    assert.throws(() => check(Uint8Array.from([0x9b, 0, 0, 0, 1, 0, 0, 0, 0])), malformed, 'a count beyond the bytes')
    assert.throws(() => check(Uint8Array.from([0x00, 0x00])), malformed, 'bytes after the end')
  })

  it('N3: values that are not plain are rejected before they are sent', () => {
    for (const one of [new Map([[1, 2]]), new Set([1]), Symbol('x'), /x/])
      assert.throws(() => encode({ one }), malformed)
    let deep: unknown = 1
    for (let depth = 0; depth <= MAX_DEPTH; depth++) deep = [deep]
    assert.throws(() => encode(deep), malformed)
    assert.throws(() => decode(new Uint8Array(100_000).fill(0x81)), malformed)
    const cycle: { self?: unknown } = {}
    cycle.self = cycle
    assert.throws(() => encode(cycle), malformed)
  })

  it('bytes in place of a list of addresses are refused as Malformed', () => {
    const contact = {
      peer: '12D3KooWBRFW3HkJCLKSWb4yG6iWRBpgNjbM4FFvNsL5T5JKTqrd',
      addresses: new Uint8Array(9),
      ageMs: 1
    }
    assert.throws(() => decodeMessage(encode({ kind: 'shuffle', contacts: [contact], answer: true })), {
      name: 'Malformed'
    })
  })

  it('N21: the fast codec for flat values agrees with the general codec, or defers to it', async () => {
    const general = new Encoder({ useRecords: false, tagUint8Array: false, variableMapSize: true })
    const odd = fc.string({
      unit: fc.constantFrom('a', 'é', '…', '\ufeff', '\ufffd', '\ud83d', '\ude00'),
      size: 'small'
    })
    const text = fc.oneof(fc.string({ maxLength: 600, size: 'max' }), fc.string(), fc.string({ unit: 'grapheme' }), odd)
    const number = fc.oneof(fc.nat(30), fc.nat(300), fc.nat(70_000), fc.nat(2 ** 32 + 1), fc.double(), fc.integer())
    const bytes = fc.oneof(fc.uint8Array(), fc.uint8Array({ maxLength: 1100, size: 'max' }))
    const field = fc.oneof(text, number, bytes, fc.boolean(), fc.constantFrom<unknown>(null, undefined, -0, []))
    let flat = 0
    await fc.assert(
      fc.property(fc.oneof(field, fc.array(field, { maxLength: 18 })), fc.uint8Array(), (one, rest) => {
        const encoded = Buffer.from(general.encode(one))
        const own = encodeFlat(one)
        if (own !== undefined) assert.deepEqual([...own], [...encoded])
        const followed = Buffer.concat([encoded, rest])
        const read = decodeFlat(followed)
        if (read !== NOT_FLAT) assert.deepEqual([read, flatEnd()], [general.decode(encoded), encoded.length])
        if (own !== undefined && read !== NOT_FLAT) flat += 1
        assert.equal(decodeFirst(followed).end, encoded.length)
        for (let cut = 0; cut < encoded.length; cut += 7) assert.equal(decodeFlat(encoded.subarray(0, cut)), NOT_FLAT)
      }),
      { numRuns: 1_000 }
    )
    assert.ok(flat > 300, 'most small values are written and read without the general codec')
    await fc.assert(
      fc.property(fc.integer({ min: 0x40, max: 0x84 }), fc.uint8Array({ maxLength: 12 }), (first, rest) => {
        const received = Buffer.from([first, ...rest])
        const read = decodeFlat(received)
        if (read === NOT_FLAT) return
        const whole = received.subarray(0, flatEnd())
        check(whole)
        assert.deepEqual(read, general.decode(whole))
      }),
      { numRuns: 5_000 }
    )
  })

  it('N21: the name of a caller that has only an id is a flat value, and similar strings stay apart', () => {
    const names = ['…v5T5JKTq', '…v5T6JKTq', '…v5T5JKTq', 'a1b', 'a2b', 'a1b']
    assert.deepEqual(decodeFlat(encodeFlat(names)!), names)
  })

  it('frames are read as they were written, however the stream is cut', async () => {
    const payloads = fc.array(fc.uint8Array({ maxLength: 300 }), { maxLength: 20 })
    await fc.assert(
      fc.property(
        payloads,
        fc.array(fc.integer({ min: 1, max: 64 }), { minLength: 1, maxLength: 50 }),
        (frames, cuts) => {
          const stream = Buffer.concat(frames.map((payload) => frame(payload, 300)))
          const reader = new FrameReader(300)
          const seen: number[][] = []
          for (let at = 0, turn = 0; at < stream.byteLength; turn++) {
            const size = cuts[turn % cuts.length]!
            for (const payload of reader.read(stream.subarray(at, at + size))) seen.push([...payload])
            at += size
          }
          assert.deepEqual(
            seen,
            frames.map((payload) => [...payload])
          )
          assert.equal(reader.held, 0)
        }
      )
    )
  })

  it('N3: a value with too many small objects is rejected before they are allocated', () => {
    const many = (count: number) => encode(new Uint8Array(count)).subarray(0, 5)
    const array = (count: number, item: number) => {
      const bytes = new Uint8Array(5 + count).fill(item)
      bytes.set(many(count))
      bytes[0] = 0x9a
      return bytes
    }
    assert.equal((decode(array(MAX_OBJECTS + 1, 0x01)) as unknown[]).length, MAX_OBJECTS + 1)
    assert.equal((decode(array(MAX_OBJECTS - 1, 0x80)) as unknown[]).length, MAX_OBJECTS - 1)
    for (const item of [0x80, 0xa0]) assert.throws(() => decode(array(MAX_OBJECTS, item)), { name: 'Malformed' })
    assert.throws(() => decodeForeign(array(MAX_OBJECTS, 0x40)), { name: 'Malformed' })
  })

  it('a large frame that arrives byte by byte is reassembled correctly', () => {
    const reader = new FrameReader(200_000)
    const payload = Uint8Array.from({ length: 200_000 }, (_, index) => index % 251)
    const found = [...frame(payload, 200_000)].flatMap((byte) => [...reader.read(Uint8Array.of(byte))])
    assert.equal(found.length, 1)
    assert.ok(Buffer.from(payload).equals(found[0]!))
    assert.equal(reader.held, 0)
  })

  it('framing a large byte string gives the usual frame without copying the bytes', () => {
    const message = { kind: 'piece', bundle: 'ab'.repeat(32), index: 7, bytes: randomBytes(300_000) }
    const [head, bytes] = frameAround(message, 400_000)
    assert.equal(bytes, message.bytes)
    const reader = new FrameReader(400_000)
    const half = bytes.subarray(0, 100_000)
    assert.deepEqual([...reader.read(head), ...reader.read(half)], [])
    const next = frameOf('next', 100)
    const frames = [...reader.read(Buffer.concat([bytes.subarray(100_000), next]))]
    assert.deepEqual(
      frames.map((one) => decode(one)),
      [{ ...message, bytes: Buffer.from(message.bytes) }, 'next']
    )
    assert.deepEqual(frames.map(isUnshared), [true, false])
    assert.throws(() => frameAround(message, 300_000), { name: 'Oversize' })
  })

  it('an oversize frame is refused at its prefix, and before it is sent', () => {
    const reader = new FrameReader(1000)
    assert.throws(() => [...reader.read(Uint8Array.from([0xff, 0xff, 0xff, 0xff]))], { name: 'Oversize' })
    assert.throws(() => frameOf(new Uint8Array(2000), 1000), { name: 'Oversize' })
    const slow = new FrameReader(1000)
    assert.throws(() => [0, 0, 0x10, 0].forEach((byte) => void [...slow.read(Uint8Array.from([byte]))]), {
      name: 'Oversize'
    })
  })
})
