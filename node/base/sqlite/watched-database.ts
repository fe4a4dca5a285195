/** Tracks the changes of one database while its service opens, closes and replaces it. */
import { constants, fstatSync } from 'node:fs'
import { unlessMissing } from '../../../src/error-codes.ts'
import { formatStamp, hasWholeSeconds, stampOf } from '../files/copied-files.ts'
import type { FileCalls, NewNames } from '../files/file-calls.ts'
import type { Changes } from '../files/file-contents.ts'
import { HeldDirectory, HeldFile, ITSELF } from '../files/held-directory.ts'
import { obstacle } from '../os/system-errors.ts'
import { INDEX_IN_USE_LOCK, readJournalMode, readWalIndex, SHARED_LOCK } from './file-format.ts'
import { LOCKED_EXCLUSIVELY, Untracked, WalReader, WRITTEN_DIRECTLY } from './wal-reader.ts'

export const REPLACED = 'it was replaced by another file'
export const NOT_TRACKED_YET = 'its changes were not tracked yet'
const NOT_OPEN = 'the service did not keep it open'
const REOPENED = 'the service closed and reopened it'
const MODE_CHANGED = 'its journal mode changed'

/** After opening the closed database this many times, the service is expected to keep doing that. */
const OPENINGS_UNTIL_KEPT_OPEN = 3

export interface WatchedDatabaseInit {
  /** The byte path of the directory, and the name of the main file in it. */
  directory: string
  name: string
  inode: number
  maxWalBytes: number
}

/** A WAL and its index, from their creation until the last connection deletes them. */
interface Session {
  wal: number
  reader: WalReader
  files: DisposableStack
}

/**
 * Reports which parts of a database's main file have changed, or why that is not known. It opens all files read-only and creates
 * none, so it cannot damage the database. `poll` must be called every few milliseconds, because a checkpoint may be waiting.
 *
 * Normally it has no lock on the main file, so the service's last connection can still checkpoint and delete the WAL, change the
 * journal mode, or replace the file. The deleted WAL remains readable through its descriptor. A service that connects for each
 * request deletes its WALs faster than they can be opened. Only for such a service, the database is kept open with the locks of
 * an idle connection.
 */
export class WatchedDatabase implements Disposable {
  readonly #calls: FileCalls
  readonly #init: WatchedDatabaseInit
  readonly #opened: DisposableStack
  readonly #directory: HeldDirectory
  readonly #main: number
  readonly #newNames: NewNames
  readonly #firstStamp: string
  #session: Session | undefined
  /** The number of times that a WAL-index was created. A connection that starts in exclusive mode creates none. */
  #openings = 0
  #isKeptOpen = false
  /** Why the changes since the last `take` are not all known. */
  #gap: string | undefined = NOT_TRACKED_YET
  /** Why nothing is being tracked at the moment. */
  #obstacle = NOT_OPEN
  /** The stamp of the main file and the obstacle at the last `take`, if nothing was being tracked at that time. */
  #untracked: { stamp: string | undefined; reason: string } | undefined

  /** @throws a system error */
  constructor(calls: FileCalls, init: WatchedDatabaseInit) {
    this.#calls = calls
    this.#init = init
    using opened = new DisposableStack()
    this.#directory = opened.use(HeldDirectory.open(init.directory))
    this.#newNames = opened.use(calls.watchNewNames(Buffer.from(this.#directory.at('.'))))
    this.#main = opened.use(this.#open('')).descriptor
    this.#firstStamp = formatStamp(fstatSync(this.#main))
    this.#opened = opened.move()
  }

  /** Whether the service is waiting for a moment at which it can reset the WAL, so that `poll` should be called more often. */
  get isResetDue(): boolean {
    return this.#session?.reader.isResetDue === true
  }

  poll(): void {
    this.#guarded(() => this.#advance())
  }

