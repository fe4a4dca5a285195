/**
 * Gives a host the files that are committed below `data` (SPEC Y30). A host gets each file once, and only where the path is
 * missing. A release therefore overwrites no data, and does not bring back a file that the service has deleted.
 */
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { unlessCode } from '../../../../src/error-codes.ts'
import type { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import { INITIAL_DIRECTORY, initialPath, PRESUMED_FILE } from '../../../../src/upgrade/application/initial-contents.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { partsOf, readPart } from '../../../base/files/file-contents.ts'
import { syncNow } from '../../../base/files/file-sync.ts'
import { HeldFile } from '../../../base/files/held-directory.ts'
import { Draft } from '../../../base/files/whole-file.ts'
import { listPaths } from '../../../library/program/installation-plan.ts'
import {
  type Installed,
  isMissing,
  parentsOf,
  readInstalled,
  statusOf
} from '../../../library/program/installation-record.ts'
import type { MigrationRecord } from './application-record.ts'

/**
 * Durably places the initial contents that this host has not received yet. Repeating it after a crash has the same result.
 * @param directory has the version's files and the data
 * @param earlier the record of the previous version, if the host had one
 * @returns the paths that the host has received, for the version's record
 */
export function placeInitialContents(
  directory: string,
  paths: ApplicationPaths,
  earlier: MigrationRecord | undefined,
  log: (message: string) => void,
  { files, dropped }: Pick<Installed, 'files' | 'dropped'> = readInstalled(directory)
): MigrationRecord['received'] {
  const offered = [...files.keys()]
    .filter((path) => path.startsWith(`${INITIAL_DIRECTORY}/`))
    .map((path) => path.slice(INITIAL_DIRECTORY.length + 1))
    .filter((path) => paths.isData(path))
  if (offered.length === 0) return earlier?.received?.filter((path) => paths.isData(path))
  const recorded = earlier === undefined ? [] : (earlier.received ?? readPresumed(directory) ?? offered)
  // The dropped files are those that an earlier version shipped as code.
  const received = new Set([...recorded, ...dropped.keys()])
  const missing = offered.filter((path) => !received.has(path) && isMissing(directory, path))
  const blocked = new Set(missing.filter((path) => isBlocked(directory, path)))
  const placed = missing.filter((path) => !blocked.has(path))
  for (const path of placed) copyDurably(join(directory, initialPath(path)), join(directory, path))
  for (const parent of new Set([...placed.flatMap(parentsOf), '.'])) syncNow(join(directory, parent))
  if (placed.length > 0) log(`these committed files were added to the data: ${listPaths(placed)}`)
  if (blocked.size > 0)
    log(`these committed files were not added, because a file or a symlink is in their way: ${listPaths([...blocked])}`)
  return [...new Set([...received, ...offered])].filter((path) => paths.isData(path) && !blocked.has(path))
}

function readPresumed(directory: string): string[] | undefined {
  const text = unlessCode(() => readFileSync(join(directory, PRESUMED_FILE), 'utf8'), undefined, 'ENOENT')
  return text === undefined ? undefined : JSON.parse(text)
}

/** A symlink may lead out of the private copy, where a failed attempt could not take a write back. */
const isBlocked = (directory: string, path: string): boolean =>
  parentsOf(path).some((parent) => statusOf(join(directory, parent))?.isDirectory() === false)

/** A hard link would let the service rewrite the shipped file too. */
function copyDurably(from: string, to: string): void {
  const { size, mode } = statusOf(from)!
  makeDirectories(dirname(to))
  using source = new HeldFile(from)
  using draft = new Draft(to, { mode: (mode & 0o777) | 0o200, suffix: '.upstart-new' })
  for (const part of partsOf(size)) draft.write(readPart(source.descriptor, part))
  draft.publish()
}
