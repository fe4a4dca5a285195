/**
 * Writes the rows and the values that a database lacks (SPEC L57). A row that breaks a constraint is left out. Triggers may refuse a
 * row and update search indexes, but change no other table, because they would book a payment twice or push later rows out of a list.
 *
 * Foreign keys are checked after all writes, because rows may refer to each other in any order. If a row has no parent, the
 * transaction is repeated without it. SQLite's own check would cascade into later rows, and cannot name a deferred violation.
 */
import { constants, type DatabaseSync, type StatementSync } from 'node:sqlite'
import { errorMessage } from '../../../../src/error-codes.ts'
import { quoted, sqliteCodeOf } from '../../../base/sqlite/sqlite.ts'
import { isSameName } from '../../rehearsal/state/renames.ts'
import { filled } from './json-values.ts'
import type { Lacks } from './lacks.ts'
import type { TablePair, Verdict } from './table-pair.ts'

const SQLITE_CONSTRAINT = 19
const SQLITE_MISMATCH = 20
const DOUBT = Symbol('the row refers to an id that a later row may have taken')

type Reason = string | typeof DOUBT

/** Each combination of blank columns needs statements of its own. */
const MAX_WRITES = 1_000

interface ForeignKey {
  parent: string
  from: string[]
  to: string[]
}

/** A reference without columns is to the primary key. One to a table that does not exist binds nothing. */
const FOREIGN_KEYS = `SELECT f.id, f."table" AS parent, f."from", p.name AS "to"
  FROM pragma_foreign_key_list(?, 'back') f, pragma_table_info(f."table", 'back') p
  WHERE iif(f."to" IS NULL, p.pk = f.seq + 1, p.name = f."to" COLLATE NOCASE)`

export function listForeignKeys(database: DatabaseSync, { back }: TablePair): ForeignKey[] {
  const rows = database.prepare(FOREIGN_KEYS).all(back.name)
  return [...Map.groupBy(rows, ({ id }) => id).values()].map((parts) => ({
    parent: String(parts[0]!['parent']),
    from: parts.map(({ from }) => String(from)),
    to: parts.map(({ to }) => String(to))
  }))
}

/** The statements for the rows that have one code. Each takes the rowid in `changed`. */
interface Write {
  verdict: Verdict
  statement: StatementSync
  /** Each returns a row if a reference leads to no row, or to one that may be another. */
  checks: { reason: Reason; statement: StatementSync }[]
}

class ReturningTable {
  readonly pair: TablePair
  readonly foreignKeys: ForeignKey[]
  /** Why a row is left out, by its rowid in `changed`. */
  readonly forbidden = new Map<number, Reason>()
  readonly #database: DatabaseSync
  readonly #all: readonly TablePair[]
  readonly #writes = new Map<string, Write | undefined>()

  constructor(database: DatabaseSync, pair: TablePair, all: readonly TablePair[]) {
    this.pair = pair
    this.foreignKeys = listForeignKeys(database, pair)
    this.#database = database
    this.#all = all
    pair.findChanged(database)
  }

  *rows(): Iterable<[id: number, write: Write]> {
    const query = this.#database.prepare(`SELECT rowid AS id, code, isDoubtful FROM ${this.pair.changed}`)
    for (const { id, code, isDoubtful } of query.iterate() as Iterable<{
      id: number
      code: string
      isDoubtful: number
    }>) {
      if (this.#writes.size > MAX_WRITES) this.#writes.clear()
      const prepare = (): Write | undefined => this.#prepare(this.pair.judge(code, isDoubtful === 1))
      const write = this.#writes.getOrInsertComputed(code + isDoubtful, prepare)
      if (write !== undefined) yield [id, write]
    }
  }

  /** Returns false if a trigger has rolled the transaction back. */
  write(): boolean {
    for (const [id, { statement }] of this.rows()) {
      if (this.forbidden.has(id)) continue
      try {
        if (statement.run({ id }).changes === 0) this.forbidden.set(id, 'a trigger has ignored it')
      } catch (error) {
        if (![SQLITE_CONSTRAINT, SQLITE_MISMATCH].includes(sqliteCodeOf(error)!)) throw error
        this.forbidden.set(id, errorMessage(error))
        if (!this.#database.isTransaction) return false
      }
    }
    return true
  }

  /** Finds the written rows that have to be left out. */
  check(): void {
    const noteGone = this.#database.prepare(
      `INSERT OR IGNORE INTO temp.gone SELECT '${this.pair.changed}', k0 FROM ${this.pair.changed} WHERE rowid = ? AND NOT isDoubtful`
    )
    for (const [id, { checks, verdict }] of this.rows()) {
      const failed = this.forbidden.has(id) ? undefined : checks.find(({ statement }) => statement.get(id))
      if (failed === undefined) continue
      this.forbidden.set(id, failed.reason)
      // Its descendants then fail in this pass. Otherwise the transaction would run again for each row of a chain.
      if (verdict.returns === 'row') noteGone.run(id)
    }
  }

  /** Returns the table whose ids a column holds. */
  #findOwner(column: string): TablePair | undefined {
    if (column === this.pair.id) return this.pair
    const name = this.pair.columns.get(column)!
    const key = this.foreignKeys.find(({ from }) => from.length === 1 && isSameName(from[0]!, name))
    const parent = key && this.#all.find(({ back }) => isSameName(back.name, key.parent))
    return parent?.id !== undefined && parent.columns.get(parent.id) === key!.to[0] ? parent : undefined
  }

