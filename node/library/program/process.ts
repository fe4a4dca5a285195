/**
 * The process of a program (SPEC Y2, Y3). It starts in a temporary directory with its files, gets its configuration from the
 * environment, and ends with the hosted process that started it.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { chmod, cp, mkdtemp } from 'node:fs/promises'
import { networkInterfaces, tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { removeTree } from '../../files/removed-trees.ts'
import { NotStarted } from '../../host-protocol/host.ts'
import { ASIDE, eachLine } from '../../host-protocol/log-throttle.ts'
import { isAtLimit, lacksSpace } from '../../os/system-errors.ts'
import { untilIdle } from './idle.ts'
import type { Installer } from './installation.ts'

/** Fixed, whatever the PATH of the daemon is. The running node comes first. */
export const PATH = [dirname(process.execPath), '/usr/local/bin', '/usr/bin', '/bin'].join(delimiter)
/** Time to read the rest of the output after the process has ended. */
const OUTPUT_MS = 1000

/** The variables that every program gets. */
export function basicEnvironment(home: string, temporary: string): Record<string, string> {
  return { PATH, HOME: home, TMPDIR: temporary, LANG: 'C.UTF-8' }
}

export interface Launch {
  command: readonly string[]
  /** Files that it gets, as paths below `bundle`. */
  files: readonly string[]
  bundle: string
  /** For files that the bundle has as one archive. */
  installer?: Installer | undefined
  /** Where that archive is unpacked for later starts, too. @default in the temporary directory */
  unpackedIn?: string
  /** The directory in which a service runs that writes beside its code. @default the temporary directory */
  service?: string | undefined
  environment: Record<string, string>
  said(line: string, stream: 'stdout' | 'stderr'): void
}

export interface Ending {
  code: number | null
  /** The signal by which an operator, or a system without memory, killed it. Null if it ended by itself or was stopped from here. */
  killer: NodeJS.Signals | null
  signal: NodeJS.Signals | null
  /** "exited with code 1", or "was killed by SIGKILL". */
  how: string
  /** With the last line that the program wrote to stderr. */
  reason: string
}

/** By signal, or by the exit code of a shell whose child was killed: 128 and the number of the signal. */
const KILLERS: Readonly<Record<string, NodeJS.Signals>> = {
  SIGKILL: 'SIGKILL',
  137: 'SIGKILL',
  SIGTERM: 'SIGTERM',
  143: 'SIGTERM'
}
const killerOf = (code: unknown, signal: unknown): NodeJS.Signals | null => KILLERS[String(signal ?? code)] ?? null

/**
 * Ends this hosted process by the signal that killed its program. The daemon, in every release, then knows that the code is not at fault
 * (SPEC L20), and repeats the step. The promise never resolves.
 */
export async function endBy(killer: NodeJS.Signals, reason: string): Promise<never> {
  process.stderr.write(`the program ended: ${reason}\n`)
  // The last lines of the program are written to the daemon before this callback.
  await new Promise(setImmediate)
  process.kill(process.pid, killer)
  return await new Promise(() => undefined)
}

export class ProgramProcess {
  readonly directory: string
  readonly ended: Promise<Ending>
  isOver = false
  readonly #process: ChildProcess
  readonly #options: { cwd: string; env: Record<string, string> }
  #isStopped = false

  /** @throws NotStarted at a limit of the host, Refusal NoSpace, Error if the command cannot be run */
  static async start(launch: Launch): Promise<ProgramProcess> {
    const directory = await mkdtemp(join(tmpdir(), 'program-'))
    const { installer, service, unpackedIn = join(directory, '.packed') } = launch
    const cwd = service ?? directory
    const [name, ...args] = launch.command
    const env = { ...basicEnvironment(cwd, directory), ...launch.environment }
    try {
      for (const file of launch.files) {
        const copy = join(directory, file)
        await cp(join(launch.bundle, file), copy)
        // A bundle has no file modes, so every file is made executable.
        await chmod(copy, 0o755)
      }
      if (service === undefined) await installer?.copyTo(directory, unpackedIn)
      else await installer?.installIn(service, unpackedIn)
      nameLoopback()
      const child = spawn(name!, args, { cwd, env, stdio: ['ignore', 'pipe', 'pipe'] })
      // Node reports some failures by an event. The pipes exist only after a successful start.
      await once(child, 'spawn')
      return new ProgramProcess(launch, directory, child, { cwd, env })
    } catch (cause) {
      await removeTree(directory)
      const text = `${name} could not be started: ${(cause as Error).message}`
      if (lacksSpace(cause)) throw new Refusal('NoSpace', text, { cause })
      throw isAtLimit(cause) ? new NotStarted(text, { cause }) : new Error(text, { cause })
    }
  }

