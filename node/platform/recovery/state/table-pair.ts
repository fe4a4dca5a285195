/**
 * Matches the rows of an earlier table, in the schema `main`, with those of its successor in the schema `back` (SPEC L57). The
 * state of `unchangedSince` is the schema `since`. No value passes through JavaScript, which would alter some of them.
 *
 * SQLite gives the ids of the last rows to new ones once those rows are gone. A row with a known id may therefore be another row.
 * That cannot be so up to the last row that still has its values, but an altered row after it is *doubtful* until the operator says.
 */
import type { DatabaseSync } from 'node:sqlite'
import type { RowidRange } from '../../../base/sqlite/changed-rows.ts'
import { quoted } from '../../../base/sqlite/sqlite.ts'
import { MAX_EXAMPLES } from '../../rehearsal/findings.ts'
import { type CountedTable, queryCounts, ROWID, rowsOf } from '../../rehearsal/state/inventory.ts'
import { isBlank, isSameName } from '../../rehearsal/state/renames.ts'
import type { Pair, Values } from './blanked-values.ts'
import { filled } from './json-values.ts'
import { type Item, type Kind, type Lacks, namesOf, type Stays } from './lacks.ts'

/** A row's code is "m" if it is missing, and otherwise has a character for each field. A capital stands for a later write, and "j" for JSON that lacks fields. */
const KINDS: Readonly<Record<string, Kind>> = { m: 'missing', b: 'blanked', j: 'blanked', d: 'differing' }
/** With more ranges than this, reading the whole table is as fast. */
const MAX_RANGES = 100_000
const BELOW_ALL = '-9e99'

/** What becomes of the rows that have one code. */
export interface Verdict {
  /** The differences that are selected. `field` is undefined for a missing row. */
  found: { field: string | undefined; kind: Kind; stays?: Stays | 'differing' }[]
  /** The fields that are written, or `row`. */
  returns: string[] | 'row'
  /** Those of them that hold JSON, of which only the blank fields are filled. */
  merged?: string[]
}

/** A table is also selected with its database, and with a directory above that. */
export const namesOfTable = ({ name, file }: CountedTable): string[] => [name, ...namesOf(file)]

export class TablePair {
  readonly table: CountedTable
  readonly back: CountedTable
  /** The present name of each column that still exists. */
  readonly columns = new Map<string, string>()
  /** The temporary table with the keys and the codes of the rows that differ. */
  readonly changed: string
  key: readonly string[]
  /** The column that is the rowid, if the rows are identified by it. */
  id: string | undefined
  /** The rows of which something is to be put back. @default all */
  ranges: readonly RowidRange[] | undefined
  /** Whether the survey has found a difference. */
  hasDiffered = false
  readonly #lacks: Lacks
  #hasRowid = false
  #lastKnownId: string | undefined

  constructor(lacks: Lacks, table: CountedTable, back: CountedTable, number: number) {
    this.#lacks = lacks
    this.table = table
    this.back = back
    this.key = table.key
    this.ranges = table.ranges
    this.changed = `temp.changed${number}`
    for (const column of table.columns) {
      const name = lacks.findRenamed(`${table.name} ${column}`) ?? column
      const found = back.columns.find((one) => isSameName(one, name))
      if (found !== undefined) this.columns.set(column, found)
    }
  }

  get isWhole(): boolean {
    return this.#lacks.selects(namesOfTable(this.table))
  }

  /** The selected columns that still exist, other than those of the key. */
  get fields(): string[] {
    return this.#values.filter((one) => this.#lacks.selects(namesOfTable(this.table), one))
  }

