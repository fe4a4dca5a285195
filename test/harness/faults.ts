/** Injects faults into `upstart-peer` and its child processes, at times that are derived from a seed. */
import { execFileSync } from 'node:child_process'
import { mkdir, open, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Generator } from '../../src/prng.ts'
import type { Daemon, Daemons } from './daemons.ts'

export interface HostedProcess {
  pid: number
  parent: number
  /** `object`, `transform`, or `other`. */
  role: string
  /** The version whose code the process runs, or 0 if it is unknown. */
  version: number
}

/** Finds the processes that daemons started for a data directory, by their command lines. Their daemon may have exited. */
export function hostedProcesses(directory: string): HostedProcess[] {
  const options = { encoding: 'utf8', maxBuffer: 2 ** 26 } as const
  const lines = execFileSync('ps', ['-axww', '-o', 'pid=,ppid=,args='], options).split('\n')
  return lines.flatMap((line) => {
    const [, pid, parent, args] = /^\s*(\d+)\s+(\d+)\s+(.*)$/.exec(line) ?? []
    if (args === undefined || !args.includes(directory) || !/node\/bin\/hosted/.test(args)) return []
    const [, role, version] = / (object|transform) \S+ (\d+)$/.exec(args) ?? []
    return [{ pid: Number(pid), parent: Number(parent), role: role ?? 'other', version: Number(version ?? 0) }]
  })
}

/** The targets of SIGKILL: the daemon, the daemon with all its children, the object's process, or the transform function's process. */
export const KILLS = ['daemon', 'all', 'object', 'transform'] as const
export type Kill = (typeof KILLS)[number]
/**
 * `stop` sends SIGSTOP for a few seconds, `disk` fills the disk for a few seconds, and `clock` runs one daemon process with a
 * wrong clock.
 */
export type Fault = Kill | 'stop' | 'disk' | 'clock'

const MOST_DOWN_MS = 1_000
const LEAST_HELD_MS = 500
const MOST_HELD_MS = 3_500
const DISK_MB = 192
/** The module that is preloaded into a daemon to make its clock wrong. */
const CLOCK = import.meta.resolve('../fixtures/wrong-clock.ts')
const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
/** The clock errors: a wrong time zone, a day, a time after all signatures have expired, and a time before anything was signed. */
const WRONG_BY_MS = [-HOUR_MS, HOUR_MS, -DAY_MS, DAY_MS, 500 * DAY_MS, -9_000 * DAY_MS]

/** Returns false if the process has already exited. */
function signal(pid: number, name: NodeJS.Signals): boolean {
  try {
    process.kill(pid, name)
    return true
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ESRCH') return false
    throw error
  }
}

export interface FaultsInit {
  daemons: Daemons
  /** The directory that contains the daemons' data. */
  directory: string
  random: Generator
  /** The possible faults. A fault that is listed twice is drawn twice as often. */
  faults: readonly Fault[]
  /** The maximum number of faults per peer. @default no limit */
  most?: number
  /** Resolves when the peer has recovered. @default at once */
  recovered?(daemon: Daemon): Promise<void>
  say(line: string): void
}

/** A fault that was injected. */
export interface Happened {
  peer: string
  fault: Fault
  /** The last command that the daemon had sent to its host, or null if it had sent none for a while. */
  command: string | null
  text: string
}

/** Most faults follow the next step of a peer's upgrade within `AFTER_STEP_MS`. If there is no step, a fault comes after `NO_STEP_MS`. */
const AFTER_STEP_MS = 300
const NO_STEP_MS = 1_500
const COMMAND = /"msg":"host command".*/

export class Faults {
  readonly happened: Happened[] = []
  readonly #init: FaultsInit
  readonly #busy = new Set<Daemon>()

  constructor(init: FaultsInit) {
    this.#init = init
  }

  /** Injects faults into several peers concurrently, one fault at a time per peer, until `isOver`. All peers are up afterwards. */
  async run(atOnce: number, isOver: () => boolean): Promise<void> {
    const hand = async (): Promise<void> => {
      while (!isOver()) await this.#round()
    }
    await Promise.all(Array.from({ length: atOnce }, hand))
  }

  async #round(): Promise<void> {
    const { daemons, faults, most = Number.POSITIVE_INFINITY, recovered, say } = this.#init
    const countOf = ({ name }: Daemon) => this.happened.filter(({ peer }) => peer === name).length
    const free = daemons.all.filter((one) => !this.#busy.has(one) && countOf(one) < most)
    if (free.length === 0) return await delay(AFTER_STEP_MS)
    const random = this.#init.random.fork()
    const daemon = random.pick(free)
    this.#busy.add(daemon)
    const command = await nextCommand(daemon, random.below(NO_STEP_MS))
    await delay(random.below(AFTER_STEP_MS))
    const { fault, text } = await this.#inflict(random.pick(faults), daemon, random)
    this.happened.push({ peer: daemon.name, fault, command, text })
    say(`${daemon.name}: ${text}${command === null ? '' : `, after its "${command}"`}`)
    await recovered?.(daemon)
    this.#busy.delete(daemon)
  }

