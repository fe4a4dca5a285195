/**
 * Compares two JSON files of any size, without holding either in memory. Each file is reduced to one checksum for each path, such
 * as "posts[].title". A checksum covers the values and their exact locations, so the order of a list matters, and that of keys does not.
 */
import { hash } from 'node:crypto'
import { closeSync, openSync, readFileSync, statSync } from 'node:fs'
import { hasCode } from '../../../../src/error-codes.ts'
import { withoutId } from '../../../../src/overlay/protocol/route-window.ts'
import { readFully } from '../../../base/files/file-contents.ts'
import { changedPaths, isRecord, parseJson, ROOT, roundedKey, scalarKey } from '../responses/fields.ts'
import { isComputed } from '../responses/numbers.ts'
import { isRaisedVersion } from './loss-table.ts'

const CHUNK_BYTES = 64 * 1024
/** A file with more paths than this uses ids as keys. The remaining paths share one checksum. */
const MAX_PATHS = 10_000
/** Matches a number or a keyword, or else any one character. It is bounded, because the file may not be JSON at all. */
const TOKEN = /[ \t\r\n]*([\w.+-]{1,4096}|[^ \t\r\n]|$)/y
const CHECKSUM_DIGITS = 13
/** A checksum cannot tell an added item from a changed one. Files up to this size are parsed for that. */
const MAX_PARSED_BYTES = 16 * 1024 * 1024

/** An object with more new keys than this is a map, whose keys are data. */
const MAX_RENAMED = 8

/** Reads the tokens of a file. It keeps only the current token and the rest of the current chunk. */
class Tokens implements Disposable {
  readonly #file: number
  readonly #encoding: string | undefined
  #decoder: InstanceType<typeof TextDecoder> | undefined
  #offset = 0
  #text = ''
  #at = 0

  /** @param encoding @default the encoding that the byte order mark names, or UTF-8 */
  constructor(path: string, encoding?: string) {
    this.#file = openSync(path, 'r')
    this.#encoding = encoding
  }

