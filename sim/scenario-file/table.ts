/** Parses CSV-like tables, and detects their separator, encoding and line endings. */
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

/** Returns the non-empty rows, with their cells trimmed. @throws Refusal Malformed if a quoted cell is not closed */
export function parseTable(name: string, written: string): TableRow[] {
  // Some spreadsheets declare the separator on the first line.
  const named = /^sep=(.)\r?\n/i.exec(written)
  if (named !== null) return parseRows(name, written.slice(named[0].length), named[1]!, 2)
  const [best] = SEPARATORS.map((separator) => ({ separator, ...regularity(written, separator) })).sort(
    (a, b) => b.rows - a.rows || b.cells - a.cells
  )
  return parseRows(name, written, best!.separator, 1)
}

/**
 * Scores a separator by the most common number of cells per row in the first 100 rows, and by how many rows have that number of
 * cells. Rows with a single cell are ignored.
 */
function regularity(text: string, separator: string): { rows: number; cells: number } {
  const counts = new Map<number, number>()
  for (const { cells } of parseRows(undefined, text, separator, 1, 100))
    if (cells.length > 1) counts.set(cells.length, (counts.get(cells.length) ?? 0) + 1)
  const [most] = [...counts].sort(([, a], [, b]) => b - a)
  return { rows: most?.[1] ?? 0, cells: most?.[0] ?? 0 }
}

/** @param name the file name for errors, or undefined to tolerate unclosed quotes */
function parseRows(
  name: string | undefined,
  text: string,
  separator: string,
  first: number,
  most = Infinity
): TableRow[] {
  const rows: TableRow[] = []
  let at = 0
  let number = first
  for (; at < text.length && rows.length < most; number++) {
    const cells: string[] = []
    for (let ended = false; !ended; ) {
      const found = cellAt(text, at, separator)
      if (found.isOpen && name !== undefined)
        throw malformed(name, `row ${number}: a quoted cell is not closed`, 'add the closing quote')
      cells.push(found.text)
      at = found.end
      ended = text[at] !== separator
      if (!ended) at += 1
    }
    at += text.startsWith('\r\n', at) ? 2 : 1
    if (cells.some((cell) => cell !== '')) rows.push({ number, cells, separator })
  }
  return rows
}

/**
 * Reads one cell, and returns the position of the separator or line ending that follows it. Inside quotes, separators and line
 * endings are ordinary characters, and "" stands for one quote character.
 */
function cellAt(text: string, from: number, separator: string): { text: string; end: number; isOpen: boolean } {
  let begin = from
  while (text[begin] === ' ') begin += 1
  let quoted = ''
  let end = begin
  if (text[begin] === '"') {
    for (end = begin + 1; text[end] !== '"' || text[end + 1] === '"'; end++) {
      if (end >= text.length) return { text: quoted, end: text.length, isOpen: true }
      if (text[end] === '"') end += 1
      quoted += text[end]
    }
    begin = end + 1
  }
  end = begin
  while (end < text.length && text[end] !== separator && text[end] !== '\n' && text[end] !== '\r') end += 1
  return { text: (quoted + text.slice(begin, end)).trim(), end, isOpen: false }
}
