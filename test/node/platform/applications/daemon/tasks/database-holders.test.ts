/** Finds real processes that have a SQLite database open (SPEC Y41). */

import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, chownSync, copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { takeRightsOf } from '../../../../../../node/base/files/owner-rights.ts'
import { loadCLibrary } from '../../../../../../node/base/os/c-library.ts'
import { nameOf } from '../../../../../../node/base/os/processes.ts'
import { Databases } from '../../../../../../node/platform/applications/daemon/tasks/database-holders.ts'
import { ReplacedDatabases } from '../../../../../../node/platform/applications/daemon/tasks/replaced-databases.ts'
import { removeDirectory } from '../../../../../harness/removal.ts'

const NOBODY = { uid: 65_534, gid: 65_534 }
const DATABASE = 'storage/app.db'

describe('the holders of a database', function () {
  this.timeout(30_000)
  let directory: string
  let children: ChildProcess[]

  beforeEach(function () {
    directory = mkdtempSync(join(tmpdir(), 'upstart-holders-'))
    children = []
    if (process.platform !== 'linux' || loadCLibrary() === undefined) return this.skip() // lacks: Linux with koffi
    chmodSync(directory, 0o755)
    mkdirSync(join(directory, 'storage'), { mode: 0o755 })
    writeFileSync(join(directory, 'storage/upload'), Buffer.alloc(4096))
    using database = new DatabaseSync(join(directory, DATABASE))
    database.exec('CREATE TABLE rows (value)')
  })
  afterEach(() => {
    for (const child of children) child.kill()
    removeDirectory(directory)
  })

  async function start(program: string, ...args: string[]): Promise<{ pid: number; name: string }> {
    const child = spawn(program, args, { cwd: directory })
    children.push(child)
    await once(child.stdout, 'data')
    return { pid: child.pid!, name: nameOf(child.pid!) }
  }
  const open = (redirection: string) => start('sh', '-c', `exec 3${redirection}; echo; read _`)
  const find = async (own?: number) =>
    (await Databases.find(directory, ['storage/'])).findHolders((pid) => pid === own, false)

  it('Y41: readers, other files and processes of the peer do not count', async () => {
    await Promise.all([open(`<${DATABASE}`), open('<>storage/upload')])
    assert.deepEqual(await find(), { holders: [], masked: [] })
    const own = await open(`<>${DATABASE}`)
    assert.deepEqual(await find(own.pid), { holders: [], masked: [DATABASE] })
    const other = await open(`<>${DATABASE}`)
    assert.deepEqual((await find(own.pid)).holders, [{ ...other, database: DATABASE }])
  })

  it('Y41: an open database counts even if it is not among the data yet', async () => {
    copyFileSync(join(directory, DATABASE), join(directory, 'cache.db'))
    const holder = await open('<>cache.db')
    assert.deepEqual((await find()).holders, [{ ...holder, database: 'cache.db' }])
  })

  it('Y41: a peer that is not root finds the processes of root, and names those that have a lock', async function () {
    if (process.getuid!() !== 0) return this.skip() // lacks: root
    chownSync(join(directory, DATABASE), NOBODY.uid, NOBODY.gid)
    const findAsPeer = async () => {
      using _rights = takeRightsOf(NOBODY)
      return (await find()).holders
    }
    await open(`<>${DATABASE}`)
    assert.deepEqual(await findAsPeer(), [{ database: DATABASE }])
    const script = `globalThis.db = new (require('node:sqlite').DatabaseSync)('${DATABASE}')
db.exec('PRAGMA journal_mode = WAL; SELECT * FROM rows'); console.log(); process.stdin.resume()`
    const locker = await start(process.execPath, '-e', script)
    assert.deepEqual(await findAsPeer(), [{ ...locker, database: DATABASE }])
  })

  /** Follows the last child through a commit and a restart of the peer, until a line of input makes it close the database. */
  async function checkReplaced(takeRights: () => Disposable | undefined): Promise<void> {
    const snapshot = new Map<string, unknown>()
    const annex = {
      remember: (key: string, value: unknown) => void snapshot.set(key, value),
      publishChanges: () => undefined
    }
    const startPeer = (attempt: number) =>
      new ReplacedDatabases({ snapshot, annex, attemptOf: () => attempt, warn: assert.fail })
    const listKinds = async (attempt: number): Promise<string[]> => {
      const peer = startPeer(attempt)
      await peer.poll().finally(() => peer.close())
      return peer.problems().map(({ kind }) => kind)
    }
    const asPeer = async <Result>(use: () => Promise<Result>): Promise<Result> => {
      using _rights = takeRights()
      return await use()
    }
    await listKinds(1)
    const databases = await Databases.find(directory, ['storage/'])
    await asPeer(() => databases.findHolders((pid) => pid === process.pid, false))
    const first = startPeer(1)
    first.note('App', 1, databases.open)
    first.close()
    assert.deepEqual(await asPeer(() => listKinds(1)), [])
    rmSync(join(directory, 'storage'), { recursive: true })
    assert.deepEqual(await asPeer(() => listKinds(2)), ['replaced-database'])
    children.at(-1)!.stdin!.write('\n')
    await once(children.at(-1)!.stdout!, 'data')
    assert.deepEqual(await asPeer(() => listKinds(2)), [])
    assert.deepEqual([...snapshot.values()], [[]])
  }

  it('Y41: even a reader of a replaced database is a problem, until it closes the file', async () => {
    await start('sh', '-c', `exec 3<${DATABASE}; echo; read _; exec 3<&-; echo; read _`)
    await checkReplaced(() => undefined)
  })

  it('Y41: a peer that is not root follows a process of root to a replaced database', async function () {
    if (process.getuid!() !== 0) return this.skip() // lacks: root
    chownSync(join(directory, DATABASE), NOBODY.uid, NOBODY.gid)
    const script = `const db = new sqlite.DatabaseSync('${DATABASE}')
      db.exec('PRAGMA journal_mode = WAL; SELECT * FROM rows'); console.log()
      process.stdin.on('data', () => console.log(db.close()))`
    await start(process.execPath, '-e', `const sqlite = require('node:sqlite'); ${script}`)
    await checkReplaced(() => takeRightsOf(NOBODY))
  })

  it('Y41: a commit changes the stamp of a database, and a read does not', async () => {
    const execute = (sql: string): void => {
      using database = new DatabaseSync(join(directory, DATABASE))
      database.exec(sql)
    }
    execute('PRAGMA journal_mode = WAL')
    const databases = await Databases.find(directory, ['storage/'])
    const before = databases.stamps()
    execute('SELECT * FROM rows')
    assert.deepEqual(databases.stamps(), before)
    execute('INSERT INTO rows VALUES (zeroblob(10000))')
    assert.notDeepEqual(databases.stamps(), before)
  })
})
