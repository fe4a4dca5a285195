/**
 * Recognizes the ways in which programs delete and rename their own open files (SPEC D44). The kernel does not say who has done
 * such a thing, so only names and traces can tell. Paths are byte paths, relative to the state directory.
 */
import { readdirSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'
import { bytePath, systemPath } from '../../base/files/byte-paths.ts'
import { isScratchFile } from '../../base/files/state-files.ts'

/** What a file is to SQLite, according to its contents. */
export type Content = 'database' | 'wal' | 'other'

/** A file with such a name holds data, and is never anonymous. */
export const hasDataName = (path: string): boolean => /\.(aof|wal|db|mdb|jsonl)$/.test(path)

/** Storage engines have logs too, but name them by their numbers alone, as in `000003.log`. */
export const isLog = (path: string): boolean =>
  /(^|\/)logs?\/|(^|[/._-])(log|out|err|stdout|stderr)([._-][^/]*)?$/i.test(path) &&
  !/(^|\/)\d+\.\w+$|\.(aof|wal|db|mdb)$/.test(path)

export const isRotatedLog = (path: string): boolean => /\.log[.-][\d.-]*\d$/.test(path)

/** The words in the name of a file that is still being prepared, and in the name of a file that a person has put aside. */
const DRAFT = /^(new|next|te?mp|part|partial|build|staging|draft|download|incoming|compact|swap)$/
const ASIDE = /^(bak|bkp|backups?|old|orig|saved?|moved|trash|copy|broken|aside)$/

/** Whether a path has a word of some kind that another path lacks. */
function hasOwnWord(path: string, other: string, kind: RegExp): boolean {
  const wordsOf = (one: string): string[] => one.toLowerCase().split(/[^a-z]+/)
  return wordsOf(path).some((word) => kind.test(word) && !wordsOf(other).includes(word))
}

/** @param final the path that the file has now, or an empty string if that is unknown */
export const isDraft = (path: string, final: string): boolean => isScratchFile(path) || hasOwnWord(path, final, DRAFT)

export interface Rename {
  from: string
  to: string
  content: Content
  /** Whether a database still has the same WAL open. SQLite deletes a WAL when it closes the database. */
  hasKeptWal: boolean
}

/**
 * Whether the program will look for a file under its new name. Programs rename open files all the time: they rotate logs, recycle
 * WAL segments and publish drafts. Such a file also stays in the state and in its backups, so a rename counts as deliberate unless
 * it has broken an open SQLite database, or the new name says that the file was put aside.
 */
export function isRenamedOnPurpose({ from, to, content, hasKeptWal }: Rename): boolean {
  if (isDraft(from, to)) return true
  if (content === 'wal' || (content === 'database' && (hasKeptWal || to.startsWith(from)))) return false
  return !hasOwnWord(to, from, ASIDE) || (content === 'other' && isLog(from))
}

const seriesOf = (name: string): string =>
  name.replaceAll(/[\da-f]*\d[\da-f]*/gi, (digits) => '0'.repeat(digits.length))

/**
 * Whether another file has taken over: one with the same name, or the later files of a numbered series whose earlier files are
 * gone too. An idle connection of PostgreSQL, for example, keeps a removed WAL segment open for days.
 */
export function isSuperseded(directory: string, path: string): boolean {
  const name = basename(path)
  const parent = systemPath(join(bytePath(directory), dirname(path)))
  const names = unlessCode(() => readdirSync(parent, { encoding: 'latin1' }), [] as string[], 'ENOENT', 'ENOTDIR')
  if (names.includes(name)) return true
  const series = names.filter((one) => one.length === name.length && seriesOf(one) === seriesOf(name))
  return series.length > 0 && series.every((one) => one > name)
}
