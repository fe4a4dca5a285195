/** Compares the files that are neither databases nor JSON: by their values if a line is a record, and otherwise by their words. */
import { fstatSync, readFileSync, statSync } from 'node:fs'
import { crc32 } from 'node:zlib'
import { CsvError, parse } from 'csv-parse/sync'
import { formatCount } from '../../../../src/format.ts'
import { listLeaves } from '../../../../src/spec/invisibility/value-types.ts'
import { PartsHash, partsOf, readPart, sha256OfFile } from '../../../base/files/file-contents.ts'
import { HeldFile } from '../../../base/files/held-directory.ts'
import { isRecord, parseJson, scalarKey } from '../responses/fields.ts'

const TABLE = /\.(csv|tsv)$/i
const JSON_LINES = /\.(jsonl|ndjson)$/i
/** What separates two words depends on the layout, as in `name: ann` and `"name" = 'ann'`. */
const WORD = /[^\t\n\r "',:;=[\]{}]+/g
const BYTE_ORDER_MARK = /^\xef\xbb\xbf/
/** A file with more fields probably has ids as its keys. */
const MAX_FIELDS = 64
/** A file and the hashes of its values are held in memory. */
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

/** A value that is nested in another one, or whose column has no name of its own, has no field. */
type Cell = [field: string | undefined, value: string]

/** The hashes of a file's values. The values themselves would take many times the size of the file. */
class Contents {
  readonly values: number[] = []
  /** The hash of each record's value, by field. A record without that value leaves a hole. */
  readonly columns = new Map<string, number[]>()
  records = 0

  addValue(value: string): number {
    const hash = crc32(value)
    this.values.push(hash)
    return hash
  }

  addRecord(cells: readonly Cell[]): void {
    const filled = cells.filter(([, value]) => value !== '')
    for (const [field, value] of filled) {
      const hash = this.addValue(value)
      if (field === undefined) continue
      if (!this.columns.has(field) && this.columns.size >= MAX_FIELDS) continue
      this.columns.getOrInsertComputed(field, () => [])[this.records] = hash
    }
    if (filled.length > 0) this.records += 1
  }

  /** Returns one hash for each record, which covers these fields. */
  project(fields: readonly string[]): Float64Array {
    const columns = fields.map((field) => this.columns.get(field)!)
    const hashOf = (at: number): number =>
      columns.length === 1 ? (columns[0]![at] ?? 0) : crc32(columns.map((column) => column[at]).join())
    return Float64Array.from({ length: this.records }, (_, at) => hashOf(at))
  }
}

/** The first line usually names the columns. It is left out, because a rename is no loss. */
function readTable(text: string, contents: Contents): void {
  const lenient = { relaxColumnCount: true, relaxQuotes: true, trim: true }
  const breaks = { delimiter: [',', ';', '\t'], recordDelimiter: ['\r\n', '\n', '\r'] }
  let fields: Cell[0][] | undefined
  const onRecord = (cells: string[]): null => {
    if (fields !== undefined) contents.addRecord(cells.map((cell, at) => [fields![at], cell]))
    fields ??= cells.map((name) => (cells.indexOf(name) === cells.lastIndexOf(name) ? name : undefined))
    return null
  }
  parse(text, { ...lenient, ...breaks, onRecord })
}

function readJsonLine(text: string): Cell[] {
  const list = (field: string | undefined, value: unknown): Cell[] =>
    listLeaves(value).map((one) => [field, one === null || one === '' ? '' : scalarKey(one)])
  const parsed = parseJson(text) ?? text
  if (!isRecord(parsed) || Array.isArray(parsed)) return list(undefined, parsed)
  return Object.entries(parsed).flatMap(([field, value]) => list(isRecord(value) ? undefined : field, value))
}

function readContents(path: string): Contents {
  const contents = new Contents()
  // Replacement characters would make different letters look equal.
  const text = readFileSync(path, 'latin1').replace(BYTE_ORDER_MARK, '')
  if (TABLE.test(path)) readTable(text, contents)
  else if (JSON_LINES.test(path)) for (const line of text.split(/\r?\n/)) contents.addRecord(readJsonLine(line))
  else for (const [word] of text.matchAll(WORD)) contents.addValue(word)
  return contents
}

/** The records of a JSON file are the items of its longest list at the top. Returns 0 if they cannot be counted. */
export function countFileRecords(path: string): number {
  if (statSync(path).size > MAX_PARSED_BYTES) return 0
  if (JSON_LINES.test(path)) return readContents(path).records
  const parsed = parseJson(readFileSync(path, 'latin1'))
  const places = isRecord(parsed) && !Array.isArray(parsed) ? Object.values(parsed) : [parsed]
  return places.reduce<number>((most, one) => Math.max(most, Array.isArray(one) ? one.filter(isRecord).length : 0), 0)
}

function countMissing(was: ArrayLike<number>, now: ArrayLike<number>): number {
  const present = Float64Array.from(now).sort()
  let at = 0
  let missing = 0
  for (const hash of Float64Array.from(was).sort()) {
    while (at < present.length && present[at]! < hash) at += 1
    if (present[at] === hash) at += 1
    else missing += 1
  }
  return missing
}

/** Counts the records whose values no longer belong together, in the fields that have kept all of their values. */
function countMixedUp(was: Contents, now: Contents): number {
  const countChanged = (fields: readonly string[]): number => countMissing(was.project(fields), now.project(fields))
  const kept = [...was.columns.keys()].filter((field) => now.columns.has(field) && countChanged([field]) === 0)
  return kept.length < 2 ? 0 : countChanged(kept)
}

/** Says what a file has lost, or returns undefined if it has kept its contents. Their order and their layout do not matter. */
export function describeLostContents(was: string, now: string): string | undefined {
  if (hasOnlyGrown(was, now)) return undefined
  if ([was, now].some((path) => statSync(path).size > MAX_PARSED_BYTES))
    return 'was overwritten, and is too large to be searched for its former contents'
  try {
    return compareContents(was, now)
  } catch (error) {
    // An unclosed quotation mark hides all later records, which may be the ones that are lost.
    if (error instanceof CsvError) return 'was overwritten, and cannot be read as a table'
    throw error
  }
}

function compareContents(was: string, now: string): string | undefined {
  const before = readContents(was)
  const after = readContents(now)
  const lost = countMissing(before.values, after.values)
  if (lost > 0) return hasRecords(was) ? `has lost ${formatCount(lost, 'value')}` : 'was overwritten or truncated'
  const mixed = countMixedUp(before, after)
  return mixed > 0 ? `has mixed up the values of ${formatCount(mixed, 'record')}` : undefined
}
