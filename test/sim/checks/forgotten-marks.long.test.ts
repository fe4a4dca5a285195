/** Plants more kinds of missed notifications than forgotten-marks.test.ts does. */
import assert from 'node:assert/strict'
import { run } from '../../../sim/fleet/simulator.ts'
import { drawScenario } from '../../../sim/random/scenario.ts'
import { PeerContext } from '../../../src/overlay/protocol/peer-context.ts'

/** A run may violate another rule first, in which case it is not searched for missed notifications. */
function isFound(): boolean {
  for (let seed = 1; seed <= 12; seed++)
    if (run(drawScenario(seed, 6).scenario, { rechecks: 10 }).violations[0]?.rule === 'M76') return true
  return false
}

describe('planted missed notifications (SPEC M76)', function () {
  this.timeout(300_000)
  const { report } = PeerContext.prototype
  afterEach(() => {
    PeerContext.prototype.report = report
  })

  it('finds nothing in the unmodified core', () => assert.equal(isFound(), false))

  const KINDS = ['signed', 'conditions', 'objectEvent', 'isolation', 'view', 'judgedPeers', 'nextRound', 'transfer']
  for (const forgotten of KINDS)
    it(`finds that "${forgotten}" is not reported`, () => {
      PeerContext.prototype.report = function (change) {
        if (change !== forgotten) report.call(this, change)
      }
      assert.ok(isFound())
    })
})
