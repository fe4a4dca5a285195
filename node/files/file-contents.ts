/**
 * Contents of files, part by part (SPEC H8). Holes are neither read nor written: a database may map a file that is a thousand times as
 * long as its data. Between two parts the process handles signals.
 */
import { constants, copyFileSync, fdatasync, fstatSync, ftruncateSync, readSync, type Stats, writeSync } from 'node:fs'
import { promisify } from 'node:util'
import { yieldTurn } from '../os/event-loop.ts'
import { fileCalls } from './file-calls.ts'
import { allocatedBytes } from './state-files.ts'

/** Parts begin and end at multiples of this. A smaller hole may be filled. */
export const BLOCK_BYTES = 64 * 1024
const CHUNK_BYTES = 16 * BLOCK_BYTES
const ZEROS = Buffer.alloc(BLOCK_BYTES)
/** Data is synced after so many bytes: a process that waits for its disk does not end before the disk has answered. */
const UNSYNCED_BYTES = 256 * 1024 * 1024
/** The same beside an object, whose commits wait behind all that its disk was given. */
const UNSYNCED_BESIDE_BYTES = CHUNK_BYTES

const [ours, theirs] = [Buffer.allocUnsafe(CHUNK_BYTES), Buffer.allocUnsafe(CHUNK_BYTES)]
const syncData = promisify(fdatasync)

export interface Part {
  at: number
  end: number
}

/** The parts in which any of the files has data, or all parts where the system does not tell. */
export function* dataIn(files: readonly number[], length: number): Iterable<Part> {
  // Asking takes longer than reading so little.
  const calls = length <= BLOCK_BYTES ? undefined : fileCalls()
  for (let at = 0; at < length; ) {
    let next: Part | undefined = calls === undefined ? { at, end: length } : undefined
    for (const file of calls === undefined ? [] : files) {
      const found = calls!.nextData(file, at)
      if (found === undefined || found >= (next?.at ?? length)) continue
      next = { at: found, end: calls!.nextHole(file, found) }
    }
    if (next === undefined) return
    const begin = Math.floor(next.at / BLOCK_BYTES) * BLOCK_BYTES
    const end = Math.ceil(next.end / BLOCK_BYTES) * BLOCK_BYTES
    at = Math.min(end, begin + CHUNK_BYTES, length)
    yield { at: begin, end: at }
  }
}

/** Reads as much of a part as there is. The bytes are valid until the next call. */
export function readPart(file: number, { at, end }: Part, into = ours): Buffer {
  let done = 0
  while (at + done < end) {
    const read = readSync(file, into, done, end - at - done, at + done)
    if (read === 0) break
    done += read
  }
  return into.subarray(0, done)
}

/** Blocks of zeros, which a file with holes need not have. */
export const isZero = (block: Buffer): boolean => block.equals(ZEROS.subarray(0, block.length))

export interface ContentsInit {
  /** Whether an object serves meanwhile, whose calls count more than the speed of the copy. @default false */
  isBesideObject?: boolean
  /** Called with the bytes of each part that a new file has got. */
  onCopied?(bytes: number): void
}

/** Fills an empty file. Blocks are shared if the file system supports it. */
export async function copyContents(source: number, target: number, init: ContentsInit = {}): Promise<void> {
  const status = fstatSync(source)
  const { size } = status
  if (size > BLOCK_BYTES && isCloned(source, target)) return init.onCopied?.(allocatedBytes(status))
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
      await syncData(target)
      unsynced = 0
    }
    await yieldTurn()
  }
  // The end may be a hole, or room that the file has and never wrote to.
  if (fstatSync(target).size !== size) ftruncateSync(target, size)
}

/** Pairs of devices → whether the last copy from one to the other shared its blocks. */
const sharing = new Map<string, boolean>()
/** A smaller file is compared as fast as it is replaced. */
const LEAST_REPLACED_BYTES = 8 * CHUNK_BYTES

/** Whether a new copy of a changed file takes less time than finding its differences: it would share the blocks of the original. */
export const isReplacedFaster = (source: Stats, copy: Stats): boolean =>
  source.size >= LEAST_REPLACED_BYTES && sharing.get(`${source.dev} ${copy.dev}`) === true

function isCloned(source: number, target: number): boolean {
  if (process.platform !== 'linux') return false
  const devices = `${fstatSync(source).dev} ${fstatSync(target).dev}`
  if (sharing.get(devices) === false) return false
  try {
    copyFileSync(`/proc/self/fd/${source}`, `/proc/self/fd/${target}`, constants.COPYFILE_FICLONE_FORCE)
    sharing.set(devices, true)
    return true
  } catch {
    // The copy that follows fails for the same reason if it is another one.
    sharing.set(devices, false)
    return false
  }
}

export async function hasSameContents(file: number, other: number): Promise<boolean> {
  const { size } = fstatSync(file)
  if (fstatSync(other).size !== size) return false
  for (const part of dataIn([file, other], size)) {
    if (!readPart(file, part).equals(readPart(other, part, theirs))) return false
    await yieldTurn()
  }
  return true
}

/** Makes a file of `before` bytes equal to one of `size` bytes. @returns the bytes of the parts that differed, and those by which it was too long */
export async function copyDifferences(source: number, target: number, size: number, before: number): Promise<number> {
  let changed = 0
  for (const part of dataIn([source, target], size)) {
    const wanted = readPart(source, part)
    if (!wanted.equals(readPart(target, part, theirs))) {
      writeAll(target, wanted, part.at)
      changed += wanted.length
    }
    await yieldTurn()
  }
  if (before === size) return changed
  ftruncateSync(target, size)
  return changed + Math.max(0, before - size)
}

function writeAll(file: number, bytes: Buffer, position: number): void {
  for (let at = 0; at < bytes.length; ) at += writeSync(file, bytes, at, bytes.length - at, position + at)
}
