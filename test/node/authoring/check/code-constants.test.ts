/** SPEC Q39: the constants from which the check derives arguments and their sizes. */

import assert from 'node:assert/strict'
import { findConstants } from '../../../../node/authoring/check/code-constants.ts'

describe('Q39: the constants of the code', () => {
  it('evaluates constant expressions across files, without their operands', () => {
    const texts = ['var KB = 1 << 10', 'class A { static CHUNK = 256 * KB; cut(b) { return b.length > 1e4 + 1 } }']
    assert.deepEqual(findConstants(texts).numbers, [1024, 262_144, 10_001])
  })

  it('takes words and small numbers from the code, but not from comments or sentences', () => {
    const text = `f('EUR', 12, 0.5, 5000, "at most 99 items") // "USD" 77`
    assert.deepEqual(findConstants([text]).scalars, ['EUR', 12])
  })

  it('skips a file that it cannot parse', () => {
    assert.deepEqual(findConstants(['class {{', 'f(64)']).numbers, [64])
  })
})
