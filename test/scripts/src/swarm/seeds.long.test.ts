import assert from 'node:assert/strict'
import { play } from '../../../../scripts/src/swarm/play.ts'
import { drawEpisode } from '../../../../sim/swarm/episode.ts'

const SEEDS = [4, 5, 7, 9, 11, 12, 13, 15, 16, 19, 23, 28]

describe('scripts/swarm: fixed episodes', function () {
  this.timeout(120_000)
  for (const seed of SEEDS)
    it(`M82: scripts/swarm --operator --seed ${seed} --seeds 1`, () =>
      assert.deepEqual(play(drawEpisode(seed)).breaches, []))
})
