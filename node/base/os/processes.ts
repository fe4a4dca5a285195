/** Lists, inspects and signals the processes of this host. Most functions read Linux's /proc. */

import { execFile } from 'node:child_process'
import { accessSync, constants, readdirSync, readFileSync, readlinkSync, statSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { promisify } from 'node:util'
import { hasCode, unlessCode } from '../../../src/error-codes.ts'
import { isAtLimit } from './system-errors.ts'

/** Runs a program without a shell, and resolves with its output. Rejects if the program fails. */
export const runProgram = promisify(execFile)

/** The fields of `/proc/PID/stat`. */
export interface ProcessStatus {
  /** The state letter, such as `R` (running), `S` (sleeping), `T` (stopped) or `Z` (zombie). */
  state: string
  parent: number
  group: number
  session: number
  /** Whether the process has a controlling terminal. */
  hasTerminal: boolean
  /** The kernel's `PF_*` flags. */
  flags: number
  /** The CPU time of the process and its exited children, in clock ticks. */
  ticks: number
  /** The minor page faults of its exited children. */
  childFaults: number
  /** The start time of the process, in clock ticks since boot. */
  started: string
}

/** Returns the status of a task, or null if it is gone. Linux only. @param task a process (`12`) or one of its threads (`12/task/13`) */
export function statusOf(task: number | string): ProcessStatus | null {
  const text = unlessGone(() => readFileSync(`/proc/${task}/stat`, 'latin1'))
  if (text === null) return null
  // Skip past the process name, which is in parentheses and may contain any character.
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ')
  const ticks = fields.slice(11, 15).reduce((sum, field) => sum + Number(field), 0)
  const [parent, group, flags] = [fields[1], fields[2], fields[6]].map(Number) as [number, number, number]
  const session = Number(fields[3])
  const hasTerminal = fields[4] !== '0'
  const childFaults = Number(fields[8])
  return { state: fields[0]!, parent, group, session, hasTerminal, flags, ticks, childFaults, started: fields[19]! }
}

/** Returns the PIDs of all processes. Linux only. */
export const processIds = (): number[] =>
  readdirSync('/proc')
    .map(Number)
    .filter((pid) => pid > 0)

/** Returns the threads of a process, or an empty list if it is gone. Linux only. */
export const tasksOf = (pid: number): string[] =>
  (unlessGone(() => readdirSync(`/proc/${pid}/task`)) ?? []).map((task) => `${pid}/task/${task}`)

/** Returns the children of a process. Those of one thread are in the order of their starts. Linux only. */
export const childrenOf = (pid: number): number[] =>
  tasksOf(pid).flatMap((task) => {
    const children = unlessGone(() => readFileSync(`/proc/${task}/children`, 'utf8'))
    return (children ?? '').split(' ').filter(Boolean).map(Number)
  })

/** Returns a process followed by its descendants. Linux only. */
export function familyOf(pid: number): number[] {
  const family = [pid]
  for (const member of family) family.push(...childrenOf(member))
  return family
}

/** The kernel flag of a thread that is exiting and will never run user code again. */
const PF_EXITING = 4

/** Returns whether all threads of a process are exiting or gone, although the kernel may still be freeing its memory. Linux only. */
export const isEnding = (pid: number): boolean =>
  tasksOf(pid).every((task) => ((statusOf(task)?.flags ?? PF_EXITING) & PF_EXITING) !== 0)

/** Returns whether all threads of a process are stopped or have exited. Linux only. */
export const isStopped = (pid: number): boolean =>
  tasksOf(pid).every((task) => 'TtZX'.includes(statusOf(task)?.state ?? 'X'))

/** Returns an opaque value for the start time of a process, or null if it has exited or is a zombie. */
export async function startTimeOf(pid: number): Promise<string | null> {
  if (process.platform !== 'linux') return await askPs('lstart', pid)
  const status = statusOf(pid)
  // Treat a zombie without other threads as gone. It has no open files, and its parent may never reap it.
  if (status === null || (status.state === 'Z' && tasksOf(pid).length <= 1)) return null
  return `${bootId()}/${status.started}`
}

/** Returns an ID that changes with every boot. Linux only. */
export const bootId = (): string => readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()

/** Reads a process's file in /proc. Returns an empty string if the process has exited or this user may not inspect it. Linux only. */
export const readProcessFile = (pid: number | 'self', name: string, encoding: BufferEncoding = 'latin1'): string =>
  unlessUnreadable(() => readFileSync(`/proc/${pid}/${name}`, encoding)) ?? ''

/** Like `readProcessFile`, but reads the target of a symlink such as `cwd`. */
export const readProcessLink = (pid: number | 'self', name: string, encoding: BufferEncoding = 'utf8'): string =>
  unlessUnreadable(() => readlinkSync(`/proc/${pid}/${name}`, encoding)) ?? ''

/** Returns the file lock limit of a process, or undefined if the process is gone or the system has no such limit. */
export const lockLimitOf = (pid: number): string | undefined =>
  /^Max file locks +(\w+)/m.exec(readProcessFile(pid, 'limits'))?.[1]

export const nameOf = (pid: number): string => readProcessFile(pid, 'comm', 'utf8').trim() || '?'

/** The resident memory of a process in bytes, or 0 if it has exited. Linux only. */
export const residentOf = (pid: number): number =>
  1024 * Number(/^VmRSS:\s+(\d+) kB$/m.exec(readProcessFile(pid, 'status'))?.[1] ?? 0)

/** Returns the real user ID of a process, or null if it has exited. Linux only. */
export function userOf(pid: number): number | null {
  const [, user] = /^Uid:\s+(\d+)/m.exec(readProcessFile(pid, 'status')) ?? []
  return user === undefined ? null : Number(user)
}

/** Returns the user and group that own the files a process creates, or null if it has exited. Linux only. */
export function creatorOf(pid: number): { uid: number; gid: number } | null {
  const text = readProcessFile(pid, 'status')
  // The file system ID is the fourth value, after the real, effective and saved IDs.
  const [uid, gid] = ['Uid', 'Gid'].map((name) => new RegExp(`^${name}:(?:\\s+\\d+){3}\\s+(\\d+)`, 'm').exec(text)?.[1])
  return uid === undefined ? null : { uid: Number(uid), gid: Number(gid) }
}

export function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK)
    return statSync(path).isFile()
  } catch (error) {
    if (isAtLimit(error) || hasCode(error, 'EIO')) throw error
    return false
  }
}

