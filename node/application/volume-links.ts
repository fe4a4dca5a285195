/**
 * Makes the volumes of an application appear in its directory (SPEC Y60). Each is a symlink, with or without a sandbox. No code that
 * copies, measures, searches or deletes a state follows a symlink, so none of it can reach a volume. Nothing here follows one either.
 *
 * The symlinks are made before each start, and no migration copies them. A record tells them from the service's own symlinks.
 */
import { fstatSync, readdirSync, readFileSync, readlinkSync, rmdirSync, symlinkSync, unlinkSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { unlessCode } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'
import { tryParseJson } from '../../src/text-decoding.ts'
import type { Volumes } from '../../src/upgrade/application/volumes.ts'
import { makeDirectories } from '../files/directories.ts'
import { openReadable } from '../files/held-directory.ts'
import { writeAtomically } from '../files/whole-file.ts'
import { parentsOf, statusOf } from '../library/program/installation-record.ts'

/** The name of the record in the application's directory. It is a released format. */
export const VOLUME_RECORD = '.upstart-volumes.json'
const MAX_RECORD_BYTES = 65_536

const isInner = (path: unknown): path is string => typeof path === 'string' && !/(^|\/)\.{0,2}(\/|$)|\0/.test(path)

/** The application can write the record. If it is damaged, the symlinks count as stray files until the next start. */
function readRecorded(directory: string): string[] {
  const path = join(directory, VOLUME_RECORD)
  if (statusOf(path)?.isFile() !== true) return []
  using file = openReadable(path)
  if (fstatSync(file.descriptor).size > MAX_RECORD_BYTES) return []
  const record = tryParseJson(readFileSync(file.descriptor, 'utf8')) as { links?: unknown } | null | undefined
  return Array.isArray(record?.links) ? record.links.filter(isInner) : []
}

/** Returns the outermost parent that is a file or a symlink. */
const findObstacle = (directory: string, path: string): string | undefined =>
  parentsOf(path).findLast((parent) => statusOf(join(directory, parent))?.isDirectory() === false)

const isSymlink = (directory: string, path: string): boolean =>
  findObstacle(directory, path) === undefined && statusOf(join(directory, path))?.isSymbolicLink() === true

/** Lists the symlinks that the peer has made in an application's directory. */
export const listVolumeLinks = (directory: string): string[] =>
  readRecorded(directory).filter((path) => isSymlink(directory, path))

/** Puts an empty directory in the place of each volume, for `migrate` and `revert`. Many applications do not load without it. */
export function createStandIns(directory: string, volumes: Volumes = {}): void {
  for (const path of Object.keys(volumes)) {
    createParents(directory, path)
    if (isSymlink(directory, path)) unlinkSync(join(directory, path))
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

/** Removes a tree of empty directories. Returns the first entry that is anything else. */
function removeEmptyTree(directory: string, path: string): string | undefined {
  if (statusOf(join(directory, path))?.isDirectory() !== true) return path
  for (const name of readdirSync(join(directory, path))) {
    const left = removeEmptyTree(directory, `${path}/${name}`)
    if (left !== undefined) return left
  }
  rmdirSync(join(directory, path))
  return undefined
}

function link(directory: string, path: string, target: string): void {
  const place = join(directory, path)
  createParents(directory, path)
  if (isSymlink(directory, path)) {
    if (readlinkSync(place) === target) return
    unlinkSync(place)
  }
  const hidden = statusOf(place) && removeEmptyTree(directory, path)
  if (hidden !== undefined)
    throw new Refusal('StrayFiles', `the volume ${path} would hide ${hidden}`, {
      fix: 'move it to the volume; "migrate" must not write there'
    })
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
  for (const path of listVolumeLinks(directory)) if (!links.includes(path)) unlinkSync(join(directory, path))
  if (readRecorded(directory).join('\0') !== links.join('\0'))
    writeAtomically(join(directory, VOLUME_RECORD), JSON.stringify({ links }))
  for (const [path, target] of Object.entries(targets)) link(directory, path, target)
}
