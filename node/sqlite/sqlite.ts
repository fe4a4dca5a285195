/**
 * Opens SQLite databases, and finds out which of their errors mean a full disk (SPEC D5, D14). SQLite reports only ENOSPC as such;
 * for a used-up quota, and for a disk without room for one more file, it reports an I/O error.
 */
import { randomFillSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { removeFile } from '../files/removed-trees.ts'
import { lacksSpace } from '../os/system-errors.ts'

export const SQLITE_BUSY = 5
export const SQLITE_INPUT_OUTPUT = 10
const SQLITE_CANNOT_OPEN = 14
/** Extended code of a failed sync, the only failure that leaves unknown whether a commit is in force. */
const SQLITE_SYNC_FAILED = 1034

/** More than a commit writes: if this succeeds, the disk was not full. */
const TRIAL_BYTES = 1024 * 1024

export function openDatabase(file: string, options: { timeout?: number } = {}): DatabaseSync {
  const database = new DatabaseSync(file, options)
  // On macOS a plain sync leaves the data in the drive's cache; on other systems these settings have no effect.
  database.exec('PRAGMA fullfsync = ON; PRAGMA checkpoint_fullfsync = ON')
  return database
}

/** The primary result code of SQLite; undefined for other errors. */
export function sqliteCodeOf(error: unknown): number | undefined {
  const code = (error as { errcode?: unknown } | null)?.errcode
  return typeof code === 'number' ? code & 0xff : undefined
}

/** Whether a commit may be in force although it failed with this error. */
export function isDoubtful(error: unknown): boolean {
  return (error as { errcode?: unknown } | null)?.errcode === SQLITE_SYNC_FAILED
}

/** Whether an error in `directory` means a full disk or a used-up quota. Where SQLite does not tell, this writes a file to find out. */
export function foundNoRoom(error: unknown, directory: string): boolean {
  if (lacksSpace(error)) return true
  const code = sqliteCodeOf(error)
  return (code === SQLITE_INPUT_OUTPUT || code === SQLITE_CANNOT_OPEN) && isOutOfRoom(directory)
}

function isOutOfRoom(directory: string): boolean {
  const file = join(directory, 'room-trial')
  try {
    // Random, since a file system that compresses would have room for other contents.
    writeFileSync(file, randomFillSync(new Uint8Array(TRIAL_BYTES)), { mode: 0o600, flush: true })
    return false
  } catch (error) {
    return lacksSpace(error)
  } finally {
    removeFile(file)
  }
}
