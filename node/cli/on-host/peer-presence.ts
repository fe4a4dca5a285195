/** Verifies that a peer whose process cannot be seen is really down, and that its services are down too (SPEC X24). */
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { errorMessage } from '../../../src/error-codes.ts'
import { sqliteCodeOf } from '../../base/sqlite/sqlite.ts'
import { ProcessRecords } from '../../peer/processes/orphans.ts'
import { isDirectoryLocked, storeFile, tryLock } from '../../peer/store/data-directory.ts'

/** SQLITE_CORRUPT and SQLITE_NOTADB. SQLite reads a file only after locking it, so these errors show that the lock was free. */
const DAMAGED: readonly unknown[] = [11, 26]

/**
 * Whether a process holds the store's lock, whatever its user or container. A peer that starts during the probe fails, so call
 * this function only after looking for the process. @throws if the lock cannot be probed
 */
export function isStoreLocked(data: string): boolean {
  // No peer runs on a missing or empty store, and SQLite would create a new one.
  if ((statSync(storeFile(data), { throwIfNoEntry: false })?.size ?? 0) === 0) return false
  if (isDirectoryLocked(data)) return true
  try {
    using lock = tryLock(storeFile(data), statSync(data), data)
    return lock === undefined
  } catch (error) {
    if (DAMAGED.includes(sqliteCodeOf(error))) return false
    throw error
  }
}

/** A service can outlive a peer that was killed. Returns why one counts as running, or undefined if none does. */
export async function describeSurvivor(data: string): Promise<string | undefined> {
  try {
    const [group] = await new ProcessRecords(join(data, 'host', 'processes')).running()
    return group === undefined ? undefined : `a service (process group ${group}) is running`
  } catch (error) {
    return `a service may be running (${errorMessage(error)})`
  }
}
