/**
 * Lists what the replayed writes have stored, by comparing a state with the snapshot. The lists are small, so the runs of
 * different versions can be compared without keeping their states. This code runs in the sandbox (`inspection.ts`).
 */
import { hash } from 'node:crypto'
import { statSync } from 'node:fs'
import { join } from 'node:path'
import type { DatabaseSync } from 'node:sqlite'
import { hasSameTime } from '../../../base/files/file-attributes.ts'
import { sha256OfFile } from '../../../base/files/file-contents.ts'
import { quoted } from '../../../base/sqlite/sqlite.ts'
import { explainError, placeOf, type Why } from '../coverage.ts'
import type { Finding } from '../findings.ts'
import type { Gap } from '../report.ts'
import { CONTENT, columnsOf, groupOf, isRecord, parseJson, ROOT, scalarKey, shortened } from '../responses/fields.ts'
import { isComputed, withoutRoundingError } from '../responses/numbers.ts'
import { explainUnreadable, hasSameJournals, type Inventory, objectFiles, openCopy, type Table } from './inventory.ts'
import { readChecksums } from './json-files.ts'

/** What was written to one column of a table, or to one field of a group of files. */
export interface WrittenField {
  unit: 'row' | 'file'
  subject: string
  /** A column or a path in a JSON value. It is empty for whole rows and whole files. */
  field: string
  /** The number of existing values that were replaced or deleted. */
  replaced: number
  /** The new values. They are users' data. */
  values: string[]
  /** The same values without the digits that floating-point rounding may have changed. */
  rounded: string[]
  /** Whether one of the values may have a rounding error. */
  isComputed: boolean
  /** Whether the values are the hashes of files that the rehearsal cannot read. */
  isOpaque: boolean
}

export interface Written {
  fields: WrittenField[]
  gaps: Gap[]
}

/** The data that the migration has changed. It differs from the snapshot without any write. */
export type Converted = readonly Pick<Finding, 'kind' | 'unit' | 'subject' | 'fields'>[]

const MAX_VALUES = 1_000
const HASH_DIGITS = 12
const TOO_MANY: Why = { cause: 'format', reason: 'the writes have stored too many values there' }
const CONVERTED: Why = { cause: 'scope', reason: 'writes cannot be compared in data that the migration has changed' }

/** Returns a short string that is equal for equal values. */
function describeValue(value: unknown): string {
  if (value instanceof Uint8Array) return `${value.length} bytes (${hash('sha256', value).slice(0, HASH_DIGITS)})`
  const isSmall = typeof value === 'bigint' && Number.isSafeInteger(Number(value))
  const key = scalarKey(isSmall ? Number(value) : value)
  return shortened(key) === key ? key : `${shortened(key)} (${hash('sha256', key).slice(0, HASH_DIGITS)})`
}

class WrittenValues {
  readonly #before: Inventory
  readonly #after: Inventory
  readonly #converted: Converted
  readonly #fields = new Map<string, WrittenField>()
  readonly #gaps = new Map<string, Gap>()

  constructor(before: Inventory, after: Inventory, converted: Converted) {
    this.#before = before
    this.#after = after
    this.#converted = converted
  }

  read(): Written {
    for (const file of this.#before.databases.keys()) this.#readDatabase(file)
    this.#readFiles()
    return { fields: [...this.#fields.values()], gaps: [...this.#gaps.values()] }
  }

  #fieldOf(unit: WrittenField['unit'], subject: string, field: string): WrittenField {
    const create = () => ({
      unit,
      subject,
      field,
      replaced: 0,
      values: [],
      rounded: [],
      isComputed: false,
      isOpaque: false
    })
    return this.#fields.getOrInsertComputed(JSON.stringify([unit, subject, field]), create)
  }

  #skip(unit: WrittenField['unit'], subject: string, why: Why, element?: string): void {
    const gap = { ...placeOf(unit, subject), ...(element !== undefined && { element }), ...why }
    this.#gaps.set(JSON.stringify(gap), gap)
  }

  #add(written: WrittenField, value: string, rounded = value): void {
    if (written.values.length < MAX_VALUES) {
      written.values.push(value)
      written.rounded.push(rounded)
    } else this.#skip(written.unit, written.subject, TOO_MANY, written.field || undefined)
  }

