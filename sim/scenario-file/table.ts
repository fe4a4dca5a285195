/** Parses CSV-like tables, and detects their separator, encoding and line endings. */
import { CsvError, parse } from 'csv-parse/sync'
import { decodeText } from '../../src/text-decoding.ts'
import { malformed } from './input-files.ts'

export interface TableRow {
  /** The one-based row number, as a spreadsheet shows it. */
  number: number
  cells: string[]
  separator: string
}

/**
 * Decodes a file and normalises it to NFC, because some systems store accents as separate characters.
 * @throws Refusal Malformed if the file is neither UTF-8 nor UTF-16
 */
export const normalText = (name: string, bytes: Uint8Array): string => decodeText(name, bytes).normalize('NFC')

const SEPARATORS = [';', '\t', ',', '|']
/** The separator is chosen from this many rows, within this many characters. */
const SAMPLE = { rows: 100, length: 1_000_000 }
/** Short rows take much more memory than their bytes, so the limit on a file's size is not enough. */
const MAX_ROWS = 2_000_000

const CSV_OPTIONS = {
  record_delimiter: ['\r\n', '\n', '\r'],
  relax_column_count: true,
  relax_quotes: true,
  skip_empty_lines: true,
  trim: true
}

/** Returns the non-empty rows, with their cells trimmed. @throws Refusal Malformed if a quote is wrong, or there are too many rows */
export function parseTable(name: string, written: string): TableRow[] {
  // Some spreadsheets declare the separator on the first line.
  const [declaration = '', declared] = /^sep=(.)(?=\r?\n)/i.exec(written) ?? []
  const text = written.slice(declaration.length)
  const candidates = (declared === undefined ? SEPARATORS : [declared]).map((one) => measureRegularity(text, one))
  const { separator, width } = candidates.sort((a, b) => b.rows - a.rows || b.width - a.width)[0]!
  // The library builds an error object for each row whose width differs from that of the first row, which may be a title.
  const firstRow = `${separator.repeat(Math.max(1, width - 1))}\n`
  const rows: TableRow[] = []
  const add = (record: string[], { records, empty_lines }: { records: number; empty_lines: number }): null => {
    const cells = record.map((cell) => cell.trim())
    if (cells.some((cell) => cell !== '')) rows.push({ number: records + empty_lines - 1, cells, separator })
    if (rows.length > MAX_ROWS)
      throw malformed(name, `it has more than ${MAX_ROWS.toLocaleString('en')} rows`, 'use a part of it')
    return null
  }
  try {
    parse(firstRow + text, { ...CSV_OPTIONS, delimiter: separator, on_record: add })
  } catch (error) {
    if (!(error instanceof CsvError)) throw error
    const row = `row ${Number(error['records']) + Number(error['empty_lines'])}`
    if (error.code === 'CSV_QUOTE_NOT_CLOSED')
      throw malformed(name, `${row}: a quoted cell is not closed`, 'add the closing quote')
    throw malformed(name, `${row}: a cell goes on after its closing quote`, 'write each quote within a cell twice')
  }
  return rows
}

/** Scores a separator by the most common number of cells per row, and by how many rows have it. Single cells are ignored. */
function measureRegularity(text: string, separator: string): { separator: string; rows: number; width: number } {
  const options = { ...CSV_OPTIONS, delimiter: separator, to: SAMPLE.rows, skip_records_with_error: true }
  const sample = text.slice(0, SAMPLE.length)
  const wide = parse(sample, options).filter((cells) => cells.length > 1 && cells.some(Boolean))
  const [most = []] = [...Map.groupBy(wide, ({ length }) => length).values()].sort((a, b) => b.length - a.length)
  return { separator, rows: most.length, width: most[0]?.length ?? 0 }
}
