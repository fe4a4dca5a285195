/**
 * Who may stop the processes of a peer's objects and let them continue (SPEC D34, H12): one backup at a time, or the peer, which holds
 * them to their share of the processors. The system frees the lock of a program that was killed.
 */
import { lstatSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../src/errors.ts'
import { refuseLink } from '../files/directories.ts'
import { canReach, withRightsOf } from '../files/owner-rights.ts'
import { giveLockToOwner, openDatabase, sqliteCodeOf } from '../sqlite/sqlite.ts'

/** Longer than any pause. */
const TURN_TIMEOUT_MS = 60_000
const TURN_POLL_MS = 20
const SQLITE_BUSY = 5

/** @param directory that of the host @returns how to let the next one begin @throws Refusal Locked */
export async function takeTurn(directory: string): Promise<() => void> {
  const file = join(directory, 'paused')
  const owner = lstatSync(directory)
  // Root makes the file as the user of the peer, who needs it next, and could lead root elsewhere by a link.
  const isReached = canReach(owner, directory)
  const rights = isReached ? owner : { uid: 0, gid: 0 }
  refuseLink(file)
  for (let waitedMs = 0; ; waitedMs += TURN_POLL_MS) {
    const lock = withRightsOf(rights, () => openDatabase(file, { timeout: 0 }))
    try {
      withRightsOf(rights, () => lock.exec('BEGIN EXCLUSIVE'))
      if (!isReached) giveLockToOwner(file)
      return () => lock.close()
    } catch (cause) {
      lock.close()
      if (sqliteCodeOf(cause) !== SQLITE_BUSY) throw cause
      if (waitedMs >= TURN_TIMEOUT_MS)
        throw new Refusal('Locked', 'another backup of the peer does not end', { fix: 'try again when it has', cause })
      await delay(TURN_POLL_MS)
    }
  }
}
