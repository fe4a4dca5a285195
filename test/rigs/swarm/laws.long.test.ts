/** Each law of an episode must be able to fail. Each test plays an episode with sound peers, and then with a planted defect. */
import assert from 'node:assert/strict'
import type { DescribedProblem } from '../../../node/peer/status/problems/problem.ts'
import type { Status } from '../../../node/peer/status/report/status.ts'
import { type Deed, drawEpisode, type Episode } from '../../../sim/swarm/episode.ts'
import { simplifyEpisode } from '../../../sim/swarm/shrink.ts'
import { shrink } from '../../../sim/swarm/shrinker.ts'
import type { Authority, Effect, Event } from '../../../src/overlay/protocol/events.ts'
import { FAULT_KEYS } from '../../../src/overlay/protocol/snapshot.ts'
import type { HookName } from '../../../src/upgrade/server-recipe.ts'
import { type DaemonHost, SimulatedDaemon } from './daemon.ts'
import { play } from './play.ts'

const episodeOf = (service: Episode['service'], ...deeds: Deed[]): Episode => ({
  ...{ seed: 3, members: 3, service, first: {} },
  quirks: {
    readiness: 'self',
    needsBootstrap: false,
    catchUpMs: 0,
    drainMs: null,
    hooks: service === 'class' ? [] : ['ready']
  },
  steps: deeds.map((deed, index) => ({ atMs: 30_000 * (index + 1), ...deed }))
})

const withQuirks = (episode: Episode, quirks: Partial<Episode['quirks']>): Episode => ({
  ...episode,
  quirks: { ...episode.quirks, ...quirks }
})

const withEvents = (change: (event: Event) => Event) =>
  class extends SimulatedDaemon {
    override step(event: Event, now: number): Effect[] {
      return super.step(change(event), now)
    }
  }

const withProblems = (change: (problems: DescribedProblem[]) => DescribedProblem[]) =>
  class extends SimulatedDaemon {
    override status(): Status {
      const status = super.status()
      return { ...status, fleetProblems: change(status.fleetProblems!) }
    }
  }

function assertFound(episode: Episode, Faulty: typeof SimulatedDaemon, kind: RegExp): void {
  assert.deepEqual(play(episode).breaches, [])
  assert.match(play(episode, Faulty).breaches[0]?.kind ?? 'no breach', kind)
}

