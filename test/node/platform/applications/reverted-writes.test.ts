import assert from 'node:assert/strict'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as delay } from 'node:timers/promises'
import { Site, shell } from '../../library/program/application-fixture.ts'

const sql = (statements: string): string[] => [
  process.execPath,
  '-e',
  `new (require('node:sqlite').DatabaseSync)('shop.db').exec(${JSON.stringify(statements)})`
]
const SCHEMA = `CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT); INSERT INTO notes VALUES (1, 'earlier');
  CREATE TABLE tags (name TEXT); INSERT INTO tags (rowid, name) VALUES (9, 'earlier')`
const LATER = "INSERT INTO notes (text) VALUES ('later'); INSERT INTO tags (name) VALUES ('later')"
const rebuild = (table: string, columns: string): string =>
  `CREATE TABLE fresh (${columns}); INSERT INTO fresh SELECT * FROM ${table}; DROP TABLE ${table}; ALTER TABLE fresh RENAME TO ${table}`
/** The clock of a file system advances at least this often. */
const TICK_MS = 12

describe('Y32: the writes since a release, when "revert" runs', function () {
  this.timeout(30_000)
  let site: Site
  beforeEach(() => {
    site = new Site()
  })
  afterEach(() => site.remove())

  function write(statements: string): void {
    using database = new DatabaseSync(join(site.live, 'shop.db'))
    database.exec(statements)
  }

  async function undo(migrate: string[], revert: string[], serve = () => write(LATER)) {
    const data = ['shop.db', 'files/']
    const first = await site.version({ a: '1' }, { data })
    const second = await site.version({ a: '2' }, { data, migrate, revert })
    await site.install(first)
    write(SCHEMA)
    site.write({ 'files/list.json': JSON.stringify(['a list that is longer than a stamp']) })
    await site.upgrade(second)
    await delay(TICK_MS)
    serve()
    return await site.rollBack(second, first)
  }

  it('fail the rollback if it brings back a table that was put aside', async () => {
    const revert = sql('DELETE FROM notes; INSERT INTO notes SELECT * FROM aside; DROP TABLE aside')
    await assert.rejects(
      undo(sql('CREATE TABLE aside AS SELECT * FROM notes'), revert),
      /discard .* table notes in shop.db/
    )
  })

  it('fail the rollback if it brings back a copy of a file, unless that file has not been written', async () => {
    const commands = [
      shell('cp files/list.json files/old; echo >> files/list.json'),
      shell('cp files/old files/list.json')
    ] as const
    await assert.rejects(
      undo(...commands, () => site.write({ 'files/list.json': '["later"]' })),
      /discard .* files\/list.json/
    )
    site.remove()
    site = new Site()
    await undo(...commands)
  })

  it('let it delete the rows of "migrate", drop a new table, and rebuild the old ones', async () => {
    const migrate = sql("INSERT INTO notes (text) VALUES ('seed'); CREATE TABLE stars (note)")
    const rebuilds = [rebuild('notes', 'id INTEGER PRIMARY KEY, text TEXT'), rebuild('tags', 'name TEXT')]
    const revert = sql(`DELETE FROM notes WHERE text = 'seed'; DROP TABLE stars; ${rebuilds.join(';')}`)
    const { isDataChanged } = await undo(migrate, revert, () => write(`${LATER}; INSERT INTO stars VALUES (1)`))
    assert.equal(isDataChanged, true)
  })
})
