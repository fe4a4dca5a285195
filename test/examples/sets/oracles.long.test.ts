import assert from 'node:assert/strict'
import { families } from '../../../examples/sets/variants/index.ts'
import { judgeDesign } from '../../rigs/mutation/designs.ts'

/** The check must give the known verdict for each design of the worked examples. */
describe('designs of the sets', function () {
  this.timeout(60_000)
  for (const family of families) {
    describe(family.upgrade, () => {
      for (const variant of family.variants) {
        const verdict = variant.expected.is === 'correct' ? 'correct' : `violates ${variant.expected.rule}`
        it(`${variant.design}: ${verdict}`, async () => {
          const { disagreements, found } = await judgeDesign(
            family,
            variant,
            variant.expected.is === 'correct' ? 'quick' : 'short'
          )
          assert.deepEqual(disagreements, [])
          if (found === null || variant.expected.is === 'correct') return
          const { answers, must } = variant.expected
          assert.deepEqual([found.answers, found.must], [answers, must])
        })
      }
    })
  }
})
