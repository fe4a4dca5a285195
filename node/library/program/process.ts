/**
 * Runs a program as a child process (SPEC Y3). The program starts in a temporary directory that contains its files, reads
 * its configuration from the environment, and is killed when the hosted process that started it exits.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { chmod, cp, mkdtemp } from 'node:fs/promises'
import { networkInterfaces, tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { removeTree } from '../../base/files/removed-trees.ts'
import { classifyFailedStart, type Exit, isHostFault } from '../../base/os/exit.ts'
import { addressesOf } from '../../base/os/listening-ports.ts'
import { NotStarted } from '../../base/os/not-started.ts'
import { familyOf } from '../../base/os/processes.ts'
import { lacksSpace } from '../../base/os/system-errors.ts'
import { Command, type CommandInit } from './command.ts'
import { untilIdle } from './idle.ts'
import type { Installer } from './installation.ts'
import { LastLine } from './last-line.ts'

export const SYSTEM_PATH: readonly string[] = ['/usr/local/bin', '/usr/bin', '/bin']
/** The PATH of every program, which is independent of the daemon's PATH. The directory of the running Node binary comes first. */
export const PATH = [dirname(process.execPath), ...SYSTEM_PATH].join(delimiter)

/** Returns the environment variables that every program receives. */
export function basicEnvironment(home: string, temporary: string): Record<string, string> {
  return { PATH, HOME: home, TMPDIR: temporary, LANG: 'C.UTF-8' }
}

export interface Launch extends Pick<CommandInit, 'findOrphans'> {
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

/** The exit of a program. `reason` has the program's name and `how`, followed by the last line that it wrote to stderr. */
export type ProgramExit = Exit & { reason: string }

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
  readonly ended: Promise<ProgramExit>
  readonly #command: Command
  readonly #options: Pick<CommandInit, 'cwd' | 'env'>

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
    const words = launch.command
    const lastLine = new LastLine()
    const env = { ...basicEnvironment(cwd, directory), ...launch.environment }
    try {
      for (const file of launch.files) {
        const copy = join(directory, file)
        await cp(join(launch.bundle, file), copy)
        // Bundles do not store file modes, so every file is made executable.
        await chmod(copy, 0o755)
      }
      if (service === undefined) await installer?.copyTo(directory, unpackedIn)
      else for (const message of (await installer?.installIn(service, unpackedIn)) ?? []) launch.said(message, 'stderr')
      nameLoopback()
      const said: Launch['said'] = (line, stream) => {
        lastLine.add(line, stream)
        launch.said(line, stream)
      }
      const command = await Command.start({ words, cwd, env, said, findOrphans: launch.findOrphans })
      return new ProgramProcess(directory, command, { cwd, env }, (exit) => lastLine.describe(words, exit))
    } catch (cause) {
      await removeTree(directory)
      const exit = classifyFailedStart(cause as Error)
      const text = `${words[0]} ${exit.how}`
      if (lacksSpace(cause)) throw new Refusal('NoSpace', text, { cause })
      throw isHostFault(exit.cause) ? new NotStarted(text, { cause }) : new Error(text, { cause })
    }
  }

  private constructor(
    directory: string,
    command: Command,
    options: Pick<CommandInit, 'cwd' | 'env'>,
    describe: (exit: Exit) => string
  ) {
    this.directory = directory
    this.#options = options
    this.#command = command
    this.ended = command.ended.then(async (exit) => {
      await removeTree(directory)
      return { ...exit, reason: describe(exit) }
    })
  }

  get ranMs(): number | undefined {
    return this.#command.ranMs
  }

  get isOver(): boolean {
    return this.#command.isOver
  }

  /**
   * Runs a health command with the same files and environment.
   * @throws NotStarted if the command was killed from outside or hit a resource limit
   * @throws Error if the command fails or times out. The message includes the command's last output.
   */
  async probe(words: readonly string[], timeoutMs: number): Promise<void> {
    const lastLine = new LastLine()
    const exit = await Command.run({ ...this.#options, words, timeoutMs, said: (...line) => lastLine.add(...line) })
    if (exit.code === 0) return
    const text = lastLine.describe(words, exit)
    throw isHostFault(exit.cause) ? new NotStarted(text) : new Error(text)
  }

  /**
   * Gives the program time to finish writing data that it has already acknowledged. It waits `lateMs` for the program's timers,
   * and then up to `boundMs` for the program to become idle.
   * @returns false if the program is still busy
   */
  async finishWrites(lateMs: number, boundMs: number): Promise<boolean> {
    if (lateMs > 0) await Promise.race([this.ended, delay(lateMs)])
    return this.isOver || (await untilIdle(this.#command.pid, boundMs))
  }

  /** Returns the TCP ports on which the program and its descendants listen. */
  listPorts(): number[] {
    return [...new Set(addressesOf(familyOf(this.#command.pid)).map(({ port }) => port))]
  }

  /** Sends the signal, and kills the program and the processes that it leaves behind if they are still running after `graceMs`. */
  async stop(graceMs: number, signal: NodeJS.Signals = 'SIGTERM'): Promise<{ isKilled: boolean }> {
    const { exit, killed } = await this.#command.stop(signal, graceMs)
    await this.ended
    return { isKilled: exit.cause === 'timeout' || killed.length > 0 }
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
