/** Counts what real peers transfer over lines with delay, loss and a limited rate (SPEC O7). `scripts/bench downloads` times them. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { DownloadFleet, SITES } from '../../../harness/download-fleet.ts'
import { HostNetwork } from '../../../harness/host-network.ts'
import { missingLineTools } from '../../../harness/line.ts'

describe('downloads over real lines (SPEC O7; real network)', function () {
  this.timeout(600_000)
  let fleet: DownloadFleet
  beforeEach(async function () {
    if (missingLineTools().length > 0) return this.skip() // lacks: wirefilter and ping
    const network = await HostNetwork.create()
    if (network === undefined) return this.skip() // lacks: the right to make network namespaces
    fleet = new DownloadFleet(network)
  })
  afterEach(() => fleet?.close())

  it('distant hosts on fast lines do not wait for a host on a slow line', async () => {
    await fleet.open([...SITES.far.slice(0, 3), { delayMs: 300, downMbit: 0.25, upMbit: 0.25, loss: 0.01 }])
    const pieces = await fleet.peers[0]!.call.release(12e6)
    const [, , , slow] = await fleet.until('the fast hosts have all pieces', (all) =>
      all.slice(1, 3).every(({ storedPieces }) => storedPieces === pieces)
    )
    assert.ok(slow!.storedPieces < pieces / 4, `the slow host has ${slow!.storedPieces} of ${pieces} pieces`)
  })

  it('a source that is the bottleneck sends at most two copies to eight receivers', async () => {
    // The uplink is so slow that it remains the bottleneck if the CPUs are busy.
    await fleet.open([{ upMbit: 2 }, ...SITES.eight.slice(1)])
    const { copies } = await fleet.download(10e6)
    assert.ok(copies.source <= 2, `${copies.source} copies`)
  })

  it('three hosts behind one line download about one copy over it, and upload little', async () => {
    await fleet.open(SITES.shop)
    const { copies } = await fleet.download(16e6)
    assert.ok(copies.down <= 1.5 && copies.up <= 0.2, JSON.stringify(copies))
  })

  const slow = { delayMs: 50, downMbit: 0.128, upMbit: 0.128, queueMs: 2000 }
  for (const [who, sites] of Object.entries({ receiver: [{ hosts: 4 }, slow], source: [slow, { hosts: 4 }] }))
    it(`a ${who} on a line of 128 kbit/s keeps its connections`, async () => {
      await fleet.open(sites)
      const disconnections = async () => (await fleet.progress()).map((one) => one.disconnections)
      const before = await disconnections()
      await fleet.download(1e6)
      assert.deepEqual(await disconnections(), before)
    })

  it('a download from a distant source resumes after kill -9', async () => {
    await fleet.open([{}, { delayMs: 140, downMbit: 4 }])
    const pieces = await fleet.peers[0]!.call.release(8e6)
    const [, before] = await fleet.until('a third has arrived', (all) => all[1]!.storedPieces > pieces / 3)
    const { process } = fleet.peers[1]!
    process.kill('SIGKILL')
    await once(process, 'exit')
    await fleet.start(1)
    const [, after] = await fleet.until('the rest has arrived', (all) => all[1]!.unpackedAt > 0)
    assert.ok(after!.storedPieces > 0, 'the download had ended before the kill')
    assert.ok(before!.storedPieces + after!.storedPieces <= pieces)
  })
})
