/** SPEC L25, J3: the earlier states outlast an update from the previous release, and a return to it. */
import assert from 'node:assert/strict'
import { globSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { listEarlierStates } from '../../../../node/peer/daemon/objects/earlier-states.ts'
import { DAY_MS } from '../../../../node/peer/daemon/objects/state-ledger.ts'
import { StateRetention } from '../../../../node/peer/daemon/objects/state-retention.ts'
import { until } from '../../../harness/fleet.ts'
import { FrozenRelease, PREVIOUS, previousDaemon, releasesSince } from '../../../harness/frozen-release.ts'
import { ReleaseFleet, SERVICE } from '../../../harness/release-fleet.ts'
import { upstart } from '../../../rigs/release-fixtures/programs.ts'
import { inProcess } from '../../cli/in-process.ts'

const BOUND_MS = 180_000

describe('L25 the earlier states that a release has stored', function () {
  this.timeout(600_000)

  for (const name of releasesSince('0.12.0-a3e1ee82'))
    it(`are all found, and are kept for 30 days (${name})`, async () => {
      const release = new FrozenRelease(name, ['kiosk/a/previous', 'clinic/a/previous', 'clinic/a/kept'])
      const found: string[] = []
      for (const data of ['kiosk/a', 'clinic/a'].map((path) => release.file(path))) {
        let now = 0
        const states = new StateRetention({
          ...{ data, now: () => now, monotonicNow: () => now, keepMsOf: () => 30 * DAY_MS },
          ...{ publish: () => undefined, log: (message) => assert.fail(message) },
          ...{ isOrdered: () => false, listRestorable: () => [] },
          ...{ weighLack: async () => 0, removeSpareCode: async () => false }
        })
        await states.sweep()
        now = 29 * DAY_MS
        await states.sweep()
        await states.close()
        found.push(...listEarlierStates(data).map((one) => `${one.object} ${one.version} ${one.kind} ${one.until}`))
      }
      release.remove()
      assert.deepEqual(found.sort(), [
        'Album 3 replaced 2592000',
        'Album 4 given up undefined',
        'Chart 5 replaced 2592000',
        'Notice 3 seen undefined',
        'Queue 2 seen undefined'
      ])
    })

  it('outlast a day under the previous release, which also restores a backup that has some', async () => {
    const fleet = await ReleaseFleet.start({ UPSTART_TEST_SPEED: '5' })
    const previous = new FrozenRelease(PREVIOUS, [])
    const listKept = () => listEarlierStates(fleet.path('first'))
    const switchTo = async (program?: string): Promise<void> => {
      await fleet.stop(fleet.first)
      fleet.first = await fleet.startHost('first', program === undefined ? {} : { program })
    }
    const untilKeeps = (versions: string): Promise<unknown> =>
      until(
        `the host keeps ${versions}`,
        () =>
          listKept()
            .map(({ version }) => version)
            .join() === versions,
        BOUND_MS
      )
    const release = async (number: number): Promise<void> => {
      fleet.commit(number, true)
      await fleet.upstart(['deploy', '--sign', fleet.path('me'), '--for', '1s'], fleet.app.directory, [0, 5, 6])
      await fleet.untilServes(fleet.first, number)
    }
    try {
      await switchTo(previousDaemon())
      for (const number of [1, 2]) await release(number)
      await untilKeeps('1')
      await switchTo()
      await release(3)
      await untilKeeps('1,2')
      assert.ok(listKept().every((one) => 1000 * one.until! - one.stoppedAt > 29 * DAY_MS))

      await switchTo(previousDaemon())
      await release(4)
      await untilKeeps('1,2,3')
      await fleet.stop(fleet.first)
      for (const { path, name } of listKept()) writeFileSync(join(dirname(path), `${name}.kept-ms`), String(DAY_MS))
      fleet.first = await fleet.startHost('first', { program: previousDaemon() })
      await untilKeeps('1,2')

      await switchTo()
      await fleet.upstart(['undo', '--to', '1', '--restore-data', '--yes', '--sign', 'me'])
      await fleet.untilServes(fleet.first, 1)
      assert.equal(await fleet.ask(fleet.first), '1:1')
      await untilKeeps('1,2,4')
      await fleet.stop(fleet.first)
      assert.equal((await inProcess(fleet.directory, ['backup', 'saved', '--data', 'first'], 'upstart')).code, 0)
      assert.equal(globSync(fleet.path(`saved/objects/${SERVICE}/previous/*/files/object/migrations.txt`)).length, 1)
      await upstart(previous.old, 'restore', fleet.path('saved'), '--data', fleet.path('elsewhere'))
    } finally {
      await fleet.close()
      previous.remove()
    }
  })
})
