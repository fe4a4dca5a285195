/** Moves an application's data from the directory of one version to that of another (SPEC Y30). */
import { mkdirSync, readdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import type { InPlaceContext } from '../../../../src/versions/in-place-transform.ts'
import { bytePath, shownPath, systemPath } from '../../../base/files/byte-paths.ts'
import { makeDirectories, move } from '../../../base/files/directories.ts'
import { syncNow, syncTree } from '../../../base/files/file-sync.ts'
import { removeTreeSync } from '../../../base/files/removed-trees.ts'
import { listPaths, nextSavedDirectory, SAVED } from '../../../library/program/installation-plan.ts'
import { isMissing, parentsOf, statusOf } from '../../../library/program/installation-record.ts'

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

/**
 * Moves the carried files into a directory that holds a version's files, in place of any that the version ships. A file whose
 * directory is a file or a symlink in that version is set aside.
 * @param carried byte paths. The old version may have removed some of them since they were listed.
 */
export function moveCarried(from: string, { directory, log }: InPlaceContext, carried: readonly string[]): void {
  const at = (root: string, path: string) => systemPath(`${bytePath(root)}/${path}`)
  const savedIn = nextSavedDirectory(directory)
  const changed = new Set<string>()
  for (const path of carried.filter((one) => statusOf(at(from, one)) !== undefined)) {
    const isBlocked = parentsOf(path).some((parent) => statusOf(at(directory, parent))?.isDirectory() === false)
    const isAside = isBlocked || statusOf(at(directory, path))?.isDirectory() === true
    const target = isAside ? `${savedIn}/${path}` : path
    for (const parent of parentsOf(target).toReversed())
      mkdirSync(at(directory, parent), { recursive: true, mode: statusOf(at(from, parent))?.mode ?? 0o700 })
    move(at(from, path), at(directory, target))
    for (const parent of [...parentsOf(target), '.']) changed.add(parent)
    if (isAside) log(`${shownPath(path)} has no place in this version, and has been saved in ${savedIn}`)
  }
  for (const path of changed) syncNow(at(directory, path))
}

/** Whether a file can be added at a path. A shipped symlink may lead into the data, or out of the directory. */
export function isVacant(directory: string, path: string): boolean {
  const isBlocked = parentsOf(path).some((parent) => statusOf(join(directory, parent))?.isDirectory() === false)
  return !isBlocked && isMissing(directory, path)
}

/** Moves stray files out of the way. The new directories are private, because the file's own directory may have been. */
export async function saveStrays(strays: readonly string[], { directory, log }: InPlaceContext): Promise<void> {
  if (strays.length === 0) return
  const savedIn = nextSavedDirectory(directory)
  for (const path of strays) {
    const target = `${bytePath(join(directory, savedIn))}/${path}`
    mkdirSync(systemPath(dirname(target)), { recursive: true, mode: 0o700 })
    move(systemPath(`${bytePath(directory)}/${path}`), systemPath(target))
  }
  await syncTree(join(directory, dirname(savedIn)))
  log(`these files are not in "data", and have been saved in ${savedIn}: ${listPaths(strays.map(shownPath))}`)
}
