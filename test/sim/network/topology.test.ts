/** Places of simulated peers. */
import assert from 'node:assert/strict'
import type { Places } from '../../../sim/environment.ts'
import { placeOf } from '../../../sim/network/topology.ts'
import { scenario } from '../../../sim/scenario.ts'

const GROUPS = 1_000

/** Returns the places of the members of each group. */
function groupsIn(shares: number[], groupsTogether: boolean): number[][] {
  const names = shares.map((_, place) => `region-${place}`)
  const delaysMs = shares.map(() => shares.map(() => 1))
  const places: Places = {
    names,
    shares,
    delaysMs,
    groupsTogether,
    linkBytesPerMs: Number.POSITIVE_INFINITY,
    localShare: 0
  }
  const fleet = scenario({ seed: 1, peers: 3 * GROUPS, groupSize: 3, places })
  return Array.from({ length: GROUPS }, (_, group) => [0, 1, 2].map((member) => placeOf(fleet, 3 * group + member)))
}

describe('sim/network/topology', () => {
  it('members of a group are spread over as many regions as their shares allow', () => {
    for (const [shares, fewest] of [
      [[0.6, 0.4], 2],
      [[0.5, 0.3, 0.2], 2],
      [[1, 1, 1, 1], 3]
    ] as const) {
      const groups = groupsIn([...shares], false)
      assert.ok(groups.every((one) => new Set(one).size >= fewest))
      const sum = shares.reduce<number>((all, share) => all + share, 0)
      for (const [place, share] of shares.entries()) {
        const found = groups.flat().filter((one) => one === place).length / (3 * GROUPS)
        assert.ok(Math.abs(found - share / sum) < 0.03, `${shares}: ${place} has ${found}`)
      }
    }
  })

  it('the members of a group can be kept in one region', () => {
    assert.ok(groupsIn([0.6, 0.4], true).every((one) => new Set(one).size === 1))
  })
})
