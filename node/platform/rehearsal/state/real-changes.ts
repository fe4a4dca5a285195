/**
 * Compares two real states of a host, in the inspecting process (SPEC L55). The service is down meanwhile, so this reads only the
 * files and the rows whose bytes differ, and reads them in place. It takes no lock and writes nothing there.
 */
import { lstatSync, mkdtempSync, type Stats } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import type { DatabaseSync } from 'node:sqlite'
import { pathToFileURL } from 'node:url'
import { withoutCompanionSuffix } from '../../../../src/upgrade/application/application-paths.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { hasSameTime } from '../../../base/files/file-attributes.ts'
import { fileCalls } from '../../../base/files/file-calls.ts'
import { HeldFile } from '../../../base/files/held-directory.ts'
import { copyDuringPause } from '../../../base/files/single-files.ts'
import { checkRoom } from '../../../base/files/state-files.ts'
import { ChangedRows, type RowidRange } from '../../../base/sqlite/changed-rows.ts'
import { DatabasePages } from '../../../base/sqlite/database-pages.ts'
import { LARGE_DATABASE_BYTES, readJournalMode, readJournalState } from '../../../base/sqlite/file-format.ts'
import { STATE_FILE } from '../../../base/sqlite/object-state.ts'
import { quoted, sqliteCodeOf } from '../../../base/sqlite/sqlite.ts'
import { WrittenPages } from '../../../base/sqlite/written-pages.ts'
import { readRecord } from '../../../library/program/installation-record.ts'
import { MIGRATION_RECORD, readMigration } from '../../applications/sandbox/application-record.ts'
import { isObstacle, joinOutcomes, type Outcome } from '../coverage.ts'
import type { Finding } from '../findings.ts'
import { groupOf } from '../responses/fields.ts'
import { areEntriesKept } from './compared-entries.ts'
import {
  type Inventory,
  isByproduct,
  isDatabase,
  isFile,
  listData,
  listJournals,
  objectFiles,
  openCopy,
  queryCounts,
  type Reading,
  ROWID,
  type Selection,
  takeInventory
} from './inventory.ts'
import { combineUnreverted, compareConverted, compareCounts, compareStates, STORED_UNITS } from './losses.ts'

/** The directories of the state before a change, and of the state after it. */
export interface StatePair {
  before: string
  after: string
}

export interface RealReading extends Reading {
  /** How the entries came into the new store. A form checks what it converts, and a copy leaves them to the first start. */
  entries: 'converted' | 'copied' | 'migrated'
  /** @default the databases that have changed are read in full */
  written?: Written
  /** A directory for copies, and the disk space that has to remain free there. */
  work: string
  reserveBytes: number
}

/**
 * `counts` is for another format. `losses` compares the values but allows renames, and `values` allows only additions. `survey` is
 * like `losses`, but only finds out whether anything has been converted.
 */
export type Method = 'counts' | 'losses' | 'values' | 'survey'

export interface RealOutcome extends Outcome {
  /** The rows, entries and files that were read or found to be unchanged. */
  totals: Record<'rows' | 'entries' | 'files', number>
  /** Whether a survey has seen every old value in the new data. */
  isKept?: boolean
}

/** By the path of a database in the new state, the only pages of its main file that were written since it was copied. */
type Written = Map<string, ReadonlySet<number> | undefined>

type Ranges = Record<keyof StatePair, Map<string, RowidRange[]>>

/** The tables in which a full-text table or an R-tree keeps its content. */
const CONTENT_TABLE = /_(content|node)$/

/** Everything that decides how the bytes of a row are read, apart from the names. */
const LAYOUT = `SELECT name, json_array(type, dflt_value, pk, hidden, (SELECT wr FROM pragma_table_list(:table))) AS layout
  FROM pragma_table_xinfo(:table)`

/** Whether unchanged bytes are unchanged values. Columns may have been added at the end, and may have got new names. */
function hasSameLayout(before: DatabaseSync, after: DatabaseSync, table: string, successor: string): boolean {
  const was = before.prepare(LAYOUT).all({ table })
  const now = after.prepare(LAYOUT).all({ table: successor })
  if (now.some(({ name }) => name === ROWID)) return false
  const isElsewhere = (name: unknown, at: number): boolean =>
    ![-1, at].includes(now.findIndex((one) => one['name'] === name))
  return was.every(({ name, layout }, at) => now[at]?.['layout'] === layout && !isElsewhere(name, at))
}

