/**
 * Lists the data in a state: the tables of its SQLite databases, the entries of its key-value store by prefix, and its other
 * files. Whatever it leaves out, apart from code, is listed as a gap. The object must not be running.
 */
import { closeSync, lstatSync, openSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { unlessCode } from '../../../../src/error-codes.ts'
import { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import { RESERVED } from '../../../../src/versions/state-store.ts'
import { readFully, sha256OfFile } from '../../../base/files/file-contents.ts'
import { lacksSpace } from '../../../base/os/system-errors.ts'
import { filesOf, STATE_FILE } from '../../../base/sqlite/object-state.ts'
import { sqliteCodeOf } from '../../../base/sqlite/sqlite.ts'
import { fingerprint, RECORD, readRecord } from '../../../library/program/installation-record.ts'
import { ALL_DATA, explainError, placeOf, type Why } from '../coverage.ts'
import { isDeclared, type Unit } from '../findings.ts'
import type { Gap } from '../report.ts'
import { prefixOf } from '../responses/fields.ts'

export interface Collection {
  name: string
  unit: Unit
  count: number
  /** For a table, the number of values in each column that are not NULL. */
  filled: Map<string, number>
  /** For a table, the sorted columns of its primary key and of each unique index. An expression has the empty name. */
  unique?: string[][]
}

export interface Inventory {
  directory: string
  collections: Collection[]
  /** The readable tables of each database. All paths are relative to the object's files. */
  databases: Map<string, CountedTable[]>
  /** The other data files. Each stands for its journals too. */
  files: string[]
  gaps: Gap[]
}

const SQLITE_HEADER = Buffer.from('SQLite format 3\0')
const SQLITE_READ_ONLY = 8
const SQLITE_CORRUPT = 11
/** Installed and compiled code, and the peer's own records. */
const CODE = /(^|\/)(node_modules|__pycache__)\/|(^|\/)\.upstart|\.pyc$/
/** Files that a service creates again, and that a migration therefore need not copy. */
const DISPOSABLE = /(^|\/)(\.?cache|tmp)\/|\.(pid|lock|tmp)$/
/** SQLite reads these files together with their database. */
const JOURNAL = /-(wal|shm|journal)$/
/** These journals hold changes that are not in their database yet, or the pages that undo them. */
const DATA_JOURNALS = ['-wal', '-journal']
const DATABASE_NAME = /\.(db3?|sqlite3?)$/
/** The names of log files, including rotated ones. Storage engines give such names to their data too. */
const LOG = /(^|\/)logs?\/|\.log([.-][\d.-]*\d)?(\.(gz|bz2|xz|zst))?$/
const COMPRESSED = /\.(gz|bz2|xz|zst|zip)$/
/** A file counts as binary if this many of its first bytes include a zero. */
const PROBED_BYTES = 512
/** If a store has more prefixes than this, they are probably ids. */
const MAX_PREFIXES = 1000

const TRANSIENT: Why = { cause: 'scope', reason: 'logs, caches and temporary files are left out' }
const SCRATCH: Why = { cause: 'scope', reason: 'the service file says so in "scratchTables"' }
const UNMATCHED: Why = { cause: 'scope', reason: 'no such table was found; check its spelling in "scratchTables"' }
const IRREGULAR: Why = { cause: 'format', reason: 'only regular files with UTF-8 names are read' }
const NO_CONTENT: Why = { cause: 'format', reason: 'such a virtual table is only an index, or needs an extension' }
const DEFINITION: Why = { cause: 'scope', reason: 'only the tables of a database are compared' }
export const UNREADABLE_DATABASE: Why = {
  cause: 'format',
  reason: 'the rehearsal cannot read the database, which may be encrypted'
}
export const DAMAGED: Why = { cause: 'error', reason: 'the database is damaged' }

export const objectFiles = (state: string): string => filesOf(state, 'object')
export const quoted = (name: string): string => `"${name.replaceAll('"', '""')}"`
/** Files are counted by their top-level directory. */
export const groupOf = (file: string): string => file.replace(/\/.*/s, '/')
/** Selects the class's own entries, without side rows and without the entries of adapters. */
export const ownEntries = (table: string): string => `${table}.space = 'object' AND ${table}.key < '${RESERVED}'`

export const isFile = (path: string): boolean => lstatSync(path, { throwIfNoEntry: false })?.isFile() === true

const hasContents = (path: string): boolean => isFile(path) && lstatSync(path).size > 0

/** Returns the suffixes of a file's journals. Merely opening a database creates an empty one. */
export const listJournals = (path: string): string[] =>
  DATA_JOURNALS.filter((suffix) => unlessCode(() => hasContents(path + suffix), false, 'ENAMETOOLONG'))

/** Whether one of the other data files is a database, although it lacks SQLite's header. */
export const seemsDatabase = (path: string): boolean => DATABASE_NAME.test(path) || listJournals(path).length > 0

export function hasSameJournals(was: string, now: string): boolean {
  const describe = (path: string): string =>
    listJournals(path)
      .map((suffix) => suffix + sha256OfFile(path + suffix))
      .join()
  return describe(was) === describe(now)
}

/** Opens a database without checkpointing its WAL, so that a migration finds the files as the service left them. */
export function openCopy(path: string): DatabaseSync {
  const open = (readOnly: boolean): DatabaseSync => {
    const database = new DatabaseSync(path, { readOnly })
    try {
      database.exec('PRAGMA trusted_schema = OFF; SELECT count(*) FROM sqlite_schema')
      return database
    } catch (error) {
      database.close()
      throw error
    }
  }
  try {
    return open(true)
  } catch (error) {
    // Only a writer can roll back the journal of a service that was killed.
    if (sqliteCodeOf(error) === SQLITE_READ_ONLY) return open(false)
    throw error
  }
}

export interface Table {
  name: string
  columns: string[]
  key: string[]
}

export type CountedTable = Table & Collection

/** Runs a query that returns one row of counts. */
export const queryCounts = (database: DatabaseSync, expressions: readonly string[], rest: string): number[] =>
  Object.values(
    database.prepare(`SELECT ${expressions.map((one, at) => `${one} AS n${at}`).join()} ${rest}`).get()!
  ).map(Number)

function listUnique(database: DatabaseSync, { name, key }: Table): string[][] {
  const query = `SELECT i.name AS owner, coalesce(c.name, '') AS name FROM pragma_index_list(?) i, pragma_index_info(i.name) c
    WHERE i."unique" AND i.origin != 'pk'`
  const indexes = Map.groupBy(database.prepare(query).all(name), ({ owner }) => owner)
  const lists = [key, ...[...indexes.values()].map((columns) => columns.map((one) => String(one['name'])))]
  return lists.filter(({ length }) => length > 0).map((columns) => columns.toSorted())
}

function countRows(database: DatabaseSync, name: string): CountedTable {
  const all = database.prepare('SELECT name, pk FROM pragma_table_info(?)').all(name) as { name: string; pk: number }[]
  const columns = all.map((one) => one.name)
  const table = { name, columns, key: all.flatMap((one) => (one.pk > 0 ? [one.name] : [])) }
  const counts = ['count(*)', ...columns.map((one) => `count(${quoted(one)})`)]
  // An index may need a collation or a function that only the service has.
  const [count, ...values] = queryCounts(database, counts, `FROM ${quoted(name)} NOT INDEXED`)
  const filled = new Map(columns.map((one, at) => [one, values[at]!]))
  return { ...table, unit: 'row', count: count!, filled, unique: listUnique(database, table) }
}

/** SQLite ignores the case of a table's name. */
function isScratch(patterns: readonly string[], table: string): boolean {
  const lowered = patterns.map((one) => one.toLowerCase())
  return isDeclared(lowered, table.toLowerCase())
}

/** Returns a gap for each pattern that matches no table, because it is probably mistyped. */
export function listUnmatched(scratchTables: readonly string[], states: readonly Inventory[]): Gap[] {
  const tables = states.flatMap(({ gaps }) => gaps).filter(({ kind }) => kind === 'table')
  return scratchTables
    .filter((pattern) => !tables.some(({ name }) => isScratch([pattern], name)))
    .map((pattern) => ({ ...placeOf('row', pattern), ...UNMATCHED }))
}

/** @param gaps receives the views, the triggers, and the tables that are not counted */
function countTables(path: string, scratchTables: readonly string[], gaps: Gap[]): CountedTable[] {
  using database = openCopy(path)
  const definitions = "SELECT DISTINCT type FROM sqlite_schema WHERE type IN ('view', 'trigger')"
  for (const { type } of database.prepare(definitions).all())
    gaps.push({ ...ALL_DATA, element: `${type}s`, ...DEFINITION })
  const query =
    "SELECT name, type FROM pragma_table_list WHERE schema = 'main' AND name NOT GLOB 'sqlite_*' ORDER BY name"
  const listed = database.prepare(query).all() as { name: string; type: string }[]
  const shadows = new Set(listed.flatMap(({ name, type }) => (type === 'shadow' ? [name] : [])))
  return listed.flatMap(({ name, type }) => {
    if (type === 'view' || type === 'shadow') return []
    if (isScratch(scratchTables, name)) {
      gaps.push({ ...placeOf('row', name), ...SCRATCH })
      return []
    }
    const isVirtual = type === 'virtual'
    try {
      // Full-text tables and R-trees keep their content in these shadow tables.
      if (!isVirtual || shadows.has(`${name}_content`) || shadows.has(`${name}_node`))
        return [countRows(database, name)]
      gaps.push({ ...placeOf('row', name), ...NO_CONTENT })
    } catch (error) {
      gaps.push({
        ...placeOf('row', name),
        ...(sqliteCodeOf(error) === SQLITE_CORRUPT ? DAMAGED : explainError(error))
      })
    }
    return []
  })
}

function countEntries(state: string): Collection[] {
  if (!isFile(join(state, STATE_FILE))) return []
  using database = openCopy(join(state, STATE_FILE))
  const counts = new Map<string, number>()
  let total = 0
  for (const { key } of database.prepare(`SELECT key FROM entry WHERE ${ownEntries('entry')}`).iterate()) {
    const prefix = prefixOf(String(key))
    if (counts.size <= MAX_PREFIXES) counts.set(prefix, (counts.get(prefix) ?? 0) + 1)
    total += 1
  }
  const groups = counts.size > MAX_PREFIXES ? new Map([['', total]]) : counts
  return [...groups].map(([name, count]) => ({ name, unit: 'entry', count, filled: new Map() }))
}

/**
 * Lists the regular files below a directory. Symlinks are not followed, because they may lead out of the copy.
 * @param skip is called for everything else that could hold data
 * @param isWanted selects the files and directories to visit
 */
export function* listFiles(
  root: string,
  skip?: (path: string, why: Why) => void,
  isWanted = (_: string) => true,
  below = ''
): Iterable<string> {
  if (lstatSync(join(root, below), { throwIfNoEntry: false })?.isDirectory() !== true) return
  for (const entry of readdirSync(join(root, below), { withFileTypes: true })) {
    const path = join(below, entry.name)
    if (!isWanted(path)) continue
    try {
      // A name that is not valid UTF-8 cannot be found again, and neither can a journal that SQLite has just rolled back.
      const status = lstatSync(join(root, path), { throwIfNoEntry: false })
      if (status?.isDirectory() === true) yield* listFiles(root, skip, isWanted, path)
      else if (status?.isFile() === true) yield path
      else if (!entry.isSocket() && !entry.isFIFO() && !JOURNAL.test(path)) skip?.(path, IRREGULAR)
    } catch (error) {
      if (skip === undefined) throw error
      skip(entry.isDirectory() ? `${path}/` : path, explainError(error))
    }
  }
}

function readStart(path: string, length: number): Buffer {
  const file = openSync(path, 'r')
  const start = Buffer.alloc(length)
  try {
    return start.subarray(0, readFully(file, start, 0))
  } finally {
    closeSync(file)
  }
}

export const isDatabase = (path: string): boolean => readStart(path, SQLITE_HEADER.length).equals(SQLITE_HEADER)

/** Whether a file holds messages for people. A binary file with the name of a log holds data, such as a database's write-ahead log. */
function isMessageLog(root: string, file: string): boolean {
  if (!LOG.test(file)) return false
  if (COMPRESSED.test(file)) return true
  const start = readStart(join(root, file), PROBED_BYTES)
  // A log of messages begins with zeros if it was truncated while the service had it open.
  return !start.includes(0) || start.every((byte) => byte === 0)
}

/** Sorts the object's files into databases, other data and gaps. Files that a version installed are code, unless they have changed. */
function sortFiles(
  root: string,
  data: readonly string[] | undefined,
  scratchTables: readonly string[]
): Pick<Inventory, 'databases' | 'files' | 'gaps'> {
  const databases = new Map<string, CountedTable[]>()
  const files = [] as string[]
  const gaps = [] as Gap[]
  const shipped = isFile(join(root, RECORD)) ? readRecord(root).files : {}
  const skipped = new Map<string, Gap>()
  const skip = (file: string, why: Why): void => {
    if (CODE.test(file) || (why === IRREGULAR && Object.hasOwn(shipped, file))) return
    skipped.set(`${why.reason} ${groupOf(file)}`, { ...placeOf('file', groupOf(file)), ...why })
  }
  const paths = data && new ApplicationPaths({ data, scratch: [] })
  const isWanted = paths && ((path: string) => paths.isData(path) || paths.containsData(path))
  for (const file of listFiles(root, skip, isWanted)) {
    const path = join(root, file)
    try {
      if (CODE.test(file)) continue
      const isAsShipped = Object.hasOwn(shipped, file) && shipped[file] === fingerprint(path)
      if (isAsShipped && listJournals(path).length === 0) continue
      const owner = path.replace(JOURNAL, '')
      if (owner !== path && isFile(owner)) continue
      if (owner !== path || DISPOSABLE.test(file) || isMessageLog(root, file)) skip(file, TRANSIENT)
      else if (isDatabase(path)) databases.set(file, countTables(path, scratchTables, gaps))
      else files.push(file)
    } catch (error) {
      // Otherwise the tables of a database that SQLite had no room to recover would count as lost.
      if (lacksSpace(error)) throw error
      skip(file, explainError(error))
    }
  }
  return { databases, files, gaps: [...gaps, ...skipped.values()] }
}

/** Adds up the tables that have the same name in several databases. */
function sumTables(tables: readonly Collection[]): Collection {
  const filled = new Map<string, number>()
  for (const [column, count] of tables.flatMap((one) => [...one.filled]))
    filled.set(column, (filled.get(column) ?? 0) + count)
  const count = tables.reduce((sum, one) => sum + one.count, 0)
  return { ...tables[0]!, count, filled, unique: tables.flatMap((one) => one.unique!) }
}

/**
 * @param data the only paths that hold data, if the version says so
 * @param scratchTables patterns for the tables to leave out
 */
export function takeInventory(
  directory: string,
  data?: readonly string[],
  scratchTables: readonly string[] = []
): Inventory {
  const { databases, files, gaps } = sortFiles(objectFiles(directory), data, scratchTables)
  const collections: Collection[] = []
  try {
    collections.push(...countEntries(directory))
  } catch (error) {
    if (lacksSpace(error)) throw error
    gaps.push({
      ...ALL_DATA,
      element: 'entries',
      cause: 'error',
      reason: `in the key-value store, ${explainError(error).reason}`
    })
  }
  for (const tables of Map.groupBy([...databases.values()].flat(), ({ name }) => name).values())
    collections.push(sumTables(tables))
  for (const [name, { length }] of Map.groupBy(files, groupOf))
    collections.push({ name, unit: 'file', count: length, filled: new Map() })
  return { directory, collections, databases, files, gaps }
}
