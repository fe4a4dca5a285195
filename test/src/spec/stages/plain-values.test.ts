import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { answerKeyOf, argumentText } from '../../../../src/spec/model/deep-equality.ts'
import { MemoryStore } from '../../../../src/spec/stages/memory-store.ts'
import { passed } from '../../../../src/spec/stages/plain-values.ts'

const leaf = fc.oneof(
  fc.string({ unit: 'grapheme' }),
  fc.double(),
  fc.integer(),
  fc.bigInt(),
  fc.boolean(),
  fc.constantFrom(null, undefined, -0, Number.NaN, Number.NEGATIVE_INFINITY, 2n ** 9000n),
  fc.date({ min: new Date('0001-01-01'), max: new Date('9999-01-01'), noInvalidDate: false }),
  fc.uint8Array({ maxLength: 5 }),
  fc.constantFrom<unknown>(() => 1, Symbol('s'), new Set([1]), new Map(), /x/, new Error('e'), new Float32Array(1))
)
const { value } = fc.letrec((tie) => ({
  value: fc.oneof({ depthSize: 'small' }, leaf, tie('list'), tie('record')),
  list: fc.array(tie('value'), { maxLength: 4 }),
  record: fc.dictionary(fc.string(), tie('value'), { maxKeys: 4 })
}))

const outcomeOf = (run: () => unknown): unknown => {
  try {
    return run()
  } catch (error) {
    return (error as Error).name
  }
}

describe('plain values', () => {
  it('a copy equals the result of the wire codec, or both reject the value', async () => {
    await fc.assert(
      fc.property(value, (one) => {
        const [wired, copied] = [() => Encoded.of(one).value, () => passed(one)].map(outcomeOf)
        assert.deepStrictEqual(copied, wired)
      }),
      { numRuns: 2_000, seed: 1 }
    )
  })

  it('are distinguished wherever the wire codec distinguishes them', () => {
    const apart = [
      {},
      { a: undefined },
      { a: null },
      null,
      Number.NaN,
      Number.POSITIVE_INFINITY,
      0,
      '0',
      'null',
      0n,
      []
    ]
    assert.equal(new Set(apart.map(answerKeyOf)).size, apart.length)
    assert.equal(answerKeyOf(-0), answerKeyOf(0))
    assert.equal(answerKeyOf(undefined), answerKeyOf(null), 'a call without an answer')
    assert.deepEqual(['red', 'job/1', '0', '', 'null', 0, undefined].map(argumentText), [
      'red',
      'job/1',
      '"0"',
      '""',
      '"null"',
      '0',
      'undefined'
    ])
  })

  it('the in-memory store rejects the same values as the real store, and shares no objects with its callers', () => {
    const store = new MemoryStore()
    store.begin()
    const space = store.space('object')
    assert.throws(() => space.put('', 1), { name: 'TypeError', message: /1 to 1024/ })
    assert.throws(() => space.put('x'.repeat(1025), 1), TypeError)
    assert.throws(() => space.put('a', new Set() as never), { name: 'Malformed', message: /\bSet\b/ })
    assert.throws(() => space.put('a', 'x'.repeat(9_000_000)), { name: 'PayloadTooLarge' })
    const list = ['b', 'a']
    space.put('a', list)
    list.sort()
    ;(space.get('a') as string[]).sort()
    assert.deepEqual(space.get('a'), ['b', 'a'])
    assert.deepEqual(store.contents().get('object')?.size, 1)
  })
})
