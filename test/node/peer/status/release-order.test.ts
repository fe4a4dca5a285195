/** Release 0.10.0 comes after 0.9.0, although it sorts before 0.2.0 as a string. */
import assert from 'node:assert/strict'
import { isBefore } from '../../../../src/supported-releases.ts'

describe('the order of releases', () => {
  it('puts 0.10.0 after 0.9.0', () => {
    assert.deepEqual([isBefore('0.9.0+1a2b3c4d', '0.10.0'), isBefore('0.10.0+1a2b3c4d', '0.9.0')], [true, false])
  })

  it('ignores the patch number and the commit', () => {
    assert.deepEqual([isBefore('0.9.0+1a2b3c4d', '0.9.1'), isBefore('0.9.0+1a2b3c4d', '0.9')], [false, false])
  })
})
