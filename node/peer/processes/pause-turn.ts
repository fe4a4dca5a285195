/**
 * A lock on pausing and resuming the processes of a peer's objects (SPEC D34). It is held either by one backup or by the
 * peer when it enforces a CPU limit. The operating system releases the lock if its holder is killed.
 */
import { lstatSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { tryLock } from '../store/data-directory.ts'

/** This timeout is longer than any pause. */
const TURN_TIMEOUT_MS = 60_000
const TURN_POLL_MS = 20

/** Waits for the lock. @param directory the host's private directory @returns a function that releases the lock @throws Refusal Locked */
export async function takeTurn(directory: string): Promise<() => void> {
  for (let waitedMs = 0; waitedMs <= TURN_TIMEOUT_MS; waitedMs += TURN_POLL_MS) {
    const lock = tryLock(join(directory, 'paused'), lstatSync(directory), directory)
    if (lock !== undefined) return () => lock.close()
    await delay(TURN_POLL_MS)
  }
  throw new Refusal('Locked', 'timed out waiting for another backup of this peer to finish', {
    fix: 'try again when that backup has finished'
  })
}
