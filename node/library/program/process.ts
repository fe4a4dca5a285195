/**
 * Runs a program as a child process (SPEC Y2, Y3). The program starts in a temporary directory that contains its files, reads
 * its configuration from the environment, and is killed when the hosted process that started it exits.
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

/** The PATH of every program, which is independent of the daemon's PATH. The directory of the running Node binary comes first. */
export const PATH = [dirname(process.execPath), '/usr/local/bin', '/usr/bin', '/bin'].join(delimiter)
/** How long to wait for remaining output after the process has exited. */
const OUTPUT_MS = 1000

/** Returns the environment variables that every program receives. */
export function basicEnvironment(home: string, temporary: string): Record<string, string> {
  return { PATH, HOME: home, TMPDIR: temporary, LANG: 'C.UTF-8' }
}

export interface Launch {
  command: readonly string[]
  /** The files to copy for the program, as paths relative to `bundle`. */
  files: readonly string[]
  bundle: string
  /** Installs the files that the bundle contains as an archive. */
  installer?: Installer | undefined
  /** The directory in which the unpacked archive is cached for later starts. @default the temporary directory */
  unpackedIn?: string
  /** The working directory for a service that writes its data next to its code. @default the temporary directory */
  service?: string | undefined
  environment: Record<string, string>
  said(line: string, stream: 'stdout' | 'stderr'): void
}

export interface Ending {
  code: number | null
  /**
   * The signal with which an operator or the OOM killer terminated the program. It is null if the program exited by itself or
   * was stopped by `stop`.
   */
  killer: NodeJS.Signals | null
  signal: NodeJS.Signals | null
  /** For example, "exited with code 1" or "was killed by SIGKILL". */
  how: string
  /** The program's name and `how`, followed by the last line that it wrote to stderr. */
  reason: string
}

/** Maps a signal name or an exit code to the signal. A shell whose child was killed exits with 128 plus the signal number. */
const KILLERS: Readonly<Record<string, NodeJS.Signals>> = {
  SIGKILL: 'SIGKILL',
  137: 'SIGKILL',
  SIGTERM: 'SIGTERM',
  143: 'SIGTERM'
}
const killerOf = (code: unknown, signal: unknown): NodeJS.Signals | null => KILLERS[String(signal ?? code)] ?? null

/**
 * Terminates this hosted process with the signal that killed its program. The signal tells the daemon, whatever its release,
 * that the code is not at fault (SPEC L20), so the daemon retries the step. The promise never resolves.
 */
export async function endBy(killer: NodeJS.Signals, reason: string): Promise<never> {
  process.stderr.write(`the program ended: ${reason}\n`)
  // Wait one turn of the event loop, so that the program's last output is sent to the daemon first.
  await new Promise(setImmediate)
  process.kill(process.pid, killer)
  return await new Promise(() => undefined)
}

/**
 * A running program. It forwards the program's output line by line. `ended` resolves once the program has exited and its
 * temporary directory has been removed.
 */
export class ProgramProcess {
  readonly directory: string
  readonly ended: Promise<Ending>
  isOver = false
  readonly #process: ChildProcess
  readonly #options: { cwd: string; env: Record<string, string> }
  #isStopped = false

  /**
   * Installs the program's files and starts it.
   * @throws NotStarted if the host has hit a resource limit
   * @throws Refusal NoSpace if the disk is full
   * @throws Error if the command cannot be run
   */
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
        // Bundles do not store file modes, so every file is made executable.
        await chmod(copy, 0o755)
      }
      if (service === undefined) await installer?.copyTo(directory, unpackedIn)
      else await installer?.installIn(service, unpackedIn)
      nameLoopback()
      const child = spawn(name!, args, { cwd, env, stdio: ['ignore', 'pipe', 'pipe'] })
      // Node reports some spawn failures through an event, and the pipes exist only after a successful start.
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
    // This process exits when the daemon does, and the program must not outlive it.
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
   * @throws NotStarted if the command was killed from outside or hit a resource limit
   * @throws Error if the command fails or times out. The message includes the command's last output.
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
   * Gives the program time to finish writing data that it has already acknowledged. It waits `lateMs` for the program's timers,
   * and then up to `boundMs` for the program to become idle.
   * @returns false if the program is still busy
   */
  async finishWrites(lateMs: number, boundMs: number): Promise<boolean> {
    if (lateMs > 0) await Promise.race([this.ended, delay(lateMs)])
    return this.isOver || (await untilIdle(this.#process.pid!, boundMs))
  }

  /** Sends the signal, followed by SIGKILL if the program is still running after `graceMs`. */
  async stop(graceMs: number, signal: NodeJS.Signals = 'SIGTERM'): Promise<Ending> {
    this.#isStopped = true
    this.#process.kill(signal)
    const timer = setTimeout(() => this.#process.kill('SIGKILL'), graceMs)
    return await this.ended.finally(() => clearTimeout(timer))
  }
}

const HOSTS = '/etc/hosts'
/** The file that contains the name of process 1, which is 'bwrap' inside the sandbox. */
const INIT = '/proc/1/comm'
const isConfined = (): boolean => existsSync(INIT) && readFileSync(INIT, 'latin1').trim() === 'bwrap'

/** Whether this process runs in a sandbox with its own network namespace, where every port is free. */
export const hasOwnNetwork = (): boolean =>
  isConfined() &&
  Object.values(networkInterfaces())
    .flat()
    .every((one) => one!.internal)

/**
 * Adds "localhost" to the sandbox's hosts file. A sandbox without network access has no such file, so services that listen on
 * "localhost" would fail to start.
 */
export function nameLoopback(): void {
  // The sandbox's root directory is private to this process, so this does not affect the host.
  if (isConfined() && !existsSync(HOSTS)) writeFileSync(HOSTS, '127.0.0.1 localhost\n')
}
