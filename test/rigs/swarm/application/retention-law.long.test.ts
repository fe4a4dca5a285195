/** Plants a defect for each part of law 22. `play.test.ts` has those of the other laws. */
import assert from 'node:assert/strict'
import type { ApplicationStep, RecoveryAmbush } from '../../../../sim/swarm/application-episode.ts'
import type { Effect, Event, HostCommand } from '../../../../src/overlay/protocol/events.ts'
import type { HostedObject } from '../../../../src/overlay/rollout/objects/hosted-object.ts'
import { recoveryOrderOf } from '../../../../src/statements/statement.ts'
import { SimulatedDaemon } from '../daemon.ts'
import { OBJECT } from './chronicle.ts'
import { playApplication } from './play.ts'
import { drawEpisodeWithRecoveries, RECOVERY_STEPS } from './recovery-steps.ts'

const RELEASE: ApplicationStep = { what: 'deploy', schedule: 'immediate', thenMs: 10_000 }
const RECOVERY = { what: 'recover', host: 0, back: 0, thenMs: 8000 } as const

/** With this seed, the second release damages the data. */
const play = (steps: ApplicationStep[], Daemon?: typeof SimulatedDaemon) =>
  playApplication({ seed: 1, hosts: 1, steps: [RELEASE, RELEASE, ...steps], endsWhenHealthy: true }, Daemon)

async function assertFound(steps: ApplicationStep[], Faulty: typeof SimulatedDaemon, kind: RegExp): Promise<void> {
  assert.deepEqual((await play(steps)).breaches, [])
  const { breaches } = await play(steps, Faulty)
  assert.match(breaches.find(({ rule }) => rule === 'law 22')?.kind ?? 'no breach', kind)
}

/** Returns a daemon whose core gives the host other commands. */
const rewriting = (rewrite: (command: HostCommand) => HostCommand[]): typeof SimulatedDaemon =>
  class extends SimulatedDaemon {
    override step(event: Event, now: number): Effect[] {
      const toEffects = (effect: Effect): Effect[] =>
        effect.type === 'run' ? rewrite(effect.command).map((command) => ({ ...effect, command })) : [effect]
      return super.step(event, now).flatMap(toEffects)
    }
  }

/** Returns a daemon whose core is altered before each step. */
const altering = (alter: (object: HostedObject, daemon: SimulatedDaemon) => void): typeof SimulatedDaemon =>
  class extends SimulatedDaemon {
    override step(event: Event, now: number): Effect[] {
      const object = this.queries.objects.get(OBJECT) as HostedObject | undefined
      if (object !== undefined) alter(object, this)
      return super.step(event, now)
    }
  }

const DeletingDaemon = rewriting((command) =>
  command.command === 'clean' && command.keep > 1
    ? [{ command: 'abandon', object: command.object, attempt: command.keep - 1 }, command]
    : [command]
)

const PretendingDaemon = rewriting((command) => {
  if (command.command !== 'transform') return [command]
  const { recovery: _, ...plain } = command
  return [plain]
})

/** It takes every stored order for one that names its present process. */
const RepeatingDaemon = altering(({ host }, { queries }) => {
  for (const { body } of queries.directives) {
    const order = recoveryOrderOf(body)
    if (order !== undefined) order.incarnation = host.incarnation
  }
})

/** It stores the result and the new directory only in memory. */
const ForgettingDaemon = altering((object) => {
  object.commitRecovery = (attempt, recovery) => {
    object.persistState({ ...object.state, recovery })
    object.state = { ...object.state, current: { ...object.state.current!, attempt } }
  }
})

/** It does not start the object again after a recovery has failed. */
const ResigningDaemon = altering(({ current, isRecovering }) => {
  if (isRecovering) current.start = () => undefined
})

describe('law 22 of the application swarm', function () {
  this.timeout(120_000)

  for (const kills of ['peer', 'process'] as const)
    it(`L57: it holds if the ${kills} is killed at any step of a recovery`, async () => {
      const sides = ['begins', 'ends'] as const
      const ambushes = RECOVERY_STEPS.flatMap((step) => sides.map((side): RecoveryAmbush => ({ kills, step, side })))
      const { breaches, lines } = await play(ambushes.map((ambush) => ({ ...RECOVERY, ambush, thenMs: 20_000 })))
      assert.deepEqual([breaches, lines.filter((line) => line.includes('AMBUSH')).length], [[], ambushes.length])
    })

  it('L57: it holds in a drawn episode', async () => {
    const { breaches, premises } = await playApplication(drawEpisodeWithRecoveries(3))
    assert.deepEqual([breaches, premises.has('law 22: a recovery brings lost writes back')], [[], true])
  })

  it('a switch that deletes the state that it has replaced breaks it', () =>
    assertFound([], DeletingDaemon, /destroys the last copy/))

  it('a recovery that commits without the earlier data breaks it', () =>
    assertFound([RECOVERY], PretendingDaemon, /neither as it was nor recovered/))

  it('a peer that obeys an order again after a restart breaks it', () =>
    assertFound(
      [RECOVERY, { what: 'off', host: 0, isClean: false, thenMs: 0 }, { what: 'on', host: 0, thenMs: 10_000 }],
      RepeatingDaemon,
      /order of another process/
    ))

  it('a recovery whose result is durable before its commit breaks it', () =>
    assertFound(
      [{ ...RECOVERY, ambush: { kills: 'peer', step: 'serve', side: 'begins' } }],
      ForgettingDaemon,
      /has not taken place/
    ))

  it('a failed recovery that leaves the object stopped breaks it', () =>
    assertFound(
      [{ ...RECOVERY, ambush: { kills: 'process', step: 'transform', side: 'begins' } }],
      ResigningDaemon,
      /leaves the object stopped/
    ))
})
