/** Sends many new random streams of requests through real peers (SPEC Y26). */
import { LiveFleet } from '../../../harness/fleet.ts'
import { searchSeeds } from '../../../search-seeds.ts'
import { describeConformance } from './conformance.ts'
import { type MirrorFleet, startMirrorFleet } from './mirror-fleet.ts'

describe('conformance of the proxy between real peers, with new seeds', function () {
  this.timeout(600_000)
  const fleet = LiveFleet.ofSuite()
  let mirror: MirrorFleet
  before(async () => {
    mirror = await startMirrorFleet(fleet)
  })

  describeConformance({
    portOf: (path) => mirror.ports[path],
    streams: 150,
    firstSeed: searchSeeds(1)[0]!,
    invalidStep: 1,
    longBytes: 1_200_000
  })
})
