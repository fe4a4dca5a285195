/** A real peer upgrades and backs up a program with a large database while a client writes to it. */
import assert from 'node:assert/strict'
import { globSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { fileCalls } from '../../../../node/base/files/file-calls.ts'
import { databaseFindings } from '../../../../node/cli/doctor/database-checks.ts'
import { LiveFleet } from '../../../harness/fleet.ts'
import { SqlitePeer } from './sqlite-peer.ts'

describe('a program with a large SQLite database', () => {
  const fleet = LiveFleet.ofEachTest()

  it('is not compared in full in WAL mode, and gets advice with a rollback journal', async function () {
    if (fileCalls() === undefined) this.skip() // lacks: Linux with koffi or FFI
    const peer = await SqlitePeer.start(fleet)
    const comparisons = (): string[] => peer.daemon.stderr.filter((line) => line.includes('compared in full'))
    await peer.fill(34)
    await peer.call('run', 'PRAGMA wal_autocheckpoint = 10')
    const second = await peer.packNext()
    await peer.writeDuring(50, () => peer.upgrade(second))
    assert.deepEqual(comparisons(), [])
    assert.deepEqual(databaseFindings(peer.data), [])

    await peer.call('run', 'PRAGMA wal_autocheckpoint = 10')
    const backup = join(fleet.directory, 'backup')
    const written = peer.written
    await peer.writeDuring(50, async () => assert.doesNotMatch(await peer.backUp(backup), /compared in full/))
    using copy = new DatabaseSync(globSync(join(backup, 'objects/Shop/*/files/object/app.db'))[0]!)
    assert.equal(copy.prepare('PRAGMA integrity_check').get()?.['integrity_check'], 'ok')
    assert.ok(Number(copy.prepare('SELECT count(*) AS count FROM receipt').get()?.['count']) > written)

    await peer.call('run', 'PRAGMA journal_mode = DELETE')
    assert.match(databaseFindings(peer.data)[0]?.mend ?? '', /PRAGMA journal_mode = WAL/)
  }).timeout(120_000)
})
