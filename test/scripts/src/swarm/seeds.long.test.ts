import assert from 'node:assert/strict'
import { play } from '../../../../scripts/src/swarm/play.ts'
import { drawEpisode } from '../../../../sim/swarm/episode.ts'

const SEEDS = [4, 5, 7, 9, 11, 12, 13, 15, 16, 19, 23, 28, 24, 81]
// 3, 10: a `ready` hook was wrong on one member, and no remedy corrected the version.
// 21: `finish` responded "not yet" for ever, which was no problem. 22, 74: the remedy for a failing `finish` replaced the wrong version.
SEEDS.push(3, 10, 21, 22, 74)

describe('scripts/swarm: fixed episodes', function () {
  this.timeout(120_000)
  for (const seed of SEEDS)
    it(`M82: scripts/swarm --operator --seed ${seed} --seeds 1`, () =>
      assert.deepEqual(play(drawEpisode(seed)).breaches, []))
})
