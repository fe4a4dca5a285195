/**
 * Makes a directory hold exactly the files of a version, and writes only those that it lacks (SPEC Y43).
 *
 * The directory may be missing, or may have anything in it, because an application has run there. An entry stays only if a sealed
 * stamp or its contents show that it is the version's. No process may be using the directory. The record is removed first and is
 * written last, so after an interruption every file is read and synced again.
 */
import {
  chmodSync,
  constants,
  fstatSync,
  futimesSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  readdirSync,
  type Stats,
  symlinkSync
} from 'node:fs'
import { dirname, join } from 'node:path'
import { unlessCode } from '../../../../src/error-codes.ts'
import { bytePath, fromBytePath, systemPath } from '../../../base/files/byte-paths.ts'
import { formatStamp, type Stamped, stampOf } from '../../../base/files/copied-files.ts'
import { makeDirectories, move } from '../../../base/files/directories.ts'
import { hasSameTime } from '../../../base/files/file-attributes.ts'
import { syncAll } from '../../../base/files/file-sync.ts'
import { removeTreeSync } from '../../../base/files/removed-trees.ts'
import { checkRoom } from '../../../base/files/state-files.ts'
import { writeAtomically } from '../../../base/files/whole-file.ts'
import { type ArchivedFiles, type ListedFile, openArchive } from '../../../library/program/archived-files.ts'
import type { PackedFiles } from '../../../library/program/installation.ts'
import {
  fingerprint,
  type InstallationRecord,
  type Installed,
  parentsOf,
  RECORD,
  statusOf,
  toRecord
} from '../../../library/program/installation-record.ts'
import { LENT_CODE, readSeal, type Seals } from '../../../peer/process-protocol/code-seals.ts'
import { findStampedBoot, hasValidStamps, readSealedRecord, sealRecord } from './file-stamps.ts'

/** Below both of these limits, writing all files takes less time than keeping a directory for the next version. */
const LARGE_BYTES = 8 * 2 ** 20
const MANY_FILES = 500
/** The space that a large installation leaves to the version that is serving. */
const RESERVE_BYTES = 64 * 2 ** 20
/** An entry whose name is not UTF-8 gets this name before it is removed. */
const RENAMED = '.upstart-removed'

export interface ShippedCode {
  /** The directory that contains the archive. */
  bundle: string
  packed: PackedFiles
  /** Only a host that reuses directories has seals. */
  seals?: Seals | undefined
}

/** Returns the modification time that a file is to have, in milliseconds, or undefined if any time will do. */
export type ChooseTime = (path: string, fingerprint: string) => number | undefined

/** Returns where a host lends a directory of code. @param directory that of the application */
export const findLentCode = (directory: string): string => join(directory, '../..', LENT_CODE)

export function fingerprintOf({ type, mode, sha256, target }: ListedFile): string {
  if (type === 'symlink') return `link ${target}`
  return (mode & 0o100) === 0 ? sha256! : `executable ${sha256}`
}

/** A file or a symlink of the version, and what is known about its place in the directory. */
interface Entry {
  readonly file: ListedFile
  readonly print: string
  /** An outdated file is one of another version. It is overwritten in place, which is several times faster than replacing it. */
  found: 'missing' | 'outdated' | 'present'
  /** What the sealed record says about the path. */
  sealedPrint: string | undefined
  stamp: string
  mode: number
  mtimeMs: number
  /** It is set if the entry has been read or changed, and so needs a sync and a new stamp. */
  changed: Stamped | undefined
}

/** A directory that has been brought to a version. */
export class CodeDirectory {
  /** The fingerprints of the version's files and symlinks. */
  readonly files = new Map<string, string>()
  readonly #directories = new Map<string, number>()
  readonly #path: string
  readonly #code: ShippedCode
  readonly #archive: ArchivedFiles
  readonly #entries = new Map<string, Entry>()
  readonly #umask = process.umask()
  #bytes = 0
  #wasSealed = false
  /** Whether everything that has its stamp is durable. */
  #wasSynced = false
  readonly #presentDirectories = new Set<string>()
  readonly #unsyncedDirectories = new Set<string>()

