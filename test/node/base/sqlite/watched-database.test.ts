/** Which changes of a database are tracked, why the others are not, and that the service is not disturbed. */
import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import {
  copyFileSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  statSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as delay } from 'node:timers/promises'
import { stampOf } from '../../../../node/base/files/copied-files.ts'
import { fileCalls } from '../../../../node/base/files/file-calls.ts'
import { copyDifferences } from '../../../../node/base/files/file-contents.ts'
import { HeldFile } from '../../../../node/base/files/held-directory.ts'
import { mirror } from '../../../../node/base/files/mirror.ts'
import { DatabaseTracker } from '../../../../node/base/sqlite/database-tracker.ts'
import { checkpointDatabases, findRollbackDatabases } from '../../../../node/base/sqlite/large-databases.ts'
import { ObjectState } from '../../../../node/base/sqlite/object-state.ts'
import { WatchedDatabase } from '../../../../node/base/sqlite/watched-database.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import type { SqlRequest, SqlResponse } from './processes/sql-service.ts'

const ROWS = 200
const MAX_WAL_BYTES = 400_000
const CREATE = `PRAGMA journal_mode = WAL; CREATE TABLE item (id INTEGER PRIMARY KEY, body);
  WITH RECURSIVE n(id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM n WHERE id < ${ROWS})
  INSERT INTO item SELECT id, randomblob(3000) FROM n; PRAGMA wal_checkpoint(TRUNCATE)`
const update = (id: number): string => `UPDATE item SET body = randomblob(3000) WHERE id = ${id};`

