/** The code that real cores keep for `undo --to` (SPEC B13). */
import assert from 'node:assert/strict'
import { listReturnable } from '../../../../node/peer/status/remedies/rollback-choice.ts'
import { convertValues } from '../../../../node/peer/store/earlier-releases.ts'
import type { PeerInit } from '../../../../src/overlay/protocol/peer-defaults.ts'
import { RELEASE_FACTS } from '../../../../src/overlay/protocol/snapshot.ts'
import { ReleaseLedger } from '../../../../src/overlay/rollout/applications/release-ledger.ts'
import type { StoredMemory } from '../../../../src/overlay/rollout/applications/release-memory.ts'
import type { Entry } from '../../../../src/upgrade/manifest.ts'
import { HOSTS, ServiceHosts } from '../rollout/service-hosts.ts'

/** It is longer than any delay of a deletion. */
const HALF_HOUR_MS = 30 * 60_000
const CURRENT = { 'peer-a': '0.10.0', 'peer-b': '0.10.0' }

const initOf = (keepReleases?: number): Partial<PeerInit> => ({
  isLean: false,
  annex: { release: '0.10.0' },
  limits: { roundMaxMs: HALF_HOUR_MS, ...(keepReleases !== undefined && { keepReleases }) }
})

function open(releases: number, keepReleases?: number): ServiceHosts {
  const hosts = new ServiceHosts(CURRENT, initOf(keepReleases))
  for (let count = 0; count < releases; count++) hosts.ship('Shop')
  return hosts
}

/** The keepers store a first version for good, because it might be that of a hand-written program (B2). */
function listStored({ network }: ServiceHosts, host = 'peer-a'): number[] {
  const { pieces } = network.peer(host).queries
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

  it('include the code of the earlier states of a host, for as long as it keeps them', () => {
    const hosts = open(2, 0)
    hosts.network.step('peer-a', { type: 'earlier-states', states: [{ object: 'Shop', version: 2 }] })
    for (let count = 0; count < 4; count++) hosts.ship('Shop')
    assert.deepEqual(listStoredLater(hosts), [1, 2, 5, 6])
    hosts.network.step('peer-a', { type: 'earlier-states', states: [] })
    assert.deepEqual(listStoredLater(hosts), [1, 5, 6])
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
    const wereAborted = hosts.status().log.flatMap(({ version, wasAborted }) => (wasAborted ? version : []))
    assert.deepEqual(wereAborted, [aborted.version])
  })

  it('are found in what upstart-peer 0.9.0 has stored, which has only the last four facts', () => {
    const hosts = open(6)
    for (const host of HOSTS) {
      const { durable } = hosts.network.driver(host)
      const { facts, soaks } = durable.get(RELEASE_FACTS) as StoredMemory
      const converted = convertValues(new Map([[RELEASE_FACTS, { facts, soaks }]]), 0).get(
        RELEASE_FACTS
      ) as StoredMemory
      // A running peer also learns the facts again, which would hide a conversion that ignores them.
      const ledger = new ReleaseLedger(hosts.network.peer(host).queries.log, converted.facts, converted.served)
      assert.deepEqual(ledger.listEverServed('Shop'), [6, 5, 4, 3])
      durable.set(RELEASE_FACTS, converted)
      hosts.network.restart(host)
    }
    assert.deepEqual(listStoredLater(hosts), [1, 3, 4, 5, 6])
  })

  it('stay on every host, although each bundle has only three keepers', () => {
    const hosts = open(0, 3)
    const others = ['peer-c', 'peer-d']
    for (const name of others) hosts.network.add(name, initOf(3))
    for (const [at, name] of others.entries())
      for (const known of [...HOSTS, ...others.slice(0, at)]) hosts.network.join(name, known)
    hosts.settle()
    for (let count = 0; count < 5; count++) hosts.ship('Shop')
    hosts.network.run(HALF_HOUR_MS)
    for (const host of [...HOSTS, ...others])
      assert.deepEqual(
        listStored(hosts, host).filter((version) => version > 1),
        [3, 4, 5]
      )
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