  #findTaken(column: string): string | undefined {
    const owner = this.#findOwner(column)
    return owner && `FROM temp.taken WHERE owner = '${owner.changed}' AND id = ${this.pair.was(column)}`
  }

  #valueOf(column: string): string {
    const taken = this.#findTaken(column)
    return taken === undefined
      ? this.pair.was(column)
      : `coalesce((SELECT successor ${taken}), ${this.pair.was(column)})`
  }

  #prepare(verdict: Verdict): Write | undefined {
    const { pair } = this
    const columns = verdict.returns === 'row' ? [...pair.columns.keys()] : verdict.returns
    if (columns.length === 0) return undefined
    const names = columns.map((one) => quoted(pair.columns.get(one)!))
    const values = columns.map((one) =>
      verdict.merged?.includes(one) ? filled(pair.was(one), pair.now(one)) : this.#valueOf(one)
    )
    const source = `FROM ${pair.withEarlier} WHERE c.rowid = :id`
    const keys = pair.key.map((_, at) => `+k${at}`)
    // The table's own clause could replace a later row. Any other table's triggers need their own clauses.
    const definition = "SELECT 1 FROM back.sqlite_schema WHERE name = ? AND sql LIKE '%ON%CONFLICT%'"
    const clause = this.#database.prepare(definition).get(pair.back.name) === undefined ? '' : 'OR ABORT'
    const sql =
      verdict.returns === 'row'
        ? `INSERT ${clause} INTO ${pair.present} (${names.join()}) SELECT ${values.join()} ${source}`
        : `UPDATE ${clause} ${pair.present} AS y SET (${names.join()}) = (SELECT ${values.join()} ${source})
          WHERE (${pair.key.map((one) => pair.now(one)).join()}) = (SELECT ${keys.join()} FROM ${pair.changed} WHERE rowid = :id)`
    return { verdict, statement: this.#database.prepare(sql), checks: this.#prepareChecks(columns) }
  }

  #prepareChecks(columns: readonly string[]): Write['checks'] {
    const { pair } = this
    const on = pair.key.map((one) => `${pair.now(one)} = ${this.#valueOf(one)}`).join(' AND ')
    const select = (condition: string): StatementSync =>
      this.#database.prepare(
        `SELECT 1 FROM ${pair.withEarlier} CROSS JOIN ${pair.present} y ON ${on} WHERE c.rowid = ? AND ${condition}`
      )
    const isWritten = (name: string): boolean => columns.some((one) => isSameName(pair.columns.get(one)!, name))
    const orphans = this.foreignKeys
      .filter(({ from }) => from.some(isWritten))
      .map(({ parent, from, to }) => {
        const isSet = from.map((one) => `y.${quoted(one)} IS NOT NULL`).join(' AND ')
        const refers = from.map((one, at) => `p.${quoted(to[at]!)} = y.${quoted(one)}`).join(' AND ')
        const owner = this.#all.find(({ back, key }) => isSameName(back.name, parent) && key.length === 1)
        const isLeft =
          owner === undefined
            ? '0'
            : `('${owner.changed}', +p.${quoted(owner.columns.get(owner.key[0]!)!)}) IN temp.gone`
        const statement = select(
          `${isSet} AND NOT EXISTS (SELECT 1 FROM back.${quoted(parent)} p WHERE ${refers} AND NOT ${isLeft})`
        )
        return { reason: `it refers to a row that ${parent} lacks`, statement }
      })
    const doubts = columns
      .filter((one) => one !== pair.id && this.#findOwner(one) !== undefined)
      .map((one): Write['checks'][number] => ({
        reason: DOUBT,
        statement: select(`EXISTS (SELECT 1 ${this.#findTaken(one)} AND successor IS NULL)`)
      }))
    return [...orphans, ...doubts]
  }
}

