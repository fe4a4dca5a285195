/**
 * Who may stop the processes of a peer's objects and let them continue (SPEC D34, H12): one backup at a time, or the peer, which holds
 * them to their share of the processors. The system frees the lock of a program that was killed.
 */
import { lstatSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../src/errors.ts'
import { tryLock } from '../store/data-directory.ts'

/** Longer than any pause. */
const TURN_TIMEOUT_MS = 60_000
const TURN_POLL_MS = 20

/** @param directory that of the host @returns how to let the next one begin @throws Refusal Locked */
export async function takeTurn(directory: string): Promise<() => void> {
  for (let waitedMs = 0; waitedMs <= TURN_TIMEOUT_MS; waitedMs += TURN_POLL_MS) {
    const lock = tryLock(join(directory, 'paused'), lstatSync(directory), directory)
    if (lock !== undefined) return () => lock.close()
    await delay(TURN_POLL_MS)
  }
  throw new Refusal('Locked', 'another backup of the peer does not end', { fix: 'try again when it has' })
}
