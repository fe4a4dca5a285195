/**
 * Controls the service that owned the data before the adoption (SPEC Z5). The operator's commands stop and start it. Whether it
 * has stopped is determined from its port and its open files, not from the exit codes of those commands.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, readFileSync, statSync } from 'node:fs'
import { Refusal } from '../../../src/errors.ts'
import type { Owner } from '../../base/files/owner-rights.ts'
import { holdersOf } from '../../base/os/listening-ports.ts'
import { type OpenFile, openFilesBelow } from '../../base/os/open-files.ts'
import { pollUntil } from '../../base/os/polling.ts'
import { creatorOf, processIds, readProcessFile } from '../../base/os/processes.ts'

/** The shell commands that control the service. `disable` keeps it from starting automatically, and `enable` reverses that. */
export interface Commands {
  stop: string
  disable: string
  enable: string
  start: string
}

const POLL_MS = 25
/** Runs one of the operator's commands. If it fails, returns its exit status and its last line of output. */
export async function runCommand(command: string, log: string): Promise<string | undefined> {
  // Send the output to a file rather than a pipe, because a service that the command starts outlives this process.
  const output = openSync(log, 'w', 0o600)
  const child = spawn(command, { shell: true, detached: true, stdio: ['ignore', output, output] })
  closeSync(output)
  const [code, signal] = (await once(child, 'exit')) as [number | null, string | null]
  if (code === 0) return undefined
  const said = readFileSync(log, 'utf8').trim().split('\n').at(-1)
  return `${signal ?? `exit code ${code}`}${said === '' ? '' : `: ${said}`}`
}

/**
 * Checks that this process can see who has the service's files open. Otherwise it could miss a process that still writes to them
 * after the last copy.
 * @returns a note if only the port can show that the service has stopped, and no account could see more
 * @throws Refusal
 */
export function checkVisible(paths: readonly string[], port: number | null): string[] {
  const byHand = 'stop and disable the service yourself, and pass --stopped'
  if (process.platform !== 'linux') {
    const problem = 'this system does not report which processes have files open'
    if (port === null) throw new Refusal('Usage', problem, { fix: byHand })
    return [problem]
  }
  const user = process.geteuid?.()
  if (user === 0 || paths.every((path) => statSync(path).uid === user)) return []
  throw new Refusal('Usage', 'the data belongs to another user, whose processes only root can inspect', {
    fix: `run the command as root, or ${byHand}`
  })
}

export const describeOpenFile = ({ pid, name, file }: OpenFile): string => `process ${pid} (${name}) has ${file} open`

/** Returns the systemd unit of a process, or undefined if the process has exited or belongs to no unit. */
export function findUnitOfProcess(pid: number): string | undefined {
  const groups = readProcessFile(pid, 'cgroup', 'utf8')
  // If both cgroup v1 and v2 are mounted, only one of their lines names the unit.
  return /\/([^/\n]+\.service)(?:\/|$)/m.exec(groups)?.[1]
}

/** Returns the processes of a unit. With `KillMode=process`, some may survive after the unit has stopped. */
export const processesOfUnit = (unit: string): number[] => processIds().filter((pid) => findUnitOfProcess(pid) === unit)

/**
 * Returns the user of a running service, or undefined if it is root or cannot be determined. The owner of the directory is not
 * a reliable guide, because a service may write to a root-owned directory through its group.
 */
export function userOfService(paths: readonly string[], port: number | null, unit?: string): Owner | undefined {
  if (process.geteuid?.() !== 0 || process.platform !== 'linux') return undefined
  const writers = openFilesBelow(paths, true)
  const found = [
    ...writers.map(({ pid }) => pid),
    ...(port === null ? [] : holdersOf(port).map(({ pid }) => pid)),
    ...(unit === undefined ? [] : processesOfUnit(unit))
  ]
  // Skip root, because a forking server also has a master process that runs as root.
  return found.map(creatorOf).find((owner) => owner !== null && owner.uid !== 0) ?? undefined
}

/**
 * Waits until the service has stopped.
 * @param remains returns a description of each sign that the service is still running
 * @throws Refusal with the first of these descriptions after `boundMs`
 */
export async function untilStopped(remains: () => Promise<string[]>, boundMs: number): Promise<void> {
  let signs: string[] = []
  const hasStopped = async (): Promise<boolean> => {
    signs = await remains()
    return signs.length === 0
  }
  if (await pollUntil(hasStopped, POLL_MS, boundMs)) return
  throw new Refusal('Usage', `the service has not stopped: ${signs[0]}`, {
    fix: 'fix the --stop command, or stop that process manually'
  })
}