  /**
   * The files are durable when this resolves, except in a rehearsal, whose states are discarded after a crash.
   * @throws Refusal NoSpace, or Error if the archive is damaged
   */
  static async update(path: string, code: ShippedCode, chooseTime?: ChooseTime): Promise<CodeDirectory> {
    const directory = new CodeDirectory(path, code, await openArchive(code.bundle, code.packed))
    const checked = directory.#open()
    if (checked === undefined) directory.#prune('.')
    else directory.#pruneChecked(checked)
    directory.#complete(chooseTime)
    directory.#touchDirectories()
    if (code.seals?.isRehearsal !== true) await directory.#sync()
    return directory
  }

  private constructor(path: string, code: ShippedCode, archive: ArchivedFiles) {
    this.#path = path
    this.#code = code
    this.#archive = archive
    for (const file of archive.files) {
      this.#addParentsOf(file.path)
      // The owner must be able to write to every directory, because later versions replace the files in it.
      if (file.type === 'directory') this.#directories.set(file.path, file.mode | 0o700)
      else this.#addEntry(file)
    }
  }

  #addEntry(file: ListedFile): void {
    const print = fingerprintOf(file)
    this.files.set(file.path, print)
    this.#bytes += file.bytes
    this.#entries.set(file.path, {
      file,
      print,
      found: 'missing',
      sealedPrint: undefined,
      stamp: '',
      mode: 0,
      mtimeMs: Number.NaN,
      changed: undefined
    })
  }

  /** An archive need not have an entry for each directory. */
  #addParentsOf(path: string): void {
    if (this.#directories.has(dirname(path))) return
    for (const parent of parentsOf(path).reverse())
      if (!this.#directories.has(parent)) this.#directories.set(parent, 0o777 & ~this.#umask)
  }

  /** An application that was large stays so, because its directories exist anyway. */
  get #isReused(): boolean {
    return this.#wasSealed || this.#bytes >= LARGE_BYTES || this.files.size >= MANY_FILES
  }

  /** Writes the record, and has it sealed. No command of the application may have run. @param path where the directory is now */
  record({ dropped, history }: Pick<Installed, 'dropped' | 'history'>, path = this.#path): void {
    const { packed, seals } = this.#code
    const installed = { dropped, history, archive: packed.sha256, files: this.files, directories: this.#directories }
    const record = toRecord(installed)
    const bytes = Buffer.from(JSON.stringify({ ...record, stamps: this.#listStamps(Object.keys(record.files), path) }))
    writeAtomically(join(path, RECORD), bytes, { isDurable: seals?.isRehearsal !== true })
    if (seals !== undefined && this.#isReused) sealRecord(path, bytes, this.#bytes, seals)
    else seals?.report(null)
  }

  #listStamps(paths: readonly string[], directory: string): InstallationRecord['stamps'] {
    const boot = findStampedBoot(directory)
    if (boot === undefined) return { boot: '', files: [] }
    const entries = paths.map((path) => this.#entries.get(path)!)
    const files = entries.map(({ changed, stamp }) => (changed === undefined ? stamp : (stampOf(changed) ?? '')))
    if (this.#code.seals?.isRehearsal !== true) return { boot, files }
    const rehearsed = { modes: entries.map(({ mode }) => mode), times: entries.map(({ mtimeMs }) => mtimeMs) }
    return { boot, files, rehearsed }
  }

  #at(path: string): string {
    return `${this.#path}/${path}`
  }

  /** Creates the directory, or takes the stamps from its record. Returns that record if the directory is known to match it. */
  #open(): InstallationRecord | undefined {
    if (statusOf(this.#path)?.isDirectory() === false) removeTreeSync(this.#path)
    makeDirectories(this.#path)
    chmodSync(this.#path, 0o777 & ~this.#umask)
    const { seals } = this.#code
    const seal = seals && readSeal(seals.directory, this.#path)
    const sealed = seal && readSealedRecord(this.#path, seal.sha256)
    removeTreeSync(this.#at(RECORD))
    this.#wasSealed = sealed !== undefined
    if (sealed === undefined || !hasValidStamps(sealed)) return undefined
    const { files: stamps, rehearsed } = sealed.stamps!
    this.#wasSynced = rehearsed === undefined
    for (const [at, path] of Object.keys(sealed.files).entries()) {
      const entry = this.#entries.get(path)
      if (entry === undefined) continue
      entry.sealedPrint = sealed.files[path]
      entry.stamp = stamps[at] ?? ''
      entry.mode = rehearsed?.modes[at] ?? 0
      entry.mtimeMs = rehearsed?.times[at] ?? Number.NaN
    }
    // Only a rehearsal may trust the record. A directory that will serve clients is always checked on disk.
    return seals!.isRehearsal === true && seal!.isChecked === true && rehearsed !== undefined ? sealed : undefined
  }

  /** Removes everything below a directory that is not the version's. It follows no symlink. */
  #prune(directory: string): void {
    const prefix = directory === '.' ? '' : `${directory}/`
    for (const bytes of readdirSync(this.#at(directory), 'latin1')) {
      const name = fromBytePath(bytes)
      if (name !== undefined && this.#keep(prefix + name)) continue
      const removed = this.#at(prefix + (name ?? RENAMED))
      removeTreeSync(removed)
      if (name === undefined) {
        move(systemPath(bytePath(this.#at(prefix)) + bytes), removed)
        removeTreeSync(removed)
      }
      this.#unsyncedDirectories.add(directory)
    }
  }

  /** Like `#prune`, for a directory that the previous step of a rehearsal has found to be as its record says. */
  #pruneChecked({ files, directories }: InstallationRecord): void {
    for (const path of Object.keys(files)) {
      const entry = this.#entries.get(path)
      const isKept = entry?.stamp === '' ? this.#keep(path) : entry !== undefined && this.#keepStamped(entry)
      if (!isKept) removeTreeSync(this.#at(path))
    }
    for (const [path, mode] of Object.entries(directories!))
      if (!this.#keepDirectory(path, mode!)) removeTreeSync(this.#at(path))
  }

  /** Returns false if the entry has to go. */
  #keep(path: string): boolean {
    const entry = this.#entries.get(path)
    if (entry === undefined && !this.#directories.has(path)) return false
    const status = lstatSync(this.#at(path))
    if (entry !== undefined) return this.#keepFile(entry, status)
    if (!status.isDirectory()) return false
    this.#keepDirectory(path, status.mode & 0o7777)
    this.#prune(path)
    return true
  }

  #keepDirectory(path: string, foundMode: number): boolean {
    const mode = this.#directories.get(path)
    if (mode === undefined) return false
    this.#presentDirectories.add(path)
    if (foundMode === mode) return true
    chmodSync(this.#at(path), mode)
    this.#unsyncedDirectories.add(path)
    return true
  }

  #keepFile(entry: Entry, status: Stats): boolean {
    const { path, type, bytes } = entry.file
    // The application may have linked the file to its data, or to another file.
    if (status.nlink !== 1) return false
    entry.mode = status.mode
    entry.mtimeMs = status.mtimeMs
    if (entry.stamp === formatStamp(status)) return this.#keepStamped(entry)
    if (type === 'file' && !(this.#hasMode(entry) && status.size === bytes)) return false
    if (unlessCode(() => fingerprint(this.#at(path)), null, 'EACCES') !== entry.print) return false
    noteChange(entry, status)
    return true
  }

  /** Decides whether to reuse a file whose stamp is unchanged, which shows that the application has not touched it. */
  #keepStamped(entry: Entry): boolean {
    const isFile = entry.file.type === 'file'
    if (isFile && !this.#hasMode(entry)) return false
    if (entry.sealedPrint === entry.print) entry.found = 'present'
    // The system may refuse a write to an executable.
    else if (isFile && (entry.mode & 0o700) === 0o600) entry.found = 'outdated'
    return entry.found !== 'missing'
  }

  #hasMode({ file, mode }: Entry): boolean {
    return mode === (constants.S_IFREG | (file.mode & ~this.#umask))
  }

  /** Writes what is missing or outdated, and gives each file its time. */
  #complete(chooseTime: ChooseTime | undefined): void {
    const { missing = [], outdated = [], present = [] } = Object.groupBy(this.#entries.values(), ({ found }) => found)
    const bytes = [...missing, ...outdated].reduce((sum, { file }) => sum + file.bytes, 0)
    if (bytes >= LARGE_BYTES) checkRoom(this.#path, bytes, RESERVE_BYTES)
    for (const [path, mode] of this.#directories) {
      if (this.#presentDirectories.has(path)) continue
      mkdirSync(this.#at(path))
      chmodSync(this.#at(path), mode)
      this.#unsyncedDirectories.add(path).add(dirname(path))
    }
    for (const { file } of missing) this.#unsyncedDirectories.add(dirname(file.path))
    const { file: regular = [], symlink: symlinks = [] } = Object.groupBy(missing, ({ file }) => file.type)
    for (const entry of symlinks) {
      symlinkSync(entry.file.target!, this.#at(entry.file.path))
      noteChange(entry, lstatSync(this.#at(entry.file.path)))
    }
    const onWritten = ({ path }: ListedFile, descriptor: number): void => {
      const entry = this.#entries.get(path)!
      const mtimeMs = chooseTime?.(path, entry.print)
      if (mtimeMs !== undefined) futimesSync(descriptor, Date.now() / 1000, mtimeMs / 1000)
      noteChange(entry, fstatSync(descriptor))
    }
    this.#archive.write(regular.map(fileOf), this.#path, 'w', onWritten)
    this.#archive.write(outdated.map(fileOf), this.#path, 'r+', onWritten)
    for (const entry of [...present, ...symlinks]) this.#setTime(entry, chooseTime?.(entry.file.path, entry.print))
  }

  #setTime(entry: Entry, mtimeMs: number | undefined): void {
    if (mtimeMs === undefined || hasSameTime(entry, { mtimeMs })) return
    const path = this.#at(entry.file.path)
    lutimesSync(path, Date.now() / 1000, mtimeMs / 1000)
    noteChange(entry, lstatSync(path))
  }

  /** Some caches notice a new file by the time of its directory, and a directory that is reused has the time of an older version. */
  #touchDirectories(): void {
    const now = Date.now() / 1000
    for (const path of ['.', ...this.#directories.keys()]) {
      lutimesSync(this.#at(path), now, now)
      if (!this.#wasSynced) this.#unsyncedDirectories.add(path)
    }
  }

  async #sync(): Promise<void> {
    const { dev } = lstatSync(this.#path)
    const paths = [...this.#unsyncedDirectories]
    for (const { file, changed } of this.#entries.values())
      if (file.type === 'file' && (changed !== undefined || !this.#wasSynced)) paths.push(file.path)
    await syncAll(new Map(paths.map((path) => [bytePath(this.#at(path)), dev])))
  }
}

const fileOf = ({ file }: Entry): ListedFile => file

/** Only a part of the status is kept, because the statuses of all files would take tens of megabytes. */
function noteChange(entry: Entry, { ino, size, ctimeMs, mode, mtimeMs }: Stats): void {
  entry.found = 'present'
  entry.mode = mode
  entry.mtimeMs = mtimeMs
  entry.changed = { ino, size, ctimeMs }
}
