/**
 * The directory of one adoption, `adoptions/CLASS` in the data directory of the peer (SPEC Z3): the requests of `upstart adopt` to the
 * peer, and the copy of the service's data until the object has it. All of it belongs to the peer's user: also root works there
 * with the rights of that user.
 */

import {
  closeSync,
  constants,
  existsSync,
  fchownSync,
  fstatSync,
  fsyncSync,
  openSync,
  readFileSync,
  renameSync,
  statSync,
  writeFileSync
} from 'node:fs'
import { dirname, join } from 'node:path'
import { hasCode } from '../../../src/error-codes.ts'
import { spaceOf } from '../../../src/versions/state-store.ts'
import { makeDirectories } from '../../files/directories.ts'
import { syncNow } from '../../files/file-sync.ts'
import { canReach, withRightsOf } from '../../files/owner-rights.ts'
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
  const draft = `${file}.new`
  const { O_WRONLY, O_CREAT, O_TRUNC, O_NOFOLLOW } = constants
  const descriptor = openSync(draft, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW, 0o600)
  try {
    // Of a peer that runs as root in the directory of another user.
    const { uid, gid } = statSync(dirname(file))
    if (process.geteuid?.() === 0) fchownSync(descriptor, uid, gid)
    // The system may write a part only, which `writeSync` does not treat as an error.
    writeFileSync(descriptor, `${JSON.stringify(value, null, 2)}\n`)
    if (isDurable) fsyncSync(descriptor)
  } finally {
    closeSync(descriptor)
  }
  renameSync(draft, file)
  if (isDurable) syncNow(dirname(file))
}

const MAX_JSON_BYTES = 2 ** 20

/** Undefined if there is no such file. A FIFO in its place does not block the reader. */
export function readJson<T>(file: string): T | undefined {
  let descriptor: number
  try {
    descriptor = openSync(file, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
  } catch (error) {
    if (hasCode(error, 'ENOENT')) return undefined
    throw error
  }
  try {
    const status = fstatSync(descriptor)
    if (!status.isFile() || status.size > MAX_JSON_BYTES)
      throw new Error(`${file} was not written by upstart; delete it`)
    return JSON.parse(readFileSync(descriptor, 'utf8')) as T
  } finally {
    closeSync(descriptor)
  }
}

/** Moves a directory, durably. Returns false if it is not there, or its place is taken: another process has moved it. */
export function moveDirectory(from: string, to: string): boolean {
  if (!existsSync(from) || existsSync(to)) return false
  makeDirectories(dirname(to))
  renameSync(from, to)
  syncNow(dirname(to))
  syncNow(dirname(from))
  return true
}
