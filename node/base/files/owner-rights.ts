/**
 * Lets root work safely in other users' directories. A directory's owner can replace any file in it with a symlink at any
 * moment. Root therefore accesses such directories with the owner's permissions, and trusts only files that no other user can
 * modify.
 */

import { realpathSync, type Stats, statSync } from 'node:fs'
import { dirname } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'

const WRITABLE_BY_OTHERS = 0o022
/** In a directory with the sticky bit, users can replace only their own entries. */
const STICKY = 0o1000

export type Owner = Pick<Stats, 'uid' | 'gid'>

/**
 * Runs `act` with the permissions of `owner` if this process is root. The switch affects the whole process, so `act` must be
 * synchronous.
 */
export function withRightsOf<T>(owner: Owner, act: () => T): T {
  using _rights = takeRightsOf(owner)
  return act()
}

/**
 * Switches the whole process to a user's permissions, so nothing else may run in the meantime. Disposing the result switches
 * back to root. Does nothing unless this process is root and the user is not.
 */
export function takeRightsOf({ uid, gid }: Owner): Disposable | undefined {
  if (uid === 0 || process.geteuid?.() !== 0) return undefined
  const group = process.getegid!()
  const groups = process.getgroups!()
  process.setgroups!([gid])
  process.setegid!(gid)
  process.seteuid!(uid)
  const switchBack = (): void => {
    process.seteuid!(0)
    process.setegid!(group)
    process.setgroups!(groups)
  }
  return { [Symbol.dispose]: switchBack }
}

/** Returns whether a user can reach a directory. The parent directories of some container volumes are accessible only to root. */
export const canReach = (owner: Owner, directory: string): boolean =>
  withRightsOf(owner, () => unlessCode(() => statSync(directory).isDirectory(), false, 'EACCES'))

/** Returns whether only root can modify or replace the file or directory at this path. */
export function belongsToRoot(path: string): boolean {
  for (let at = realpathSync(path), isTop = true; ; at = dirname(at), isTop = false) {
    const { uid, mode } = statSync(at)
    const isOpen = (mode & WRITABLE_BY_OTHERS) !== 0 && (isTop || (mode & STICKY) === 0)
    if (uid !== 0 || isOpen) return false
    if (at === dirname(at)) return true
  }
}
