/**
 * Stores the state of one object in the directory of its attempt (SPEC H3). The state consists of `state.sqlite`, which is the
 * key-value store of all links, and a `files/<link>/` directory per link.
 */

import { lstatSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { DatabaseSync, StatementSync } from 'node:sqlite'
import { CallError, Refusal } from '../../../src/errors.ts'
import type { KeyValueStore, Value } from '../../../src/versions/author-api.ts'
import { compareKeys, startOfListing } from '../../../src/versions/key-order.ts'
import { type ChainStore, checkedKey, MAX_VALUE_BYTES } from '../../../src/versions/state-store.ts'
import { decodeStored, encodeStored } from '../encoding/value-codec.ts'
import { makeDirectories } from '../files/directories.ts'
import type { ChangedKeys } from './changed-keys.ts'
import { APPLICATION_ID, isCausedByFullDisk, MAX_WAL_BYTES, openDatabase, readPragma, SQLITE_BUSY } from './sqlite.ts'

export const STATE_FILE = 'state.sqlite'
/** An empty marker file next to the store. It shows that the object wrote to the store before its upgrade was committed (SPEC L22). */
export const STORE_CHANGED = 'store-changed'
/** The version of the file format. All released formats must remain readable. */
const FORMAT = 1
/** A process that is being killed may hold the file for a moment. */
const BUSY_TIMEOUT_MS = 2000
const PAGE_ROWS = 256
/**
 * A transform reads fewer rows at a time to save memory. Rows that survive two minor garbage collections stay in memory, with
 * their values, until the next major collection.
 */
const BULK_PAGE_ROWS = 32
/**
 * A transform commits after this many writes to limit the size of the WAL. Partial commits are safe, because nobody reads the
 * output until it is complete.
 */
const BULK_WRITES = 10_000
/**
 * The page size of new files, in bytes. With SQLite's default of 4 KB, an entry of 1 KB would need an overflow page of its own,
 * because a WITHOUT ROWID table keeps at least four entries per page. Even larger pages would make small commits more
 * expensive.
 */
const PAGE_BYTES = 8192
/** The WAL is checkpointed when it reaches this size. */
const CHECKPOINT_BYTES = 4 * 1024 * 1024

/** The maximum number of changes per batch. Small batches delay calls only briefly. */
const CHANGES_AT_ONCE = 500
const CHANGED_BYTES_AT_ONCE = 512 * 1024

/** A batch of the changes made since the store was copied. */
export interface StateChanges {
  /** The changed entries. The value is null if the entry was deleted. */
  entries: [space: string, key: string, value: Uint8Array | null][]
  /** The number of changed entries that remain for later batches. */
  left: number
}

export function filesOf(directory: string, space: string): string {
  return join(directory, 'files', space)
}

/**
 * Returns whether a key contains a lone surrogate. Such a key is never stored and must not be looked up, because SQLite would
 * replace the surrogate with U+FFFD and so look up a different key.
 */
const isIllFormed = (key: string): boolean => typeof key === 'string' && !key.isWellFormed()

type Row = { key: string; value: Uint8Array }
/** `whole` holds the bytes of a key that contains NUL, because some Node releases truncate strings at that character. */
type PageRow = Row & { whole: Uint8Array | null }

const PAGE = `SELECT key, value, CASE WHEN instr(CAST(key AS BLOB), x'00') THEN CAST(key AS BLOB) END AS whole
  FROM entry WHERE space = ? AND key > ? ORDER BY key LIMIT ?`

interface ObjectStateInit {
  /**
   * Turns off syncing of individual writes. Transforms use this, because their output is synced as a whole before it is used.
   * @default false
   */
  bulk?: boolean
  /** Called before each commit. While it returns true, a backup is copying the main file, so changes stay in the WAL. */
  isBackedUp?: (() => boolean) | undefined
}

/** The state of the copy that follows this store's changes, if there is one (SPEC H15). */
type Follower =
  | { name: 'none' }
  /** The copy is waiting for the open transaction to commit. */
  | { name: 'announced' }
  /** The main file is being copied, so all changes stay in the WAL. Reads get slower as the WAL grows. */
  | { name: 'copying'; changed: ChangedKeys }
  | { name: 'following'; changed: ChangedKeys }

/**
 * An object's SQLite key-value store, with one key space per link. Only one process can have it open at a time. All writes
 * happen inside a transaction, and each commit is synced before it returns, except in `bulk` mode.
 */
export class ObjectState implements ChainStore {
  readonly #db: DatabaseSync
  readonly #get: StatementSync
  readonly #put: StatementSync
  readonly #delete: StatementSync
  readonly #page: StatementSync
  readonly #savepoints: { open: StatementSync; release: StatementSync; rollback: StatementSync }[] = []
  readonly #bulk: boolean
  readonly #directory: string
  /** The checkpoint threshold in pages. It is computed per file, because the page size depends on the release that created the file. */
  readonly #checkpointPages: number
  #depth = 0
  #follower: Follower = { name: 'none' }
  readonly #isBackedUp: (() => boolean) | undefined
  /** Whether automatic checkpoints are off, so that commits leave the main file unchanged. */
  #isFileKept = false
  /** The callbacks to run after the open transaction commits. */
  #afterCommit: (() => void)[] = []
  /** The error of the last failed write. */
  #failure: Error | undefined
  #writes = 0
  /** If set, `onWrite` is called once, before the first write to `space`. */
  watch: { space: string; onWrite(): void } | undefined

  /** Opens or creates the store. */
  constructor(directory: string, options: ObjectStateInit = {}) {
    makeDirectories(directory)
    const file = join(directory, STATE_FILE)
    this.#bulk = options.bulk ?? false
    this.#isBackedUp = options.isBackedUp
    this.#directory = directory
    this.#db = open(file, this.#bulk)
    this.#checkpointPages = Math.ceil(CHECKPOINT_BYTES / readPragma(this.#db, 'page_size'))
    // The size limit truncates a WAL that has grown large while checkpoints were off.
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

  /** Deletes all entries outside the given key spaces. */
  keepSpaces(kept: ReadonlySet<string>): void {
    const next = this.#db.prepare('SELECT space FROM entry WHERE space > ? ORDER BY space LIMIT 1')
    const remove = this.#db.prepare('DELETE FROM entry WHERE space = ?')
    for (let space = ''; ;) {
      const row = next.get(space) as { space: string } | undefined
      if (row === undefined) return
      space = row.space
      if (!kept.has(space)) this.#write(remove, space)
    }
  }

  /**
   * Checkpoints the store, freezes its main file so that it can be copied, and starts tracking changes. `releaseFile` unfreezes
   * the file.
   * @param isFollowed false to stop tracking changes
   */
  async listChanges(isFollowed: boolean): Promise<void> {
    const announced: Follower = { name: isFollowed ? 'announced' : 'none' }
    this.#follower = announced
    if (!isFollowed) return
    // This is loaded on demand, because most processes never need it.
    const { ChangedKeys } = await import('./changed-keys.ts')
    const begun = Promise.withResolvers<void>()
    const begin = (): void => {
      try {
        // The copy may have been abandoned while it waited for a long-running call to commit.
        if (this.#follower !== announced) throw new Error('the copy was abandoned before change tracking began')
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

  /**
   * Turns automatic checkpoints off while the main file is being copied. Only commits trigger checkpoints, so this runs before
   * each commit.
   */
  #keepFileIfCopied(): void {
    const isKept = this.#follower.name === 'copying' || (this.#isBackedUp?.() === true && this.#isWalShort())
    if (isKept === this.#isFileKept) return
    this.#isFileKept = isKept
    this.#db.exec(`PRAGMA wal_autocheckpoint = ${isKept ? 0 : this.#checkpointPages}`)
  }
  #isWalShort(): boolean {
    const { size = 0 } = statSync(join(this.#directory, `${STATE_FILE}-wal`), { throwIfNoEntry: false }) ?? {}
    return size < MAX_WAL_BYTES
  }

  /**
   * Returns the next batch of committed changes. This method also works after `close`. It does not wait for a running call. The
   * writes of a running call are returned in a later batch, after the call has finished.
   */
  changes(): StateChanges {
    const changed = this.#changed
    if (changed === undefined) throw new Error('changes are not being tracked')
    // The last transaction may have been rolled back, in which case `commit` has not released its keys.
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

  /** Applies changes from the original store to this copy. */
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
    // SQLite has already rolled back the transaction.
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

  /** Commits the `bulk` writes so far and checkpoints them into the main file. */
  settle(): void {
    this.commit()
    this.#db.exec('PRAGMA wal_checkpoint(TRUNCATE)')
    this.begin()
  }

  /**
   * Checkpoints the WAL, so that the main file holds the complete store, and closes the database. If a copy is following the
   * store, the database instead stays open until the process is killed. In that case the commits are already durable, the last
   * changes still have to be read, and the copy will replace this database.
   */
  close(): void {
    if (!this.#db.isOpen) return
    if (this.#changed !== undefined) {
      // A failed chain may leave a transaction open. Roll it back, so that earlier committed changes to the same entries can
      // still be read.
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
   * After some failures, such as a full disk, SQLite rolls back the whole transaction by itself. Without this check, a later
   * write by the same failed operation would be committed immediately.
   */
  #checkOpen(): void {
    if (!this.#db.isTransaction) throw this.#failure ?? new Error('the store cannot be written outside a transaction')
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
    const hasRoom = !isCausedByFullDisk(cause, this.#directory)
    const why = hasRoom ? (cause as Error).message : 'it is full, or a quota is exceeded'
    const fix = hasRoom ? 'check the system log for disk errors' : 'free up some space'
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
    // A prefix may end in the middle of a surrogate pair.
    const first = isIllFormed(prefix) ? `${prefix}\udc00` : prefix
    if (isIllFormed(first)) return
    const includesFirst = compareKeys(after, String(first)) < 0
    // `put` rejects the empty key, so every key sorts after the empty string.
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
    const id = readPragma(db, 'application_id')
    const { tables } = db.prepare('SELECT count(*) AS tables FROM sqlite_schema').get() as { tables: number }
    if (id !== APPLICATION_ID && (id !== 0 || tables !== 0)) {
      throw new Refusal('DamagedStore', `${file} is a database that belongs to another program`, {
        fix: 'move that file to another directory'
      })
    }
    // Set this first, because changing the journal mode of a new file already writes to it.
    db.exec(`PRAGMA synchronous = ${bulk ? 'OFF' : 'FULL'}`)
    // An existing file keeps its page size.
    if (id === 0) db.exec(`PRAGMA page_size = ${PAGE_BYTES}`)
    db.exec('PRAGMA journal_mode = WAL')
    if (id === 0) create(db)
    const format = readPragma(db, 'user_version')
    if (format !== FORMAT) {
      throw new Refusal(
        'DamagedStore',
        `${file} has format ${format}, but this release supports only format ${FORMAT}`,
        {
          fix: 'install the release that wrote the file'
        }
      )
    }
    return db
  } catch (cause) {
    db?.close()
    if (cause instanceof Refusal) throw cause
    const { errcode, message } = cause as Error & { errcode?: number }
    if (errcode === SQLITE_BUSY) throw new Refusal('Locked', `${file} is open in another process`, { cause })
    if (isCausedByFullDisk(cause, dirname(file)))
      throw noSpace(
        `${file} cannot be opened, because the disk is full or a quota is exceeded; free up some space`,
        bulk,
        cause
      )
    throw new Refusal('DamagedStore', `${file} cannot be opened (${message})`, {
      fix: 'restore the file from a backup',
      cause
    })
  }
}

/** Creates the schema in one transaction, so that a crash cannot leave it half created. */
function create(db: DatabaseSync): void {
  db.exec(`BEGIN;
    CREATE TABLE entry (space TEXT NOT NULL, key TEXT NOT NULL, value BLOB NOT NULL, PRIMARY KEY (space, key)) STRICT, WITHOUT ROWID;
    PRAGMA application_id = ${APPLICATION_ID};
    PRAGMA user_version = ${FORMAT};
    COMMIT;`)
}

/**
 * Creates the error for a full disk. An object gets a Refusal and is retried later. A transform gets a plain Error, because
 * filling the disk counts as a failure of the transform. The error's `code` still lets `lacksSpace` recognize the cause, so
 * that an incremental conversion can be retried.
 */
const noSpace = (text: string, bulk: boolean, cause: unknown): Error =>
  bulk ? Object.assign(new Error(text, { cause }), { code: 'NoSpace' }) : new Refusal('NoSpace', text, { cause })

function checkedValue(key: string, value: Value): Uint8Array {
  // The encoder reuses its buffer. That is safe, because SQLite copies the bytes before the next value is encoded.
  const bytes = encodeStored(key, value)
  if (bytes.length <= MAX_VALUE_BYTES) return bytes
  throw new CallError(
    'PayloadTooLarge',
    `the value of ${key} is ${bytes.length} bytes; at most ${MAX_VALUE_BYTES} can be stored under one key`
  )
}

/**
 * A backup creates a file with this name in the working directory of each object, to announce that the state is being copied
 * (SPEC D34). The notice only shortens the backup's pause. The backup is consistent even if an object ignores the notice, as
 * earlier releases do.
 */
export const BACKUP_NOTICE = 'backup'
/** A running backup keeps refreshing its notice. A notice older than this many milliseconds was left by a backup that was killed. */
export const NOTICE_MS = 30_000
/** The minimum interval between checks for the notice, in milliseconds. An object may commit thousands of times per second. */
const NOTICE_POLL_MS = 20

/** Returns a function that reports whether a backup is running. */
export function watchBackups(workDirectory: string): () => boolean {
  const file = join(workDirectory, BACKUP_NOTICE)
  let isNoticed = false
  let pollAt = 0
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
    // The object's code may have made its working directory inaccessible. That must not make the commit fail.
    return false
  }
}
