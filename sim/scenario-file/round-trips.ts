/** Parses round trips from a list of pairs, or from a matrix whose header and one of whose columns name the regions. */
import { show } from '../../src/field-issues.ts'
import { malformed } from './input-files.ts'
import { simple } from './inventory-cells.ts'
import type { TableRow } from './table.ts'
import { cellOf, isBlank, MAX_TITLE_ROWS, parseTimedRows, splitUnit, TimedTable } from './timed-table.ts'

/** The one-way delays in milliseconds from each region to the others, as in the field `topology.latency`. */
export type Latencies = Record<string, Record<string, number>>

const MAX_ROUND_TRIP_MS = 60_000
const FORM =
  'write a matrix with the same regions in its first row and its first column, or a list under the header "from,to,rtt"'
const SQUARE = 'give each region a row and a column, or choose the regions with "topology.shares"'
const LIST_COLUMNS = [
  /^(from|source|src|origin)(region)?$/,
  /^(to|target|destination|dest|dst)(region)?$/,
  /^(avg|mean|median)?(rtt|roundtrip(time)?|ping|latency)(avg|mean|median)?$/
] as const

/** Only a unit in brackets is dropped, because a name such as "eu_w" merely looks as if it had one. */
const splitName: typeof splitUnit = (name) => (/[)\]）]$/.test(name) ? splitUnit(name) : { title: simple(name) })
const keyOf = (name: string): string => splitName(name).title

/** Finds the header and the column of names, which are the row and the column that have the most names in common. */
function findCorner(file: string, rows: readonly TableRow[]): { head: number; column: number } {
  let best = { head: 0, column: 0, shared: 0 }
  for (const [head, { cells }] of rows.slice(0, MAX_TITLE_ROWS).entries()) {
    for (const column of new Set([0, 1, cells.length - 1])) {
      const below = new Set(rows.slice(head + 1).map((row) => keyOf(cellOf(row, column))))
      const shared = new Set(cells.map(keyOf).filter((key, at) => at !== column && key !== '' && below.has(key))).size
      if (shared > best.shared) best = { head, column, shared }
    }
  }
  if (best.shared === 0) throw malformed(file, 'no region has both a row and a column', FORM)
  return best
}

/** Returns half of a round trip, or undefined if it was not measured. A 0 within one region means that too. */
function readDelay(
  table: TimedTable,
  row: TableRow,
  column: number,
  unitMs: number,
  isLocal: boolean
): number | undefined {
  if (isBlank(cellOf(row, column))) return undefined
  const ms = table.readMs(row, column, unitMs)
  if (ms === undefined || ms > MAX_ROUND_TRIP_MS)
    throw table.refusal(row, column, 'is not a round trip', 'write a time of at most 60s, such as 85.5ms')
  return ms === 0 && isLocal ? undefined : ms / 2
}

/** In "rtt_min", the last word is not a unit. */
function splitShortUnit(header: string): ReturnType<typeof splitUnit> {
  const { title, unitMs = 1 } = splitUnit(header)
  return { title, unitMs: unitMs > 1000 ? 1 : unitMs }
}

/** Returns the columns of a list that this row names, or -1 for those that it lacks. */
function findListColumns({ cells }: TableRow): number[] {
  const titles = cells.map((cell) => splitShortUnit(cell).title)
  return LIST_COLUMNS.map((pattern) => titles.findIndex((title) => pattern.test(title)))
}

function readList(file: string, rows: readonly TableRow[]): Latencies {
  const [from, to, rtt] = findListColumns(rows[0]!) as [number, number, number]
  const times = rows[0]!.cells.filter((cell) => LIST_COLUMNS[2].test(splitShortUnit(cell).title))
  if (times.length > 1)
    throw malformed(file, `${show(times[0])} and ${show(times[1])} both mean "rtt"`, 'rename one of them')
  const table = new TimedTable(file, rows, [rtt], splitShortUnit)
  const regions = new Map<string, { name: string; delays: Map<string, number> }>()
  const regionAt = (row: TableRow, column: number) => {
    const name = cellOf(row, column)
    if (name === '') throw table.refusal(row, column, 'is not a region', FORM)
    const key = keyOf(name)
    return regions.getOrInsertComputed(key, () => ({ name, delays: new Map() }))
  }
  for (const row of table.body) {
    const source = regionAt(row, from)
    const target = regionAt(row, to)
    if (source.delays.has(target.name))
      throw table.refusal(row, to, `already has a round trip from ${show(source.name)}`, 'keep one row for each pair')
    const delayMs = readDelay(table, row, rtt, 1, source === target)
    if (delayMs !== undefined) source.delays.set(target.name, delayMs)
  }
  if (regions.size === 0) throw malformed(file, 'it lists no round trips', FORM)
  return Object.fromEntries([...regions.values()].map(({ name, delays }) => [name, Object.fromEntries(delays)]))
}

/** For a scenario that uses all regions of the file. @throws Refusal Malformed, with the row, the column, the cause and a fix */
export const parseRoundTrips = (file: string, bytes: Uint8Array): Latencies => parse(file, bytes, true)

/** For a scenario that names its regions. A region may then lack its row or its column, as some do in published matrices. */
export const parsePartialRoundTrips = (file: string, bytes: Uint8Array): Latencies => parse(file, bytes, false)

function parse(file: string, bytes: Uint8Array, mustBeSquare: boolean): Latencies {
  const rows = parseTimedRows(file, bytes)
  const head = rows.slice(0, MAX_TITLE_ROWS).findIndex((row) => !findListColumns(row).includes(-1))
  return head < 0 ? readMatrix(file, rows, mustBeSquare) : readList(file, rows.slice(head))
}

function readMatrix(file: string, rows: readonly TableRow[], mustBeSquare: boolean): Latencies {
  const { head, column: names } = findCorner(file, rows)
  const header = rows[head]!
  const keys = header.cells.map((cell, at) => (at === names ? undefined : keyOf(cell)))
  const others = [...keys.keys()].filter((at) => keys[at])
  const table = new TimedTable(file, rows.slice(head), others, splitName)
  const regions = new Map<number, string>()
  for (const row of table.body) {
    const name = cellOf(row, names)
    const column = name === '' ? -1 : keys.indexOf(keyOf(name))
    if (column < 0 && mustBeSquare) throw table.refusal(row, names, 'has no column', SQUARE)
    if (column < 0) continue
    if (regions.has(column)) throw table.refusal(row, names, 'already has a row', FORM)
    regions.set(column, name)
  }
  const lone = others.filter(
    (at) => !regions.has(at) && table.body.some((row) => /^[\d.,\s]+m?s?$/.test(cellOf(row, at)))
  )
  if (lone.length > 0 && mustBeSquare)
    throw malformed(file, `the column ${show(cellOf(header, lone[0]!))} has no row of its own`, SQUARE)
  for (const column of lone) regions.set(column, cellOf(header, column))
  const { unitMs = 1 } = splitShortUnit(cellOf(header, names))
  const readRow = (row: TableRow): [string, number][] =>
    [...regions].flatMap(([column, name]) => {
      const delayMs = readDelay(table, row, column, unitMs, name === cellOf(row, names))
      // Azure fills the column of a region that it has not measured with zeros.
      const isFiller = delayMs === 0 && lone.includes(column)
      return delayMs === undefined || isFiller ? [] : [[name, delayMs]]
    })
  return Object.fromEntries([
    ...lone.map((column) => [cellOf(header, column), {}]),
    ...table.body.map((row) => [cellOf(row, names), Object.fromEntries(readRow(row))])
  ])
}
