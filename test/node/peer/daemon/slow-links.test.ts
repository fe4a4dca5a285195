/** Counts the bytes that real peers with an upload limit transfer for a bundle (SPEC O7). */
import assert from 'node:assert/strict'
import type { RunningPeer } from '../../../../node/index.ts'
import { immediateSchedule } from '../../../../sim/scenario.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { ballast, makeUpgrade } from '../../../harness/sized-upgrades.ts'

const PEERS = 3

describe('a bundle over slow links (SPEC O7; real libp2p)', function () {
  this.timeout(60_000)
  const fleet = LiveFleet.ofEachTest()

  it('each peer receives each piece once @long', async () => {
    const peers: RunningPeer[] = []
    for (let index = 0; index < PEERS; index++)
      peers.push(await fleet.embed(`p${index}`, 'g0', { uploadLimitKib: 1024 }))
    await until('all are connected', () => peers.every((peer) => peer.status().peers.length === PEERS))
    const upgrade = await makeUpgrade(fleet.keys, [], ballast(2 ** 20), immediateSchedule)
    const client = await fleet.client(peers[0]!.addresses())
    await client.injectUpgrade(upgrade)
    await until('all run it', () => peers.every((peer) => peer.status().objects['Register']?.version === 1))
    const sent = peers.reduce((sum, peer) => sum + peer.status().bundles.sentBytes, 0)
    assert.equal(sent, (PEERS - 1) * upgrade.envelope.content.bundle.length)
  })
})
