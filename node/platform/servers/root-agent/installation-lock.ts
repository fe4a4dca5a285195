/**
 * Lets only one agent on a host install at a time (SPEC X32). Without the lock, one connection could write a drop-in for a unit that
 * it has found to be unprivileged, while another connection installs a package in which that unit runs as root.
 */
import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as delay } from 'node:timers/promises'
import type { System } from './system.ts'

const SQLITE_BUSY = 5
const RETRY_MS = 50

/** Node has no `flock`. SQLite takes a lock that the kernel releases when the agent dies. */
export async function withInstallationLock<Result>(system: System, install: () => Promise<Result>): Promise<Result> {
  const path = join(system.root, 'run/upstart-agent.lock')
  appendFileSync(path, '', { mode: 0o600 })
  const database = new DatabaseSync(path)
  try {
    while (!tryLock(database)) await delay(RETRY_MS)
    return await install()
  } finally {
    database.close()
  }
}

function tryLock(database: DatabaseSync): boolean {
  try {
    database.exec('BEGIN IMMEDIATE')
    return true
  } catch (error) {
    if ((error as { errcode?: number }).errcode === SQLITE_BUSY) return false
    throw error
  }
}
