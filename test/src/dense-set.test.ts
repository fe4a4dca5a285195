import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { DenseSet } from '../../src/dense-set.ts'

describe('dense set', () => {
  it('property: it holds what a Set holds, in whatever order it came', async () => {
    await fc.assert(
      fc.property(fc.array(fc.integer({ min: 0, max: 40 }), { maxLength: 80 }), (numbers) => {
        const dense = new DenseSet()
        const set = new Set<number>()
        for (const number of numbers) {
          dense.add(number)
          set.add(number)
          assert.equal(dense.size, set.size)
          for (let one = 0; one <= 41; one++) assert.equal(dense.has(one), set.has(one), `${one} of ${numbers}`)
        }
      })
    )
  })
})
