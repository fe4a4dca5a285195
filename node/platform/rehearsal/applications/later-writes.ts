/**
 * Finds what an application's current data has that a kept state lacks (SPEC L31). The application may be running, so its
 * databases are copied without a lock, and only those copies are opened.
 */
import { existsSync, lstatSync } from 'node:fs'
import { join } from 'node:path'
import type { DatabaseSync } from 'node:sqlite'
import { ApplicationPaths, withoutCompanionSuffix } from '../../../../src/upgrade/application/application-paths.ts'
import { formatStamp } from '../../../base/files/copied-files.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { sha256OfFile } from '../../../base/files/file-contents.ts'
import { copyInto } from '../../../base/files/mirror.ts'
import { removeTreeSync } from '../../../base/files/removed-trees.ts'
import { checkRoom } from '../../../base/files/state-files.ts'
import { quoted } from '../../../base/sqlite/sqlite.ts'
import { readMigration } from '../../applications/sandbox/application-record.ts'
import { groupOf } from '../responses/fields.ts'
import { isDatabase, listJournals, objectFiles, openCopy, queryCounts, walkFiles } from '../state/inventory.ts'

/** The differences in one table, or in the files of one entry at the top of the application's directory. */
export interface LaterWrites {
  name: string
  unit: 'row' | 'file'
  /** How many are new or changed in the current data. It is null if they could not be compared. */
  written: number | null
  /** How many are only in the kept state, or have another value there. */
  returning: number | null
}

/** Larger databases and files are not read, because the operator is waiting. */
const MAX_READ_BYTES = 256 * 1024 * 1024
const RESERVE_BYTES = 256 * 1024 * 1024
const MAX_COPIES = 3

const UNKNOWN = { written: null, returning: null }

/** @param work an empty directory for the copies */
export function listLaterWrites(keptState: string, state: string, work: string): LaterWrites[] {
  const kept = objectFiles(keptState)
  const current = objectFiles(state)
  const data = [kept, current].flatMap((directory) => readMigration(directory)?.data ?? [])
  const paths = new ApplicationPaths({ data, scratch: [] })
  const found: LaterWrites[] = []
  const list = (root: string): Set<string> => {
    const skip = (path: string): void => void found.push({ name: groupOf(path), unit: 'file', ...UNKNOWN })
    return new Set(new Map(walkFiles(root, skip, (path) => paths.isData(path) || paths.containsData(path))).keys())
  }
  const before = list(kept)
  const now = list(current)
  const all = new Set([...before, ...now])
  for (const file of all) {
    const owner = withoutCompanionSuffix(file)
    if (owner !== file && all.has(owner)) continue
    const group = { name: groupOf(file), unit: 'file' } as const
    if (!now.has(file) || !before.has(file)) {
      found.push({ ...group, written: Number(now.has(file)), returning: Number(before.has(file)) })
      continue
    }
    const was = join(kept, file)
    const is = join(current, file)
    try {
      if (isDatabase(was) && isDatabase(is)) found.push(...compareDatabases(was, is, work))
      else if (!isSameFile(was, is)) found.push({ ...group, written: 1, returning: 0 })
    } catch {
      // The result says that the file was not compared. Its name may be users' data, and so may the error.
      found.push({ ...group, ...UNKNOWN })
    }
  }
  return sumUp(found).filter(({ written, returning }) => written !== 0 || returning !== 0)
}

function sumUp(found: readonly LaterWrites[]): LaterWrites[] {
  const groups = Map.groupBy(found, ({ name, unit, written }) => `${unit} ${written === null} ${name}`)
  return [...groups.values()].map((some) => {
    const sum = (field: 'written' | 'returning'): number => some.reduce((total, one) => total + one[field]!, 0)
    const first = some[0]!
    return first.written === null ? first : { ...first, written: sum('written'), returning: sum('returning') }
  })
}

function isSameFile(was: string, is: string): boolean {
  const old = lstatSync(was)
  const now = lstatSync(is)
  if (old.size !== now.size || listJournals(is).length > 0) return false
  // A copy keeps the modification time.
  if (Math.abs(old.mtimeMs - now.mtimeMs) < 1) return true
  return now.size <= MAX_READ_BYTES && sha256OfFile(was) === sha256OfFile(is)
}

