/** SPEC U21, H16: the round trips of values that are drawn from new seeds. */
import assert from 'node:assert/strict'
import { LiveFleet } from '../../../harness/fleet.ts'
import { searchSeeds } from '../../../search-seeds.ts'
import { startHere } from './round-trip-subjects.ts'
import { playRoundTrips } from './round-trips.ts'

describe('round trips of drawn values through bundles, with new seeds', function () {
  this.timeout(600_000)
  const fleet = LiveFleet.ofEachTest()

  for (const seed of searchSeeds(3))
    it(`U21, H16: seed ${seed}: each value comes back equal, or is refused before it is executed`, async () => {
      const start = (sources: string[]) => startHere(fleet.directory, sources)
      const { kept, refused } = await playRoundTrips(fleet.directory, seed, { methods: 40, hasRollback: true }, start)
      assert.ok(kept > refused)
    })
})
