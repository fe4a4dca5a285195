/**
 * Finds the changes of a schema that break the previous code as soon as it uses them (SPEC Q47). A sample of requests covers only
 * a few statements, so these changes are read from the catalogs before and after the migration.
 */
import type { Finding, SchemaKind } from './findings.ts'

export interface SchemaColumn {
  name: string
  /** Whether an insert has to give it a value, because it is NOT NULL and the database has none for it. */
  isRequired: boolean
  /** The number of a column stays the same when the column is renamed. @default it is not known */
  number?: number
  /** @default the column's type is not an enum, or an array of one */
  enum?: { name: string; labels: string[] } | null
}

/** A table or a view. */
export interface Relation {
  name: string
  /** The id of a relation stays the same when the relation is renamed. @default it is not known */
  id?: number
  columns: SchemaColumn[]
}

/** @param cause the whole description, without users' data */
export const describeSchemaChange = (kind: SchemaKind, subject: string, fields: string[], cause: string): Finding => ({
  ...{ kind, subject, fields, cause },
  ...{ after: 'upgrade', unit: 'row', count: 1, of: 1, halts: true, examples: [] }
})

const findNamesake = <One extends { name: string }>(all: readonly One[], { name }: One): One | undefined =>
  all.find((one) => one.name === name)

const nameAll = (noun: string, names: readonly string[]): string =>
  `the ${noun}${names.length === 1 ? '' : 's'} ${names.join(', ')}`

function findVanishedLabels(old: Relation, next: Relation): Finding[] {
  return old.columns.flatMap((column) => {
    const was = column.enum
    const now = findNamesake(next.columns, column)?.enum
    // A column that has become a string accepts every former value.
    if (was == null || now == null) return []
    const labels = was.labels.filter((one) => !now.labels.includes(one))
    if (labels.length === 0) return []
    const cause = `enum ${was.name}: the migration removes ${nameAll('value', labels)}, which the old code may use`
    return [describeSchemaChange('vanished', was.name, labels, cause)]
  })
}

/** Finds the tables, views, columns and enum values that the old code could name, and that no longer have their names. */
export function findVanished(before: readonly Relation[], after: readonly Relation[]): Finding[] {
  const findings = before.flatMap((old) => {
    const { name } = old
    const next = findNamesake(after, old)
    if (next === undefined)
      return [
        describeSchemaChange(
          'vanished',
          name,
          [],
          `the migration removes the table ${name}, which the old code may use`
        )
      ]
    const columns = old.columns.filter((one) => findNamesake(next.columns, one) === undefined).map((one) => one.name)
    const cause = `table ${name}: the migration removes ${nameAll('column', columns)}, which the old code may use`
    const own = columns.length === 0 ? [] : [describeSchemaChange('vanished', name, columns, cause)]
    return [...own, ...findVanishedLabels(old, next)]
  })
  // Several columns may share one enum.
  return [...new Map(findings.map((one) => [one.cause, one])).values()]
}

/** Lists the required columns that the old code cannot know. A view under the old name passes its inserts on to the renamed table. */
export function listNewRequired(old: Relation, after: readonly Relation[]): string[] {
  const namesake = findNamesake(after, old)
  if (namesake === undefined) return []
  const renamed = after.find(({ id }) => id !== undefined && id === old.id)
  const isNew = (relation: Relation, column: SchemaColumn): boolean => {
    if (findNamesake(old.columns, column) !== undefined) return false
    return relation !== renamed || !old.columns.some(({ number }) => number === column.number)
  }
  const columns = [...new Set([namesake, renamed ?? namesake])].flatMap((relation) =>
    relation.columns.filter((one) => one.isRequired && isNew(relation, one))
  )
  return [...new Set(columns.map(({ name }) => name))]
}

export function describeRequired(table: string, columns: string[]): Finding {
  const cause = `table ${table}: the old code can no longer insert rows, because the migration adds ${nameAll('column', columns)} as NOT NULL without a default`
  return describeSchemaChange('required', table, columns, cause)
}

/** Reports the existing columns that have become required. That is the usual last step once the old code fills them, so it does not halt. */
export function findTightened(before: readonly Relation[], after: readonly Relation[]): Finding[] {
  return before.flatMap((old) => {
    const required = findNamesake(after, old)?.columns.filter(({ isRequired }) => isRequired) ?? []
    const columns = required
      .filter((one) => findNamesake(old.columns, one)?.isRequired === false)
      .map((one) => one.name)
    if (columns.length === 0) return []
    const cause = `table ${old.name}: an insert now fails unless the old code gives a value for ${nameAll('column', columns)}`
    return [{ ...describeSchemaChange('required', old.name, columns, cause), halts: false, isReported: true }]
  })
}
