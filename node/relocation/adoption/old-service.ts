/**
 * The service that had the data before the peer (SPEC Z5). The operator's commands stop and start it; whether it has stopped is
 * seen by its port and by its open files, not by their exit codes.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, readFileSync, statSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import type { Owner } from '../../files/owner-rights.ts'
import { holdersOf } from '../../os/listening-ports.ts'
import { type OpenFile, openFilesBelow } from '../../os/open-files.ts'
import { creatorOf, processIds, readProcessFile } from '../../os/processes.ts'

/** Commands of a shell. `disable` keeps the service from starting by itself, and `enable` lifts that. */
export interface Commands {
  stop: string
  disable: string
  enable: string
  start: string
}

const POLL_MS = 25
/** Runs a command of the operator. @returns how it failed, with the last line that it wrote */
export async function runCommand(command: string, log: string): Promise<string | undefined> {
  // A service that the command starts outlives this process, and goes on writing to the file.
  const output = openSync(log, 'w', 0o600)
  const child = spawn(command, { shell: true, detached: true, stdio: ['ignore', output, output] })
  closeSync(output)
  const [code, signal] = (await once(child, 'exit')) as [number | null, string | null]
  if (code === 0) return undefined
  const said = readFileSync(log, 'utf8').trim().split('\n').at(-1)
  return `${signal ?? `exit code ${code}`}${said === '' ? '' : `: ${said}`}`
}

/** Why it cannot be seen here whether a process has files below these paths open; undefined if it can. */
export function hiddenProcesses(paths: readonly string[]): string | undefined {
  if (process.platform !== 'linux') return 'this system does not show which processes have files open'
  const user = process.getuid?.()
  if (user === 0 || paths.every((path) => statSync(path).uid === user)) return undefined
  return 'the data belongs to another user, whose processes only root can look into'
}

export const openFileText = ({ pid, name, file }: OpenFile): string => `process ${pid} (${name}) has ${file} open`

/** The systemd unit to which a process belongs; undefined if it has ended, or belongs to none. */
export function unitOf(pid: number): string | undefined {
  const groups = readProcessFile(pid, 'cgroup', 'utf8')
  // With both versions of control groups mounted only one has a line with the unit.
  return /\/([^/\n]+\.service)(?:\/|$)/m.exec(groups)?.[1]
}

/** Processes of a unit. One with `KillMode=process` leaves some when it stops. */
export const processesOfUnit = (unit: string): number[] => processIds().filter((pid) => unitOf(pid) === unit)

/**
 * The user of a service that runs, to whom its new files belong: a directory of root may be open to its group. Undefined if root runs
 * it, or if it cannot be found.
 */
export function userOfService(paths: readonly string[], port: number | null, unit?: string): Owner | undefined {
  if (process.geteuid?.() !== 0 || process.platform !== 'linux') return undefined
  const writers = openFilesBelow(paths, true)
  const found = [
    ...writers.map(({ pid }) => pid),
    ...(port === null ? [] : holdersOf(port).map(({ pid }) => pid)),
    ...(unit === undefined ? [] : processesOfUnit(unit))
  ]
  // Servers that fork have a process of root, too.
  return found.map(creatorOf).find((owner) => owner !== null && owner.uid !== 0) ?? undefined
}

/**
 * Waits until the service has ended.
 *
 * @param remains what there still is of it, as clauses
 * @throws Refusal with the first of them
 */
export async function untilStopped(remains: () => Promise<string[]>, boundMs: number): Promise<void> {
  const end = performance.now() + boundMs
  for (;;) {
    const [first] = await remains()
    if (first === undefined) return
    if (performance.now() > end)
      throw new Refusal('Usage', `the service has not stopped: ${first}`, {
        fix: 'correct --stop, or end that process'
      })
    await pause(POLL_MS)
  }
}
