import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { readBackupRecord } from '../../../../../node/peer/status/report-files/backup-record.ts'
import { noteRestore } from '../../../../../node/peer/store/data-directory.ts'
import { LiveFleet, until } from '../../../../harness/fleet.ts'
import { inProcess } from '../../../cli/in-process.ts'

describe('problems with the data of a host, at another peer (SPEC C50; real peers)', () => {
  const fleet = LiveFleet.ofSuite()

  it('D34, D35: a failed backup and a restore begin and end at every peer, under the same key', async () => {
    const host = await fleet.embed('p0', null, { reportIntervalMs: 200 })
    const other = await fleet.embed('p1', null, { reportIntervalMs: 200 })
    const untilAllShow = (...kinds: string[]) => {
      const keys = () =>
        [host, other].map((one) => one.status().fleetProblems!.flatMap(({ kind, key }) => (kind === 'disk' ? [] : key)))
      const wanted = kinds.map((kind) => `${kind}/${host.id}`).join()
      return until(`both peers show ${kinds}`, () => keys().every((some) => some.join() === wanted), 60_000, keys)
    }
    const backUp = async (to: string) =>
      (await inProcess(fleet.directory, ['backup', to, '--data', 'p0', '--every', '1d'], 'upstart')).code

    assert.notEqual(await backUp('missing/monday'), 0)
    await untilAllShow('backup')
    assert.equal(await backUp('monday'), 0)
    await untilAllShow()
    assert.ok(other.status().peers.find(({ peer }) => peer === host.id)!.lastBackupAt)

    const restored = await inProcess(fleet.directory, ['restore', 'monday', '--data', 'copy'], 'upstart')
    assert.equal(restored.code, 0)
    assert.equal(readBackupRecord(join(fleet.directory, 'copy')).goodAt.length, 1)

    noteRestore(join(fleet.directory, 'p0'), new Date(0).toISOString())
    await untilAllShow('restored')
    assert.match(other.status().concerns!.find(({ kind }) => kind === 'host')!.text, /1970-01-01.* are lost/)
    rmSync(join(fleet.directory, 'p0/restored.json'))
    await untilAllShow()
  }).timeout(180_000)
})