/** Lists the doubtful ids, and gives a new one to each row that returns in spite of its id. */
function noteTakenIds(database: DatabaseSync, pair: TablePair, isRenumbered: boolean): void {
  if (pair.id === undefined) return
  const earlier = `main.${quoted(pair.table.name)} x`
  const id = pair.was(pair.id)
  database.exec(`INSERT INTO temp.taken SELECT '${pair.changed}', ${id}, NULL
    FROM ${earlier} CROSS JOIN ${pair.present} y ON ${pair.matches()} WHERE ${pair.findDoubt(database)}`)
  if (!isRenumbered) return
  const highest = `max((SELECT max(${id}) FROM ${earlier}), (SELECT max(${pair.now(pair.id)}) FROM ${pair.present} y))`
  database.exec(`REPLACE INTO temp.taken SELECT '${pair.changed}', k0, ${highest} + row_number() OVER (ORDER BY k0)
    FROM ${pair.changed} WHERE isDoubtful`)
}

/** Lets triggers change only virtual tables, and returns the names of those. */
function confineTriggers(database: DatabaseSync): string[] {
  const tables = database
    .prepare("SELECT name, type FROM pragma_table_list WHERE schema = 'back' AND name NOT LIKE 'sqlite_%'")
    .all()
  const namesOf = (type: string): string[] => tables.flatMap((one) => (one['type'] === type ? String(one['name']) : []))
  const ordinary = new Set(namesOf('table'))
  // An authorizer cannot make SQLite skip a deletion.
  for (const [at, name] of [...ordinary].entries())
    database.exec(
      `CREATE TEMP TRIGGER guard${at} BEFORE DELETE ON back.${quoted(name)} BEGIN SELECT RAISE(IGNORE); END`
    )
  const writes = [constants.SQLITE_INSERT, constants.SQLITE_UPDATE]
  database.setAuthorizer((action, table, _column, _schema, trigger) =>
    trigger !== null && writes.includes(action) && ordinary.has(table!) ? constants.SQLITE_IGNORE : constants.SQLITE_OK
  )
  return namesOf('virtual')
}

/** @param related the pairs of `due`, and those to which they refer */
export function returnRows(
  database: DatabaseSync,
  lacks: Lacks,
  due: readonly TablePair[],
  related: readonly TablePair[]
): void {
  database.exec(`CREATE TABLE temp.taken (owner, id, successor, PRIMARY KEY (owner, id));
    CREATE TABLE temp.gone (owner, id, PRIMARY KEY (owner, id)) WITHOUT ROWID`)
  const virtual = confineTriggers(database)
  // A virtual table is compared last, because triggers may return its rows.
  for (const isVirtual of [false, true]) {
    const isNext = ({ back }: TablePair): boolean => virtual.includes(back.name) === isVirtual
    const tables = due.filter(isNext).map((pair) => new ReturningTable(database, pair, related))
    for (const pair of related.filter(isNext))
      noteTakenIds(database, pair, lacks.selection.ids === 'reused' && pair.isWhole && due.includes(pair))
    writeAll(database, tables)
    for (const table of tables) count(lacks, table)
  }
}

function writeAll(database: DatabaseSync, tables: readonly ReturningTable[]): void {
  // A parent comes first, because a trigger may look for it.
  const isChild = ({ foreignKeys }: ReturningTable): number =>
    Number(foreignKeys.some(({ parent }) => tables.some(({ pair }) => isSameName(parent, pair.back.name))))
  const ordered = tables.toSorted((a, b) => isChild(a) - isChild(b))
  const countForbidden = (): number => tables.reduce((sum, { forbidden }) => sum + forbidden.size, 0)
  for (;;) {
    const known = countForbidden()
    database.exec('BEGIN')
    if (ordered.every((table) => table.write())) for (const table of ordered) table.check()
    // A write that has failed may have had a part of its effects.
    if (countForbidden() === known) break
    if (database.isTransaction) database.exec('ROLLBACK')
  }
  database.exec('COMMIT')
}

function count(lacks: Lacks, table: ReturningTable): void {
  for (const [id, { verdict }] of table.rows()) {
    const reason = table.forbidden.get(id)
    for (const field of verdict.returns === 'row' ? [undefined] : verdict.returns) {
      if (reason === undefined) lacks.of(table.pair.itemOf(field)).returned += 1
      else if (reason === DOUBT) lacks.of(table.pair.itemOf(field)).doubtful += 1
      else lacks.forbid(table.pair.itemOf(field), reason)
    }
  }
}