/** A WAL has checksums, so a copy is consistent as long as no checkpoint or commit has written to the main file meanwhile. */
function copyDatabase(from: string, directory: string): string {
  const to = join(directory, 'database')
  for (let copies = 0; copies < MAX_COPIES; copies++) {
    removeTreeSync(directory)
    makeDirectories(directory)
    const before = lstatSync(from)
    if (before.size > MAX_READ_BYTES) break
    checkRoom(directory, before.size, RESERVE_BYTES)
    for (const suffix of ['', '-wal', '-journal']) if (existsSync(from + suffix)) copyInto(from + suffix, to + suffix)
    if (formatStamp(lstatSync(from)) === formatStamp(before)) return to
  }
  throw new Error('the database is too large or too busy to be copied')
}

function compareDatabases(was: string, is: string, work: string): LaterWrites[] {
  const keptCopy = copyDatabase(was, join(work, 'kept'))
  // This rolls back a journal, which a read-only connection cannot do for an attached database.
  openCopy(keptCopy).close()
  using database = openCopy(copyDatabase(is, join(work, 'current')))
  database.prepare('ATTACH ? AS kept').run(keptCopy)
  // A full-text table keeps its rows in the shadow table NAME_content.
  const query = `SELECT DISTINCT name FROM pragma_table_list WHERE schema IN ('main', 'kept') AND name NOT GLOB 'sqlite_*'
    AND (type = 'table' OR (type = 'shadow' AND name GLOB '*_content')) ORDER BY name`
  const tables = database.prepare(query).all() as { name: string }[]
  return tables.flatMap(({ name }): LaterWrites[] => [
    { name, unit: 'row', ...compareTables(database, name) },
    ...listNewColumns(database, name)
  ])
}

/** Counts the rows that have another value than the default in each column that the kept table lacks. */
function listNewColumns(database: DatabaseSync, table: string): LaterWrites[] {
  const query = `WITH earlier AS (SELECT name FROM pragma_table_info(?1, 'kept'))
    SELECT name, coalesce(dflt_value, 'NULL') AS fallback FROM pragma_table_info(?1, 'main')
    WHERE name NOT IN earlier AND EXISTS (SELECT 1 FROM earlier)`
  const columns = database.prepare(query).all(table) as { name: string; fallback: string }[]
  return columns.map(({ name, fallback }) => {
    const counting = `SELECT count(*) AS count FROM main.${quoted(table)} WHERE quote(${quoted(name)}) != ?`
    const { count } = database.prepare(counting).get(fallback) as { count: number }
    return { name: `${table} (new column ${name})`, unit: 'row', written: count, returning: 0 }
  })
}

/** Compares the columns that both tables have, so that a migration which adds a column does not make every row look written. */
function compareTables(database: DatabaseSync, name: string): Pick<LaterWrites, 'written' | 'returning'> {
  const columnsIn = (schema: string): string[] =>
    database
      .prepare('SELECT name FROM pragma_table_info(?, ?)')
      .all(name, schema)
      .map((one) => String(one['name']))
  const kept = columnsIn('kept')
  const current = columnsIn('main')
  const count = (rows: string): number => queryCounts(database, ['count(*)'], `FROM ${rows}`)[0]!
  const table = (schema: string): string => `${schema}.${quoted(name)} NOT INDEXED`
  const shared = current.filter((one) => kept.includes(one)).map((one) => `${quoted(one)} COLLATE BINARY`)
  if (shared.length === 0)
    return {
      written: current.length > 0 ? count(table('main')) : 0,
      returning: kept.length > 0 ? count(table('kept')) : 0
    }
  // Rows may be equal, so each is numbered among its equals.
  const rowsOf = (schema: string): string =>
    `SELECT ${shared.join()}, row_number() OVER (PARTITION BY ${shared.join()}) FROM ${table(schema)}`
  const countOnlyIn = (one: string, other: string): number => count(`(${rowsOf(one)} EXCEPT ${rowsOf(other)})`)
  return { written: countOnlyIn('main', 'kept'), returning: countOnlyIn('kept', 'main') }
}
