/** Compares the files in which a line is a record: CSV, TSV and JSON Lines. */
import { fstatSync, readFileSync, statSync } from 'node:fs'
import { parse } from 'csv-parse/sync'
import { formatCount } from '../../../../src/format.ts'
import { listLeaves } from '../../../../src/spec/invisibility/value-types.ts'
import { partsOf, readPart } from '../../../base/files/file-contents.ts'
import { HeldFile } from '../../../base/files/held-directory.ts'
import { parseJson, scalarKey } from '../responses/fields.ts'

const TABLE = /\.(csv|tsv)$/i
const JSON_LINES = /\.(jsonl|ndjson)$/i
/** The values of both files are held in memory, so only the lines of larger files are counted. */
const MAX_PARSED_BYTES = 32 * 1024 * 1024

export const hasRecords = (file: string): boolean => TABLE.test(file) || JSON_LINES.test(file)

/** Counts the lines that are not empty. */
function countLines(path: string): number {
  using file = new HeldFile(path)
  let count = 0
  let isAtStart = true
  for (const part of partsOf(fstatSync(file.descriptor).size))
    for (const byte of readPart(file.descriptor, part)) {
      const isBreak = byte === 0x0a || byte === 0x0d
      if (isAtStart && !isBreak) count += 1
      isAtStart = isBreak
    }
  return count
}

/** The first line is left out, because it usually names the columns, and a rename is no loss. */
function listCells(text: string): string[] {
  const lenient = { relaxColumnCount: true, relaxQuotes: true, skipRecordsWithError: true, trim: true }
  const breaks = { delimiter: [',', ';', '\t'], recordDelimiter: ['\r\n', '\n', '\r'] }
  return parse(text, { ...lenient, ...breaks, from: 2 }).flat()
}

function listJsonValues(text: string): string[] {
  const values = text.split(/\r?\n/).flatMap((line) => listLeaves(parseJson(line) ?? line))
  return values.flatMap((one) => (one === null || one === '' ? [] : scalarKey(one)))
}

function listValues(path: string): string[] {
  // Replacement characters would make different letters look equal.
  const text = readFileSync(path, 'latin1')
  return TABLE.test(path) ? listCells(text).filter((one) => one !== '') : listJsonValues(text)
}

function countLostValues(was: string, now: string): number {
  if ([was, now].some((path) => statSync(path).size > MAX_PARSED_BYTES)) return 0
  const left = new Map<string, number>()
  for (const value of listValues(was)) left.set(value, (left.get(value) ?? 0) + 1)
  for (const value of listValues(now)) if (left.has(value)) left.set(value, left.get(value)! - 1)
  return [...left.values()].reduce((sum, count) => sum + Math.max(0, count), 0)
}

/** Says what a file has lost, or returns undefined if it has kept its records. Their order and their layout do not matter. */
export function describeLostRecords(was: string, now: string): string | undefined {
  const lines = countLines(was) - countLines(now)
  if (lines > 0) return `has ${formatCount(lines, 'line')} fewer`
  const values = countLostValues(was, now)
  return values > 0 ? `has lost ${formatCount(values, 'value')}` : undefined
}
