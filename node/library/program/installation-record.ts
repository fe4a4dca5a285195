/**
 * The record of the files that versions have installed in a service's directory (SPEC Y21). Comparing the record with the
 * directory shows what the service has changed or deleted since.
 *
 * The record is a released format. Earlier releases know only `sha256`, `files` and `pending`. They ignore the other fields and
 * omit them when they rewrite the record, so every other field must stay optional.
 */
import { existsSync, lstatSync, readFileSync, readlinkSync, type Stats } from 'node:fs'
import { dirname, join } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'
import { sha256OfFile } from '../../base/files/file-contents.ts'
import { writeAtomically } from '../../base/files/whole-file.ts'

/** The name of the record in the service's directory. */
export const RECORD = '.upstart-files.json'

export interface InstallationRecord {
  /** The hash of the installed archive. It is empty during an installation and after a migration. */
  sha256: string
  /** The fingerprint of each file as it was shipped, by path. */
  files: Record<string, string>
  /** The permissions of each directory as it was shipped, or null if an earlier release installed the directory. */
  directories?: Record<string, number | null>
  /** The files that are no longer shipped, and that the service had changed or deleted. A rollback must not restore them. */
  dropped?: Record<string, string>
  /** The hashes of the archives that led to this state, oldest first. A rollback removes the archives that it undoes. */
  history?: string[]
  /**
   * The files that are currently being installed. If the installation is interrupted, the next version (possibly a rollback)
   * must replace them.
   */
  pending?: Record<string, string>
  /** During an installation, the value that `sha256` had before. */
  replacing?: string
  /** During an installation, the service's files that are being moved out of the way. */
  saving?: string[]
  /** During an installation, the directories that are being removed because they are no longer shipped. */
  emptying?: string[]
  /** For an application, the stamps of the files in the order of `files`, and the boot during which they were taken. */
  stamps?: {
    boot: string
    files: string[]
    /** A rehearsal syncs no file. It adds the modes and modification times, which its next step would have to look up. */
    rehearsed?: { modes: number[]; times: number[] }
  }
  /** For the parked state of an application, what the other fields omit. */
  parked?: {
    sha256: string
    files: [path: string, fingerprint: string, mtimeMs: number][]
    /** The shipped files and directories that the service has deleted. */
    deleted: string[]
  }
}

/** What was shipped to a directory, taking an interrupted installation into account. */
export interface Installed {
  /** The archive of the last complete installation. It is empty if the data comes from an adoption or a migration. */
  archive: string
  files: Map<string, string>
  directories: Map<string, number | null>
  dropped: Map<string, string>
  history: string[]
  /** Whether an earlier release wrote the record, in which case `dropped` is unknown. @default false */
  isEarlier?: boolean
}

export function readRecord(directory: string): InstallationRecord {
  const file = join(directory, RECORD)
  return existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : { sha256: '', files: {} }
}

export const writeRecord = (directory: string, record: InstallationRecord): void =>
  writeAtomically(join(directory, RECORD), JSON.stringify(record))

/** Returns the hash of the archive that is installed in a directory, or an empty string if there is none. */
export function installedArchive(directory: string): string {
  return readRecord(directory).sha256
}

/** Returns the paths of the installed symlinks. */
export function installedLinks(directory: string): string[] {
  return Object.entries(readRecord(directory).files).flatMap(([path, what]) => (what.startsWith('link ') ? [path] : []))
}

export function readInstalled(directory: string, record = readRecord(directory)): Installed {
  const archive = record.replacing ?? record.sha256
  const files = new Map(Object.entries(record.files))
  const dropped = new Map(Object.entries(record.dropped ?? {}))
  const directories = new Map(
    record.directories === undefined
      ? [...files.keys()].flatMap(parentsOf).map((path) => [path, null])
      : Object.entries(record.directories)
  )
  if (record.pending !== undefined) {
    // What the interrupted installation did must not be mistaken for changes by the service.
    const pending = new Map(Object.entries(record.pending))
    const obsolete = [...files.keys()].filter((path) => !pending.has(path))
    for (const path of [...obsolete, ...(record.saving ?? [])]) if (isMissing(directory, path)) files.delete(path)
    for (const path of record.saving ?? []) if (isMissing(directory, path)) dropped.delete(path)
    for (const path of record.emptying ?? []) if (isMissing(directory, path)) directories.delete(path)
    for (const [path, what] of pending) if (fingerprint(join(directory, path)) === what) files.set(path, what)
  }
  const history = record.history ?? (archive === '' ? [] : [archive])
  return { archive, files, directories, dropped, history, isEarlier: record.history === undefined }
}

export const toRecord = ({
  archive,
  files,
  directories,
  dropped,
  history,
  isEarlier
}: Installed): InstallationRecord => ({
  sha256: archive,
  files: Object.fromEntries(files),
  directories: Object.fromEntries(directories),
  dropped: Object.fromEntries(dropped),
  ...(isEarlier === true ? {} : { history })
})

/**
 * Notes which shipped files the service has deleted, before a migration runs. A migration copies only what it chooses, so a
 * file that is missing afterwards counts as deleted only if it was missing before.
 * @param from the directory that the migration reads
 * @returns a function that updates the record in the directory that the migration has written
 */
export function noteDeletions(from: string): (to: string) => void {
  const old = readInstalled(from)
  const where = <T>(entries: Map<string, T>, test: (path: string) => boolean) =>
    [...entries].filter(([path]) => test(path))
  const shipped = [...old.files.keys(), ...old.directories.keys(), ...old.dropped.keys()]
  const deleted = new Set(shipped.filter((path) => isMissing(from, path)))
  return (to) => {
    if (deleted.size === 0 && old.history.length === 0 && isMissing(to, RECORD)) return
    const copied = readInstalled(to)
    const merge = <T>(before: Map<string, T>, after: Map<string, T>) =>
      new Map([
        ...where(before, (path) => deleted.has(path) && isMissing(to, path)),
        ...where(after, (path) => !isMissing(to, path))
      ])
    const files = merge(old.files, copied.files)
    const dropped = merge(old.dropped, copied.dropped)
    const directories = merge(old.directories, copied.directories)
    writeRecord(to, toRecord({ archive: '', files, directories, dropped, history: old.history }))
  }
}

/** Returns the directories that contain a relative path, innermost first. */
export function parentsOf(path: string): string[] {
  const parent = dirname(path)
  return parent === '.' || parent === path ? [] : [parent, ...parentsOf(parent)]
}

/** Returns the status of a path without following a symlink there, or undefined if the path does not exist. */
export const statusOf = (path: string | Buffer): Stats | undefined =>
  unlessCode(() => lstatSync(path, { throwIfNoEntry: false }), undefined, 'ENOTDIR')

export const isMissing = (directory: string, path: string): boolean => statusOf(join(directory, path)) === undefined

/**
 * Returns a string that identifies a file's contents and executable bit, or a symlink's target. Returns null if the path does
 * not exist.
 */
export function fingerprint(path: string): string | null {
  const status = statusOf(path)
  if (status === undefined) return null
  if (status.isSymbolicLink()) return `link ${readlinkSync(path)}`
  if (!status.isFile()) return 'other'
  const digest = sha256OfFile(path)
  return (status.mode & 0o100) === 0 ? digest : `executable ${digest}`
}
