/** Directories of objects' state: removed and measured (SPEC H8). */
import { statfsSync } from 'node:fs'
import { lstat, readdir, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { Refusal } from '../../src/errors.ts'
import { bytePath } from './byte-paths.ts'
import { makeDirectories } from './directories.ts'
import { syncOne } from './file-sync.ts'
import { HeldDirectory } from './held-directory.ts'
import { isClosed, makeWritable, removeTreeSync } from './removed-trees.ts'

/** Unit of `blocks` in a file's status. */
const UNIT_BYTES = 512
/** Bytes that a file takes on its disk: for a small one a block, for one with holes less than its length. */
export const allocatedBytes = ({ blocks }: { blocks: number }): number => blocks * UNIT_BYTES

/** The copy of the old state lies in the new directory, so that abandoning the attempt removes both. */
export const INPUT = '.input'

/** Removes a directory if it exists, including directories that an object's code made read-only. */
export async function removeTree(directory: string): Promise<void> {
  // Processes that are ending may still write to it, which node reports as ENOTEMPTY.
  const options = { recursive: true, force: true, maxRetries: 5 }
  const remove = (): Promise<void> =>
    rm(directory, options).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENAMETOOLONG') throw error
      removeTreeSync(directory, options)
    })
  try {
    await remove()
  } catch (error) {
    if (!isClosed(error)) throw error
    makeWritable(directory)
    await remove()
  }
}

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

/** @throws Refusal NoSpace */
export function checkRoom(directory: string, bytes: number, reserveBytes: number): void {
  const needed = bytes + reserveBytes
  const { bavail, bsize } = statfsSync(directory)
  const free = bavail * bsize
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
export async function sizeOf(directory: string, except?: string): Promise<number> {
  const seen = new Set<string>()
  const left = except === undefined ? undefined : bytePath(except)
  const measure = async (below: HeldDirectory): Promise<number> => {
    let size = 0
    const names = await readdir(below.at('.'), { encoding: 'latin1' }).catch(unlessClosed([]))
    for (const name of names) {
      const status =
        below.pathOf(name) === left ? undefined : await lstat(below.at(name)).catch(unlessClosed(undefined))
      if (status?.isDirectory() === true) size += await measureChild(below, name)
      if (status?.isFile() !== true) continue
      // A file with several names takes its room once.
      const id = `${status.dev} ${status.ino}`
      if (status.nlink === 1 || !seen.has(id)) size += allocatedBytes(status)
      if (status.nlink > 1) seen.add(id)
    }
    return size
  }
  const measureChild = async (above: HeldDirectory, name: string): Promise<number> => {
    let child: HeldDirectory
    try {
      child = above.openChild(name)
    } catch (error) {
      return unlessClosed(0)(error as NodeJS.ErrnoException)
    }
    return await measure(child).finally(() => child.close())
  }
  const whole = HeldDirectory.open(bytePath(directory), false)
  return await measure(whole).finally(() => whole.close())
}

const unlessClosed =
  <T>(instead: T) =>
  (error: NodeJS.ErrnoException): T => {
    if (error.code === 'ENOENT' || error.code === 'EACCES') return instead
    throw error
  }
