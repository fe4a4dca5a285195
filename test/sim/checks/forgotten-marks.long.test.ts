/** Plants more kinds of missed notifications than forgotten-marks.test.ts does. */
import assert from 'node:assert/strict'
import { run } from '../../../sim/fleet/simulator.ts'
import { drawScenario } from '../../../sim/random/scenario.ts'
import { PeerContext } from '../../../src/overlay/protocol/peer-context.ts'

const SEEDS = Array.from({ length: 12 }, (_, index) => index + 1)
/** Few scenarios depend on one of these notifications alone, and none of the first seeds does. */
const RARE_SEEDS: Record<string, number[]> = { isolation: [13], view: [14] }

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

  const KINDS = ['signed', 'conditions', 'objectEvent', 'isolation', 'view', 'judgedPeers', 'nextRound', 'transfer']
  for (const forgotten of KINDS)
    it(`finds that "${forgotten}" is not reported, with a seed that finds nothing in the unmodified core`, () => {
      PeerContext.prototype.report = function (change) {
        if (change !== forgotten) report.call(this, change)
      }
      const seed = (RARE_SEEDS[forgotten] ?? SEEDS).find(finds)
      PeerContext.prototype.report = report
      assert.ok(seed !== undefined)
      assert.ok(innocent.has(seed) || !finds(seed), `seed ${seed}`)
      innocent.add(seed)
    })
})
