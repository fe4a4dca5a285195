/** Parses a matrix of round trips, whose header and one of whose columns name the regions. */
import { show } from '../../src/field-issues.ts'
import { malformed } from './input-files.ts'
import { simple } from './inventory-cells.ts'
import type { TableRow } from './table.ts'
import { cellOf, isBlank, MAX_TITLE_ROWS, parseTimedRows, splitUnit, TimedTable } from './timed-table.ts'

/** The one-way delays in milliseconds from each region to the others, as in the field `topology.latency`. */
export type Latencies = Record<string, Record<string, number>>

const MAX_ROUND_TRIP_MS = 60_000
const FORM = 'write a matrix with the same regions in its first row and its first column'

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

/** @throws Refusal Malformed, with the row, the column, the cause and a fix */
export function parseRoundTrips(file: string, bytes: Uint8Array): Latencies {
  const rows = parseTimedRows(file, bytes)
  const { head, column: names } = findCorner(file, rows)
  const header = rows[head]!
  const keys = header.cells.map((cell, at) => (at === names ? undefined : keyOf(cell)))
  const others = [...keys.keys()].filter((at) => keys[at])
  const table = new TimedTable(file, rows.slice(head), others, splitName)
  const regions = new Map<number, string>()
  for (const row of table.body) {
    const name = cellOf(row, names)
    const column = name === '' ? -1 : keys.indexOf(keyOf(name))
    if (column < 0) throw table.refusal(row, names, 'has no column', FORM)
    if (regions.has(column)) throw table.refusal(row, names, 'already has a row', FORM)
    regions.set(column, name)
  }
  const lone = others.find(
    (at) => !regions.has(at) && table.body.some((row) => /^[\d.,\s]+m?s?$/.test(cellOf(row, at)))
  )
  if (lone !== undefined) throw malformed(file, `the column ${show(cellOf(header, lone))} has no row of its own`, FORM)
  const { unitMs: cornerMs = 1 } = splitUnit(cellOf(header, names))
  // In "rtt_min", the last word is not a unit.
  const unitMs = cornerMs > 1000 ? 1 : cornerMs
  const readRow = (row: TableRow): [string, number][] =>
    [...regions].flatMap(([column, name]) => {
      if (isBlank(cellOf(row, column))) return []
      const ms = table.readMs(row, column, unitMs)
      if (ms === undefined || ms > MAX_ROUND_TRIP_MS)
        throw table.refusal(row, column, 'is not a round trip', 'write a time of at most 60s, such as 85.5ms')
      // A 0 on the diagonal means that nobody has measured it.
      return ms === 0 && name === cellOf(row, names) ? [] : [[name, ms / 2]]
    })
  return Object.fromEntries(table.body.map((row) => [cellOf(row, names), Object.fromEntries(readRow(row))]))
}
