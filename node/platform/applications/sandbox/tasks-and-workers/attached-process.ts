/** Runs a command whose standard streams belong to a caller, who may be on another machine (SPEC Y37). */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import type { Readable } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import { hasCode } from '../../../../../src/error-codes.ts'
import { classifyExit } from '../../../../base/os/exit.ts'
import { familyOf, killGroup, signal } from '../../../../base/os/processes.ts'
import { ProcessStop } from '../../../../library/program/process-stop.ts'
import {
  type Attachment,
  type CommandControls,
  type CommandExit,
  forwardStream,
  type OutputName,
  type WindowSize
} from '../../../../peer/process-protocol/command.ts'
import { type OwnEnds, openStreams } from './command-streams.ts'

export interface AttachedInit {
  words: readonly string[]
  cwd: string
  env: Record<string, string>
  attachment: Attachment
  /** Returns the command's processes whose parents have exited. */
  findOrphans(): number[]
}

/** How long the processes that a command leaves behind get between SIGTERM and SIGKILL. */
const LEFT_BEHIND_MS = 2_000
/** After the exit, the output counts as complete once none has come for this long. A process that escaped may keep a pipe open. */
const QUIET_MS = 1_000
/** A terminal sends these signals to all processes of a job, and `kill` sends the others to the main process. */
const JOB_SIGNALS: ReadonlySet<NodeJS.Signals> = new Set(['SIGINT', 'SIGQUIT', 'SIGHUP'])

/** A running command in a session of its own. None of its processes outlives it, or this process. */
export class AttachedProcess implements CommandControls {
  /** Resolves once the command and what it left behind have exited, and the output has been written. */
  readonly ended: Promise<CommandExit>
  readonly #init: AttachedInit
  readonly #pid: number
  readonly #ends: OwnEnds
  #isOver = false
  #isStopping = false
  #isKilled = false
  #unwrittenChunks = 0
  #writtenChunks = 0

  static async start(init: AttachedInit): Promise<AttachedProcess> {
    const { words, cwd, env, attachment } = init
    const streams = openStreams(attachment)
    const [name, ...args] = [...streams.prefix, ...words]
    const child = spawn(name!, args, { cwd, env, stdio: streams.stdio, detached: true })
    await once(child, 'spawn')
    return new AttachedProcess(init, child, streams.take(child))
  }

  private constructor(init: AttachedInit, child: ChildProcess, ends: OwnEnds) {
    this.#init = init
    this.#pid = child.pid!
    this.#ends = ends
    // `write` reports that the command has closed its input.
    ends.stdin.on('error', () => undefined)
    // Without a sandbox, the kernel does not kill the command when the peer dies.
    process.once('exit', () => this.#killAll())
    this.ended = this.#watch(child)
  }

  async #watch(child: ChildProcess): Promise<CommandExit> {
    const { stdout, stderr } = this.#ends
    const forwarded = Promise.all([this.#forward('stdout', stdout), stderr && this.#forward('stderr', stderr)])
    const exited = once(child, 'exit') as Promise<[number | null, NodeJS.Signals | null]>
    const [code, killer] = await Promise.race([exited, forwarded.then(() => exited)])
    this.#isOver = true
    await new ProcessStop('SIGTERM', LEFT_BEHIND_MS, this.#init.findOrphans).finish()
    this.#killAll()
    await Promise.race([forwarded, this.#untilQuiet()])
    const { how, cause } = classifyExit(code, killer, this.#isStopping)
    return { code, signal: killer, reason: `${this.#init.words[0]} ${how}`, isInterrupted: cause === 'killed' }
  }

  async #forward(name: OutputName, source: Readable): Promise<void> {
    const send = async (bytes: Uint8Array): Promise<boolean> => {
      this.#unwrittenChunks += 1
      const isWritten = await this.#init.attachment.output(name, bytes)
      this.#unwrittenChunks -= 1
      this.#writtenChunks += 1
      return isWritten
    }
    await forwardStream(source, send).catch((error: unknown) => {
      // This is how a terminal says that every process has closed it.
      if (!hasCode(error, 'EIO')) throw error
    })
  }

  async #untilQuiet(): Promise<void> {
    // Two quiet periods are required, because the first may have passed while a backup had paused this process.
    for (let quietPeriods = 0; quietPeriods < 2;) {
      const before = this.#writtenChunks
      await delay(QUIET_MS)
      const isQuiet = this.#unwrittenChunks === 0 && this.#writtenChunks === before
      quietPeriods = isQuiet ? quietPeriods + 1 : 0
    }
  }

  #killAll(): void {
    const family = process.platform === 'linux' && !this.#isOver ? familyOf(this.#pid) : []
    killGroup(this.#pid)
    for (const pid of family) signal(pid, 'SIGKILL')
    // A process may fork while it is being killed.
    const killed = new Set<number>()
    const findNew = (): number[] => this.#init.findOrphans().filter((pid) => !killed.has(pid))
    for (let found = findNew(); found.length > 0; found = findNew())
      for (const pid of found) {
        killed.add(pid)
        signal(pid, 'SIGKILL')
      }
  }

  write(bytes: Uint8Array): Promise<boolean> {
    return new Promise((resolve) => this.#ends.stdin.write(bytes, (error) => resolve(error == null)))
  }

  endInput(): void {
    this.#ends.stdin.end()
  }

  resize(size: WindowSize): void {
    if (!this.#isOver) this.#ends.resize?.(size)
  }

  signal(name: NodeJS.Signals): void {
    if (!this.#isOver) signal(JOB_SIGNALS.has(name) ? -this.#pid : this.#pid, name)
  }

  async stop(graceMs: number, name: NodeJS.Signals): Promise<{ isKilled: boolean }> {
    this.#isStopping = true
    this.signal(name)
    const timer = setTimeout(() => {
      this.#isKilled = !this.#isOver
      this.#killAll()
    }, graceMs)
    await this.ended.finally(() => clearTimeout(timer))
    return { isKilled: this.#isKilled }
  }
}
