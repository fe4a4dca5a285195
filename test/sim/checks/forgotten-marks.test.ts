import assert from 'node:assert/strict'
import { run } from '../../../sim/fleet/simulator.ts'
import { drawScenario } from '../../../sim/random/scenario.ts'
import { PeerContext } from '../../../src/overlay/protocol/peer-context.ts'

/** Returns the first violation in a series of small random fleets. */
function firstFound(seeds: number) {
  for (let seed = 1; seed <= seeds; seed++) {
    const [first] = run(drawScenario(seed, 6).scenario, { rechecks: 10 }).violations
    if (first !== undefined) return `${first.rule} ${first.text}`
  }
  return undefined
}

describe('sim/checks/forgotten-marks (SPEC M76)', () => {
  const { report } = PeerContext.prototype
  afterEach(() => {
    PeerContext.prototype.report = report
  })

  it('finds nothing in the unmodified core @long', () => assert.equal(firstFound(1), undefined))

  for (const [forgotten, component] of [
    ['contacts', 'membership|grantReports|objects'],
    ['epoch', 'census'],
    ['bundles', 'objects']
  ])
    it(`finds that "${forgotten}" is not reported${forgotten === 'bundles' ? '' : ' @long'}`, () => {
      PeerContext.prototype.report = function (change) {
        if (change !== forgotten) report.call(this, change)
      }
      assert.match(firstFound(8) ?? 'nothing', new RegExp(`^M76 .*, (${component}) would `))
    })
})
