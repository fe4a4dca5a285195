/**
 * Finds what a service has written outside of its data, which the next version would drop (SPEC Y30). A stray file is a file that
 * is neither data, nor scratch, nor as it was shipped.
 */

import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { unlessCode } from '../../../../src/error-codes.ts'
import { Refusal } from '../../../../src/errors.ts'
import type { ApplicationFields } from '../../../../src/upgrade/application/application.ts'
import {
  ApplicationPaths,
  isBareName,
  withoutCompanionSuffix,
  withoutTrailingSlash
} from '../../../../src/upgrade/application/application-paths.ts'
import { describeHidden, isPlaceholder } from '../../../../src/upgrade/application/volumes.ts'
import { bytePath, shownPath, systemPath } from '../../../base/files/byte-paths.ts'
import { formatStamp, stampOf } from '../../../base/files/copied-files.ts'
import { openReadable } from '../../../base/files/held-directory.ts'
import { PARTIAL } from '../../../base/files/whole-file.ts'
import { readJournalMode } from '../../../base/sqlite/file-format.ts'
import { listPaths } from '../../../library/program/installation-plan.ts'
import {
  fingerprint,
  type Installed,
  parentsOf,
  RECORD,
  readInstalled,
  readRecord,
  statusOf
} from '../../../library/program/installation-record.ts'
import { isPythonCache } from '../../../library/program/python-caches.ts'
import { listVolumeLinks, VOLUME_RECORD } from '../../../library/program/volume-record.ts'
import { MIGRATION_RECORD, type Period, readMigration } from './application-record.ts'
import { readStamps, type Stamps } from './file-stamps.ts'
import { isKept } from './kept-files.ts'

/** All paths are relative to the service's directory. */
export interface Survey {
  /** The byte path of each stray file. */
  strays: string[]
  /** The byte path of each log, or other file that the next version takes over although it is not data. */
  carried: string[]
  /** The other scratch files that the service has created or rewritten. */
  scratch: string[]
  /** The shipped files that are as they were shipped, with their modification times in milliseconds. */
  intact: Map<string, number>
}

/** Returns files and the directories that lead to them, as the copy of a state asks for them. @param files byte paths */
export const withParents = (files: readonly string[]): Set<string> =>
  new Set(files.map(shownPath).flatMap((path) => [path, ...parentsOf(path)]))

/** The keys that decide where stray files should go. */
export type StrayKeys = Pick<ApplicationFields, 'data' | 'volumes' | 'migrateOnce' | 'overlap'>

/** The length of a finding that a peer publishes. It is not imported, because that would add the schema library to every bundle. */
const MAX_MESSAGE = 160
const SHORTENED_PATH = 24
const MAX_NAMED = 2
const MAX_SUGGESTED = 4

/** A stray file of a running service counts only if it still exists after this time, because it may be a draft that is about to be renamed. */
const DRAFT_MS = 1_000
const POLL_MS = 20

/** Waits until none of these stray files exists any more, or until they have outlived a draft. @param strays byte paths */
export async function waitForDrafts(directory: string, strays: readonly string[]): Promise<void> {
  const end = performance.now() + DRAFT_MS
  const exists = (path: string): boolean => statusOf(systemPath(`${bytePath(directory)}/${path}`)) !== undefined
  while (strays.some(exists) && performance.now() < end) await delay(POLL_MS)
}

/** The timestamps of files lag behind the clock by up to this time. */
const TICK_MS = 10

/** The peer's own records, and the drafts that a crash may have left of them. */
const RECORDS: ReadonlySet<string> = new Set(
  [RECORD, MIGRATION_RECORD, VOLUME_RECORD].flatMap((name) => [name, name + PARTIAL])
)

const NON_ASCII = /[\x80-\xff]/

const withoutMode = (print: string): string => print.replace(/^executable /, '')

/** Whether a file has the contents of a fingerprint. A start script may change permissions, which hold no data. */
export function hasContents(file: string, expected: string | undefined): boolean {
  if (expected === undefined) return false
  const found = unlessCode(() => fingerprint(file), null, 'ENOENT')
  return found !== null && withoutMode(found) === withoutMode(expected)
}

/** Surveys one directory, which may be in use. It reads only the shipped files that may have changed since they were stamped. */
export class StrayFinder {
  readonly installed: Installed
  readonly #directory: string
  readonly #paths: ApplicationPaths
  /** What the installed version keeps as data. */
  readonly #former: ApplicationPaths
  readonly #migrated: Period | undefined
  /** The stamps of the files that were intact when they were installed or last read. */
  readonly #stamps: Stamps
  /** The modification times of the shipped files that a parked state lacks. */
  readonly #parked = new Map<string, number>()

