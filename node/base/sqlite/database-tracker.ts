/** Tells the file copier which pages of large SQLite databases have changed. */
import { once } from 'node:events'
import { type Stats, statfsSync } from 'node:fs'
import { extname } from 'node:path'
import { Worker } from 'node:worker_threads'
import { errorMessage } from '../../../src/error-codes.ts'
import { formatStamp, stampOfCopy } from '../files/copied-files.ts'
import type { ChangeTracker, TrackedFile } from '../files/copy-pass.ts'
import { fileCalls, MISSING_LIBRARY } from '../files/file-calls.ts'
import type { Changes } from '../files/file-contents.ts'
import { LOCAL_SYSTEMS } from '../files/file-sync.ts'
import { LARGE_DATABASE_BYTES, readJournalMode } from './file-format.ts'
import { ENABLE_WAL } from './large-databases.ts'
import { MAX_WAL_BYTES } from './sqlite.ts'
import type { TrackerRequest } from './tracker-thread.ts'
import { NOT_TRACKED_YET } from './watched-database.ts'

const THREAD = new URL(`./tracker-thread${extname(import.meta.filename)}`, import.meta.url)
/** The `statfs` type of tmpfs. */
const IN_MEMORY = 0x01021994

export interface DatabaseTrackerInit {
  /** Smaller databases are compared in full. @default 32 MiB */
  leastBytes?: number
  /** @default 128 MiB */
  maxWalBytes?: number
}

/**
 * Tracks the databases of one copy across its passes. A pass then compares only the pages that were in the WAL, and produces the
 * same bytes as a full comparison. Databases are recognized by their header when the copier first reads them.
 *
 * Changes are reported only for a copy that an earlier pass completed and that nobody has touched since. Passes must not overlap.
 * The tracker holds read locks until it is closed or its process exits.
 */
export class DatabaseTracker implements ChangeTracker, AsyncDisposable {
  readonly #leastBytes: number
  readonly #maxWalBytes: number
  /** The stamp of each tracked database's copy, by the path of the source. It is undefined while the copy is incomplete. */
  readonly #copies = new Map<string, string | undefined>()
  /** `ended` resolves with the reason why nothing is tracked any longer. */
  #thread: { worker: Worker; ended: Promise<string> } | undefined

  constructor({ leastBytes = LARGE_DATABASE_BYTES, maxWalBytes = MAX_WAL_BYTES }: DatabaseTrackerInit = {}) {
    this.#leastBytes = leastBytes
    this.#maxWalBytes = maxWalBytes
  }

  takeChanges(file: TrackedFile): Promise<Changes | string> | undefined {
    const { place, descriptor, source, copy, isLast } = file
    const mode = source.size < this.#leastBytes ? undefined : readJournalMode(descriptor)
    if (mode === undefined) return undefined
    const path = place.directory.pathOf(place.name)
    const reason = mode === 'rollback' ? `it uses a rollback journal. To avoid this, ${ENABLE_WAL}` : findObstacle(file)
    if (reason !== undefined) return Promise.resolve(reason)
    if (isLast && !this.#copies.has(path)) return Promise.resolve(NOT_TRACKED_YET)
    const isIntact = copy?.nlink === 1 && this.#copies.get(path) === formatStamp(copy)
    this.#copies.set(path, undefined)
    // The thread shares this process's descriptors, so it reaches the same directory as the copier, whatever happens to its path.
    const directory = Buffer.from(place.directory.at('.')).toString('latin1')
    return this.#ask({ path, directory, name: place.name, inode: source.ino, maxWalBytes: this.#maxWalBytes }).then(
      (taken) => (isIntact || typeof taken === 'string' ? taken : 'its copy was modified')
    )
  }

  noteCopy(path: string, copy: Stats): void {
    if (this.#copies.has(path)) this.#copies.set(path, stampOfCopy(copy))
  }

  /** Releases all locks. A later pass starts tracking again, and first compares each database in full. Never rejects. */
  async close(): Promise<void> {
    const thread = this.#thread
    this.#thread = undefined
    this.#copies.clear()
    thread?.worker.ref()
    thread?.worker.postMessage('close' satisfies TrackerRequest)
    await thread?.ended
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #ask(request: TrackerRequest): Promise<Changes | string> {
    const failed = (error: unknown): string => `the thread that tracks its changes failed (${errorMessage(error)})`
    try {
      if (this.#thread === undefined) {
        const worker = new Worker(THREAD, { execArgv: [] })
        this.#thread = { worker, ended: once(worker, 'exit').then(() => NOT_TRACKED_YET, failed) }
      }
    } catch (error) {
      return failed(error)
    }
    const { worker, ended } = this.#thread
    const response = Promise.withResolvers<Changes | string>()
    worker.once('message', response.resolve).ref()
    worker.postMessage(request)
    const taken = await Promise.race([ended, response.promise])
    worker.off('message', response.resolve)
    if (this.#thread?.worker === worker) worker.unref()
    return taken
  }
}

function findObstacle({ place, source }: TrackedFile): string | undefined {
  if (fileCalls() === undefined)
    return `its WAL cannot be locked: ${process.platform === 'linux' ? MISSING_LIBRARY : 'this requires Linux'}`
  // SQLite names the WAL after the path that a connection has opened.
  if (source.nlink > 1) return 'it has several hard links, and each of them may have a WAL of its own'
  const { type } = statfsSync(place.directory.at('.'))
  if (LOCAL_SYSTEMS.has(type) || type === IN_MEMORY) return undefined
  return 'its file system is not ext4, XFS or btrfs, so its locks and timestamps may be unreliable'
}
