/** Plants more kinds of missed notifications than forgotten-marks.test.ts does. */
import assert from 'node:assert/strict'
import { run } from '../../../sim/fleet/simulator.ts'
import { drawScenario } from '../../../sim/random/scenario.ts'
import { PeerContext } from '../../../src/overlay/protocol/peer-context.ts'

/** For each kind of notification, the seed of a short scenario that depends on it alone. */
const KNOWN_SEEDS = {
  signed: 12,
  conditions: 36,
  objectEvent: 12,
  isolation: 10,
  view: 34,
  judgedPeers: 12,
  nextRound: 12,
  transfer: 12
}
/** These seeds are tried if a known seed no longer finds its notification, because the random draws have changed. */
const FURTHER_SEEDS = Array.from({ length: 14 }, (_, index) => index + 1)

/** A run may violate another rule first, in which case it is not searched for missed notifications. */
const finds = (seed: number): boolean =>
  run(drawScenario(seed, 6).scenario, { rechecks: 10 }).violations[0]?.rule === 'M76'

describe('planted missed notifications (SPEC M76)', function () {
  this.timeout(300_000)
  const { report } = PeerContext.prototype
  afterEach(() => {
    PeerContext.prototype.report = report
  })

  /** The seeds with which the unmodified core has passed. Most kinds are found with the same few seeds. */
  const innocent = new Set<number>()

  for (const [forgotten, known] of Object.entries(KNOWN_SEEDS))
    it(`finds that "${forgotten}" is not reported, with a seed that finds nothing in the unmodified core`, () => {
      PeerContext.prototype.report = function (change) {
        if (change !== forgotten) report.call(this, change)
      }
      const seed = [...new Set([known, ...FURTHER_SEEDS])].find(finds)
      PeerContext.prototype.report = report
      assert.ok(seed !== undefined)
      assert.ok(innocent.has(seed) || !finds(seed), `seed ${seed}`)
      innocent.add(seed)
    })
})
