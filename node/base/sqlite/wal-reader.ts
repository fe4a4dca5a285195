/** Reads the page numbers in the WAL of a database that another process is writing to. */
import { fstatSync, type Stats } from 'node:fs'
import { formatStamp } from '../files/copied-files.ts'
import type { FileCalls } from '../files/file-calls.ts'
import type { Changes } from '../files/file-contents.ts'
import { readFrame, readLock, readWalIndex, SHARED_LOCK, type WalIndex, walBytesOf } from './file-format.ts'

/** The descriptors of a database's files, all opened read-only. */
export interface DatabaseFiles {
  main: number
  wal: number
  index: number
}

/** The changes can no longer be known. The message completes the sentence "It had to be compared in full, because …". */
export class Untracked extends Error {}

export const LOCKED_EXCLUSIVELY =
  'the service locks it exclusively. To avoid this, remove "PRAGMA locking_mode = EXCLUSIVE"'
export const WRITTEN_DIRECTLY = 'it was written without its WAL, or under an exclusive lock'

/** This bounds the memory for page numbers. With more changes, a full comparison is no slower. */
const MAX_PAGES = 500_000
/** The index is unreadable for an instant during each commit. If that lasts longer, a recovery may be waiting for our lock. */
const MAX_UNREADABLE = 10
/** After this many polls without a new frame, the service is taken to be idle. */
const MAX_IDLE_POLLS = 20
/** The slot whose read lock blocks checkpoints. The other slots block a reset. */
const FREEZING = 0

/** Page numbers, and the smallest size in pages to which the database may have been truncated. */
class Pages {
  readonly numbers = new Set<number>()
  smallestSize = Number.POSITIVE_INFINITY

  add({ numbers, smallestSize }: Pages): void {
    for (const number of numbers) this.numbers.add(number)
    this.smallestSize = Math.min(this.smallestSize, smallestSize)
  }
}

/**
 * Collects the pages that checkpoints may write to the main file. A checkpoint writes only pages that are in the WAL, so it is
 * enough to see each frame before the WAL is reset. To guarantee that, the reader always holds one of SQLite's read locks:
 *
 * - While the WAL has frames that are not checkpointed, it holds a lock that allows checkpoints and blocks a reset.
 * - Once all frames are checkpointed, it holds the lock that allows a reset and blocks checkpoints.
 *
 * It reads the new frames after taking the next lock and before releasing the previous one. A read transaction would block both
 * steps for the whole copy. Here, a service that checkpoints with RESTART or TRUNCATE waits for two calls of `poll`.
 *
 * A connection with an exclusive lock ignores read locks, so the reader also verifies that a reset happened only while it was
 * allowed, and that the main file changed only through checkpoints. After `Untracked` is thrown, the reader must be discarded.
 * Its lock is released when the index is closed.
 */
export class WalReader {
  readonly #calls: FileCalls
  readonly #files: DatabaseFiles
  readonly #maxWalBytes: number
  #slot: number | undefined
  /** The stamp of the main file when checkpoints were blocked, or undefined while they are allowed. */
  #frozen: string | undefined
  /** The index up to which frames have been read. */
  #read: WalIndex | undefined
  /** The status of the main file at the last poll, and the index just before that status was read. */
  #seen: { main: Stats; index: WalIndex } | undefined
  #pageBytes = 0
  #unreadable = 0
  #idlePolls = 0
  /** The pages in the WAL since its last reset. They are reported by every `take`, because a checkpoint may still write them. */
  #current = new Pages()
  /** The pages that were in the WAL before its last reset, and that `take` has not reported since. */
  #earlier = new Pages()

  constructor(calls: FileCalls, files: DatabaseFiles, maxWalBytes: number) {
    this.#calls = calls
    this.#files = files
    this.#maxWalBytes = maxWalBytes
  }

  /** Whether the reader has a lock. Changes are tracked from then on. */
  get isTracking(): boolean {
    return this.#slot !== undefined
  }

  /** Whether the service is writing, and a checkpoint has run since the last reset. The service is then trying to reset the WAL. */
  get isResetDue(): boolean {
    return this.#read !== undefined && this.#read.checkpointed > 0 && this.#idlePolls < MAX_IDLE_POLLS
  }