function readRoots(database: DatabaseSync): Map<string, number> {
  const rows = database.prepare("SELECT name, rootpage FROM sqlite_schema WHERE type = 'table'").all()
  return new Map(rows.map(({ name, rootpage }) => [String(name), Number(rootpage)]))
}

/** Returns when the copy of an application's data was complete. A program can set the modification time back, but not the ctime. */
function findEndOfCopy(root: string): number {
  const record = readMigration(root)
  if (record === undefined) return Number.POSITIVE_INFINITY
  return record.migrated?.[0] ?? lstatSync(join(root, MIGRATION_RECORD)).mtimeMs
}

function describeFiles(path: string): string {
  const describe = ({ size, mtimeMs }: Stats): string => `${size} ${mtimeMs}`
  return ['', ...listJournals(path)].map((suffix) => describe(lstatSync(path + suffix))).join()
}

function hasHotJournal(path: string): boolean {
  if (!listJournals(path).includes('-journal')) return false
  using journal = new HeldFile(`${path}-journal`)
  return readJournalState(journal.descriptor) !== 'finished'
}

function copyWithJournals(from: string, to: string, reserveBytes: number): void {
  makeDirectories(dirname(to))
  for (const suffix of ['', ...listJournals(from)]) {
    checkRoom(dirname(to), lstatSync(from + suffix).size, reserveBytes)
    copyDuringPause(from + suffix, to + suffix)
  }
}

/** Watches the large databases of an application in the state that is being prepared. The keys are their paths there. */
export function watchDatabases({ before, after }: StatePair, data: readonly string[]): Map<string, WrittenPages> {
  const calls = fileCalls()
  const watches = new Map<string, WrittenPages>()
  if (calls === undefined) return watches
  for (const [file, { size }] of listData(objectFiles(before), data).files) {
    if (size < LARGE_DATABASE_BYTES) continue
    using held = new HeldFile(join(objectFiles(before), file))
    const path = join(objectFiles(after), file)
    if (readJournalMode(held.descriptor) === 'wal') watches.set(path, new WrittenPages(calls, path))
  }
  return watches
}

/** Ends the watches, and returns the written pages of each database for which they are known. */
export function takeWrittenPages({ after }: StatePair, watches: ReadonlyMap<string, WrittenPages>): Written {
  const copiedAt = findEndOfCopy(objectFiles(after))
  const written: Written = new Map()
  for (const [path, watch] of watches) {
    using _ = watch
    written.set(path, Number.isFinite(copiedAt) ? watch.since(copiedAt) : undefined)
  }
  return written
}

/** One comparison of two states. No process may write to them meanwhile, and `compare` throws if one has written to a database. */
export class RealChanges {
  readonly #states: StatePair
  readonly #reading: RealReading
  /** The files that may differ, without the suffixes of journals. */
  readonly #touched = new Set<string>()
  readonly #listed: Record<keyof StatePair, ReturnType<typeof listData>>
  /** By the path of each database that was read: where its committed pages are, and the sizes and times of its files. */
  readonly #opened = new Map<string, { path: string; location: string; stamp: string }>()
  #before: Inventory | undefined

  /** @param only the files to compare. @default those whose size or time shows a change */
  constructor(states: StatePair, reading: RealReading, only?: Iterable<string>) {
    this.#states = states
    this.#reading = reading
    const was = objectFiles(states.before)
    const now = objectFiles(states.after)
    this.#listed = { before: listData(was, reading.data), after: listData(now, reading.data) }
    for (const file of only ?? this.#findTouched(now)) this.#touched.add(withoutCompanionSuffix(file))
  }

  *#findTouched(now: string): Iterable<string> {
    const copiedAt = findEndOfCopy(now)
    const { before, after } = this.#listed
    for (const file of new Set([...before.files.keys(), ...after.files.keys()])) {
      const old = before.files.get(file)
      const next = after.files.get(file)
      // Merely opening a database creates its shared memory and an empty WAL.
      const isCompanion = before.files.has(withoutCompanionSuffix(file)) && withoutCompanionSuffix(file) !== file
      if (isCompanion && (file.endsWith('-shm') || (!old?.size && !next?.size))) continue
      if (old === undefined || next === undefined) yield file
      else if (old.size !== next.size || !hasSameTime(old, next) || next.ctimeMs > copiedAt) yield file
    }
  }

