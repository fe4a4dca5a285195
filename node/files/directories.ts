/** Directories: made one by one, since node's recursive `mkdir` reports a used-up quota as a missing directory. */

import { existsSync, lchownSync, lstatSync, mkdirSync, statSync } from 'node:fs'
import { dirname } from 'node:path'
import { hasCode } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'

/** Makes a directory and its missing parents. It may exist already, or be made by another process at the same time. */
export function makeDirectories(directory: string, mode = 0o777): void {
  if (existsSync(directory)) return
  makeDirectories(dirname(directory), mode)
  try {
    mkdirSync(directory, { mode })
  } catch (error) {
    if (!hasCode(error, 'EEXIST')) throw error
  }
}

/** Root would open what another user has named. @throws Refusal */
export function refuseLink(path: string): void {
  if (lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true)
    throw new Refusal('Usage', `${path} is a link, which no peer makes`, { fix: 'remove it' })
}

/** Makes the path belong to the owner of its directory, which only root can do, and only root needs. */
export function giveToOwner(path: string): void {
  if (process.getuid?.() !== 0) return
  const { uid, gid } = statSync(dirname(path))
  // Another user may have put a link there.
  lchownSync(path, uid, gid)
}
