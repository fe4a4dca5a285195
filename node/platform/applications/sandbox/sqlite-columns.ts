/** Lists the columns of an application's SQLite databases, so that a rollback can tell what its `revert` has dropped (SPEC Y32). */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { errorMessage, unlessCode } from '../../../../src/error-codes.ts'
import { withoutTrailingSlash } from '../../../../src/upgrade/application/application-paths.ts'
import { openReadable } from '../../../base/files/held-directory.ts'
import { readJournalMode } from '../../../base/sqlite/file-format.ts'
import { quoted } from '../../../base/sqlite/sqlite.ts'
import { statusOf } from '../../../library/program/installation-record.ts'

/** This runs during the downtime, so it looks at no more entries than this. Databases are rarely as deep in the tree as uploads. */
const MAX_ENTRIES = 256

/** A virtual table has no root page, and its columns cannot be read without its module. */
const COLUMNS = `SELECT tables.name AS tableName, columns.name AS columnName
  FROM (SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage > 0 AND name NOT GLOB 'sqlite_*') AS tables,
    pragma_table_info(tables.name) AS columns`

export function isDatabase(file: string): boolean {
  using opened = openReadable(file)
  return readJournalMode(opened.descriptor) !== undefined
}

function listDatabases(directory: string, data: readonly string[]): string[] {
  const queue = data.map(withoutTrailingSlash)
  const found = new Set<string>()
  for (let at = 0; at < Math.min(queue.length, MAX_ENTRIES); at++) {
    const path = queue[at]!
    const file = join(directory, path)
    const status = statusOf(file)
    if (status?.isFile() === true && unlessCode(() => isDatabase(file), false, 'EACCES')) found.add(path)
    if (status?.isDirectory() !== true || queue.length >= MAX_ENTRIES) continue
    const names = unlessCode(() => readdirSync(file), [], 'EACCES')
    queue.push(...names.slice(0, MAX_ENTRIES).map((name) => join(path, name)))
  }
  return [...found]
}

/** For each database, its columns as "table.column", or null if they could not be read. */
export type Columns = Record<string, string[] | null>

type Log = (message: string) => void

/** A missing database has no columns. Returns null if the database cannot be read. */
function readColumns(directory: string, path: string, log: Log): string[] | null {
  const file = join(directory, path)
  if (statusOf(file)?.isFile() !== true) return []
  try {
    using database = new DatabaseSync(file, { readOnly: true })
    const rows = database.prepare(COLUMNS).all()
    return rows.map((row) => `${row['tableName']}.${row['columnName']}`)
  } catch (error) {
    log(`the columns of ${path} could not be read: ${errorMessage(error)}`)
    return null
  }
}

/** @param directory a private copy that no other process is using */
export const listColumns = (directory: string, data: readonly string[], log: Log): Columns =>
  Object.fromEntries(listDatabases(directory, data).map((path) => [path, readColumns(directory, path, log)]))

const ROWID_TABLES =
  "SELECT name FROM pragma_table_list WHERE schema = 'main' AND type = 'table' AND NOT wr AND name NOT GLOB 'sqlite_*'"

/** For each database, the highest rowid of each table. It is a string, because JSON would round it. */
export type LastRowids = Record<string, Record<string, string>>

/** This reads one page for each level of a table. A database that cannot be read is left out. */
export function listLastRowids(directory: string, data: readonly string[], log: Log): LastRowids {
  const found: LastRowids = {}
  for (const path of listDatabases(directory, data)) {
    try {
      using database = new DatabaseSync(join(directory, path), { readOnly: true })
      const readLast = (table: string): string => {
        const query = `SELECT CAST(coalesce(max(_rowid_), 0) AS TEXT) AS last FROM ${quoted(table)}`
        return String(database.prepare(query).get()!['last'])
      }
      const tables = database.prepare(ROWID_TABLES).all()
      found[path] = Object.fromEntries(tables.map(({ name }) => [name, readLast(String(name))]))
    } catch (error) {
      log(`the tables of ${path} could not be read: ${errorMessage(error)}`)
    }
  }
  return found
}

/** Rolls back the transactions that a copy of a running service has caught halfway. A database that fails stays unreadable. */
export function recoverDatabases(directory: string, data: readonly string[], log: Log): void {
  for (const path of listDatabases(directory, data)) {
    if (statusOf(join(directory, `${path}-journal`)) === undefined) continue
    try {
      using database = new DatabaseSync(join(directory, path))
      database.exec('SELECT count(*) FROM sqlite_schema')
    } catch (error) {
      log(`the copy of ${path} could not be recovered: ${errorMessage(error)}`)
    }
  }
}

/** Compares the databases with the expected columns. `missing` has entries of the form "table.column in database". */
export function compareColumns(
  directory: string,
  expected: Columns,
  log: Log
): { missing: string[]; unreadable: string[] } {
  const missing: string[] = []
  const unreadable: string[] = []
  for (const [path, columns] of Object.entries(expected)) {
    if (columns === null) continue
    const found = readColumns(directory, path, log)
    const present = new Set(found)
    if (found === null) unreadable.push(path)
    else missing.push(...columns.filter((one) => !present.has(one)).map((one) => `${one} in ${path}`))
  }
  return { missing, unreadable }
}

/**
 * A `migrate` may have moved or copied tables to a new database. They are still those of the earlier version, so they may leave that
 * database only by returning: to a database that had lost them, or to one that is all that remains. The returned function lists the
 * columns that have left in another way since this call, in the form of `compareColumns`.
 */
export function watchMoved(directory: string, data: readonly string[], expected: Columns, log: Log): () => string[] {
  const readEarlierDatabases = (): Set<string> =>
    new Set(Object.keys(expected).flatMap((path) => readColumns(directory, path, log) ?? []))
  const earlier = new Set(Object.values(expected).flatMap((columns) => columns ?? []))
  const hadStayed = readEarlierDatabases()
  const moved = listDatabases(directory, data)
    .filter((path) => !Object.hasOwn(expected, path))
    .map((path) => ({ path, columns: (readColumns(directory, path, log) ?? []).filter((one) => earlier.has(one)) }))
  return () => {
    const atHome = readEarlierDatabases()
    return moved.flatMap(({ path, columns }) => {
      const isRemoved = statusOf(join(directory, path)) === undefined
      const present = new Set(readColumns(directory, path, log))
      const hasReturned = (column: string): boolean => atHome.has(column) && (isRemoved || !hadStayed.has(column))
      return columns.filter((one) => !present.has(one) && !hasReturned(one)).map((one) => `${one} in ${path}`)
    })
  }
}

/**
 * A database whose earlier columns are unknown cannot be checked, so it passes only if nothing writes to it. The returned function
 * lists those that have been written since this call.
 */
export function watchUnknown(directory: string, expected: Columns): () => string[] {
  const stampOf = (path: string): string =>
    [path, `${path}-wal`]
      .map((one) => statusOf(join(directory, one)))
      .map((status) => `${status?.ino} ${status?.size} ${status?.mtimeMs}`)
      .join()
  const unknown = Object.keys(expected).filter((path) => expected[path] === null)
  const stamps = unknown.map(stampOf)
  return () => unknown.filter((path, at) => stampOf(path) !== stamps[at])
}
