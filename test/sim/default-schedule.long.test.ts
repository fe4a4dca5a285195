/** How many peers of large fleets a bad version reaches: the bounds of docs/internals/simulation.md. */
import assert from 'node:assert/strict'
import { waves } from '../../src/schedule/dsl.ts'
import type { Schedule } from '../../src/schedule/schedule.ts'
import { withWaveGuard } from '../../src/schedule/wave-guards.ts'
import { countTries } from './bad-version.ts'
import { describeDefaultBounds } from './default-bounds.ts'

describeDefaultBounds(1_000)

describe('a version that fails on one peer in a hundred, with waves, in a fleet of 1,000', function () {
  this.timeout(3_600_000)
  const growing: Schedule = { when: waves([0.01, 0.1, 0.5, 1], { every: '10m' }), constraints: [] }

  it('with the guard that pack adds it stops before the last wave; without it most peers try it', () => {
    const tries = (schedule: Schedule) => countTries({ seed: 7, peers: 1_000, schedule, share: 0.01 })
    assert.ok(tries(withWaveGuard(growing, [])) < 550)
    // Few peers see a failure without a guard, but those remember it (S58), and keep waiting for their wave.
    const unguarded = tries(growing)
    assert.ok(unguarded > 900 && unguarded < 1_000, `${unguarded} peers`)
  })
})
