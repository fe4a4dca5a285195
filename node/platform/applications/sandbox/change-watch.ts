/**
 * Finds out whether a command or a start changes an application's data (SPEC Y31). This happens during the downtime, so the cost must not
 * depend on the size of a file. A file counts as unchanged if its status proves that nobody has written to it. A few small files
 * are hashed instead, because some tools rewrite a file, or take a lock in a database, even if they have nothing to do.
 */
import { createHash } from 'node:crypto'
import { readFileSync, readlinkSync, type Stats } from 'node:fs'
import { resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../../../../src/error-codes.ts'
import {
  ApplicationPaths,
  type PathLists,
  withoutCompanionSuffix
} from '../../../../src/upgrade/application/application-paths.ts'
import { bytePath, shownPath } from '../../../base/files/byte-paths.ts'
import { formatStamp, stampOf } from '../../../base/files/copied-files.ts'
import { syncAll } from '../../../base/files/file-sync.ts'
import { openReadable, walk, withPlace } from '../../../base/files/held-directory.ts'
import { readJournalMode, withoutChangeCounters } from '../../../base/sqlite/file-format.ts'
import { checkpointDatabase } from '../../../base/sqlite/large-databases.ts'

/** The limits for hashing, which then takes a few dozen milliseconds. */
const MAX_HASHED_BYTES = 8 * 1024 * 1024
const MAX_HASHED_FILES = 64
/** How long to wait for the clock of the file system to pass the newest change. The longest tick is one second. */
const MAX_TICK_MS = 1_100

/** The status of each file and directory, by its absolute byte path. */
type Listing = Map<string, Stats>

export class ChangeWatch {
  readonly #directory: string
  readonly #paths: ApplicationPaths
  /** The data as it is on disk. */
  readonly #durable: Listing
  /** The data after the checkpoints, which is what the command starts from. */
  #before: Listing
  readonly #hashes = new Map<string, string>()
  /** The entries whose timestamps were too recent to show a further change. They are synced in any case. */
  #recent = new Set<string>()
  /** Whether every later write is certain to change the status of a file that is not hashed. */
  #hasReliableStamps = false

  /** @param directory a private copy that is already durable, and that no other process is using */
  static async begin(directory: string, application: PathLists, log: (message: string) => void): Promise<ChangeWatch> {
    const watch = new ChangeWatch(directory, application)
    watch.#checkpoint(log)
    watch.#hashSmallFiles()
    await watch.#waitForTick()
    return watch
  }

  private constructor(directory: string, application: PathLists) {
    this.#directory = resolve(directory)
    this.#paths = new ApplicationPaths(application)
    this.#durable = this.#list()
    this.#before = this.#durable
  }

  /** Syncs what has been written since `begin`, and returns whether the data is different now. */
  async end(): Promise<boolean> {
    const after = this.#list()
    const written = [...after].filter(([path, status]) => !status.isSymbolicLink() && !this.#isDurable(path, status))
    await syncAll(new Map(written.map(([path, { dev }]) => [path, dev])))
    const old = listContents(this.#before)
    const now = listContents(after)
    return old.length !== now.length || now.some(([path, status]) => !this.#isSame(path, status))
  }

  #isDurable(path: string, status: Stats): boolean {
    const isRecent = this.#recent.has(path) || !this.#hasReliableStamps
    return !isRecent && isUntouched(this.#durable.get(path), status)
  }

  #isSame(path: string, status: Stats): boolean {
    const old = this.#before.get(path)
    if (old?.mode !== status.mode || old.size !== status.size) return false
    const hash = this.#hashes.get(path)
    return hash === undefined ? this.#hasReliableStamps && isUntouched(old, status) : hash === hashOf(path, status)
  }

  #list(): Listing {
    const start = bytePath(this.#directory).length + 1
    const isSkipped = (path: string): boolean => {
      const inner = shownPath(path.slice(start))
      return !this.#paths.isData(inner) && !this.#paths.containsData(inner)
    }
    const listing: Listing = new Map()
    for (const { path, status } of walk(this.#directory, isSkipped))
      if (status.isFile() || status.isDirectory() || status.isSymbolicLink()) listing.set(path, status)
    return listing
  }

  /** Empties each WAL. Otherwise a command that only reads would move the service's last writes into the main file. */
  #checkpoint(log: (message: string) => void): void {
    const databases = [...this.#durable].filter(
      ([path, status]) => status.isFile() && (this.#durable.get(`${path}-wal`)?.size ?? 0) > 0 && isInWalMode(path)
    )
    for (const [path] of databases) {
      try {
        checkpointDatabase(path)
      } catch (error) {
        // The command may be meant to repair the database.
        log(`${shownPath(path)} could not be checkpointed: ${errorMessage(error)}`)
      }
    }
    if (databases.length > 0) this.#before = this.#list()
  }

  /** Starts at the top, because databases are rarely as deep in the tree as uploads. */
  #hashSmallFiles(): void {
    const byDepth = Map.groupBy(listContents(this.#before), ([path]) => path.split('/').length)
    let bytes = 0
    for (const [, files] of [...byDepth].sort(([a], [b]) => a - b)) {
      for (const [path, status] of files) {
        if (this.#hashes.size === MAX_HASHED_FILES) return
        if (bytes + status.size > MAX_HASHED_BYTES) continue
        bytes += status.size
        this.#hashes.set(path, hashOf(path, status))
      }
    }
  }

  async #waitForTick(): Promise<void> {
    const unhashed = listContents(this.#before).filter(([path]) => !this.#hashes.has(path))
    if (!(await waitForTick(unhashed.map(([, status]) => status)))) return
    this.#hasReliableStamps = true
    this.#recent = new Set([...this.#before].flatMap(([path, status]) => (stampOf(status) === undefined ? [path] : [])))
  }
}

/** Waits until a write can no longer get the timestamp that a file already has. Returns false if the clock was set back. */
export async function waitForTick(files: readonly Stats[]): Promise<boolean> {
  const end = performance.now() + MAX_TICK_MS
  while (files.some((status) => stampOf(status) === undefined)) {
    if (performance.now() > end) return false
    await delay(5)
  }
  return true
}

const isUntouched = (old: Stats | undefined, now: Stats): boolean =>
  old !== undefined && formatStamp(old) === formatStamp(now)

/** Returns the entries that hold data. Merely opening a database creates its shared memory, and an empty WAL or journal. */
function listContents(listing: Listing): [string, Stats][] {
  return [...listing].filter(([path, status]) => {
    const database = withoutCompanionSuffix(path)
    const isEmptyCompanion = database !== path && listing.has(database) && (status.size === 0 || path.endsWith('-shm'))
    return !status.isDirectory() && !isEmptyCompanion
  })
}

function isInWalMode(path: string): boolean {
  using file = withPlace(path, openReadable)
  return readJournalMode(file.descriptor) === 'wal'
}

function hashOf(path: string, status: Stats): string {
  if (status.isSymbolicLink()) return withPlace(path, (place) => readlinkSync(place, 'latin1'))
  using file = withPlace(path, openReadable)
  return createHash('sha256')
    .update(withoutChangeCounters(readFileSync(file.descriptor)))
    .digest('hex')
}
