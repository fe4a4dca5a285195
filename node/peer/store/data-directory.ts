/**
 * Manages a peer's data directory. The directory is private to its user and is owned by one process at a time. Its store is
 * created atomically (SPEC D3), and a restore replaces the peer's data as a whole (SPEC D35).
 */

import { existsSync, lchownSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import type { DatabaseSync } from 'node:sqlite'
import { unlessCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { advise, system } from '../../../src/remedy.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import { move, moveDurably, refuseLink } from '../../base/files/directories.ts'
import { tryLockDirectory } from '../../base/files/directory-lock.ts'
import { syncNow } from '../../base/files/file-sync.ts'
import { canReach, type Owner, withRightsOf } from '../../base/files/owner-rights.ts'
import { removeFile, removeTreeSync } from '../../base/files/removed-trees.ts'
import { Draft, writeAtomically } from '../../base/files/whole-file.ts'
import { obstacle } from '../../base/os/system-errors.ts'
import { openDatabase, SQLITE_BUSY, sqliteCodeOf } from '../../base/sqlite/sqlite.ts'

/** The format version of the tables and values. Every format change increments it, and earlier formats must remain readable. */
export const FORMAT = 1
/** "upst" in ASCII. It identifies the file as a peer's store. */
export const STORE_APPLICATION = 0x75707374

const STORE = 'peer.sqlite'
/**
 * This file holds the PID of the last owner. The file remains after the peer exits, so its presence shows that the directory
 * once had a store.
 */
const OWNER = 'owner'

const TABLES = `
  CREATE TABLE entry (key TEXT PRIMARY KEY, value BLOB NOT NULL, sum INTEGER NOT NULL) STRICT, WITHOUT ROWID;
  CREATE TABLE whole (sum INTEGER NOT NULL, count INTEGER NOT NULL) STRICT;
  INSERT INTO whole VALUES (0, 0);
`

/** The file whose presence asks a running daemon to rejoin the fleet that it has left. */
export const returnRequestFile = (directory: string): string => join(directory, 'return-requested')

export const storeFile = (directory: string): string => join(directory, STORE)

/** Returns the suggested fix for a data directory whose state is lost. */
export const restoreOrReplace = (directory: string): string =>
  `restore ${directory} from a backup. If other members of the group have the state, you can instead move the directory aside and start a new peer`

/**
 * Checks that a peer has been started in the directory, so that commands do not create a store by accident.
 * @throws Refusal if there is no store
 */
export function checkPeerExists(directory: string): void {
  if (existsSync(storeFile(directory))) return
  throw new Refusal('Usage', `no peer was ever started in ${directory}`, {
    fix: 'specify the data directory with --data'
  })
}

/** Durably creates the directory and its missing parents. */
function makeDirectory(directory: string): void {
  if (existsSync(directory)) return
  makeDirectory(dirname(directory))
  try {
    mkdirSync(directory, { mode: 0o700 })
  } catch (cause) {
    // Another process may have created it first.
    if (existsSync(directory)) return
    throw new Refusal('Usage', `${directory} cannot be created: ${obstacle(cause)}`, {
      fix: 'choose another directory',
      cause
    })
  }
  syncNow(dirname(directory))
}

/**
 * Creates the data directory if it is missing, and completes any interrupted restore. The directory holds keys and state, so it
 * is rejected if other users can access it. The mode of an existing directory is never changed.
 * @param user the user that runs the peer
 */
export function ownDirectory(directory: string, user = process.geteuid?.()): void {
  makeDirectory(resolve(directory))
  const { mode, uid } = statSync(directory)
  if (!statSync(directory).isDirectory())
    throw new Refusal('Usage', `${directory} is not a directory`, { fix: 'choose another data directory' })
  if (uid !== user && user !== undefined) {
    throw new Refusal('Usage', `${directory} belongs to user ${uid}`, {
      fix: 'run the peer as that user, or choose another directory'
    })
  }
  if ((mode & 0o077) !== 0) {
    const shown = (mode & 0o777).toString(8)
    throw new Refusal('Usage', `${directory} is accessible to other users (mode ${shown})`, {
      fix: advise('repair', 'run', system`chmod 700 ${directory}`)
    })
  }
  finishRestore(directory)
}

/**
 * Whether a process has locked the directory for its store. Ask this before you open the store with SQLite: a program that embeds
 * a peer loses SQLite's lock by merely reading the file, and SQLite would then roll back the commit that the peer is writing.
 */
export function isDirectoryLocked(directory: string): boolean {
  using lock = tryLockDirectory(directory, 'shared')
  return lock === undefined
}

/** The files through which a command on this host takes a turn. A restore leaves them alone, because it may run within a turn. */
export const TURN_FILES = { request: 'turn-request.json', report: 'turn.json', lock: 'turn.lock' } as const

/** The directories with the records and copies of deleted files, and with the requests of `upstart rescue`. */
export const RESCUE_FILES = { losses: 'deleted-files', requests: 'rescue-requests' } as const

/** The file that describes the last complete backup. */
export const BACKUP_CONTENTS = 'backup-contents.json'

/** The file that records when the restored backup was made and when it was restored. */
const NOTICE = 'restored.json'

/** The files that a peer creates in its data directory. All other files belong to the user, and a restore leaves them alone. */
export const PEER_FILES: readonly string[] = [
  ...[
    'peer.sqlite',
    'peer.sqlite-journal',
    'peer.key',
    'local.token',
    'owner',
    'ballast',
    'return-requested',
    'delivered.ticket',
    BACKUP_CONTENTS,
    NOTICE
  ],
  ...['objects', 'bundles', 'adoptions', 'logs', 'mounts', 'compiled', 'host', ...Object.values(RESCUE_FILES)]
]

/** The directory with a complete restored copy that has not yet replaced the peer's previous data (SPEC D35). */
const RESTORED = 'restored'
/** A marker file inside `RESTORED`. It shows that the previous data has been deleted and the copy is being moved into place. */
const SWEPT = 'swept'
/** The directory with a restored copy that is still incomplete. */
const DRAFT = 'restored.partial'
/** The name that `RESTORED` gets after it has been emptied, just before it is deleted. */
const DONE = 'restored.done'
/** The lock file that the restoring process holds. */
const RESTORING = 'restoring'

/** Whether a directory is known to have no key, no store and no restored copy. It need not exist. */
export const holdsNoPeer = (directory: string): boolean =>
  ['peer.key', STORE, OWNER, RESTORED].every((name) =>
    unlessCode(
      () => statSync(join(directory, name), { throwIfNoEntry: false }) === undefined,
      false,
      'EACCES',
      'ENOTDIR'
    )
  )

export const restoreDraft = (directory: string): string => join(directory, DRAFT)

/**
 * Takes an inter-process lock by opening `file` as an empty SQLite database. The system releases the lock when the process
 * exits.
 *
 * Root creates the file with the permissions of the peer's user, because that user needs the lock later and could otherwise
 * redirect root with a symlink. This does not work if the user cannot reach the directory, since SQLite opens files by absolute
 * path. In that case root creates the file as root and afterwards changes the file's owner.
 * @param owner the peer's user
 * @param directory a directory that belongs to the peer's user and contains the file, directly or indirectly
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

/**
 * Takes the lock that allows only one restore of a directory at a time.
 * @returns a function that releases the lock
 * @throws Refusal Locked
 */
export function lockRestore(directory: string): () => void {
  const file = join(directory, RESTORING)
  const lock = tryLock(file, statSync(directory), directory)
  if (lock === undefined)
    throw new Refusal('Locked', `a backup is being restored to ${directory}`, {
      fix: 'try again when the restore has finished'
    })
  return () => {
    removeFile(file)
    lock.close()
  }
}

/** How long operators are reminded of a restore. */
const NOTICE_MS = 24 * 3_600_000

interface RestoreNotice {
  at: string
  restored: string
  /** Set if the peer has found out by itself that its data is an older copy. `at` is then in 1970 if the copy's age is unknown. */
  isDetected?: true | undefined
  /** The services that were restored, unless the whole peer was. */
  services?: string[] | undefined
}

export function readRestore(directory: string): RestoreNotice | undefined {
  const file = join(directory, NOTICE)
  if (!existsSync(file)) return undefined
  const notice = tryParseJson(readFileSync(file, 'utf8')) as Partial<RestoreNotice> | null | undefined
  if (typeof notice?.at === 'string' && typeof notice.restored === 'string') return notice as RestoreNotice
  // A damaged notice still shows that the data is an older copy, and since when.
  return { at: new Date(0).toISOString(), restored: statSync(file).mtime.toISOString(), isDetected: true }
}

export function noteRestore(directory: string, at: string, isDetected?: true): void {
  const notice: RestoreNotice = { at, restored: new Date().toISOString(), isDetected }
  writeAtomically(join(directory, NOTICE), `${JSON.stringify(notice)}\n`, { mode: 0o600 })
}

/** Records the restore of one service, without hiding an earlier restore of which operators are still reminded. */
export function noteServiceRestore(directory: string, at: string, service: string): void {
  const earlier = describeRestore(directory) === undefined ? { at, services: [] } : readRestore(directory)!
  const notice: RestoreNotice = {
    ...earlier,
    at: at < earlier.at ? at : earlier.at,
    restored: new Date().toISOString(),
    services: earlier.services && [...new Set([...earlier.services, service])]
  }
  writeAtomically(join(directory, NOTICE), `${JSON.stringify(notice)}\n`, { mode: 0o600, owner: statSync(directory) })
}

/** Returns a notice that tells operators how old the restored data is, or undefined if there was no restore in the last day. */
export function describeRestore(directory: string): string | undefined {
  const notice = readRestore(directory)
  if (notice === undefined || Date.now() - Date.parse(notice.restored) > NOTICE_MS) return undefined
  const { at, restored, isDetected, services } = notice
  const age = Date.parse(at) === 0 ? 'or none' : `from ${at.slice(0, 19)}Z or later`
  if (isDetected)
    return `this peer came back with an older copy of its data (${age}), as after a snapshot: the writes since that copy are lost, unless other members of the group have them`
  const [what, whose] =
    services === undefined ? ['this peer', 'its objects'] : [`the data of ${services.join(', ')}`, 'it']
  return `${what} was restored from a backup taken at ${at.slice(0, 19)}Z: all writes to ${whose} between that time and ${restored.slice(0, 19)}Z are lost, unless other members of the group have a copy`
}

/** Replaces the current data with the draft, which must be complete and durable. If this is interrupted, the next start finishes it. */
export function enterRestored(directory: string): void {
  moveDurably(restoreDraft(directory), join(directory, RESTORED))
  replaceByRestored(directory)
}

/** Cleans up after an interrupted restore. A complete copy is moved into place, and an incomplete copy is deleted. */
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

/** Moves the restored copy into place. Every step can safely be repeated after a crash. */
function replaceByRestored(directory: string): void {
  const restored = join(directory, RESTORED)
  const swept = join(directory, RESTORED, SWEPT)
  // Another process may have finished the restore before this process got the lock.
  if (!existsSync(restored)) return
  if (!existsSync(swept)) {
    for (const name of PEER_FILES) removeTreeSync(join(directory, name))
    syncNow(directory)
    writeFileSync(swept, '', { flush: true, flag: 'wx' })
    syncNow(restored)
  }
  for (const name of readdirSync(restored)) if (name !== SWEPT) move(join(restored, name), join(directory, name))
  syncNow(directory)
  // Rename the directory before deleting it. Otherwise a crash could leave an empty copy without its marker, which would be
  // mistaken for a restore that has not started.
  const done = join(directory, DONE)
  removeTreeSync(done)
  moveDurably(restored, done)
  removeTreeSync(done)
}

/** Creates an empty store if there is none. It is built under a temporary name, so that a crash cannot leave a partial store. */
export function createDatabase(directory: string): void {
  const file = storeFile(directory)
  // Check the owner file before the store. Another process may be creating the store right now, and it writes the owner file
  // last, so in this order a new store is never mistaken for a lost one.
  const used = existsSync(join(directory, OWNER))
  if (existsSync(file)) return
  if (used) {
    throw new Refusal('DamagedStore', `${file} is missing, although a peer has already used this directory`, {
      fix: restoreOrReplace(directory)
    })
  }
  using draft = new Draft(file, { keepsExisting: true })
  try {
    fillDraft(draft.path)
  } catch (error) {
    // Another process created the store first and removed this draft. That process holds the lock.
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

/** Records this process as the owner, and deletes store drafts left by a crash. The caller must hold the store's lock. */
export function recordOwner(directory: string): void {
  writeFileSync(join(directory, OWNER), `${process.pid}\n`, { mode: 0o600 })
  for (const name of readdirSync(directory)) {
    if (name.startsWith(`${STORE}.`) && name.endsWith('.new')) removeFile(join(directory, name))
  }
}

/** Describes the process that holds the store's lock. This is only for messages. */
export function ownerOf(directory: string): string {
  const file = join(directory, OWNER)
  const pid = existsSync(file) ? readFileSync(file, 'utf8').trim() : ''
  return /^\d+$/.test(pid) ? `process ${pid}` : 'another process'
}