  /** Returns where the main file may have changed since the last call, or the reason why that is not known. */
  take(): Changes | string {
    this.#guarded(() => {
      while (!this.#advance());
      this.#checkClosed()
      this.#countCreations()
    })
    const reader = this.#session?.reader
    const gap = this.#gap
    const changes = reader?.isTracking === true ? reader.take() : undefined
    this.#gap = undefined
    this.#untracked = changes ? undefined : { stamp: stampOf(fstatSync(this.#main)), reason: this.#obstacle }
    return gap ?? changes ?? this.#obstacle
  }

  [Symbol.dispose](): void {
    this.#endSession()
    this.#opened.dispose()
  }

  /** Any failure releases all locks and makes the next pass compare the file, which is always correct. */
  #guarded(step: () => void): void {
    try {
      step()
    } catch (error) {
      this.#obstacle = error instanceof Untracked ? error.message : `its WAL could not be read (${obstacle(error)})`
      if (this.#session?.reader.isTracking === true) this.#gap ??= this.#obstacle
      this.#endSession()
      if (this.#isKeptOpen) this.#calls.unlock(this.#main, SHARED_LOCK)
      this.#isKeptOpen = false
    }
  }

  /** Returns false if the WAL-index was unreadable. */
  #advance(): boolean {
    if (this.#directory.statusOf(this.#init.name)?.ino !== this.#init.inode) throw new Untracked(REPLACED)
    this.#checkMode()
    this.#countCreations()
    if (this.#session === undefined) this.#beginSession()
    const reader = this.#session?.reader
    if (reader === undefined) return true
    const wasTracking = reader.isTracking
    const isRead = reader.poll()
    if (!wasTracking && reader.isTracking && this.#untracked?.stamp !== formatStamp(fstatSync(this.#main)))
      this.#gap ??= this.#untracked?.reason ?? REOPENED
    return isRead
  }

  #countCreations(): void {
    const [index, wal, journal] = ['-shm', '-wal', '-journal'].map((suffix) => this.#init.name + suffix)
    const created = this.#newNames.take()?.filter((name) => name === index || name === wal || name === journal)
    this.#openings += created?.filter((name) => name === index).length ?? 0
    if (created?.length === 0 || this.#session === undefined) return
    if (this.#session.reader.isTracking) this.#gap ??= REOPENED
    this.#endSession()
  }

  #beginSession(): void {
    this.#obstacle = NOT_OPEN
    if (
      this.#calls.isWriteLocked(this.#main, SHARED_LOCK) &&
      this.#directory.statusOf(`${this.#init.name}-shm`) === undefined
    )
      throw new Untracked(LOCKED_EXCLUSIVELY)
    this.#keepOpenIfNeeded()
    using files = new DisposableStack()
    const [wal, index] = ['-wal', '-shm'].map(
      (suffix) => files.use(unlessMissing(() => this.#open(suffix), undefined))?.descriptor
    )
    // The events for these two files are consumed here, so any later event stands for another file.
    this.#countCreations()
    if (wal === undefined || index === undefined || readWalIndex(index) === undefined) return
    if (fstatSync(wal).nlink === 0 || fstatSync(index).nlink === 0) return
    // Without this lock, each new connection would rebuild the index from the whole WAL.
    if (this.#isKeptOpen && !this.#calls.tryReadLock(index, INDEX_IN_USE_LOCK)) return
    const reader = new WalReader(this.#calls, { main: this.#main, wal, index }, this.#init.maxWalBytes)
    this.#session = { wal, reader, files: files.move() }
  }

  #keepOpenIfNeeded(): void {
    if (this.#isKeptOpen || this.#openings < OPENINGS_UNTIL_KEPT_OPEN) return
    if (formatStamp(fstatSync(this.#main)) === this.#firstStamp) return
    this.#isKeptOpen = this.#calls.tryReadLock(this.#main, SHARED_LOCK)
    // In another journal mode, this lock would block every write.
    this.#checkMode()
  }

  #checkMode(): void {
    if (readJournalMode(this.#main) !== 'wal') throw new Untracked(MODE_CHANGED)
  }

  /** Verifies that the main file was not written after the WAL was deleted. The deletion has set the WAL's ctime. */
  #checkClosed(): void {
    if (this.#session === undefined) return
    const main = fstatSync(this.#main)
    const wal = fstatSync(this.#session.wal)
    if (wal.nlink > 0) return
    if (main.ctimeMs > wal.ctimeMs || (main.ctimeMs === wal.ctimeMs && hasWholeSeconds(wal.ctimeMs)))
      throw new Untracked(WRITTEN_DIRECTLY)
  }

  #endSession(): void {
    this.#session?.files.dispose()
    this.#session = undefined
  }

  #open(suffix: string): HeldFile {
    using opened = new DisposableStack()
    const file = opened.use(new HeldFile(this.#directory.at(this.#init.name + suffix), constants.O_RDONLY | ITSELF))
    const status = fstatSync(file.descriptor)
    if (!status.isFile() || (suffix === '' && status.ino !== this.#init.inode)) throw new Untracked(REPLACED)
    opened.move()
    return file
  }
}
