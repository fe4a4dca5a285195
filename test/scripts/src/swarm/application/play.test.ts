import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { playApplication } from '../../../../../scripts/src/swarm/application/play.ts'
import { type DaemonHost, SimulatedDaemon } from '../../../../../scripts/src/swarm/daemon.ts'
import type { ApplicationEpisode } from '../../../../../sim/swarm/application-episode.ts'
import { shrinkApplicationEpisode } from '../../../../../sim/swarm/shrink.ts'
import type { Authority } from '../../../../../src/overlay/protocol/events.ts'
import { HALT_KEYS } from '../../../../../src/overlay/protocol/snapshot.ts'

/** Each line has an episode that once failed, and the behaviour that it shows. The first one has a halt and a night. */
const EPISODES: (ApplicationEpisode & { story: string })[] = readFileSync(
  join(import.meta.dirname, 'episodes.jsonl'),
  'utf8'
)
  .trim()
  .split('\n')
  .map((line) => JSON.parse(line))

class ForgetfulDaemon extends SimulatedDaemon {
  constructor(host: DaemonHost, authority: Authority) {
    const { disk } = host.machine
    for (const key of [...disk.keys()]) if (key.startsWith(HALT_KEYS)) disk.delete(key)
    super(host, authority)
  }
}

describe('scripts/swarm --application', function () {
  this.timeout(120_000)
  for (const { story, ...episode } of EPISODES)
    it(story, async () => assert.deepEqual((await playApplication(episode)).breaches, []))

  it('a peer that loses its stored halts breaks law 1', async () => {
    const { breaches } = await playApplication(EPISODES[0]!, ForgetfulDaemon)
    assert.equal(breaches[0]?.rule, 'law 1')
  })

  it('a failure is shrunk to the steps and hosts that it needs', async () => {
    const hasNight = async ({ steps }: ApplicationEpisode) => steps.some(({ what }) => what === 'all-off')
    const { hosts, steps } = await shrinkApplicationEpisode(EPISODES[0]!, hasNight, 50)
    assert.deepEqual([hosts, steps.map(({ what }) => what)], [1, ['all-off']])
  })
})
