/** The layout and the size of the directories that hold the state of objects (SPEC H8). */
import { statfsSync } from 'node:fs'
import { lstat, readdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { onCode } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'
import { bytePath } from './byte-paths.ts'
import { makeDirectories } from './directories.ts'
import { syncOne } from './file-sync.ts'
import { HeldDirectory } from './held-directory.ts'

/** Unit of `blocks` in a file's status. */
const UNIT_BYTES = 512
/** Bytes that a file takes on its disk: for a small one a block, for one with holes less than its length. */
export const allocatedBytes = ({ blocks }: { blocks: number }): number => blocks * UNIT_BYTES

/** The copy of the old state lies in the new directory, so that abandoning the attempt removes both. */
export const INPUT = '.input'

/**
 * Makes the directory of an attempt, and that of its object, and makes both names durable. A process that died before it synced
 * them may have made them already. The directories above exist since the start of the daemon.
 */
export async function makeDurableDirectory(directory: string): Promise<void> {
  makeDirectories(directory)
  const parent = dirname(directory)
  await syncOne(parent)
  await syncOne(dirname(parent))
}

/**
 * The packages that a program has unpacked beside its state (SPEC Y20), in the directory of an attempt. The next version has its own,
 * so they are neither copied nor counted.
 */
export const packagesIn = (attemptDirectory: string): string => join(attemptDirectory, 'files', `object${PACKAGES}`)
export const PACKAGES = '.packed'

/**
 * Checks that there is room for the copy and for an output of the same size. Whether the file system shares blocks is not known
 * beforehand.
 * @returns what the state takes, bytes
 * @throws Refusal NoSpace
 */
export async function checkSpace(oldDirectory: string, newDirectory: string, reserveBytes: number): Promise<number> {
  const size = await sizeOf(oldDirectory, packagesIn(oldDirectory))
  checkRoom(newDirectory, 2 * size, reserveBytes)
  return size
}

/** The space that a user other than root can still fill on the file system of a path. */
export function freeBytes(path: string): number {
  const { bavail, bsize } = statfsSync(path)
  return bavail * bsize
}

/** @throws Refusal NoSpace */
export function checkRoom(directory: string, bytes: number, reserveBytes: number): void {
  const needed = bytes + reserveBytes
  const free = freeBytes(directory)
  if (free >= needed) return
  throw new Refusal(
    'NoSpace',
    `the transform needs ${needed} bytes for its copy of the state and its output (${reserveBytes} of them in reserve), ` +
      `${free} are free at ${directory}`,
    { fix: 'free some space' }
  )
}

/**
 * Bytes that all files below a directory take on disk. An object that still serves may remove files meanwhile. What cannot be read is
 * left out: the copy that follows names it.
 */
export async function sizeOf(tree: string, except?: string): Promise<number> {
  const seen = new Set<string>()
  const left = except === undefined ? undefined : bytePath(except)
  // This does not use `walk`, because the daemon calls it and must not wait for the disk.
  const measure = async (open: () => HeldDirectory): Promise<number> => {
    using directory = open()
    let size = 0
    for (const name of await readdir(directory.at('.'), { encoding: 'latin1' })) {
      if (directory.pathOf(name) === left) continue
      const status = await lstat(directory.at(name)).catch(onCode(undefined, ...UNREADABLE))
      if (status?.isDirectory() === true)
        size += await measure(() => directory.openChild(name)).catch(onCode(0, ...UNREADABLE))
      if (status?.isFile() !== true) continue
      // A file with several hard links takes its space only once.
      const id = `${status.dev} ${status.ino}`
      if (status.nlink === 1 || !seen.has(id)) size += allocatedBytes(status)
      if (status.nlink > 1) seen.add(id)
    }
    return size
  }
  return await measure(() => HeldDirectory.open(bytePath(tree), false)).catch(onCode(0, ...UNREADABLE))
}

const UNREADABLE = ['ENOENT', 'EACCES']
