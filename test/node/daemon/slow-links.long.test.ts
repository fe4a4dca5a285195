/** Counts the bytes that real peers transfer for a bundle at five upload speeds (SPEC O7, B7). */
import assert from 'node:assert/strict'
import { immediateSchedule } from '../../../sim/scenario.ts'
import { LiveFleet, until } from '../../harness/fleet.ts'
import { ballast, makeUpgrade } from '../../harness/sized-upgrades.ts'

const PEERS = 5
/** The speed in KiB per second and the bundle size in KiB. Each transfer takes between a few seconds and a minute. */
const LINES = [
  ['256 kbit/s', 31, 1024],
  ['1 Mbit/s', 122, 2048],
  ['10 Mbit/s', 1221, 8192],
  ['100 Mbit/s', 12_207, 16_384],
  ['1 Gbit/s', 122_070, 16_384]
] as const

describe('a bundle over links of five speeds (SPEC O7; real libp2p)', function () {
  this.timeout(600_000)
  const fleet = LiveFleet.ofEachTest()

  for (const [name, uploadLimitKib, kib] of LINES)
    it(`${name}: each peer receives each piece once`, async () => {
      for (let index = 0; index < PEERS; index++) await fleet.embed(`p${index}`, 'g0', { uploadLimitKib })
      const { peers } = fleet
      await until('all are connected', () => peers.every((peer) => peer.status().peers.length === PEERS))
      const upgrade = await makeUpgrade(fleet.keys, [], ballast(kib * 1024), immediateSchedule)
      const client = await fleet.client(peers[0]!.addresses())
      await client.injectUpgrade(upgrade)
      const isRun = () => peers.every((peer) => peer.status().objects['Register']?.version === 1)
      await until('all run it', isRun, 500_000)
      const sent = peers.reduce((sum, peer) => sum + peer.status().bundles.sentBytes, 0)
      assert.equal(sent, (PEERS - 1) * upgrade.envelope.content.bundle.length)
    })
})
