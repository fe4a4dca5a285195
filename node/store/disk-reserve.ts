/**
 * Disk space that is reserved for a full disk (SPEC D14). The store must still be able to record that an upgrade was rolled back,
 * because the files that filled the disk are deleted only after that record is durable.
 */
import { randomFillSync } from 'node:crypto'
import { fsyncSync, readSync, statSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { HeldFile } from '../files/held-directory.ts'
import { removeFile } from '../files/removed-trees.ts'
import { allocatedBytes, freeBytes } from '../files/state-files.ts'
import { isAtLimit, lacksSpace } from '../os/system-errors.ts'

/** Enough for dozens of commits, and for the previous version of an object to open its state again. */
const RESERVE_BYTES = 4 * 1024 * 1024
/** Free space needed before the reserve is created again, so that it does not fill the disk itself. */
const FREE_BYTES = 4 * RESERVE_BYTES
const CHUNK_BYTES = 256 * 1024
/** So much of an existing reserve is read, to see whether it is random. */
const SAMPLE_BYTES = 512
/** Shortest time between two checks of a disk that was full. */
const RETRY_MS = 10_000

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
      // Random, since file systems that compress or deduplicate would store other contents in no space.
      const chunk = new Uint8Array(CHUNK_BYTES)
      for (let written = 0; written < RESERVE_BYTES; written += CHUNK_BYTES)
        writeSync(file.descriptor, randomFillSync(chunk))
      fsyncSync(file.descriptor)
      this.#exists = true
    } catch (error) {
      // Another program took the space, or this process may open no more files. The commit before has succeeded, and a later one tries again.
      removeFile(this.#file)
      if (!lacksSpace(error) && !isAtLimit(error)) throw error
    }
  }

  /** Frees the reserve when the disk is full. @returns whether there was one */
  release(): boolean {
    if (!this.#exists) return false
    removeFile(this.#file)
    this.#exists = false
    this.#checkedAt = performance.now()
    return true
  }
}

/** False for a file that is incomplete after a crash, was copied with holes, or was filled with one byte by an earlier release. */
function occupiesSpace(file: string): boolean {
  const found = statSync(file, { throwIfNoEntry: false })
  if (found === undefined || found.size < RESERVE_BYTES || allocatedBytes(found) < RESERVE_BYTES) return false
  const start = new Uint8Array(SAMPLE_BYTES)
  using reserve = new HeldFile(file)
  readSync(reserve.descriptor, start)
  return start.some((byte) => byte !== start[0])
}
