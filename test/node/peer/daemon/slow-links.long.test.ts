/** Counts the bytes that real peers transfer for a bundle at five upload speeds (SPEC O7). */
import assert from 'node:assert/strict'
import { immediateSchedule } from '../../../../sim/scenario.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { ballast, makeUpgrade } from '../../../harness/sized-upgrades.ts'

const PEERS = 5
/** The speed in KiB per second and the bundle size in KiB. At the lowest speed, a single piece takes eight seconds. */
const SLOW_LINKS = [
  ['256 kbit/s', 31, 512],
  ['1 Mbit/s', 122, 2048],
  ['10 Mbit/s', 1221, 8192]
] as const
const FAST_LINKS = [
  ['100 Mbit/s', 12_207, 16_384],
  ['1 Gbit/s', 122_070, 16_384]
] as const

/** Sends a bundle through a new fleet. Returns how many copies of the bundle its peers have sent in total. */
async function countCopies(uploadLimitKib: number, kib: number): Promise<number> {
  const fleet = await LiveFleet.create()
  try {
    for (let index = 0; index < PEERS; index++) await fleet.embed(`p${index}`, 'g0', { uploadLimitKib })
    const { peers } = fleet
    await until('all are connected', () => peers.every((peer) => peer.status().peers.length === PEERS))
    const upgrade = await makeUpgrade(fleet.keys, [], ballast(kib * 1024), immediateSchedule)
    const client = await fleet.client(peers[0]!.addresses())
    await client.injectUpgrade(upgrade)
    const isRun = () => peers.every((peer) => peer.status().objects['Register']?.version === 1)
    await until('all run it', isRun, 500_000)
    const sent = peers.reduce((sum, peer) => sum + peer.status().bundles.sentBytes, 0)
    return sent / upgrade.envelope.content.bundle.length
  } finally {
    await fleet.close()
  }
}

describe('a bundle over links of five speeds (SPEC O7; real libp2p)', function () {
  this.timeout(600_000)

  // These fleets mostly wait, so they run concurrently.
  it(`${SLOW_LINKS.map(([name]) => name).join(', ')}: each peer receives each piece once`, async () => {
    const copies = await Promise.allSettled(SLOW_LINKS.map(([, speed, kib]) => countCopies(speed, kib)))
    assert.deepEqual(
      copies,
      SLOW_LINKS.map(() => ({ status: 'fulfilled', value: PEERS - 1 }))
    )
  })

  for (const [name, speed, kib] of FAST_LINKS)
    it(`${name}: each peer receives each piece once`, async () => {
      assert.equal(await countCopies(speed, kib), PEERS - 1)
    })
})
