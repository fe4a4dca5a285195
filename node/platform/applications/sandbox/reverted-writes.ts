/**
 * Finds the writes that a `revert` has discarded although the restored version could hold them (SPEC Y32). It may drop what is in new
 * tables and columns. But one that brings back a backup, or a table that `migrate` has put aside, drops everything since the release.
 */
import type { Stats } from 'node:fs'
import { join, matchesGlob, relative } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import type { Application } from '../../../../src/upgrade/application/application.ts'
import type { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import { bytePath, shownPath } from '../../../base/files/byte-paths.ts'
import { sha256OfFile } from '../../../base/files/file-contents.ts'
import { walk } from '../../../base/files/held-directory.ts'
import { quoted } from '../../../base/sqlite/sqlite.ts'
import { readRecord, statusOf } from '../../../library/program/installation-record.ts'
import type { MigratedData } from './application-record.ts'
import type { Columns, LastRowids } from './sqlite-columns.ts'

/** Smaller files are equal by chance. */
const MIN_COPY_BYTES = 32

/** A table that is rebuilt keeps its rowids only if they are its primary key. */
const HAS_ROWID_KEY = `SELECT max(pk) = 1 AND NOT EXISTS (SELECT 1 FROM pragma_index_list(:table) WHERE origin = 'pk') AS hasKey
  FROM pragma_table_info(:table)`
const HAS_ROWIDS = "SELECT 1 FROM pragma_table_list(?) WHERE type = 'table' AND NOT wr"

/** Counts the rows after a rowid, and all rows if they may have got other rowids. Returns undefined if the table is gone. */
function countRows(file: string, table: string, lastRowid: string): { later: number; all?: number } | undefined {
  if (statusOf(file)?.isFile() !== true) return undefined
  using database = new DatabaseSync(file, { readOnly: true })
  if (database.prepare(HAS_ROWIDS).get(table) === undefined) return undefined
  const count = (where: string): number =>
    Number(database.prepare(`SELECT count(*) AS rows FROM ${quoted(table)} NOT INDEXED WHERE ${where}`).get()!['rows'])
  const later = count(`_rowid_ > ${BigInt(lastRowid)}`)
  return database.prepare(HAS_ROWID_KEY).get({ table })!['hasKey'] === 1 ? { later } : { later, all: count('true') }
}

/**
 * Counts the rows that the service has added to the tables of the restored version. The returned function lists the tables that have
 * lost some of them since this call. Older rows are not watched, because `revert` rightly deletes those that `migrate` has inserted.
 */
export function watchLaterRows(
  directory: string,
  { lastRowids }: MigratedData,
  expected: Columns,
  current: LastRowids,
  { scratchTables = [] }: Application
): () => string[] {
  const isWatched = (path: string, table: string): boolean =>
    expected[path]?.some((column) => column.startsWith(`${table}.`)) === true &&
    !scratchTables.some((pattern) => matchesGlob(table.toLowerCase(), pattern.toLowerCase()))
  const watches = Object.entries({ ...current, ...lastRowids }).flatMap(([path, tables]) =>
    Object.keys(tables)
      .filter((table) => isWatched(path, table))
      .map((table) => ({
        name: `table ${table} in ${path}`,
        // If the database was missing or unreadable after `migrate`, any of its rows may be later ones.
        count: () => countRows(join(directory, path), table, lastRowids[path]?.[table] ?? '0')
      }))
      .map((one) => ({ ...one, before: one.count() }))
  )
  return () =>
    watches.flatMap(({ name, count, before }) => {
      const after = before && count()
      if (before === undefined || after === undefined) return []
      const mayBeRenumbered = (after.all ?? 0) >= (before.all ?? Number.POSITIVE_INFINITY)
      return after.later < before.later && !mayBeRenumbered ? name : []
    })
}

/** Lists the regular files by their relative paths. A name that is not UTF-8 is left out, because it could not be opened again. */
function listFiles(root: string, isWanted: (path: string) => boolean): Map<string, Stats> {
  const relativeTo = (path: string): string => relative(root, shownPath(path))
  const entries = [...walk(root, (path) => !isWanted(relativeTo(path)))]
  const files = entries.filter(({ path, status }) => status.isFile() && bytePath(shownPath(path)) === path)
  return new Map(files.map(({ path, status }) => [relativeTo(path), status]))
}

/** Lists the files that the service has written since the migration, and that `revert` has replaced with a copy from before. */
export function listOutdated(
  original: string,
  reverted: string,
  paths: ApplicationPaths,
  { at }: MigratedData
): string[] {
  const isData = (path: string): boolean => paths.isData(path) || paths.containsData(path)
  const served = listFiles(original, isData)
  const changedAt = (file: string): number => served.get(file)?.mtimeMs ?? 0
  const replaced = [...listFiles(reverted, isData)].filter(([file, { size, mtimeMs }]) => {
    const wasWritten = Math.max(changedAt(file), changedAt(`${file}-wal`)) > at
    return wasWritten && size >= MIN_COPY_BYTES && Math.abs(mtimeMs - changedAt(file)) >= 1
  })
  if (replaced.length === 0) return []
  const shipped = readRecord(original).files
  const older = [...listFiles(original, (path) => !Object.hasOwn(shipped, path))].filter(
    ([, { mtimeMs }]) => mtimeMs <= at
  )
  const bySize = Map.groupBy(older, ([, { size }]) => size)
  return replaced.flatMap(([file, { size }]) => {
    const copies = (bySize.get(size) ?? []).filter(([other]) => other !== file)
    if (copies.length === 0) return []
    const hash = sha256OfFile(join(reverted, file))
    return copies.some(([other]) => sha256OfFile(join(original, other)) === hash) ? file : []
  })
}
