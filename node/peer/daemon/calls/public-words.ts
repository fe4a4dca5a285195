/**
 * Removes users' data from names that leave a host. A segment of a path, a key of a JSON object or a prefix can be a user's name
 * just as well as a name that the author chose. A word is therefore shown only if it occurs in the signed code, which every peer
 * has anyway.
 */
import { createReadStream, lstatSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'

const MAX_SEARCHED_BYTES = 64 * 1024 * 1024
const WORD = /[\p{L}\p{N}]+/gu
const WORD_START = /(?<![\p{L}\p{N}])/uy
const WORD_END = /(?![\p{L}\p{N}])/uy
/** Splitting an application's packages into words takes seconds, which is about as long as this many searches for one word. */
const MAX_SEPARATE_SEARCHES = 64
/** The parts of a name between its separators. */
const PART = /[^\s/:.[\]*$#+]+/g
/** The comparison itself puts these words into names, and a framework's templates need not be part of the code. */
const OWN_WORDS = new Set(
  `header location link content type error rows heading delimiter html head title body main div span p a href ul ol li table
  tbody tr td th form action input select option textarea button name script template`.split(/\s+/)
)

export const wordsIn = (text: string): string[] => text.toLowerCase().match(WORD) ?? []

function matchesAt(pattern: RegExp, text: string, at: number): boolean {
  pattern.lastIndex = at
  return pattern.test(text)
}

function containsWord(text: string, word: string): boolean {
  for (let at = text.indexOf(word); at >= 0; at = text.indexOf(word, at + 1))
    if (matchesAt(WORD_START, text, at) && matchesAt(WORD_END, text, at + word.length)) return true
  return false
}

/** Removes the words that occur in a text from a set. */
function removeFound(sought: Set<string>, text: string): void {
  if (sought.size > MAX_SEPARATE_SEARCHES) {
    for (const word of wordsIn(text)) sought.delete(word)
    return
  }
  const lowered = text.toLowerCase()
  for (const word of sought) if (containsWord(lowered, word)) sought.delete(word)
}

/** Lists the regular files below a path, and follows no symlink. A name that is not valid UTF-8 cannot be found again. */
function listFiles(path: string): string[] {
  const status = lstatSync(path, { throwIfNoEntry: false })
  if (status?.isDirectory() === true) return readdirSync(path).flatMap((name) => listFiles(join(path, name)))
  return status?.isFile() === true ? [path] : []
}

/** Returns the words that do not occur in the code. The smallest files are searched first, because packages are large. */
export async function findUnknown(words: Iterable<string>, directories: readonly string[]): Promise<Set<string>> {
  const unknown = new Set([...words].filter((word) => !OWN_WORDS.has(word)))
  const files = directories
    .flatMap(listFiles)
    .filter((path) => !path.endsWith('.map'))
    .map((path) => ({ path, size: statSync(path).size }))
  let left = MAX_SEARCHED_BYTES
  for (const { path } of files.sort((a, b) => a.size - b.size))
    for await (const text of createReadStream(path, { encoding: 'utf8', highWaterMark: 1024 * 1024 })) {
      removeFound(unknown, text)
      left -= text.length
      if (unknown.size === 0 || left <= 0) return unknown
    }
  return unknown
}

/** @param least the length of the shortest part that is shown */
export function maskName(name: string, least: number, unknown: ReadonlySet<string>): string {
  // Any code contains every letter and many numbers, so their presence proves nothing.
  const isPublic = (part: string) =>
    part.length >= least && /\p{L}/u.test(part) && !wordsIn(part).some((word) => unknown.has(word))
  return name.replaceAll(PART, (part) => (isPublic(part) ? part : '*'))
}

/** Masks each of the segments of requests' paths. */
export async function maskSegments(segments: readonly string[], directories: readonly string[]): Promise<string[]> {
  const unknown = await findUnknown(segments.flatMap(wordsIn), directories)
  return segments.map((segment) => maskName(segment, 2, unknown))
}
