/** Moves an application's data from the directory of one version to that of another (SPEC Y30). */
import { readdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { ApplicationPaths } from '../../src/upgrade/application/application-paths.ts'
import { makeDirectories, move } from '../files/directories.ts'
import { syncNow } from '../files/file-sync.ts'
import { removeTreeSync } from '../files/removed-trees.ts'
import { SAVED } from '../library/program/installation-plan.ts'
import { isMissing, parentsOf, statusOf } from '../library/program/installation-record.ts'

/** Whether an entry outlives every version. The files that a rollback has saved stay until an operator deletes them. */
export const isKept = (paths: ApplicationPaths, path: string): boolean =>
  paths.isData(path) || path === SAVED || path.startsWith(`${SAVED}/`)

/** Durably creates the directories of `data` that are missing, and the directories that contain its files. */
export function createDataDirectories(directory: string, data: readonly string[]): void {
  for (const entry of data) {
    const path = entry.endsWith('/') ? entry.slice(0, -1) : dirname(entry)
    if (!isMissing(directory, path)) continue
    makeDirectories(join(directory, path))
    for (const parent of [...parentsOf(path), '.']) syncNow(join(directory, parent))
  }
}

/**
 * Moves the data into a directory that holds a version's files, and syncs the directories that have received some. If the version
 * ships a file where there is data, the data takes precedence. Both directories must be private, because nothing here is atomic.
 */
export function moveData(from: string, to: string, paths: ApplicationPaths, below = ''): void {
  makeDirectories(join(to, below), statusOf(join(from, below))!.mode)
  for (const entry of readdirSync(join(from, below), { withFileTypes: true })) {
    const path = join(below, entry.name)
    if (isKept(paths, path)) {
      removeTreeSync(join(to, path))
      move(join(from, path), join(to, path))
    } else if (entry.isDirectory() && paths.containsData(path)) {
      if (statusOf(join(to, path))?.isDirectory() === false)
        throw new Error(`${path} contains data, but is not a directory in this version; remove it from the version`)
      moveData(from, to, paths, path)
    }
  }
  syncNow(join(to, below))
}
