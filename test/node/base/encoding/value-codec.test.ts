/** SPEC H3, H16, N3: the store returns a value as it was written, and the store in memory agrees with it. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { runInNewContext } from 'node:vm'
import * as fc from 'fast-check'
import { encodeArguments } from '../../../../node/base/encoding/call.ts'
import { decodeForeign } from '../../../../node/base/encoding/cbor.ts'
import { encodeValue } from '../../../../node/base/encoding/value-codec.ts'
import { ObjectState } from '../../../../node/base/sqlite/object-state.ts'
import { MemoryStore } from '../../../../src/spec/stages/memory-store.ts'
import { encodedBytes, passed } from '../../../../src/spec/stages/plain-values.ts'
import type { KeyValueStore, Value } from '../../../../src/versions/author-api.ts'
import { findInexact } from '../../../../src/versions/exact-values.ts'
import { packedBy } from '../../../harness/frozen-release.ts'
import { assertSameValue, CHANGED, EXACT, MARKED, REFUSED } from './odd-values.ts'

const leaf = fc.oneof(
  fc.constantFrom(...Object.values({ ...EXACT, ...CHANGED, ...REFUSED })),
  fc.constantFrom(...Object.values(EXACT)),
  fc.string({ unit: 'binary', maxLength: 80, size: 'max' }),
  fc.double(),
  fc.maxSafeInteger(),
  fc.integer(),
  fc.bigInt(),
  fc.date()
)
const { value: anyValue } = fc.letrec((tie) => ({
  value: fc.oneof({ depthSize: 'small' }, leaf, tie('list'), tie('record')),
  list: fc.array(tie('value'), { maxLength: 3 }),
  record: fc.dictionary(fc.string(), tie('value'), { maxKeys: 3 })
}))

function readBack(store: KeyValueStore, value: unknown): { value: Value } | { refused: string } {
  try {
    store.put('key', value as Value)
  } catch (error) {
    return { refused: (error as Error).name }
  }
  return { value: store.get('key') }
}

describe('values in the store', () => {
  let directory: string
  let state: ObjectState
  const memory = new MemoryStore()
  const stores = (space: string) => [state.space(space), memory.space(space)] as const
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-values-'))
    state = new ObjectState(join(directory, 'state'))
    state.begin()
    memory.begin()
  })
  after(() => {
    state.drop()
    rmSync(directory, { recursive: true })
  })

  it('H16: exactly the values that would be changed or refused are found', () => {
    for (const [name, value] of Object.entries(EXACT)) assert.equal(findInexact(value), undefined, name)
    for (const [name, value] of Object.entries({ ...CHANGED, ...REFUSED })) assert.ok(findInexact(value), name)
    for (const [name, value] of Object.entries(CHANGED)) assert.ok('value' in readBack(state.space('a'), value), name)
    assert.deepEqual(findInexact({ rows: [1, { at: new Map() }] })?.path, ['rows', '1', 'at'])
    assert.equal(findInexact(runInNewContext('({ list: [new Date(1), new Uint8Array(1)] })')), undefined)
  })

  it('H16: the dates of fake timers are dates', () => {
    const RealDate = Date
    globalThis.Date = class ClockDate extends RealDate {} as DateConstructor
    try {
      assert.equal(findInexact([new Date(1), new RealDate(1)]), undefined)
    } finally {
      globalThis.Date = RealDate
    }
  })

  it('H16: a value that is not found comes back equal, and both stores treat every value alike', async () => {
    const [real, inMemory] = stores('values')
    await fc.assert(
      fc.property(anyValue, (value) => {
        const outcome = readBack(real, value)
        assertSameValue(readBack(inMemory, value), outcome)
        if (findInexact(value) === undefined) assertSameValue(outcome, { value })
        if ('value' in outcome && findInexact(value) === undefined)
          assert.equal(encodedBytes(passed(value as Value)), encodeValue(value).length)
      }),
      { numRuns: 1_000, seed: 1 }
    )
  })

  it('H3: both stores find the same keys in the same order', async () => {
    const unit = fc.constantFrom('a', '\0', '\ufeff', '\ufffd', '\uffff', '😀', '😁', '\ud83d')
    const key = fc.string({ unit, maxLength: 3 })
    let runs = 0
    await fc.assert(
      fc.property(fc.array(key, { maxLength: 12 }), key, key, key, (keys, prefix, after, other) => {
        const [real, inMemory] = stores(`keys-${runs++}`).map((store) => {
          for (const one of keys) if (one !== '' && one.isWellFormed()) store.put(one, one)
          const found = store.get(other)
          store.delete(other)
          return [found, ...[{}, { prefix }, { after }, { prefix, after }].map((query) => [...store.entries(query)])]
        })
        assert.deepEqual(real, inMemory)
      }),
      { numRuns: 500, seed: 1 }
    )
  })

  it('both stores refuse too many objects and too many bytes', () => {
    for (const store of stores('limits')) {
      assert.deepEqual(readBack(store, new Array(500_000).fill([])), { refused: 'Malformed' })
      assert.deepEqual(readBack(store, '€'.repeat(3_000_000)), { refused: 'PayloadTooLarge' })
    }
  })

  it('H16: without the native decoder new entries keep their marks, and those of an earlier release read as before', async () => {
    // That release has stored the same values under `old/`, and `read.json` is what it read back.
    const earlier = packedBy('0.1.0-a511d902', 'marked-strings', directory)
    const before = JSON.parse(readFileSync(join(earlier, 'read.json'), 'utf8'))
    const program = `
const { ObjectState } = await import('${import.meta.resolve('../../../../node/base/sqlite/object-state.ts')}')
const { Encoded } = await import('${import.meta.resolve('../../../../node/base/encoding/encoded-value.ts')}')
const marked = ${JSON.stringify(MARKED)}
const values = [marked, [marked], { marked }, Array(300).fill(marked), marked.repeat(500), 'hi \\ud83d']
function using(written, read) {
  const state = new ObjectState('${join(earlier, 'state')}', { bulk: true })
  const store = state.space('object')
  if (written) values.forEach((value, at) => store.put(written + at, value))
  const found = [...store.entries({ prefix: read })].map(([, value]) => value)
  state.close()
  return found
}
const found = { after: using('new/', 'old/'), exact: using('', 'new/') }
console.log(JSON.stringify({ ...found, values, sent: Encoded.of(values).value }))`
    const env = { ...process.env, CBOR_NATIVE_ACCELERATION_DISABLED: 'true' }
    const { after, exact, values, sent } = JSON.parse(
      execFileSync(process.execPath, ['--input-type=module', '-e', program], {
        env,
        encoding: 'utf8',
        maxBuffer: 2 ** 24
      })
    )
    assert.equal(before[0], MARKED.slice(1))
    assert.deepEqual(after, before)
    for (const found of [exact, sent]) assert.deepEqual(found.slice(0, -1), values.slice(0, -1))
  })

  it('N3: a string that is not Unicode is refused before a call is sent', () => {
    const call = { class: 'Shop', method: 'put', version: 1, args: ['\ud83d'] }
    assert.throws(() => encodeArguments(call), { name: 'ApplicationError' })
    assert.throws(() => decodeForeign(Uint8Array.of(0x81, 0x61, 0xff)), { name: 'Malformed' })
  })

  it('N34: a date from another program arrives exactly, or is refused', () => {
    const decodeDate = (seconds: number): unknown => {
      const bytes = Buffer.from([0xc1, 0xfb, 0, 0, 0, 0, 0, 0, 0, 0])
      bytes.writeDoubleBE(seconds, 2)
      return decodeForeign(bytes)
    }
    for (let ms = 1_896_091_200_000; ms < 1_896_091_201_000; ms++)
      for (const seconds of [ms / 1000, ms * 0.001]) assert.deepEqual(decodeDate(seconds), new Date(ms))
    assert.equal(String(decodeDate(Number.NaN)), 'Invalid Date')
    for (const seconds of [1_896_091_200.123456, 1_896_091_200.000001, 0.0001, 9e12, Number.POSITIVE_INFINITY])
      assert.throws(() => decodeDate(seconds), { name: 'Malformed' }, String(seconds))
    assert.throws(() => decodeForeign(Buffer.from('c11b7fffffffffffffff', 'hex')), { name: 'Malformed' })
  })
})
