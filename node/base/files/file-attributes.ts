/**
 * Copies the metadata of a file (SPEC H8): its owner, mode, timestamps, `user.*` attributes and access control lists (ACLs).
 * All operations use file descriptors, so they cannot affect a different file that has since been given the same name.
 */
import { fchmodSync, fchownSync, futimesSync, lutimesSync, type Stats } from 'node:fs'
import { obstacle } from '../os/system-errors.ts'
import { shownPath } from './byte-paths.ts'
import { type FileCalls, fileCalls } from './file-calls.ts'
import type { HeldFile } from './held-directory.ts'
import type { Owner } from './owner-rights.ts'

/** The extended attributes that are copied. The system manages all other attributes itself. */
const KEPT = /^(user\.|system\.posix_acl_)/
const ACL = 'system.posix_acl_'

/** The tolerance for comparing timestamps, in milliseconds. Timestamps are preserved to the microsecond. */
const LEAST_MS = 0.002
/** The setuid and setgid bits. */
const SETUID = 0o6000

/**
 * The mark of an unfinished copy. Root creates new entries with the sticky bit and no group or other permissions, a combination
 * that does not occur otherwise. This lets the next pass distinguish a copy that was interrupted before `chown` from a file
 * that really belongs to root.
 */
export const UNFINISHED = 0o1000
export const isUnfinished = ({ uid, mode }: Stats): boolean => uid === 0 && (mode & 0o1077) === UNFINISHED

export const hasSameTime = (a: Pick<Stats, 'mtimeMs'>, b: Pick<Stats, 'mtimeMs'>): boolean =>
  Math.abs(a.mtimeMs - b.mtimeMs) <= LEAST_MS

export interface Wanted {
  status: Stats
  /** The owner to set, or undefined to keep the current owner. */
  owner: Owner | undefined
  /** Whether a file keeps the setuid and setgid bits of its source. */
  keepsSetuid: boolean
}

/**
 * Gives a copy the metadata of its source.
 * @param now the current status of the copy
 * @param refused called for each kind of metadata that cannot be preserved
 * @returns whether anything was changed
 */
export function copyAttributes(
  { descriptor: original }: HeldFile,
  { descriptor: copy }: HeldFile,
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
  // Set the owner before the mode, because changing the owner clears the setuid bit. The user and the group are set in one
  // call: if this pass were interrupted between two calls, the file would no longer belong to root, and the next pass would not
  // correct its group. The second call sets only the group, in case the user is unchanged or cannot be set.
  if (uid !== now.uid) attempt('the owner', () => fchownSync(copy, uid, gid))
  if (gid !== now.gid) attempt('the group', () => fchownSync(copy, -1, gid))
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
    if (!wanted.includes(name)) attempt(`the absence of the attribute ${name}`, () => calls.removeAttribute(copy, name))
}

/** Records metadata that could not be preserved. Each kind is recorded once, because the same failure usually affects every file. */
export function noteUnkept(unkept: Map<string, string>, what: string, path: string, cause: unknown): void {
  if (!unkept.has(what))
    unkept.set(what, `${shownPath(path)}: the copy could not preserve ${what} (${obstacle(cause)})`)
}

/** Sets the times of an entry by its path, without following a symlink. */
export const copyTimes = ({ atimeMs, mtimeMs }: Stats, path: string | Buffer): void =>
  lutimesSync(path, secondsOf(atimeMs), secondsOf(mtimeMs))

/** Converts milliseconds to seconds for `utimes`. Node mishandles negative numbers, but accepts times before 1970 as strings. */
const secondsOf = (ms: number): number | string => (ms < 0 ? String(ms / 1000) : ms / 1000)
