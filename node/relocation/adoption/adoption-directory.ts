/**
 * The directory of one adoption, `adoptions/CLASS` in the data directory of the peer (SPEC Z3): the requests of `upstart adopt` to the
 * peer, and the copy of the service's data until the object has it. All of it belongs to the peer's user: also root works there
 * with the rights of that user.
 */

import { constants, fstatSync, readFileSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { unlessMissing } from '../../../src/error-codes.ts'
import { spaceOf } from '../../../src/versions/state-store.ts'
import { HeldFile, ITSELF } from '../../files/held-directory.ts'
import { canReach, withRightsOf } from '../../files/owner-rights.ts'
import { writeAtomically } from '../../files/whole-file.ts'
import { filesOf } from '../../sqlite/object-state.ts'

export const directoryOf = (data: string, name: string): string => join(data, 'adoptions', name)
export const copyOf = (data: string, name: string): string => join(directoryOf(data, name), 'data')
/** Where the copy is out of reach of a peer that does not answer. */
export const withdrawnCopyOf = (data: string, name: string): string => join(directoryOf(data, name), 'withdrawn')

/** State directory of a trial start, and the copy in it. */
export const trialOf = (data: string, name: string): string => join(directoryOf(data, name), 'trial')
export const trialCopyOf = (data: string, name: string): string => filesOf(trialOf(data, name), spaceOf('current', 0))

/**
 * Does something in the data directory with the rights of the peer's user.
 *
 * @param act is given the path of the data directory. It is relative where only root can go through the directories above, as for some
 *   volumes of containers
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

/** Writes the whole file or nothing. @param isDurable also when the power fails. @default true */
export function writeJson(file: string, value: unknown, isDurable = true): void {
  // The owner matters for a peer that runs as root in the directory of another user.
  const owner = statSync(dirname(file))
  writeAtomically(file, `${JSON.stringify(value, null, 2)}\n`, { mode: 0o600, owner, isDurable })
}

const MAX_JSON_BYTES = 2 ** 20

/** Undefined if there is no such file. A FIFO in its place does not block the reader. */
export function readJson<T>(file: string): T | undefined {
  using opened = unlessMissing(() => new HeldFile(file, constants.O_RDONLY | ITSELF), undefined)
  if (opened === undefined) return undefined
  const status = fstatSync(opened.descriptor)
  if (!status.isFile() || status.size > MAX_JSON_BYTES) throw new Error(`${file} was not written by upstart; delete it`)
  return JSON.parse(readFileSync(opened.descriptor, 'utf8')) as T
}
