/** Plays every order of two events on three simulated hosts, and then follows only the remedies that the status prints. */
import assert from 'node:assert/strict'
import type { ApplicationDeed, ApplicationStep } from '../../../../sim/swarm/application-episode.ts'
import { playApplication } from './play.ts'

const RELEASE = { what: 'deploy', schedule: 'default', migrateOnce: { durationMs: 3000, ending: 'succeeds' } } as const

const FIRST: ApplicationStep[] = [
  { ...RELEASE, thenMs: 60_000 },
  { what: 'back-up', thenMs: 0 }
]

const OPENINGS: Record<string, ApplicationStep[]> = {
  'a halted canary': [{ ...RELEASE, fault: 'errors', thenMs: 90_000, until: 'halted' }],
  'crashes of a good release on one host': [
    { ...RELEASE, thenMs: 400_000, until: 'proven' },
    { what: 'trouble', kind: 'crashes', host: 'reporter', lastsMs: 400_000, thenMs: 30_000 }
  ]
}

const EVENTS: ApplicationDeed[] = [
  RELEASE,
  ...(['deploy-side', 'add', 'undo'] as const).map((what) => ({ what })),
  ...(['lose', 'remove', 'restore'] as const).map((what) => ({ what, host: 'reporter' as const })),
  ...(['abort', 'retry'] as const).map((what) => ({ what, back: 0 })),
  { what: 'damage', host: 'bystander' }
]

describe('the printed remedies lead on', () => {
  for (const [name, opening] of Object.entries(OPENINGS))
    for (const first of EVENTS)
      it(`L52: after ${name}, "${first.what}" and any other event`, async () => {
        for (const second of EVENTS) {
          const steps = [...FIRST, ...opening, { ...first, thenMs: 15_000 }, { ...second, thenMs: 15_000 }]
          const { breaches } = await playApplication({ seed: 1, hosts: 3, steps, endsWhenHealthy: true })
          assert.deepEqual(breaches, [], `after "${second.what}": ${breaches[0]?.text}`)
        }
      })
})
