/** What a worker that keeps crashing does to a roll-out on simulated hosts (SPEC Y39). All times are virtual. */
import assert from 'node:assert/strict'
import type { Machine } from '../../sim/machine/machine.ts'
import { MINUTE_MS, releasedAt, Tills } from './tills.ts'

const CRASHING = { names: ['jobs'], crashes: 2, reason: 'the worker jobs: it exited with code 1' }
const report = (host: Machine, version: number, crashing: typeof CRASHING | undefined): void =>
  host.onEvent({ type: 'workers', object: 'Thingv1', version, crashing })

/** Returns the canary of version 2, whose worker keeps crashing. */
function breakCanary(tills: Tills): Machine {
  const [canary] = tills.rank(2) as [Machine]
  tills.untilCurrent(2, releasedAt(3), [canary])
  tills.advance(tills.now + 5_000)
  report(canary, 2, CRASHING)
  return canary
}

describe('a worker that keeps crashing', () => {
  it('Y39: halts its version while its host serves, also after a restart of that peer, until it has recovered', () => {
    const tills = new Tills(5)
    const canary = breakCanary(tills)
    tills.advance(tills.now + 20 * MINUTE_MS)
    canary.crash()
    canary.boot()
    tills.advance(tills.now + 30 * MINUTE_MS)
    assert.deepEqual([tills.listTries(2).length, tills.runs(canary, 2)], [1, true])
    report(canary, 2, undefined)
    tills.untilCurrent(2, tills.now + 10 * MINUTE_MS)
  })

  it('Y39: cannot escape the soak by waiting for a long job of the old worker', () => {
    const tills = new Tills(5)
    const [canary] = tills.rank(2) as [Machine]
    const publish = (more: { awaitsEarlier?: true }): void => {
      const workers = { Thingv1: [{ name: 'jobs', version: 2, state: 'starting' as const, ...more }] }
      canary.onEvent({ type: 'annex', fields: { workers } })
      report(canary, 2, undefined)
    }
    tills.untilCurrent(2, releasedAt(3), [canary])
    publish({ awaitsEarlier: true })
    tills.advance(tills.now + 10 * MINUTE_MS)
    publish({})
    tills.advance(tills.now + MINUTE_MS / 2)
    assert.equal(tills.listTries(2).length, 1)
    tills.untilCurrent(2, tills.now + 3 * MINUTE_MS)
  })

  it('Y39: does not halt the correction, even if a report arrives late', () => {
    const tills = new Tills(5, [{}, { replaces: 1 }])
    const canary = breakCanary(tills)
    tills.untilCurrent(3, releasedAt(3) + 5 * MINUTE_MS, [canary])
    report(canary, 2, CRASHING)
    tills.untilCurrent(3, releasedAt(3) + 5 * MINUTE_MS)
    assert.deepEqual([tills.listTries(2).length, canary.objects['Thingv1']!.crashes], [1, undefined])
  })
})
