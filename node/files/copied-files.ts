/** Remembers which files a copy has read, so that later passes need not read the unchanged ones again (SPEC H8). */
import { fsyncSync, type Stats, statfsSync, statSync } from 'node:fs'
import { bootId } from '../os/processes.ts'
import { LOCAL_SYSTEMS, syncFileSystemOf } from './file-sync.ts'

/** A write gives a file the time of the kernel's last clock tick, which is at most this old, ms. */
const TICK_MS = 20

/**
 * The last moment at which a write could still give a file the change time that it has now, ms. The resolution of file times cannot be
 * inferred from the type of the file system: ext4 has whole seconds if its inodes have 128 bytes. So it is read from the time itself.
 */
const ambiguousUntil = ({ ctimeMs }: Stats): number => ctimeMs + TICK_MS + (hasWholeSeconds(ctimeMs) ? 1000 : 0)
const hasWholeSeconds = (timeMs: number): boolean => timeMs % 1000 === 0

const formatStamp = ({ ino, size, ctimeMs }: Stats): string => `${ino} ${size} ${ctimeMs}`

/** A string that every later change of the file will alter. It is undefined if the file has changed too recently to promise that. */
export const stampOf = (status: Stats): string | undefined =>
  Date.now() > ambiguousUntil(status) ? formatStamp(status) : undefined

/** What `save` returns. The stamps are valid only until the system restarts, because neither they nor the copies need be durable. */
export interface SavedStamps {
  boot: string
  stamps: [path: string, Stamps][]
  unkept: [kind: string, text: string][]
}

interface Stamps {
  source: string
  /** This is missing until the copy is complete. */
  copy?: string | undefined
}

/**
 * The stamps of source files and of their copies, by the path of the source.
 *
 * A file counts as unchanged only if both stamps are the same as before. The stamp of the source is taken before the file is read, and that
 * of the copy after it is complete. A file whose stamp might miss a change gets none, and is compared by content in the next pass.
 */
export class CopiedFiles {
  #stamps = new Map<string, Stamps>()
  /** What the copies could not keep, by kind. A pass that skips a file would not find that out again. */
  unkept = new Map<string, string>()
  /** Everything that was written before this time is on the disk, ms. */
  #syncedAt = 0
  readonly #device: number | undefined

  /** @param device the only file system whose times are trusted. @default all are trusted */
  constructor(device?: number) {
    this.#device = device
  }

  /** Returns undefined if the file system of the directory may not show every change of a file in its times, as a network's does not. */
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

  /** Lets another process continue the copy. */
  save(): SavedStamps {
    return { boot: bootId(), stamps: [...this.#stamps], unkept: [...this.unkept] }
  }

  isUnchanged(path: string, source: Stats, copy: Stats): boolean {
    const known = this.#stamps.get(path)
    return known?.source === formatStamp(source) && known.copy === formatStamp(copy)
  }

  /** Is called before a source is read. @param file its descriptor, unless it is a directory */
  note(path: string, status: Stats, file?: number): void {
    this.#stamps.delete(path)
    // Another file system may be mounted below the directory.
    if (this.#device !== undefined && status.dev !== this.#device) return
    // A write to a memory-mapped file changes its times only if the earlier writes have reached the disk.
    if (file !== undefined && ambiguousUntil(status) >= this.#syncedAt) fsyncSync(file)
    const source = stampOf(status)
    if (source !== undefined) this.#stamps.set(path, { source })
  }

  /** Is called when a copy is complete. No other program writes to it in the same tick, but one may do so in the same second. */
  noteCopy(path: string, status: Stats): void {
    const known = this.#stamps.get(path)
    if (known !== undefined) known.copy = hasWholeSeconds(status.ctimeMs) ? stampOf(status) : formatStamp(status)
  }
}
