/**
 * Lists the data in a state: the tables of its SQLite databases, the entries of its key-value store by prefix, and its other
 * files. Whatever it leaves out, apart from code, is listed as a gap. The object must not be running.
 */
import { closeSync, lstatSync, openSync, readdirSync, type Stats } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { unlessCode } from '../../../../src/error-codes.ts'
import { listLeaves } from '../../../../src/spec/invisibility/value-types.ts'
import { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import { RESERVED } from '../../../../src/versions/state-store.ts'
import { decodeStored } from '../../../base/encoding/value-codec.ts'
import { readFully, sha256OfFile } from '../../../base/files/file-contents.ts'
import { lacksSpace } from '../../../base/os/system-errors.ts'
import type { RowidRange } from '../../../base/sqlite/changed-rows.ts'
import { filesOf, STATE_FILE } from '../../../base/sqlite/object-state.ts'
import { quoted, sqliteCodeOf } from '../../../base/sqlite/sqlite.ts'
import { fingerprint, RECORD, readRecord } from '../../../library/program/installation-record.ts'
import { ALL_DATA, explainError, placeOf, type Why } from '../coverage.ts'
import { isDeclared, type Unit } from '../findings.ts'
import type { Gap } from '../report.ts'
import { fieldPath, groupOf, isRecord, prefixOf, ROOT } from '../responses/fields.ts'
import { isSegment } from './segment-files.ts'

export interface Collection {
  name: string
  unit: Unit
  count: number
  /** The number of values in each column or field that are neither null nor empty, if they were counted. */
  filled: Map<string, number>
}

/** How the states of one service are read. */
export interface Reading {
  /** The only paths that hold data, if the version says so. */
  data?: readonly string[] | undefined
  /** Patterns for the tables to leave out. */
  scratchTables?: readonly string[] | undefined
}

/** The part of a state that an inventory reads. What it leaves out must be the same in the state that it is compared with. */
export interface Selection {
  listed: ReturnType<typeof listData>
  /** Any other file is only counted. */
  isTouched(file: string): boolean
  /** Returns what SQLite has to open for the database at a path. */
  locate(path: string): string
  /** Returns the rows to read, by table. A table that is not listed is read in full. */
  rangesOf(file: string): ReadonlyMap<string, readonly RowidRange[]> | undefined
  readsEntries: 'none' | 'keys' | 'values'
  countsValues: boolean
}

export interface Inventory extends Pick<Selection, 'locate'> {
  directory: string
  collections: Collection[]
  /** The readable tables of each database. All paths are relative to the object's files. */
  databases: Map<string, CountedTable[]>
  /** The other data files. Each stands for its journals too. */
  files: string[]
  /** The logs among the paths that the version calls data. */
  logs: string[]
  /** The numbered files of the log-structured stores among those paths. */
  segments: string[]
  gaps: Gap[]
}

const SQLITE_HEADER = Buffer.from('SQLite format 3\0')
const SQLITE_READ_ONLY = 8
const SQLITE_CORRUPT = 11
/** Installed and compiled code, and the peer's own records. */
const CODE = /(^|\/)(node_modules|__pycache__)(\/|$)|(^|\/)\.upstart|\.pyc$/
/** Files that a service creates again, and that a hand-written migration therefore need not copy. */
const DISPOSABLE = /(^|\/)(\.?cache|tmp)\/|\.(pid|lock|tmp)$/
const CACHE = /\/\.?cache\//
/** A small file of such a name says which process or which version uses the data, or which manifest of a store is current. */
const STAMP = /\.(pid|lock)$|(^|[/._-])version(\.txt)?$/i
const CURRENT_MANIFEST = /\/CURRENT(\.bak)?$/
const MAX_STAMP_BYTES = 256
/** SQLite reads these files together with their database. */
const JOURNAL = /-(wal|shm|journal)$/
/** These journals hold changes that are not in their database yet, or the pages that undo them. */
const DATA_JOURNALS = ['-wal', '-journal']
const SQLITE_NAME = /\.(db3?|sqlite3?)$/
const OTHER_ENGINE_NAME = /\.(mdb|duckdb|bolt)$/
/** The names of log files, including rotated ones. Storage engines give such names to their data too. */
const LOG = /(^|\/)logs?\/|\.log([.-][\d.-]*\d)?(\.(gz|bz2|xz|zst))?$/
const COMPRESSED = /\.(gz|bz2|xz|zst|zip)$/
/** A file counts as binary if this many of its first bytes include a zero. */
const PROBED_BYTES = 512
/** Text has no byte below the tab, whereas encrypted data has many. */
const FIRST_TEXT_BYTE = 9
/** If a store has more prefixes than this, or its values have more fields, they are probably ids. */
const MAX_NAMES = 1000
/** A replicated class rewrites its rows without changing the values. The round trip of its form tests the values. */
export const REPLICATED = 'replicated/'

const TRANSIENT: Why = { cause: 'scope', reason: 'caches, lock files and the contents of logs are left out' }
const SCRATCH: Why = { cause: 'scope', reason: 'the service file says so in "scratchTables"' }
const UNMATCHED: Why = { cause: 'scope', reason: 'no such table was found; check its spelling in "scratchTables"' }
const IRREGULAR: Why = { cause: 'format', reason: 'only regular files with UTF-8 names are read' }
const NO_CONTENT: Why = { cause: 'format', reason: 'such a virtual table is only an index, or needs an extension' }
const DEFINITION: Why = { cause: 'scope', reason: 'only the tables of a database are compared' }
export const UNREADABLE_DATABASE: Why = {
  cause: 'format',
  reason: 'the rehearsal cannot read the database, which may be encrypted'
}
/** Such a store is mostly a queue or an index that every start rewrites, so it does not suggest a migration. */
const OTHER_ENGINE: Why = { cause: 'format', reason: 'the rehearsal cannot read the files of this storage engine' }
const DAMAGED: Why = { cause: 'error', reason: 'the database is damaged' }

/** The name of the rowid that a column is least likely to have. */
export const ROWID = '_rowid_'

/** Returns the gap of a table that exists but could not be read. A table that the migration has damaged counts as lost instead. */
export const findUnread = ({ gaps }: Inventory, table: string): Gap | undefined =>
  gaps.find(({ kind, name, reason }) => kind === 'table' && name === table && reason !== DAMAGED.reason)

export const objectFiles = (state: string): string => filesOf(state, 'object')
/** Selects the class's own entries, without side rows and without the entries of adapters. */
export const ownEntries = (table: string): string => `${table}.space = 'object' AND ${table}.key < '${RESERVED}'`

export const isFile = (path: string): boolean => lstatSync(path, { throwIfNoEntry: false })?.isFile() === true

const hasContents = (path: string): boolean => isFile(path) && lstatSync(path).size > 0

/** Returns the suffixes of a file's journals. Merely opening a database creates an empty one. */
export const listJournals = (path: string): string[] =>
  DATA_JOURNALS.filter((suffix) => unlessCode(() => hasContents(path + suffix), false, 'ENAMETOOLONG'))

/** Says why a file cannot be read if it is a database that lacks SQLite's header. Some stores give such names to text. */
export function explainUnreadable(path: string): Why | undefined {
  if (listJournals(path).length > 0) return UNREADABLE_DATABASE
  if (!SQLITE_NAME.test(path) && !OTHER_ENGINE_NAME.test(path)) return undefined
  if (readStart(path, PROBED_BYTES).every((byte) => byte >= FIRST_TEXT_BYTE)) return undefined
  return SQLITE_NAME.test(path) ? UNREADABLE_DATABASE : OTHER_ENGINE
}

export function hasSameJournals(was: string, now: string): boolean {
  const describe = (path: string): string =>
    listJournals(path)
      .map((suffix) => suffix + sha256OfFile(path + suffix))
      .join()
  return describe(was) === describe(now)
}

/**
 * Opens a database without checkpointing its WAL, so that a migration finds the files as the service left them.
 * @param path a path, or the URI of a database that is read without locks
 */
export function openCopy(path: string): DatabaseSync {
  const isUri = path.startsWith('file:')
  const open = (readOnly: boolean): DatabaseSync => {
    const database = new DatabaseSync(path, { readOnly })
    try {
      // In this mode SQLite builds the index of the WAL in its own memory.
      if (isUri) database.exec('PRAGMA locking_mode = EXCLUSIVE')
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
    if (sqliteCodeOf(error) === SQLITE_READ_ONLY && !isUri) return open(false)
    throw error
  }
}

export interface Table {
  name: string
  columns: string[]
  key: string[]
  /** The rows that are read. @default all */
  ranges?: readonly RowidRange[] | undefined
}

export interface CountedTable extends Table, Collection {
  /** The database that has the table. */
  file: string
  nullable: string[]
  /** The sorted columns of the primary key and of each unique index. An expression has the empty name. */
  unique: string[][]
}

/** Returns the rows that are read, as FROM takes them. An index may need a collation or a function that only the service has. */
export function rowsOf(schema: 'main' | 'back', { name, ranges }: Table, alias = 'x'): string {
  const table = `${schema}.${quoted(name)}`
  if (ranges === undefined) return `${table} ${alias} NOT INDEXED`
  if (ranges.length === 0) return `(SELECT * FROM ${table} NOT INDEXED WHERE 0) ${alias}`
  const limits = ranges.map(([after, last]) => `[${after ?? -9e99},${last ?? 9e99}]`)
  return `(SELECT t.${ROWID} AS ${ROWID}, t.* FROM json_each('[${limits.join()}]') r CROSS JOIN ${table} t NOT INDEXED
    ON t.${ROWID} > r.value ->> 0 AND t.${ROWID} <= r.value ->> 1) ${alias}`
}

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

/** An INTEGER PRIMARY KEY is the rowid, unless it has an index. */
const COLUMNS = `SELECT name, pk, NOT "notnull" AND (pk = 0 OR 'pk' IN (SELECT origin FROM pragma_index_list(:name))) AS isNullable
  FROM pragma_table_info(:name)`

function countRows(database: DatabaseSync, file: string, name: string, selection: Selection): CountedTable {
  const all = database.prepare(COLUMNS).all({ name }) as { name: string; pk: number; isNullable: number }[]
  const columns = all.map((one) => one.name)
  const key = all.flatMap((one) => (one.pk > 0 ? [one.name] : []))
  const nullable = all.flatMap((one) => (one.isNullable === 1 ? [one.name] : []))
  const table = { name, columns, key, ranges: selection.rangesOf(file)?.get(name) }
  const counted = selection.countsValues ? columns : []
  const counts = ['count(*)', ...counted.map((one) => `count(nullif(octet_length(${quoted(one)}), 0))`)]
  const [count, ...values] = queryCounts(database, counts, `FROM ${rowsOf('main', table)}`)
  const filled = new Map(counted.map((one, at) => [one, values[at]!]))
  return { ...table, file, nullable, unit: 'row', count: count!, filled, unique: listUnique(database, table) }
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
function countTables(
  root: string,
  file: string,
  { scratchTables = [] }: Reading,
  selection: Selection,
  gaps: Gap[]
): CountedTable[] {
  using database = openCopy(selection.locate(join(root, file)))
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
        return [countRows(database, file, name, selection)]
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

const isFilled = (value: unknown): boolean =>
  listLeaves(value).some((one) => (one instanceof Uint8Array ? one.length > 0 : (one ?? '') !== ''))

/** Counts a value and each of its fields, unless they are blank. A list counts as one value, because a migration may well merge its items. */
function countFilled(filled: Collection['filled'], value: unknown, path = ROOT): void {
  if (filled.size >= MAX_NAMES && !filled.has(path)) return
  filled.set(path, (filled.get(path) ?? 0) + Number(isFilled(value)))
  if (isRecord(value) && !Array.isArray(value))
    for (const [key, field] of Object.entries(value)) countFilled(filled, field, fieldPath(path, key))
}

function countEntries(state: string, { readsEntries, locate }: Selection): Collection[] {
  if (readsEntries === 'none' || !isFile(join(state, STATE_FILE))) return []
  using database = openCopy(locate(join(state, STATE_FILE)))
  const prefixes = new Map<string, Collection>()
  const query = `SELECT key, ${readsEntries === 'values' ? 'value' : 'NULL AS value'} FROM entry WHERE ${ownEntries('entry')}`
  for (const { key, value } of database.prepare(query).iterate()) {
    const name = prefixes.size > MAX_NAMES ? '' : prefixOf(String(key))
    const prefix = prefixes.getOrInsertComputed(
      name,
      (): Collection => ({ name, unit: 'entry', count: 0, filled: new Map() })
    )
    prefix.count += 1
    if (value instanceof Uint8Array && name !== REPLICATED) countFilled(prefix.filled, decodeStored(value))
  }
  const all = [...prefixes.values()]
  return all.length > MAX_NAMES ? [{ ...sumCollections(all), name: '' }] : all
}

/**
 * Lists the regular files below a directory. Symlinks are not followed, because they may lead out of the copy.
 * @param skip is called for everything else that could hold data
 * @param isWanted selects the files and directories to visit
 */
export function* walkFiles(
  root: string,
  skip: (path: string, why: Why) => void,
  isWanted: (path: string) => boolean,
  below = ''
): Iterable<[string, Stats]> {
  if (lstatSync(join(root, below), { throwIfNoEntry: false })?.isDirectory() !== true) return
  for (const entry of readdirSync(join(root, below), { withFileTypes: true })) {
    const path = join(below, entry.name)
    if (!isWanted(path)) continue
    try {
      // A name that is not valid UTF-8 cannot be found again, and neither can a journal that SQLite has just rolled back.
      const status = lstatSync(join(root, path), { throwIfNoEntry: false })
      if (status?.isDirectory() === true) yield* walkFiles(root, skip, isWanted, path)
      else if (status?.isFile() === true) yield [path, status]
      else if (!entry.isSocket() && !entry.isFIFO() && !JOURNAL.test(path)) skip(path, IRREGULAR)
    } catch (error) {
      skip(entry.isDirectory() ? `${path}/` : path, explainError(error))
    }
  }
}

/** Lists the files that may hold data, and what could not be listed. @param data the only paths that hold data, if the version says so */
export function listData(
  root: string,
  data?: readonly string[]
): { files: Map<string, Stats>; skipped: [string, Why][] } {
  const paths = data && new ApplicationPaths({ data, scratch: [] })
  const isData = (path: string): boolean => paths === undefined || paths.isData(path) || paths.containsData(path)
  const skipped: [string, Why][] = []
  const skip = (path: string, why: Why): void => void skipped.push([path, why])
  return { files: new Map(walkFiles(root, skip, (path) => isData(path) && !CODE.test(path))), skipped }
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

/** Whether any run of a service may create or delete a file of this name. */
export const isByproduct = (file: string): boolean =>
  [JOURNAL, LOG, STAMP, CACHE].some((pattern) => pattern.test(`/${file}`))

/** What a version lists as `data` is data whatever its name, except for stamps, and for a cache directory below an entry. */
function isDisposable(file: string, { size }: Stats, { data }: Reading): boolean {
  if (data === undefined) return JOURNAL.test(file) || DISPOSABLE.test(file)
  const isOfEntry = (entry: string): boolean => file.startsWith(entry) && !CACHE.test(file.slice(entry.length - 1))
  const hasStampName = STAMP.test(file) || CURRENT_MANIFEST.test(file)
  return !data.some(isOfEntry) || (size <= MAX_STAMP_BYTES && hasStampName)
}

type SortedFiles = Pick<Inventory, 'databases' | 'files' | 'logs' | 'segments' | 'gaps'> & { untouched: string[] }

/** Sorts the object's files into databases, other data and gaps. Files that a version installed are code, unless they have changed. */
function sortFiles(root: string, reading: Reading, selection: Selection): SortedFiles {
  const sorted: SortedFiles = { databases: new Map(), files: [], logs: [], segments: [], gaps: [], untouched: [] }
  const shipped = isFile(join(root, RECORD)) ? readRecord(root).files : {}
  const skipped = new Map<string, Gap>()
  const skip = (file: string, why: Why): void => {
    if (why === IRREGULAR && Object.hasOwn(shipped, file)) return
    skipped.set(`${why.reason} ${groupOf(file)}`, { ...placeOf('file', groupOf(file)), ...why })
  }
  const sort = (file: string, status: Stats): void => {
    const path = join(root, file)
    const isShipped = Object.hasOwn(shipped, file)
    if (JOURNAL.test(file) && selection.listed.files.has(file.replace(JOURNAL, ''))) return
    if (isDisposable(file, status, reading)) return isShipped ? undefined : skip(file, TRANSIENT)
    if (reading.data !== undefined && isSegment(file, selection.listed.files)) {
      if (selection.isTouched(file)) skip(file, OTHER_ENGINE)
      return void sorted.segments.push(file)
    }
    if (!selection.isTouched(file)) return isShipped ? undefined : void sorted.untouched.push(file)
    if (isShipped && shipped[file] === fingerprint(path) && listJournals(path).length === 0) return
    if (isMessageLog(root, file)) {
      // A hand-written migration need not copy the logs.
      if (reading.data !== undefined) sorted.logs.push(file)
      skip(file, TRANSIENT)
    } else if (isDatabase(path)) sorted.databases.set(file, countTables(root, file, reading, selection, sorted.gaps))
    else sorted.files.push(file)
  }
  for (const [file, why] of selection.listed.skipped) skip(file, why)
  for (const [file, status] of selection.listed.files) {
    try {
      sort(file, status)
    } catch (error) {
      // Otherwise the tables of a database that SQLite had no room to recover would count as lost.
      if (lacksSpace(error)) throw error
      skip(file, explainError(error))
    }
  }
  return { ...sorted, gaps: [...sorted.gaps, ...skipped.values()] }
}

export function sumCollections(all: readonly Collection[]): Collection {
  const filled = new Map<string, number>()
  for (const [column, count] of all.flatMap((one) => [...one.filled]))
    filled.set(column, (filled.get(column) ?? 0) + count)
  const { name, unit } = all[0]!
  return { name, unit, count: all.reduce((sum, one) => sum + one.count, 0), filled }
}

const selectAll = (directory: string, { data }: Reading): Selection => ({
  listed: listData(objectFiles(directory), data),
  isTouched: () => true,
  locate: (path) => path,
  rangesOf: () => undefined,
  readsEntries: 'values',
  countsValues: true
})

export function takeInventory(
  directory: string,
  reading: Reading = {},
  selection = selectAll(directory, reading)
): Inventory {
  const { databases, files, logs, segments, gaps, untouched } = sortFiles(objectFiles(directory), reading, selection)
  const collections: Collection[] = []
  try {
    collections.push(...countEntries(directory, selection))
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
    collections.push(sumCollections(tables))
  for (const [name, { length }] of Map.groupBy([...files, ...logs, ...untouched], groupOf))
    collections.push({ name, unit: 'file', count: length, filled: new Map() })
  return { directory, collections, databases, files, logs, segments, gaps, locate: selection.locate }
}
