/**
 * Writes the rows and the values that a database lacks (SPEC L57). Triggers fire as for any write, so that search indexes follow.
 * A row that breaks a constraint is left out.
 *
 * Foreign keys are checked after all writes, because rows may refer to each other in any order. If a row has no parent, the
 * transaction is repeated without it. SQLite's own check would cascade into later rows, and cannot name a deferred violation.
 */
import type { DatabaseSync, StatementSync } from 'node:sqlite'
import { errorMessage } from '../../../../src/error-codes.ts'
import { quoted, sqliteCodeOf } from '../../../base/sqlite/sqlite.ts'
import { isSameName } from '../../rehearsal/state/renames.ts'
import type { Lacks } from './lacks.ts'
import type { TablePair, Verdict } from './table-pair.ts'

const SQLITE_CONSTRAINT = 19
const SQLITE_MISMATCH = 20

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
  checks: { reason: string; statement: StatementSync }[]
}

class ReturningTable {
  readonly pair: TablePair
  readonly foreignKeys: ForeignKey[]
  /** Why a row is left out, by its rowid in `changed`. */
  readonly forbidden = new Map<number, string>()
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
        if (statement.run(id).changes === 0) this.forbidden.set(id, 'a trigger has ignored it')
      } catch (error) {
        if (![SQLITE_CONSTRAINT, SQLITE_MISMATCH].includes(sqliteCodeOf(error)!)) throw error
        this.forbidden.set(id, errorMessage(error))
        if (!this.#database.isTransaction) return false
      }
    }
    return true
  }

  /** Returns false if a written row has to be left out. */
  check(): boolean {
    const known = this.forbidden.size
    for (const [id, { checks }] of this.rows()) {
      const failed = this.forbidden.has(id) ? undefined : checks.find(({ statement }) => statement.get(id))
      if (failed !== undefined) this.forbidden.set(id, failed.reason)
    }
    return this.forbidden.size === known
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
    const values = columns.map((one) => this.#valueOf(one))
    const source = `FROM ${pair.withEarlier} WHERE c.rowid = ?`
    // The table's own clause could replace a later row. Any other table's triggers need their own clauses.
    const definition = "SELECT 1 FROM back.sqlite_schema WHERE name = ? AND sql LIKE '%ON%CONFLICT%'"
    const clause = this.#database.prepare(definition).get(pair.back.name) === undefined ? '' : 'OR ABORT'
    const sql =
      verdict.returns === 'row'
        ? `INSERT ${clause} INTO ${pair.present} (${names.join()}) SELECT ${values.join()} ${source}`
        : `UPDATE ${clause} ${pair.present} AS y SET (${names.join()}) = (${values.join()}) ${source} AND ${pair.matches()}`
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
        const statement = select(`${isSet} AND NOT EXISTS (SELECT 1 FROM back.${quoted(parent)} p WHERE ${refers})`)
        return { reason: `it refers to a row that ${parent} lacks`, statement }
      })
    const doubts = columns
      .filter((one) => one !== pair.id && this.#findOwner(one) !== undefined)
      .map((one) => ({
        reason: `it refers to an id that a later row of ${this.#findOwner(one)!.back.name} may have taken; say so with --ids`,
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

/** @param related the pairs of `due`, and those to which they refer */
export function returnRows(
  database: DatabaseSync,
  lacks: Lacks,
  due: readonly TablePair[],
  related: readonly TablePair[]
): void {
  const tables = due.map((pair) => new ReturningTable(database, pair, related))
  // A parent comes last, because it returns with its counters, which the triggers of its children would raise again.
  const isParent = ({ pair }: ReturningTable): number =>
    Number(tables.some(({ foreignKeys }) => foreignKeys.some(({ parent }) => isSameName(parent, pair.back.name))))
  const ordered = tables.toSorted((a, b) => isParent(a) - isParent(b))
  database.exec('CREATE TABLE temp.taken (owner, id, successor, PRIMARY KEY (owner, id))')
  for (const pair of related)
    noteTakenIds(database, pair, lacks.selection.ids === 'reused' && pair.isWhole && due.includes(pair))
  for (;;) {
    database.exec('BEGIN')
    const isWritten = ordered.every((table) => table.write())
    if (isWritten && ordered.filter((table) => !table.check()).length === 0) break
    if (database.isTransaction) database.exec('ROLLBACK')
  }
  database.exec('COMMIT')
  for (const table of tables) count(lacks, table)
}

function count(lacks: Lacks, table: ReturningTable): void {
  for (const [id, { verdict }] of table.rows()) {
    const reason = table.forbidden.get(id)
    for (const field of verdict.returns === 'row' ? [undefined] : verdict.returns) {
      if (reason === undefined) lacks.of(table.pair.itemOf(field)).returned += 1
      else lacks.forbid(table.pair.itemOf(field), reason)
    }
  }
}