  /** Reads the new frames, and changes the lock if the service needs that. Returns false if the index was unreadable. @throws Untracked */
  poll(): boolean {
    const index = readWalIndex(this.#files.index)
    if (index === undefined) {
      this.#unreadable += 1
      if (this.#unreadable < MAX_UNREADABLE) return false
      throw new Untracked('SQLite was recovering it after a crash')
    }
    this.#unreadable = 0
    if (walBytesOf(index.frames, index.pageBytes) > this.#maxWalBytes)
      throw new Untracked(
        `its WAL exceeded ${Math.round(this.#maxWalBytes / 2 ** 20)} MiB, which VACUUM, a large transaction or a long-running reader can cause`
      )
    this.#idlePolls = index.frames === this.#read?.frames ? this.#idlePolls + 1 : 0
    this.#checkOnlyCheckpointed(index)
    if (this.isTracking) this.#readFrames(index)
    const slot = this.#chooseSlot(index)
    if (slot !== this.#slot) this.#moveTo(slot)
    return true
  }

  /** Returns where the main file may have changed between the last call and the last `poll`. */
  take(): Changes {
    const pages = this.#earlier
    this.#earlier = new Pages()
    pages.add(this.#current)
    const size = this.#pageBytes
    const parts: Changes['parts'] = []
    for (const number of Uint32Array.from(pages.numbers).sort()) {
      const last = parts.at(-1)
      const end = number * size
      if (last?.end === end - size) last.end = end
      else parts.push({ at: end - size, end })
    }
    return { parts, from: parts.length === 0 ? Number.POSITIVE_INFINITY : pages.smallestSize * size }
  }

  #chooseSlot({ frames, checkpointed, marks }: WalIndex): number {
    if (checkpointed >= frames) return FREEZING
    const free = marks.findLastIndex((mark) => mark >= frames)
    // If all marks are behind, a checkpoint may be waiting to advance the mark of the slot that this reader holds.
    return free > FREEZING ? free : this.#slot === 4 ? 3 : 4
  }

  #moveTo(slot: number): void {
    const { main, index: file } = this.#files
    // An exclusive connection could change the main file too soon after this moment for its stamp to show it.
    if (slot === FREEZING && this.#calls.isWriteLocked(main, SHARED_LOCK)) return
    if (!this.#calls.tryReadLock(file, readLock(slot))) return
    const frozen = slot === FREEZING ? formatStamp(fstatSync(main)) : undefined
    const index = readWalIndex(file)
    if (index === undefined) return this.#calls.unlock(file, readLock(slot))
    this.#readFrames(index)
    if (this.#slot !== undefined) this.#calls.unlock(file, readLock(this.#slot))
    this.#slot = slot
    this.#frozen = frozen
  }

  #readFrames(index: WalIndex): void {
    let first = this.#read?.frames ?? 0
    if (this.#read !== undefined && (index.salts !== this.#read.salts || index.frames < first)) {
      if (this.#frozen !== formatStamp(fstatSync(this.#files.main))) throw new Untracked(WRITTEN_DIRECTLY)
      this.#earlier.add(this.#current)
      this.#current = new Pages()
      first = 0
    }
    const pages = this.#current
    for (let number = first; number < index.frames; number++) {
      const frame = readFrame(this.#files.wal, number, index)
      this.#pageBytes ||= index.pageBytes
      if (frame === undefined || index.pageBytes !== this.#pageBytes)
        throw new Untracked('its WAL did not match its WAL-index')
      pages.numbers.add(frame.page)
      if (frame.databasePages > 0) pages.smallestSize = Math.min(pages.smallestSize, frame.databasePages)
    }
    if (pages.numbers.size + this.#earlier.numbers.size > MAX_PAGES)
      throw new Untracked(`more than ${MAX_PAGES} of its pages changed during one pass of the copy`)
    this.#read = index
  }

  /** Detects a write to the main file at a time when no checkpoint ran, such as another file being copied over it. */
  #checkOnlyCheckpointed(index: WalIndex): void {
    const before = this.#seen
    const main = fstatSync(this.#files.main)
    this.#seen = { main, index }
    if (before === undefined || (main.mtimeMs === before.main.mtimeMs && main.size === before.main.size)) return
    const after = readWalIndex(this.#files.index)
    const { salts, checkpointed, attempted } = before.index
    const isSame = after?.salts === salts && after.checkpointed === checkpointed && after.attempted === attempted
    if (isSame && attempted === checkpointed) throw new Untracked(WRITTEN_DIRECTLY)
  }
}
