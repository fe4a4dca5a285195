/** SPEC E: many random histories, in groups of two to five. */
import assert from 'node:assert/strict'
import { runSchedule } from './history.ts'

export function describeHistories(seeds: readonly number[]): void {
  describe(`replicated state, in ${seeds.length} histories`, function () {
    this.timeout(600_000)
    for (const size of [2, 3, 4, 5])
      it(`E7: is linearizable in a group of ${size}`, async () => {
        for (const seed of seeds) assert.equal((await runSchedule(seed, { size })).wrong, undefined, `seed ${seed}`)
      })
  })
}
