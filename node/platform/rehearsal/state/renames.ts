/**
 * Finds the columns that a migration has renamed. A release from a service file is usually rolled back without a reverse
 * migration, so a renamed column stays renamed. That may break the old code, but it loses no data.
 */
import type { DatabaseSync } from 'node:sqlite'
import { quoted } from '../../../base/sqlite/sqlite.ts'
import { rowsOf, type Table } from './inventory.ts'

/** The present name of each column that still exists, by its old name. */
export type Columns = ReadonlyMap<string, string>

/** A migration that replaces such a value loses nothing. */
export const isBlank = (column: string): string => `(${column} IS NULL OR +${column} = '')`

/** SQLite ignores the case of names. */
export const isSameName = (one: string, other: string): boolean => one.toLowerCase() === other.toLowerCase()

export function findNamesakes(table: Table, back: Table): Map<string, string> {
  const pairs = table.columns.map((column) => [column, back.columns.find((one) => isSameName(one, column))])
  return new Map(pairs.filter((pair): pair is [string, string] => pair[1] !== undefined))
}

/**
 * A missing column counts as renamed if another column has each of its values in the same row. An earlier release may have filled
 * that column, but an existing column that merely has the same constant proves nothing.
 * @param database has `table` in the schema `main`, and `back` in the schema `back`
 */
export function findRenames(database: DatabaseSync, table: Table, back: Table): Columns {
  const columns = findNamesakes(table, back)
  const existing = [...columns.values()]
  const added = back.columns.filter((one) => !existing.includes(one))
  const select = (names: readonly string[], from: string): string =>
    `SELECT ${names.map((one) => `${quoted(one)} COLLATE BINARY`).join()} FROM ${from}`
  const hasRow = (query: string): boolean => database.prepare(`${query} LIMIT 1`).get() !== undefined
  // The key comes first, because it matches the rows for the other columns.
  for (const column of new Set([...table.key, ...table.columns])) {
    if (columns.has(column)) continue
    const key = table.key.filter((one) => columns.has(one))
    const filled = `${rowsOf('main', table)} WHERE NOT ${isBlank(quoted(column))}`
    if (!hasRow(select([column], filled))) continue
    const hasValues = (other: string): boolean => {
      const present = select([...key.map((one) => columns.get(one)!), other], rowsOf('back', back))
      return !hasRow(`${select([...key, column], filled)} EXCEPT ${present}`)
    }
    const varies = (): boolean =>
      hasRow(`SELECT count(*) FROM ${filled} HAVING min(${quoted(column)}) != max(${quoted(column)})`)
    const samePlace = added.filter((one) => back.columns.indexOf(one) === table.columns.indexOf(column))
    const found =
      [...new Set([...samePlace, ...added])].find(hasValues) ??
      (key.length > 0 && varies() ? existing.find(hasValues) : undefined)
    if (found === undefined) continue
    columns.set(column, found)
    // A new column with a default value must not stand in for several dropped columns.
    if (added.includes(found)) added.splice(added.indexOf(found), 1)
  }
  return columns
}
