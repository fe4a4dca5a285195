/** Scenarios that are drawn from a seed. */
import assert from 'node:assert/strict'
import { FIRST_SEED_WITH_INDEPENDENT_HOSTS } from '../../../sim/random/independent-hosts.ts'
import { FIRST_SEED_WITH_MIGRATIONS } from '../../../sim/random/migrations.ts'
import { drawScenario, freshSeed } from '../../../sim/random/scenario.ts'
import { FIRST_SEED_WITH_SHARED_CODE } from '../../../sim/random/shared-code.ts'

describe('sim/random/scenario', () => {
  it('a fleet of a given size has only complete groups, because a single leftover member would wait forever', () => {
    for (let seed = 1; seed <= 20; seed++) {
      for (const [asked, peers] of [
        [36, [36]],
        [20, [20]],
        [7, [5, 4, 6]]
      ] as const) {
        const { scenario } = drawScenario(seed, asked)
        assert.equal(scenario.peers % scenario.groupSize, 0)
        assert.ok((peers as readonly number[]).includes(scenario.peers), `${scenario.peers} peers instead of ${asked}`)
      }
    }
  })

  it('M11: only seeds above a threshold have independent hosts, so that the earlier seeds keep their scenarios', () => {
    const countFrom = (first: number): number =>
      Array.from({ length: 40 }, (_, at) => drawScenario(first + at).scenario).filter(({ actions }) =>
        actions.some((one) => one.what === 'upgrade' && one.isRelease)
      ).length
    assert.equal(countFrom(FIRST_SEED_WITH_INDEPENDENT_HOSTS - 40), 0)
    assert.ok(countFrom(FIRST_SEED_WITH_INDEPENDENT_HOSTS) > 0)
  })

  it('M11: only seeds above a threshold have migrateOnce', () => {
    const countFrom = (first: number): number =>
      Array.from({ length: 40 }, (_, at) => drawScenario(first + at).scenario).filter(({ actions }) =>
        actions.some((one) => one.what === 'upgrade' && one.migrateOnce !== undefined)
      ).length
    assert.equal(countFrom(FIRST_SEED_WITH_MIGRATIONS - 40), 0)
    assert.ok(countFrom(FIRST_SEED_WITH_MIGRATIONS) > 0)
  })

  it('M11: only seeds above a threshold have releases that refer to earlier bundles', () => {
    const countFrom = (first: number): number =>
      Array.from({ length: 40 }, (_, at) => drawScenario(first + at).scenario).filter(({ actions }) =>
        actions.some((one) => one.what === 'upgrade' && one.sharesCode !== undefined)
      ).length
    assert.equal(countFrom(FIRST_SEED_WITH_SHARED_CODE - 40), 0)
    assert.ok(countFrom(FIRST_SEED_WITH_SHARED_CODE) > 0)
  })

  it('fresh seeds differ from second to second', () => {
    assert.notEqual(freshSeed(1_800_000_000_000), freshSeed(1_800_000_001_000))
    assert.equal(freshSeed(1_800_000_000_000), freshSeed(1_800_000_000_999))
  })
})