  async #inflict(fault: Fault, daemon: Daemon, random: Generator): Promise<Pick<Happened, 'fault' | 'text'>> {
    const heldMs = random.between(LEAST_HELD_MS, MOST_HELD_MS)
    if (fault === 'stop') return { fault, text: await this.#stop(daemon, heldMs, random) }
    if (fault === 'disk') return { fault, text: await this.#fill(daemon, heldMs) }
    if (fault === 'clock') return { fault, text: await this.#misdate(daemon, heldMs, random.pick(WRONG_BY_MS)) }
    return await this.#kill(fault, daemon, random)
  }

  /** If no transform function is running, kills the object's process instead. If no object is running, kills the daemon. */
  async #kill(wanted: Kill, daemon: Daemon, random: Generator): Promise<Pick<Happened, 'fault' | 'text'>> {
    const processes = this.#processesOf(daemon)
    const role = [wanted, 'object' as const].find((one) => processes.some((process) => process.role === one))
    if (role !== undefined && wanted !== 'daemon' && wanted !== 'all') {
      signal(random.pick(processes.filter((one) => one.role === role)).pid, 'SIGKILL')
      return { fault: role, text: `kill -9 of its ${role} process` }
    }
    const downMs = random.below(MOST_DOWN_MS)
    await this.#init.daemons.stop(daemon)
    if (wanted === 'all') for (const { pid } of processes) signal(pid, 'SIGKILL')
    await delay(downMs)
    await this.#init.daemons.restart(daemon)
    const what = wanted === 'all' ? 'its daemon and all processes' : 'its daemon'
    return { fault: wanted === 'all' ? 'all' : 'daemon', text: `kill -9 of ${what}, restarted after ${downMs} ms` }
  }

  async #stop(daemon: Daemon, heldMs: number, random: Generator): Promise<string> {
    const all = [{ pid: daemon.process.pid!, role: 'daemon' }, ...this.#processesOf(daemon)]
    const { pid, role } = random.pick(all)
    if (!signal(pid, 'SIGSTOP')) return `its ${role} process had already exited`
    await delay(heldMs)
    signal(pid, 'SIGCONT')
    return `its ${role} process was suspended for ${heldMs} ms`
  }

  /** Needs `smallDisks`. */
  async #fill(daemon: Daemon, heldMs: number): Promise<string> {
    const path = join(this.#init.directory, daemon.name, 'filled')
    const file = await open(path, 'w')
    const chunk = Buffer.alloc(64 * 1024, 1)
    let written = 0
    try {
      while (written < DISK_MB * 2 ** 20) written += (await file.write(chunk)).bytesWritten
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error
    } finally {
      await file.close()
    }
    await delay(heldMs)
    await rm(path)
    return `its disk was full for ${heldMs} ms`
  }

  async #misdate(daemon: Daemon, heldMs: number, wrongByMs: number): Promise<string> {
    const { daemons } = this.#init
    await daemons.stop(daemon)
    await daemons.restart(daemon, { NODE_OPTIONS: `--import=${CLOCK}`, UPSTART_TEST_CLOCK_MS: String(wrongByMs) })
    await delay(2 * heldMs)
    await daemons.stop(daemon)
    await daemons.restart(daemon)
    return `its clock wrong by ${wrongByMs / HOUR_MS} h for ${2 * heldMs} ms`
  }

  #processesOf({ name, process: { pid } }: Daemon): HostedProcess[] {
    return hostedProcesses(join(this.#init.directory, name)).filter(({ parent }) => parent === pid)
  }
}

/** Waits for the next host command in a daemon's log, and returns null on a timeout. This requires `--log-level debug`. */
async function nextCommand({ stderr }: Daemon, boundMs: number): Promise<string | null> {
  const from = stderr.length
  for (const endMs = performance.now() + boundMs; performance.now() < endMs; await delay(5)) {
    const line = stderr.slice(from).find((one) => COMMAND.test(one))
    if (line !== undefined) return (JSON.parse(line) as { command: string }).command
  }
  return null
}

/**
 * Mounts a small disk on each directory, so that it can be filled.
 * @returns a function that unmounts them, or undefined if mounting is not allowed
 */
export async function smallDisks(directories: readonly string[]): Promise<(() => void) | undefined> {
  const mounted: string[] = []
  const unmount = () => {
    for (const directory of mounted.splice(0)) execFileSync('umount', ['--lazy', directory])
  }
  try {
    for (const directory of directories) {
      await mkdir(directory, { recursive: true, mode: 0o700 })
      execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${DISK_MB}m,mode=0700`, 'tmpfs', directory], { stdio: 'pipe' })
      mounted.push(directory)
    }
    return unmount
  } catch (error) {
    unmount()
    if (process.getuid?.() !== 0 || /permission denied|not permitted|ENOENT/i.test(String(error))) return undefined
    throw error
  }
}
