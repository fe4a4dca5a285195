/** Removes files and directory trees, including directories that a program has made read-only (mode 0500). */

import { lstatSync, readdirSync, rmdirSync, rmSync, unlinkSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { hasCode, unlessCode } from '../../../src/error-codes.ts'
import { walk } from './held-directory.ts'

/** Removal is retried, because a process that was just killed may still create files in the tree, which causes ENOTEMPTY. */
const REMOVAL = { recursive: true, force: true, maxRetries: 20, retryDelay: 50 } as const

/** Removes a file or a symlink, if it exists. */
export const removeFile = (path: string | Buffer): void => rmSync(path, { force: true })

/** Removes a symlink without looking at its target, which may be on a hanging mount. */
export const removeSymlink = (path: string): void => unlinkSync(path)

/** Removes a directory, if it exists and has no entries. */
export const removeIfEmpty = (path: string): void =>
  unlessCode(() => rmdirSync(path), undefined, 'ENOENT', 'ENOTEMPTY', 'ENOTDIR')

/** Removes a file or a directory tree, if it exists. */
export function removeTreeSync(path: string): void {
  try {
    rmSync(path, REMOVAL)
  } catch (error) {
    if (!hasCode(error, 'EACCES', 'EPERM') || !lstatSync(path).isDirectory()) throw error
    for (const { directory, status } of walk(path)) if (status.isDirectory()) directory.unlock()
    rmSync(path, REMOVAL)
  }
}

/** Like `removeTreeSync`, but blocks the event loop only for trees with read-only directories or very long paths. */
export async function removeTree(path: string): Promise<void> {
  try {
    await rm(path, REMOVAL)
  } catch (error) {
    if (!hasCode(error, 'EACCES', 'EPERM', 'ENAMETOOLONG')) throw error
    removeTreeSync(path)
  }
}

/** Removes everything in a directory, except for the names that `isKept` accepts. */
export async function emptyDirectory(directory: string, isKept?: (name: string) => boolean): Promise<void> {
  for (const name of readdirSync(directory)) if (isKept?.(name) !== true) await removeTree(join(directory, name))
}
