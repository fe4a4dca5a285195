/**
 * Marks processes so that the host can tell which object they belong to (SPEC H5). A program may overwrite its arguments and
 * environment, leave its process group and session, and be reparented. PostgreSQL and nginx do all of these. Resource limits,
 * however, are always inherited. The limit on file locks has had no effect since Linux 2.4.25, so its value can be used as the
 * mark.
 */
import { createHash, randomInt } from 'node:crypto'
import { accessSync, constants, existsSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { lockLimitOf, readProcessFile, unlessUnreadable } from '../../base/os/processes.ts'
import type { CommandLine } from './sandbox.ts'

/** The name prefix of working directories. */
export const WORK_PREFIX = 'work-'

export interface ProcessMark {
  /**
   * The full value of the limit for one hosted process, or its leading digits for all processes of a host. Undefined if this
   * host cannot set the limit.
   */
  limit: string | undefined
  /**
   * The working directory, or a prefix that matches several of them. It appears in the environment of any process that has not
   * overwritten its environment.
   */
  directory: string
}

const SHELL = '/bin/sh'
/**
 * A shell script that sets the limit, whose flag is `-w` in some shells and `-x` in others. It also removes the variables that
 * the shell adds.
 */
const SET_LIMIT =
  '{ ulimit -w "$1" || ulimit -x "$1"; } 2>/dev/null; shift; exec env -u PWD -u OLDPWD -u SHLVL -u _ "$@"'
/** Twelve digits identify the host's directory, and six digits identify the hosted process. The combined number is less than 2⁶². */
const LEAST_HOST = 10n ** 11n
const HOSTS = 9n * 10n ** 11n
const PROCESSES = 1_000_000

/** Returns the mark that matches all processes of the host whose private directory is `directory`. */
export function markOfHost(directory: string): ProcessMark {
  return { limit: digitsOf(directory), directory: join(resolve(directory), WORK_PREFIX) }
}

/**
 * Derives the digits from the directory's device and inode. They are therefore the same no matter which path or container the
 * directory is accessed from, but differ for a copy of the directory.
 */
function digitsOf(directory: string): string | undefined {
  const status = statSync(directory, { throwIfNoEntry: false })
  if (process.platform !== 'linux' || status === undefined) return undefined
  const hash = createHash('sha256').update(`${status.dev}:${status.ino}`).digest().readBigUInt64BE()
  return String(LEAST_HOST + (hash % HOSTS))
}

let lastProcess = randomInt(PROCESSES)

/** Returns a new mark for one hosted process. @param directory the host's private directory */
export function markOfProcess(directory: string, workDirectory: string): ProcessMark {
  const host = canMark() ? digitsOf(directory) : undefined
  lastProcess = (lastProcess + 1) % PROCESSES
  return { limit: host && `${host}${String(lastProcess).padStart(6, '0')}`, directory: workDirectory }
}

/**
 * Returns whether marks can be set. Some container images have no shell, and a peer that runs inside an object of another peer
 * must keep the outer peer's mark.
 */
const canMark = (): boolean => existsSync(SHELL) && lockLimitOf(process.pid) === 'unlimited'

/** Wraps a command line so that the process starts with its mark. @throws the system error if the program does not exist */
export function withMark({ limit }: ProcessMark, line: CommandLine): CommandLine {
  if (limit === undefined) return line
  // Check this here, because the shell would report a missing program only as an exit code.
  accessSync(line.command, constants.X_OK)
  return { command: SHELL, args: ['-c', SET_LIMIT, 'sh', limit, line.command, ...line.args] }
}

/** The exit codes with which the shell reports that it could not start the program. */
export const START_FAILED: ReadonlySet<unknown> = new Set([126, 127])

/** Returns whether a hosted process has a mark. Earlier releases did not set marks. Linux only. */
export const isMarked = (pid: number): boolean => lockLimitOf(pid) !== 'unlimited'

/** Returns whether a process carries the given mark. Linux only. */
export function hasMark(pid: number, { limit, directory }: ProcessMark): boolean {
  if (limit !== undefined && lockLimitOf(pid)?.startsWith(limit) === true) return true
  // Fall back to the environment, for nested peers and for releases that did not set the limit. The environment of another
  // user's process cannot be read.
  const environment = readProcessFile(pid, 'environ', 'utf8')
  const start = environment.indexOf(`=${directory}`)
  if (start < 0) return false
  const [rest] = /^[^/\0]*/.exec(environment.slice(start + 1 + directory.length))!
  const path = directory + rest
  // Another peer in a container may use the same path, so check that it is really the same directory.
  return identityOf(path) === identityOf(`/proc/${pid}/root${path}`)
}

const identityOf = (path: string): string | undefined => {
  const status = unlessUnreadable(() => statSync(path))
  return status === null ? undefined : `${status.dev}:${status.ino}`
}
