/** SPEC U21, H16: the round trips of drawn values through packed bundles, their rollback, and real peers. */
import assert from 'node:assert/strict'
import { LiveFleet } from '../../../harness/fleet.ts'
import { startHere, startPeers } from './round-trip-subjects.ts'
import { playRoundTrips } from './round-trips.ts'

describe('round trips of drawn values through bundles', function () {
  this.timeout(600_000)
  const fleet = LiveFleet.ofEachTest()

  it('U21, H16: each value comes back equal, or is refused before it is executed', async () => {
    const start = (sources: string[]) => startHere(fleet.directory, sources)
    const { kept, refused } = await playRoundTrips(fleet.directory, 2, { methods: 40, hasRollback: true }, start)
    assert.ok(kept > refused && refused > 0)
  })

  it('U21, H16: on two peers, each value comes back equal, or is refused before it is executed', async () => {
    const size = { methods: 30, hasRollback: true }
    const { kept, refused } = await playRoundTrips(fleet.directory, 6, size, (sources) => startPeers(fleet, sources))
    assert.ok(kept > refused && refused > 0)
  })
})
