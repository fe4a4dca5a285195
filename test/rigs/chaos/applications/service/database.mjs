// The database of an application of `scripts/chaos`. `edition.json` describes the commit (see `../author.ts`).
import { existsSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { DatabaseSync } from 'node:sqlite'

export const edition = JSON.parse(readFileSync('edition.json', 'utf8'))

/** Even old code uses the newest database, so that a rollback by itself hides no row from the clients. */
const findNewest = () =>
  readdirSync('.')
    .filter((name) => /^rows-\d+\.db$/.test(name))
    .sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
    .at(-1)

export function open() {
  const database = new DatabaseSync(findNewest() ?? edition.database)
  database.exec('PRAGMA busy_timeout = 10000')
  return database
}

export const readFormat = (database) => database.prepare('PRAGMA user_version').get().user_version

export const listTables = (database) =>
  database
    .prepare("SELECT name FROM sqlite_schema WHERE type = 'table' AND name LIKE 'table%'")
    .all()
    .map(({ name }) => name)

function moveRows() {
  if (existsSync(edition.database) || findNewest() === undefined) return
  const database = open()
  // A restored commit may name a database that a later commit has replaced.
  if (findNewest().localeCompare(edition.database, 'en', { numeric: true }) < 0) {
    rmSync('rows.tmp', { force: true })
    database.exec("VACUUM INTO 'rows.tmp'")
    renameSync('rows.tmp', edition.database)
  }
  database.close()
}

/** Creates the missing tables as one batch. */
export function migrate() {
  moveRows()
  const database = open()
  database.exec('PRAGMA journal_mode = WAL; BEGIN; CREATE TABLE IF NOT EXISTS applied (name TEXT, batch INTEGER)')
  const { batch } = database.prepare('SELECT coalesce(max(batch), 0) + 1 AS batch FROM applied').get()
  const existing = listTables(database)
  for (const name of edition.tables.filter((one) => !existing.includes(one))) {
    database.exec(`CREATE TABLE ${name} (key TEXT PRIMARY KEY)`)
    database.prepare('INSERT INTO applied VALUES (?, ?)').run(name, batch)
  }
  if (readFormat(database) < edition.format) database.exec(`PRAGMA user_version = ${edition.format}`)
  database.exec('COMMIT')
  const { failsOn } = edition
  const isRejected = failsOn !== null && database.prepare('SELECT 1 FROM table1 WHERE key LIKE ?').get(`${failsOn}%`)
  database.close()
  if (isRejected) throw new Error('the migration cannot convert a row')
}

/** Takes back the last batch, as Laravel and Knex do. */
export function revert() {
  const database = open()
  const last = 'FROM applied WHERE batch = (SELECT max(batch) FROM applied)'
  database.exec('BEGIN')
  for (const { name } of database.prepare(`SELECT name ${last}`).all()) database.exec(`DROP TABLE ${name}`)
  database.exec(`DELETE ${last}; COMMIT`)
  database.close()
}