  private constructor(
    { command, said }: Launch,
    directory: string,
    child: ChildProcess,
    options: { cwd: string; env: Record<string, string> }
  ) {
    this.directory = directory
    this.#options = options
    this.#process = child
    let lastLine = ''
    eachLine(this.#process.stdout!, (line) => said(line, 'stdout'))
    eachLine(this.#process.stderr!, (line) => {
      if (!ASIDE.test(line)) lastLine = line.trim()
      said(line, 'stderr')
    })
    // This process ends with the daemon, and the program must not outlive it.
    const kill = () => void this.#process.kill('SIGKILL')
    process.once('exit', kill)
    this.ended = this.#watch(command[0]!, () => lastLine).finally(() => process.off('exit', kill))
  }

  async #watch(name: string, lastLine: () => string): Promise<Ending> {
    const closed = new Promise((resolve) => this.#process.once('close', resolve))
    const [code, signal] = await new Promise<[number | null, NodeJS.Signals | null]>((resolve) =>
      this.#process.once('exit', (...how) => resolve(how))
    )
    const how = signal === null ? `exited with code ${code}` : `was killed by ${signal}`
    this.isOver = true
    // Children of the program may keep its pipes open.
    await Promise.race([closed, delay(OUTPUT_MS, undefined, { ref: false })])
    await removeTree(this.directory)
    const killer = this.#isStopped ? null : killerOf(code, signal)
    return { code, killer, signal, how, reason: `${name} ${how}${lastLine() === '' ? '' : `: ${lastLine()}`}` }
  }

  /**
   * Runs another command with the same files and environment.
   * @throws Error with its last output unless it exits with 0 in time, NotStarted if it was killed or could not be started
   */
  async run(command: readonly string[], timeoutMs: number): Promise<void> {
    const [name, ...args] = command
    const options = { ...this.#options, timeout: timeoutMs, killSignal: 'SIGKILL' } as const
    await new Promise<void>((resolve, reject) => {
      execFile(name!, args, options, (error, _, said) => {
        if (error === null) return resolve()
        const last = said.split('\n').findLast((line) => !ASIDE.test(line))
        const { code, signal } = error
        const ended = signal
          ? `was killed by ${signal}`
          : typeof code === 'number'
            ? `exited with ${code}`
            : error.message
        const how = error.killed ? `took longer than ${timeoutMs / 1000} s` : ended
        const text = `${name} ${how}${last === undefined ? '' : `: ${last.trim()}`}`
        const isKilled = !error.killed && killerOf(code, signal) !== null
        reject(isKilled || isAtLimit(error) ? new NotStarted(text) : new Error(text))
      })
    })
  }

  /**
   * Lets it write what it has answered: waits for its timers, `lateMs`, and then until it is idle, at most `boundMs`.
   * @returns false if it is still busy
   */
  async finishWrites(lateMs: number, boundMs: number): Promise<boolean> {
    if (lateMs > 0) await Promise.race([this.ended, delay(lateMs)])
    return this.isOver || (await untilIdle(this.#process.pid!, boundMs))
  }

  /** Sends the signal, and SIGKILL after `graceMs`. */
  async stop(graceMs: number, signal: NodeJS.Signals = 'SIGTERM'): Promise<Ending> {
    this.#isStopped = true
    this.#process.kill(signal)
    const timer = setTimeout(() => this.#process.kill('SIGKILL'), graceMs)
    return await this.ended.finally(() => clearTimeout(timer))
  }
}

const HOSTS = '/etc/hosts'
/** Name of the first process of the sandbox, or of the host. */
const INIT = '/proc/1/comm'
const isConfined = (): boolean => existsSync(INIT) && readFileSync(INIT, 'latin1').trim() === 'bwrap'

/** Whether every port is free, since this process is in a sandbox without the network of its host. */
export const hasOwnNetwork = (): boolean =>
  isConfined() &&
  Object.values(networkInterfaces())
    .flat()
    .every((one) => one!.internal)

/** Without network a sandbox has no names of hosts, and services that listen on "localhost" would not start. */
export function nameLoopback(): void {
  // The root directory of the sandbox belongs to this process.
  if (isConfined() && !existsSync(HOSTS)) writeFileSync(HOSTS, '127.0.0.1 localhost\n')
}
