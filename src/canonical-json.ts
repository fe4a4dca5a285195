/**
 * The encodings of signed metadata (SPEC U4). Signatures cover canonical JSON, and hashes cover a slight variant of it. Peers
 * exchange ordinary JSON with sorted keys, because canonical JSON leaves control characters unescaped, which JSON parsers
 * reject.
 */
import { hash } from 'node:crypto'
import { canonicalize } from '@tufjs/canonical-json'
import type { z } from 'zod'
import { PlacedRefusal } from './errors.ts'
import type { UnknownFields } from './unknown-fields.ts'

/** A verified document that is sent in annexes. */
export interface AnnexDocument<Body> {
  readonly hash: string
  readonly keys: readonly string[]
  readonly body: Body
  /** The signed document. */
  readonly text: string
  /** Whether only an earlier root accepts its signatures, and no root vouches for it. */
  readonly isLapsed: boolean
  readonly unknown?: UnknownFields | undefined
}

/** Returns the SHA-256 hash as a hex string. */
export function sha256(bytes: Uint8Array | string): string {
  return hash('sha256', bytes, 'hex')
}

function sorted(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(sorted)
  if (value === null || typeof value !== 'object') return value
  const keys = Object.keys(value).sort()
  return Object.fromEntries(keys.map((key) => [key, sorted((value as Record<string, unknown>)[key])]))
}

/** Matches an escape sequence that canonical JSON does not use. Canonical JSON escapes only quotes and backslashes. */
const FOREIGN_ESCAPE = /(?:^|[^\\])(?:\\\\)*\\[^"\\]/

/** Returns the string that TUF signs, which is the canonical JSON of the value. All numbers in the value must be integers. */
export const signedText = (value: unknown): string => canonicalize(value)

/**
 * Returns the string that is hashed. It is canonical JSON, except that integer keys may come first, as they do in JavaScript
 * objects. Hashes are permanent ids, so this format must not change. Sorted `JSON.stringify` output is several times faster to
 * produce, and is used unless a string contains control characters or lone surrogates.
 */
export function hashedText(value: unknown): string {
  const text = JSON.stringify(sorted(value))
  return FOREIGN_ESCAPE.test(text) ? canonicalize(value) : text
}

/** Returns the hash of a plain value. It serves as the id of entries, statements, keys and fleets. */
export function canonicalHash(value: unknown): string {
  return sha256(hashedText(value))
}

/** Encodes a value as JSON with sorted keys and no whitespace. The caller must limit the value's depth. */
export function encode(value: unknown): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(sorted(value)))
}

/** The first bytes of an upgrade file. An upgrade file is a tar archive, so it starts with the name of the first file in the archive. */
const FIRST_OF_UPGRADE = 'entry.json\0'

const ANOTHER_FILE = 'use a different file'

export const EMPTY_FILE = { problem: 'it is empty', fix: 'copy or create the file again' }

/**
 * Guesses what an unexpected file actually contains, and returns the problem with a suggested fix. Returns undefined if the
 * contents are not recognized.
 */
export function mistakenFor(bytes: Uint8Array): { problem: string; fix: string } | undefined {
  const [first, second] = bytes
  const begin = new TextDecoder('latin1').decode(bytes.subarray(0, 200))
  if (begin.trim() === '' && bytes.length <= 200) return EMPTY_FILE
  const isWide = (first === 0xff && second === 0xfe) || (first === 0xfe && second === 0xff) || /^(.\0){8}/s.test(begin)
  if (isWide)
    return { problem: 'it is encoded in UTF-16, which some editors and shells use by default', fix: 'save it as UTF-8' }
  const key = /-----BEGIN [A-Z ]*(PUBLIC|PRIVATE) KEY/.exec(begin)?.[1]
  if (key !== undefined) return { problem: `it is a ${key.toLowerCase()} key`, fix: ANOTHER_FILE }
  if (begin.startsWith(FIRST_OF_UPGRADE)) return { problem: 'it is an upgrade file', fix: ANOTHER_FILE }
  return begin.startsWith('{"signatures"')
    ? { problem: 'it is signed metadata, such as a root.json or a statement', fix: ANOTHER_FILE }
    : undefined
}

/** @throws Refusal Oversize if there are more than `limit` bytes */
export function checkSize({ byteLength }: Uint8Array, limit: number, what: string): void {
  if (byteLength > limit)
    throw new PlacedRefusal('Oversize', what, `it has ${byteLength} bytes, but the limit is ${limit}`)
}

/** Decodes JSON of at most `limit` bytes. The size is checked before parsing. */
export function decode(bytes: Uint8Array, limit: number, what: string): unknown {
  checkSize(bytes, limit, what)
  try {
    return JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes))
  } catch (cause) {
    const { problem, fix } = mistakenFor(bytes) ?? {
      problem: 'it is not valid UTF-8 JSON, and may be truncated',
      fix: 'download or create the file again'
    }
    throw new PlacedRefusal('Malformed', what, problem, { fix, cause })
  }
}

/** Summarizes the first issues of a failed validation in one short line. */
export function explain(error: z.ZodError): string {
  const lines = error.issues.slice(0, 3).map((issue) => {
    const { path, message } = closest(issue)
    return `${path.join('.') || 'value'}: ${message}`
  })
  return lines.join('; ').slice(0, 500)
}

/** For a failed union, returns the issue of the alternative that came closest to matching, which is the issue with the longest path. */
function closest(issue: z.core.$ZodIssue): z.core.$ZodIssue {
  if (issue.code !== 'invalid_union') return issue
  const inner = issue.errors.flatMap(([first]) => (first === undefined ? [] : [closest(first)]))
  const deepest = inner.reduce((best, one) => (one.path.length > best.path.length ? one : best), { ...issue, path: [] })
  return deepest.path.length === 0 ? issue : { ...deepest, path: [...issue.path, ...deepest.path] }
}
