/**
 * Removes a directory tree without stalling a service that uses the same disk. Freeing gigabytes at once blocks the
 * syncs of other programs for up to a second, especially if the file system tells the disk to discard the freed blocks.
 */
import { constants } from 'node:fs'
import { type FileHandle, lstat, open, readdir } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { isSystemError } from '../../../src/error-codes.ts'
import { removeTree } from './removed-trees.ts'
import { allocatedBytes } from './state-files.ts'

const STEP_BYTES = 32 * 2 ** 20
/** These bounds keep a tree with very many files from using up descriptors or time. The rest of such a tree is freed at once. */
const MOST_FILES = 64
const MOST_ENTRIES = 2_000
const SLASH = Buffer.from('/')

export interface GradualRemovalInit {
  /** Returns true if the rest should be freed at once, for example because the peer is shutting down. */
  isUrgent?(): boolean
  stepBytes?: number
}

/** Opens the files that are larger than one step. A file that cannot be opened is simply freed at once. */
async function openLargeFiles(root: string, stepBytes: number, opened: AsyncDisposableStack): Promise<FileHandle[]> {
  const paths: Buffer[] = [Buffer.from(root)]
  const files: FileHandle[] = []
  for (const path of paths) {
    if (files.length === MOST_FILES) break
    try {
      const status = await lstat(path)
      if (status.isDirectory() && paths.length < MOST_ENTRIES)
        for (const name of (await readdir(path, 'buffer')).slice(0, MOST_ENTRIES - paths.length))
          paths.push(Buffer.concat([path, SLASH, name]))
      else if (status.isFile() && status.nlink === 1 && allocatedBytes(status) > stepBytes)
        files.push(opened.use(await open(path, constants.O_WRONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)))
    } catch (error) {
      if (!isSystemError(error)) throw error
    }
  }
  return files
}

/**
 * Removes the tree like `removeTree`, but frees the space of its large files in steps. The names are removed first, so a crash
 * leaves no shortened file behind, and a file with a hard link outside of the tree stays intact.
 */
export async function removeGradually(path: string, init: GradualRemovalInit = {}): Promise<void> {
  const { isUrgent = () => false, stepBytes = STEP_BYTES } = init
  await using opened = new AsyncDisposableStack()
  const files = await openLargeFiles(path, stepBytes, opened)
  try {
    await removeTree(path)
  } catch (error) {
    if (files.length === 0) throw error
    // NFS keeps an unlinked file under a hidden name while the file is open, which blocks the removal of its directory.
    await opened.disposeAsync()
    return await removeTree(path)
  }
  for (const file of files) {
    const status = await file.stat()
    if (status.nlink > 0) continue
    // A sparse file gets longer steps, so that the number of steps depends only on the space that it uses.
    const step = Math.ceil(status.size / Math.max(1, allocatedBytes(status) / stepBytes))
    for (let size = status.size - step; size > 0 && !isUrgent(); size -= step) {
      const began = performance.now()
      try {
        await file.truncate(size)
        // A journaling file system frees the blocks only when it commits.
        await file.sync()
      } catch (error) {
        // Even truncating can fail on a full disk. Closing the file still frees the rest.
        if (isSystemError(error)) break
        throw error
      }
      // Leave the disk to other programs for at least half of the time.
      await delay(performance.now() - began)
    }
  }
}