describe('the changes of a SQLite database', () => {
  let service: ChildProcess
  let directory: string
  let watched: WatchedDatabase | undefined
  const at = (name: string): string => join(directory, name)
  const file = (): string => at('live/app.db')

  async function ask(request: SqlRequest): Promise<SqlResponse['row']> {
    service.send(request)
    const [{ row, error }] = (await once(service, 'message')) as [SqlResponse]
    if (error !== undefined) throw new Error(error)
    return row
  }

  /** Lets the service act, and polls as the tracker's thread would. */
  async function polled(request: SqlRequest): Promise<SqlResponse['row']> {
    const timer = setInterval(() => watched!.poll(), 1)
    const row = await ask(request).finally(() => clearInterval(timer))
    watched!.poll()
    return row
  }

  async function watch(): Promise<void> {
    while (stampOf(statSync(file())) === undefined) await delay(5)
    const init = { directory: at('live'), name: 'app.db', inode: statSync(file()).ino, maxWalBytes: MAX_WAL_BYTES }
    watched = new WatchedDatabase(fileCalls()!, init)
    watched.take()
    copyFileSync(file(), at('copy.db'))
  }

  /** Updates the copy and verifies it. @returns the number of pages that were reported, or the reason for a full comparison */
  function updateCopy(): number | string {
    const changes = watched!.take()
    using source = new HeldFile(file())
    using copy = new HeldFile(at('copy.db'), 'r+')
    const known = typeof changes === 'string' ? undefined : changes
    for (const _ of copyDifferences(source.descriptor, copy.descriptor, statSync(at('copy.db')).size, known));
    assert.ok(readFileSync(file()).equals(readFileSync(at('copy.db'))), 'the copy differs')
    return typeof changes === 'string' ? changes : changes.parts.reduce((sum, { at, end }) => sum + end - at, 0) / 4096
  }

  async function connectOnce(sql: string): Promise<void> {
    for (const request of [{ open: file() }, { exec: sql }, 'close'] as const) await ask(request)
    watched!.poll()
  }

  before(function () {
    if (fileCalls() === undefined) this.skip() // lacks: Linux with koffi or FFI
    service = fork(join(import.meta.dirname, 'processes/sql-service.ts'), { execArgv: [] })
  })
  after(() => service?.kill())

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-wal-'))
    mkdirSync(at('live'))
    await ask({ open: file() })
    await ask({ exec: CREATE })
  })
  afterEach(() => {
    watched?.[Symbol.dispose]()
    watched = undefined
    removeDirectory(directory)
  })

  it('only the pages in the WAL are compared, and automatic checkpoints keep the WAL short', async () => {
    await watch()
    await ask({ exec: 'PRAGMA wal_autocheckpoint = 5; PRAGMA journal_size_limit = 0' })
    for (let id = 1; id <= 30; id++) await polled({ exec: update(id) })
    assert.equal(updateCopy(), 30)
    assert.ok(statSync(`${file()}-wal`).size < 10 * 4096)
  })

  it('a page that is checkpointed after a pass is reported again', async () => {
    await watch()
    await polled({ exec: update(1) })
    assert.equal(updateCopy(), 1)
    await polled({ exec: 'PRAGMA wal_checkpoint(TRUNCATE)' })
    assert.equal(updateCopy(), 1)
    assert.equal(updateCopy(), 0)
  })

  for (const mode of ['FULL', 'RESTART', 'TRUNCATE'])
    it(`a ${mode} checkpoint completes during the copy, and no page is missed`, async () => {
      await watch()
      for (let id = 1; id <= 3; id++) {
        await ask({ exec: update(id) })
        assert.equal((await polled({ get: `PRAGMA wal_checkpoint(${mode})` }))?.['busy'], 0)
      }
      assert.equal(updateCopy(), 3)
    })

  it('the lock outlasts other descriptors of the files, and is released at the end', async () => {
    await watch()
    await polled({ exec: update(1) })
    for (const name of readdirSync(at('live'))) readFileSync(at(`live/${name}`))
    await ask({ exec: 'PRAGMA busy_timeout = 0' })
    assert.equal((await ask({ get: 'PRAGMA wal_checkpoint(TRUNCATE)' }))?.['busy'], 1)
    watched![Symbol.dispose]()
    assert.equal((await ask({ get: 'PRAGMA wal_checkpoint(TRUNCATE)' }))?.['busy'], 0)
  })

  it('a service that stops still checkpoints and deletes its WAL', async () => {
    await watch()
    await ask({ exec: `${update(1)} ${update(100)}` })
    await polled({ exec: 'PRAGMA wal_checkpoint(TRUNCATE)' })
    await polled({ exec: update(7) })
    await ask({ exec: update(8) })
    await ask('close')
    assert.deepEqual(readdirSync(at('live')), ['app.db'])
    assert.equal(updateCopy(), 4)
  })

  it('a database that shrinks and grows again is copied exactly', async () => {
    await watch()
    await polled({ exec: 'DELETE FROM item WHERE id > 20; VACUUM; PRAGMA wal_checkpoint(TRUNCATE)' })
    await polled({ exec: 'INSERT INTO item SELECT id + 20, body FROM item; PRAGMA wal_checkpoint(TRUNCATE)' })
    assert.equal(typeof updateCopy(), 'number')
  })

  it('a WAL that grows too large ends the tracking, which resumes after a reset', async () => {
    await watch()
    await polled({ exec: 'VACUUM' })
    assert.equal((await ask({ get: 'PRAGMA wal_checkpoint(TRUNCATE)' }))?.['busy'], 0)
    assert.match(String(updateCopy()), /WAL exceeded/)
    await polled({ exec: `${update(1)} PRAGMA wal_checkpoint(TRUNCATE)` })
    assert.equal(updateCopy(), 1)
  })

  for (const [when, before] of [
    ['blocked', ''],
    ['allowed', update(1)]
  ])
    it(`an exclusive connection that resets the WAL while checkpoints are ${when} is noticed`, async () => {
      await watch()
      await polled({ exec: `${before} SELECT 1` })
      const exclusive = `PRAGMA locking_mode = EXCLUSIVE; ${update(2)} PRAGMA wal_checkpoint(TRUNCATE);`
      await ask({ exec: `${exclusive} PRAGMA locking_mode = NORMAL; ${update(3)}` })
      assert.match(String(updateCopy()), /exclusive lock/)
    })

  it('a database that is locked exclusively is left alone, and the reason names the pragma', async () => {
    await ask('close')
    await watch()
    for (let id = 1; id <= 6; id++) {
      await polled({ open: file() })
      await polled({ exec: `PRAGMA busy_timeout = 0; PRAGMA locking_mode = EXCLUSIVE; ${update(id)}` })
      if (id < 6) await polled('close')
    }
    updateCopy()
    assert.match(String(updateCopy()), /locking_mode = EXCLUSIVE/)
  })

  it('the service can change the journal mode', async () => {
    await watch()
    assert.equal((await polled({ get: 'PRAGMA journal_mode = MEMORY' }))?.['journal_mode'], 'memory')
    await polled({ exec: update(1) })
    assert.match(String(updateCopy()), /journal mode/)
  })

  it('the service can close the database and rename another file over it', async () => {
    await watch()
    await polled({ exec: `VACUUM INTO '${at('other.db')}'; ${update(1)}` })
    await polled('close')
    renameSync(at('other.db'), file())
    assert.deepEqual(readdirSync(at('live')), ['app.db'])
    assert.match(String(updateCopy()), /replaced/)
  })

  for (const isClosed of [true, false])
    it(`overwriting the ${isClosed ? 'closed' : 'open'} file is noticed`, async () => {
      await watch()
      const other = readFileSync(file()).fill(7, 50_000, 60_000)
      await polled(isClosed ? 'close' : { exec: update(1) })
      await delay(25)
      writeFileSync(file(), other)
      assert.match(String(updateCopy()), /without its WAL/)
    })

  it('a connection that comes and goes between two polls is noticed', async () => {
    await watch()
    await ask('close')
    await connectOnce(update(1))
    assert.match(String(updateCopy()), /reopened/)
  })

  it('a database that is opened for each request is kept open, and a migration gets it checkpointed', async () => {
    await ask('close')
    await watch()
    for (let id = 1; id <= 4; id++) await connectOnce(update(id))
    assert.match(String(updateCopy()), /did not keep it open/)
    await connectOnce(`PRAGMA wal_autocheckpoint = 1; ${update(4)}`)
    await connectOnce('DELETE FROM item WHERE id = 5')
    assert.equal(typeof updateCopy(), 'number')

    cpSync(at('live'), at('input'), { recursive: true })
    assert.deepEqual(readdirSync(at('input')).sort(), ['app.db', 'app.db-shm', 'app.db-wal'])
    assert.deepEqual(checkpointDatabases(at('input'), 1), [])
    assert.deepEqual(readdirSync(at('input')), ['app.db'])
    using input = new DatabaseSync(at('input/app.db'))
    assert.equal(input.prepare('SELECT count(*) AS rows FROM item').get()?.['rows'], ROWS - 1)

    watched![Symbol.dispose]()
    for (const request of [{ open: file() }, { exec: update(6) }, 'close'] as const) await ask(request)
    assert.deepEqual(readdirSync(at('live')), ['app.db'])
  })

  it('the copier compares a database in full if its copy was modified, and says why', async () => {
    await using tracker = new DatabaseTracker({ leastBytes: 1 })
    const pass = async (): Promise<string> => {
      const { compared } = await mirror([{ from: at('live'), to: at('copy') }], { tracker })
      assert.ok(readFileSync(file()).equals(readFileSync(at('copy/app.db'))))
      return compared.join()
    }
    assert.equal(await pass(), '')
    await ask({ exec: `${update(1)} PRAGMA wal_checkpoint(TRUNCATE)` })
    assert.equal(await pass(), '')
    await delay(25)
    writeFileSync(at('copy/app.db'), readFileSync(file()).fill(7, 500_000, 500_100))
    assert.match(await pass(), /app\.db had to be compared in full, because its copy was modified/)
    await ask({ exec: 'PRAGMA journal_mode = DELETE' })
    assert.match(await pass(), /rollback journal.*PRAGMA journal_mode = WAL/)
  })

  it('large databases with a rollback journal are found by their header', async () => {
    await ask({ exec: `VACUUM INTO '${at('live/archive')}'` })
    writeFileSync(at('live/other.db'), Buffer.alloc(1_000_000))
    new ObjectState(at('live')).close()
    const { size } = statSync(at('live/archive'))
    assert.deepEqual(findRollbackDatabases(at('live'), 1), [{ path: at('live/archive'), bytes: size }])
    assert.deepEqual(findRollbackDatabases(at('live'), size + 1), [])
  })
})
