import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Episode } from '../../../sim/swarm/episode.ts'
import { play } from './play.ts'

/**
 * Each line has an episode, and the story of the fault that it has found. The steps are stored, so that a change of the random draws
 * does not replace them. The seed still determines the network's delays.
 */
const EPISODES: (Episode & { story: string })[] = readFileSync(join(import.meta.dirname, 'episodes.jsonl'), 'utf8')
  .trim()
  .split('\n')
  .map((line) => JSON.parse(line))

describe('scripts/swarm: fixed episodes', function () {
  this.timeout(120_000)
  for (const { story, ...episode } of EPISODES)
    it(`seed ${episode.seed}: ${story}`, () => assert.deepEqual(play(episode).breaches, []))
  it('X35: three patches in a day restart each unit, and none of the restarts is a crash', () => {
    const patch = { what: 'maintain', node: null, purpose: 'maintenance', workMs: 3000, isForced: false } as const
    const { breaches, lines } = play({
      ...{ seed: 1, members: 3, service: 'unit', first: {} },
      quirks: { readiness: 'self', needsBootstrap: false, catchUpMs: 1000, drainMs: 0, hooks: ['ready'] },
      steps: [60_000, 200_000, 340_000].map((atMs) => ({ atMs, ...patch, restartsUnit: true }))
    })
    assert.deepEqual([breaches, lines.filter((line) => line.includes('a patch has restarted it')).length], [[], 9])
  })
  it('X5: units that systemd restarts at once take their replacement, although each crash cancels the drain', () => {
    const { breaches, lines } = play({
      ...{ seed: 3, members: 3, service: 'unit', first: { defect: { kind: 'crashes-late', afterMs: 8000 } } },
      quirks: {
        readiness: 'self',
        needsBootstrap: false,
        catchUpMs: 1000,
        drainMs: 20_000,
        restartMs: 0,
        hooks: ['ready', 'beforeStop']
      },
      steps: [
        { atMs: 90_000, what: 'deploy', code: {}, replaces: true, isInterrupted: false },
        { atMs: 400_000, what: 'resume' }
      ]
    })
    assert.deepEqual([breaches, lines.filter((line) => line.includes('--force'))], [[], []])
  })
})
