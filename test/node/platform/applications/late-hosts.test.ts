/** SPEC Y31 and Y32: the migration and the rollback of an application on a host that has not installed every release. */
import assert from 'node:assert/strict'
import { appendFileSync, readFileSync, renameSync, statSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { readMigration, writeMigration } from '../../../../node/platform/applications/sandbox/application-record.ts'
import { Site, shell } from '../../library/program/application-fixture.ts'

const sql = (statements: string, database = 'storage/db'): string[] => [
  'node',
  '-e',
  `const db = new (require('node:sqlite').DatabaseSync)('${database}'); db.exec(process.argv[1]); db.close()`,
  statements
]

describe('an application on a late host', function () {
  this.timeout(60_000)
  let site: Site
  beforeEach(() => {
    site = new Site()
  })
  afterEach(() => site.remove())

  describe('Y32: its rollback', () => {
    /** `migrate` brings the data to the shipped schema in one run, and `revert` takes back all of that run. */
    const BATCHES = {
      data: ['db'],
      migrate: shell('cmp -s schema db || cp schema db'),
      revert: shell('echo reverted > db')
    }
    const release = (code: string, schema: string) => site.version({ code, schema }, BATCHES)

    for (const kind of ['new', 'late'])
      it(`fails before the stop on a ${kind} host, unless the release is known to have no migration`, async () => {
        const first = await release('1', 'a')
        const good = await release('2', 'ab')
        const faulty = await release('3', 'ab')
        if (kind === 'late') await site.install(first)
        site.skip(good)
        await (kind === 'late' ? site.upgrade(faulty) : site.install(faulty))
        await assert.rejects(site.rollBack(faulty, good), { name: 'UnknownRevert' })
        site.isRevertNeedless = true
        await site.rollBack(faulty, good)
        assert.deepEqual(site.read(), { code: '2', schema: 'ab', db: 'ab' })
      })

    it('runs "revert" if the host has skipped only releases that are undone too', async () => {
      const good = await release('1', 'a')
      const fixed = await release('3', 'abc')
      await site.install(good)
      site.skip(await release('2', 'ab'))
      await site.upgrade(fixed)
      await site.rollBack(fixed, good)
      assert.equal(site.read()['db'], 'reverted\n')
      assert.deepEqual(readMigration(site.live)!.history!.changed, [[0, 1]])
    })

    it('does not trust the record of release 0.5.0, which does not say where the migration began', async () => {
      const good = await release('1', 'a')
      const fixed = await release('3', 'ab')
      await site.install(good)
      await site.upgrade(await release('2', 'ab'))
      const { archive, changedBy, data } = readMigration(site.live)!
      writeMigration(site.live, { archive, changedBy, data })
      await site.upgrade(fixed)
      await assert.rejects(site.rollBack(fixed, good), { name: 'UnknownRevert' })
    })

    const data = ['storage/']
    const BOOKS = sql('CREATE TABLE books (title, isbn)')

    it('fails if "revert" drops a column of the restored version', async () => {
      const good = await site.version({ code: '1' }, { data, migrate: BOOKS })
      const commands = { migrate: sql('INSERT INTO books VALUES (1, 2)'), revert: sql('ALTER TABLE books DROP isbn') }
      const faulty = await site.version({ code: '2' }, { data, ...commands })
      await site.install(good)
      await site.upgrade(faulty)
      await assert.rejects(site.rollBack(faulty, good), /lack columns of version 1: books\.isbn in storage\/db$/)
    })

    for (const program of ['cp', 'mv'])
      it(`fails if "revert" drops a table that "migrate" has put into a new database with ${program}`, async () => {
        const good = await site.version({ code: '1' }, { data, migrate: BOOKS })
        const commands = {
          migrate: shell(`${program} storage/db storage/new`),
          revert: sql('DROP TABLE books', 'storage/new')
        }
        const faulty = await site.version({ code: '2' }, { data, ...commands })
        await site.install(good)
        await site.upgrade(faulty)
        await assert.rejects(site.rollBack(faulty, good), /version 1: books\.title in storage\/new, books\.isbn in/)
      })

    it('lets "revert" return a table from a new database', async () => {
      const good = await site.version({ code: '1' }, { data, migrate: BOOKS })
      const moveBooks = (from: string, to: string) =>
        sql(`ATTACH '${to}' AS other; CREATE TABLE other.books AS SELECT * FROM books; DROP TABLE main.books`, from)
      const tables = { migrate: moveBooks('storage/db', 'storage/new'), revert: moveBooks('storage/new', 'storage/db') }
      const files = { migrate: shell('cp storage/db storage/copy'), revert: shell('mv storage/copy storage/db') }
      await site.install(good)
      for (const [code, commands] of Object.entries({ tables, files })) {
        const faulty = await site.version({ code }, { data, ...commands })
        await site.upgrade(faulty)
        await site.rollBack(faulty, good)
        assert.equal(site.read()['code'], '1')
      }
    })

    const DAMAGE = 'cp storage/db storage/sound; truncate -s 200 storage/db'
    const addBook = (): void => {
      using database = new DatabaseSync(join(site.live, 'storage/db'))
      database.exec("INSERT INTO books VALUES ('later', 2)")
    }
    const DISCARDS = /would discard what was written since the release: table books in storage\/db/

    it('may delete the rows of "migrate", but not those that the service has added', async () => {
      const good = await site.version({ code: '1' }, { data, migrate: BOOKS })
      const migrate = sql("INSERT INTO books VALUES ('seed', 1)")
      const careful = await site.version(
        { code: '2' },
        { data, migrate, revert: sql('DELETE FROM books WHERE isbn = 1') }
      )
      const careless = await site.version({ code: '3' }, { data, migrate, revert: sql('DELETE FROM books') })
      await site.install(good)
      await site.upgrade(careful)
      addBook()
      await site.rollBack(careful, good)
      await site.upgrade(careless)
      addBook()
      await assert.rejects(site.rollBack(careless, good), DISCARDS)
    })

    it('must keep the later rows of a database that was unreadable after "migrate"', async () => {
      const good = await site.version({ code: '1' }, { data, migrate: BOOKS })
      const faulty = await site.version(
        { code: '2' },
        { data, migrate: shell(DAMAGE), revert: sql('DELETE FROM books') }
      )
      await site.install(good)
      await site.upgrade(faulty)
      renameSync(join(site.live, 'storage/sound'), join(site.live, 'storage/db'))
      addBook()
      await assert.rejects(site.rollBack(faulty, good), DISCARDS)
    })

    it('fails if "revert" replaces a file that the service has written with a backup', async () => {
      const good = await site.version({ code: '1' }, { data, migrate: shell('seq 100 > storage/list') })
      const commands = { migrate: shell('cp storage/list storage/old'), revert: shell('cp storage/old storage/list') }
      const faulty = await site.version({ code: '2' }, { data, ...commands })
      await site.install(good)
      await site.upgrade(faulty)
      appendFileSync(join(site.live, 'storage/list'), 'later')
      const later = new Date(Date.now() + 60_000)
      utimesSync(join(site.live, 'storage/list'), later, later)
      await assert.rejects(site.rollBack(faulty, good), /written since the release: storage\/list$/)
    })

    it('fails if "revert" writes to a database that was unreadable before "migrate"', async () => {
      const good = await site.version({ code: '1' }, { data, migrate: BOOKS })
      const damaging = await site.version({ code: '2' }, { data, migrate: shell(DAMAGE) })
      const migrate = shell('cp storage/sound storage/db')
      const faulty = await site.version({ code: '3' }, { data, migrate, revert: sql('ALTER TABLE books DROP isbn') })
      await site.install(good)
      await site.upgrade(damaging)
      await site.upgrade(faulty)
      await assert.rejects(site.rollBack(faulty, damaging), /unknown whether "revert" keeps .*: storage\/db$/)
    })

    it('fails if a database is unreadable after "revert", but not for one that it leaves alone', async () => {
      const good = await site.version({ code: '1' }, { data, migrate: BOOKS })
      const revert = shell('touch storage/reverted')
      const damaging = await site.version({ code: '2' }, { data, migrate: shell(DAMAGE), revert })
      const later = await site.version({ code: '3' }, { data, migrate: shell('touch storage/new'), revert })
      await site.install(good)
      await site.upgrade(damaging)
      await assert.rejects(site.rollBack(damaging, good), /unknown whether "revert" keeps .*: storage\/db$/)
      await site.upgrade(later)
      await site.rollBack(later, damaging)
    })

    it('may leave out a dropped column, unless "revert" has to cover several runs of "migrate"', async () => {
      const good = await site.version({ code: '1' }, { data, migrate: BOOKS })
      const revert = sql('DROP TABLE IF EXISTS loans')
      const dropping = (column: string) =>
        site.version({ code: column }, { data, migrate: sql(`ALTER TABLE books DROP ${column}`), revert })
      const adding = () => site.version({ code: '+' }, { data, migrate: sql('ALTER TABLE books ADD year'), revert })
      await site.install(good)
      const faulty = await dropping('isbn')
      await site.upgrade(faulty)
      await site.rollBack(faulty, good)
      const fixed = await dropping('title')
      await site.upgrade(await adding())
      await site.upgrade(fixed)
      await assert.rejects(site.rollBack(fixed, good), /books\.title in storage\/db$/)
    })
  })

  describe('Y31: the data that a release no longer lists', () => {
    const DROPPING = { data: ['new.db'], scratch: ['old.db', 'old/'] }
    async function installFirst(): Promise<void> {
      await site.install(await site.version({ code: '1' }, { data: ['old.db', 'old/'] }))
      site.write({ 'old.db': 'rows', 'old/upload': '+file' })
    }
    const skipMove = async (): Promise<void> => site.skip(await site.version({ code: '2' }, { data: ['new.db'] }))

    function recordsReads(): boolean {
      const file = join(site.live, 'code')
      utimesSync(file, 0, 1)
      readFileSync(file)
      return statSync(file).atimeMs > 0
    }

    it('is there for "migrate", and is replaced by what the release ships afterwards', async () => {
      await installFirst()
      const migrate = shell('cat old.db old/upload > new.db; touch old.db-shm')
      await site.upgrade(await site.version({ code: '2', 'old/upload': 'shipped' }, { ...DROPPING, migrate }))
      assert.deepEqual(site.read(), { code: '2', 'new.db': 'rows+file', 'old/upload': 'shipped' })
    })

    it('takes the companions of a database with it', async () => {
      await installFirst()
      site.write({ 'old.db-wal': 'rows', 'old.db-shm': '' })
      await site.upgrade(await site.version({ code: '2' }, DROPPING))
      assert.deepEqual(site.read(), { code: '2' })
    })

    it('counts as changed data, so that the peer keeps the earlier state', async () => {
      await installFirst()
      assert.equal((await site.upgrade(await site.version({ code: '2' }, DROPPING))).isDataChanged, true)
      assert.deepEqual(site.read(), { code: '2' })
    })

    it('is dropped on a host that skips releases if "migrate" has taken it over', async () => {
      await installFirst()
      await skipMove()
      const migrate = shell(`cat old.db old/upload > new.db; ${recordsReads() ? '' : 'rm -r old.db old'}`)
      await site.upgrade(await site.version({ code: '3' }, { ...DROPPING, migrate }))
      assert.deepEqual(site.read(), { code: '3', 'new.db': 'rows+file' })
    })

    const OMISSIONS = {
      'is absent': undefined,
      'no longer reads it': shell('echo tables > new.db'),
      'reads only a part of it': shell('cp old.db new.db'),
      'reads it, but changes nothing': shell('cat old.db old/upload')
    }
    for (const [title, migrate] of Object.entries(OMISSIONS))
      it(`halts a host that skips releases if "migrate" ${title}`, async () => {
        await installFirst()
        await skipMove()
        const third = await site.version({ code: '3' }, { ...DROPPING, ...(migrate && { migrate }) })
        const beforeStop = (): void => assert.ok(migrate, 'the service was stopped needlessly')
        await assert.rejects(site.upgrade(third, beforeStop), { name: 'StrayFiles', message: /skips releases.*old/ })
        assert.deepEqual(site.read(), { code: '1', 'old.db': 'rows', 'old/upload': '+file' })
      })
  })
})
