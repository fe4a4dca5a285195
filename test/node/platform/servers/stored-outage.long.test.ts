/** SPEC J3, D7, X21: this release continues an outage that an earlier release began. */
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { FrozenRelease, releasesSince } from '../../../harness/frozen-release.ts'
import { busyFile, CLUSTER_MEMBERS, startCluster } from '../../../rigs/release-fixtures/cluster.ts'
import { askLedger } from '../../../rigs/release-fixtures/ledger.ts'
import { inProcess } from '../../cli/in-process.ts'

for (const name of releasesSince('0.4.0-538c682e'))
  describe(`the outage that release ${name} stored (SPEC J3, D7; real peers)`, function () {
    this.timeout(300_000)
    let release: FrozenRelease
    let fleet: LiveFleet
    const file = (path: string): string => join(release.file('cluster'), path)

    before(() => {
      release = new FrozenRelease(name, ['cluster'])
      fleet = LiveFleet.in(file('.'))
    })
    after(async () => {
      await fleet.close()
      release.remove()
    })

    it('X21: the drained member keeps the permit until it has reversed its drain, and then all members upgrade', async () => {
      const placeOf = (one: string) => ({ ...(one === 'c' ? release.old : release.present), directory: file('.') })
      await startCluster(fleet.processes, placeOf)
      const client = await fleet.client(fleet.daemons[0]!.addresses)
      const listServers = async () => (await client.status()).peers.map(({ objects }) => objects['Ledger'])
      const allServe = (version: number) =>
        until(
          `all members serve version ${version}`,
          async () => (await listServers()).filter((one) => one?.version === version && one.serving).length === 3,
          120_000,
          listServers
        )
      const entriesOf = async (member: string) => (await askLedger(file(member))).entries

      // Only the stored record can make the peer run `afterAbort`, which responds with "not yet" while the member is busy.
      await allServe(1)
      await until('b reverses its drain', async () => (await entriesOf('b')).at(-1) === 'resumed', 120_000, listServers)
      const maintain = await inProcess(file('.'), 'maintain --data a --for 5s --json true'.split(' '), 'upstart')
      assert.equal(maintain.code, 6, maintain.out + maintain.error)
      assert.match(JSON.parse(maintain.out).reason, /permit/)
      for (const member of ['a', 'c']) assert.deepEqual(await entriesOf(member), [`opened by ${member}`])
      // The peer polls for requests, and would drain its server for this one if the permit became free first.
      await until('a drops the request', async () => (await client.status()).peers.every(({ turn }) => !turn), 120_000)

      rmSync(busyFile(file('b')))
      await allServe(2)
      for (const member of CLUSTER_MEMBERS) {
        const reversed = member === 'b' ? ['drained', 'resumed'] : []
        const entries = [`opened by ${member}`, ...reversed, 'drained']
        assert.deepEqual(await askLedger(file(member)), { code: 2, entries })
      }
    })
  })
