/** Compares the rows of the SQLite tables in two states, value by value. */
import { join } from 'node:path'
import type { DatabaseSync } from 'node:sqlite'
import { quoted, sqliteCodeOf } from '../../../base/sqlite/sqlite.ts'
import { comparePlace, joinOutcomes, type Outcome, placeOf } from '../coverage.ts'
import { type Finding, MAX_EXAMPLES, mergeFindings } from '../findings.ts'
import { changedPaths, isRecord, parseJson } from '../responses/fields.ts'
import { isComputed, withoutRoundingError } from '../responses/numbers.ts'
import {
  type CountedTable,
  findUnread,
  type Inventory,
  objectFiles,
  openCopy,
  queryCounts,
  ROWID,
  rowsOf
} from './inventory.ts'
import { keepsJson } from './json-files.ts'
import { isRaisedVersion, judgeChange, judgeConstraints, NAMING_COLUMNS } from './loss-table.ts'
import { type Columns, findNamesakes, findRenames, isBlank, isSameName } from './renames.ts'

/** Each further column would take another pass over the table. */
const COLUMNS_WITH_EXAMPLES = 5

/** A table in the schema `main` of a connection, and its successor in the schema `back`. */
interface TablePair {
  database: DatabaseSync
  table: CountedTable
  back: CountedTable
  columns: Columns
  /** Whether a filled blank, and a value that has only got another type, count as equal. */
  onlyLosses: boolean
}

/** Whether two different values of a column mean the same, because they are rounded differently or are the same JSON. */
function isEquivalent(before: unknown, after: unknown, mayGrow: boolean): boolean {
  if (typeof before === 'string' && typeof after === 'string') {
    const was = parseJson(before)
    const now = parseJson(after)
    if (!isRecord(was) || now === undefined) return false
    return (mayGrow && keepsJson(was, now)) || changedPaths(was, now, false).length === 0
  }
  if (typeof before !== 'number' && typeof after !== 'number') return false
  // SQLite has compared the two numbers exactly, so a large integer has lost digits.
  if ([before, after].some((one) => typeof one === 'bigint' && !Number.isSafeInteger(Number(one)))) return false
  const [was, now] = [before, after].map((value) => (typeof value === 'bigint' ? Number(value) : value))
  return (isComputed(was) || isComputed(now)) && withoutRoundingError(was) === withoutRoundingError(now)
}

/** Returns the condition that a value is not kept. It calls `equivalent` only where it must, because that is slow. */
function describeDifference(was: string, now: string, onlyLosses: boolean): string {
  const isRetyped = `typeof(${was}) != typeof(${now}) AND CAST(${was} AS TEXT) = CAST(${now} AS TEXT) COLLATE BINARY`
  // The unary plus removes the column's affinity, so that '007' differs from 7.
  return `CASE WHEN +${was} IS +${now} COLLATE BINARY THEN 0
    ${onlyLosses ? `WHEN ${isBlank(was)} OR ${isRetyped} THEN 0` : ''}
    WHEN 'real' IN (typeof(${was}), typeof(${now})) OR ${was} GLOB '*[[{]*' THEN NOT equivalent(${was}, ${now})
    ELSE 1 END`
}

