/** Compares the files that are neither databases nor JSON: by their values if a line is a record, and otherwise by their words. */
import { fstatSync, readFileSync, statSync } from 'node:fs'
import { parse } from 'csv-parse/sync'
import { formatCount } from '../../../../src/format.ts'
import { listLeaves } from '../../../../src/spec/invisibility/value-types.ts'
import { PartsHash, partsOf, readPart, sha256OfFile } from '../../../base/files/file-contents.ts'
import { HeldFile } from '../../../base/files/held-directory.ts'
import { isRecord, parseJson, scalarKey } from '../responses/fields.ts'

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

/** The values of one line, without blank ones. A value that is nested in another one has no field. */
type Line = [field: string | undefined, value: string][]

/** The first line usually names the columns. It is left out, because a rename is no loss. */
function readTable(text: string): Line[] {
  const lenient = { relaxColumnCount: true, relaxQuotes: true, skipRecordsWithError: true, trim: true }
  const breaks = { delimiter: [',', ';', '\t'], recordDelimiter: ['\r\n', '\n', '\r'] }
  const [names = [], ...rows] = parse(text, { ...lenient, ...breaks })
  return rows.map((cells) => cells.flatMap((cell, at): Line => (cell === '' ? [] : [[names[at], cell]])))
}

function readJsonLine(text: string): Line {
  const list = (field: string | undefined, value: unknown): Line =>
    listLeaves(value).flatMap((one): Line => (one === null || one === '' ? [] : [[field, scalarKey(one)]]))
  const parsed = parseJson(text) ?? text
  if (!isRecord(parsed) || Array.isArray(parsed)) return list(undefined, parsed)
  return Object.entries(parsed).flatMap(([field, value]) => list(isRecord(value) ? undefined : field, value))
}

/** Replacement characters would make different letters look equal. */
const readText = (path: string): string => readFileSync(path, 'latin1')

const readLines = (path: string): Line[] =>
  TABLE.test(path) ? readTable(readText(path)) : readText(path).split(/\r?\n/).map(readJsonLine)

const listWords = (path: string): string[] => readText(path).match(WORD) ?? []

function countMissing(was: readonly string[], now: readonly string[]): number {
  const left = new Map<string, number>()
  for (const value of was) left.set(value, (left.get(value) ?? 0) + 1)
  for (const value of now) if (left.has(value)) left.set(value, left.get(value)! - 1)
  return [...left.values()].reduce((sum, count) => sum + Math.max(0, count), 0)
}

const listValues = (lines: readonly Line[]): string[] => lines.flatMap((line) => line.map(([, value]) => value))

/** Counts the records whose values no longer belong together, in the fields that all old and all new records have. */
function countMixedUp(was: readonly Line[], now: readonly Line[]): number {
  const [before, after] = [was, now].map((lines) => lines.flatMap((line) => (line.length > 0 ? new Map(line) : [])))
  const all = [...before!, ...after!]
  const fields = [...(all[0]?.keys() ?? [])].filter((one) => one !== undefined && all.every((line) => line.has(one)))
  if (fields.length < 2) return 0
  const describe = (line: ReadonlyMap<string | undefined, string>): string =>
    JSON.stringify(fields.map((field) => line.get(field)))
  return countMissing(before!.map(describe), after!.map(describe))
}

/** Says what a file has lost, or returns undefined if it has kept its contents. Their order and their layout do not matter. */
export function describeLostContents(was: string, now: string): string | undefined {
  if (hasOnlyGrown(was, now)) return undefined
  if ([was, now].some((path) => statSync(path).size > MAX_PARSED_BYTES))
    return 'was overwritten, and is too large to be searched for its former contents'
  if (!hasRecords(was))
    return countMissing(listWords(was), listWords(now)) > 0 ? 'was overwritten or truncated' : undefined
  const before = readLines(was)
  const after = readLines(now)
  const lost = countMissing(listValues(before), listValues(after))
  if (lost > 0) return `has lost ${formatCount(lost, 'value')}`
  const mixed = countMixedUp(before, after)
  return mixed > 0 ? `has mixed up the values of ${formatCount(mixed, 'record')}` : undefined
}
