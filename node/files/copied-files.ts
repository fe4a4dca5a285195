/** Files as they were when they were copied (SPEC H8). One that has not changed since is not read again. */
import { fsyncSync, type Stats, statfsSync, statSync } from 'node:fs'
import { LOCAL_SYSTEMS, syncFileSystemOf } from './file-sync.ts'

/** A write gives a file the time of the system's last tick, which is at most so old, ms. */
const TICK_MS = 20

export class CopiedFiles {
  readonly #marks = new Map<string, string>()
  readonly #copies = new Map<string, string>()
  /** What copies could not have, by its kind: a file that is not copied again would not tell. */
  readonly unkept = new Map<string, string>()
  /** What was written earlier is on the disk, ms. */
  #syncedAt = 0
  readonly #device: number | undefined

  /** @param device the file system whose files can be known to be unchanged. @default all */
  constructor(device?: number) {
    this.#device = device
  }

  /** Undefined where the file system may not show each change of a file in its times. */
  static async in(directory: string): Promise<CopiedFiles | undefined> {
    if (!LOCAL_SYSTEMS.has(statfsSync(directory).type)) return undefined
    const copied = new CopiedFiles(statSync(directory).dev)
    const begun = Date.now()
    if (await syncFileSystemOf(directory)) copied.#syncedAt = begun
    return copied
  }

  /** Whether a file is as it was when it was copied, and its copy as it was then. */
  isUnchanged(path: string, source: Stats, copy: Stats): boolean {
    return this.#marks.get(path) === markOf(source) && this.#copies.get(path) === markOf(copy)
  }

  /** Called before a file is read. @param file if it is one: where it is open */
  note(path: string, status: Stats, file?: number): void {
    // Another file system may be mounted below, such as one of a network or in memory.
    if (this.#device !== undefined && status.dev !== this.#device) return
    // A program that maps a file into its memory shows its next write only once earlier ones are on the disk.
    if (file !== undefined && status.ctimeMs + TICK_MS >= this.#syncedAt) fsyncSync(file)
    // Another write may have the same time as the last one.
    if (Date.now() - status.ctimeMs > TICK_MS) this.#marks.set(path, markOf(status))
    else this.#marks.delete(path)
  }

  noteCopy(path: string, status: Stats): void {
    this.#copies.set(path, markOf(status))
  }
}

const markOf = ({ ino, size, ctimeMs }: Stats): string => `${ino} ${size} ${ctimeMs}`
