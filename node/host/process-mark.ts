/**
 * Which processes belong to an object (SPEC H5). A program may overwrite its arguments and its environment, leave its process group and
 * its session, and lose its parent; PostgreSQL and nginx do all of that. What every process inherits and cannot remove is a resource limit.
 * The one on file locks has no effect since Linux 2.4.25, so that its value is free to be the mark of a hosted process.
 */
import { createHash, randomInt } from 'node:crypto'
import { accessSync, constants, existsSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { readProcessFile, unlessUnreadable } from '../os/processes.ts'
import type { CommandLine } from './sandbox.ts'

/** Prefix of the names of working directories. */
export const WORK_PREFIX = 'work-'

export interface ProcessMark {
  /** All digits of the limit for one hosted process, the first ones for all of a host. Undefined: this host cannot set it. */
  limit: string | undefined
  /** The working directory, or the beginning of several. It is in the environment of a process that has not overwritten it. */
  directory: string
}

const SHELL = '/bin/sh'
/** Two names of one limit, each known to some shells. What shells add to the environment is removed. */
const SET_LIMIT =
  '{ ulimit -w "$1" || ulimit -x "$1"; } 2>/dev/null; shift; exec env -u PWD -u OLDPWD -u SHLVL -u _ "$@"'
/** Twelve digits name the host's directory, six the hosted process. Together they are less than 2⁶². */
const [LEAST_HOST, HOSTS, PROCESSES] = [10n ** 11n, 9n * 10n ** 11n, 1_000_000]

/** @param directory the host's own */
export function markOfHost(directory: string): ProcessMark {
  return { limit: digitsOf(directory), directory: join(resolve(directory), WORK_PREFIX) }
}

/** The same directory has the same digits by every path and in every container, and a copy of it has others. */
function digitsOf(directory: string): string | undefined {
  const status = statSync(directory, { throwIfNoEntry: false })
  if (process.platform !== 'linux' || status === undefined) return undefined
  const hash = createHash('sha256').update(`${status.dev}:${status.ino}`).digest().readBigUInt64BE()
  return String(LEAST_HOST + (hash % HOSTS))
}

let lastProcess = randomInt(PROCESSES)

/** @param directory that of the host */
export function markOfProcess(directory: string, workDirectory: string): ProcessMark {
  const host = canMark() ? digitsOf(directory) : undefined
  lastProcess = (lastProcess + 1) % PROCESSES
  return { limit: host && `${host}${String(lastProcess).padStart(6, '0')}`, directory: workDirectory }
}

/** A peer that belongs to an object of another one keeps the mark of that. Some images have no shell. */
const canMark = (): boolean => existsSync(SHELL) && limitOf(process.pid) === 'unlimited'

/** The command line that starts a process with its mark. @throws the error of the system if there is no such program */
export function withMark({ limit }: ProcessMark, line: CommandLine): CommandLine {
  if (limit === undefined) return line
  // The shell would report it as an exit code.
  accessSync(line.command, constants.X_OK)
  return { command: SHELL, args: ['-c', SET_LIMIT, 'sh', limit, line.command, ...line.args] }
}

/** Exit codes of the shell if the system could not start the program. */
export const START_FAILED: ReadonlySet<unknown> = new Set([126, 127])

/** Undefined if the process is gone, or on a system without this limit. */
function limitOf(pid: number): string | undefined {
  return /^Max file locks +(\w+)/m.exec(readProcessFile(pid, 'limits'))?.[1]
}

/** Whether the daemon that started a hosted process has given it a mark, as older releases do not. Linux only. */
export const isMarked = (pid: number): boolean => limitOf(pid) !== 'unlimited'

/** Linux only. */
export function hasMark(pid: number, { limit, directory }: ProcessMark): boolean {
  if (limit !== undefined && limitOf(pid)?.startsWith(limit) === true) return true
  // Without the limit: the peer is an object's, or ran a release that did not set it. Environments of other users cannot be read.
  const environment = readProcessFile(pid, 'environ', 'utf8')
  const start = environment.indexOf(`=${directory}`)
  if (start < 0) return false
  const [rest] = /^[^/\0]*/.exec(environment.slice(start + 1 + directory.length))!
  const path = directory + rest
  // A container may have a peer at the same path.
  return identityOf(path) === identityOf(`/proc/${pid}/root${path}`)
}

const identityOf = (path: string): string | undefined => {
  const status = unlessUnreadable(() => statSync(path))
  return status === null ? undefined : `${status.dev}:${status.ino}`
}
