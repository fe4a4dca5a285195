/** Guards that `pack` adds to schedules with waves. */
import assert from 'node:assert/strict'
import {
  after,
  all,
  any,
  byClass,
  canary,
  deadline,
  guard,
  immediately,
  not,
  rolling,
  sequence,
  waves
} from '../../../src/schedule/dsl.ts'
import { blindSpots } from '../../../src/schedule/limits-of-schedules.ts'
import type { Condition, Constraint } from '../../../src/schedule/schedule.ts'
import { withWaveGuard } from '../../../src/schedule/wave-guards.ts'

const growing = waves([0.01, 0.1, 1], { every: '1h' })
const tolerant = waves([0.01, 0.1, 1], { every: '1h', success: 0.98 })
const oneAtATime = rolling({ by: 'group', unavailable: 1 })

const added = (when: Condition, constraints: Constraint[] = [oneAtATime], name = 'Cart') =>
  withWaveGuard({ when, constraints }, [name]).constraints.slice(constraints.length)

describe('schedule/wave-guards', () => {
  it('the added guard is as strict as the waves', () => {
    assert.deepEqual(added(growing), [guard({ failedAbove: 0 })])
    assert.deepEqual(added(all(tolerant, sequence(immediately(), growing))), [guard({ failedAbove: 0 })])
    assert.deepEqual(added(sequence(after({ delay: '1h' }), tolerant)), [guard({ failedAbove: 0.02 })])
  })

  it('a schedule that has a guard or has no waves is unchanged', () => {
    assert.deepEqual(added(growing, [guard({ unhealthyAbove: 0.1 })]), [])
    assert.deepEqual(added(canary({ count: 1, soak: '1h' })), [])
    assert.deepEqual(added(growing, Array(8).fill(oneAtATime)), [])
  })

  it('only the class that has the waves gets the guard', () => {
    const shared = byClass({ Cart: growing }, immediately())
    assert.deepEqual([added(shared).length, added(shared, [], 'Stock').length], [1, 0])
  })

  it('if the waves can be bypassed, `pack` reports the blind spot', () => {
    for (const when of [deadline(growing, { after: '1d' }), any(immediately(), growing), not(growing)]) {
      assert.deepEqual(added(when), [])
      assert.match(blindSpots({ when, constraints: [] }).join(), /\b64 in their wave/)
    }
    assert.doesNotMatch(blindSpots(withWaveGuard({ when: growing, constraints: [] }, ['Cart'])).join(), /64/)
  })
})
