/** Lists the columns of an application's SQLite databases, so that a rollback can tell what its `revert` has dropped (SPEC Y32). */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { errorMessage, unlessCode } from '../../src/error-codes.ts'
import { withoutTrailingSlash } from '../../src/upgrade/application-paths.ts'
import { openReadable } from '../files/held-directory.ts'
import { statusOf } from '../library/program/installation-record.ts'
import { readJournalMode } from '../sqlite/file-format.ts'

/** This runs during the downtime, so it looks at no more entries than this. Databases are rarely as deep in the tree as uploads. */
const MAX_ENTRIES = 256

/** A virtual table has no root page, and its columns cannot be read without its module. */
const COLUMNS = `SELECT tables.name AS tableName, columns.name AS columnName
  FROM (SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage > 0 AND name NOT GLOB 'sqlite_*') AS tables,
    pragma_table_info(tables.name) AS columns`

function isDatabase(file: string): boolean {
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

/** For each database, its columns as "table.column". */
export type Columns = Record<string, string[]>

type Log = (message: string) => void

/** A database that is missing or cannot be read has no columns. */
function readColumns(directory: string, path: string, log: Log): string[] {
  const file = join(directory, path)
  if (statusOf(file)?.isFile() !== true) return []
  try {
    using database = new DatabaseSync(file, { readOnly: true })
    const rows = database.prepare(COLUMNS).all()
    return rows.map((row) => `${row['tableName']}.${row['columnName']}`)
  } catch (error) {
    log(`the columns of ${path} could not be read: ${errorMessage(error)}`)
    return []
  }
}

/** @param directory a private copy that no other process is using */
export const listColumns = (directory: string, data: readonly string[], log: Log): Columns =>
  Object.fromEntries(listDatabases(directory, data).map((path) => [path, readColumns(directory, path, log)]))

/** Returns the expected columns that are missing, each as "table.column in database". */
export function listMissingColumns(directory: string, expected: Columns, log: Log): string[] {
  return Object.entries(expected).flatMap(([path, columns]) => {
    const present = new Set(readColumns(directory, path, log))
    return columns.filter((one) => !present.has(one)).map((one) => `${one} in ${path}`)
  })
}
