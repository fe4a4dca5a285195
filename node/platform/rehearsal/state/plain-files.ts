/** Compares the files that are neither databases nor JSON: by their values if a line is a record, and otherwise by their words. */
import { fstatSync, readFileSync, statSync } from 'node:fs'
import { parse } from 'csv-parse/sync'
import { formatCount } from '../../../../src/format.ts'
import { listLeaves } from '../../../../src/spec/invisibility/value-types.ts'
import { PartsHash, partsOf, readPart, sha256OfFile } from '../../../base/files/file-contents.ts'
import { HeldFile } from '../../../base/files/held-directory.ts'
import { parseJson, scalarKey } from '../responses/fields.ts'

const TABLE = /\.(csv|tsv)$/i
const JSON_LINES = /\.(jsonl|ndjson)$/i
/** What separates two words depends on the layout, as in `name: ann` and `"name" = 'ann'`. */
const WORD = /[^\t\n\r "',:;=[\]{}]+/g
/** The values of a file are held in memory. */
const MAX_PARSED_BYTES = 32 * 1024 * 1024

export const hasRecords = (file: string): boolean => TABLE.test(file) || JSON_LINES.test(file)

function hasOnlyGrown(was: string, now: string): boolean {
  using file = new HeldFile(now)
  const { size } = statSync(was)
  if (fstatSync(file.descriptor).size < size) return false
  const start = new PartsHash(size)
  for (const part of partsOf(size)) start.add(readPart(file.descriptor, part))
  return start.finish() === sha256OfFile(was)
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

function* listValues(path: string): Iterable<string> {
  // Replacement characters would make different letters look equal.
  const text = readFileSync(path, 'latin1')
  if (TABLE.test(path)) yield* listCells(text).filter((one) => one !== '')
  else if (JSON_LINES.test(path)) yield* listJsonValues(text)
  else for (const [word] of text.matchAll(WORD)) yield word
}

/** Says what a file has lost, or returns undefined if it has kept its contents. Their order and their layout do not matter. */
export function describeLostContents(was: string, now: string): string | undefined {
  if (hasOnlyGrown(was, now)) return undefined
  if ([was, now].some((path) => statSync(path).size > MAX_PARSED_BYTES))
    return 'was overwritten, and is too large to be searched for its former contents'
  const left = new Map<string, number>()
  for (const value of listValues(was)) left.set(value, (left.get(value) ?? 0) + 1)
  for (const value of listValues(now)) if (left.has(value)) left.set(value, left.get(value)! - 1)
  const lost = [...left.values()].reduce((sum, count) => sum + Math.max(0, count), 0)
  if (lost === 0) return undefined
  return hasRecords(was) ? `has lost ${formatCount(lost, 'value')}` : 'was overwritten or truncated'
}
