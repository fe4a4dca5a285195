/**
 * Root in directories of other users. Their owners can replace a file by a link at any moment, so root reads and writes there with
 * their rights, and trusts only what lies where only root can write.
 */

import { realpathSync, type Stats, statSync } from 'node:fs'
import { dirname } from 'node:path'
import { hasCode } from '../../src/error-codes.ts'

const WRITABLE_BY_OTHERS = 0o022
/** In such a directory users can replace only what is theirs. */
const STICKY = 0o1000

export type Owner = Pick<Stats, 'uid' | 'gid'>

/**
 * Does something with the rights of a user, if root runs this program. The rights are those of the whole process, so it must be
 * synchronous.
 */
export function withRightsOf<T>(owner: Owner, act: () => T): T {
  const giveBack = takeRightsOf(owner)
  try {
    return act()
  } finally {
    giveBack()
  }
}

/** For a program that does nothing else meanwhile. @returns how to be root again */
export function takeRightsOf({ uid, gid }: Owner): () => void {
  if (uid === 0 || process.geteuid?.() !== 0) return () => undefined
  const [group, groups] = [process.getegid!(), process.getgroups!()]
  process.setgroups!([gid])
  process.setegid!(gid)
  process.seteuid!(uid)
  return () => {
    process.seteuid!(0)
    process.setegid!(group)
    process.setgroups!(groups)
  }
}

/** Whether a user can enter a directory. Only root may go through the directories above some volumes of containers. */
export const canReach = (owner: Owner, directory: string): boolean =>
  withRightsOf(owner, () => {
    try {
      return statSync(directory).isDirectory()
    } catch (error) {
      if (!hasCode(error, 'EACCES')) throw error
      return false
    }
  })

/** Whether only root can change what lies at this path, or put something else there. */
export function belongsToRoot(path: string): boolean {
  for (let at = realpathSync(path), isTop = true; ; at = dirname(at), isTop = false) {
    const { uid, mode } = statSync(at)
    const isOpen = (mode & WRITABLE_BY_OTHERS) !== 0 && (isTop || (mode & STICKY) === 0)
    if (uid !== 0 || isOpen) return false
    if (at === dirname(at)) return true
  }
}
