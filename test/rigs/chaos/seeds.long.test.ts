import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { PACKAGE_DIRECTORY } from '../../../node/base/startup/package.ts'
import { trySandbox } from '../../../node/peer/processes/sandbox.ts'
import type { Episode } from './episode.ts'
import { runEpisode } from './search.ts'

/**
 * These episodes pass whatever the timing. Their steps are stored, so that a change of the random draws does not replace them. Add
 * the `episode.json` of a failure as one line when its fault is fixed.
 */
const EPISODES: Episode[] = readFileSync(join(import.meta.dirname, 'episodes.jsonl'), 'utf8')
  .trim()
  .split('\n')
  .map((line) => JSON.parse(line))

describe('scripts/chaos --operator', () => {
  for (const episode of EPISODES)
    it(`the episode of seed ${episode.seed} breaks no law, and the peers log their planned stops`, async function () {
      if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
      const directory = join(PACKAGE_DIRECTORY, `.tmp/chaos/seed-${episode.seed}`)
      const { breach, error, acknowledged } = await runEpisode(episode, () => directory)
      assert.equal(breach?.text ?? error, undefined, `${breach?.text ?? error}; the trace is in ${directory}`)
      assert.ok(acknowledged > 50, `only ${acknowledged} writes were acknowledged`)
      // Every episode upgrades the toy server.
      const trace = readFileSync(join(directory, 'trace.txt'), 'utf8')
      for (const event of ['begins', 'has ended'])
        assert.ok(trace.includes(`a planned stop ${event} {"purpose":"upgrade","object":"Toy"`), event)
    }).timeout(900_000)
})
