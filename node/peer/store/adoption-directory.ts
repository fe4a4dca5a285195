/**
 * The working directory of one adoption, `adoptions/CLASS` in the peer's data directory (SPEC Z3). The directory holds the
 * requests from `upstart adopt` to the peer. It also holds the copy of the service's data until the object takes over that
 * copy. Everything in the directory belongs to the peer's user, and root accesses it with that user's permissions.
 */

import { constants, fstatSync, readFileSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { unlessMissing } from '../../../src/error-codes.ts'
import { spaceOf } from '../../../src/versions/state-store.ts'
import { HeldFile, ITSELF } from '../../base/files/held-directory.ts'
import { canReach, withRightsOf } from '../../base/files/owner-rights.ts'
import { writeAtomically } from '../../base/files/whole-file.ts'
import { filesOf } from '../../base/sqlite/object-state.ts'

export const directoryOf = (data: string, name: string): string => join(data, 'adoptions', name)
export const copyOf = (data: string, name: string): string => join(directoryOf(data, name), 'data')
/** The path to which the copy is moved when it is withdrawn, so that an unresponsive peer cannot install the copy later. */
export const withdrawnCopyOf = (data: string, name: string): string => join(directoryOf(data, name), 'withdrawn')

/** The state directory of a trial start. `trialCopyOf` gives the location of the data inside it. */
export const trialOf = (data: string, name: string): string => join(directoryOf(data, name), 'trial')
export const trialCopyOf = (data: string, name: string): string => filesOf(trialOf(data, name), spaceOf('current', 0))

/**
 * Runs `act` with the permissions of the peer's user.
 * @param act receives the path of the data directory. The path is relative if only root can traverse its parent directories, as
 * with some container volumes.
 */
export function asPeer<T>(data: string, act: (data: string) => T): T {
  const owner = statSync(data)
  if (canReach(owner, data)) return withRightsOf(owner, () => act(data))
  const before = process.cwd()
  process.chdir(data)
  try {
    return withRightsOf(owner, () => act('.'))
  } finally {
    process.chdir(before)
  }
}

/** Writes a JSON file atomically. @param isDurable whether the file must survive a power failure. @default true */
export function writeJson(file: string, value: unknown, isDurable = true): void {
  // Give the file the directory's owner. This matters if the peer runs as root in a directory that belongs to another user.
  const owner = statSync(dirname(file))
  writeAtomically(file, `${JSON.stringify(value, null, 2)}\n`, { mode: 0o600, owner, isDurable })
}

const MAX_JSON_BYTES = 2 ** 20

/** Reads a JSON file, or returns undefined if it does not exist. It does not block if the path is a FIFO. */
export function readJson<T>(file: string): T | undefined {
  using opened = unlessMissing(() => new HeldFile(file, constants.O_RDONLY | ITSELF), undefined)
  if (opened === undefined) return undefined
  const status = fstatSync(opened.descriptor)
  if (!status.isFile() || status.size > MAX_JSON_BYTES) throw new Error(`${file} was not written by upstart; delete it`)
  return JSON.parse(readFileSync(opened.descriptor, 'utf8')) as T
}
