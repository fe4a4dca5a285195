import { immediateSchedule } from '../../../../sim/scenario.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { previousDaemon } from '../../../harness/frozen-release.ts'
import { ballast, CLASS, type MadeUpgrade, makeUpgrade } from '../../../harness/sized-upgrades.ts'

describe('bundles of many pieces between releases (SPEC O7, J3; real processes)', function () {
  this.timeout(300_000)
  const fleet = LiveFleet.ofEachTest()

  it('a peer of the previous release sends a bundle to this release, and receives one from it', async () => {
    const old = await fleet.spawn('old', 'g0', [], { program: previousDaemon() })
    const own = await fleet.embed('own', 'g1', { bootstrap: old.addresses })
    const clients = [await fleet.client(old.addresses), await fleet.client(own.addresses())]
    const made: MadeUpgrade[] = []
    const isRun = async (): Promise<boolean> => {
      const statuses = await Promise.all(clients.map((client) => client.status()))
      return statuses.every(({ objects }) => objects[CLASS]?.version === made.length)
    }
    for (const client of clients) {
      // The bundle is larger than any window.
      await client.injectUpgrade(await makeUpgrade(fleet.keys, made, ballast(10e6), immediateSchedule))
      await until(`both run version ${made.length}`, isRun, 120_000)
    }
  })
})
