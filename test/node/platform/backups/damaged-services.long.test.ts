/** The backups of a stopped peer with two services, one of which gets damaged. */
import assert from 'node:assert/strict'
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { ObjectState } from '../../../../node/base/sqlite/object-state.ts'
import {
  findBackupProblem,
  readBackupRecord,
  withBackupRecord
} from '../../../../node/peer/status/report-files/backup-record.ts'
import { describeRestore } from '../../../../node/peer/store/data-directory.ts'
import { openStore } from '../../../../node/peer/store/store.ts'
import { readStoredPeer } from '../../../../node/peer/store/stored-peer.ts'
import { readAbout, verify } from '../../../../node/platform/backups/contents.ts'
import { judgeBackup } from '../../../../node/platform/backups/shortfall.ts'
import { emptyObject } from '../../../../src/overlay/protocol/lifecycle.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { inProcess } from '../../cli/in-process.ts'

const BUNDLE = 'b'.repeat(64)
const FILL = `WITH RECURSIVE n(at) AS (SELECT 1 UNION ALL SELECT at + 1 FROM n WHERE at < 100)
  INSERT INTO note SELECT randomblob(1000) FROM n`

describe('a damaged service (SPEC D34, D35)', function () {
  this.timeout(120_000)
  let directory: string
  const at = (...path: string[]): string => join(directory, ...path)
  const fileOf = (object: string, name = 'notes', attempt = 1): string =>
    at('p1/objects', object, String(attempt), 'files/object', name)
  const upstart = (line: string, data = 'p1') => inProcess(directory, [...line.split(' '), '--data', data], 'upstart')
  const backUp = (line: string) => upstart(`backup ${line} --every 1d`)
  const problems = () => findBackupProblem(readBackupRecord(at('p1')), Date.now())
  async function succeed(running: ReturnType<typeof upstart>): Promise<string> {
    const { code, out, error } = await running
    assert.equal(code, 0, out + error)
    return out
  }
  function execute(file: string, sql: string): void {
    using database = new DatabaseSync(file, { defensive: false })
    database.exec(`PRAGMA synchronous = OFF; CREATE TABLE IF NOT EXISTS note (text); ${sql}`)
  }
  function countNotes(file: string): unknown {
    using database = new DatabaseSync(file)
    return database.prepare('SELECT count(*) AS count FROM note').get()!['count']
  }
  function commit(data: string, ...put: [string, unknown][]): void {
    const store = openStore(at(data))
    store.commit({ put, delete: [] })
    store.close()
  }
  const install = (object: string, version: number): [string, unknown] => [
    `object/${object}`,
    { ...emptyObject(object), attempts: 1, current: { version, entry: `e${version}`, attempt: 1 } }
  ]
  const overwrite = (file: string, from: number, to: number): void =>
    fs.writeFileSync(file, fs.readFileSync(file).fill(0xee, from, to))

  beforeEach(() => {
    directory = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), 'upstart-damage-')))
    commit('p1', ['identity', 'p1'], ['fleet', 'f'], install('Cart', 1), install('Wiki', 1))
    for (const object of ['Cart', 'Wiki']) {
      new ObjectState(at('p1/objects', object, '1'), { bulk: true }).close()
      fs.mkdirSync(fileOf(object, ''), { recursive: true })
      execute(fileOf(object), FILL)
    }
  })
  afterEach(() => removeDirectory(directory))

  const DAMAGES: Record<string, (file: string) => void> = {
    'is cut in half': (file) => fs.truncateSync(file, 16 * 4096),
    'has a page of garbage': (file) => overwrite(file, 8 * 4096, 9 * 4096),
    'has lost its header': (file) => overwrite(file, 0, 100),
    'has only the start of its header': (file) => overwrite(file, 24, 100)
  }
  for (const [how, damage] of Object.entries(DAMAGES))
    it(`D34: a backup fails if a database ${how}, and names the last good backup`, async () => {
      assert.match(await succeed(backUp('new')), /passed for 4 databases/)
      fs.renameSync(at('new'), at('Monday'))
      damage(fileOf('Cart'))
      for (const name of ['Tuesday', 'Wednesday']) {
        const { code, error } = await backUp(name)
        assert.equal(code, 1)
        assert.match(error, /Cart has a damaged database: notes .*restore \S+\/Monday --service Cart --replace/)
      }
      assert.partialDeepStrictEqual(problems(), [
        { kind: 'backup-damaged', subject: { object: 'Cart' }, facts: { lastGoodPath: at('Monday') } }
      ])
    })

  it('D34: even a first backup fails, until the operator accepts the damage of that one file', async () => {
    overwrite(fileOf('Cart'), 4096, 8192)
    assert.match((await backUp('first')).error, /restore BACKUP.*--accept-damage/)
    await succeed(backUp('second --accept-damage'))
    assert.match(await succeed(backUp('third')), /accepted damage in notes/)
    assert.deepEqual(problems(), [])
    overwrite(fileOf('Wiki'), 4096, 8192)
    assert.match((await backUp('fourth')).error, /Wiki has a damaged database/)
  })

  it('D34: a first backup whose check fails does not count as good', async () => {
    await succeed(backUp('first'))
    for (const name of ['backups.json', 'backup-contents.json']) fs.rmSync(at('p1', name))
    // The check cannot create its directory.
    fs.writeFileSync(at('first.partial'), '')
    const init = { data: at('p1'), backup: at('first'), objects: readAbout(at('first')).objects, acceptsDamage: false }
    const judge = () => judgeBackup({ ...init, objects: { Cart: init.objects['Cart']! } })
    await withBackupRecord({ data: at('p1'), everyMs: undefined, warn: assert.fail }, judge, (judged) => judged)
    assert.deepEqual(readBackupRecord(at('p1')).goodAt, [])
    assert.partialDeepStrictEqual(problems(), [{ kind: 'backup-incomplete' }])
  })

  it('D35: the restore of a damaged backup does not end the problem', async () => {
    await succeed(backUp('good'))
    overwrite(fileOf('Cart'), 4096, 8192)
    assert.equal((await backUp('bad')).code, 1)
    for (const flags of ['--service Cart --replace', '--replace']) {
      await succeed(upstart(`restore bad ${flags}`))
      assert.partialDeepStrictEqual(problems(), [{ kind: 'backup-damaged', facts: { lastGoodPath: at('good') } }])
    }
  })

  it('D35: a server that is restored alone keeps its present hand-over, and gets no earlier one', async () => {
    const handOver = (object: string): [string, unknown] => {
      const [key, state] = install(object, 1)
      return [key, { ...Object(state), handedOver: { version: 2, entry: 'e2' } }]
    }
    commit('p1', handOver('Wiki'))
    await succeed(backUp('good'))
    commit('p1', handOver('Cart'), install('Wiki', 1))
    for (const object of ['Cart', 'Wiki']) await succeed(upstart(`restore good --service ${object} --replace`))
    const { installed } = await readStoredPeer(at('p1'))
    assert.deepEqual(
      installed.map(({ handedOver }) => handedOver?.version),
      [2, undefined]
    )
  })

  it('D34: a hot journal and a WAL are no damage, and the check leaves them as they are', async () => {
    const copyOpen = (name: string, ending: string, sql: string): void => {
      using database = new DatabaseSync(at(name))
      database.exec(`CREATE TABLE note (text); ${sql}`)
      for (const one of ['', ending]) fs.copyFileSync(at(name + one), fileOf('Cart', name + one))
    }
    copyOpen('hot', '-journal', `${FILL}; PRAGMA cache_size = 1; BEGIN; DELETE FROM note WHERE rowid % 3; ${FILL}`)
    copyOpen('logged', '-wal', `PRAGMA journal_mode = WAL; ${FILL}`)
    assert.match(await succeed(backUp('good')), /passed for 6 databases/)
    await verify(at('good'), at('good'))
    assert.equal(fs.existsSync(at('good.partial')), false)
  })

  it('D34: a database that only its service can read is named as not checked', async () => {
    const rename = "UPDATE sqlite_schema SET sql = replace(sql, 'NOCASE', 'own')"
    execute(fileOf('Cart'), `CREATE INDEX sorted ON note (text COLLATE NOCASE); PRAGMA writable_schema = ON; ${rename}`)
    assert.match(await succeed(backUp('good')), /notes of Cart was not checked \(.*collation/)
  })

  it('D35: one service returns to the data and the version of a backup, and the other keeps its writes', async () => {
    fs.symlinkSync(fileOf('Cart'), fileOf('Cart', 'link'))
    fs.mkdirSync(at('p1/bundles', BUNDLE), { recursive: true })
    fs.writeFileSync(at('p1/bundles', `${BUNDLE}.files`), '{}')
    await succeed(backUp('good'))
    removeDirectory(at('p1/bundles'))
    commit('p1', install('Cart', 2), install('Wiki', 3))
    for (const object of ['Cart', 'Wiki']) execute(fileOf(object), FILL)
    overwrite(fileOf('Cart'), 4096, 8192)
    assert.equal((await backUp('bad')).code, 1)

    await succeed(upstart('restore good --service Cart --replace'))
    const { installed } = await readStoredPeer(at('p1'))
    assert.deepEqual(
      installed.map(({ object, current }) => [object, current.version, current.attempt]),
      [
        ['Cart', 1, 2],
        ['Wiki', 3, 1]
      ]
    )
    assert.deepEqual([countNotes(fileOf('Cart', 'link', 2)), countNotes(fileOf('Wiki'))], [100, 200])
    assert.deepEqual(fs.readdirSync(at('p1/bundles')).sort(), [BUNDLE, `${BUNDLE}.files`])
    assert.match(describeRestore(at('p1'))!, /^the data of Cart was restored/)
    assert.deepEqual(problems(), [])
    await succeed(backUp('later'))
  })

  it('D35: the restore of one service is refused with its cause, and changes nothing', async () => {
    await succeed(backUp('good'))
    commit('p2', ['identity', 'p2'], ['fleet', 'f'], install('Cart', 1))
    const refusal = async (flags: string, data?: string) => (await upstart(`restore good ${flags}`, data)).error
    assert.match(await refusal('--service Cart'), /current data of Cart.*--replace/)
    assert.match(await refusal('--service Shop --replace'), /no service named Shop.*Cart, Wiki/)
    assert.match(await refusal('--service Cart --replace', 'p2'), /another peer.*--other-peer/)
    assert.match(await refusal('--replace --other-peer', 'p2'), /needs --service/)
    commit('p3', ['identity', 'p3'], ['fleet', 'f'], install('Cart', 0))
    assert.match(await refusal('--service Cart --replace --other-peer', 'p3'), /version 1 of Cart.*not run yet/)
    commit('p3', ['fleet', 'g'])
    assert.match(await refusal('--service Cart --replace --other-peer', 'p3'), /another fleet/)
    assert.match(await refusal('--service Cart', 'empty'), /no peer was ever started.*omit --service/)
    assert.equal(fs.existsSync(at('empty')), false)
    assert.match(await refusal('--service Cart --configuration etc'), /whole peer/)
    const store = openStore(at('p1'))
    assert.match(await refusal('--service Cart --replace'), /Locked/)
    store.close()
    fs.appendFileSync(at('good/objects/Cart/1/files/object/notes'), 'x')
    assert.match(await refusal('--service Cart --replace'), /notes is damaged/)
    assert.deepEqual([fs.readdirSync(at('p1/objects/Cart')), describeRestore(at('p1'))], [['1'], undefined])
  })
})