/** The path of a program in a list of directories, or null if none of them has it. */
export const findProgram = (name: string, directories = process.env['PATH'] ?? ''): string | null =>
  directories
    .split(delimiter)
    .map((directory) => join(directory, name))
    .find(isExecutable) ?? null

/** Reads a field of a process with `ps`, for systems other than Linux. Returns null if the process does not exist. */
export async function askPs(field: string, pid: number): Promise<string | null> {
  try {
    const { stdout } = await runProgram('ps', ['-o', `${field}=`, '-p', String(pid)])
    return stdout.trim() || null
  } catch (error) {
    // Exit code 1 of ps means that there is no such process.
    if ((error as { code?: unknown }).code === 1) return null
    throw error
  }
}

/** Sends a signal to a process, or to a process group if `pid` is negative. It does nothing if the target has exited. */
export function signal(pid: number, name: NodeJS.Signals): void {
  unlessGone(() => process.kill(pid, name))
}

/** Kills a process group, given the PID of its leader. Does nothing if the group has already exited. */
export const killGroup = (pid: number): void => signal(-pid, 'SIGKILL')

/** The errors for a process that is gone. Reading the mounts of a zombie process fails with EINVAL. */
const GONE = ['ENOENT', 'ESRCH', 'EINVAL']
/** The errors for unreadable /proc entries: the process belongs to another user, or a path is longer than a memory page. */
const HIDDEN = ['EACCES', 'EPERM', 'ENAMETOOLONG']

/**
 * Runs `read`, and returns null if the process is gone. The read is synchronous, because reading /proc directly is faster than
 * using the thread pool.
 */
export const unlessGone = <T>(read: () => T): T | null => unlessCode(read, null, ...GONE)

/** Like `unlessGone`, but also returns null if the entry cannot be read, as with another user's process. */
export const unlessUnreadable = <T>(read: () => T): T | null => unlessCode(read, null, ...GONE, ...HIDDEN)

/** A snapshot of the kernel's task counters. It is used to tell which PIDs may have been assigned since the snapshot was taken. */
export interface TaskCounts {
  /** The number of processes and threads started since boot. */
  readonly started: number
  /** The number of processes and threads that currently exist. */
  readonly alive: number
  /** The most recently assigned PID. */
  readonly pid: number
}

/** Returns the current task counters, or undefined if the system does not provide them. */
export function taskCounts(): TaskCounts | undefined {
  if (process.platform !== 'linux') return undefined
  const read = (file: string): string => unlessUnreadable(() => readFileSync(file, 'latin1')) ?? ''
  const [, started] = /^processes (\d+)$/m.exec(read('/proc/stat')) ?? []
  const [, alive, pid] = /\/(\d+) (\d+)/.exec(read('/proc/loadavg')) ?? []
  // Some systems provide these files but omit the numbers.
  if (started === undefined || alive === undefined || Number(pid) === 0) return undefined
  return { started: Number(started), alive: Number(alive), pid: Number(pid) }
}

/** The kernel skips the PIDs below this value when it wraps around. */
const RESERVED_IDS = 300

/**
 * Returns a predicate for the PIDs that may have been assigned since a snapshot. The kernel assigns PIDs in order, wraps around
 * at `highest`, and skips PIDs that are in use.
 * @param started the current number of processes and threads started since boot
 */
export function idsSince(since: TaskCounts, started: number, highest: number): (pid: number) => boolean {
  const most = started - since.started + since.alive + RESERVED_IDS
  return (pid) => (pid - since.pid + highest) % highest <= most
}

/** Like `idsSince`, with the current counters. Without a snapshot, the predicate accepts all PIDs. */
export function recentIds(since: TaskCounts | undefined): (pid: number) => boolean {
  const now = since && taskCounts()
  if (since === undefined || now === undefined) return () => true
  const highest = Number(unlessUnreadable(() => readFileSync('/proc/sys/kernel/pid_max', 'latin1')))
  return highest === 0 ? () => true : idsSince(since, now.started, highest)
}

/** Makes a process and its children the kernel's first choice if memory runs out. */
export function offerToOomKiller(pid: number): void {
  unlessCode(() => writeFileSync(`/proc/${pid}/oom_score_adj`, '1000'), undefined, 'ENOENT', 'EACCES', 'EPERM', 'EROFS')
}
