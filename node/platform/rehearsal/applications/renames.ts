/**
 * Finds the columns that a migration has renamed. A release from a service file is usually rolled back without a reverse
 * migration, so a renamed column stays renamed. That may break the old code, but it loses no data.
 */
import type { DatabaseSync } from 'node:sqlite'
import { quoted, type Table } from '../state/inventory.ts'

/** The new name of each renamed column, by its old name. */
export type Renames = ReadonlyMap<string, string>

/** A migration that replaces such a value loses nothing. */
export const isBlank = (column: string): string => `(${column} IS NULL OR +${column} = '')`

/**
 * A missing column counts as renamed if a new column has each of its values in the same row.
 * @param database has `table` in the schema `main`, and `back` in the schema `back`
 */
export function findRenames(database: DatabaseSync, table: Table, back: Table): Renames {
  const added = back.columns.filter((column) => !table.columns.includes(column))
  const select = (column: string, from: string): string =>
    `SELECT ${[...table.key, column].map((one) => `${quoted(one)} COLLATE BINARY`).join()} FROM ${from}`
  const isEmpty = (query: string): boolean => database.prepare(`${query} LIMIT 1`).get() === undefined
  const renames = new Map<string, string>()
  for (const column of table.columns.filter((one) => !back.columns.includes(one))) {
    const values = `${select(column, `main.${quoted(table.name)}`)} WHERE NOT ${isBlank(quoted(column))}`
    if (isEmpty(values)) continue
    const found = added.findIndex((one) => isEmpty(`${values} EXCEPT ${select(one, `back.${quoted(back.name)}`)}`))
    // A new column with a default value must not stand in for several dropped columns.
    if (found >= 0) renames.set(column, added.splice(found, 1)[0]!)
  }
  return renames
}
