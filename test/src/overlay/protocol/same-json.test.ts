import assert from 'node:assert/strict'
import { isDeepStrictEqual } from 'node:util'
import * as fc from 'fast-check'
import { isSameJson } from '../../../../src/overlay/protocol/same-json.ts'

describe('isSameJson', () => {
  it('agrees with a comparison of the parsed JSON', async () => {
    const leaf = fc.constantFrom(0, 1, '', '0', null, true)
    const name = fc.constantFrom('a', '0', 'length', 'constructor')
    const { value } = fc.letrec((tie) => ({
      value: fc.oneof(
        { maxDepth: 2 },
        leaf,
        fc.array(tie('value'), { maxLength: 2 }),
        fc.dictionary(name, fc.option(tie('value'), { nil: undefined }), { maxKeys: 2 })
      )
    }))
    const parsed = (one: unknown): unknown => JSON.parse(JSON.stringify(one))
    const agrees = (a: unknown, b: unknown) => {
      assert.equal(isSameJson(a, b), isDeepStrictEqual(parsed(a), parsed(b)))
      assert.ok(isSameJson(a, parsed(a)))
    }
    await fc.assert(fc.property(value, value, agrees), { seed: 1, numRuns: 3000 })
  })
})
