/** The swarm kills the peer that receives a version, at any moment of the injection (SPEC B12). */
import assert from 'node:assert/strict'
import { drawEpisode, type ReceiverKill } from '../../../sim/swarm/episode.ts'
import { play } from './play.ts'

function playKill(kill: ReceiverKill): string[] {
  const { breaches, lines } = play({
    ...{ seed: 1, members: 3, service: 'server', first: {} },
    quirks: { readiness: 'self', needsBootstrap: false, catchUpMs: 1000, drainMs: 0, hooks: ['ready'] },
    steps: [{ atMs: 90_000, what: 'deploy', code: {}, replaces: false, isInterrupted: false, kill }]
  })
  assert.deepEqual(breaches, [], lines.join('\n'))
  assert.ok(lines.some((line) => line.includes('is killed while it receives')))
  return lines
}

describe('scripts/swarm: the receiving peer is killed', function () {
  this.timeout(120_000)

  it('B12: episodes draw kills during the upload and after it', () => {
    const steps = Array.from({ length: 100 }, (_, seed) => drawEpisode(seed).steps).flat()
    const moments = steps.flatMap((step) => (step.what === 'deploy' ? Object.keys(step.kill?.after ?? {}) : []))
    assert.deepEqual(new Set(moments), new Set(['pieces', 'ms']))
  })

  it('B12: the fleet recovers from a kill during the upload', () => {
    playKill({ after: { pieces: 3 }, downMs: null, isDestroyed: false })
  })

  it('B12: the remedy for lost code leads back to health if the host is destroyed with the only copy', () => {
    const lines = playKill({ after: { ms: 60 }, downMs: null, isDestroyed: true })
    assert.ok(
      lines.some((line) => line.includes('REMEDY for lost-bundle')),
      lines.join('\n')
    )
  })
})
