/**
 * Reserves disk space that can be released when the disk fills up. The store must still be able to record a
 * rollback, because the files that filled the disk are deleted only after that record is durable.
 *
 * When a commit finds the disk full, the store releases the reserve and retries once. If the retry fails too, the daemon holds
 * back the effects of the commit and retries the commit every second, while the objects keep serving
 * (`node/peer/daemon/event-loop.ts`).
 */
import { randomFillSync } from 'node:crypto'
import { fsyncSync, readSync, statSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { HeldFile } from '../../base/files/held-directory.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { allocatedBytes, freeBytes } from '../../base/files/state-files.ts'
import { isAtLimit, lacksSpace } from '../../base/os/system-errors.ts'

/** The size of the reserve. It is enough for dozens of commits, and for the previous version of an object to reopen its state. */
const RESERVE_BYTES = 4 * 1024 * 1024
/** The free space required before the reserve is recreated, so that the reserve itself does not fill the disk. */
const FREE_BYTES = 4 * RESERVE_BYTES
const CHUNK_BYTES = 256 * 1024
/** How many bytes of an existing reserve are read to check that it contains random data. */
const SAMPLE_BYTES = 512
/** The minimum interval between checks of a disk that was full. */
const RETRY_MS = 10_000

/** A ballast file in the data directory. The store deletes it when the disk is full, and recreates it once there is room again. */
export class DiskReserve {
  readonly #directory: string
  readonly #file: string
  #exists: boolean
  #checkedAt = Number.NEGATIVE_INFINITY

  constructor(directory: string) {
    this.#directory = directory
    this.#file = join(directory, 'ballast')
    this.#exists = occupiesSpace(this.#file)
  }

  /** Creates the reserve if it is missing and the disk has room. */
  restore(): void {
    if (this.#exists || performance.now() - this.#checkedAt < RETRY_MS) return
    this.#checkedAt = performance.now()
    if (freeBytes(this.#directory) < FREE_BYTES) return
    try {
      using file = new HeldFile(this.#file, 'w')
      // Write random data, because a compressing or deduplicating file system would not allocate space for repetitive data.
      const chunk = new Uint8Array(CHUNK_BYTES)
      for (let written = 0; written < RESERVE_BYTES; written += CHUNK_BYTES)
        writeSync(file.descriptor, randomFillSync(chunk))
      fsyncSync(file.descriptor)
      this.#exists = true
    } catch (error) {
      // Another program took the space, or this process reached its open file limit. The preceding commit has succeeded, and a
      // later commit tries again.
      removeFile(this.#file)
      if (!lacksSpace(error) && !isAtLimit(error)) throw error
    }
  }

  /** Deletes the reserve to free its space. Returns whether it existed. */
  release(): boolean {
    if (!this.#exists) return false
    removeFile(this.#file)
    this.#exists = false
    this.#checkedAt = performance.now()
    return true
  }
}

/**
 * Returns whether the file really occupies its full size. It does not if a crash left it incomplete, if it was copied as a
 * sparse file, or if an earlier release filled it with one repeated byte.
 */
function occupiesSpace(file: string): boolean {
  const found = statSync(file, { throwIfNoEntry: false })
  if (found === undefined || found.size < RESERVE_BYTES || allocatedBytes(found) < RESERVE_BYTES) return false
  const start = new Uint8Array(SAMPLE_BYTES)
  using reserve = new HeldFile(file)
  readSync(reserve.descriptor, start)
  return start.some((byte) => byte !== start[0])
}
