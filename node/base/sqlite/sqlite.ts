/**
 * Opens SQLite databases and determines which of their errors are caused by a full disk (SPEC D5). SQLite reports only
 * ENOSPC as a full disk. It reports an I/O error if a quota is exceeded or if there is no room to create a file.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { removeFile } from '../files/removed-trees.ts'
import { lacksSpace } from '../os/system-errors.ts'

/** "UPST" in ASCII. It identifies upstart-peer's databases, so that another program's database is never modified. */
export const APPLICATION_ID = 0x55505354
/**
 * A copy stops holding back checkpoints once the WAL has this size. A large WAL slows down reads, and has to be compared while
 * the object is paused.
 */
export const MAX_WAL_BYTES = 128 * 1024 * 1024

export const SQLITE_BUSY = 5
export const SQLITE_INPUT_OUTPUT = 10
const SQLITE_CANNOT_OPEN = 14
/** The extended result code of a failed fsync. This is the only failure after which it is unknown whether a commit took effect. */
const SQLITE_SYNC_FAILED = 1034

/** The size of the test write, which is larger than a commit. If the test write succeeds, the disk is not full. */
const TRIAL_BYTES = 1024 * 1024

export function openDatabase(file: string, options: { timeout?: number } = {}): DatabaseSync {
  const database = new DatabaseSync(file, options)
  // On macOS a plain sync leaves the data in the drive's cache; on other systems these settings have no effect.
  database.exec('PRAGMA fullfsync = ON; PRAGMA checkpoint_fullfsync = ON')
  return database
}

export const readPragma = (database: DatabaseSync, name: string): number =>
  Number(database.prepare(`PRAGMA ${name}`).get()?.[name])

/** Returns the primary SQLite result code of an error, or undefined if the error is not from SQLite. */
export function sqliteCodeOf(error: unknown): number | undefined {
  const code = (error as { errcode?: unknown } | null)?.errcode
  return typeof code === 'number' ? code & 0xff : undefined
}

/** Returns whether a commit may have taken effect even though it failed with this error. */
export function isOutcomeUnknown(error: unknown): boolean {
  return (error as { errcode?: unknown } | null)?.errcode === SQLITE_SYNC_FAILED
}

/**
 * Returns whether an error in `directory` was caused by a full disk or an exceeded quota. If the error code is ambiguous, this
 * writes a test file.
 */
export function isCausedByFullDisk(error: unknown, directory: string): boolean {
  if (lacksSpace(error)) return true
  const code = sqliteCodeOf(error)
  return (code === SQLITE_INPUT_OUTPUT || code === SQLITE_CANNOT_OPEN) && isDiskFull(directory)
}

function isDiskFull(directory: string): boolean {
  const file = join(directory, 'room-trial')
  try {
    // Use random data, because a compressing file system might still have room for compressible data.
    writeFileSync(file, process.getBuiltinModule('node:crypto').randomBytes(TRIAL_BYTES), { mode: 0o600, flush: true })
    return false
  } catch (error) {
    return lacksSpace(error)
  } finally {
    removeFile(file)
  }
}

/** Returns a name as an identifier of SQL. */
export const quoted = (name: string): string => `"${name.replaceAll('"', '""')}"`
