/** Plays a few drawn episodes. `play.test.ts` has the episodes that once failed. */
import assert from 'node:assert/strict'
import { drawApplicationEpisode } from '../../../../sim/swarm/application-episode.ts'
import { playApplication } from './play.ts'

describe('scripts/swarm --application', function () {
  this.timeout(120_000)
  for (const seed of [2, 3, 4, 5])
    it(`seed ${seed} breaks no law`, async () =>
      assert.deepEqual((await playApplication(drawApplicationEpisode(seed))).breaches, []))
})
