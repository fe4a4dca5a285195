import assert from 'node:assert/strict'
import { countHosts, drawEpisode, type Episode, WEIGHTS } from '../../../sim/swarm/episode.ts'
import { Journal } from '../../../sim/swarm/journal.ts'
import { ToyCluster } from '../../../sim/swarm/toy-cluster.ts'

describe('the episodes of scripts/swarm', () => {
  it('three hundred seeds draw every kind of step and every kind of readiness', () => {
    const episodes = Array.from({ length: 300 }, (_, seed) => drawEpisode(seed))
    const kinds = episodes.flatMap(({ steps }) => steps.map(({ what }) => what))
    assert.deepEqual(new Set(kinds), new Set(Object.keys(WEIGHTS)))
    assert.equal(new Set(episodes.map(({ quirks }) => quirks.readiness)).size, 4)
    assert.equal(new Set(episodes.flatMap(({ side }) => side?.kind ?? [])).size, 3)
    assert.ok(episodes.every((one) => (one.side?.hosts.length ?? 0) < countHosts(one)))
  })

  it('law 2 fails if a healthy member is stopped for a version that keeps crashing on another member', () => {
    const upgradeAfter = (crashes: number): string[] => {
      let nowMs = 0
      const journal = new Journal(() => nowMs)
      const episode: Episode = {
        ...{ seed: 1, members: 3, service: 'class', first: {}, steps: [] },
        quirks: { readiness: 'self', needsBootstrap: false, catchUpMs: 0, drainMs: null, hooks: [] }
      }
      const cluster = new ToyCluster(episode, journal, () => nowMs)
      cluster.codes.set(1, { build: 1 }).set(2, { build: 2, defect: { kind: 'crashes-late', afterMs: 3000 } })
      for (const [node, version] of [2, 1, 1].entries()) cluster.start(node, version)
      for (let crash = 0; crash < crashes; crash++) {
        nowMs += 3000
        cluster.exit(0, 'code 1')
        cluster.start(0, 2)
      }
      cluster.signal(1, 'upgrade', false)
      cluster.exit(1, 'as planned')
      cluster.start(1, 2)
      return journal.breaches.map(({ rule }) => rule)
    }
    assert.deepEqual([upgradeAfter(2), upgradeAfter(3)], [[], ['law 2']])
  })
})
