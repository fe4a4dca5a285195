/** Finds out which pages of a database other processes write, so that nobody has to read the whole file for that (SPEC L55). */
import { closeSync, constants, fstatSync, lstatSync, openSync, type Stats, watch } from 'node:fs'
import { basename, dirname } from 'node:path'
import { isSystemError, unlessMissing } from '../../../src/error-codes.ts'
import { bytePath } from '../files/byte-paths.ts'
import { hasWholeSeconds } from '../files/copied-files.ts'
import type { FileCalls, FileEvent, FileEvents } from '../files/file-calls.ts'
import { ITSELF } from '../files/held-directory.ts'
import { readCommittedPages } from './database-pages.ts'
import { MAX_WAL_BYTES } from './sqlite.ts'

/** How soon another directory at the same path is noticed. A migration needs longer than this to start. */
const POLL_MS = 5

/** A WAL, from its creation until the last connection deletes it. */
interface Session {
  /** It is missing if the WAL was deleted before it could be opened. */
  wal?: number | undefined
  /** Whether a checkpoint has written to the main file since the last write to the WAL. */
  isCheckpointed: boolean
}

/**
 * In WAL mode, only checkpoints write to the main file, and they write only pages that are in the WAL. This class opens each WAL as
 * soon as it appears, and reads it once it has been deleted. Unlike `WatchedDatabase` it takes no lock, because a migration may
 * change the journal mode or replace the file, and must not notice that it is watched.
 *
 * The kernel reports the events of a directory in their order. A write to the main file is *unexplained* if its WAL was missed or
 * overwritten, or if the file was opened after the last write to the WAL, as `cp` does. The class remembers the time of the last such
 * write. Being late therefore makes it report that it does not know, and never makes it miss a page.
 */
export class WrittenPages implements Disposable {
  readonly #calls: FileCalls
  readonly #path: string
  readonly #timer = setInterval(() => this.#poll(), POLL_MS).unref()
  readonly #pages = new Set<number>()
  #watched: { inode: number; events: FileEvents; opened: DisposableStack } | undefined
  #session: Session | undefined
  #mayCheckpoint = false
  /** No unexplained write has a later ctime. */
  #unexplainedAt = Number.POSITIVE_INFINITY
  /** The modification time after the last reported write. The kernel does not report writes through a mapping or another link. */
  #modifiedAt: number | undefined

  /** @param path its directory need not exist yet, and may be replaced */
  constructor(calls: FileCalls, path: string) {
    this.#calls = calls
    this.#path = path
    this.#poll()
  }

  /**
   * Returns the pages of the main file that were written after a time, apart from those in its present WAL, or undefined if they are
   * not known. No process may be writing.
   */
  since(timeMs: number): ReadonlySet<number> | undefined {
    this.#poll()
    const latestMs = this.#unexplainedAt + (hasWholeSeconds(this.#unexplainedAt) ? 1000 : 0)
    const isKnown = latestMs <= timeMs && this.#modifiedAt === this.#status()?.mtimeMs
    return isKnown ? this.#pages : undefined
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer)
    this.#stopWatching()
  }

  #status(): Stats | undefined {
    return lstatSync(this.#path, { throwIfNoEntry: false })
  }

  #poll(): void {
    try {
      const inode = lstatSync(dirname(this.#path)).ino
      if (inode !== this.#watched?.inode) this.#watch(inode)
      while (this.#takeEvents());
    } catch (error) {
      if (!isSystemError(error)) throw error
      // The directory may be on its way to another place. The next poll starts again.
      this.#stopWatching()
    }
  }

  #watch(inode: number): void {
    this.#stopWatching()
    const directory = dirname(this.#path)
    using opened = new DisposableStack()
    const events = opened.use(this.#calls.watchFiles(Buffer.from(directory)))
    // This only wakes the process. It does not say what has happened, or whether events were dropped.
    const waker = watch(directory, { persistent: false }, () => this.#poll()).on('error', () => this.#stopWatching())
    opened.defer(() => waker.close())
    this.#watched = { inode, events, opened: opened.move() }
    this.#session = { isCheckpointed: false }
    this.#mayCheckpoint = false
    this.#noteWrite(false)
  }

  #stopWatching(): void {
    this.#watched?.opened.dispose()
    this.#watched = undefined
    this.#unexplainedAt = Number.POSITIVE_INFINITY
    this.#endSession()
  }

  /** Returns whether there were any events. */
  #takeEvents(): boolean {
    const main = bytePath(basename(this.#path))
    const session = this.#session
    const isNew = session !== undefined && session.wal === undefined
    if (isNew) session.wal = unlessMissing(() => openSync(`${this.#path}-wal`, constants.O_RDONLY | ITSELF), undefined)
    const events = this.#watched!.events.take()
    if (events === undefined) {
      this.#watch(this.#watched!.inode)
      return true
    }
    const own = events.filter(({ name }) => name === main || name === `${main}-wal`)
    // The file that was just opened may already be a later WAL.
    if (isNew && own.some(({ name, kind }) => name !== main && kind === 'created')) this.#closeWal()
    for (const { name, kind } of own) name === main ? this.#onMain(kind) : this.#onWal(kind)
    return own.length > 0
  }

  #onMain(kind: FileEvent['kind']): void {
    if (kind === 'opened') this.#mayCheckpoint = false
    else if (kind === 'written' && this.#mayCheckpoint && this.#session !== undefined) {
      this.#session.isCheckpointed = true
      this.#noteWrite(true)
    } else this.#noteWrite(false)
  }

  #onWal(kind: FileEvent['kind']): void {
    if (kind === 'opened') return
    const { wal, isCheckpointed = false } = this.#session ?? {}
    if (isCheckpointed) {
      // After a checkpoint, SQLite writes the WAL from its start again.
      const isWhole = kind === 'deleted' && wal !== undefined && fstatSync(wal).size <= MAX_WAL_BYTES
      if (isWhole) for (const page of readCommittedPages(wal).keys()) this.#pages.add(page)
      else this.#noteWrite(false)
    }
    this.#mayCheckpoint = kind === 'written'
    if (kind !== 'written') this.#endSession()
    if (kind !== 'deleted') this.#session = { wal: this.#session?.wal, isCheckpointed: false }
  }

  #noteWrite(isExplained: boolean): void {
    const status = this.#status()
    this.#modifiedAt = status?.mtimeMs
    if (!isExplained) this.#unexplainedAt = status?.ctimeMs ?? Number.POSITIVE_INFINITY
  }

  #closeWal(): void {
    if (this.#session?.wal === undefined) return
    closeSync(this.#session.wal)
    this.#session.wal = undefined
  }

  #endSession(): void {
    this.#closeWal()
    this.#session = undefined
  }
}
