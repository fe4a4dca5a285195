/** SPEC E: thousands of schedules, in groups of two to five. */
import assert from 'node:assert/strict'
import { runSchedule } from './history.ts'

const SCHEDULES = 1_500

describe('replicated state, in long runs', function () {
  this.timeout(600_000)
  for (const size of [2, 3, 4, 5])
    it(`E7: is linearizable in a group of ${size}`, async () => {
      for (let seed = 1_000; seed < 1_000 + SCHEDULES; seed++)
        assert.equal((await runSchedule(seed, { size })).wrong, undefined)
    })
})
