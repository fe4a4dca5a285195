import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { trySandbox } from '../../../../node/host/sandbox.ts'
import { PACKAGE_DIRECTORY } from '../../../../node/startup/package.ts'
import { drawEpisodeWithoutLosses } from '../../../../scripts/src/chaos/episode.ts'
import { runEpisode } from '../../../../scripts/src/chaos/search.ts'

/** These seeds pass whatever the timing. Add a seed here when the fault that it has found is fixed. */
const SEEDS = [892035264, 892035269, 89, 750017, 760006]

describe('scripts/chaos --operator', () => {
  for (const seed of SEEDS)
    it(`seed ${seed} breaks no law, and the peers log their planned stops`, async function () {
      if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
      const directory = join(PACKAGE_DIRECTORY, `.tmp/chaos/seed-${seed}`)
      const { breach, error, acknowledged } = await runEpisode(drawEpisodeWithoutLosses(seed), () => directory)
      assert.equal(breach?.text ?? error, undefined, `${breach?.text ?? error}; the trace is in ${directory}`)
      assert.ok(acknowledged > 50, `only ${acknowledged} writes were acknowledged`)
      // Every episode upgrades the toy server.
      const trace = readFileSync(join(directory, 'trace.txt'), 'utf8')
      for (const event of ['begins', 'has ended'])
        assert.ok(trace.includes(`a planned stop ${event} {"purpose":"upgrade","object":"Toy"`), event)
    }).timeout(900_000)
})