  /** Returns a comparison of the old state with another one, in the files that differ here. */
  withOther(after: string): RealChanges {
    return new RealChanges({ ...this.#states, after }, this.#reading, this.#touched)
  }

  /**
   * Whether the migration may have put a copy of the old data aside. A reverse migration that brings such a copy back restores everything, but
   * only by discarding all later writes. A file that replaces one that is gone is the data itself.
   */
  mayHaveCopy(): boolean {
    const { before, after } = this.#listed
    if ([...before.files.keys()].some((file) => !isByproduct(file) && !after.files.has(file))) return false
    const was = objectFiles(this.#states.before)
    const now = objectFiles(this.#states.after)
    const shipped = readRecord(now).files
    const isNew = (file: string): boolean => !Object.hasOwn(shipped, file) && !isFile(join(was, file))
    return [...listData(now).files].some(([file, { size }]) => size > 0 && !isByproduct(file) && isNew(file))
  }

  /** Copies the old data that the findings are about. Returns a function that compares the copy with the old state. */
  keepOriginals(findings: readonly Pick<Finding, 'unit' | 'subject'>[]): () => RealChanges {
    const { before } = this.#states
    const { work, reserveBytes } = this.#reading
    const copy = mkdtempSync(join(work, 'original-'))
    const isSuspect = (unit: Finding['unit'], subject: string): boolean =>
      findings.some((one) => one.unit === unit && one.subject === subject)
    const { databases, files, logs } = this.#before!
    const kept = [
      ...[...databases].flatMap(([file, tables]) => (tables.some(({ name }) => isSuspect('row', name)) ? [file] : [])),
      ...[...files, ...logs].filter((file) => isSuspect('file', groupOf(file)))
    ]
    for (const file of kept)
      copyWithJournals(join(objectFiles(before), file), join(objectFiles(copy), file), reserveBytes)
    if (findings.some(({ unit }) => unit === 'entry'))
      copyWithJournals(join(before, STATE_FILE), join(copy, STATE_FILE), reserveBytes)
    return () => new RealChanges({ before: copy, after: before }, this.#reading, kept)
  }

  /** Lists the data of both states, as far as it may differ. */
  list(method: Method): [before: Inventory, after: Inventory] {
    const ranges = new Map<string, Ranges | undefined>()
    const rangesOf = (path: string): Ranges | undefined =>
      ranges.getOrInsertComputed(path, () => this.#findChangedRows(path))
    // After a round trip, the prefixes have to be listed as compared even if their bytes are the same.
    const hasOtherBytes = (): boolean => method === 'values' || rangesOf(STATE_FILE)?.before.get('entry')?.length !== 0
    // A migration has just decoded every value, so doing that again adds little to the pause.
    const part = method === 'counts' && this.#reading.entries === 'migrated' ? 'values' : 'keys'
    const readsEntries = !this.#areEntriesSafe(method) && hasOtherBytes() ? part : 'none'
    return (['before', 'after'] as const).map((side) => {
      const selection: Selection = {
        listed: this.#listed[side],
        isTouched: (file) => this.#touched.has(withoutCompanionSuffix(file)),
        locate: (path) => this.#open(path).location,
        rangesOf: (file) => rangesOf(join(objectFiles(''), file))?.[side],
        readsEntries,
        countsValues: method === 'counts'
      }
      return takeInventory(this.#states[side], this.#reading, selection)
    }) as [Inventory, Inventory]
  }

  compare(method: Method): RealOutcome {
    const [before, after] = this.list(method)
    this.#before = before
    const outcome = compareInventories(before, after, method)
    const findings = outcome.findings.map((one) => (one.unit === 'row' ? this.#withAllRows(one) : one))
    for (const [path, { stamp }] of this.#opened)
      if (describeFiles(path) !== stamp) throw new Error('a database was written to while it was being compared')
    const total = (unit: Finding['unit']): number =>
      before.collections.reduce((sum, one) => sum + (one.unit === unit ? one.count : 0), 0)
    const totals = { rows: total('row'), entries: total('entry'), files: total('file') + before.databases.size }
    return { ...outcome, findings, totals }
  }

  #areEntriesSafe(method: Method): boolean {
    const { entries } = this.#reading
    // The store of a process that has just started has a WAL, which stays empty until its first write.
    const wal = lstatSync(join(this.#states.after, `${STATE_FILE}-wal`), { throwIfNoEntry: false })
    return entries === 'converted' || (entries === 'copied' && method === 'counts' && wal?.size === 0)
  }

  /** A finding says how many rows its table has, including those that were not read. */
  #withAllRows(finding: Finding): Finding {
    const { databases, directory, locate } = this.#before!
    const tables = [...databases.values()].flat().filter(({ name }) => name === finding.subject)
    const counts = tables.map(({ file, name, count, ranges }) => {
      if (ranges === undefined) return count
      using database = openCopy(locate(join(objectFiles(directory), file)))
      return queryCounts(database, ['count(*)'], `FROM ${quoted(name)} NOT INDEXED`)[0]!
    })
    return { ...finding, of: counts.reduce((sum, count) => sum + count, 0) }
  }

  #open(original: string): { path: string; location: string } {
    return this.#opened.getOrInsertComputed(original, () => {
      const stamp = describeFiles(original)
      let path = original
      if (hasHotJournal(original)) {
        // Only a writer can roll back the unfinished transaction.
        path = join(mkdtempSync(join(this.#reading.work, 'recovered-')), basename(original))
        copyWithJournals(original, path, this.#reading.reserveBytes)
        openCopy(path).close()
      }
      using pages = new DatabasePages(path)
      // An immutable database is read without its WAL. Without locks, SQLite tries a checkpoint when it closes the connection. That
      // fails on a read-only file, so the WAL stays. It would delete a WAL that has nothing to write back.
      const location = `${pathToFileURL(path).href}?mode=ro&${pages.hasWal ? 'vfs=unix-none' : 'immutable=1'}`
      return { path, location, stamp }
    })
  }

  /** Returns undefined if all rows have to be read. So has a table that is missing from the result. @param file relative to a state */
  #findChangedRows(file: string): Ranges | undefined {
    const paths = [this.#states.before, this.#states.after].map((state) => join(state, file))
    if (!paths.every((path) => isFile(path) && isDatabase(path))) return undefined
    const was = this.#open(paths[0]!)
    const now = this.#open(paths[1]!)
    using before = new DatabasePages(was.path)
    using after = new DatabasePages(now.path)
    if (before.pageBytes !== after.pageBytes) return undefined
    try {
      using database = openCopy(was.location)
      using next = openCopy(now.location)
      const changed = before.findChanged(after, this.#reading.written?.get(now.path))
      return listRanges(database, next, new ChangedRows({ database, before, after, changed }))
    } catch (error) {
      // A damaged database is left to SQLite, which says what it can still read.
      if (error instanceof RangeError || sqliteCodeOf(error) !== undefined) return undefined
      throw error
    }
  }
}

function listRanges(database: DatabaseSync, next: DatabaseSync, changed: ChangedRows): Ranges {
  const was = readRoots(database)
  const now = readRoots(next)
  const renamed = new Map([...now].flatMap(([name, root]) => (was.has(name) ? [] : [[root, name]])))
  const ranges: Ranges = { before: new Map(), after: new Map() }
  const order = changed.listRoots()
  for (const [name, root] of [...was].sort(([, a], [, b]) => order.indexOf(a) - order.indexOf(b))) {
    const successor = now.has(name) ? name : renamed.get(root)
    if (root === 0 || successor === undefined || now.get(successor) !== root) continue
    const rows = hasSameLayout(database, next, name, successor) ? changed.of(root) : undefined
    if (rows === undefined) continue
    ranges.before.set(name, rows.before)
    ranges.after.set(successor, rows.after)
    const virtual = name.replace(CONTENT_TABLE, '')
    const isUnchanged = rows.before.length === 0 && rows.after.length === 0
    if (!isUnchanged || was.get(virtual) !== 0 || now.get(virtual) !== 0) continue
    ranges.before.set(virtual, [])
    ranges.after.set(virtual, [])
  }
  return ranges
}

function compareInventories(before: Inventory, after: Inventory, method: Method): Omit<RealOutcome, 'totals'> {
  if (method === 'counts') return compareConverted(before, after)
  const units = STORED_UNITS.filter((unit) => method !== 'survey' || unit !== 'entry')
  const compared = joinOutcomes(units.map((unit) => compareStates(before, after, unit, method !== 'values')))
  if (method === 'values') return compared
  const counted = compareCounts(before, after)
  const findings = combineUnreverted(counted.findings, compared)
  const outcome = { findings, compared: compared.compared, gaps: [...counted.gaps, ...compared.gaps] }
  if (method === 'losses') return outcome
  const isDoubtful = findings.some(({ halts }) => halts) || outcome.gaps.some(({ cause }) => isObstacle(cause))
  return { ...outcome, isKept: !isDoubtful && areEntriesKept(before, after) }
}
