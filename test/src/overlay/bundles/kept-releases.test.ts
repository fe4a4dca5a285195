/** The code that real cores keep for `undo --to` (SPEC B13). */
import assert from 'node:assert/strict'
import { listReturnable } from '../../../../node/operator/remedies/rollback-choice.ts'
import type { Entry } from '../../../../src/upgrade/manifest.ts'
import { HOSTS, ServiceHosts } from '../rollout/service-hosts.ts'

/** It is longer than any delay of a deletion. */
const HALF_HOUR_MS = 30 * 60_000
const CURRENT = { 'peer-a': '0.10.0', 'peer-b': '0.10.0' }

function open(releases: number, keepReleases?: number): ServiceHosts {
  const hosts = new ServiceHosts(CURRENT, {
    annex: { release: '0.10.0', publishesWaits: true, dropsOldCode: true },
    limits: { roundMaxMs: HALF_HOUR_MS, ...(keepReleases !== undefined && { keepReleases }) }
  })
  for (let count = 0; count < releases; count++) hosts.ship('Shop')
  return hosts
}

/** The keepers store a first version for good, because it might be that of a hand-written program (B2). */
function listStored({ network }: ServiceHosts): number[] {
  const { pieces } = network.peer('peer-a')
  return network.world.entries
    .filter(({ manifest }) => pieces.hasPieces(manifest.bundle.sha256))
    .map(({ version }) => version)
}

function listStoredLater(hosts: ServiceHosts): number[] {
  hosts.network.run(HALF_HOUR_MS)
  return listStored(hosts)
}

describe('B13 the kept releases', () => {
  it('are the last five, also after a restart, and `history` lists those that are stored', () => {
    const hosts = open(8)
    for (const host of HOSTS) hosts.network.restart(host)
    assert.deepEqual(listStoredLater(hosts), [1, 4, 5, 6, 7, 8])
    assert.deepEqual(listReturnable(hosts.status(), 'Shop'), [1, 4, 5, 6, 7])
  })

  it('do not include a release that never started, was aborted, or was rolled back', () => {
    const hosts = open(3, 4)
    hosts.ship('Shop', { failsOn: HOSTS })
    const undone = hosts.ship('Shop')
    hosts.ship('Shop', { kind: 'restore', repeats: 3, replaces: [undone] })
    const aborted = hosts.ship('Shop')
    hosts.abort(aborted)
    hosts.ship('Shop', { replaces: [aborted] })
    hosts.ship('Shop')
    assert.deepEqual(listStoredLater(hosts), [1, 2, 3, 8, 9])
    const served = hosts.status().log.flatMap(({ version, wasServed }) => (wasServed ? version : []))
    assert.deepEqual(served, [1, 2, 3, 5, 6, 7, 8, 9])
  })

  it('are counted for each application, and do not include a forgotten one', () => {
    const hosts = open(4, 3)
    for (let count = 0; count < 4; count++) hosts.ship('Blog')
    hosts.state({ what: 'forget', target: hosts.network.world.entries[1]!.hash })
    assert.deepEqual(listStoredLater(hosts), [1, 3, 4, 5, 6, 7, 8])
  })

  it('make way oldest first, for data or for a newer release, and are not fetched again', () => {
    const hosts = open(5)
    const makeRoom = (entry?: Entry): number[] => {
      const bundle = entry?.manifest.bundle.sha256
      hosts.network.step('peer-a', { type: 'make-room', request: 1, bundle, isUploaded: false })
      return listStored(hosts)
    }
    const [, second, third] = hosts.network.world.entries
    assert.deepEqual(makeRoom(), [2, 3, 4, 5])
    assert.deepEqual(makeRoom(second), [2, 3, 4, 5])
    assert.deepEqual(makeRoom(third), [3, 4, 5])
    assert.deepEqual(makeRoom(), [4, 5])
    assert.deepEqual(makeRoom(), [4, 5])
    hosts.ship('Blog')
    assert.deepEqual(listStoredLater(hosts), [4, 5, 6])
  })
})
