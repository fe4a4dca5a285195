/**
 * The daemon's durable store: a transactional map from keys to plain values, built on node:sqlite (SPEC D1 to D7). The process
 * that has the store open owns the data directory, because it has locked both the directory and the database.
 */
import { accessSync, constants, statSync } from 'node:fs'
import type { DatabaseSync, StatementSync } from 'node:sqlite'
import { crc32 } from 'node:zlib'
import { Refusal } from '../../../src/errors.ts'
import type { Persist } from '../../../src/overlay/protocol/events.ts'
import { decode, encode } from '../../base/encoding/cbor.ts'
import { tryLockDirectory } from '../../base/files/directory-lock.ts'
import { lacksSpace, obstacle } from '../../base/os/system-errors.ts'
import {
  isCausedByFullDisk,
  isOutcomeUnknown,
  openDatabase,
  readPragma,
  SQLITE_BUSY,
  SQLITE_INPUT_OUTPUT,
  sqliteCodeOf
} from '../../base/sqlite/sqlite.ts'
import {
  createDatabase,
  FORMAT,
  ownDirectory,
  ownerOf,
  recordOwner,
  restoreOrReplace,
  STORE_APPLICATION,
  storeFile
} from './data-directory.ts'
import { DiskReserve } from './disk-reserve.ts'

export interface Store {
  /** The keys of damaged values that can be fetched again from other peers. `read` omits them until a commit rewrites them. */
  readonly damaged: ReadonlySet<string>
  /** Returns the committed values whose keys start with the prefix, in a new map. By default it returns all of them. */
  read(prefix?: string): Map<string, unknown>
  /**
   * Atomically applies the deletions and then the puts. The change is durable on return. A commit that throws `NoSpace` or
   * `Malformed` has changed nothing and may be retried. After any other failure the state on disk is unknown, so the store
   * rejects further commits until it is reopened.
   */
  commit(change: Persist): void
  /** Closes the store and releases the directory. It is safe to call this more than once. */
  close(): void
}

/** Keys are printable, so that errors and other tools can show them. */
const KEY = /^[\x21-\x7e]{1,256}$/

const READ_ONLY = 8
/** Matches the part of the `quick_check` result that reports an unreadable page. */
const UNREAD = /error code=(\d+)/
/** The SQLite result codes for a corrupt file (11), a file that is not a database (26) and an unexpected schema (1 and 24). */
const DAMAGE = new Set([1, 11, 24, 26])

/**
 * Opens the store of a data directory, and creates both if they are missing.
 * @param isReplaceable returns whether damage to a key's value is tolerable because other peers can supply it again
 * @throws Refusal `Locked` if another process owns the store, `Usage` if the path is not a private directory, `DamagedStore`,
 * `DiskFailure` or `NewerFormat`
 */
export function openStore(directory: string, isReplaceable: (key: string) => boolean = () => false): Store {
  ownDirectory(directory)
  using locked = new DisposableStack()
  if (locked.use(tryLockDirectory(directory, 'exclusive')) === undefined) throw inUse(directory)
  const reserve = new DiskReserve(directory)
  const open = () => {
    try {
      createDatabase(directory)
      return new SqliteStore(directory, reserve, isReplaceable)
    } catch (error) {
      if (error instanceof Refusal || !isCausedByFullDisk(error, directory)) throw error
      throw noSpace(storeFile(directory), error)
    }
  }
  const store = withReserve(reserve, open)
  reserve.restore()
  store.closedLast.use(locked.move())
  return store
}

/**
 * Reads all values from a copy of a store. The peer may have been writing during the copy, so the checksums are used to verify
 * that the copy matches a single commit. Afterwards the main file is complete without its journal.
 * @throws Refusal `DamagedStore`
 */
export function readCopy(directory: string): Map<string, unknown> {
  const store = new SqliteStore(directory, new DiskReserve(directory), () => false)
  try {
    return store.read()
  } finally {
    store.close()
  }
}

/** Commits a change to a copy of a store. */
export function changeCopy(directory: string, change: Persist): void {
  const store = new SqliteStore(directory, new DiskReserve(directory), () => false)
  try {
    store.commit(change)
  } finally {
    store.close()
  }
}

/** Runs an action. If the disk is full, releases the reserve and retries once. */
function withReserve<T>(reserve: DiskReserve, action: () => T): T {
  try {
    return action()
  } catch (error) {
    if (lacksSpace(error) && reserve.release()) return action()
    throw error
  }
}

interface Row {
  key: string
  value: Uint8Array
  sum: number
}

