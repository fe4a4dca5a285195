/** Gives every view the statuses that the operator of an episode reads (SPEC C51). The episodes judge whether the verdict is true. */
import assert from 'node:assert/strict'
import type { Status } from '../../../node/peer/status/report/status.ts'
import { drawEpisode, type Episode } from '../../../sim/swarm/episode.ts'
import { loadPageText } from '../../node/peer/dashboard/page-text.ts'
import { assertOneVerdict, assertWordingIsIgnored } from '../../node/peer/status/one-verdict.ts'
import { SimulatedDaemon } from './daemon.ts'
import { play } from './play.ts'

const SEEDS = 16
const PAUSED: Episode['steps'] = [
  { atMs: 100_000, what: 'pause' },
  { atMs: 110_000, what: 'deploy', code: {}, replaces: false, isInterrupted: false }
]

/** Plays an episode, and returns one status for each state of the fleet that was seen. */
function collect(episode: Episode): Status[] {
  const seen = new Map<string, Status>()
  class Watched extends SimulatedDaemon {
    override status(): Status {
      const status = super.status()
      const objects = status.peers.flatMap(({ objects, missed }) =>
        Object.values(objects).map(({ version, phase, serving, why }) => [missed, version, phase, serving, why?.kind])
      )
      const state = JSON.stringify([objects, status.fleetProblems!.map(({ key }) => key), status.head])
      if (!seen.has(state)) seen.set(state, JSON.parse(JSON.stringify(status)))
      return status
    }
  }
  // The other laws have episodes of their own, which do not change when the generator does.
  const breaches = play(episode, Watched).breaches.filter(({ rule }) => rule === 'C51')
  assert.deepEqual(breaches, [], `seed ${episode.seed}`)
  return [...seen.values()]
}

describe('C51: the forecast in the states that the swarm reaches', function () {
  this.timeout(600_000)
  let statuses: Status[]
  before(() => {
    // A second service has fixed episodes of its own.
    const episodes = Array.from({ length: SEEDS }, (_, at) => drawEpisode(at + 1))
    statuses = episodes.flatMap(({ side: _, ...alone }) => collect(alone))
  })

  it('all commands, the dashboard and the notifications give the same verdict', async () => {
    const page = await loadPageText()
    for (const status of statuses) await assertOneVerdict(status, page)
    const states = new Set(statuses.map(({ forecast }) => forecast?.state))
    for (const state of ['done', 'moving', 'waiting', 'needs-operator'] as const) assert.ok(states.has(state), state)
  })

  it('no verdict changes if every reason is reworded', () => {
    for (const status of statuses) assertWordingIsIgnored(status)
  })

  it('the law notices a forecast that calls a stuck roll-out moving', () => {
    class Optimist extends SimulatedDaemon {
      override status(): Status {
        const status = super.status()
        const isStuck = status.forecast?.state === 'needs-operator'
        return isStuck
          ? { ...status, continuesByItself: true, forecast: { ...status.forecast!, state: 'moving' } }
          : status
      }
    }
    const { breaches } = play({ ...drawEpisode(1), first: {}, steps: PAUSED }, Optimist)
    assert.deepEqual(
      breaches.map(({ rule }) => rule),
      ['C51']
    )
  })
})