/** Matches the rows of both tables by a key, in one pass. */
function compareByKey({ database, table, back, columns, onlyLosses }: TablePair, key: readonly string[]): Finding[] {
  const was = (column: string): string => `x.${quoted(column)}`
  const now = (column: string): string => {
    const found = column === ROWID ? ROWID : columns.get(column)
    return found === undefined ? 'NULL' : `y.${quoted(found)}`
  }
  const isLost = `${now(key[0]!)} IS NULL`
  const hasOneRow =
    queryCounts(database, ['count(*)'], `FROM (SELECT 1 FROM main.${quoted(table.name)} NOT INDEXED LIMIT 2)`)[0] === 1
  // A version is named by its column if that has a single value, or else by another value of its row in a table of settings.
  const namesOf = (column: string): string[] => [
    ...(hasOneRow ? [`'${column.replaceAll("'", "''")}'`] : []),
    ...table.columns.slice(0, NAMING_COLUMNS).map(was)
  ]
  const isVersion = (column: string): string =>
    onlyLosses ? `raised(${was(column)}, ${now(column)}, ${namesOf(column).join()})` : '0'
  const differs = (column: string): string =>
    `CASE WHEN ${isLost} OR NOT ${describeDifference(was(column), now(column), onlyLosses)} THEN 0 ELSE NOT ${isVersion(column)} END`
  const on = key.map((column) => `${now(column)} = +${was(column)}`).join(' AND ')
  const from = `FROM ${rowsOf('main', table, 'x')} LEFT JOIN back.${quoted(back.name)} y ON ${on}`
  const exactly = (side: typeof was): string => table.columns.map((one) => `+${side(one)} COLLATE BINARY`).join()
  const totals = [isLost, ...table.columns.map(differs)].map((one) => `total(${one})`)
  const unequal = `${isLost} OR (${exactly(was)}) IS NOT (${exactly(now)})`
  const [lost, ...counts] = queryCounts(database, totals, `${from} WHERE ${unequal}`)
  const literal = (value: string): string => `substr(quote(${value}), 1, 200)`
  const row = `'the row ' || ${key.map((column) => literal(was(column))).join(" || ', ' || ")}`
  const listExamples = (text: string, where: string): string[] =>
    database
      .prepare(`SELECT ${row} || ${text} AS example ${from} WHERE ${where} LIMIT ${MAX_EXAMPLES}`)
      .all()
      .map(({ example }) => String(example))
  const common = { subject: table.name, unit: 'row', of: table.count } as const
  const changed = table.columns.map((column, at) => ({ column, count: counts[at]! })).filter(({ count }) => count > 0)
  const findings = changed.map(({ column, count }, at) => {
    const text = `': ' || ${literal(was(column))} || ' comes back as ' || ${literal(now(column))}`
    const examples = at < COLUMNS_WITH_EXAMPLES ? listExamples(text, differs(column)) : []
    return judgeChange('overwritten', { ...common, fields: [column], count: Math.min(count, table.count), examples })
  })
  if (lost === 0) return findings
  return [
    judgeChange('gone', { ...common, count: lost!, examples: listExamples("' is missing'", isLost) }),
    ...findings
  ]
}

/** Compares the rows of a table without a usable key as two multisets. */
function compareAsSets({ database, table, back, columns: present }: TablePair): Finding[] {
  const { name, columns, count: of } = table
  let computed: string[] = []
  const read = (column: string, stored: string | undefined): string => {
    if (stored === undefined) return 'NULL'
    const value = quoted(stored)
    return `CASE WHEN ${Number(computed.includes(column))} AND typeof(${value}) = 'real' THEN rounded(${value}) ELSE ${value} END`
  }
  const hasComputed = (rows: string, column: string | undefined): boolean => {
    if (column === undefined) return false
    const where = `CASE typeof(${quoted(column)}) WHEN 'real' THEN computed(${quoted(column)}) END`
    return database.prepare(`SELECT 1 FROM ${rows} WHERE ${where} LIMIT 1`).get() !== undefined
  }
  const was = rowsOf('main', table)
  const now = rowsOf('back', back)
  const lost = Math.max(0, of - back.count)
  const countChanged = (some: readonly string[]): number => {
    const values = (nameOf: (column: string) => string | undefined): string =>
      some.map((column, at) => `${read(column, nameOf(column))} AS c${at}`).join()
    const both = `SELECT ${values((one) => one)}, 1 AS side FROM ${was} UNION ALL SELECT ${values((one) => present.get(one))}, -1 FROM ${now}`
    const groups = `SELECT sum(side) AS surplus FROM (${both}) GROUP BY ${some.map((_, at) => `c${at}`).join()}`
    return queryCounts(database, ['total(max(surplus, 0))'], `FROM (${groups})`)[0]! - lost
  }
  const inexact = countChanged(columns)
  if (inexact > 0) computed = columns.filter((one) => hasComputed(was, one) || hasComputed(now, present.get(one)))
  const changed = computed.length === 0 ? inexact : countChanged(columns)
  const counts = new Map(changed === 0 ? [] : columns.map((column) => [column, countChanged([column])]))
  // Values that have moved between rows show in no single column. They must not hide behind a column that varies or is declared.
  const others = columns.filter((column) => counts.get(column) === 0)
  const moved = others.length > 1 ? countChanged(others) : 0
  const common = { subject: name, unit: 'row', of } as const
  return [
    judgeChange('gone', { ...common, count: lost }),
    ...[...counts].map(([column, count]) => judgeChange('overwritten', { ...common, fields: [column], count })),
    judgeChange('overwritten', { ...common, count: moved })
  ].filter(({ count }) => count > 0)
}

