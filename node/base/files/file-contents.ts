/**
 * Copies and compares file contents in chunks (SPEC H8). Holes in sparse files are neither read nor written, because a database
 * may map a file that is a thousand times larger than its data.
 */
import { createHash, type Hash, hash } from 'node:crypto'
import {
  constants,
  copyFileSync,
  fdatasyncSync,
  fstatSync,
  ftruncateSync,
  readSync,
  type Stats,
  writeSync
} from 'node:fs'
import { fileCalls } from './file-calls.ts'
import { HeldFile } from './held-directory.ts'
import { allocatedBytes } from './state-files.ts'

/** Parts are aligned to this size. Smaller holes may be filled with zeros in the copy. */
export const BLOCK_BYTES = 64 * 1024
const CHUNK_BYTES = 16 * BLOCK_BYTES
const ZEROS = Buffer.alloc(BLOCK_BYTES)
/**
 * Data is synced each time this many bytes have been written. This keeps every sync short, which matters because a process
 * cannot exit during a sync.
 */
const UNSYNCED_BYTES = 256 * 1024 * 1024
/**
 * A smaller limit on unsynced data, used while an object is serving from the same disk. The object's commits have to wait for
 * all earlier writes.
 */
const UNSYNCED_BESIDE_BYTES = CHUNK_BYTES

const ours = Buffer.allocUnsafe(CHUNK_BYTES)
const theirs = Buffer.allocUnsafe(CHUNK_BYTES)

/**
 * A long-running task that yields between steps, so that the caller can handle other work such as signals. If the task yields a
 * promise, the caller must wait for it.
 */
export type Steps<Result = void> = Generator<Promise<void> | undefined, Result>

export interface Part {
  at: number
  end: number
}

/** Yields the parts in which any of the files has data. It yields all parts if the system cannot tell where the holes are. */
export function* dataIn(files: readonly number[], length: number, start = 0): Iterable<Part> {
  // For small files, reading everything is faster than asking the kernel where the holes are.
  const calls = length <= BLOCK_BYTES ? undefined : fileCalls()
  for (let at = start; at < length;) {
    let next: Part | undefined = calls === undefined ? { at, end: length } : undefined
    for (const file of calls === undefined ? [] : files) {
      const found = calls!.nextData(file, at)
      if (found === undefined || found >= (next?.at ?? length)) continue
      next = { at: found, end: calls!.nextHole(file, found) }
    }
    if (next === undefined) return
    const begin = Math.floor(next.at / BLOCK_BYTES) * BLOCK_BYTES
    const end = Math.ceil(next.end / BLOCK_BYTES) * BLOCK_BYTES
    at = Math.min(end, length)
    // Finding the next hole visits every extent up to that hole, so asking again for each chunk would take quadratic time.
    yield* partsOf(at - begin, begin)
  }
}

/** Reads until the buffer is full or the file ends. @returns the number of bytes that were read */
export function readFully(file: number, into: Uint8Array, position: number): number {
  let done = 0
  while (done < into.length) {
    const read = readSync(file, into, done, into.length - done, position + done)
    if (read === 0) break
    done += read
  }
  return done
}

/** Reads a part, stopping early at the end of the file. The returned bytes are valid only until the next call. */
export const readPart = (file: number, { at, end }: Part, into = ours): Buffer =>
  into.subarray(0, readFully(file, into.subarray(0, end - at), at))

/** Divides a range of a file into parts that `readPart` can read. */
export function* partsOf(length: number, offset = 0): Iterable<Part> {
  const end = offset + length
  for (let at = offset; at < end; at += CHUNK_BYTES) yield { at, end: Math.min(at + CHUNK_BYTES, end) }
}

/** Computes the SHA-256 of the parts that `partsOf` yields. Creating a `Hash` takes as long as hashing a small file, so one part gets none. */
export class PartsHash {
  readonly #parts: Hash | undefined
  #whole: string | undefined

  constructor(length: number) {
    this.#parts = length > 0 && length <= CHUNK_BYTES ? undefined : createHash('sha256')
  }

