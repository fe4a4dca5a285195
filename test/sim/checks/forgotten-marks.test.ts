import assert from 'node:assert/strict'
import { run } from '../../../sim/fleet/simulator.ts'
import { drawScenario } from '../../../sim/random/scenario.ts'
import { PeerContext } from '../../../src/overlay/protocol/peer-context.ts'

const found = (seed: number) =>
  run(drawScenario(seed).scenario, { rechecks: 5 }).violations.map(({ rule, text }) => `${rule} ${text}`)

describe('sim/checks/forgotten-marks (SPEC M76)', () => {
  it('components have nothing to do that no change was reported for', () => assert.deepEqual(found(4), []))

  it('finds a change that is not reported', () => {
    const { report } = PeerContext.prototype
    PeerContext.prototype.report = function (change) {
      if (change !== 'conditions') report.call(this, change)
    }
    try {
      assert.match(found(4).join(), /M76 after .* objects would /)
    } finally {
      PeerContext.prototype.report = report
    }
  })
})