  /** Returns the empty string at the end of the file. */
  next(): string {
    for (;;) {
      TOKEN.lastIndex = this.#at
      const token = TOKEN.exec(this.#text)![1]!
      this.#at = TOKEN.lastIndex - token.length
      const end = token === '"' ? this.#findStringEnd() : TOKEN.lastIndex
      if (end === this.#text.length && this.#readMore()) continue
      const whole = this.#text.slice(this.#at, end)
      this.#at = end
      return whole
    }
  }

  #findStringEnd(): number {
    const text = this.#text
    for (let at = text.indexOf('"', this.#at + 1); at >= 0; at = text.indexOf('"', at + 1)) {
      let backslashes = 0
      while (text[at - backslashes - 1] === '\\') backslashes += 1
      if (backslashes % 2 === 0) return at + 1
    }
    return text.length
  }

  #readMore(): boolean {
    // The chunks grow with a long string, so that the string is not scanned again for every 64 KiB.
    const buffer = Buffer.allocUnsafe(Math.max(CHUNK_BYTES, this.#text.length - this.#at))
    const chunk = buffer.subarray(0, readFully(this.#file, buffer, this.#offset))
    const marked = { fffe: 'utf-16le', feff: 'utf-16be' }[chunk.toString('hex', 0, 2)]
    this.#decoder ??= new TextDecoder(this.#encoding ?? marked ?? 'utf-8', { fatal: true })
    const text = this.#decoder.decode(chunk, { stream: chunk.length > 0 })
    if (chunk.length === 0) return false
    this.#offset += chunk.length
    this.#text = this.#text.slice(this.#at) + text
    this.#at = 0
    return true
  }

  [Symbol.dispose](): void {
    closeSync(this.#file)
  }
}

function expect(isValid: boolean): void {
  if (!isValid) throw new SyntaxError('the file is not JSON')
}

/** Calls `add` for each scalar, empty container and id. @throws SyntaxError */
function walk(tokens: Tokens, add: (path: string, location: string, value?: unknown) => void): void {
  const visitField = (token: string, path: string, location: string): void => {
    expect(token.startsWith('"') && tokens.next() === ':')
    const key: string = JSON.parse(token)
    const name = withoutId(key)
    const inner = location + JSON.stringify(key)
    if (name !== key) add(path, inner)
    visit(tokens.next(), path === ROOT ? name : `${path}.${name}`, inner)
  }
  const visit = (first: string, path: string, location: string): void => {
    if (first !== '[' && first !== '{') {
      const value = parseJson(first)
      expect(value !== undefined)
      add(path, `${location}=`, value)
      return
    }
    const last = first === '[' ? ']' : '}'
    let token = tokens.next()
    if (token === last) add(path, location + first)
    for (let index = 0; token !== last; index++, token = tokens.next()) {
      expect(index === 0 || token === ',')
      if (index > 0) token = tokens.next()
      if (first === '{') visitField(token, path, location)
      else visit(token, path === ROOT ? '[]' : `${path}[]`, `${location}[${index}]`)
    }
  }
  visit(tokens.next(), ROOT, '')
  expect(tokens.next() === '')
}

interface Checksum {
  exact: number
  /** The checksum without the digits that floating-point rounding may have changed. */
  rounded: number
  /** Whether the path has a number that may have a rounding error. */
  isComputed: boolean
}

type Checksums = ReadonlyMap<string, Checksum>

const digestOf = (fact: string): number => Number.parseInt(hash('sha256', fact).slice(0, CHECKSUM_DIGITS), 16)

function addTo(sum: Checksum, location: string, value: unknown): void {
  const exact = scalarKey(value)
  const rounded = typeof value === 'number' ? roundedKey(value) : undefined
  const digest = digestOf(location + exact)
  const roundedDigest = rounded === undefined || rounded === exact ? digest : digestOf(location + rounded)
  sum.exact = (sum.exact + digest) % 16 ** CHECKSUM_DIGITS
  sum.rounded = (sum.rounded + roundedDigest) % 16 ** CHECKSUM_DIGITS
  sum.isComputed ||= isComputed(value)
}

const isSame = (was: Checksum, now: Checksum | undefined): boolean =>
  was.isComputed || now?.isComputed === true ? was.rounded === now?.rounded : was.exact === now?.exact

/** Returns undefined if the file is not JSON. @param original limits the result to the paths that another file has */
export function readChecksums(file: string, original?: Checksums, encoding?: string): Checksums | undefined {
  const sums = new Map<string, Checksum>()
  const known = original ?? sums
  using tokens = new Tokens(file, encoding)
  try {
    walk(tokens, (path, location, value) => {
      const key = known.has(path) || known.size < MAX_PATHS ? path : ROOT
      if (original?.has(key) === false) return
      if (!sums.has(key)) sums.set(key, { exact: 0, rounded: 0, isComputed: false })
      addTo(sums.get(key)!, location, value)
    })
    return sums
  } catch (error) {
    if (error instanceof SyntaxError) return undefined
    if (encoding !== undefined || !hasCode(error, 'ERR_ENCODING_INVALID_ENCODED_DATA')) throw error
    // Replacement characters would make different letters look equal.
    return readChecksums(file, original, 'latin1')
  }
}

/** Whether a value has all of an older one's values. Objects may have further or renamed keys, lists further items, and blanks may be filled. */
export function keepsJson(was: unknown, now: unknown): boolean {
  if (was === now || was === null || was === '') return true
  if (!isRecord(was)) return changedPaths(was, now, false).length === 0
  if (!isRecord(now) || Array.isArray(was) !== Array.isArray(now)) return false
  if (!Array.isArray(was) || !Array.isArray(now)) return keepsFields(was, now)
  let found = 0
  for (const item of now) if (found < was.length && keepsJson(was[found], item)) found += 1
  return found === was.length
}

/** A field that is gone counts as renamed if a new field has its value. Each new field stands in for one at most. */
function keepsFields(was: Record<string, unknown>, now: Record<string, unknown>): boolean {
  let added: string[] | undefined
  return Object.keys(was).every((key) => {
    if (keepsJson(was[key], now[key])) return true
    // A key that is an id is itself a value.
    if (Object.hasOwn(now, key) || withoutId(key) !== key) return false
    added ??= Object.keys(now).filter((one) => !Object.hasOwn(was, one))
    const at = added.length > MAX_RENAMED ? -1 : added.findIndex((one) => keepsJson(was[key], now[one]))
    if (at >= 0) added.splice(at, 1)
    return at >= 0
  })
}

/** Like `keepsJson`, but a migration often moves the whole value under a key, next to a version number. */
export function holdsJson(was: unknown, now: unknown): boolean {
  if (keepsJson(was, now)) return true
  return isRecord(now) && !Array.isArray(now) && Object.values(now).some((one) => keepsJson(was, one))
}

/** The version of a file's format is at its top or in its metadata. Any other version belongs to a record. */
function withoutRaisedVersion(was: unknown, now: unknown): unknown {
  if (!isRecord(was) || Array.isArray(was) || !isRecord(now)) return was
  const fields = Object.entries(was).filter(([key, value]) => !isRaisedVersion(key, value, now[key]))
  return Object.fromEntries(
    fields.map(([key, value]) => [key, /^_*meta/i.test(key) ? withoutRaisedVersion(value, now[key]) : value])
  )
}

function hasOnlyGrown(before: string, after: string): boolean {
  if ([before, after].some((path) => statSync(path).size > MAX_PARSED_BYTES)) return false
  // Replacement characters would make different letters look equal.
  const [was, now] = [before, after].map((path) => parseJson(readFileSync(path, 'latin1')))
  return was !== undefined && holdsJson(withoutRaisedVersion(was, now), now)
}

/**
 * Returns the paths that differ, or undefined if the first file is not JSON. The second file may have additional fields.
 * @param mayGrow whether it may have additional items too
 */
export function compareJsonFiles(before: string, after: string, mayGrow = false): string[] | undefined {
  const was = readChecksums(before)
  if (was === undefined) return undefined
  const now = readChecksums(after, was)
  if (now === undefined) return [ROOT]
  const paths = [...was.keys()].filter((path) => !isSame(was.get(path)!, now.get(path)))
  return paths.length > 0 && mayGrow && hasOnlyGrown(before, after) ? [] : paths
}
