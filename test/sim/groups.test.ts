/** Tests groups in fleets in which each peer knows only a small part of the fleet. */
import assert from 'node:assert/strict'
import { run } from '../../sim/fleet/simulator.ts'
import { scenario } from '../../sim/scenario.ts'

describe('groups in simulated fleets', () => {
  for (const kind of ['open', 'private'])
    it(`${kind} fleet: members that have never met find each other, and upgrade one at a time${kind === 'open' ? '' : ' @long'}`, () => {
      const limits = { view: 16, strangers: 8, passive: 6 }
      const lean = { strict: false, history: 0, writesPerSecond: 0, limits }
      const result = run(scenario({ seed: 5, peers: 120, private: kind === 'private', durationMs: 3_600_000, ...lean }))
      assert.deepEqual(
        result.violations.map(({ text }) => text),
        []
      )
      assert.equal(result.groupDownMax, 1)
    })
})