function compareRows(pair: TablePair): Finding[] {
  const { database, table, columns } = pair
  const { key, nullable } = table
  const lacksKey = nullable.filter((one) => key.includes(one)).map((one) => `${quoted(one)} IS NULL`)
  const hasKey =
    key.length > 0 &&
    key.every((column) => columns.has(column)) &&
    lacksKey.every((where) => !database.prepare(`SELECT 1 FROM ${rowsOf('main', table)} WHERE ${where}`).get())
  try {
    const findings = compareByKey(pair, hasKey ? key : [ROWID])
    // An update keeps the rowids, but a table that is rebuilt may get other ones.
    if (hasKey || findings.length === 0) return findings
  } catch (error) {
    // The key may need a collation that only the service has. The comparison below needs none, and reports any other error.
    if (sqliteCodeOf(error) === undefined) throw error
  }
  return compareAsSets(pair)
}

/** Returns the table of the same name, in the same database or in one that did not have such a table. */
export function findSuccessor(before: Inventory, after: Inventory, table: CountedTable): CountedTable | undefined {
  const findIn = ({ databases }: Inventory, file: string): CountedTable | undefined =>
    databases.get(file)?.find(({ name }) => isSameName(name, table.name))
  const kept = findIn(after, table.file)
  if (kept !== undefined) return kept
  const movedTo = [...after.databases.keys()].find((file) => findIn(after, file) && !findIn(before, file))
  return movedTo === undefined ? undefined : findIn(after, movedTo)
}

function compareDatabase(file: string, before: Inventory, after: Inventory, onlyLosses: boolean): Outcome {
  using stack = new DisposableStack()
  const connections = new Map<string, DatabaseSync>()
  const open = (other: string): DatabaseSync => {
    const database = stack.use(openCopy(before.locate(join(objectFiles(before.directory), file))))
    database.function('equivalent', { useBigIntArguments: true }, (a, b) => Number(isEquivalent(a, b, onlyLosses)))
    database.function('raised', { varargs: true, useBigIntArguments: true }, (was, now, ...names) =>
      Number(names.some((name) => isRaisedVersion(name, was, now)))
    )
    database.function('computed', (value) => Number(isComputed(value)))
    database.function('rounded', (value) => withoutRoundingError(value))
    database.prepare('ATTACH ? AS back').run(after.locate(join(objectFiles(after.directory), other)))
    return database
  }
  const compareWith = (table: CountedTable, back: CountedTable): Finding[] => {
    const database = connections.getOrInsertComputed(back.file, () => open(back.file))
    const columns = onlyLosses ? findRenames(database, table, back) : findNamesakes(table, back)
    const findings = compareRows({ database, table, back, columns, onlyLosses })
    if (!onlyLosses) return findings
    // Only the values show which constraints a renamed table or column should still have.
    const observed = { subject: table.name, unit: 'row', count: table.count, of: table.count } as const
    return [...findings, ...judgeConstraints(table, back, observed, (one) => columns.get(one) ?? one)]
  }
  const compareWithRenamed = (table: CountedTable): Finding[] | undefined => {
    const known = new Set(before.databases.get(file)!.map(({ name }) => name))
    const added = after.databases.get(file)?.filter(({ name, count }) => !known.has(name) && count >= table.count) ?? []
    for (const other of added) {
      const findings = compareWith(table, other)
      if (findings.every(({ kind }) => kind === 'constraint')) return findings
    }
    return undefined
  }
  const compareTable = (table: CountedTable): Partial<Outcome> => {
    const { name, count: of } = table
    const successor = findSuccessor(before, after, table)
    const back = onlyLosses || successor?.file === file ? successor : undefined
    const unread = back === undefined && after.databases.has(file) ? findUnread(after, name) : undefined
    if (unread !== undefined) return { gaps: [unread] }
    const count = of - (back?.count ?? 0)
    const missing = count > 0 ? [judgeChange('gone', { subject: name, unit: 'row', count, of })] : []
    const outcome = comparePlace(placeOf('row', name), () => {
      if (of === 0) return []
      if (back !== undefined) return compareWith(table, back)
      return (onlyLosses ? compareWithRenamed(table) : undefined) ?? missing
    })
    return outcome.gaps.length === 0 ? outcome : { ...outcome, findings: missing }
  }
  return joinOutcomes(before.databases.get(file)!.map(compareTable))
}

export function compareTables(before: Inventory, after: Inventory, onlyLosses: boolean): Outcome {
  const files = [...before.databases.keys()]
  const outcome = joinOutcomes(files.map((file) => compareDatabase(file, before, after, onlyLosses)))
  return { ...outcome, findings: mergeFindings(outcome.findings) }
}
