/**
 * Makes a directory hold exactly the files of a version, and writes only those that it lacks (SPEC Y43).
 *
 * The directory may be missing, or may have anything in it, because an application has run there. An entry stays only if a sealed
 * stamp or its contents show that it is the version's. No process may be using the directory. The record is removed first and is
 * written last, so after an interruption every file is read and synced again.
 */
import { chmodSync, lstatSync, lutimesSync, mkdirSync, readdirSync, type Stats, symlinkSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { unlessCode } from '../../src/error-codes.ts'
import { bytePath, fromBytePath, systemPath } from '../files/byte-paths.ts'
import { formatStamp, stampOf } from '../files/copied-files.ts'
import { makeDirectories, move } from '../files/directories.ts'
import { hasSameTime } from '../files/file-attributes.ts'
import { syncAll } from '../files/file-sync.ts'
import { removeTreeSync } from '../files/removed-trees.ts'
import { checkRoom } from '../files/state-files.ts'
import { writeAtomically } from '../files/whole-file.ts'
import { LENT_CODE, type Seals } from '../host-protocol/code-seals.ts'
import { type ArchivedFiles, type ListedFile, openArchive } from '../library/program/archived-files.ts'
import type { PackedFiles } from '../library/program/installation.ts'
import {
  fingerprint,
  type Installed,
  parentsOf,
  RECORD,
  statusOf,
  toRecord
} from '../library/program/installation-record.ts'
import { readSealedRecord, readStamps, type Stamps, sealRecord, withStamps } from './file-stamps.ts'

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

/** A directory that has been brought to a version. */
export class CodeDirectory {
  /** The fingerprints of the version's files and symlinks. */
  readonly files = new Map<string, string>()
  readonly #directories = new Map<string, number>()
  readonly #path: string
  readonly #code: ShippedCode
  readonly #archive: ArchivedFiles
  readonly #listed = new Map<string, ListedFile>()
  readonly #umask = process.umask()
  #bytes = 0
  #wasSealed = false
  /** The sealed record's stamps and fingerprints. The stamps are brought up to date for the new record. */
  #stamps: Stamps = new Map()
  #sealedFiles: Readonly<Record<string, string>> = {}
  /** The modification times of the entries that stay as they are. */
  readonly #present = new Map<string, number>()
  /** The files of another version that are overwritten in place, which is several times faster than replacing them. */
  readonly #outdated = new Set<ListedFile>()
  /** The files and directories that may not be durable. */
  readonly #unsynced = new Set<string>()

  /** The files are durable when this resolves. @throws Refusal NoSpace, or Error if the archive is damaged */
  static async update(path: string, code: ShippedCode, chooseTime?: ChooseTime): Promise<CodeDirectory> {
    const directory = new CodeDirectory(path, code, await openArchive(code.bundle, code.packed))
    const hasStamps = directory.#open()
    directory.#prune('.')
    directory.#complete()
    if (chooseTime !== undefined) directory.#setTimes(chooseTime)
    directory.#touchDirectories(hasStamps)
    await directory.#sync()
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
      else {
        this.files.set(file.path, fingerprintOf(file))
        this.#listed.set(file.path, file)
        this.#bytes += file.bytes
      }
    }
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
    const text = JSON.stringify(withStamps(toRecord(installed), path, this.#stamps))
    writeAtomically(join(path, RECORD), text)
    if (seals !== undefined && this.#isReused) sealRecord(path, text, this.#bytes, seals)
    else seals?.report(null)
  }

  #at(path: string): string {
    return `${this.#path}/${path}`
  }

  /** Creates the directory, or takes the stamps from its record. Returns whether there were any. */
  #open(): boolean {
    if (statusOf(this.#path)?.isDirectory() === false) removeTreeSync(this.#path)
    makeDirectories(this.#path)
    chmodSync(this.#path, 0o777 & ~this.#umask)
    const { seals } = this.#code
    const sealed = seals && readSealedRecord(this.#path, seals)
    removeTreeSync(this.#at(RECORD))
    if (sealed === undefined) return false
    this.#wasSealed = true
    this.#stamps = readStamps(sealed)
    this.#sealedFiles = sealed.files
    return this.#stamps.size > 0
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
      this.#unsynced.add(directory)
    }
  }

  /** Returns false if the entry has to go. */
  #keep(path: string): boolean {
    const mode = this.#directories.get(path)
    const file = this.#listed.get(path)
    if (mode === undefined && file === undefined) return false
    const status = lstatSync(this.#at(path))
    if (file !== undefined) return this.#keepFile(file, status)
    if (!status.isDirectory()) return false
    this.#present.set(path, status.mtimeMs)
    if ((status.mode & 0o7777) !== mode) {
      chmodSync(this.#at(path), mode!)
      this.#unsynced.add(path)
    }
    this.#prune(path)
    return true
  }

  #keepFile(file: ListedFile, status: Stats): boolean {
    const { path, type, mode, bytes } = file
    // The application may have linked the file to its data, or to another file.
    if (status.nlink !== 1) return false
    const hasMode = status.isFile() && (status.mode & 0o7777) === (mode & ~this.#umask)
    if (type === 'file' && !hasMode) return false
    const print = this.files.get(path)
    if (this.#stamps.get(path) !== formatStamp(status)) {
      if (type === 'file' && status.size !== bytes) return false
      if (unlessCode(() => fingerprint(this.#at(path)), null, 'EACCES') !== print) return false
      this.#unsynced.add(path)
    } else if (this.#sealedFiles[path] !== print) return this.#keepOutdated(file, status)
    this.#present.set(path, status.mtimeMs)
    return true
  }

  /** The file has its stamp, so nothing of the application is attached to it. The system may refuse a write to an executable. */
  #keepOutdated(file: ListedFile, { mode }: Stats): boolean {
    if (file.type !== 'file' || (mode & 0o700) !== 0o600) return false
    this.#outdated.add(file)
    return true
  }

  /** Writes what is missing or outdated. */
  #complete(): void {
    const written = [...this.#listed.values()].filter(({ path }) => !this.#present.has(path))
    const missing = written.filter((file) => !this.#outdated.has(file))
    const bytes = written.reduce((sum, file) => sum + file.bytes, 0)
    if (bytes >= LARGE_BYTES) checkRoom(this.#path, bytes, RESERVE_BYTES)
    for (const [path, mode] of this.#directories) {
      if (this.#present.has(path)) continue
      mkdirSync(this.#at(path))
      chmodSync(this.#at(path), mode)
      this.#unsynced.add(path).add(dirname(path))
    }
    const { file: regular = [], symlink: symlinks = [] } = Object.groupBy(missing, ({ type }) => type)
    for (const { path, target } of symlinks) symlinkSync(target!, this.#at(path))
    this.#archive.write(regular, this.#path)
    this.#archive.write([...this.#outdated], this.#path, 'r+')
    for (const { path } of written) this.#unsynced.add(path).add(dirname(path))
  }

  #setTimes(chooseTime: ChooseTime): void {
    for (const [path, print] of this.files) {
      const mtimeMs = chooseTime(path, print)
      const foundMs = this.#present.get(path)
      if (mtimeMs === undefined || (foundMs !== undefined && hasSameTime({ mtimeMs: foundMs }, { mtimeMs }))) continue
      lutimesSync(this.#at(path), Date.now() / 1000, mtimeMs / 1000)
      this.#unsynced.add(path)
    }
  }

  /** Some caches notice a new file by the time of its directory, and a directory that is reused has the time of an older version. */
  #touchDirectories(areDurable: boolean): void {
    const now = Date.now() / 1000
    for (const path of ['.', ...this.#directories.keys()]) {
      lutimesSync(this.#at(path), now, now)
      if (!areDurable) this.#unsynced.add(path)
    }
  }

  /** Syncs what may not be durable, and then stamps those files. */
  async #sync(): Promise<void> {
    const { dev } = lstatSync(this.#path)
    const paths = [...this.#unsynced].filter((path) => this.#listed.get(path)?.type !== 'symlink')
    await syncAll(new Map(paths.map((path) => [bytePath(this.#at(path)), dev])))
    for (const path of this.#unsynced)
      if (this.files.has(path)) this.#stamps.set(path, stampOf(lstatSync(this.#at(path))) ?? '')
  }
}
