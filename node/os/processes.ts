/** Processes of the host: which there are, which of them have ended, and signals to them. Most of it reads /proc of Linux. */

import { execFile } from 'node:child_process'
import { accessSync, constants, readdirSync, readFileSync, readlinkSync, statSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { promisify } from 'node:util'
import { errorCode, hasCode } from '../../src/error-codes.ts'
import { isAtLimit } from './system-errors.ts'

const run = promisify(execFile)

/** What `/proc/PID/stat` says of a process. */
export interface ProcessStatus {
  /** `R`, `S`, `T` when it is stopped, `Z` when it has ended … */
  state: string
  parent: number
  group: number
  /** Flags of the kernel. */
  flags: number
  /** Processor time of the process and of its ended children, in ticks. */
  ticks: number
  /** Ticks from the start of the system to that of the process. */
  started: string
}

/** Linux only. @param task a process (`12`) or one of its threads (`12/task/13`) @returns null if it is gone */
export function statusOf(task: number | string): ProcessStatus | null {
  const text = unlessGone(() => readFileSync(`/proc/${task}/stat`, 'latin1'))
  if (text === null) return null
  // The name in parentheses may contain anything.
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ')
  const ticks = fields.slice(11, 15).reduce((sum, field) => sum + Number(field), 0)
  const [parent, group, flags] = [fields[1], fields[2], fields[6]].map(Number) as [number, number, number]
  return { state: fields[0]!, parent, group, flags, ticks, started: fields[19]! }
}

/** Linux only. */
export const processIds = (): number[] =>
  readdirSync('/proc')
    .map(Number)
    .filter((pid) => pid > 0)

/** The threads of a process; none if it is gone. Linux only. */
export const tasksOf = (pid: number): string[] =>
  (unlessGone(() => readdirSync(`/proc/${pid}/task`)) ?? []).map((task) => `${pid}/task/${task}`)

/** A process and its descendants, itself first. Linux only. */
export function familyOf(pid: number): number[] {
  const family = [pid]
  for (const member of family) {
    for (const task of tasksOf(member)) {
      const children = unlessGone(() => readFileSync(`/proc/${task}/children`, 'utf8'))
      family.push(...(children ?? '').split(' ').filter(Boolean).map(Number))
    }
  }
  return family
}

/** Flag of the kernel for a thread that is ending, which will not run its program again. */
const PF_EXITING = 4

/** Whether no thread of a process will run its program again, although the system may still be freeing its memory. Linux only. */
export const isEnding = (pid: number): boolean =>
  tasksOf(pid).every((task) => ((statusOf(task)?.flags ?? PF_EXITING) & PF_EXITING) !== 0)

/** Whether no thread of a process runs. Linux only. */
export const isStopped = (pid: number): boolean =>
  tasksOf(pid).every((task) => 'TtZX'.includes(statusOf(task)?.state ?? 'X'))

/** When a process started, in a unit of the system; null if it has ended, or is a zombie. */
export async function startTimeOf(pid: number): Promise<string | null> {
  if (process.platform !== 'linux') return await askPs('lstart', pid)
  const status = statusOf(pid)
  // A zombie without threads has no open files, and its parent may never wait for it.
  if (status === null || (status.state === 'Z' && tasksOf(pid).length <= 1)) return null
  return `${bootId()}/${status.started}`
}

/** Differs after each start of the system. Linux only. */
export const bootId = (): string => readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()

/** A file of a process in /proc. It is empty if the process has exited, or if this user may not look into it. Linux only. */
export const readProcessFile = (pid: number | 'self', name: string, encoding: BufferEncoding = 'latin1'): string =>
  unlessUnreadable(() => readFileSync(`/proc/${pid}/${name}`, encoding)) ?? ''

/** The same for the target of a symlink there, such as `cwd`. */
export const readProcessLink = (pid: number | 'self', name: string, encoding: BufferEncoding = 'utf8'): string =>
  unlessUnreadable(() => readlinkSync(`/proc/${pid}/${name}`, encoding)) ?? ''

export const nameOf = (pid: number): string => readProcessFile(pid, 'comm', 'utf8').trim() || '?'

/** The resident memory of a process in bytes, or 0 if it has exited. Linux only. */
export const residentOf = (pid: number): number =>
  1024 * Number(/^VmRSS:\s+(\d+) kB$/m.exec(readProcessFile(pid, 'status'))?.[1] ?? 0)

/** The user that has started a process; null if it has ended. Linux only. */
export function userOf(pid: number): number | null {
  const [, user] = /^Uid:\s+(\d+)/m.exec(readProcessFile(pid, 'status')) ?? []
  return user === undefined ? null : Number(user)
}

/** To whom the files belong that a process makes; null if it has ended. Linux only. */
export function creatorOf(pid: number): { uid: number; gid: number } | null {
  const text = readProcessFile(pid, 'status')
  // Real, effective and saved ones come first.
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

/** For systems other than Linux. */
export async function askPs(field: string, pid: number): Promise<string | null> {
  try {
    const { stdout } = await run('ps', ['-o', `${field}=`, '-p', String(pid)])
    return stdout.trim() || null
  } catch (error) {
    // Exit code 1 of ps means that there is no such process.
    if ((error as { code?: unknown }).code === 1) return null
    throw error
  }
}

/** Sends a signal to a process, or to a group (a negative id), that may have ended. */
export function signal(pid: number, name: NodeJS.Signals): void {
  unlessGone(() => process.kill(pid, name))
}

/** Kills a process group by its leader. The group may have ended already. */
export const killGroup = (pid: number): void => signal(-pid, 'SIGKILL')

/** Synchronous, since /proc answers at once and the thread pool would take longer. */
export function unlessGone<T>(read: () => T): T | null {
  try {
    return read()
  } catch (error) {
    if (isGone(error)) return null
    throw error
  }
}

/** Other users' processes hide most, and the system does not tell paths longer than a page. */
const HIDDEN: ReadonlySet<unknown> = new Set(['EACCES', 'EPERM', 'ENAMETOOLONG'])

/** The same where the process may belong to another user. */
export function unlessUnreadable<T>(read: () => T): T | null {
  try {
    return unlessGone(read)
  } catch (error) {
    if (HIDDEN.has(errorCode(error))) return null
    throw error
  }
}

/** The mounts of a process that has ended, and is still listed, are an invalid argument (EINVAL). */
const isGone = (error: unknown): boolean => hasCode(error, 'ENOENT', 'ESRCH', 'EINVAL')

/** A moment, by the processes and threads that the system had started until then. */
export interface TaskCounts {
  /** How many it had started. */
  readonly started: number
  /** How many there were. */
  readonly alive: number
  /** The id that it gave last. */
  readonly pid: number
}

/** Undefined on other systems than Linux, and where /proc does not have them. */
export function taskCounts(): TaskCounts | undefined {
  if (process.platform !== 'linux') return undefined
  const read = (file: string): string => unlessUnreadable(() => readFileSync(file, 'latin1')) ?? ''
  const [, started] = /^processes (\d+)$/m.exec(read('/proc/stat')) ?? []
  const [, alive, pid] = /\/(\d+) (\d+)/.exec(read('/proc/loadavg')) ?? []
  // Some systems have these files without the figures.
  if (started === undefined || alive === undefined || Number(pid) === 0) return undefined
  return { started: Number(started), alive: Number(alive), pid: Number(pid) }
}

/** The first ids are not given again. */
const RESERVED_IDS = 300

/**
 * Ids that the system may have given since a moment: it gives them in order, begins again at the highest, and skips those in use.
 *
 * @param started how many processes and threads it has started until now
 */
export function idsSince(since: TaskCounts, started: number, highest: number): (pid: number) => boolean {
  const most = started - since.started + since.alive + RESERVED_IDS
  return (pid) => (pid - since.pid + highest) % highest <= most
}

/** The same until now; all ids without a moment. */
export function recentIds(since: TaskCounts | undefined): (pid: number) => boolean {
  const now = since && taskCounts()
  if (since === undefined || now === undefined) return () => true
  const highest = Number(unlessUnreadable(() => readFileSync('/proc/sys/kernel/pid_max', 'latin1')))
  return highest === 0 ? () => true : idsSince(since, now.started, highest)
}
