/** Remembers which files the copier has read, so that later passes need not read unchanged files again (SPEC H8). */
import { fsyncSync, type Stats, statfsSync, statSync } from 'node:fs'
import { bootId } from '../os/processes.ts'
import { LOCAL_SYSTEMS, syncFileSystemOf } from './file-sync.ts'

/** File timestamps come from the kernel's last clock tick, which is at most this many milliseconds old. */
export const TICK_MS = 20

/**
 * Returns the end of the period, in milliseconds, during which another write might not change the file's ctime. The timestamp
 * resolution is inferred from the ctime itself rather than from the file system type, because ext4 with 128-byte inodes stores
 * only whole seconds.
 */
const ambiguousUntil = ({ ctimeMs }: Stamped): number => ctimeMs + TICK_MS + (hasWholeSeconds(ctimeMs) ? 1000 : 0)
export const hasWholeSeconds = (timeMs: number): boolean => timeMs % 1000 === 0

export type Stamped = Pick<Stats, 'ino' | 'size' | 'ctimeMs'>

export const formatStamp = ({ ino, size, ctimeMs }: Stamped): string => `${ino} ${size} ${ctimeMs}`

/**
 * Returns a stamp that is guaranteed to change whenever the file changes, or undefined if the file changed too recently to
 * guarantee that.
 */
export const stampOf = (status: Stamped): string | undefined =>
  Date.now() > ambiguousUntil(status) ? formatStamp(status) : undefined

/**
 * Returns the stamp of a completed copy. This assumes that no other program writes to the copy within the same clock tick,
 * although a write within the same second is allowed.
 */
export const stampOfCopy = (status: Stats): string | undefined =>
  hasWholeSeconds(status.ctimeMs) ? stampOf(status) : formatStamp(status)

/**
 * The result of `save`. The stamps are valid only until the next reboot, because neither the stamps nor the copied files are
 * necessarily durable.
 */
export interface SavedStamps {
  boot: string
  stamps: [path: string, Stamps][]
  unkept: [kind: string, text: string][]
}

interface Stamps {
  source: string
  /** The stamp of the copy. It is missing until the copy is complete. */
  copy?: string | undefined
}

/**
 * Holds the stamps of source files and their copies, keyed by source path.
 *
 * A file counts as unchanged only if both stamps are unchanged. The source is stamped before it is read, and the copy is
 * stamped after it is complete. A file whose stamp might miss a change gets no stamp, and the next pass compares its contents.
 */
export class CopiedFiles {
  #stamps = new Map<string, Stamps>()
  /**
   * The kinds of metadata that could not be preserved. They are remembered because a later pass that skips a file would not
   * detect the failure again.
   */
  unkept = new Map<string, string>()
  /** Everything written before this time, in milliseconds since the epoch, has been synced to disk. */
  #syncedAt = 0
  readonly #device: number | undefined

  /** @param device the only file system whose timestamps are trusted. By default all are trusted. */
  constructor(device?: number) {
    this.#device = device
  }

  /** Creates a tracker for a directory. Returns undefined if its file system has unreliable timestamps, as network file systems do. */
  static async in(directory: string, saved?: SavedStamps): Promise<CopiedFiles | undefined> {
    if (!LOCAL_SYSTEMS.has(statfsSync(directory).type)) return undefined
    const copied = new CopiedFiles(statSync(directory).dev)
    if (saved !== undefined && saved.boot === bootId()) {
      copied.#stamps = new Map(saved.stamps)
      copied.unkept = new Map(saved.unkept)
    }
    const begun = Date.now()
    if (await syncFileSystemOf(directory)) copied.#syncedAt = begun
    return copied
  }

  /** Serializes the stamps, so that another process can continue the copy. */
  save(): SavedStamps {
    return { boot: bootId(), stamps: [...this.#stamps], unkept: [...this.unkept] }
  }

  isUnchanged(path: string, source: Stats, copy: Stats): boolean {
    const known = this.#stamps.get(path)
    return known?.source === formatStamp(source) && known.copy === formatStamp(copy)
  }

  /** Stamps a source before it is read. @param file its file descriptor, unless it is a directory */
  note(path: string, status: Stats, file?: number): void {
    this.#stamps.delete(path)
    // Another file system may be mounted below the directory.
    if (this.#device !== undefined && status.dev !== this.#device) return
    // The stamp is taken before the sync, because a page that is written again during the sync may still get the same ctime.
    const source = stampOf(status)
    // Sync the file, because a write through a memory mapping updates the timestamps only if earlier writes have reached the
    // disk.
    if (file !== undefined && ambiguousUntil(status) >= this.#syncedAt) fsyncSync(file)
    if (source !== undefined) this.#stamps.set(path, { source })
  }

  /** Stamps a completed copy. */
  noteCopy(path: string, status: Stats): void {
    const known = this.#stamps.get(path)
    if (known !== undefined) known.copy = stampOfCopy(status)
  }
}
