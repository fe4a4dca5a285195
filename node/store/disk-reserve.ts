/**
 * Disk space that is reserved for a full disk (SPEC D14). The store must still be able to record that an upgrade was rolled back,
 * because the files that filled the disk are deleted only after that record is durable.
 */
import { randomFillSync } from 'node:crypto'
import { closeSync, fsyncSync, openSync, readSync, rmSync, statfsSync, statSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { isAtLimit, lacksSpace } from '../os/system-errors.ts'

/** Enough for dozens of commits, and for the previous version of an object to open its state again. */
const RESERVE_BYTES = 4 * 1024 * 1024
/** Free space needed before the reserve is created again, so that it does not fill the disk itself. */
const FREE_BYTES = 4 * RESERVE_BYTES
const CHUNK_BYTES = 256 * 1024
/** Unit of `blocks` in a file's status. */
const BLOCK_BYTES = 512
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
    const { bavail, bsize } = statfsSync(this.#directory)
    if (bavail * bsize < FREE_BYTES) return
    let handle: number | undefined
    try {
      handle = openSync(this.#file, 'w', 0o600)
      // Random, since file systems that compress or deduplicate would store other contents in no space.
      const chunk = new Uint8Array(CHUNK_BYTES)
      for (let written = 0; written < RESERVE_BYTES; written += CHUNK_BYTES) writeSync(handle, randomFillSync(chunk))
      fsyncSync(handle)
      this.#exists = true
    } catch (error) {
      // Another program took the space, or this process may open no more files. The commit before has succeeded, and a later one tries again.
      if (!lacksSpace(error) && !isAtLimit(error)) throw error
    } finally {
      if (handle !== undefined) closeSync(handle)
      if (!this.#exists) rmSync(this.#file, { force: true })
    }
  }

  /** Frees the reserve when the disk is full. @returns whether there was one */
  release(): boolean {
    if (!this.#exists) return false
    rmSync(this.#file, { force: true })
    this.#exists = false
    this.#checkedAt = performance.now()
    return true
  }
}

/** False for a file that is incomplete after a crash, was copied with holes, or was filled with one byte by an earlier release. */
function occupiesSpace(file: string): boolean {
  const found = statSync(file, { throwIfNoEntry: false })
  if (found === undefined || found.size < RESERVE_BYTES || found.blocks * BLOCK_BYTES < RESERVE_BYTES) return false
  const start = new Uint8Array(BLOCK_BYTES)
  const handle = openSync(file, 'r')
  try {
    readSync(handle, start)
  } finally {
    closeSync(handle)
  }
  return start.some((byte) => byte !== start[0])
}
