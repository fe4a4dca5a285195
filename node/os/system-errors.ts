/** Errors of the operating system in words, for messages (SPEC C11), and which of them mean a limit or a full disk. */

import { constants, homedir } from 'node:os'
import { dirname } from 'node:path'
import { errorCode, errorMessage, hasCode } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'

const WORDS: Readonly<Record<string, string>> = {
  ENOENT: 'there is no such file or directory',
  EISDIR: 'it is a directory',
  ENOTDIR: 'a part of the path is not a directory',
  EEXIST: 'it exists already',
  EACCES: 'permission denied',
  EPERM: 'permission denied',
  EROFS: 'the file system is read-only',
  ENOSPC: 'the disk is full',
  EDQUOT: 'the disk quota is used up',
  EADDRINUSE: 'another program listens there',
  EADDRNOTAVAIL: 'this host does not have that address, or not yet',
  EAGAIN: 'this user may have no more processes (see ulimit -u, and TasksMax under systemd)',
  EMFILE: 'this process may open no more files (see ulimit -n)',
  ENFILE: 'this host may open no more files',
  ENOMEM: 'this host has no memory left',
  ECONNREFUSED: 'connection refused',
  EHOSTUNREACH: 'no route to that host',
  ENETUNREACH: 'no route to that network'
}

/** The cause of an error in words if its code is known, else its message. */
export function obstacle(error: unknown): string {
  const { code, message } = error as NodeJS.ErrnoException
  const known = isOverQuota(error) ? 'EDQUOT' : (code ?? /\bE[A-Z]{4,}\b/.exec(message)?.[0])
  return WORDS[known ?? ''] ?? message
}

/** Node has no name for this error: its code reads "Unknown system error -122". */
const isOverQuota = (error: unknown): boolean => (error as NodeJS.ErrnoException).errno === -constants.errno.EDQUOT

const LIMITS: ReadonlySet<unknown> = new Set(['EAGAIN', 'EMFILE', 'ENFILE', 'ENOMEM'])

/** Whether an error means a limit on processes, open files or memory, which is temporary and no fault of the failing code. */
export function isAtLimit(error: unknown): boolean {
  return error instanceof Error && (LIMITS.has(errorCode(error)) || isAtLimit(error.cause))
}

const SQLITE_FULL = 13

/** Whether an error means a full disk or a used-up quota, which is temporary and no fault of the failing code. */
export function lacksSpace(error: unknown): boolean {
  if (!(error instanceof Error)) return false
  const { code, errcode, name, cause } = error as NodeJS.ErrnoException & { errcode?: number; cause?: unknown }
  if (code === 'ENOSPC' || isOverQuota(error) || errcode === SQLITE_FULL) return true
  return name === 'NoSpace' || code === 'NoSpace' || lacksSpace(cause)
}

const isDiskFailure = (error: unknown): boolean =>
  error instanceof Error && (hasCode(error, 'EIO', 'EROFS', 'ESTALE') || isDiskFailure(error.cause))

/** A path that cannot be used is usually a mistake in the command, and is refused as `Usage`. This corrects that where the disk is at fault. */
export function blamingDisk(error: unknown): unknown {
  if (!(error instanceof Refusal) || error.code !== 'Usage') return error
  const { problem, cause } = error
  if (lacksSpace(cause)) return new Refusal('NoSpace', problem, { fix: 'free space on that disk and try again', cause })
  const fix = "mount the disk for writing, or see the system's log for its fault, and try again"
  return isDiskFailure(cause) ? new Refusal('DiskFailure', problem, { fix, cause }) : error
}

/** For `catch`: names a full disk `NoSpace`, so that the daemon does not blame the version that was running. */
export function namingFullDisk(cause: unknown): never {
  const isNamed = cause instanceof Refusal && cause.code === 'NoSpace'
  throw lacksSpace(cause) && !isNamed ? new Refusal('NoSpace', errorMessage(cause), { cause }) : cause
}

/** For `catch`: refuses a file that cannot be read. */
export function unreadable(path: string, remedy: string): (cause: unknown) => never {
  return (cause) => {
    const usual = obstacle(cause) === WORDS['EACCES'] ? 'let the user that runs this program read it' : remedy
    const fix = path.startsWith('~/') ? `only shells replace "~"; write ${homedir()}${path.slice(1)}` : usual
    throw new Refusal('Usage', `${path}: cannot be read: ${obstacle(cause)}`, { fix, cause })
  }
}

/** For `catch`: refuses a file that cannot be written. */
export function unwritable(path: string): (cause: unknown) => never {
  return (cause) => {
    // For a new file this code means that its directory is missing.
    const isLost = hasCode(cause, 'ENOENT')
    const why = isLost ? `there is no directory ${dirname(path)}` : obstacle(cause)
    const fix = isLost ? 'create it, or give another name' : 'give another name, or remove the obstacle'
    throw new Refusal('Usage', `${path}: cannot be written: ${why}`, { fix, cause })
  }
}

/** Runs `read` on the contents of a file, and names the file in its refusals. */
export function ofFile<Result>(path: string, read: () => Result): Result {
  try {
    return read()
  } catch (error) {
    if (!(error instanceof Refusal)) throw error
    // The name of the file replaces the expected kind at the beginning of the message.
    const problem = error.problem.replace(/^(root\.json|entry|statement): /, '')
    throw new Refusal(error.code, `${path}: ${problem}`, { fix: error.fix, cause: error })
  }
}
