/** The record that tells the symlinks of volumes from those that a service has made (SPEC Y60). */
import { fstatSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { tryParseJson } from '../../../src/text-decoding.ts'
import { openReadable } from '../../base/files/held-directory.ts'
import { parentsOf, statusOf } from './installation-record.ts'

/** The name of the record in the application's directory. It is a released format. */
export const VOLUME_RECORD = '.upstart-volumes.json'
const MAX_RECORD_BYTES = 65_536

const isInner = (path: unknown): path is string => typeof path === 'string' && !/(^|\/)\.{0,2}(\/|$)|\0/.test(path)

/** The application can write the record. If it is damaged, the symlinks count as stray files until the next start. */
export function readRecorded(directory: string): string[] {
  const path = join(directory, VOLUME_RECORD)
  if (statusOf(path)?.isFile() !== true) return []
  using file = openReadable(path)
  if (fstatSync(file.descriptor).size > MAX_RECORD_BYTES) return []
  const record = tryParseJson(readFileSync(file.descriptor, 'utf8')) as { links?: unknown } | null | undefined
  return Array.isArray(record?.links) ? record.links.filter(isInner) : []
}

/** Returns the outermost parent that is a file or a symlink. */
export const findObstacle = (directory: string, path: string): string | undefined =>
  parentsOf(path).findLast((parent) => statusOf(join(directory, parent))?.isDirectory() === false)

export const isSymlink = (directory: string, path: string): boolean =>
  findObstacle(directory, path) === undefined && statusOf(join(directory, path))?.isSymbolicLink() === true

/** Lists the symlinks that the peer has made in an application's directory. */
export const listVolumeLinks = (directory: string): string[] =>
  readRecorded(directory).filter((path) => isSymlink(directory, path))
