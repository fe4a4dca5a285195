/**
 * The encodings of signed metadata (SPEC U4). Canonical JSON is signed, and, with one difference, hashed. Peers send JSON with
 * sorted keys, since canonical JSON has unescaped control characters, which JSON parsers refuse.
 */
import { hash } from 'node:crypto'
import { canonicalize } from '@tufjs/canonical-json'
import type { z } from 'zod'
import { Refusal } from './errors.ts'

/** sha-256, hex. */
export function sha256(bytes: Uint8Array | string): string {
  return hash('sha256', bytes, 'hex')
}

function sorted(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(sorted)
  if (value === null || typeof value !== 'object') return value
  const keys = Object.keys(value).sort()
  return Object.fromEntries(keys.map((key) => [key, sorted((value as Record<string, unknown>)[key])]))
}

/** An escape that canonical JSON does not know: it escapes quotes and backslashes only. */
const FOREIGN_ESCAPE = /(?:^|[^\\])(?:\\\\)*\\[^"\\]/

/** The text that TUF signs: canonical JSON of a plain value whose numbers are integers. */
export const signedText = (value: unknown): string => canonicalize(value)

/**
 * The text that is hashed: canonical JSON, except that keys which are whole numbers can come first, in JavaScript's order. Hashes are
 * permanent ids, so this cannot change. Sorted JSON is the same text unless a string has control characters or lone surrogates, and is
 * several times faster to make.
 */
export function hashedText(value: unknown): string {
  const text = JSON.stringify(sorted(value))
  return FOREIGN_ESCAPE.test(text) ? canonicalize(value) : text
}

/** The hash of a plain value: the id of entries, statements, keys and fleets. */
export function canonicalHash(value: unknown): string {
  return sha256(hashedText(value))
}

/** JSON with sorted keys and without white space. The depth of the value must be bounded. */
export function encode(value: unknown): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(sorted(value)))
}

/** Where a name lies in the first header of a tar file, and the first file of every upgrade. */
const FIRST_OF_UPGRADE = 'entry.json\0'

const ANOTHER_FILE = 'give another file'

export const EMPTY_FILE = { problem: 'it is empty', fix: 'copy it or make it again' }

/** What the contents of a file are that is none of those expected, with the fix; undefined if that cannot be told. */
export function mistakenFor(bytes: Uint8Array): { problem: string; fix: string } | undefined {
  const [first, second] = bytes
  const begin = new TextDecoder('latin1').decode(bytes.subarray(0, 200))
  if (begin.trim() === '' && bytes.length <= 200) return EMPTY_FILE
  const isWide = (first === 0xff && second === 0xfe) || (first === 0xfe && second === 0xff) || /^(.\0){8}/s.test(begin)
  if (isWide) return { problem: 'it is in UTF-16, as some editors and shells write text', fix: 'save it as UTF-8' }
  const key = /-----BEGIN [A-Z ]*(PUBLIC|PRIVATE) KEY/.exec(begin)?.[1]
  if (key !== undefined) return { problem: `it is a ${key.toLowerCase()} key`, fix: ANOTHER_FILE }
  if (begin.startsWith(FIRST_OF_UPGRADE)) return { problem: 'it is an upgrade file', fix: ANOTHER_FILE }
  return begin.startsWith('{"signatures"')
    ? { problem: 'it is signed metadata, such as a root.json or a statement', fix: ANOTHER_FILE }
    : undefined
}

/** Decodes JSON of at most `limit` bytes; the size is checked before anything is parsed. */
export function decode(bytes: Uint8Array, limit: number, what: string): unknown {
  if (bytes.byteLength > limit) {
    throw new Refusal('Oversize', `${what}: ${bytes.byteLength} bytes, the limit is ${limit}`)
  }
  try {
    return JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes))
  } catch (cause) {
    const { problem, fix } = mistakenFor(bytes) ?? {
      problem: 'it is not JSON in UTF-8, perhaps since it is truncated',
      fix: 'fetch it or make it again'
    }
    throw new Refusal('Malformed', `${what}: ${problem}`, { fix, cause })
  }
}

/** The first issues of a failed validation as one short line. */
export function explain(error: z.ZodError): string {
  const lines = error.issues.slice(0, 3).map((issue) => {
    const { path, message } = closest(issue)
    return `${path.join('.') || 'value'}: ${message}`
  })
  return lines.join('; ').slice(0, 500)
}

/** Of a value with several allowed forms, the issue of the form that fits best: the one whose issue lies deepest. */
function closest(issue: z.core.$ZodIssue): z.core.$ZodIssue {
  if (issue.code !== 'invalid_union') return issue
  const inner = issue.errors.flatMap(([first]) => (first === undefined ? [] : [closest(first)]))
  const deepest = inner.reduce((best, one) => (one.path.length > best.path.length ? one : best), { ...issue, path: [] })
  return deepest.path.length === 0 ? issue : { ...deepest, path: [...issue.path, ...deepest.path] }
}
