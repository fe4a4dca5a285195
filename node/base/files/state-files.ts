/** The layout and the size of the directories that hold the state of objects (SPEC H8). */
import { statfsSync } from 'node:fs'
import { lstat, readdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { onCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { bytePath } from './byte-paths.ts'
import { makeDirectories } from './directories.ts'
import { syncOne } from './file-sync.ts'
import { HeldDirectory } from './held-directory.ts'

/** The unit of the `blocks` field in a file's status. */
const UNIT_BYTES = 512
/** Returns the disk space that a file occupies, which can be more than its length (small files) or less (sparse files). */
export const allocatedBytes = ({ blocks }: { blocks: number }): number => blocks * UNIT_BYTES

/**
 * The subdirectory of the new attempt that holds the copy of the old state. Because the copy is inside the attempt's directory,
 * abandoning the attempt removes the copy too.
 */
export const INPUT = '.input'

/**
 * Durably creates the directory of an attempt and the directory of its object. Both directories are synced even if they exist,
 * because a crashed process may have created them without syncing. Their ancestors already exist once the daemon has started.
 */
export async function makeDurableDirectory(directory: string): Promise<void> {
  makeDirectories(directory)
  const parent = dirname(directory)
  await syncOne(parent)
  await syncOne(dirname(parent))
}

/**
 * Returns the directory that holds the packages that a program has unpacked next to its state. The next version
 * includes its own packages, so this directory is neither copied nor counted in the size of the state.
 */
export const packagesIn = (attemptDirectory: string): string => join(attemptDirectory, 'files', `object${PACKAGES}`)
export const PACKAGES = '.packed'

/**
 * Checks that there is room for a copy of the state plus an output of the same size. Reflinks are not assumed, because support
 * for them is not known in advance.
 * @param isLeftOut whether the copy omits an entry, given its byte path
 * @returns the size of the state in bytes
 * @throws Refusal NoSpace
 */
export async function checkSpace(
  oldDirectory: string,
  newDirectory: string,
  reserveBytes: number,
  isLeftOut?: (path: string) => boolean
): Promise<number> {
  const size = await sizeOf(oldDirectory, packagesIn(oldDirectory), isLeftOut)
  checkRoom(newDirectory, 2 * size, reserveBytes)
  return size
}

/** Returns the space available to non-root users on the file system that contains `path`. */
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
    `the migration needs ${needed} bytes for its copy of the state and its output (including a reserve of ${reserveBytes}), ` +
      `but only ${free} are free at ${directory}`,
    { fix: 'free up some space' }
  )
}

/**
 * Returns the disk space used by all files below a directory, in bytes. Files that vanish because the object is still serving
 * are ignored. Unreadable files are ignored too, because the subsequent copy reports them.
 * @param seen the files with several hard links that have been counted, perhaps in another tree
 */
export async function sizeOf(
  tree: string,
  except?: string,
  isLeftOut?: (path: string) => boolean,
  seen = new Set<string>()
): Promise<number> {
  const left = except === undefined ? undefined : bytePath(except)
  // `walk` is synchronous, so it is not used here. The daemon calls this function and must not block on the disk.
  const measure = async (open: () => HeldDirectory): Promise<number> => {
    using directory = open()
    let size = 0
    for (const name of await readdir(directory.at('.'), { encoding: 'latin1' })) {
      const path = directory.pathOf(name)
      if (path === left || isLeftOut?.(path) === true) continue
      const status = await lstat(directory.at(name)).catch(onCode(undefined, ...UNREADABLE))
      if (status?.isDirectory() === true)
        size += await measure(() => directory.openChild(name)).catch(onCode(0, ...UNREADABLE))
      if (status?.isFile() !== true) continue
      // A file with several hard links is counted only once.
      const id = `${status.dev} ${status.ino}`
      if (status.nlink === 1 || !seen.has(id)) size += allocatedBytes(status)
      if (status.nlink > 1) seen.add(id)
    }
    return size
  }
  return await measure(() => HeldDirectory.open(bytePath(tree), false)).catch(onCode(0, ...UNREADABLE))
}

const UNREADABLE = ['ENOENT', 'EACCES']

/**
 * The names of temporary files and directories, among them those of SQLite and of `O_TMPFILE`, and of files that mean something
 * only to a running process.
 */
const SCRATCH = [
  /(^|[/._])te?mp\//i,
  /(^|\/)(\.?tmp\w{6,}|temp-(\d|rewrite)[^/]*|etilqs_\w+|#\d+)$/,
  /(\.te?mp(\.\d+)?|-shm|\.pid|\.lock)$/i
]

/** Whether a file holds nothing that has to outlive its process. @param path relative to the directory of an attempt */
export const isScratchFile = (path: string): boolean =>
  SCRATCH.some((pattern) => pattern.test(path)) || path.startsWith(`${INPUT}/`) || path.startsWith(`${packagesIn('')}/`)
