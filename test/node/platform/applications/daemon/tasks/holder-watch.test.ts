/** Tests what an upgrade concludes from the scans for holders of its databases (SPEC Y41). */
import assert from 'node:assert/strict'
import type { Finding } from '../../../../../../node/platform/applications/daemon/tasks/database-holders.ts'
import { HolderWatch } from '../../../../../../node/platform/applications/daemon/tasks/holder-watch.ts'

const SHELL = { database: 'a.db', pid: 7, name: 'sqlite3' }
const BACKUP = { database: 'a.db', pid: 8, name: 'a-long-backup-t' }
const UNSEEN = { database: 'a.db' }
const GONE = { database: 'a.db', isGone: true }

function create(ignored: string[] = []) {
  const host = { finding: { holders: [], masked: [] } as Finding, stamp: 'first' }
  const databases = { open: [], findHolders: async () => host.finding, stamps: () => new Map([['a.db', host.stamp]]) }
  const watch = new HolderWatch({
    findDatabases: async () => databases,
    isOwn: () => false,
    ignored: () => ignored,
    warn: assert.ifError
  })
  return { host, watch }
}

describe('the watch for holders of a database', () => {
  it('Y41: an ignored program does not excuse another one', async () => {
    const { host, watch } = create(['a-long-backup-tool'])
    host.finding.holders = [BACKUP, SHELL]
    await watch.search()
    assert.deepEqual(watch.holders, [SHELL])
  })

  it('Y41: a write after the stop holds the next attempt back, unless an ignored program has the database open', async () => {
    for (const isExcused of [false, true]) {
      const { host, watch } = create([BACKUP.name])
      host.finding.holders = isExcused ? [BACKUP] : []
      await watch.checkStopped()
      await watch.checkUnchanged()
      assert.deepEqual(watch.holders, [])
      host.stamp = 'second'
      await watch.checkUnchanged()
      await watch.poll()
      assert.deepEqual(watch.holders, isExcused ? [] : [GONE])
    }
  })

  it('Y41: a process that is found after the stop holds the next attempt back even if it exits at once', async () => {
    const { host, watch } = create()
    host.finding.holders = [SHELL]
    await watch.checkStopped()
    assert.deepEqual(watch.holders, [SHELL])
    host.finding.holders = []
    await watch.poll()
    assert.deepEqual(watch.holders, [GONE])
  })

  it('Y41: a holder that only a stop reveals is assumed to remain while the service hides it', async () => {
    const { host, watch } = create()
    host.finding = { holders: [UNSEEN], masked: [] }
    await watch.checkStopped()
    host.finding = { holders: [], masked: ['a.db'] }
    await watch.poll()
    assert.deepEqual(watch.holders, [UNSEEN])
    host.finding = { holders: [], masked: [] }
    await watch.poll()
    assert.deepEqual(watch.holders, [])
  })

  it('Y41: an override also beats a scan that is in progress', async () => {
    const { host, watch } = create()
    host.finding.holders = [SHELL]
    const scan = watch.poll()
    await Promise.resolve()
    watch.override()
    await scan
    assert.deepEqual(watch.holders, [])
  })
})
