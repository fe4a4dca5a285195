/**
 * What a file has beside its contents (SPEC H8): owner, mode, times, attributes of users (`user.*`) and access lists (ACL). All is read
 * and written through open files, so that nothing happens to another one that has taken the name.
 */
import { fchmodSync, fchownSync, futimesSync, type Stats } from 'node:fs'
import { type FileCalls, fileCalls } from './file-calls.ts'
import type { Owner } from './owner-rights.ts'

/** Other attributes belong to the system, which sets them by itself. */
const KEPT = /^(user\.|system\.posix_acl_)/
const ACL = 'system.posix_acl_'

/** Times are kept to the microsecond, ms. */
const LEAST_MS = 0.002
/** With these a program runs with the rights of the file's owner or group. */
const SETUID = 0o6000

/**
 * Root makes files and directories with the sticky bit and no rights of others, which nothing else has. So the next copy tells one that
 * was interrupted before it got its owner from one that is meant to be root's.
 */
export const UNFINISHED = 0o1000
export const isUnfinished = ({ uid, mode }: Stats): boolean => uid === 0 && (mode & 0o1077) === UNFINISHED

export const hasSameTime = (a: Stats, b: Stats): boolean => Math.abs(a.mtimeMs - b.mtimeMs) <= LEAST_MS

export interface Wanted {
  status: Stats
  /** Undefined: the one that it has. */
  owner: Owner | undefined
  /** Whether it may let programs run with the rights of its owner, as the original does. */
  keepsSetuid: boolean
}

/**
 * Gives a copy what its original has beside the contents.
 *
 * @param now status of the copy
 * @param refused called with what the system does not let it have
 * @returns whether anything was changed
 */
export function copyAttributes(
  original: number,
  copy: number,
  { status, owner, keepsSetuid }: Wanted,
  now: Stats,
  refused: (what: string, cause: unknown) => void
): boolean {
  let isChanged = false
  const attempt = (what: string, change: () => void): void => {
    try {
      change()
      isChanged = true
    } catch (cause) {
      refused(what, cause)
    }
  }
  const { uid, gid } = owner ?? now
  // First, since it takes rights from the mode.
  if (uid !== now.uid) attempt('the owner', () => fchownSync(copy, uid, now.gid))
  if (gid !== now.gid) attempt('the group', () => fchownSync(copy, uid === now.uid ? now.uid : uid, gid))
  const calls = fileCalls()
  if (calls !== undefined) copyUserAttributes(calls, original, copy, attempt)
  const mode = status.mode & (keepsSetuid || status.isDirectory() ? 0o7777 : ~SETUID & 0o7777)
  if (isChanged || (now.mode & 0o7777) !== mode) attempt('the mode', () => fchmodSync(copy, mode))
  if (isChanged || !hasSameTime(now, status))
    attempt('the time', () => futimesSync(copy, secondsOf(status.atimeMs), secondsOf(status.mtimeMs)))
  return isChanged
}

function copyUserAttributes(
  calls: FileCalls,
  original: number,
  copy: number,
  attempt: (what: string, change: () => void) => void
): void {
  const wanted = calls.attributes(original).filter((name) => KEPT.test(name))
  const held = calls.attributes(copy).filter((name) => KEPT.test(name))
  for (const name of wanted) {
    const value = calls.attribute(original, name)
    if (value === undefined || calls.attribute(copy, name)?.equals(value) === true) continue
    const what = name.startsWith(ACL) ? 'the access list (ACL)' : `the attribute ${name}`
    attempt(what, () => calls.setAttribute(copy, name, value))
  }
  for (const name of held)
    if (!wanted.includes(name)) attempt(`the lack of ${name}`, () => calls.removeAttribute(copy, name))
}

/** Node takes a negative number for a mistake, and the text of one for a time before 1970. */
export const secondsOf = (ms: number): number | string => (ms < 0 ? String(ms / 1000) : ms / 1000)