describe('scripts/swarm: the laws of an episode', function () {
  this.timeout(120_000)
  const lossy: Deed = { what: 'deploy', code: { losesData: true }, replaces: false, isInterrupted: false }
  const cron: Deed = { what: 'maintain', node: null, purpose: 'reboot', workMs: 3000, isForced: false }
  const killed = episodeOf('server', { what: 'kill-peer', node: 1, downMs: null })
  const Forcing = withEvents((event) =>
    event.type === 'turn' && event.request ? { ...event, request: { ...event.request, isForced: true } } : event
  )

  it('law 1 fails if peers skip the rehearsal of a version that loses data', () => {
    const Hasty = withEvents((event) => (event.type === 'rehearsal' ? { ...event, wish: undefined } : event))
    assertFound(episodeOf('class', lossy), Hasty, /^law 1/)
  })

  for (const service of ['class', 'server'] as const)
    it(`S58 fails if a restart makes the peers of a ${service} forget a halt`, () => {
      class Forgetful extends SimulatedDaemon {
        constructor(host: DaemonHost, authority: Authority) {
          for (const [key] of [...host.machine.disk.under(FAULT_KEYS)]) host.machine.disk.delete(key)
          super(host, authority)
        }
      }
      const broken: Deed = { what: 'deploy', code: { isBroken: true }, replaces: false, isInterrupted: false }
      const episode = episodeOf(service, broken)
      for (const node of [0, 1, 2])
        episode.steps.push({ atMs: 120_000, what: 'kill-peer', node, downMs: 10_000 * (node + 1) })
      assertFound(episode, Forgetful, /^S58/)
    })

  it('law 1 allows a loss that the operator has accepted', () => {
    const { breaches, lines } = play(episodeOf('class', lossy, { what: 'accept' }))
    assert.deepEqual([breaches, lines.filter((line) => line.endsWith('started (version 2)')).length], [[], 3])
  })

  it('L24: a version runs only once each of its findings is accepted', () => {
    for (const only of [['values'], ['data'], ['data', 'values']] as ('data' | 'values')[][]) {
      const { breaches, lines } = play(episodeOf('class', lossy, { what: 'accept', only }))
      const started = lines.filter((line) => line.endsWith('started (version 2)'))
      assert.deepEqual([breaches, started.length], [[], only.length === 2 ? 3 : 0])
    }
  })

  it('law 2 fails if peers force a turn, but not if the operator does', () => {
    assertFound(episodeOf('unit', cron), Forcing, /^law 2: reboot/)
    assert.deepEqual(play(episodeOf('unit', { ...cron, isForced: true })).breaches, [])
  })

  const probed = (...deeds: Deed[]): Episode => {
    const episode = episodeOf('unit', ...deeds)
    return { ...episode, quirks: { ...episode.quirks, catchUpMs: 15_000, hooks: ['ready', 'alive'] } }
  }

  it('law 2 fails if peers take a failing "alive" hook as proof that a server is down', () => {
    const Credulous = withEvents((event) =>
      event.type === 'readiness' && event.hang !== undefined ? { ...event, ready: false, hasNoProcess: true } : event
    )
    assertFound(probed({ what: 'break-hook', hook: 'alive', how: 'fails', member: null }), Credulous, /^law 2: restart/)
  })

  it('law 2 fails if a member takes its turn while another one still replays its log after a crash', () => {
    const episode = episodeOf(
      'unit',
      { what: 'kill-server', node: 0 },
      { what: 'resume' },
      { what: 'resume' },
      { ...cron, node: 1 }
    )
    assertFound(withQuirks(episode, { replayMs: 150_000 }), Forcing, /^law 2: .*failed a minute ago/)
  })

  it('law 2 fails if a drain is not reversed while another member hangs', () => {
    const Stubborn = class extends SimulatedDaemon {
      override step(event: Event, now: number): Effect[] {
        return super.step(event, now).filter((one) => one.type !== 'run' || one.command.command !== 'after-abort')
      }
    }
    const episode = episodeOf('unit', { ...cron, node: 0 })
    episode.steps.push({ atMs: 30_000, ambush: { afterMs: 2000, isSameMember: false }, what: 'hang-server', node: 0 })
    const hooks: HookName[] = ['ready', 'alive', 'beforeStop', 'afterAbort']
    assertFound(withQuirks(episode, { drainMs: 20_000, hooks }), Stubborn, /^law 2: reversal/)
  })

  it('law 3 fails if the status says that nothing is wrong while no member responds', () => {
    const Calm = class extends SimulatedDaemon {
      override status(): Status {
        const status = super.status()
        return { ...status, concerns: [], peers: status.peers.map((peer) => ({ ...peer, objects: {} })) }
      }
    }
    const hangs = [0, 1, 2].map((node): Deed => ({ what: 'hang-server', node }))
    assertFound(episodeOf('server', ...hangs), Calm, /^law 3: no client/)
  })

  it('the remedies bring back a lost majority, and readmit an excluded member', () => {
    for (const excludes of [true, false])
      assert.deepEqual(play(episodeOf('server', { what: 'lose-majority', node: 1, excludes })).breaches, [])
    const returning = episodeOf('server', { what: 'exclude', node: 1 }, { what: 'readmit', isUnlisted: true })
    assertFound(
      returning,
      withProblems(() => []),
      /^law 3: no problem/
    )
  })

  it('X2: servers that hang are restarted without an operator', () => {
    const { breaches, lines } = play(probed({ what: 'hang-server', node: 0 }, { what: 'hang-server', node: 1 }))
    const count = (text: string): number => lines.filter((line) => line.includes(text)).length
    assert.deepEqual([breaches, count('stop (restart)'), count('REMEDY')], [[], 2, 0])
  })

  for (const service of ['unit', 'server'] as const)
    it(`X26: a corrected hook frees a ${service} whose restart is stuck behind a locked account, and stops no other`, () => {
      const episode = episodeOf(
        service,
        { what: 'break-hook', hook: 'ready', how: 'fails', member: null },
        { what: 'restart' },
        { what: 'deploy', code: { isCorrected: true, changesOnlyHooks: true }, replaces: false, isInterrupted: false }
      )
      const quirks = { ...episode.quirks, readiness: 'quorum', needsBootstrap: true } as const
      const { breaches, lines } = play({ ...episode, quirks, assessing: [0, 1, 2] })
      const count = (text: string): number => lines.filter((line) => line.includes(text)).length
      assert.deepEqual(
        [breaches, count('keeps its process (version 2)'), count('REMEDY')],
        [[], 3, 0],
        lines.join('\n')
      )
    })

  it('law 3 fails if the status hides a stopped unit', () =>
    assertFound(
      episodeOf('unit', { what: 'stop-unit', node: 1, downMs: null }),
      withProblems(() => []),
      /^law 3: no problem/
    ))

  it('law 3 fails if a problem outlasts its cause', () => {
    const seen: DescribedProblem[] = []
    assertFound(
      killed,
      withProblems((problems) => Object.assign(seen, problems)),
      /^law 3: .*the cause is over/
    )
  })

  it('law 3 fails if replicas report a fault while their primary reboots', () => {
    const episode = episodeOf('unit', { ...cron, node: 0 })
    const Suspicious = withEvents((event) =>
      event.type === 'readiness' && event.overdue ? { ...event, hasNoProcess: true } : event
    )
    assertFound(
      { ...episode, quirks: { ...episode.quirks, readiness: 'primary' } },
      Suspicious,
      /^law 3: .*its primary/
    )
  })

  it('law 4 fails if a remedy lacks the option that helps', () => {
    const Unhelpful = withProblems((problems) =>
      problems.map((one) => ({ ...one, remedy: one.remedy!.filter(({ action }) => action !== 'remove-peer') }))
    )
    assertFound(episodeOf('server', { what: 'lose', node: 1 }), Unhelpful, /^law 4: .*unreachable/)
  })

  it('law 5 fails if the status throws', () =>
    assertFound(
      killed,
      withProblems(() => assert.fail('planted')),
      /^law 5: planted/
    ))

  it('a failure is shrunk to the steps that it needs', async () => {
    const noisy = episodeOf('unit', { what: 'pause' }, { what: 'roster' }, cron, { what: 'restart' })
    const { best } = await shrink(noisy, simplifyEpisode, (one) => play(one, Forcing).breaches.length > 0, 20)
    assert.deepEqual([best.service, best.steps], ['server', [noisy.steps[2]]])
  })

  it('a seed always gives the same events', () =>
    assert.deepEqual(play(drawEpisode(4)).lines, play(drawEpisode(4)).lines))
})
