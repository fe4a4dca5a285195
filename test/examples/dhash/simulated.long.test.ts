/** Tests the hash table's scheduling function in the simulator. `simulated.search.test.ts` runs the scenario at its full size. */
import assert from 'node:assert/strict'
import { MOST_APART, simulate, testRollOut } from './simulated.ts'

describe('examples/dhash in the simulator', function () {
  this.timeout(3_600_000)

  it('stops more members of a ring without its scheduling function', async () => {
    const { availability } = await simulate('--peers', '12', '--schedule', '{ when: immediately, constraints: [] }')
    assert(availability.groupDownMax > MOST_APART)
  })

  testRollOut(1_000, '--peers', '1000')
})
