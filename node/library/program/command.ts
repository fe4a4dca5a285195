/**
 * Runs a user's command as a child process. Programs, migrations, health commands, servers and hooks are all started here, so
 * they get the same kind of output streams and their exits are judged by the same rules (`exit.ts`).
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync } from 'node:fs'
import type { Readable } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import { hasCode } from '../../../src/error-codes.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import { classifyExit, classifyFailedStart, type Exit } from '../../base/os/exit.ts'
import { eachLine } from '../../base/os/lines.ts'
import { killGroup } from '../../base/os/processes.ts'
import { explainUnrunnable } from '../../base/os/program-lookup.ts'
import { openOutputPipes } from './output-pipes.ts'
import { ProcessStop } from './process-stop.ts'

export interface CommandInit {
  /** The program and its arguments. */
  words: readonly string[]
  cwd: string
  env: Record<string, string>
  said(line: string, stream: 'stdout' | 'stderr'): void
  /**
   * The time limit of a command that is expected to finish, in milliseconds. Such a command gets its own process group, which is
   * killed when the command exits or reaches the limit.
   * @default the command runs until it exits or is stopped
   */
  timeoutMs?: number
  /** Returns the command's processes whose parents have exited. @default `stop` finds only the descendants of the main process */
  findOrphans?: (() => number[]) | undefined
}

export interface Stop {
  /** How the main process exited. The cause is `timeout` if it had to be killed. */
  exit: Exit
  /** The names of the other processes that had to be killed. */
  killed: string[]
}

/**
 * How long to wait for the remaining output after an exit, in milliseconds. The wait is bounded because other processes may keep
 * the pipes open. It is shorter for commands with a time limit, because probes run often.
 */
const OUTPUT_MS = 1_000
const PROBE_OUTPUT_MS = 200

/** A running command. Its output is forwarded line by line, and it is killed if this process exits first. */
export class Command {
  readonly pid: number
  /** Resolves once the main process has exited, a `stop` in progress has finished, and the output has been forwarded. */
  readonly ended: Promise<Exit>
  /** Whether the main process has exited. */
  isOver = false
  /** How long the main process has run, once it has exited. */
  ranMs: number | undefined
  readonly #child: ChildProcess
  readonly #init: CommandInit
  readonly #exited: Promise<Exit>
  readonly #outputClosed: Promise<unknown>
  #isStopping = false
  #stopped: Promise<Stop> | undefined
  /** The time limit that the command has exceeded, in milliseconds. */
  #exceededMs: number | undefined

  /** @throws Error if the command cannot be started. `classifyFailedStart` tells whose fault that is. */
  static async start(init: CommandInit): Promise<Command> {
    const { words, cwd, env, timeoutMs } = init
    const [name, ...args] = words
    const pipes = await openOutputPipes(2)
    const output = pipes?.map(({ writer }) => writer) ?? (['pipe', 'pipe'] as const)
    try {
      const child = spawn(name!, args, { cwd, env, stdio: ['ignore', ...output], detached: timeoutMs !== undefined })
      // Node reports some spawn failures through an event.
      await once(child, 'spawn')
      return new Command(init, child, pipes?.map(({ reader }) => reader) ?? [child.stdout!, child.stderr!])
    } catch (cause) {
      for (const { reader } of pipes ?? []) reader.resume()
      // The system reports a missing interpreter as if the program itself were missing.
      const why = hasCode(cause, 'ENOENT', 'EACCES') ? explainUnrunnable(name!, cwd, env['PATH'] ?? '') : undefined
      throw why === undefined ? cause : new Error(`it runs ${name}, ${why}`, { cause })
    } finally {
      for (const { writer } of pipes ?? []) closeSync(writer)
    }
  }

  /** Runs a command to its end. A command that cannot be started also results in an `Exit`. */
  static run(init: CommandInit & { timeoutMs: number }): Promise<Exit> {
    return Command.start(init).then(({ ended }) => ended, classifyFailedStart)
  }

  private constructor(init: CommandInit, child: ChildProcess, streams: Readable[]) {
    this.pid = child.pid!
    this.#child = child
    this.#init = init
    eachLine(streams[0]!, (line) => init.said(line, 'stdout'))
    eachLine(streams[1]!, (line) => init.said(line, 'stderr'))
    this.#outputClosed = Promise.all(streams.map((stream) => new Promise((resolve) => stream.once('close', resolve))))
    this.#exited = this.#watch()
    this.ended = this.#exited.then(async (exit) => {
      await (this.#stopped === undefined ? this.#drain() : Promise.allSettled([this.#stopped]))
      return exit
    })
  }

  async #watch(): Promise<Exit> {
    const { timeoutMs } = this.#init
    const began = performance.now()
    const timer = timeoutMs === undefined ? undefined : this.#killAfter(timeoutMs)
    const kill = (): void => this.#kill()
    process.once('exit', kill)
    const [code, signal] = await new Promise<[number | null, NodeJS.Signals | null]>((resolve) =>
      this.#child.once('exit', (...how) => resolve(how))
    )
    this.isOver = true
    this.ranMs = performance.now() - began
    clearTimeout(timer)
    process.off('exit', kill)
    if (timeoutMs !== undefined) killGroup(this.pid)
    // The process may have exited by itself just before the limit.
    if (this.#exceededMs === undefined || signal !== 'SIGKILL') return classifyExit(code, signal, this.#isStopping)
    return { cause: 'timeout', code: null, killer: null, how: `did not exit within ${exactDuration(this.#exceededMs)}` }
  }

  #killAfter(limitMs: number): NodeJS.Timeout {
    return setTimeout(() => {
      this.#exceededMs = limitMs
      this.#kill()
    }, limitMs)
  }

  #kill(): void {
    if (this.#init.timeoutMs === undefined) this.#child.kill('SIGKILL')
    else killGroup(this.pid)
  }

  async #drain(): Promise<void> {
    const boundMs = this.#init.timeoutMs === undefined ? OUTPUT_MS : PROBE_OUTPUT_MS
    await Promise.race([this.#outputClosed, delay(boundMs, undefined, { ref: false })])
  }

  /**
   * Sends the signal to the topmost programs, so that they can stop their children in their own order. Whatever is still running
   * after `graceMs` is killed. Repeated calls return the same result.
   */
  stop(signal: NodeJS.Signals, graceMs: number): Promise<Stop> {
    this.#stopped ??= this.#stop(signal, Math.max(0, Math.round(graceMs)))
    return this.#stopped
  }

  async #stop(signal: NodeJS.Signals, graceMs: number): Promise<Stop> {
    const processes = new ProcessStop(signal, graceMs, this.#init.findOrphans)
    const isLauncher = !this.isOver && processes.remember(this.pid).isLauncher
    this.#isStopping = true
    const timer = this.#killAfter(graceMs)
    // Nothing else is due while a program is the main process. This also works where /proc cannot be read.
    if (!isLauncher) {
      this.#child.kill(signal)
      await this.#exited
    }
    const killed = await processes.finish()
    const exit = await this.#exited
    clearTimeout(timer)
    await this.#drain()
    return { exit, killed }
  }
}
