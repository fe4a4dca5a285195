/**
 * Makes the volumes of an application appear in its directory (SPEC Y60). Each is a symlink, with or without a sandbox. No code that
 * copies, measures, searches or deletes a state follows a symlink, so none of it can reach a volume. Nothing here follows one either.
 *
 * The symlinks are made before each start, and no migration copies them.
 */
import { readlinkSync, symlinkSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { unlessCode } from '../../../../src/error-codes.ts'
import { Refusal } from '../../../../src/errors.ts'
import type { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import { isPlaceholder, type Volumes } from '../../../../src/upgrade/application/volumes.ts'
import { bytePath, shownPath } from '../../../base/files/byte-paths.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { walk } from '../../../base/files/held-directory.ts'
import { emptyDirectory, removeSymlink, removeTreeSync } from '../../../base/files/removed-trees.ts'
import { writeAtomically } from '../../../base/files/whole-file.ts'
import { statusOf } from '../../../library/program/installation-record.ts'
import {
  findObstacle,
  isSymlink,
  listVolumeLinks,
  readRecorded,
  VOLUME_RECORD
} from '../../../library/program/volume-record.ts'

/** Returns the first file that is stored in the place of a volume. Directories and empty placeholders hold nothing. */
export function findHidden(
  directory: string,
  volume: string,
  isIgnored?: (path: string) => boolean
): string | undefined {
  const top = findObstacle(directory, volume) === undefined ? statusOf(join(directory, volume)) : undefined
  if (top === undefined || top.isSymbolicLink()) return undefined
  if (!top.isDirectory()) return volume
  const start = bytePath(resolve(directory)).length + 1
  for (const { path: bytes, status } of walk(join(directory, volume))) {
    const path = shownPath(bytes.slice(start))
    const isEmpty = status.isDirectory() || (status.size === 0 && isPlaceholder(path))
    if (!isEmpty && isIgnored?.(path) !== true) return path
  }
  return undefined
}

/** Puts an empty directory in the place of each volume, for `migrate` and `revert`. Many applications do not load without it. */
export function createStandIns(directory: string, volumes: Volumes = {}): void {
  for (const path of Object.keys(volumes)) {
    createParents(directory, path)
    if (isSymlink(directory, path)) removeSymlink(join(directory, path))
    if (statusOf(join(directory, path)) === undefined) makeDirectories(join(directory, path))
  }
}

function createParents(directory: string, path: string): void {
  const obstacle = findObstacle(directory, path)
  if (obstacle !== undefined)
    throw new Refusal('StrayFiles', `the volume ${path} cannot be placed, because ${obstacle} is not a directory`, {
      fix: `remove ${obstacle}, or choose another path in "volumes"`
    })
  makeDirectories(dirname(join(directory, path)))
}

/** Drops what a command has left in a directory that stood for a volume. @throws Refusal StrayFiles unless it is scratch */
export async function clearStandIn(
  directory: string,
  volume: string,
  paths: ApplicationPaths,
  command: string
): Promise<void> {
  const written = findHidden(directory, volume, (path) => paths.isScratch(path))
  if (written !== undefined)
    throw new Refusal('StrayFiles', `"${command}" gets no volume, but has written ${written}`, {
      fix: 'write it with "migrateOnce" or "upstart run", or list it in "scratch"'
    })
  if (findHidden(directory, volume) !== undefined) await emptyDirectory(join(directory, volume))
}

function link(directory: string, path: string, target: string): void {
  const place = join(directory, path)
  createParents(directory, path)
  if (isSymlink(directory, path)) {
    if (readlinkSync(place) === target) return
    removeSymlink(place)
  }
  const hidden = findHidden(directory, path)
  if (hidden !== undefined)
    throw new Refusal('StrayFiles', `the volume ${path} would hide ${hidden}`, {
      fix: `move the contents of ${path} to the volume`
    })
  if (statusOf(place)?.isDirectory() === true) removeTreeSync(place)
  // A task may start at the same time as the web process.
  unlessCode(() => symlinkSync(target, place), undefined, 'EEXIST')
}

/**
 * Repeating this after a crash has the same result. It writes nothing if the symlinks are right.
 * @param targets where the application's processes find each volume
 * @throws Refusal StrayFiles if a volume would hide a file
 */
export function linkVolumes(directory: string, targets: Volumes = {}): void {
  const links = Object.keys(targets)
  for (const path of listVolumeLinks(directory)) if (!links.includes(path)) removeSymlink(join(directory, path))
  if (readRecorded(directory).join('\0') !== links.join('\0'))
    writeAtomically(join(directory, VOLUME_RECORD), JSON.stringify({ links }))
  for (const [path, target] of Object.entries(targets)) link(directory, path, target)
}
