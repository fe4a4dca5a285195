/** Describes operating system errors in plain words, and recognizes errors caused by resource limits or a full disk. */

import { constants, homedir } from 'node:os'
import { dirname } from 'node:path'
import { errorCode, errorMessage, hasCode } from '../../../src/error-codes.ts'
import { PlacedRefusal, Refusal } from '../../../src/errors.ts'
import type { Remedy } from '../../../src/remedy.ts'

const WORDS: Readonly<Record<string, string>> = {
  ENOENT: 'there is no such file or directory',
  EISDIR: 'it is a directory',
  ENOTDIR: 'a part of the path is not a directory',
  EEXIST: 'it already exists',
  EACCES: 'permission denied',
  EPERM: 'permission denied',
  EROFS: 'the file system is read-only',
  ENOSPC: 'the disk is full',
  EDQUOT: 'the disk quota has been exceeded',
  EADDRINUSE: 'another program is already listening there',
  EADDRNOTAVAIL: 'that address is not currently assigned to this host',
  EAGAIN: 'this user has reached the process limit (see ulimit -u, and TasksMax under systemd)',
  EMFILE: 'this process has reached its open file limit (see ulimit -n)',
  ENFILE: 'this host has reached its open file limit',
  ENOMEM: 'this host is out of memory',
  ECONNREFUSED: 'connection refused',
  EHOSTUNREACH: 'no route to that host',
  ENETUNREACH: 'no route to that network'
}

/** Returns a plain description of an error if its code is known, and its message otherwise. */
export function obstacle(error: unknown): string {
  const { code, message } = error as NodeJS.ErrnoException
  const known = isOverQuota(error) ? 'EDQUOT' : (code ?? /\bE[A-Z]{4,}\b/.exec(message)?.[0])
  return WORDS[known ?? ''] ?? message
}

/** Compares the errno, because Node has no name for EDQUOT and reports "Unknown system error -122". */
const isOverQuota = (error: unknown): boolean => (error as NodeJS.ErrnoException).errno === -constants.errno.EDQUOT

const LIMITS: ReadonlySet<unknown> = new Set(['EAGAIN', 'EMFILE', 'ENFILE', 'ENOMEM'])

/**
 * Returns whether an error was caused by a limit on processes, open files or memory. These errors are temporary and do not
 * indicate a bug in the code.
 */
export function isAtLimit(error: unknown): boolean {
  return error instanceof Error && (LIMITS.has(errorCode(error)) || isAtLimit(error.cause))
}

const SQLITE_FULL = 13

/**
 * Returns whether an error was caused by a full disk or an exceeded quota. These errors are temporary and do not indicate a bug
 * in the code.
 */
export function lacksSpace(error: unknown): boolean {
  if (!(error instanceof Error)) return false
  const { code, errcode, name, cause } = error as NodeJS.ErrnoException & { errcode?: number; cause?: unknown }
  if (code === 'ENOSPC' || isOverQuota(error) || errcode === SQLITE_FULL) return true
  return name === 'NoSpace' || code === 'NoSpace' || lacksSpace(cause)
}

const isDiskFailure = (error: unknown): boolean =>
  error instanceof Error && (hasCode(error, 'EIO', 'EROFS', 'ESTALE') || isDiskFailure(error.cause))

/**
 * Reclassifies a `Usage` refusal as `NoSpace` or `DiskFailure` if the disk caused it. By default, an unusable path is assumed
 * to be a mistake in the command.
 */
export function blamingDisk(error: unknown): unknown {
  if (!(error instanceof Refusal) || error.code !== 'Usage') return error
  const { problem, cause } = error
  if (lacksSpace(cause))
    return new Refusal('NoSpace', problem, { fix: 'free up space on that disk and try again', cause })
  const fix = 'mount the disk read-write or check the system log for disk errors, then try again'
  return isDiskFailure(cause) ? new Refusal('DiskFailure', problem, { fix, cause }) : error
}

/** A `catch` handler that rethrows a full-disk error as `NoSpace`, so that the daemon does not blame the running version. */
export function namingFullDisk(cause: unknown): never {
  const isNamed = cause instanceof Refusal && cause.code === 'NoSpace'
  throw lacksSpace(cause) && !isNamed ? new Refusal('NoSpace', errorMessage(cause), { cause }) : cause
}

/** Returns a `catch` handler that throws a Refusal for a file that cannot be read. */
export function unreadable(path: string, remedy: string | Remedy): (cause: unknown) => never {
  return (cause) => {
    const usual = hasCode(cause, 'EACCES', 'EPERM') ? 'make it readable by the user that runs this program' : remedy
    const fix = path.startsWith('~/')
      ? `"~" is only expanded by a shell; write ${homedir()}${path.slice(1)} instead`
      : usual
    throw new PlacedRefusal('Usage', path, `cannot be read: ${obstacle(cause)}`, { fix, cause })
  }
}

/** Returns a `catch` handler that throws a Refusal for a file that cannot be written. */
export function unwritable(path: string): (cause: unknown) => never {
  return (cause) => {
    // For a new file, ENOENT means that the directory is missing.
    const isLost = hasCode(cause, 'ENOENT')
    const why = isLost ? `there is no directory ${dirname(path)}` : obstacle(cause)
    const fix = isLost ? 'create that directory, or choose another path' : 'fix the cause, or choose another path'
    throw new Refusal('Usage', `${path}: cannot be written: ${why}`, { fix, cause })
  }
}

/** A refusal that names only the kind of its document gets the path instead. */
const DOCUMENTS: ReadonlySet<string> = new Set(['root.json', 'entry', 'statement'])

/** Runs `read`, and adds the file's path to any Refusal that it throws. */
export function ofFile<Result>(path: string, read: () => Result): Result {
  try {
    return read()
  } catch (error) {
    if (!(error instanceof Refusal)) throw error
    const problem = error instanceof PlacedRefusal && DOCUMENTS.has(error.place) ? error.detail : error.problem
    throw new PlacedRefusal(error.code, path, problem, { fix: error.remedy ?? error.fix, cause: error })
  }
}