/**
 * The SQLite implementation of `Store`. Every value has a checksum, and every commit also updates a checksum over the whole
 * store. Both are verified on opening. The exclusive lock is held from opening until `close`.
 */
class SqliteStore implements Store {
  readonly damaged = new Set<string>()
  /** What `close` releases after the database. */
  readonly closedLast = new DisposableStack()
  readonly #directory: string
  readonly #file: string
  readonly #reserve: DiskReserve
  readonly #database: DatabaseSync
  readonly #put: StatementSync
  readonly #delete: StatementSync
  readonly #seal: StatementSync
  /** The checksum of each value. Every commit combines them into the checksum of the whole store. */
  #sums = new Map<string, number>()
  #failure: unknown

  constructor(directory: string, reserve: DiskReserve, isReplaceable: (key: string) => boolean) {
    this.#directory = directory
    this.#reserve = reserve
    this.#file = storeFile(directory)
    // SQLite would treat an empty file as a new database and write to it.
    if (statSync(this.#file).size === 0) throw this.#damaged('is empty')
    this.#database = this.#guard(() => openDatabase(this.#file, { timeout: 0 }))
    try {
      this.#guard(() => this.#lock())
      recordOwner(directory)
      this.#guard(() => this.#verify(isReplaceable))
      this.#put = this.#database.prepare('INSERT OR REPLACE INTO entry (key, value, sum) VALUES (?, ?, ?)')
      this.#delete = this.#database.prepare('DELETE FROM entry WHERE key = ?')
      this.#seal = this.#database.prepare('UPDATE whole SET sum = ?, count = ?')
    } catch (error) {
      this.#database.close()
      throw error
    }
  }

  read(prefix = ''): Map<string, unknown> {
    return this.#guard(() => {
      const sound = this.#rows(prefix).filter(({ key }) => !this.damaged.has(key))
      return new Map(sound.map(({ key, value }) => [key, this.#decode(key, value)]))
    })
  }

  commit(change: Persist): void {
    if (this.#failure !== undefined) {
      const text = `${this.#file} cannot be changed, because an earlier write failed`
      throw new Refusal('DamagedStore', text, { fix: 'restart the peer', cause: this.#failure })
    }
    const encoded = change.put.map(([key, value]): Row => {
      if (!KEY.test(key)) throw new TypeError(`invalid store key: ${JSON.stringify(key)}`)
      const bytes = encode(value)
      return { key, value: bytes, sum: checksum(key, bytes) }
    })
    const sums = new Map(this.#sums)
    for (const key of change.delete) sums.delete(key)
    for (const { key, sum } of encoded) sums.set(key, sum)
    withReserve(this.#reserve, () => this.#guard(() => this.#write(change.delete, encoded, sums)))
    this.#sums = sums
    for (const key of [...change.delete, ...encoded.map((row) => row.key)]) this.damaged.delete(key)
    this.#reserve.restore()
  }

  close(): void {
    if (this.#database.isOpen) this.#database.close()
    this.closedLast.dispose()
  }

  #write(keys: string[], rows: Row[], sums: Map<string, number>): void {
    // Do not let `withReserve` retry a commit whose outcome is unknown.
    if (this.#failure !== undefined) throw this.#failure
    try {
      this.#database.exec('BEGIN')
      for (const key of keys) this.#delete.run(key)
      for (const { key, value, sum } of rows) this.#put.run(key, value, sum)
      this.#seal.run(combineChecksums(sums), sums.size)
      this.#database.exec('COMMIT')
    } catch (error) {
      // SQLite detects a full disk before the commit takes effect, and rolls back. After any other failure the outcome is
      // unknown.
      const hasRoom = !isCausedByFullDisk(error, this.#directory)
      const failure = hasRoom ? error : noSpace(this.#file, error)
      if (hasRoom || isOutcomeUnknown(error)) this.#failure = failure
      if (this.#database.isTransaction) this.#database.exec('ROLLBACK')
      throw failure
    }
  }

  /** In exclusive mode the lock that this transaction takes is held until the database is closed. */
  #lock(): void {
    this.#database.exec('PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE; COMMIT')
  }

  #verify(isReplaceable: (key: string) => boolean): void {
    const application = readPragma(this.#database, 'application_id')
    if (application !== STORE_APPLICATION) throw this.#damaged('was written by another program')
    const format = readPragma(this.#database, 'user_version')
    if (format > FORMAT) {
      const text = `${this.#file} has format ${format}, but this release supports only formats up to ${FORMAT}`
      throw new Refusal('NewerFormat', text, { fix: 'use the release that wrote the file, or a newer release' })
    }
    // With these settings, the main file holds all data between commits, and each commit is synced before it returns.
    this.#database.exec('PRAGMA journal_mode = TRUNCATE; PRAGMA synchronous = FULL; PRAGMA cell_size_check = ON')
    const found = this.#database.prepare('PRAGMA quick_check(1)').get()?.quick_check
    const unread = Number(UNREAD.exec(String(found))?.[1] ?? 0)
    if ((unread & 0xff) === SQLITE_INPUT_OUTPUT) throw this.#diskFailure(String(found))
    if (found !== 'ok') throw this.#damaged(`is damaged (${String(found)})`)
    for (const { key, value, sum } of this.#rows()) {
      if (checksum(key, value) !== sum) {
        if (!isReplaceable(key)) throw this.#damaged(`is damaged (the value of ${key} does not match its checksum)`)
        this.damaged.add(key)
      }
      // Include the stored checksums of damaged values, so that the overall checksum can still prove that nothing else is
      // missing.
      this.#sums.set(key, sum)
    }
    const whole = this.#database.prepare('SELECT sum, count FROM whole').get()
    if (whole?.sum !== combineChecksums(this.#sums) || whole.count !== this.#sums.size) {
      throw this.#damaged('is damaged (values are missing, or are older than the last commit)')
    }
  }

  /** The filter scans the rows that `#verify` has checked, and does not rely on the order of an index, which may be damaged. */
  #rows(prefix = ''): Row[] {
    const select = this.#database.prepare(
      'SELECT key, value, sum FROM entry WHERE :length = 0 OR substr(key, 1, :length) = :prefix'
    )
    return select.all({ length: prefix.length, prefix }) as unknown as Row[]
  }

  #decode(key: string, value: Uint8Array): unknown {
    try {
      return decode(value)
    } catch (cause) {
      throw this.#damaged(`is damaged (the value of ${key} cannot be read)`, cause)
    }
  }

  /** Creates the error for an I/O failure. Unlike `#damaged`, it does not suggest replacing the file, which may be intact. */
  #diskFailure(what: string, cause?: unknown): Refusal {
    const fix = 'check the system log for disk errors, repair the disk, and start the peer again'
    return new Refusal('DiskFailure', `${this.#file}: the disk failed to read or write (${what})`, { fix, cause })
  }

  /** Explains why SQLite considers the file read-only: either the file was restored by another user, or its header is corrupt. */
  #readOnly(cause: Error): Refusal {
    try {
      accessSync(this.#file, constants.W_OK)
    } catch (denied) {
      const fix = `use "chown -R" to change the owner of ${this.#directory} to the account that the peer runs as`
      return new Refusal('Usage', `${this.#file} cannot be written: ${obstacle(denied)}`, { fix, cause: denied })
    }
    return this.#damaged(`is damaged (${cause.message})`, cause)
  }

  #damaged(what: string, cause?: unknown): Refusal {
    return new Refusal('DamagedStore', `${this.#file} ${what}`, { fix: restoreOrReplace(this.#directory), cause })
  }

  /** Runs an action and converts SQLite errors into refusals that name the file, the cause and the fix. */
  #guard<T>(action: () => T): T {
    try {
      return action()
    } catch (error) {
      const code = sqliteCodeOf(error)
      if (code === undefined) throw error
      if (code === SQLITE_BUSY) throw inUse(this.#directory, error)
      if (isCausedByFullDisk(error, this.#directory)) throw noSpace(this.#file, error)
      if (code === READ_ONLY) throw this.#readOnly(error as Error)
      if (code === SQLITE_INPUT_OUTPUT) throw this.#diskFailure((error as Error).message, error)
      if (DAMAGE.has(code)) throw this.#damaged(`is damaged (${(error as Error).message})`, error)
      throw error
    }
  }
}

const inUse = (directory: string, cause?: unknown): Refusal =>
  new Refusal('Locked', `${directory} is in use by ${ownerOf(directory)}`, {
    fix: 'stop that process, or use another data directory for this peer',
    cause
  })

const noSpace = (file: string, cause: unknown): Refusal =>
  new Refusal('NoSpace', `no space left for ${file}`, { fix: 'free up some space and try again', cause })

const checksum = (key: string, value: Uint8Array): number => crc32(value, crc32(key))

/** Combines the checksums of all values, independently of their order. This detects a lost page even if all remaining pages are intact. */
const combineChecksums = (sums: Map<string, number>): number => {
  let whole = 0
  for (const sum of sums.values()) whole ^= sum
  return whole >>> 0
}
