/**
 * Compares the schemas of an application's SQLite databases before and after a migration (SPEC Q47). The old code does not run
 * alongside the new schema, so a change matters only for a rollback, and is reported.
 */
import { join } from 'node:path'
import type { DatabaseSync } from 'node:sqlite'
import { sqliteCodeOf } from '../../../base/sqlite/sqlite.ts'
import { comparePlace, joinOutcomes, type Outcome, placeOf } from '../coverage.ts'
import type { Finding } from '../findings.ts'
import { groupOf } from '../responses/fields.ts'
import { describeRequired, findTightened, findVanished, listNewRequired, type Relation } from '../schema-changes.ts'
import { type Inventory, objectFiles, openCopy } from './inventory.ts'
import { isBookkeeping } from './loss-table.ts'

/** SQLite ignores the case of names. */
const RELATIONS = `SELECT lower(name) AS name FROM pragma_table_list
  WHERE schema = 'main' AND type != 'shadow' AND name NOT GLOB 'sqlite_*' ORDER BY 1`

/** SQLite fills a generated column, which is hidden, and an INTEGER PRIMARY KEY. */
const COLUMNS = `SELECT lower(name) AS name,
    "notnull" AND dflt_value IS NULL AND hidden = 0 AND NOT (pk = 1 AND upper(type) = 'INTEGER') AS isRequired
  FROM pragma_table_xinfo(?)`

/** Returns undefined for a view or a virtual table that needs an extension or a function which only the service has. */
function readColumns(database: DatabaseSync, relation: string): Relation['columns'] | undefined {
  try {
    const rows = database.prepare(COLUMNS).all(relation)
    return rows.map(({ name, isRequired }) => ({ name: String(name), isRequired: isRequired === 1 }))
  } catch (error) {
    if (sqliteCodeOf(error) === undefined) throw error
    return undefined
  }
}

function readSchema({ directory }: Inventory, file: string): Map<string, Relation['columns'] | undefined> {
  using database = openCopy(join(objectFiles(directory), file))
  const names = database.prepare(RELATIONS).all()
  const own = names.map(({ name }) => String(name)).filter((subject) => !isBookkeeping({ unit: 'row', subject }))
  return new Map(own.map((name) => [name, readColumns(database, name)]))
}

function compareSchemas(before: Inventory, after: Inventory, file: string): Finding[] {
  const was = readSchema(before, file)
  const now = readSchema(after, file)
  const isUnreadable = (name: string): boolean => [was, now].some((one) => one.has(name) && one.get(name) === undefined)
  const listRelations = (schema: typeof was): Relation[] =>
    [...schema].map(([name, columns]) => ({ name, columns: isUnreadable(name) ? [] : columns! }))
  const old = listRelations(was)
  const next = listRelations(now)
  const required = old.flatMap((one) => {
    const columns = listNewRequired(one, next)
    return columns.length === 0 ? [] : [describeRequired(one.name, columns)]
  })
  const findings = [...findVanished(old, next), ...required, ...findTightened(old, next)]
  return findings.map((one) => ({ ...one, halts: false, isReported: true }))
}

/** A database that has disappeared is left to the comparison of the data. */
export function findSchemaChanges(before: Inventory, after: Inventory): Pick<Outcome, 'findings' | 'gaps'> {
  const files = [...before.databases.keys()].filter((file) => after.databases.has(file))
  const { findings, gaps } = joinOutcomes(
    files.map((file) => comparePlace(placeOf('file', groupOf(file)), () => compareSchemas(before, after, file)))
  )
  return { findings, gaps }
}
