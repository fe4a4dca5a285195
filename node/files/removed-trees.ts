/** Removes directories whole. A program may have closed some in them to writing (mode 0500), which stops its own user, too. */

import { lstatSync, type RmOptions, rmSync } from 'node:fs'
import { hasCode } from '../../src/error-codes.ts'
import { bytePath } from './byte-paths.ts'
import { HeldDirectory } from './held-directory.ts'

/** Removes a file or a directory, if it exists. */
export function removeTreeSync(path: string, retries: Pick<RmOptions, 'maxRetries' | 'retryDelay'> = {}): void {
  const options = { recursive: true, force: true, ...retries }
  try {
    rmSync(path, options)
  } catch (error) {
    if (!isClosed(error) || !lstatSync(path).isDirectory()) throw error
    makeWritable(path)
    rmSync(path, options)
  }
}

export const isClosed = (error: unknown): boolean => hasCode(error, 'EACCES', 'EPERM')

/** Opens all directories of a tree to their owner. */
export function makeWritable(path: string): void {
  const open = (directory: HeldDirectory): void => {
    try {
      directory.unlock()
      for (const name of directory.names())
        if (directory.statusOf(name)?.isDirectory() === true) open(directory.openChild(name))
    } finally {
      directory.close()
    }
  }
  open(HeldDirectory.open(bytePath(path)))
}
