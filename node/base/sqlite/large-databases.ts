/** Finds the large SQLite databases in a state, for advice to operators and to prepare them for a migration. */
import { existsSync } from 'node:fs'
import { DatabaseSync } from 'node:sqlite'
import { errorMessage } from '../../../src/error-codes.ts'
import { sayBytes } from '../../../src/format.ts'
import { shownPath, systemPath } from '../files/byte-paths.ts'
import { type Entry, openReadable, walk } from '../files/held-directory.ts'
import { LARGE_DATABASE_BYTES, readJournalMode } from './file-format.ts'

export const ENABLE_WAL = 'have the service run "PRAGMA journal_mode = WAL" when it opens the database'

export interface RollbackDatabase {
  path: string
  bytes: number
}

/** Yields the large databases below a directory that have the given journal mode. */
function* findDatabases(tree: string, mode: 'wal' | 'rollback', leastBytes: number): Iterable<Entry> {
  for (const entry of existsSync(tree) ? walk(tree) : []) {
    if (entry.status.isFile() && entry.status.size >= leastBytes && journalModeOf(entry) === mode) yield entry
  }
}

function journalModeOf({ directory, name }: Entry): ReturnType<typeof readJournalMode> {
  using file = openReadable(directory.at(name))
  return readJournalMode(file.descriptor)
}

/** Returns the large databases below a directory that use a rollback journal. */
export function findRollbackDatabases(tree: string, leastBytes = LARGE_DATABASE_BYTES): RollbackDatabase[] {
  const found = [...findDatabases(tree, 'rollback', leastBytes)]
  return found.map(({ path, status }) => ({ path: shownPath(path), bytes: status.size }))
}

export const describeRollbackDatabase = ({ path, bytes }: RollbackDatabase): string =>
  `${path} (${sayBytes(bytes)}) is a SQLite database with a rollback journal, so upgrades and backups compare all of it while the service is paused`

/**
 * Checkpoints the large databases in a private copy of a state. A service that connects for each request normally leaves no WAL,
 * so its migration may read only the main file. While a copy keeps such a database open, its newest rows stay in the WAL.
 *
 * This runs SQLite on a service's files, so it must be called only in the sandbox.
 * @returns a description of each failure. The database then keeps its WAL, because the migration may be meant to repair it.
 */
export function checkpointDatabases(tree: string, leastBytes = LARGE_DATABASE_BYTES): string[] {
  const failures: string[] = []
  for (const { directory, name, path } of findDatabases(tree, 'wal', leastBytes)) {
    if ((directory.statusOf(`${name}-wal`)?.size ?? 0) === 0) continue
    try {
      checkpointDatabase(path)
    } catch (error) {
      failures.push(`${shownPath(path)}: ${errorMessage(error)}`)
    }
  }
  return failures
}

/** Checkpoints one database of a private copy. The caller has to sync the file. @param path a byte path */
export function checkpointDatabase(path: string): void {
  using database = new DatabaseSync(systemPath(path), { defensive: false })
  // The schema may use features that this SQLite does not know.
  database.exec('PRAGMA writable_schema = ON; PRAGMA synchronous = OFF; PRAGMA wal_checkpoint(TRUNCATE)')
}
