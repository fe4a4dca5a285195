/** Grades the free space and the free inodes on a peer's disk. The peer and `upstart doctor` use the same thresholds. */
import { accessSync, closeSync, constants, openSync, statfsSync } from 'node:fs'
import { join } from 'node:path'
import { hasCode } from '../../../../src/error-codes.ts'

export const MIB = 2 ** 20
export const FULL_BYTES = 8 * MIB
/** Even the upgrade of a small state may need this much free space. */
const LEAST_FREE_BYTES = 256 * MIB
const FEW_FREE_BYTES = 2048 * MIB
/** On a small disk, free space is sufficient if it is at least this fraction of the disk's size. */
const FEW_FREE_SHARE = 0.1
/** With fewer free inodes than this, the next start of an object or the next journal of a database may fail. */
const LEAST_FREE_INODES = 64
/** Free inodes are sufficient if there are this many, or `FEW_FREE_SHARE` of all inodes. */
const FEW_FREE_INODES = 20_000
/** A disk problem clears only when free space exceeds the threshold by this factor, so that the problem does not flap. */
const MARGIN = 1.25

export interface Room {
  grade: 'good' | 'poor' | 'bad'
  freeBytes: number
  allBytes: number
}

/** Measures and grades the free space. @param before the grade of the previous measurement */
export function roomIn(directory: string, before?: Room['grade']): Room {
  const { bavail, bsize, blocks } = statfsSync(directory)
  const freeBytes = bavail * bsize
  const allBytes = blocks * bsize
  return { grade: roomGrade(freeBytes, allBytes, before), freeBytes, allBytes }
}

export interface Inodes {
  grade: Room['grade']
  free: number
  all: number
}

/** Measures and grades the free inodes, with the same hysteresis as the free space. */
export function inodesIn(directory: string, before: Room['grade'] = 'good'): Inodes {
  const { ffree: free, files: all } = statfsSync(directory)
  const few = Math.min(FEW_FREE_INODES, FEW_FREE_SHARE * all) * (before === 'good' ? 1 : MARGIN)
  // File systems without a fixed number of inodes, such as Btrfs, report a total of zero.
  const isBad = all > 0 && free < LEAST_FREE_INODES * (before === 'bad' ? MARGIN : 1)
  return { grade: isBad ? 'bad' : free < few ? 'poor' : 'good', free, all }
}

/** @param directory a peer's data directory, in which nothing is changed */
export function isReadOnly(directory: string): boolean {
  try {
    accessSync(directory, constants.W_OK)
    // After an error, ext4 in recent kernels stays mounted read-write, but opens no file for writing. The store is no candidate,
    // because closing it would release its lock.
    closeSync(openSync(join(directory, 'owner'), constants.O_WRONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK))
    return false
  } catch (error) {
    return hasCode(error, 'EROFS')
  }
}

/** Grades free space with hysteresis. A grade improves only when the free space reaches `MARGIN` times its threshold. */
export function roomGrade(freeBytes: number, allBytes: number, before: Room['grade'] = 'good'): Room['grade'] {
  const few = Math.max(LEAST_FREE_BYTES, Math.min(FEW_FREE_BYTES, FEW_FREE_SHARE * allBytes))
  if (freeBytes < LEAST_FREE_BYTES * (before === 'bad' ? MARGIN : 1)) return 'bad'
  return freeBytes < few * (before === 'good' ? 1 : MARGIN) ? 'poor' : 'good'
}
