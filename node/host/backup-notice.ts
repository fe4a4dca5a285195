/**
 * How a backup tells the processes of objects that it copies their state (SPEC D34): by a file in the working directory of each. A
 * process then leaves the file of its store as it is, so that the pause compares only SQLite's log. This saves time and nothing else:
 * a backup is whole also where the notice is not seen, as by earlier releases.
 */
import { lstatSync } from 'node:fs'
import { join } from 'node:path'

export const BACKUP_NOTICE = 'backup'
/** A backup writes the file again and again. One that is older was left by a backup that was killed, ms. */
export const NOTICE_MS = 30_000
/** An object that commits thousands of times a second looks only so often, ms. */
const POLL_MS = 20

/** @returns a function that tells whether a backup runs */
export function watchBackups(workDirectory: string): () => boolean {
  const file = join(workDirectory, BACKUP_NOTICE)
  let [isNoticed, pollAt] = [false, 0]
  return () => {
    const now = performance.now()
    if (now < pollAt) return isNoticed
    pollAt = now + POLL_MS
    isNoticed = isFresh(file)
    return isNoticed
  }
}

function isFresh(file: string): boolean {
  try {
    const status = lstatSync(file, { throwIfNoEntry: false })
    return status !== undefined && Math.abs(Date.now() - status.mtimeMs) < NOTICE_MS
  } catch {
    // The object's code may have closed its working directory, which must not fail its commit.
    return false
  }
}
