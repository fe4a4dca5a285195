import assert from 'node:assert/strict'
import { rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { DISK_IS_FULL } from '../../../../node/peer/daemon/event-loop.ts'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'
import { smallDisk } from '../store/small-disk.ts'

describe('a peer whose disk stays full (SPEC D40)', function () {
  this.timeout(180_000)
  const fleet = LiveFleet.ofEachTest()

  it('serves, is reported by another peer, and continues by itself when there is space', async function () {
    const disk = smallDisk(160)
    if (disk === undefined) return this.skip() // lacks: the right to mount
    try {
      symlinkSync(disk.directory, join(fleet.directory, 'full'))
      const other = await fleet.spawn('other', 'g0')
      const full = await fleet.spawn('full', 'g1')
      const atOther = await fleet.client(other.addresses)
      const atFull = await fleet.client(full.addresses)
      await fleet.rosters(atOther, 2)
      await atOther.injectUpgrade(await fleet.pack('', await fleet.variant('v1', 'v1', [])))
      await until('version 1 runs', async () => allAt(await atOther.status(), 'IntSet', 1, 2))
      const get = () =>
        atFull.call({ class: 'IntSet', version: 1, method: 'contains', args: [1], to: { peer: full.peer } })
      await atFull.call({ class: 'IntSet', version: 1, method: 'insert', args: [1], to: { peer: full.peer } })

      // A log that keeps growing takes the reserve as soon as the store frees it.
      rmSync(join(disk.directory, 'ballast'))
      disk.fill(0)
      await atOther.injectUpgrade(await fleet.pack('', await fleet.variant('v2', 'trivial', [])))
      const faultsAtOther = async () =>
        (await atOther.status()).peers.find(({ peer }) => peer === full.peer)?.faults ?? []
      await until('the other peer knows', async () =>
        (await faultsAtOther()).some(({ text }) => text.includes(DISK_IS_FULL))
      )
      assert.equal(await get(), true)
      const roster = fleet.statement({ what: 'roster', group: 'g1', number: 2, members: [full.peer] })
      await assert.rejects(atFull.injectStatement(roster), { name: 'NoSpace' })
      assert.ok((await atFull.status()).problems?.some(({ source, grade }) => source === '--data' && grade === 'bad'))

      disk.free()
      await until('version 2 runs', async () => allAt(await atOther.status(), 'IntSet', 2, 2), 120_000)
      await until('the fault is gone', async () =>
        (await faultsAtOther()).every(({ text }) => !text.includes(DISK_IS_FULL))
      )
      assert.equal(full.process.exitCode, null)
    } finally {
      disk.remove()
    }
  })
})