  #readDatabase(file: string): void {
    // A missing database or table is lost data, which the comparison of the data reports.
    const tables = this.#after.databases.get(file)
    if (tables === undefined) return
    using database = openCopy(join(objectFiles(this.#before.directory), file))
    database.prepare('ATTACH ? AS written').run(join(objectFiles(this.#after.directory), file))
    for (const table of this.#before.databases.get(file)!) {
      const now = tables.find(({ name }) => name === table.name)
      try {
        if (now === undefined) this.#skip('row', table.name, CONVERTED)
        else this.#readTable(database, table, now)
      } catch (error) {
        this.#skip('row', table.name, explainError(error))
      }
    }
  }

  #readTable(database: DatabaseSync, table: Table, now: Table): void {
    const { name } = table
    const changes = this.#converted.filter(({ unit, subject }) => unit === 'row' && subject === name)
    const isKept = (column: string): boolean =>
      now.columns.includes(column) && !changes.some(({ fields }) => fields.includes(column))
    if (!table.key.every(isKept) || changes.some(({ fields }) => fields.length === 0))
      return this.#skip('row', name, CONVERTED)
    for (const column of table.columns) if (!isKept(column)) this.#skip('row', name, CONVERTED, column)
    const key = table.key.length === 0 ? ['rowid'] : table.key.map(quoted)
    const columns = table.columns.filter(isKept)
    const on = key.map((one) => `x.${one} IS y.${one}`).join(' AND ')
    const was = `main.${quoted(name)} x`
    const is = `written.${quoted(name)} y`
    const deleted = `SELECT count(*) AS count FROM ${was} WHERE NOT EXISTS (SELECT 1 FROM ${is} WHERE ${on})`
    const count = Number(database.prepare(deleted).get()!['count'])
    if (count > 0) this.#fieldOf('row', name, '').replaced += count
    const differs = columns.map((one) => `+x.${quoted(one)} IS NOT +y.${quoted(one)} COLLATE BINARY`)
    const selected = [
      `x.${key[0]} IS NULL AS isNew`,
      `${key.map((one) => `quote(y.${one})`).join(" || ', ' || ")} AS row`,
      ...columns.map((one, at) => `${differs[at]} AS differs${at}, y.${quoted(one)} AS value${at}`)
    ]
    const where = [`x.${key[0]} IS NULL`, ...differs].join(' OR ')
    const rows = database.prepare(`SELECT ${selected.join()} FROM ${is} LEFT JOIN ${was} ON ${on} WHERE ${where}`)
    rows.setReadBigInts(true)
    for (const row of rows.iterate()) {
      const isNew = row['isNew'] === 1n
      if (isNew) this.#add(this.#fieldOf('row', name, ''), 'a new row')
      for (const [at, column] of columns.entries()) {
        const value = row[`value${at}`]
        // A new row gets another number if the migration has added rows.
        const isNumbered = table.key.length === 1 && table.key[0] === column && typeof value === 'bigint'
        if (isNew ? isNumbered : row[`differs${at}`] !== 1n) continue
        if (!isNew) this.#fieldOf('row', name, column).replaced += 1
        this.#addCell(name, column, value, isNew ? 'a new row' : `the row ${shortened(String(row['row']))}`)
      }
    }
  }

  /** JSON is split into its fields, so that it may gain a field, and a time in it does not hide the rest. */
  #addCell(table: string, column: string, value: unknown, row: string): void {
    const parsed = typeof value === 'string' ? parseJson(value) : undefined
    const parts = isRecord(parsed) ? columnsOf(parsed) : new Map([[ROOT, [value]]])
    for (const [path, scalars] of parts) {
      const field = this.#fieldOf('row', table, path === ROOT ? column : `${column}.${path}`)
      const describe = (scalar: unknown): string => `${describeValue(scalar)} in ${row}`
      field.isComputed ||= scalars.some(isComputed)
      for (const scalar of scalars) this.#add(field, describe(scalar), describe(withoutRoundingError(scalar)))
    }
  }

  #readFiles(): void {
    const before = new Set(this.#before.files)
    const after = new Set(this.#after.files)
    const converted = new Set(this.#converted.flatMap(({ unit, subject }) => (unit === 'file' ? [subject] : [])))
    for (const file of new Set([...before, ...after])) {
      const group = groupOf(file)
      try {
        if (converted.has(group)) this.#skip('file', group, CONVERTED)
        else if (after.has(file)) this.#readFile(file, before.has(file))
        else this.#fieldOf('file', group, '').replaced += 1
      } catch (error) {
        this.#skip('file', group, explainError(error))
      }
    }
  }

  #readFile(file: string, hasExisted: boolean): void {
    const was = join(objectFiles(this.#before.directory), file)
    const now = join(objectFiles(this.#after.directory), file)
    if (hasExisted && isUnchanged(was, now) && hasSameJournals(was, now)) return
    const group = groupOf(file)
    // The name of a new file may be random.
    const name = hasExisted ? `the file ${file}` : 'a new file'
    this.#add(this.#fieldOf('file', group, ''), hasExisted ? `a change of ${name}` : name)
    const describe = (sum: number | string) => `data with the checksum ${String(sum).slice(0, HASH_DIGITS)} in ${name}`
    const sums = readChecksums(now)
    for (const [path, sum] of sums ?? []) {
      const field = this.#fieldOf('file', group, path)
      field.isComputed ||= sum.isComputed
      this.#add(field, describe(sum.exact), describe(sum.rounded))
    }
    if (sums !== undefined) return
    const unreadable = explainUnreadable(now)
    if (unreadable !== undefined) this.#skip('file', group, unreadable, CONTENT)
    const field = this.#fieldOf('file', group, CONTENT)
    field.isOpaque = true
    this.#add(field, describe(sha256OfFile(now)))
  }
}

function isUnchanged(was: string, now: string): boolean {
  const before = statSync(was)
  const after = statSync(now)
  return before.size === after.size && (hasSameTime(before, after) || sha256OfFile(was) === sha256OfFile(now))
}

export const listWritten = (before: Inventory, after: Inventory, converted: Converted): Written =>
  new WrittenValues(before, after, converted).read()