  /** Returns its argument. */
  add(part: Buffer): Buffer {
    if (this.#parts === undefined) this.#whole = hash('sha256', part)
    else this.#parts.update(part)
    return part
  }

  finish(): string {
    return this.#whole ?? this.#parts!.digest('hex')
  }
}

/** Hashes a file in chunks, because a hosted process has limited memory. */
export function sha256OfFile(path: string): string {
  using file = new HeldFile(path)
  const { size } = fstatSync(file.descriptor)
  const digest = new PartsHash(size)
  for (const part of partsOf(size)) digest.add(readPart(file.descriptor, part))
  return digest.finish()
}

/** Returns whether a block contains only zeros, in which case it need not be written to a sparse file. */
export const isZero = (block: Buffer): boolean => block.equals(ZEROS.subarray(0, block.length))

export interface ContentsInit {
  /** Whether an object is serving during the copy. If so, the object's latency matters more than the speed of the copy. @default false */
  isBesideObject?: boolean
  /** Called with the size of each part that is written to a new file. */
  onCopied?(bytes: number): void
}

/**
 * Copies the source into an empty file, using a reflink if the file system supports it.
 * @param mayTakeOwner whether it is acceptable for the target to get the source's owner and mode as a side effect
 */
export function* copyContents(source: number, target: number, init: ContentsInit, mayTakeOwner: boolean): Steps {
  const status = fstatSync(source)
  const { size } = status
  if (size > BLOCK_BYTES && isCloned(source, target, mayTakeOwner)) return init.onCopied?.(allocatedBytes(status))
  const hasHoles = allocatedBytes(status) < size
  const mostUnsynced =
    init.isBesideObject && fstatSync(target).dev === status.dev ? UNSYNCED_BESIDE_BYTES : UNSYNCED_BYTES
  let unsynced = 0
  for (const part of dataIn([source], size)) {
    const bytes = readPart(source, part)
    for (let at = 0; at < bytes.length; at += BLOCK_BYTES) {
      const block = bytes.subarray(at, hasHoles ? at + BLOCK_BYTES : bytes.length)
      if (!hasHoles || !isZero(block)) writeAll(target, block, part.at + at)
      if (!hasHoles) break
    }
    unsynced += bytes.length
    init.onCopied?.(bytes.length)
    if (unsynced >= mostUnsynced) {
      fdatasyncSync(target)
      unsynced = 0
    }
    yield
  }
  // The file may end in a hole, or in space that was allocated and never written.
  if (fstatSync(target).size !== size) ftruncateSync(target, size)
}

/** For each pair of devices, whether the last reflink from one to the other succeeded. */
const sharing = new Map<string, boolean>()
/** Below this size, comparing a file is as fast as replacing it. */
const LEAST_REPLACED_BYTES = 8 * CHUNK_BYTES

/** Returns whether replacing the copy with a new reflink would be faster than finding the differences. */
export const isReplacedFaster = (source: Stats, copy: Stats): boolean =>
  source.size >= LEAST_REPLACED_BYTES && sharing.get(`${source.dev} ${copy.dev}`) === true

function isCloned(source: number, target: number, mayTakeOwner: boolean): boolean {
  const calls = fileCalls()
  if (process.platform !== 'linux' || (calls === undefined && !mayTakeOwner)) return false
  const devices = `${fstatSync(source).dev} ${fstatSync(target).dev}`
  if (sharing.get(devices) === false) return false
  try {
    // Prefer the ioctl. `copyFileSync` copies the owner and mode even if it fails, which erases the mark of an unfinished copy.
    if (calls !== undefined) calls.clone(source, target)
    else copyFileSync(`/proc/self/fd/${source}`, `/proc/self/fd/${target}`, constants.COPYFILE_FICLONE_FORCE)
    sharing.set(devices, true)
    return true
  } catch {
    // Fall back to an ordinary copy. If the reflink failed for a reason other than missing support, the ordinary copy reports
    // that error.
    sharing.set(devices, false)
    return false
  }
}

export function* hasSameContents(file: number, other: number): Steps<boolean> {
  const { size } = fstatSync(file)
  if (fstatSync(other).size !== size) return false
  for (const part of dataIn([file, other], size)) {
    if (!readPart(file, part).equals(readPart(other, part, theirs))) return false
    yield
  }
  return true
}

/** The places where a file may differ from its copy: some parts, and everything from an offset to the end. */
export interface Changes {
  parts: Part[]
  from: number
}

/** Yields the parts that have to be compared. */
function* partsToCompare(files: readonly number[], size: number, { parts, from }: Changes): Iterable<Part> {
  const rest = Math.min(from, size)
  for (const { at, end } of parts) yield* partsOf(Math.min(end, rest) - at, at)
  yield* dataIn(files, size, rest)
}

/**
 * Updates a target of `before` bytes to match a source. Returns the number of bytes written or truncated.
 * @param changes where the files may differ. By default they are compared in full.
 */
export function* copyDifferences(source: number, target: number, before: number, changes?: Changes): Steps<number> {
  const { size } = fstatSync(source)
  const { parts = [], from = 0 } = changes ?? {}
  let changed = 0
  for (const part of partsToCompare([source, target], size, { parts, from: Math.min(from, before) })) {
    const wanted = readPart(source, part)
    const present = readPart(target, part, theirs)
    if (!wanted.equals(present)) {
      // A database changes single pages all over its file. Writing whole chunks would multiply the data that has to be synced.
      for (let at = 0; at < wanted.length; at += BLOCK_BYTES) {
        const block = wanted.subarray(at, at + BLOCK_BYTES)
        if (!block.equals(present.subarray(at, at + BLOCK_BYTES))) writeAll(target, block, part.at + at)
      }
      changed += wanted.length
    }
    yield
  }
  if (before === size) return changed
  ftruncateSync(target, size)
  return changed + Math.max(0, before - size)
}

function writeAll(file: number, bytes: Buffer, position: number): void {
  for (let at = 0; at < bytes.length;) at += writeSync(file, bytes, at, bytes.length - at, position + at)
}
