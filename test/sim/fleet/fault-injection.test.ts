import assert from 'node:assert/strict'
import { Simulator } from '../../../sim/fleet/simulator.ts'
import { scenario } from '../../../sim/scenario.ts'
import { manual } from '../../../src/schedule/dsl.ts'

describe('sim/fleet/fault-injection', () => {
  it('M11: a call at a newer version makes the callee start a future simulation object for each of its objects', () => {
    const calm = scenario({ seed: 1, peers: 3, lineages: ['Thing', 'Other'] })
    // Version 2 is never approved, so only a call can start its future simulation objects.
    const waiting = { when: manual(), constraints: [] }
    const actions = calm.actions.map((one) => (one === calm.actions.at(-1) ? { ...one, schedule: waiting } : one))
    const simulator = new Simulator(
      { ...calm, actions, faults: [{ atMs: 60_000, what: 'call', node: 1, from: 0 }] },
      {}
    )
    simulator.advance(90_000)
    for (const object of ['Thingv1', 'Otherv1']) {
      const futures = simulator.machines.map(({ host }) => host.links(object)?.future)
      assert.deepEqual(futures, [[], [2], []], object)
    }
    assert.deepEqual(simulator.checkers.violations, [])
  })
})
