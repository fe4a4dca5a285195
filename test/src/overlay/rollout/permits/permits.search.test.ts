/** Tests the permit protocol as `permits.test.ts` does, in new histories and in more states. */
import assert from 'node:assert/strict'
import * as permits from '../../../../../src/overlay/rollout/permits/permits.ts'
import { searchSeeds } from '../../../../search-seeds.ts'
import { explore, walk } from './permit-model/explore.ts'
import { SETTINGS, WALKS } from './permit-model/settings.ts'

describe('permits, in more histories and states (SPEC P)', function () {
  this.timeout(600_000)

  for (const setting of WALKS)
    it(`P1 to P12: never more than k hold, in 1,000 histories: ${setting.title}`, () => {
      for (const seed of searchSeeds(1_000))
        assert.deepEqual(walk(setting, permits, seed, 200).violation, undefined, `seed ${seed}`)
    })

  for (const setting of SETTINGS)
    it(`P1 to P12: never more than k hold, in up to 100,000 states: ${setting.title}`, () =>
      assert.deepEqual(explore(setting, permits, 100_000).violation, undefined))
})
