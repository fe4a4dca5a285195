/** A CSV file whose cells are durations or dates, such as a matrix of round trips or a trace of outages. */
import type { Refusal } from '../../src/errors.ts'
import { show } from '../../src/field-issues.ts'
import { parseDuration } from '../../src/schedule/duration.ts'
import { malformed } from './input-files.ts'
import { type DecimalSign, decimalSignOf, parseNumber, simple } from './inventory-cells.ts'
import { normalText, parseTable, type TableRow } from './table.ts'

/** A header may follow this many rows of titles and remarks. */
export const MAX_TITLE_ROWS = 20

export const isBlank = (cell: string): boolean => /^(|[-–—]|n\/?a|nan|null|none)$/i.test(cell)

export const cellOf = ({ cells }: TableRow, column: number): string => cells[column] ?? ''

/** Returns the length of a unit such as "s" or "(ms)" in milliseconds. */
export function parseUnit(text: string): number | undefined {
  const unit = text
    .normalize('NFKC')
    .toLowerCase()
    .replaceAll(/[()[\]]/g, '')
  if (/^(μs|usec|microseconds?)$/.test(unit)) return 0.001
  if (/^(msec|milliseconds?)$/.test(unit)) return 1
  return /^[a-z]+$/.test(unit) ? parseDuration(`1${unit}`) : undefined
}

/** Splits a header such as "Down (s)", "down in s" or "down_s" into its simplified name and its unit. */
export function splitUnit(header: string): { title: string; unitMs?: number } {
  const text = header.normalize('NFKC').slice(0, 200).replace(/^#\s*/, '')
  const [, title = '', unit = ''] = /^(.*?)(?: in |^|[\s_([]+)(\p{L}+)[)\]]?$/u.exec(text) ?? []
  // "us" is also the name of a region.
  const unitMs = /[_([]us[)\]]?$/.test(text) ? 0.001 : parseUnit(unit)
  return unitMs === undefined ? { title: simple(text) } : { title: simple(title), unitMs }
}

/** Rewrites a time such as 8:30 PM as 20:30:00. An impossible time stays as it is, so that it is refused. */
export const to24Hours = (text: string): string =>
  text.replace(
    /(?<![\d:.])(1[0-2]|0?[1-9])(:\d\d)?(:\d\d(?:\.\d+)?)?\s*([ap])\.?m\b\.?/i,
    (_, hours: string, minutes = ':00', seconds = ':00', half: string) =>
      `${(Number(hours) % 12) + (half.toLowerCase() === 'p' ? 12 : 0)}${minutes}${seconds}`
  )

/** Returns the rows of a file, without Markdown fences and totals. */
export function parseTimedRows(file: string, bytes: Uint8Array): TableRow[] {
  const isRemark = ({ cells }: TableRow): boolean => /^(```|(grand )?totals?:?$)/i.test(cells[0]!)
  return parseTable(file, normalText(file, bytes)).filter((row) => !isRemark(row))
}

export class TimedTable {
  /** The rows below the header and its row of units, without comments. The header may be a comment, as NumPy writes it. */
  readonly body: TableRow[]
  readonly #file: string
  readonly #header: TableRow
  readonly #unitsMs: (number | undefined)[]
  readonly #sign: DecimalSign

  /** @param rows the header and the rows below it @param timed the columns that have times */
  constructor(file: string, rows: readonly TableRow[], timed: readonly number[], splitHeader = splitUnit) {
    this.#file = file
    this.#header = rows[0]!
    const units = rows[1]?.cells.map(parseUnit) ?? []
    const hasUnits = timed.some((column) => units[column] !== undefined)
    this.#unitsMs = this.#header.cells.map((cell, column) => units[column] ?? splitHeader(cell).unitMs)
    this.body = rows.slice(hasUnits ? 2 : 1).filter(({ cells }) => !/^#(?!\d)|^-+$/.test(cells.join('')))
    const cells = this.body.flatMap((row) => timed.map((column) => cellOf(row, column)))
    // Programs that separate cells by commas write decimal points.
    const isPlain = this.#header.separator === ',' && !cells.some((cell) => cell.includes(','))
    this.#sign = isPlain ? '.' : decimalSignOf(cells.filter((cell) => !cell.includes(':')))
    const long = this.body.find((row) => row.cells.slice(this.#header.cells.length).some((cell) => cell !== ''))
    if (long !== undefined)
      throw malformed(file, `row ${long.number} has more cells than the header`, 'put cells with a comma in quotes')
  }

  /** Returns a duration in milliseconds, or undefined if the cell has something else. @param usualMs the unit if none is given */
  readMs(row: TableRow, column: number, usualMs?: number): number | undefined {
    const text = to24Hours(cellOf(row, column).normalize('NFKC'))
    const clock = /^(\d+):([0-5]\d):([0-5]\d(?:\.\d+)?)$/.exec(text)
    if (clock !== null) return clock.slice(1).reduce((total, part) => total * 60 + Number(part), 0) * 1000
    const [, digits, unit = ''] = /^(\d[\d.,'\s]*(?:e[+-]?\d+ ?)?)(\p{L}*)$/iu.exec(text) ?? []
    if (digits === undefined) return parseDuration(text)
    const number = parseNumber(digits, this.#sign)
    if (Number.isNaN(number))
      throw this.refusal(
        row,
        column,
        'could be a fraction or thousands',
        'remove the separator, or add a decimal place'
      )
    const unitMs = unit === '' ? (this.#unitsMs[column] ?? usualMs) : parseUnit(unit)
    if (unitMs === undefined)
      throw this.refusal(
        row,
        column,
        'has no known unit',
        'write it like 90s, or add the unit to the header, like "(s)"'
      )
    return number === undefined ? undefined : number * unitMs
  }

  refusal(row: TableRow, column: number, problem: string, fix: string): Refusal {
    const place = `row ${row.number}, column ${show(cellOf(this.#header, column) || column + 1)}`
    return malformed(this.#file, `${place}: ${show(cellOf(row, column))} ${problem}`, fix)
  }
}
