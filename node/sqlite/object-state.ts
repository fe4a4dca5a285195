/**
 * The state of one object in the directory of its attempt (SPEC H3): `state.sqlite`, the key-value store of all links, and
 * `files/<link>/`. Every commit is synced before it returns. Only one process at a time can open the state.
 */

import { lstatSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { DatabaseSync, StatementSync } from 'node:sqlite'
import { CallError, Refusal } from '../../src/errors.ts'
import type { KeyValueStore, Value } from '../../src/versions/author-api.ts'
import { compareKeys, startOfListing } from '../../src/versions/key-order.ts'
import { type ChainStore, checkedKey, MAX_VALUE_BYTES } from '../../src/versions/state-store.ts'
import { decodeStored, encodeStored } from '../encoding/value-codec.ts'
import { makeDirectories } from '../files/directories.ts'
import type { ChangedKeys } from './changed-keys.ts'
import { foundNoRoom, openDatabase, SQLITE_BUSY } from './sqlite.ts'

export const STATE_FILE = 'state.sqlite'
/** An empty file next to the store. It says that the object has written to the store before its commit (SPEC L22). */
export const STORE_CHANGED = 'store-changed'
/** "UPST": identifies a file of this program, so that it never writes to a foreign one. */
const APPLICATION_ID = 0x55505354
/** Format of the file; all released formats stay readable. */
const FORMAT = 1
/** A process that is being killed may hold the file for a moment. */
const BUSY_TIMEOUT_MS = 2000
const PAGE_ROWS = 256
/** The same for a transform. Rows that outlive two minor collections stay until a major one, and their values with them. */
const BULK_PAGE_ROWS = 32
/** Writes of a transform between two commits, which bound SQLite's log file. The output is not read before it is complete. */
const BULK_WRITES = 10_000
/**
 * Pages of new files, bytes. An entry of 1 KB would take a page of SQLite's default, 4 KB, for itself: its tables without row numbers
 * keep at least four entries on a page, and move the rest of a longer one to pages of its own. Larger pages make small commits larger.
 */
const PAGE_BYTES = 8192
/** So much of SQLite's log is moved into the main file at a time. */
const CHECKPOINT_BYTES = 4 * 1024 * 1024
/** A log of this size is moved in spite of a backup: it slows reads down, and the backup compares it while the object is stopped. */
const MOST_LOG_BYTES = 128 * 1024 * 1024

/** Changes that are read at a time, so that calls wait for a moment only. */
const CHANGES_AT_ONCE = 500
const CHANGED_BYTES_AT_ONCE = 512 * 1024

/** What has changed since a copy was made, or a part of it. */
export interface StateChanges {
  /** The value is null where the entry was deleted. */
  entries: [space: string, key: string, value: Uint8Array | null][]
  /** Entries that have changed as well. */
  left: number
}

export function filesOf(directory: string, space: string): string {
  return join(directory, 'files', space)
}

/** No entry has such a key. SQLite would look for another key, with U+FFFD in place of the half of a surrogate pair. */
const isIllFormed = (key: string): boolean => typeof key === 'string' && !key.isWellFormed()

type Row = { key: string; value: Uint8Array }
/** `whole`: the bytes of a key with a NUL, since some releases of node truncate texts there. */
type PageRow = Row & { whole: Uint8Array | null }

const PAGE = `SELECT key, value, CASE WHEN instr(CAST(key AS BLOB), x'00') THEN CAST(key AS BLOB) END AS whole
  FROM entry WHERE space = ? AND key > ? ORDER BY key LIMIT ?`

interface ObjectStateInit {
  /** For a transform: single writes are not synced, since its output is used only after all of it was synced. @default false */
  bulk?: boolean
  /** Asked before each commit. While a backup copies the file, changes stay in SQLite's log beside it. @default none does */
  isBackedUp?: (() => boolean) | undefined
}

/** A copy that follows the store (SPEC H15). */
type Follower =
  | { name: 'none' }
  /** It waits for the end of a commit. */
  | { name: 'announced' }
  /** The file stays as it is, with all changes in SQLite's log. Reading gets slower the longer that log is. */
  | { name: 'copying'; changed: ChangedKeys }
  | { name: 'following'; changed: ChangedKeys }

export class ObjectState implements ChainStore {
  readonly #db: DatabaseSync
  readonly #get: StatementSync
  readonly #put: StatementSync
  readonly #delete: StatementSync
  readonly #page: StatementSync
  readonly #savepoints: { open: StatementSync; release: StatementSync; rollback: StatementSync }[] = []
  readonly #bulk: boolean
  readonly #directory: string
  /** For a file of any release. */
  readonly #checkpointPages: number
  #depth = 0
  #follower: Follower = { name: 'none' }
  readonly #isBackedUp: (() => boolean) | undefined
  /** Whether commits leave the file as it is. */
  #isFileKept = false
  /** What waits for the end of the open transaction. */
  #afterCommit: (() => void)[] = []
  /** The last failure of a write. */
  #failure: Error | undefined
  #writes = 0
  /** Called once, before the first write to this space. */
  watch: { space: string; onWrite(): void } | undefined

  /** Opens or creates the store. */
  constructor(directory: string, options: ObjectStateInit = {}) {
    makeDirectories(directory)
    const file = join(directory, STATE_FILE)
    this.#bulk = options.bulk ?? false
    this.#isBackedUp = options.isBackedUp
    this.#directory = directory
    this.#db = open(file, this.#bulk)
    const { page_size: pageBytes } = this.#db.prepare('PRAGMA page_size').get() as { page_size: number }
    this.#checkpointPages = Math.ceil(CHECKPOINT_BYTES / pageBytes)
    // The limit gives back the room that the log took while the file was kept.
    const limit = this.#bulk ? -1 : 2 * CHECKPOINT_BYTES
    this.#db.exec(`PRAGMA wal_autocheckpoint = ${this.#checkpointPages}; PRAGMA journal_size_limit = ${limit}`)
    this.#get = this.#db.prepare('SELECT value FROM entry WHERE space = ? AND key = ?')
    this.#put = this.#db.prepare('INSERT INTO entry VALUES (?, ?, ?) ON CONFLICT DO UPDATE SET value = excluded.value')
    this.#delete = this.#db.prepare('DELETE FROM entry WHERE space = ? AND key = ?')
    this.#page = this.#db.prepare(PAGE)
    if (this.#bulk) this.begin()
  }

  space(name: string): KeyValueStore {
    return {
      get: (key) => {
        const row = isIllFormed(key) ? undefined : (this.#get.get(name, key) as Row | undefined)
        return row === undefined ? undefined : decodeStored(row.value)
      },
      put: (key, value) => {
        this.#checkOpen()
        this.#write(this.#put, name, checkedKey(key), checkedValue(key, value))
        this.#changed?.note(name, key)
        this.#wrote()
      },
      delete: (key) => {
        this.#checkOpen()
        if (isIllFormed(key)) return
        this.#write(this.#delete, name, key)
        this.#changed?.note(name, key)
        this.#wrote()
      },
      entries: (options = {}) => this.#entries(name, options)
    }
  }

  /** Copies the entries of one link from another store. */
  copySpace(from: ObjectState, name: string): void {
    for (const { key, value } of from.#rows(name, '', '')) {
      this.#write(this.#put, name, key, value)
      this.#wrote()
    }
  }

  /** Removes the entries of all links but these. */
  keepSpaces(kept: ReadonlySet<string>): void {
    const next = this.#db.prepare('SELECT space FROM entry WHERE space > ? ORDER BY space LIMIT 1')
    const remove = this.#db.prepare('DELETE FROM entry WHERE space = ?')
    for (let space = ''; ; ) {
      const row = next.get(space) as { space: string } | undefined
      if (row === undefined) return
      space = row.space
      if (!kept.has(space)) this.#write(remove, space)
    }
  }

  /**
   * The file becomes complete and is kept, so that it can be copied; `releaseFile` ends that. What changes from now on is listed.
   *
   * @param isFollowed false: no copy needs the list any more
   */
  async listChanges(isFollowed: boolean): Promise<void> {
    const announced: Follower = { name: isFollowed ? 'announced' : 'none' }
    this.#follower = announced
    if (!isFollowed) return
    // Most processes never need it.
    const { ChangedKeys } = await import('./changed-keys.ts')
    const begun = Promise.withResolvers<void>()
    const begin = (): void => {
      try {
        // A call may have run for so long that the copy was given up.
        if (this.#follower !== announced) throw new Error('no copy needs the changes any more')
        this.#db.exec('PRAGMA wal_checkpoint(TRUNCATE)')
        this.#follower = { name: 'copying', changed: new ChangedKeys() }
        begun.resolve()
      } catch (error) {
        begun.reject(error)
      }
    }
    if (this.#db.isTransaction) this.#afterCommit.push(begin)
    else begin()
    await begun.promise
  }

  releaseFile(): void {
    if (this.#follower.name === 'copying') this.#follower = { ...this.#follower, name: 'following' }
  }

  get #changed(): ChangedKeys | undefined {
    return 'changed' in this.#follower ? this.#follower.changed : undefined
  }

  /** Only a commit moves SQLite's log into the file, so this is decided before each. */
  #keepFileIfCopied(): void {
    const isKept = this.#follower.name === 'copying' || (this.#isBackedUp?.() === true && this.#isLogShort())
    if (isKept === this.#isFileKept) return
    this.#isFileKept = isKept
    this.#db.exec(`PRAGMA wal_autocheckpoint = ${isKept ? 0 : this.#checkpointPages}`)
  }
  #isLogShort(): boolean {
    const { size = 0 } = statSync(join(this.#directory, `${STATE_FILE}-wal`), { throwIfNoEntry: false }) ?? {}
    return size < MOST_LOG_BYTES
  }

  /**
   * What was committed and not handed out yet, also after `close`. It does not wait for a running call: what that has written comes
   * when it has ended.
   */
  changes(): StateChanges {
    const changed = this.#changed
    if (changed === undefined) throw new Error('no changes are listed')
    // It may have been rolled back.
    if (!this.#db.isTransaction) changed.settle()
    const entries: StateChanges['entries'] = []
    let bytes = 0
    for (const [space, key] of changed.take()) {
      const { value } = (this.#get.get(space, key) as Row | undefined) ?? { value: null }
      entries.push([space, key, value])
      bytes += value?.length ?? 0
      if (entries.length >= CHANGES_AT_ONCE || bytes >= CHANGED_BYTES_AT_ONCE) break
    }
    return { entries, left: changed.size }
  }

  /** Applies changes of the store that this is a copy of. */
  follow(entries: StateChanges['entries']): void {
    for (const [space, key, value] of entries) {
      if (value === null) this.#write(this.#delete, space, key)
      else this.#write(this.#put, space, key, value)
      this.#wrote()
    }
  }

  begin(): void {
    this.#db.exec('BEGIN IMMEDIATE')
  }
  savepoint(): void {
    this.#checkOpen()
    this.#savepoint(this.#depth).open.run()
    this.#depth += 1
  }
  release(): void {
    this.#depth -= 1
    this.#savepoint(this.#depth).release.run()
  }
  rollback(): void {
    this.#depth -= 1
    // SQLite has rolled back the transaction already.
    if (!this.#db.isTransaction) return
    const { rollback, release } = this.#savepoint(this.#depth)
    rollback.run()
    release.run()
  }
  commit(): void {
    this.#checkOpen()
    this.#keepFileIfCopied()
    try {
      this.#db.exec('COMMIT')
    } catch (error) {
      throw this.#refused(error)
    }
    this.#changed?.settle()
    for (const run of this.#afterCommit.splice(0)) run()
  }

  /** Makes what was written with `bulk` so far part of the file. */
  settle(): void {
    this.commit()
    this.#db.exec('PRAGMA wal_checkpoint(TRUNCATE)')
    this.begin()
  }

  /**
   * Moves SQLite's log into the main file, so that one file is the complete store, and closes it. A store that a copy follows stays
   * open until its process is killed: all commits are on the disk, its last changes are still to be read, and the copy takes its place.
   */
  close(): void {
    if (!this.#db.isOpen) return
    if (this.#changed !== undefined) {
      // Of a chain that has failed. The last changes must include earlier ones of the same entries.
      if (this.#db.isTransaction) this.#db.exec('ROLLBACK')
      return
    }
    if (this.#bulk) this.commit()
    this.#db.exec('PRAGMA wal_checkpoint(TRUNCATE)')
    this.#db.close()
  }

  /** Closes the store as a crash would: uncommitted writes are lost. */
  drop(): void {
    if (this.#db.isOpen) this.#db.close()
  }

  /** A `using` declaration drops the store, so writes are kept only if `close` was called before. */
  [Symbol.dispose](): void {
    this.drop()
  }

  /**
   * After some failures, such as a full disk, SQLite rolls back the whole transaction by itself. A later write would be committed at
   * once, as part of an operation that has failed.
   */
  #checkOpen(): void {
    if (!this.#db.isTransaction) throw this.#failure ?? new Error('nothing is written outside of a transaction')
  }

  #write(statement: StatementSync, ...values: (string | Uint8Array)[]): void {
    if (this.watch !== undefined && this.watch.space === values[0]) {
      this.watch.onWrite()
      this.watch = undefined
    }
    try {
      statement.run(...values)
    } catch (error) {
      throw this.#refused(error)
    }
  }

  #refused(cause: unknown): Error {
    const hasRoom = !foundNoRoom(cause, this.#directory)
    const why = hasRoom ? (cause as Error).message : 'it is full, or a quota is used up'
    const fix = hasRoom ? "see the system's log for its fault" : 'free some space'
    const text = `the disk refused a write (${why}); ${fix}`
    this.#failure = hasRoom ? new Error(text, { cause }) : noSpace(text, this.#bulk, cause)
    return this.#failure
  }

  *#entries(space: string, options: { prefix?: string; after?: string; limit?: number }): Iterable<[string, Value]> {
    let left = options.limit ?? Number.POSITIVE_INFINITY
    for (const { key, value } of this.#rows(space, options.prefix ?? '', startOfListing(options.after))) {
      if (left <= 0) return
      left -= 1
      yield [key, decodeStored(value)]
    }
  }

  /** Reads page by page, so that the caller may write during the iteration. */
  *#rows(space: string, prefix: string, after: string): Iterable<Row> {
    // A prefix may end between the halves of a surrogate pair.
    const first = isIllFormed(prefix) ? `${prefix}\udc00` : prefix
    if (isIllFormed(first)) return
    const includesFirst = compareKeys(after, String(first)) < 0
    // The empty key is refused by `put`, so that every key comes after the empty string.
    const row = includesFirst ? (this.#get.get(space, first) as Row | undefined) : undefined
    if (row !== undefined) yield { key: first, value: row.value }
    let last = includesFirst ? first : after
    const most = this.#bulk ? BULK_PAGE_ROWS : PAGE_ROWS
    for (;;) {
      const rows = this.#page.all(space, last, most) as PageRow[]
      for (const { key: cut, value, whole } of rows) {
        const key = whole === null ? cut : Buffer.from(whole).toString()
        if (!key.startsWith(prefix)) return
        yield { key, value }
        last = key
      }
      if (rows.length < most) return
    }
  }

  #wrote(): void {
    if (!this.#bulk || ++this.#writes % BULK_WRITES !== 0) return
    this.commit()
    this.begin()
  }

  #savepoint(depth: number) {
    this.#savepoints[depth] ??= {
      open: this.#db.prepare(`SAVEPOINT s${depth}`),
      release: this.#db.prepare(`RELEASE s${depth}`),
      rollback: this.#db.prepare(`ROLLBACK TO s${depth}`)
    }
    return this.#savepoints[depth]
  }
}

function open(file: string, bulk: boolean): DatabaseSync {
  let db: DatabaseSync | undefined
  try {
    db = openDatabase(file)
    db.exec(`PRAGMA busy_timeout = ${BUSY_TIMEOUT_MS}`)
    db.exec('PRAGMA locking_mode = EXCLUSIVE')
    const { application_id: id } = db.prepare('PRAGMA application_id').get() as { application_id: number }
    const { tables } = db.prepare('SELECT count(*) AS tables FROM sqlite_schema').get() as { tables: number }
    if (id !== APPLICATION_ID && (id !== 0 || tables !== 0)) {
      throw new Refusal('DamagedStore', `${file} is the database of another program`, { fix: 'move it away' })
    }
    // First, since changing the journal mode of a new file writes to it.
    db.exec(`PRAGMA synchronous = ${bulk ? 'OFF' : 'FULL'}`)
    // A file that exists keeps its page size.
    if (id === 0) db.exec(`PRAGMA page_size = ${PAGE_BYTES}`)
    db.exec('PRAGMA journal_mode = WAL')
    if (id === 0) create(db)
    const { user_version: format } = db.prepare('PRAGMA user_version').get() as { user_version: number }
    if (format !== FORMAT) {
      throw new Refusal('DamagedStore', `${file} has format ${format}, this release knows ${FORMAT}`, {
        fix: 'install the release that wrote it'
      })
    }
    return db
  } catch (cause) {
    db?.close()
    if (cause instanceof Refusal) throw cause
    const { errcode, message } = cause as Error & { errcode?: number }
    if (errcode === SQLITE_BUSY) throw new Refusal('Locked', `${file} is open in another process`, { cause })
    if (foundNoRoom(cause, dirname(file)))
      throw noSpace(`${file} cannot be opened, since the disk is full or a quota used up; free some space`, bulk, cause)
    throw new Refusal('DamagedStore', `${file} cannot be opened (${message})`, {
      fix: 'restore it from a backup',
      cause
    })
  }
}

/** One transaction, so that a crash leaves either no table or all of them. */
function create(db: DatabaseSync): void {
  db.exec(`BEGIN;
    CREATE TABLE entry (space TEXT NOT NULL, key TEXT NOT NULL, value BLOB NOT NULL, PRIMARY KEY (space, key)) STRICT, WITHOUT ROWID;
    PRAGMA application_id = ${APPLICATION_ID};
    PRAGMA user_version = ${FORMAT};
    COMMIT;`)
}

/**
 * A transform that fills the disk has failed, while an object whose disk is full is retried later. So is a conversion beside an object:
 * the code of the error lets `lacksSpace` recognize it.
 */
const noSpace = (text: string, bulk: boolean, cause: unknown): Error =>
  bulk ? Object.assign(new Error(text, { cause }), { code: 'NoSpace' }) : new Refusal('NoSpace', text, { cause })

function checkedValue(key: string, value: Value): Uint8Array {
  // SQLite copies the bytes before the next value is encoded.
  const bytes = encodeStored(key, value)
  if (bytes.length <= MAX_VALUE_BYTES) return bytes
  throw new CallError(
    'PayloadTooLarge',
    `the value of ${key} has ${bytes.length} bytes; at most ${MAX_VALUE_BYTES} are kept under one key`
  )
}

/**
 * A backup tells the processes of objects that it copies their state by a file of this name in the working directory of each (SPEC
 * D34). That only shortens its pause: a backup is whole also where the notice is not seen, as by earlier releases.
 */
export const BACKUP_NOTICE = 'backup'
/** A backup writes the file again and again. One that is older was left by a backup that was killed, ms. */
export const NOTICE_MS = 30_000
/** An object that commits thousands of times a second looks only so often, ms. */
const NOTICE_POLL_MS = 20

/** @returns a function that tells whether a backup runs */
export function watchBackups(workDirectory: string): () => boolean {
  const file = join(workDirectory, BACKUP_NOTICE)
  let [isNoticed, pollAt] = [false, 0]
  return () => {
    const now = performance.now()
    if (now < pollAt) return isNoticed
    pollAt = now + NOTICE_POLL_MS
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