  /** @param paths the rules of the version that is to be installed */
  constructor(directory: string, paths: ApplicationPaths) {
    this.#directory = directory
    this.#paths = paths
    const record = readRecord(directory)
    this.installed = readInstalled(directory, record)
    this.#stamps = readStamps(record)
    for (const [path, print, mtimeMs] of record.parked?.files ?? []) {
      this.installed.files.set(path, print)
      this.#parked.set(path, mtimeMs)
    }
    const migration = readMigration(directory)
    this.#former = new ApplicationPaths({ data: migration?.data ?? [], scratch: [] })
    this.#migrated = migration?.migrated
  }

  survey(): Survey {
    const survey: Survey = { strays: [], carried: [], scratch: [], intact: new Map(this.#parked) }
    this.#visit(bytePath(this.#directory), '', survey)
    const links = new Set(listVolumeLinks(this.#directory))
    const strays = survey.strays.filter((path) => !links.has(shownPath(path)))
    const carried = survey.carried.filter((path) => !links.has(shownPath(path)))
    return { ...survey, strays, carried, scratch: survey.scratch.filter((path) => !links.has(path)) }
  }

  #visit(root: string, prefix: string, survey: Survey): void {
    const list = () => readdirSync(systemPath(`${root}/${prefix}`), { withFileTypes: true, encoding: 'buffer' })
    // A running service may remove a directory at any time.
    for (const entry of unlessCode(list, [], 'ENOENT', 'ENOTDIR')) {
      const bytes = prefix + entry.name.toString('latin1')
      const path = NON_ASCII.test(bytes) ? shownPath(bytes) : bytes
      if (isKept(this.#paths, path) || RECORDS.has(path)) continue
      if (entry.isDirectory()) this.#visit(root, `${bytes}/`, survey)
      // Sockets and FIFOs hold no data.
      else if (!entry.isFile() && !entry.isSymbolicLink()) continue
      else if (this.#noteIfIntact(path, survey)) continue
      else if (this.#mayHoldData(path)) survey.strays.push(bytes)
      else if (this.#paths.isCarried(path)) survey.carried.push(bytes)
      else if (this.#paths.isScratch(path) || this.#paths.isGenerated(path)) survey.scratch.push(path)
      else survey.strays.push(bytes)
    }
  }

  #noteIfIntact(path: string, { intact }: Survey): boolean {
    const shipped = this.installed.files.get(path)
    const file = `${this.#directory}/${path}`
    const status = shipped === undefined ? undefined : statusOf(file)
    if (status === undefined) return false
    if (this.#stamps.get(path) !== formatStamp(status)) {
      const stamp = stampOf(status)
      if (!hasContents(file, shipped)) return false
      if (stamp !== undefined) this.#stamps.set(path, stamp)
    }
    intact.set(path, status.mtimeMs)
    return true
  }

  /** The default patterns are only a guess, so they do not apply to former data, to a database, or to a symlink that leads to data. */
  #mayHoldData(path: string): boolean {
    if (this.#paths.containsData(path)) return true
    if (this.#paths.isListedAsScratch(path)) return false
    return this.#former.isData(path) || (!isPythonCache(path) && this.#mayBeDatabase(withoutCompanionSuffix(path)))
  }

  #mayBeDatabase(path: string): boolean {
    const file = join(this.#directory, path)
    if (statusOf(file)?.isFile() !== true) return false
    const read = (): boolean => {
      using opened = openReadable(file)
      return readJournalMode(opened.descriptor) !== undefined
    }
    return unlessCode(() => unlessCode(read, false, 'ENOENT'), true, 'EACCES')
  }

  /** `deploy` may have taken a file for a directory, and its earlier releases mark no directory with a slash. */
  #markAsFound(entry: string): string {
    const path = withoutTrailingSlash(entry)
    const status = statusOf(join(this.#directory, path))
    if (status?.isDirectory() === true) return `${path}/`
    return status?.isFile() === true ? path : entry
  }

  /** Whether a file was last written while `migrate` was running. */
  isOfMigration(path: string): boolean {
    const written = statusOf(join(this.#directory, path))?.mtimeMs
    if (this.#migrated === undefined || written === undefined || this.#former.isData(path)) return false
    const [began, ended] = this.#migrated
    return began - TICK_MS <= written && written <= ended
  }

  /**
   * Returns the error for stray files, with the line that keeps them.
   * @param next the version that is to be installed
   */
  refuse(strays: readonly string[], next: StrayKeys): Refusal {
    const all = strays.map(shownPath).sort()
    const hidden = describeHidden(all, next.volumes)
    if (hidden !== undefined) return new Refusal('StrayFiles', hidden.problem, { fix: hidden.fix })
    const { ofMigration = [], ofService = [] } = Object.groupBy(all, (path) =>
      this.isOfMigration(path) ? 'ofMigration' : 'ofService'
    )
    const writer =
      ofMigration.length === 0
        ? 'the service has'
        : ofService.length === 0
          ? 'an earlier "migrate" has'
          : 'the service and "migrate" have'
    const code = [...this.installed.files.keys()].filter((path) => !isPlaceholder(path))
    const data = next.data.map((entry) => this.#markAsFound(entry))
    return describeStrays(writer, all, adviseOn(all, new Set(code.flatMap(parentsOf)), { ...next, data }))
  }
}

/** Returns the fix in several wordings, longest first. @param ofCode the directories that hold code */
function adviseOn(paths: readonly string[], ofCode: ReadonlySet<string>, next: StrayKeys): string[] {
  const it = paths.length === 1 ? 'it' : 'them'
  // With a shared database, each host must also see the files of the others.
  const isShared = next.migrateOnce !== undefined || next.overlap === true
  const volume = isShared ? suggestVolume(paths, ofCode, next) : undefined
  if (volume !== undefined) {
    const line = `"volumes: { ${quoteForYaml(volume)}: /mnt/DIR }"`
    return [
      `move ${it} to a shared directory and add ${line}, or list ${it} in "scratch"`,
      `add ${line}, or list ${it} in "scratch"`,
      `add ${quoteForYaml(volume)} to "volumes" or "scratch"`
    ]
  }
  const known = new Set(paths)
  const additions = [...new Set(paths.map((path) => suggestEntry(path, ofCode, known)))].slice(0, MAX_SUGGESTED)
  const list = (entries: string[]): string => entries.map(formatEntry).join(', ')
  const line = `"data: [${list([...next.data, ...additions])}]"`
  return [
    `write ${line} in upstart-service.yaml, or list ${it} in "scratch" to drop ${it}`,
    `write ${line}, or list ${it} in "scratch"`,
    `add ${list(additions)} to "data" or "scratch"`,
    `add ${list(additions.slice(0, 1))} to "data" or "scratch"`
  ]
}

/** Suggests the directory with the most files. A single file among the code cannot be a volume. */
function suggestVolume(
  paths: readonly string[],
  ofCode: ReadonlySet<string>,
  { data, volumes = {} }: StrayKeys
): string | undefined {
  const taken = new Set([...data.map(withoutTrailingSlash), ...Object.keys(volumes)].flatMap(parentsOf))
  const directories = paths.flatMap((path) => {
    const free = parentsOf(path).findLast((one) => !ofCode.has(one) && !taken.has(one))
    // A directory that is named after a year or an id will get siblings.
    return free?.replace(/\/[\d-]+$/, '') ?? []
  })
  // Tools keep their settings in hidden directories.
  const visible = directories.filter((one) => !one.startsWith('.'))
  return [...Map.groupBy(visible, (one) => one)].sort(([, a], [, b]) => b.length - a.length)[0]?.[0]
}

/** Chooses the most complete wording that a peer can publish uncut, so that operators see both a file and the fix. */
function describeStrays(writer: string, paths: string[], fixes: string[]): Refusal {
  const [first = '', ...others] = paths
  const shortened = first.length > SHORTENED_PATH ? `…${first.slice(-SHORTENED_PATH).toWellFormed()}` : first
  const named = [listPaths(paths, MAX_NAMED), listPaths(paths, 1)]
  const wordings = [
    ...fixes.flatMap((fix) => named.map((files) => ({ files, fix }))),
    ...fixes.map((fix) => ({ files: listPaths([shortened, ...others], 1), fix })),
    // The entry begins with the file's directory, or is the file itself.
    { files: 'files', fix: fixes.at(-1)! }
  ].map(({ files, fix }) => ({ problem: `${writer} written ${files}, which would be lost`, fix }))
  const { problem, fix } =
    wordings.find((one) => `${one.problem}; ${one.fix}`.length <= MAX_MESSAGE) ?? wordings.at(-1)!
  return new Refusal('StrayFiles', problem, { fix })
}

/** Suggests the outermost directory that holds no code, since more files are likely to appear in it. */
function suggestEntry(path: string, ofCode: ReadonlySet<string>, strays: ReadonlySet<string>): string {
  const directory = parentsOf(path).findLast((one) => !ofCode.has(one))
  if (directory !== undefined) return `${directory}/`
  const database = withoutCompanionSuffix(path)
  return strays.has(database) ? database : path
}

/** Writes an entry so that a new host, which has nothing at that path, creates a directory only if the entry is one. */
function formatEntry(entry: string): string {
  if (isBareName(entry)) return `{ file: ${quoteForYaml(entry)} }`
  const name = withoutTrailingSlash(entry)
  return quoteForYaml(isBareName(name) ? name : entry)
}

const quoteForYaml = (path: string): string =>
  /^[A-Za-z_.][\w./-]*$/.test(path) ? path : `'${path.replaceAll("'", "''")}'`
