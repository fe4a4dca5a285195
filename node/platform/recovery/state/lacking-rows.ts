/** Finds the rows and the values that the SQLite databases of a state lack of an earlier one, and puts them back (SPEC L57). */
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { errorMessage } from '../../../../src/error-codes.ts'
import { quoted, sqliteCodeOf } from '../../../base/sqlite/sqlite.ts'
import type { Gap } from '../../rehearsal/report.ts'
import { type CountedTable, findUnread, type Inventory, isFile, objectFiles } from '../../rehearsal/state/inventory.ts'
import { isBookkeeping } from '../../rehearsal/state/loss-table.ts'
import { isBlank, isSameName } from '../../rehearsal/state/renames.ts'
import type { Pair } from './blanked-values.ts'
import { defineFilled } from './json-values.ts'
import type { Lacks } from './lacks.ts'
import { listForeignKeys, returnRows } from './returning-rows.ts'
import { countRows, namesOfTable, TablePair } from './table-pair.ts'

/** The tables of one earlier database whose successors are in one present database. */
interface Due {
  earlier: string
  present: string
  pairs: TablePair[]
  /** They include the tables to which `pairs` refer. */
  related: TablePair[]
}

export class LackingRows {
  readonly #lacks: Lacks
  readonly #earlier: Inventory
  readonly #since: string | undefined
  readonly #due: Due[] = []
  /** The tables that differ, each with the location of its successor. */
  readonly #surveyed = new Map<TablePair, string>()

  /** @param since the directory of the state of `unchangedSince` */
  constructor(lacks: Lacks, earlier: Inventory, since: string | undefined) {
    this.#lacks = lacks
    this.#earlier = earlier
    this.#since = since
  }

  survey(present: Inventory): Gap[] {
    const gaps: Gap[] = []
    for (const [file, tables] of this.#earlier.databases) {
      for (const table of tables) this.#lacks.know(namesOfTable(table), table.columns)
      const pairs = tables.map((table, at) => this.#pair(table, present, at))
      const locate = (name: string): string => present.locate(join(objectFiles(present.directory), name))
      for (const [successor, some] of Map.groupBy(
        pairs.filter((one) => one !== undefined),
        ({ back }) => back.file
      )) {
        using database = this.#open(file, successor, locate(successor))
        this.#surveyPairs(database, some)
        for (const pair of some) if (pair.hasDiffered) this.#surveyed.set(pair, locate(successor))
      }
      using database = this.#openEarlier(file)
      for (const table of tables.filter((_, at) => pairs[at] === undefined)) {
        const unread = findUnread(present, table.name)
        if (unread !== undefined) gaps.push(unread)
        // A database that is gone returns as a file.
        else if (present.databases.has(this.#lacks.findRenamed(file) ?? file))
          this.#noteDropped(database, table, undefined)
      }
      for (const { name } of tables) {
        const lacks = this.#lacks.all.filter(({ unit, subject }) => unit === 'row' && subject === name)
        const count = lacks.length === 0 ? 0 : countRows(database, name)
        for (const lack of lacks) lack.of += count
      }
    }
    return gaps
  }

  putBack(directory: string): void {
    for (const { earlier, present, pairs, related } of this.#due) {
      using database = this.#open(earlier, present, join(objectFiles(directory), present))
      returnRows(database, this.#lacks, pairs, related)
    }
  }

  sample(table: string, stride: number): Pair[] {
    return [...this.#surveyed].flatMap(([pair, location]) => {
      if (pair.table.name !== table) return []
      using database = this.#open(pair.table.file, pair.back.file, location)
      return pair.sample(database, stride)
    })
  }

  #pair(table: CountedTable, present: Inventory, number: number): TablePair | undefined {
    const name = this.#lacks.findRenamed(table.name) ?? table.name
    const file = this.#lacks.findRenamed(table.file) ?? table.file
    // A table of the same name in another database may be another tenant's.
    const back = present.databases.get(file)?.find((one) => isSameName(one.name, name))
    if (back === undefined) return undefined
    // The unchanged pages say nothing about a table that the operator has matched in another way.
    const ranges = this.#lacks.selection.renamed?.length ? undefined : table.ranges
    return new TablePair(this.#lacks, { ...table, ranges }, back, number)
  }

  #surveyPairs(database: DatabaseSync, all: readonly TablePair[]): void {
    const pairs: TablePair[] = []
    for (const pair of all) {
      const { name, columns } = pair.table
      const isSelected = columns.some((one) => this.#lacks.selects(namesOfTable(pair.table), one))
      if (!isSelected || pair.ranges?.length === 0 || this.#isLeftOut(name)) continue
      const obstacle = this.#surveyPair(database, pair)
      if (obstacle !== undefined) this.#lacks.of(pair.itemOf()).obstacle = obstacle
      else if (pair.ranges?.length !== 0) pairs.push(pair)
    }
    if (pairs.length === 0) return
    const parents = pairs.flatMap((pair) => listForeignKeys(database, pair)).map(({ parent }) => parent)
    const isParent = (pair: TablePair): boolean => parents.some((one) => isSameName(one, pair.back.name))
    const related = all.filter((pair) => pairs.includes(pair) || (isParent(pair) && pair.identify(database)))
    // This may read a whole table, which clients should not wait for.
    for (const pair of related) pair.findDoubt(database)
    this.#due.push({ earlier: all[0]!.table.file, present: all[0]!.back.file, pairs, related })
  }

  /** Returns why the table cannot be compared. */
  #surveyPair(database: DatabaseSync, pair: TablePair): string | undefined {
    try {
      if (!pair.identify(database)) return 'its rows now have another key'
      for (const column of pair.table.columns)
        if (!pair.columns.has(column)) this.#noteDropped(database, pair.table, column)
      pair.survey(database)
      return undefined
    } catch (error) {
      // The table may need a collation or a function that only the service has.
      if (sqliteCodeOf(error) === undefined) throw error
      return `it cannot be read (${errorMessage(error)})`
    }
  }

  /** The records of a migration tool describe the schema, which a recovery never changes. */
  #isLeftOut(subject: string): boolean {
    return isBookkeeping({ unit: 'row', subject }) && !this.#lacks.selection.only.includes(subject)
  }

  #noteDropped(database: DatabaseSync, table: CountedTable, column: string | undefined): void {
    const { name } = table
    if (!this.#lacks.selects(namesOfTable(table), column) || this.#isLeftOut(name)) return
    const count = countRows(database, name, column === undefined ? '1' : `NOT ${isBlank(quoted(column))}`)
    if (count === 0) return
    const lack = this.#lacks.of({ unit: 'row', subject: name, field: column })
    lack.missing += count
    lack.obstacle = `the present has no such ${column === undefined ? 'table' : 'column'}`
  }

  #openEarlier(file: string): DatabaseSync {
    const location = this.#earlier.locate(join(objectFiles(this.#earlier.directory), file))
    const database = new DatabaseSync(location, { enableForeignKeyConstraints: false })
    // SQLite then keeps the index of each WAL in its own memory, and creates no file next to a state that is only read.
    database.exec('PRAGMA locking_mode = EXCLUSIVE')
    return database
  }

  #open(earlier: string, present: string, location: string): DatabaseSync {
    const database = this.#openEarlier(earlier)
    defineFilled(database)
    database.prepare('ATTACH ? AS back').run(location)
    if (this.#since === undefined) return database
    const since = join(objectFiles(this.#since), present)
    database.prepare('ATTACH ? AS since').run(isFile(since) ? this.#earlier.locate(since) : ':memory:')
    return database
  }
}
