/**
 * The data directory of a peer: private to its user, owned by one process, with a store that is created atomically (SPEC D2, D3, D6),
 * and replaced as a whole by a backup (D35).
 */

import { existsSync, lchownSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import type { DatabaseSync } from 'node:sqlite'
import { Refusal } from '../../src/errors.ts'
import { move, moveDurably, refuseLink } from '../files/directories.ts'
import { syncNow } from '../files/file-sync.ts'
import { canReach, type Owner, withRightsOf } from '../files/owner-rights.ts'
import { removeFile, removeTreeSync } from '../files/removed-trees.ts'
import { Draft } from '../files/whole-file.ts'
import { obstacle } from '../os/system-errors.ts'
import { openDatabase, SQLITE_BUSY, sqliteCodeOf } from '../sqlite/sqlite.ts'

/** Format of the tables and values. Each change raises it, and earlier formats stay readable. */
export const FORMAT = 1
/** "upst": identifies a file of this program. */
export const STORE_APPLICATION = 0x75707374

const STORE = 'peer.sqlite'
/** Holds the id of the last owner's process. It stays after the peer has ended, and thereby marks a directory that had a store. */
const OWNER = 'owner'

const TABLES = `
  CREATE TABLE entry (key TEXT PRIMARY KEY, value BLOB NOT NULL, sum INTEGER NOT NULL) STRICT, WITHOUT ROWID;
  CREATE TABLE whole (sum INTEGER NOT NULL, count INTEGER NOT NULL) STRICT;
  INSERT INTO whole VALUES (0, 0);
`

/** By this file an operator asks a running daemon to return to the fleet that it has left. */
export const returnRequestFile = (directory: string): string => join(directory, 'return-requested')

export const storeFile = (directory: string): string => join(directory, STORE)

/** The fix for a data directory whose state is lost. */
export const restoreOrReplace = (directory: string): string =>
  `restore ${directory} from a backup; or, if other members of its group have the state, move it away and start a new peer`

/** @throws Refusal if the directory has no store, which commands for an existing peer would otherwise create */
export function checkPeerExists(directory: string): void {
  if (existsSync(storeFile(directory))) return
  throw new Refusal('Usage', `no peer was ever started in ${directory}`, {
    fix: 'name the --data directory of the peer'
  })
}

/** Creates the directory and its missing parents, and makes their names durable. */
function makeDirectory(directory: string): void {
  if (existsSync(directory)) return
  makeDirectory(dirname(directory))
  try {
    mkdirSync(directory, { mode: 0o700 })
  } catch (cause) {
    // Another process may have made it first.
    if (existsSync(directory)) return
    throw new Refusal('Usage', `${directory} cannot be created: ${obstacle(cause)}`, {
      fix: 'name another directory',
      cause
    })
  }
  syncNow(dirname(directory))
}

/**
 * Makes the directory if it is missing, and refuses one that other users can read, since it holds keys and state. The mode of an
 * existing one is left to its user. Finishes a restore that was interrupted.
 *
 * @param user the user that runs the peer
 */
export function ownDirectory(directory: string, user = process.geteuid?.()): void {
  makeDirectory(resolve(directory))
  const { mode, uid } = statSync(directory)
  if (!statSync(directory).isDirectory())
    throw new Refusal('Usage', `${directory} is not a directory`, { fix: 'name another for the peer' })
  if (uid !== user && user !== undefined) {
    throw new Refusal('Usage', `${directory} belongs to user ${uid}`, {
      fix: 'run the peer as that user, or name another directory'
    })
  }
  if ((mode & 0o077) !== 0) {
    const shown = (mode & 0o777).toString(8)
    throw new Refusal('Usage', `${directory} is open to other users (mode ${shown})`, {
      fix: `run: chmod 700 ${directory}`
    })
  }
  finishRestore(directory)
}

/** In a restored copy: when it was made, and when it was restored. */
const NOTICE = 'restored.json'

/** What a peer makes in its data directory. Other files there are its user's, and no restore touches them. */
export const PEER_FILES: readonly string[] = [
  ...[
    'peer.sqlite',
    'peer.sqlite-journal',
    'peer.key',
    'owner',
    'ballast',
    'return-requested',
    'delivered.ticket',
    NOTICE
  ],
  ...['objects', 'bundles', 'adoptions', 'logs', 'compiled', 'host']
]

/** A restored copy, complete, that has yet to take the place of what a peer had before (SPEC D35). */
const RESTORED = 'restored'
/** In it: what was there before is removed, and the copy is being moved up. */
const SWEPT = 'swept'
/** Not complete yet. */
const DRAFT = 'restored.partial'
/** Emptied. */
const DONE = 'restored.done'
/** Locked by the process that restores. */
const RESTORING = 'restoring'

export const restoreDraft = (directory: string): string => join(directory, DRAFT)

/**
 * Locks a file against other processes, by an empty database. The system releases the lock when its process exits.
 *
 * Root creates the file with the permissions of the peer's user, who needs the lock next and could redirect root with a symlink. That is
 * impossible if the user cannot reach the directory, because SQLite opens a file by its absolute path. Root then gives the file away.
 *
 * @param owner the peer's user
 * @param directory a directory of that user, in or below which the file lies
 * @returns a database whose `close` releases the lock, or undefined if another process holds the lock
 */
export function tryLock(file: string, owner: Owner, directory: string, timeoutMs = 0): DatabaseSync | undefined {
  const take = (): DatabaseSync | undefined => {
    refuseLink(file)
    const lock = openDatabase(file, { timeout: timeoutMs })
    try {
      lock.exec('BEGIN EXCLUSIVE')
      return lock
    } catch (error) {
      lock.close()
      if (sqliteCodeOf(error) === SQLITE_BUSY) return undefined
      throw error
    }
  }
  if (canReach(owner, directory)) return withRightsOf(owner, take)
  const lock = take()
  for (const path of [file, `${file}-journal`]) if (existsSync(path)) lchownSync(path, owner.uid, owner.gid)
  return lock
}

/** Only one process at a time restores a directory. @returns how to end that @throws Refusal Locked */
export function lockRestore(directory: string): () => void {
  const file = join(directory, RESTORING)
  const lock = tryLock(file, statSync(directory), directory)
  if (lock === undefined)
    throw new Refusal('Locked', `a backup is being restored to ${directory}`, { fix: 'try again when that has ended' })
  return () => {
    removeFile(file)
    lock.close()
  }
}

/** Afterwards the restore is no news any more. */
const NOTICE_MS = 24 * 3_600_000

export function noteRestore(draft: string, at: string): void {
  const notice = { at, restored: new Date().toISOString() }
  writeFileSync(join(draft, NOTICE), `${JSON.stringify(notice)}\n`, { mode: 0o600 })
}

/** For operators, for a day after a restore: from when the data of this peer is. */
export function restoredText(directory: string): string | undefined {
  const file = join(directory, NOTICE)
  if (!existsSync(file)) return undefined
  const { at, restored } = JSON.parse(readFileSync(file, 'utf8')) as { at: string; restored: string }
  if (Date.now() - Date.parse(restored) > NOTICE_MS) return undefined
  return `the data of this peer is from a backup of ${at.slice(0, 19)}Z: what its objects wrote between then and ${restored.slice(0, 19)}Z is lost, unless their group keeps it`
}

/** Puts the draft, which is complete and durable, in the place of the present data. What is interrupted goes on with the next start. */
export function enterRestored(directory: string): void {
  moveDurably(restoreDraft(directory), join(directory, RESTORED))
  replaceByRestored(directory)
}

/** After a restore that was interrupted: goes on with one that was complete, and removes what is left of another. */
function finishRestore(directory: string): void {
  if (![RESTORED, DRAFT, DONE].some((name) => existsSync(join(directory, name)))) return
  const unlock = lockRestore(directory)
  try {
    replaceByRestored(directory)
    for (const name of [DRAFT, DONE]) removeTreeSync(join(directory, name))
  } finally {
    unlock()
  }
}

/** Each step may be done again after a crash. */
function replaceByRestored(directory: string): void {
  const [restored, swept] = [join(directory, RESTORED), join(directory, RESTORED, SWEPT)]
  // Another process may have finished it before this one had the lock.
  if (!existsSync(restored)) return
  if (!existsSync(swept)) {
    for (const name of PEER_FILES) removeTreeSync(join(directory, name))
    syncNow(directory)
    writeFileSync(swept, '', { flush: true, flag: 'wx' })
    syncNow(restored)
  }
  for (const name of readdirSync(restored)) if (name !== SWEPT) move(join(restored, name), join(directory, name))
  syncNow(directory)
  // By one step, since an emptied copy without its mark would be taken for one that has yet to come.
  const done = join(directory, DONE)
  removeTreeSync(done)
  moveDurably(restored, done)
  removeTreeSync(done)
}

/** Creates an empty store if there is none. It is completed under another name, so that a crash leaves no partial one. */
export function createDatabase(directory: string): void {
  const file = storeFile(directory)
  // Checked before the store: another process that creates it at the same time writes this file only afterwards.
  const used = existsSync(join(directory, OWNER))
  if (existsSync(file)) return
  if (used) {
    throw new Refusal('DamagedStore', `${file} is missing from a directory that has been in use`, {
      fix: restoreOrReplace(directory)
    })
  }
  using draft = new Draft(file, { keepsExisting: true })
  try {
    fillDraft(draft.path)
  } catch (error) {
    // Another process created the store first and removed this draft. It holds the lock.
    if (existsSync(file)) return
    throw error
  }
  draft.publish()
}

function fillDraft(draft: string): void {
  using database = openDatabase(draft)
  database.exec(
    `PRAGMA synchronous = FULL; PRAGMA application_id = ${STORE_APPLICATION}; PRAGMA user_version = ${FORMAT}`
  )
  database.exec(`BEGIN; ${TABLES} COMMIT`)
}

/** Called by the process that holds the lock. Also removes drafts of stores that a crash interrupted. */
export function recordOwner(directory: string): void {
  writeFileSync(join(directory, OWNER), `${process.pid}\n`, { mode: 0o600 })
  for (const name of readdirSync(directory)) {
    if (name.startsWith(`${STORE}.`) && name.endsWith('.new')) removeFile(join(directory, name))
  }
}

/** The process that holds the lock, for messages. The lock itself is that of SQLite. */
export function ownerOf(directory: string): string {
  const file = join(directory, OWNER)
  const pid = existsSync(file) ? readFileSync(file, 'utf8').trim() : ''
  return /^\d+$/.test(pid) ? `process ${pid}` : 'another process'
}