  get #values(): string[] {
    return [...this.columns.keys()].filter((one) => !this.key.includes(one))
  }

  get present(): string {
    return `back.${quoted(this.back.name)}`
  }

  itemOf(field?: string): Item {
    return { unit: 'row', subject: this.table.name, field }
  }

  /** Finds out how the rows are identified. Returns false if the present table does not identify them in the same way. */
  identify(database: DatabaseSync): boolean {
    const { name, key, nullable } = this.table
    const has = (query: string, ...values: string[]): boolean => database.prepare(query).get(...values) !== undefined
    this.#hasRowid = has("SELECT 1 FROM pragma_table_list(?) WHERE schema = 'main' AND NOT wr", name)
    const lacksKey = (column: string): boolean =>
      nullable.includes(column) && has(`SELECT 1 FROM main.${quoted(name)} WHERE ${quoted(column)} IS NULL`)
    if (key.length === 0 || key.some(lacksKey)) {
      this.key = [ROWID]
      this.id = ROWID
      this.columns.set(ROWID, ROWID)
      return true
    }
    const isInteger = has("SELECT 1 FROM pragma_table_info(?, 'main') WHERE pk AND upper(type) = 'INTEGER'", name)
    if (this.#hasRowid && isInteger && key.length === 1) this.id = key[0]
    const present = key.map((column) => this.columns.get(column)).toSorted()
    return this.back.unique.some((one) => one.join() === present.join())
  }

  was(column: string): string {
    return `x.${quoted(column)}`
  }

  now(column: string, alias = 'y'): string {
    return `${alias}.${quoted(this.columns.get(column)!)}`
  }

  /** Returns the condition that a row of the present table, or of that in `since`, is the earlier row `x`. */
  matches(alias = 'y'): string {
    return this.key.map((column) => `${this.now(column, alias)} = +${this.was(column)}`).join(' AND ')
  }

  /** The rows `c` of `changed`, each with its earlier row `x`. */
  get withEarlier(): string {
    const on = this.key.map((column, at) => `${this.was(column)} = c.k${at}`).join(' AND ')
    return `${this.changed} c CROSS JOIN main.${quoted(this.table.name)} x ON ${on}`
  }

  /** Returns the condition that the row `y` may be another row, which has taken the id of `x`. */
  findDoubt(database: DatabaseSync): string {
    if (this.id === undefined || this.#lacks.selection.ids === 'same') return '0'
    const isAltered = `${this.#countEvidence('NOT')} > 0`
    // Without a key, a row may get any other rowid.
    if (this.id === ROWID) return isAltered
    this.#lastKnownId ??= this.#findLastKnownId(database, this.was(this.id))
    return `${this.was(this.id)} > ${this.#lastKnownId} AND ${isAltered}`
  }

  #findLastKnownId(database: DatabaseSync, id: string): string {
    const equal = this.#countEvidence('')
    // AUTOINCREMENT reuses ids only after the table was created again, which a similar row refutes.
    const tolerated = this.#neverReuses(database) ? equal : '0'
    const query = `SELECT CAST(${id} AS TEXT) AS id FROM main.${quoted(this.table.name)} x CROSS JOIN ${this.present} y
      ON ${this.matches()} WHERE ${equal} > 0 AND ${this.#countEvidence('NOT')} <= ${tolerated} ORDER BY ${id} DESC LIMIT 1`
    return (database.prepare(query).get()?.['id'] as string | undefined) ?? BELOW_ALL
  }

  #neverReuses(database: DatabaseSync): boolean {
    const read = (schema: string, table: string): number | undefined => {
      if (database.prepare(`PRAGMA ${schema}.table_list(sqlite_sequence)`).get() === undefined) return undefined
      const query = `SELECT CAST(seq AS REAL) AS seq FROM ${schema}.sqlite_sequence WHERE name = ?`
      return database.prepare(query).get(table)?.['seq'] as number | undefined
    }
    return (read('back', this.back.name) ?? -1) >= (read('main', this.table.name) ?? Infinity)
  }

  /** Returns the number of the values that the rows `x` and `y` both have, and that are equal, or are not. */
  #countEvidence(not: 'NOT' | ''): string {
    const test = (was: string, now: string): string =>
      `(${not} ${isEqual(was, now)} AND NOT (${isBlank(was)} OR ${isBlank(now)}))`
    const columns = this.#values.filter((one) => this.#lacks.isEvidence(namesOfTable(this.table), one))
    return `(${['0', ...columns.map((one) => test(this.was(one), this.now(one)))].join(' + ')})`
  }

  /** Fills the table `changed`. */
  findChanged(database: DatabaseSync): void {
    const { unchangedSince, damagedBy } = this.#lacks.selection
    const hasSince = (unchangedSince ?? damagedBy) !== undefined
    const between = hasSince ? this.#listColumnsSince(database) : []
    const isJoined = this.key.every((one) => between.includes(one))
    const isGone = `${this.now(this.key[0]!)} IS NULL`
    const wasGone = isJoined ? `${this.now(this.key[0]!, 'z')} IS NULL` : '1'
    const codeOf = (field: string): string => {
      const was = this.was(field)
      const now = this.now(field)
      const lacksFields = this.#lacks.takes('differing') ? '0' : `${filled(was, now)} IS NOT NULL`
      const code = `CASE WHEN ${isEqual(was, now)} THEN '.'
        WHEN ${isBlank(was)} THEN iif(${isBlank(now)} OR ${Number(!this.#lacks.takes('differing'))}, '.', 'd')
        WHEN ${isBlank(now)} THEN 'b' WHEN ${lacksFields} THEN 'j' ELSE 'd' END`
      const isUnchanged = isJoined && between.includes(field) ? isEqual(now, this.now(field, 'z')) : isBlank(now)
      return hasSince ? `iif(${wasGone} OR NOT ${isUnchanged}, upper(${code}), ${code})` : code
    }
    const missing = hasSince ? `iif(${wasGone}, 'm', 'M')` : "'m'"
    const keys = this.key.map((column, at) => `${this.was(column)} AS k${at}`)
    const differs = this.fields.map((one) => `NOT ${isEqual(this.was(one), this.now(one))}`)
    database.exec(`CREATE TABLE ${this.changed} AS
      SELECT ${keys.join()}, ${this.#hasRowid ? this.was(ROWID) : 'NULL'} AS position,
        iif(${isGone}, ${missing}, concat(${['NULL', ...this.fields.map(codeOf)].join()})) AS code,
        NOT ${isGone} AND ${this.findDoubt(database)} AS isDoubtful
      FROM ${rowsOf('main', { ...this.table, ranges: this.ranges })} LEFT JOIN ${this.present} y ON ${this.matches()}
        ${isJoined ? `LEFT JOIN since.${quoted(this.back.name)} z ON ${this.matches('z')}` : ''}
      WHERE iif(${isGone}, ${Number(this.isWhole)}, ${['0', ...differs].join(' OR ')})`)
    if (this.id === ROWID) this.#dropMoved(database)
    else if (this.id !== undefined) this.#dropRenumbered(database, this.id)
    // If a missing row returned, the doubtful rows before it would no longer be the last ones.
    if (this.#lacks.selection.ids === undefined && this.id !== ROWID)
      database.exec(`UPDATE ${this.changed} SET isDoubtful = 1
        WHERE code = 'm' AND k0 > (SELECT min(k0) FROM ${this.changed} WHERE isDoubtful)`)
  }

  /** Returns the earlier names of the columns that the state of `unchangedSince` has. The damage may be that it lacks some. */
  #listColumnsSince(database: DatabaseSync): string[] {
    const rows = database.prepare("SELECT name FROM pragma_table_xinfo(?, 'since')").all(this.back.name)
    const names = rows.length === 0 ? [] : [ROWID, ...rows.map(({ name }) => String(name))]
    return [...this.columns].flatMap(([column, name]) => (names.some((one) => isSameName(one, name)) ? column : []))
  }

  #contentsOf(side: 'was' | 'now'): string {
    return `concat_ws(',', ${['0', ...this.#values.map((one) => `quote(${this[side](one)})`)].join()})`
  }

  /** A row without a key may still exist, because `VACUUM`, a migration or a recovery has given it another rowid. */
  #dropMoved(database: DatabaseSync): void {
    database.exec(`WITH
      candidate AS MATERIALIZED (SELECT c.rowid AS id, ${this.#contentsOf('was')} AS contents FROM ${this.withEarlier}),
      counted AS (SELECT ${this.#contentsOf('was')} AS contents, 1 AS side FROM main.${quoted(this.table.name)} x
        UNION ALL SELECT ${this.#contentsOf('now')}, -1 FROM ${this.present} y),
      lost AS (SELECT contents, sum(side) AS count FROM counted WHERE contents IN (SELECT contents FROM candidate) GROUP BY 1),
      ranked AS (SELECT id, contents, row_number() OVER (PARTITION BY contents) AS rank FROM candidate)
      DELETE FROM ${this.changed} WHERE rowid IN (SELECT id FROM ranked JOIN lost USING (contents) WHERE rank > count)`)
  }

  /** An earlier recovery may have returned a row under a new id. The row that has its old id is then another one. */
  #dropRenumbered(database: DatabaseSync, id: string): void {
    const highest = `SELECT max(${quoted(id)}) FROM main.${quoted(this.table.name)}`
    const later = `SELECT ${this.#contentsOf('now')} FROM ${this.present} y WHERE ${this.now(id)} > (${highest})`
    database.exec(`DELETE FROM ${this.changed} WHERE rowid IN (SELECT c.rowid FROM ${this.withEarlier}
      CROSS JOIN ${this.present} y ON ${this.matches()} WHERE ${this.#countEvidence('NOT')} > 0 AND ${this.#contentsOf('was')} IN (${later}))`)
  }

  judge(code: string, isDoubtful: boolean): Verdict {
    const isReplaced = isDoubtful && this.#lacks.selection.ids === 'reused'
    if (isReplaced && !this.isWhole) return { found: [], returns: [] }
    const missing = { field: undefined, kind: 'missing' } as const
    if (code === 'M') return { found: [{ ...missing, stays: 'edited' }], returns: [] }
    if (code === 'm' && isDoubtful) return { found: [missing], returns: [] }
    if (code === 'm' || isReplaced) return { found: [missing], returns: 'row' }
    const found = this.fields.flatMap((field, at): Verdict['found'] => {
      const kind = KINDS[code[at]!.toLowerCase()]
      if (kind === undefined) return []
      if (!this.#lacks.takes(kind)) return [{ field, kind, stays: 'differing' }]
      if (KINDS[code[at]!] === undefined) return [{ field, kind, stays: 'edited' }]
      return [{ field, kind, stays: isDoubtful ? 'doubtful' : undefined }]
    })
    const returns = found.flatMap(({ field, stays }) => (stays === undefined ? field! : []))
    return { found, returns, merged: this.fields.filter((_, at) => code[at] === 'j') }
  }

  /** Counts what the present lacks, and narrows `ranges` to the rows of which something is to be put back. */
  survey(database: DatabaseSync): void {
    this.findChanged(database)
    const groups = database
      .prepare(`SELECT code, isDoubtful, count(*) AS count FROM ${this.changed} GROUP BY 1, 2`)
      .all()
    this.hasDiffered = groups.length > 0
    const due: string[] = []
    for (const { code, isDoubtful, count } of groups as { code: string; isDoubtful: number; count: number }[]) {
      const { found, returns } = this.judge(code, isDoubtful === 1)
      const group = `c.code = '${code}' AND c.isDoubtful = ${isDoubtful}`
      if (returns.length > 0) due.push(`'${code}${isDoubtful}'`)
      const mayBeReplaced = isDoubtful === 1 && this.isWhole && returns !== 'row'
      if (mayBeReplaced) this.#lacks.of(this.itemOf()).doubtful += count
      for (const { field, kind, stays } of found) {
        const lack = this.#lacks.of(this.itemOf(field))
        lack[kind] += count
        if (stays === 'edited' || stays === 'doubtful') lack[stays] += count
        const examples = this.#lacks.examplesOf(lack, stays !== undefined || returns.length === 0)
        const room = MAX_EXAMPLES - examples.length
        if (room > 0) examples.push(...this.#listExamples(database, group, field).slice(0, room))
      }
    }
    this.ranges = due.length === 0 ? [] : this.#listRanges(database, `c.code || c.isDoubtful IN (${due.join()})`)
    database.exec(`DROP TABLE ${this.changed}`)
  }

  /** Returns one in `stride` of the earlier rows that still exist. Long values are abbreviated, because they are only compared. */
  sample(database: DatabaseSync, stride: number): Pair[] {
    const format = (value: string): string =>
      `iif(length(${value}) > 200 OR typeof(${value}) = 'blob', hex(substr(${value}, 1, 100)) || ':' || length(${value}), concat(${value}))`
    const matched = [...this.columns.values()]
    const added = this.back.columns.filter((one) => !matched.includes(one))
    const was = this.#values.map((one) => this.was(one))
    const now = [...this.#values.map((one) => this.now(one)), ...added.map((one) => `y.${quoted(one)}`)]
    const query = `SELECT json_array(${was.map(format).join()}), json_array(${now.map(format).join()})
      FROM main.${quoted(this.table.name)} x CROSS JOIN ${this.present} y ON ${this.matches()} WHERE random() % ${stride} = 0`
    const names = [...this.#values, ...added]
    const parse = (list: string): Values => new Map((JSON.parse(list) as string[]).map((one, at) => [names[at]!, one]))
    const rows = database.prepare(query, { returnArrays: true }).all() as unknown as [string, string][]
    return rows.map(([earlier, present]) => ({ was: parse(earlier), now: parse(present) }))
  }

  #listExamples(database: DatabaseSync, group: string, field: string | undefined): string[] {
    const literal = (value: string): string => `substr(quote(${value}), 1, 80)`
    const list = (columns: readonly string[]): string =>
      `concat_ws(', ', ${['NULL', ...columns.map((one) => literal(this.was(one)))].join()})`
    const what =
      field === undefined
        ? `' is missing: ' || substr(${list(this.#values)}, 1, 160)`
        : `': ' || ${literal(this.was(field))} || ' is now ' || ${literal(this.now(field))}`
    const query = `SELECT 'the row ' || ${list(this.key)} || ${what} AS example
      FROM ${this.withEarlier} LEFT JOIN ${this.present} y ON ${this.matches()} WHERE ${group} LIMIT ${MAX_EXAMPLES}`
    return database
      .prepare(query)
      .all()
      .map(({ example }) => String(example))
  }

  #listRanges(database: DatabaseSync, condition: string): RowidRange[] | undefined {
    if (!this.#hasRowid) return undefined
    const numbered = `SELECT position, position - row_number() OVER (ORDER BY position) AS run FROM ${this.changed} c WHERE ${condition}`
    const query = `SELECT min(position) - 1, max(position) FROM (${numbered}) GROUP BY run LIMIT ${MAX_RANGES + 1}`
    const ranges = database.prepare(query, { readBigInts: true, returnArrays: true }).all()
    return ranges.length > MAX_RANGES ? undefined : (ranges as unknown as RowidRange[])
  }
}

/** The unary plus removes a column's affinity, so that '007' differs from 7. */
const isEqual = (one: string, other: string): string => `(+${one} IS +${other} COLLATE BINARY)`

export const countRows = (database: DatabaseSync, table: string, condition = '1'): number =>
  queryCounts(database, ['count(*)'], `FROM main.${quoted(table)} NOT INDEXED WHERE ${condition}`)[0]!
