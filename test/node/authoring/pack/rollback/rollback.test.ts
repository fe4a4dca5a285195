/** SPEC U12: which peers a rollback targets, and with which schedule. `test/node/cli/authoring/undo.test.ts` runs a rollback. */
import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { packWithRollback } from '../../../../../node/authoring/pack/rollback/pack-rollback.ts'
import { writeRollback } from '../../../../../node/authoring/pack/rollback/rollback-file.ts'
import { openUpgradeFile } from '../../../../../node/peer/bundles/upgrade-file.ts'
import type { Schedule } from '../../../../../src/schedule/schedule.ts'
import { FAR, testFleet } from '../../../../src/upgrade/fleet.ts'
import { INT_SET, writeSources } from '../sets.ts'

const { trust } = testFleet()

describe('the schedule of a rollback', function () {
  this.timeout(60_000)
  let directory: string
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-rollback-'))
  })
  after(() => rm(directory, { recursive: true }))

  it('U12: starts immediately on the peers that the upgrade targeted, and needs groups only if the upgrade did', async () => {
    const source = await writeSources(join(directory, 'v1'), INT_SET)
    const init = { fleet: trust.fleet, expiresMs: FAR }
    await packWithRollback({ ...init, source, parents: [], out: join(directory, '1.upgrade') })
    const first = await openUpgradeFile(join(directory, '1.upgrade'))
    await first.close()

    const upgradeOf = (version: number, more: string, schedule = '') =>
      `import { all, canary, defineUpgrade, rolling, where } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'sets', ${more}
  classes: { IntSet: { object: './int-set.ts', past: 'subtype', ${schedule} } } })
`
    const rollbackScheduleFor = async (schedule: string): Promise<Schedule> => {
      const out = join(directory, '2.upgrade')
      const sources = {
        ...INT_SET,
        'upgrade.ts': upgradeOf(2, '', schedule),
        'undo/upgrade.ts': upgradeOf(3, 'replaces: [2],').replace("'subtype',", "'subtype', ways: { 1: null },"),
        'undo/int-set.ts': INT_SET['int-set.ts']!
      }
      await packWithRollback({
        ...init,
        source: await writeSources(join(directory, 'v2'), sources),
        parents: [first.envelope],
        out
      })
      const file = await openUpgradeFile(out)
      const found = await writeRollback({
        upgrade: file.envelope,
        bundle: file.bundle(),
        out: join(directory, 'undo.upgrade'),
        expiresMs: FAR,
        signers: async () => []
      })
      await file.close()
      return found!.classes[0]!.schedule
    }

    const guard = {
      kind: 'guard',
      failedPerMillion: 0,
      unhealthyPerMillion: 0,
      worse: { factorPercent: 200, differencePerMillion: 10_000, calls: 100 }
    }
    const rolling = { kind: 'rolling', by: 'group', unavailable: 1 }
    assert.deepEqual(await rollbackScheduleFor(''), { when: { kind: 'immediately' }, constraints: [rolling, guard] })
    const some = "all(where({ role: 'sets' }), canary({ count: 1, soak: '1h' }))"
    assert.deepEqual(await rollbackScheduleFor(`schedule: { when: ${some}, constraints: [] }`), {
      when: { kind: 'where', labels: { role: ['sets'] } },
      constraints: [guard]
    })
  })
})
