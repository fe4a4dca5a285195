/** Lets a command ask programs such as `systemctl` about this host, and keeps a failure apart from a negative response. */
import { spawnSync } from 'node:child_process'
import { errorCode } from '../../../src/error-codes.ts'

const TIMEOUT_MS = 30_000

export interface QueriedSystem {
  /** The directory that contains `etc` and `run`. */
  readonly root: string
  /** Runs a program that changes nothing. `failure` is set unless the program exits with 0. */
  query(words: readonly [string, ...string[]]): { output: string; failure?: string }
}

export const LOCAL_SYSTEM: QueriedSystem = {
  root: '/',
  query: ([program, ...args]) => {
    const result = spawnSync(program, args, { encoding: 'utf8', timeout: TIMEOUT_MS, killSignal: 'SIGKILL' })
    if (result.error !== undefined) return { output: '', failure: `${program} failed: ${errorCode(result.error)}` }
    const output = result.stdout.trim()
    if (result.status === 0) return { output }
    const cause = result.stderr.trim().split('\n')[0] || (result.signal ?? `exit code ${result.status}`)
    return { output, failure: `${program} failed: ${cause}` }
  }
}
