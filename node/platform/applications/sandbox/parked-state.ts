/**
 * Separates the state of a large application from its code, and joins the two again (SPEC Y43). A parked state has everything except
 * for the files that are still as they were shipped. The states of a rehearsal and the kept states are parked, so that they can share
 * one directory of code.
 *
 * The record of a parked state says that the missing files have never been installed. Any release of upstart-peer therefore installs
 * them when it starts the application there.
 */
import { chmodSync, existsSync, lstatSync, mkdirSync, readdirSync, type Stats } from 'node:fs'
import { dirname, join } from 'node:path'
import { unlessCode } from '../../../../src/error-codes.ts'
import { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import { bytePath, fromBytePath, shownPath, systemPath } from '../../../base/files/byte-paths.ts'
import { formatStamp } from '../../../base/files/copied-files.ts'
import { move, moveDurably } from '../../../base/files/directories.ts'
import { syncAll, syncNow } from '../../../base/files/file-sync.ts'
import { removeTreeSync } from '../../../base/files/removed-trees.ts'
import { PACKAGES } from '../../../base/files/state-files.ts'
import {
  fingerprint,
  type InstallationRecord,
  isMissing,
  parentsOf,
  RECORD,
  readInstalled,
  readRecord,
  statusOf,
  writeRecord
} from '../../../library/program/installation-record.ts'
import { LENT_CODE, PARKING } from '../../../peer/process-protocol/code-seals.ts'
import { readMigration } from './application-record.ts'
import { CodeDirectory, findLentCode, type ShippedCode } from './code-directory.ts'
import { readSealedRecord, readStamps, type Stamps } from './file-stamps.ts'

/** The subdirectory of an attempt in which the parked state is put together. */
const PARKED = '.parked'

/** Sorts the entries of an application's directory into its code and the rest. The application may be running. */
export class CodeSplit {
  /** The outermost entries that hold nothing but code. */
  readonly code = new Set<string>([RECORD])
  /** The byte paths of the outermost entries that are not code. */
  readonly rest: string[] = []
  /** The shipped directories that the state needs, with their permissions. Each comes after its subdirectories. */
  readonly mixed = new Map<string, number>()
  readonly #directory: string
  readonly #owner: number
  readonly #record: InstallationRecord
  readonly #stamps: Stamps
  readonly #paths: ApplicationPaths
  /** The modification times of the files that are code. */
  readonly #times = new Map<string, number>()
  /** The numbers of shipped directories that were found, and of files that had lost their stamps. */
  #foundDirectories = 0
  #touchedFiles = 0

  /** Returns undefined if `CodeDirectory` has not installed the code, or if the state is parked. */
  static of(directory: string, data?: readonly string[], record = readRecord(directory)): CodeSplit | undefined {
    if (record.stamps === undefined) return undefined
    return new CodeSplit(directory, record, data ?? readMigration(directory)?.data ?? [])
  }

  /** Like `of`, but also for code without stamps, which has to be read. */
  static ofInstalled(directory: string): CodeSplit | undefined {
    const record = readRecord(directory)
    const migration = readMigration(directory)
    const isInstalled = record.stamps !== undefined || migration?.archive === record.sha256
    return isInstalled ? new CodeSplit(directory, record, migration?.data ?? []) : undefined
  }

  private constructor(directory: string, record: InstallationRecord, data: readonly string[]) {
    this.#directory = directory
    this.#owner = lstatSync(directory).uid
    this.#record = record
    this.#stamps = readStamps(record)
    this.#paths = new ApplicationPaths({ data, scratch: [] })
    this.#visit('')
  }

  /** Returns whether the directory holds nothing but code. */
  #visit(prefix: string): boolean {
    const code: string[] = []
    const names = unlessCode(() => readdirSync(`${this.#directory}/${prefix}`, 'latin1'), [], 'ENOENT', 'ENOTDIR')
    for (const bytes of names) {
      const name = fromBytePath(bytes)
      const kind = name === undefined ? 'rest' : this.#classify(prefix + name)
      if (kind === 'code') code.push(prefix + name)
      if (kind === 'rest') this.rest.push(bytePath(prefix) + bytes)
    }
    // The service may create its data at any time.
    const isPure = code.length === names.length && prefix !== '' && !this.#paths.containsData(prefix.slice(0, -1))
    if (!isPure) for (const path of code) this.code.add(path)
    return isPure
  }

  #classify(path: string): 'code' | 'mixed' | 'rest' {
    if (path === RECORD) return 'code'
    const status = this.#paths.isData(path) ? undefined : statusOf(`${this.#directory}/${path}`)
    // A later version could neither replace nor touch what another account has put here.
    if (status?.uid !== this.#owner) return 'rest'
    if (!status.isDirectory()) {
      if (!this.#isIntact(path, status)) return 'rest'
      this.#times.set(path, status.mtimeMs)
      return 'code'
    }
    const mode = status.mode & 0o7777
    if (this.#record.directories?.[path] !== mode) return 'rest'
    this.#foundDirectories += 1
    if (this.#visit(`${path}/`)) return 'code'
    this.mixed.set(path, mode)
    return 'mixed'
  }

  #isIntact(path: string, status: Stats): boolean {
    const stamp = this.#stamps.get(path)
    if (stamp === formatStamp(status)) return true
    if (!Object.hasOwn(this.#record.files, path) || status.nlink !== 1) return false
    if (stamp !== '') this.#touchedFiles += 1
    const found = unlessCode(() => fingerprint(`${this.#directory}/${path}`), null, 'ENOENT', 'EACCES')
    return found === this.#record.files[path]
  }

  /** Whether the code is complete, and each of its files that had a stamp still has it. */
  get isAsRecorded(): boolean {
    const hasDirectories = this.#foundDirectories === Object.keys(this.#record.directories ?? {}).length
    return hasDirectories && this.#touchedFiles === 0 && this.#times.size === this.#stamps.size
  }

  /** Returns the record of the state without its code. */
  toRecord(): InstallationRecord {
    const { sha256, files, directories = {}, dropped = {}, history = [] } = this.#record
    const others = Object.keys(files).filter((path) => !this.#times.has(path))
    const parents = new Set([...this.#times.keys()].map(dirname))
    const unseen = [...others, ...Object.keys(directories).filter((path) => !parents.has(path))]
    const parked = {
      sha256,
      files: [...this.#times].map(([path, mtimeMs]): [string, string, number] => [path, files[path]!, mtimeMs]),
      deleted: unseen.filter((path) => isMissing(this.#directory, path))
    }
    const kept = Object.fromEntries(others.map((path) => [path, files[path]!]))
    return { sha256: '', files: kept, directories: {}, dropped, history, parked }
  }
}

/** Renames an entry, even a directory that the application has made read-only. Both are byte paths. */
function moveEntry(from: string, to: string): void {
  const source = systemPath(from)
  const target = systemPath(to)
  const status = lstatSync(source)
  const isLocked = status.isDirectory() && (status.mode & 0o200) === 0
  if (isLocked) chmodSync(source, status.mode | 0o200)
  try {
    move(source, target)
  } catch (error) {
    if (isLocked) chmodSync(source, status.mode)
    throw error
  }
  if (isLocked) chmodSync(target, status.mode)
}

/**
 * Parks the state of an attempt whose processes have exited, and leaves its code in `LENT_CODE`. Everything that needs space is
 * written before the state is touched. From then on `PARKING` exists, and a further call completes the work.
 * @param sealed the hash of the record that the host has sealed
 * @returns whether the code is exactly what that record lists
 * @throws Error if an entry cannot be moved, such as a directory of another account. The state is then whole again.
 */
export default async function parkState(attempt: string, sealed?: string): Promise<boolean> {
  const directory = join(attempt, 'files/object')
  const parking = join(attempt, PARKING)
  const parked = join(attempt, PARKED)
  const isResumed = statusOf(parking) !== undefined
  let split: CodeSplit | undefined
  let isChecked = false
  if (!isResumed) {
    const record = sealed === undefined ? undefined : readSealedRecord(directory, sealed)
    split = CodeSplit.of(directory, undefined, record)
    if (split === undefined) return false
    isChecked = record !== undefined && split.isAsRecorded
    await prepareParked(parked, directory, split)
    moveDurably(directory, parking)
  }
  if (existsSync(parked)) {
    split ??= CodeSplit.of(parking, (readMigration(parking) ?? readMigration(parked))?.data)!
    const from = bytePath(parking)
    const to = bytePath(parked)
    try {
      for (const path of split.rest) moveEntry(`${from}/${path}`, `${to}/${path}`)
    } catch (error) {
      await syncDirectories([parked, parking], mergeInto(to, from))
      moveDurably(parking, directory)
      removeTreeSync(parked)
      throw error
    }
    await syncDirectories([parked, parking], ['.', ...split.mixed.keys()])
    moveDurably(parked, directory)
  }
  moveDurably(parking, join(attempt, LENT_CODE))
  return isChecked
}

async function prepareParked(parked: string, directory: string, split: CodeSplit): Promise<void> {
  const rootMode = lstatSync(directory).mode | 0o700
  chmodSync(directory, rootMode)
  removeTreeSync(parked)
  for (const [path, mode] of [['.', rootMode] as const, ...[...split.mixed].reverse()]) {
    mkdirSync(join(parked, path))
    chmodSync(join(parked, path), mode)
  }
  writeRecord(parked, split.toRecord())
  await syncDirectories([parked], [...split.mixed.keys()])
  syncNow(dirname(parked))
}

function syncDirectories(roots: readonly string[], paths: readonly string[]): Promise<void> {
  const { dev } = lstatSync(roots[0]!)
  return syncAll(new Map(roots.flatMap((root) => paths.map((path) => [bytePath(join(root, path)), dev] as const))))
}

/**
 * Gives a parked state its code back, in the directory that the host has lent. The host lends one only for a private copy, which it
 * discards after a crash.
 * @param record that of the state, whose code must be that of `code`
 */
export async function unparkState(directory: string, code: ShippedCode, record: InstallationRecord): Promise<void> {
  const lent = findLentCode(directory)
  const { files, deleted } = record.parked!
  const times = new Map(files.map(([path, , mtimeMs]) => [path, mtimeMs]))
  const installed = await CodeDirectory.update(lent, code, (path) => times.get(path))
  for (const path of deleted) removeTreeSync(join(lent, path))
  const merged = mergeInto(bytePath(directory), bytePath(lent))
  // The service may have replaced the parent of a deleted file with a file or a symlink.
  const emptied = deleted.map(dirname).filter((path) => isRealDirectory(lent, path))
  await syncDirectories([lent], [...new Set([...merged, ...emptied])])
  removeTreeSync(directory)
  moveDurably(lent, directory)
  installed.record(readInstalled(directory, record), directory)
}

/**
 * Like `unparkState`, but for the only copy of a state. Nothing of the state moves, and its record is replaced last, so a further
 * call completes the work after a crash. The files get new times, because clients may have seen later ones.
 */
export async function unparkInPlace(directory: string, code: ShippedCode, record: InstallationRecord): Promise<void> {
  const draft = directory + PACKAGES
  const installed = await CodeDirectory.update(draft, code)
  const deleted = record.parked!.deleted.filter((path) => isRealDirectory(draft, dirname(path)))
  for (const path of deleted) removeTreeSync(join(draft, path))
  await syncDirectories(
    [draft],
    deleted.map(dirname).filter((path) => isRealDirectory(draft, path))
  )
  await addMissing(draft, directory)
  removeTreeSync(draft)
  installed.record(readInstalled(directory, record), directory)
}

/**
 * Durably moves the entries that a directory lacks into it. It follows no symlink, and replaces nothing.
 * @returns the paths at which the directory already had something else
 */
export async function addMissing(from: string, to: string, isWanted?: (path: string) => boolean): Promise<string[]> {
  const occupied: string[] = []
  const visited = new Map<string, number>()
  const visit = (prefix: string): void => {
    const source = `${bytePath(from)}/${prefix}`
    const target = `${bytePath(to)}/${prefix}`
    const { mode, dev } = lstatSync(systemPath(target))
    visited.set(target, dev)
    const isLocked = (mode & 0o700) !== 0o700
    if (isLocked) chmodSync(systemPath(target), mode | 0o700)
    chmodSync(systemPath(source), 0o700)
    for (const bytes of readdirSync(systemPath(source), 'latin1')) {
      if (isWanted?.(shownPath(prefix + bytes)) === false) continue
      const present = statusOf(systemPath(target + bytes))
      if (present === undefined) moveEntry(source + bytes, target + bytes)
      else if (present.isDirectory() && lstatSync(systemPath(source + bytes)).isDirectory()) visit(`${prefix}${bytes}/`)
      else occupied.push(shownPath(prefix + bytes))
    }
    if (isLocked) chmodSync(systemPath(target), mode)
  }
  visit('')
  await syncAll(visited)
  return occupied
}

const isRealDirectory = (root: string, path: string): boolean =>
  [...parentsOf(path).reverse(), path].every((one) => statusOf(join(root, one))?.isDirectory() === true)

/** Moves the entries of a parked state, except for its record, over those of its code. Returns the directories that both have. */
function mergeInto(from: string, to: string, below = '.'): string[] {
  const merged = [below]
  const { mode } = lstatSync(systemPath(from))
  chmodSync(systemPath(from), mode | 0o700)
  for (const bytes of readdirSync(systemPath(from), 'latin1')) {
    if (below === '.' && bytes === RECORD) continue
    const source = `${from}/${bytes}`
    const target = `${to}/${bytes}`
    const shipped = lstatSync(systemPath(target), { throwIfNoEntry: false })
    if (shipped?.isDirectory() === true && lstatSync(systemPath(source)).isDirectory())
      merged.push(...mergeInto(source, target, join(below, fromBytePath(bytes)!)))
    else {
      if (shipped !== undefined) removeTreeSync(fromBytePath(target)!)
      moveEntry(source, target)
    }
  }
  chmodSync(systemPath(to), mode)
  return merged
}
