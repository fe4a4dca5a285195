/**
 * Finds the strings that a hand-written migration has cut short. Such a migration may convert every value, so without its reverse
 * nothing shows whether a new value is right. But no conversion keeps the start of a string and forgets the rest.
 */
import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import type { DatabaseSync } from 'node:sqlite'
import { listLeaves } from '../../../../src/spec/invisibility/value-types.ts'
import { decodeStored } from '../../../base/encoding/value-codec.ts'
import { quoted } from '../../../base/sqlite/sqlite.ts'
import { comparePlace, joinOutcomes, type Outcome, placeOf } from '../coverage.ts'
import type { Finding } from '../findings.ts'
import { columnsOf, groupOf, parseJson, shortened } from '../responses/fields.ts'
import { visitChangedEntries } from './compared-entries.ts'
import { findSuccessor } from './compared-tables.ts'
import { type CountedTable, type Inventory, objectFiles, openCopy, queryCounts, rowsOf } from './inventory.ts'
import { judgeChange } from './loss-table.ts'
import { Tally } from './tally.ts'

/** A shorter start of a word may be a code, as "fem" is for "female". */
const MIN_KEPT = 8
const MAX_PARSED_BYTES = 16 * 1024 * 1024
const MISSING_COLLATION = 257
const ELLIPSIS = /(…|\.\.\.)$/
/** Blanks, punctuation and zeros carry nothing, as at the end of "2027-01-08T00:00:00Z". */
const WORD = /\p{L}{2,}|[1-9]\d*/gu

/** Whether one of the new values is the start of an old one, whose other words are in none of them. */
function isCut(was: unknown, values: readonly unknown[]): boolean {
  if (typeof was !== 'string' || values.includes(was)) return false
  const strings = values.map(String)
  return strings.some((one, at) => {
    const start = one.replace(ELLIPSIS, '')
    const isLongEnough = start.length >= MIN_KEPT || was[start.length] === ' '
    if (start === '' || !isLongEnough || !was.startsWith(start)) return false
    const others = strings.toSpliced(at, 1).join().toLowerCase()
    return (was.slice(start.length).match(WORD) ?? []).some((word) => !others.includes(word.toLowerCase()))
  })
}

const startOf = (text: string): string => text.slice(0, MIN_KEPT).split(' ', 1)[0]!

/** Returns the paths of the old value whose strings are cut short. They may have other paths in the new value. */
function listCutPaths(was: unknown, now: unknown): string[] {
  const byStart = Map.groupBy(listLeaves(now), (one) => startOf(String(one)))
  const all = [...byStart.values()].flat()
  const isLost = (one: unknown): boolean => {
    const alike = typeof one === 'string' ? byStart.get(startOf(one)) : undefined
    return isCut(one, alike ?? []) && isCut(one, all)
  }
  return [...columnsOf(was)].flatMap(([path, column]) => (column.some(isLost) ? [path] : []))
}

function findInEntries(before: Inventory, after: Inventory): Outcome {
  const tally = new Tally(before, 'entry')
  visitChangedEntries(before, after, tally, ({ key, prefix, was, now }) => {
    const paths = now === null ? [] : listCutPaths(decodeStored(was), decodeStored(now))
    if (paths.length > 0) tally.add('truncated', prefix, () => `the entry ${shortened(key)} was cut short`, paths)
  })
  return tally.outcome
}

function findInFiles(before: Inventory, after: Inventory): Outcome {
  const tally = new Tally(before, 'file')
  const kept = new Set(after.files)
  const read = (path: string): unknown => {
    const text = readFileSync(path, 'latin1')
    return parseJson(text) ?? text
  }
  const compare = (file: string): void => {
    const paths = [before, after].map(({ directory }) => join(objectFiles(directory), file))
    if (paths.some((path) => statSync(path).size > MAX_PARSED_BYTES)) return
    const cut = listCutPaths(read(paths[0]!), read(paths[1]!))
    if (cut.length > 0) tally.add('truncated', groupOf(file), () => `the file ${file} was cut short`, cut)
  }
  for (const file of before.files) if (kept.has(file)) tally.attempt(groupOf(file), () => compare(file))
  return tally.outcome
}

/** A key with a collation that only the service knows cannot be looked up. SQLite then copies the rows, and indexes that copy. */
function findJoinable(database: DatabaseSync, { name, key, columns }: CountedTable): string {
  const table = `back.${quoted(name)}`
  const compare = (column: string): string => `${quoted(column)} = 0`
  try {
    database.prepare(`SELECT 1 FROM ${table} WHERE ${key.map(compare).join(' AND ')}`)
    return table
  } catch (error) {
    if ((error as { errcode?: number }).errcode !== MISSING_COLLATION) throw error
  }
  const plain = columns.map((one) => `${quoted(one)} COLLATE BINARY AS ${quoted(one)}`)
  return `(WITH copy AS MATERIALIZED (SELECT ${plain.join()} FROM ${table} NOT INDEXED) SELECT * FROM copy)`
}

function findInTable(before: Inventory, after: Inventory, table: CountedTable): Finding[] {
  const back = findSuccessor(before, after, table)
  const { name: subject, key, count: of } = table
  if (back === undefined || key.length === 0 || key.join() !== back.key.join()) return []
  using database = openCopy(before.locate(join(objectFiles(before.directory), table.file)))
  database.prepare('ATTACH ? AS back').run(after.locate(join(objectFiles(after.directory), back.file)))
  database.function('is_cut', { varargs: true, useBigIntArguments: true }, (was, ...now) => Number(isCut(was, now)))
  const values = back.columns.map((one) => `y.${quoted(one)}`).join()
  const countCut = (column: string): string => {
    const was = `x.${quoted(column)}`
    const mayBeCut = `typeof(${was}) = 'text'`
    const isKept = back.columns.includes(column) ? `${was} IS y.${quoted(column)} COLLATE BINARY` : '0'
    return `total(CASE WHEN ${mayBeCut} AND NOT (${isKept}) THEN is_cut(${was}, ${values}) END)`
  }
  const on = key.map((one) => `y.${quoted(one)} = +x.${quoted(one)}`).join(' AND ')
  const from = `FROM ${rowsOf('main', table)} CROSS JOIN ${findJoinable(database, back)} y ON ${on}`
  return queryCounts(database, table.columns.map(countCut), from).flatMap((count, at) =>
    count > 0 ? judgeChange('truncated', { subject, unit: 'row', fields: [table.columns[at]!], count, of }) : []
  )
}

export function findTruncated(before: Inventory, after: Inventory): Outcome {
  const tables = [...before.databases.values()].flat()
  const inTables = tables.map((one) => comparePlace(placeOf('row', one.name), () => findInTable(before, after, one)))
  const { findings, gaps } = joinOutcomes([...inTables, findInEntries(before, after), findInFiles(before, after)])
  const countGained = ({ name, unit, count }: Inventory['collections'][number]): number =>
    count - (before.collections.find((old) => old.name === name && old.unit === unit)?.count ?? 0)
  const gained = Math.max(0, ...after.collections.map(countGained))
  return {
    // The rest of each string may have got a row, an entry or a file of its own.
    findings: findings.filter(({ count }) => count > gained).map((one) => ({ ...one, after: 'upgrade' })),
    compared: [],
    gaps
  }
}
