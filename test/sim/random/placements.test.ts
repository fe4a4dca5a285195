import assert from 'node:assert/strict'
import { run } from '../../../sim/fleet/simulator.ts'
import { FIRST_SEED_WITH_PLACEMENTS } from '../../../sim/random/placements.ts'
import { drawScenario } from '../../../sim/random/scenario.ts'

const drawPlaced = (first: number) =>
  Array.from({ length: 60 }, (_, at) => drawScenario(first + at, 6))
    .filter(({ summary }) => summary.includes('placements'))
    .map(({ scenario }) => scenario)

describe('random scenarios with placements', () => {
  it('M11: some new seeds place their classes, hasten them and change labels, and no earlier seed does', () => {
    const placed = drawPlaced(FIRST_SEED_WITH_PLACEMENTS)
    assert.ok(placed.some(({ actions }) => actions.some(({ what }) => what === 'hasten')))
    assert.ok(placed.some(({ faults }) => faults.some((one) => 'labels' in one)))
    assert.deepEqual(drawPlaced(1), [])
  })

  it('M98: they keep every rule @long', function () {
    this.timeout(300_000)
    for (const scenario of drawPlaced(FIRST_SEED_WITH_PLACEMENTS))
      assert.deepEqual(run(scenario).violations, [], `seed ${scenario.seed}`)
  })
})
