/** SPEC D34: which bundles a backup may omit. */
import assert from 'node:assert/strict'
import { findSpareBundles } from '../../../../node/peer/daemon/hint-writer.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { Entry } from '../../../../src/upgrade/manifest.ts'

const VERSIONS = [1, 2, 3, 4, 5, 6, 7, 8]
const KEPT = VERSIONS.map((version) => ({ version, manifest: { bundle: { sha256: `bundle-${version}` } } }) as Entry)

/** Returns the bundles that a peer omits if each of its neighbours keeps the given versions. */
function listOmitted(id: string, neighbours: string[], keeps = VERSIONS): string[] {
  const core = {
    id,
    neighbours: { all: () => neighbours, isConnected: () => true },
    statements: { leaveOrders: () => [] },
    annexOf: () => ({ keeps })
  }
  return findSpareBundles(core as unknown as PeerQueries, KEPT)
}

describe('the bundles that a backup omits', () => {
  for (const peers of [
    ['a', 'b'],
    ['a', 'b', 'c']
  ])
    it(`D34: exactly one of ${peers.length} connected peers that keep a bundle includes it`, () => {
      const omitted = peers.map((id, index) => listOmitted(id, peers.toSpliced(index, 1)))
      for (const { manifest } of KEPT)
        assert.equal(omitted.filter((bundles) => !bundles.includes(manifest.bundle.sha256)).length, 1)
    })

  it('D34: a peer omits no bundle that only it keeps', () => {
    assert.deepEqual(listOmitted('a', ['b', 'c'], []), [])
  })
})
