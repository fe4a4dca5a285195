/** Changes the CPU priority of a session. */
import { writeFileSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { hasCode, isSystemError } from '../../../src/error-codes.ts'

/** Linux accepts one change from unprivileged users within this time, for the whole host. */
const RATE_LIMIT_MS = 100
const MAX_TRIES = 5

/**
 * With autogroups, Linux divides the CPU equally among sessions, whatever the niceness of their processes. A new session does not
 * inherit the niceness of its parent's session, so this must be called for each session.
 * @param pid a process in the session
 */
export async function setSessionNiceness(pid: number, niceness: number): Promise<void> {
  for (let tries = 1; ; tries++) {
    try {
      return writeFileSync(`/proc/${pid}/autogroup`, String(niceness))
    } catch (error) {
      if (!isSystemError(error)) throw error
      // The system has no autogroups, or does not allow the change. The only effect is more competition for the CPU.
      if (!hasCode(error, 'EAGAIN') || tries === MAX_TRIES) return
    }
    await delay(RATE_LIMIT_MS)
  }
}
