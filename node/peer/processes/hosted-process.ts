/**
 * The daemon's handle on one hosted process (SPEC H4, H5). It starts the process with a clean environment and a private
 * working directory, records its PID on disk, and monitors its memory and CPU usage.
 */

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp } from 'node:fs/promises'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import type { Duplex, Readable } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import { findPhrase, PHRASES } from '../../../src/earlier-releases.ts'
import { CallError, type Crash, Refusal } from '../../../src/errors.ts'
import { makeDirectories } from '../../base/files/directories.ts'
import { removeTree } from '../../base/files/removed-trees.ts'
import { classifyExit } from '../../base/os/exit.ts'
import { eachLine } from '../../base/os/lines.ts'
import { NotStarted } from '../../base/os/not-started.ts'
import { killGroup, type TaskCounts, taskCounts } from '../../base/os/processes.ts'
import { repeat } from '../../base/os/repeating.ts'
import { setSessionNiceness } from '../../base/os/session-priority.ts'
import { isAtLimit, obstacle } from '../../base/os/system-errors.ts'
import { PRACTICE_SECRETS } from '../../library/program/host-variables.ts'
import { within } from '../process-protocol/deadlines.ts'
import { LOG_ARGUMENTS } from '../process-protocol/host.ts'
import { type Handlers, IpcChannel, MAX_ERROR_LENGTH } from '../process-protocol/ipc.ts'
import { ASIDE, type Log, type ThrottledLog } from '../process-protocol/log-throttle.ts'
import type { HOST_DEFAULTS, HostOptions } from './options.ts'
import { endProcesses, type ProcessRecords, processesOf } from './orphans.ts'
import { connectNetwork, NETWORK_PIPES } from './outside-network.ts'
import { takeTurn } from './pause-turn.ts'
import { markOfProcess, type ProcessMark, START_FAILED, WORK_PREFIX, withMark } from './process-mark.ts'
import { UNMASKED } from './process-secrets.ts'
import { MemoryUsage, ProcessFamily, throttle } from './resource-limits.ts'
import { commandLine, type Reach, resolveSandbox } from './sandbox.ts'
import type { Mask } from './secret-mask.ts'

export type Settings = HostOptions & typeof HOST_DEFAULTS & { compiledDirectory: string }

/** `flush` is called once the process has exited and its output has been read. `mask` is the one that the log applies to its lines. */
export type ProcessLog = Log & Partial<Pick<ThrottledLog, 'flush'>> & { mask?: Mask }

export interface HostedInit {
  /** The purpose of the process as shown by `ps`, such as `object KV 2`, `transform KV 2` or `probe`. */
  role: string[]
  settings: Settings
  records: ProcessRecords
  confinement: Reach
  /** Whether the process can pass connected sockets to the daemon. */
  sendsSockets: boolean
  handlers: Handlers
  log: ProcessLog
}

/** How long to wait for the remaining output of a process that has exited. */
const FINAL_OUTPUT_MS = 1000
/** How long a process may take to exit after its pipe has closed. On a busy host, the sandbox reports the exit late. */
const EXIT_AFTER_CLOSE_MS = 5000
/**
 * How long to wait for a socket that the process has sent, in milliseconds. The kernel drops the socket if the daemon is at its
 * open file limit.
 */
const SOCKET_MS = 5_000
/** How often the memory of a process is measured. */
const WATCH_MS = 500
/** The longer interval for processes that are idle and use less than half of their memory limit. */
const RESTING_WATCH_MS = 2_000
const MIB = 1024 * 1024

/** An error that indicates that another program killed the process, so the hosted code is not at fault. */
export class Interrupted extends Error {}

interface Launched {
  child: ChildProcess
  mark: ProcessMark
  /** The system's task counters from just before the process started. */
  before: TaskCounts | undefined
  /** Whether the started process is bubblewrap, with the hosted process as its child. */
  isConfined: boolean
}

/**
 * A running hosted process. It is recorded on disk before it receives any request, and `ended` resolves only after its
 * descendants have been killed too.
 */
export class HostedProcess {
  readonly pid: number
  readonly conversation: IpcChannel
  /** Resolves with the reason once the process has exited and its output has been read. */
  readonly ended: Promise<string>
  /** Hides the service's secrets. It has been applied to `ended`, and to the errors of requests (Y46). */
  readonly mask: Mask
  readonly #process: ChildProcess
  readonly #launched: Launched
  readonly #confined: boolean
  readonly #log: HostedInit['log']
  /** Whether the process was killed by a signal that this daemon did not send. */
  interrupted = false
  /** Whether the shell or bubblewrap exited before it could start the hosted process. */
  neverRan = false
  /** Whether the process exited because its disk was full. */
  lackedSpace = false
  crash: Crash = 'other'
  #reason: string | null = null
  #lastLine = ''
  #forget: () => Promise<void> = async () => undefined
  #allEnded: Promise<void> | undefined
  #lookOften: () => void = () => undefined
  /** The pending connection requests, by ID. */
  readonly #connecting = new Map<unknown, PromiseWithResolvers<Socket>>()
  #lastConnection = 0

  static async start(init: HostedInit): Promise<HostedProcess> {
    makeDirectories(init.settings.directory)
    const workDirectory = await mkdtemp(join(init.settings.directory, WORK_PREFIX))
    const hosted = new HostedProcess(init, workDirectory, await launch(init, workDirectory))
    // The record is durable before the process receives its first request.
    try {
      hosted.#forget = await init.records.add(hosted.pid)
    } catch (error) {
      // Kill the process, because a later daemon could not find it without a record.
      await hosted.kill('its PID could not be recorded on disk')
      throw error
    }
    return hosted
  }

  private constructor(init: HostedInit, workDirectory: string, launched: Launched) {
    const { child, isConfined } = launched
    const { settings, handlers, log } = init
    const { maxFrameBytes, maxQueuedBytes } = settings
    this.#process = child
    this.pid = child.pid!
    this.#confined = isConfined
    this.#log = log
    this.mask = log.mask ?? UNMASKED
    eachLine(this.#process.stdout as Readable, (text) => log(text, { stream: 'stdout' }))
    eachLine(this.#process.stderr as Readable, (text) => {
      if (!ASIDE.test(text)) this.#lastLine = text.trim().slice(0, MAX_ERROR_LENGTH)
      log(text, { stream: 'stderr' })
    })
    this.conversation = new IpcChannel(this.#process.stdio[3] as Duplex, {
      handlers,
      maxFrameBytes,
      maxQueuedBytes,
      mask: this.mask,
      writes: () => this.#lookOften(),
      closed: (reason, isBroken) => this.#closed(reason, isBroken),
      lost: (kind, sent, reason) => lost(kind, sent, reason, this)
    })
    this.#process.on('message', (id, socket) => this.#onSocket(id, socket as Socket | undefined))
    this.#launched = launched
    this.ended = this.#watchEnd(workDirectory)
    void this.ended.then((reason) => {
      for (const { reject } of this.#connecting.values()) reject(new Error(reason))
    })
    const processes = new ProcessFamily(this.pid, launched.mark, launched.before)
    if (Number.isFinite(settings.maxResidentBytes)) this.#watchMemory(processes, settings.maxResidentBytes)
    this.#throttle(processes, settings)
  }

  /**
   * Asks the process to open a connection in its own network namespace for a client of `version`. The daemon then uses the
   * socket directly.
   */
  async connect(version: number): Promise<Socket> {
    this.#lastConnection += 1
    const id = this.#lastConnection
    const connecting = Promise.withResolvers<Socket>()
    this.#connecting.set(id, connecting)
    const late = () =>
      new Error('the connection could not be passed to the peer, which has reached its open file limit')
    try {
      const sent = this.conversation.request('connect', id, version)
      // The socket and the response use different pipes. The socket usually arrives first.
      return (await Promise.race([connecting.promise, sent])) ?? (await within(connecting.promise, SOCKET_MS, late))
    } finally {
      this.#connecting.delete(id)
    }
  }

  #onSocket(id: unknown, socket: Socket | undefined): void {
    const connecting = this.#connecting.get(id)
    if (connecting !== undefined && socket !== undefined) return connecting.resolve(socket)
    socket?.destroy()
    // A socket that arrives after its request has timed out is not a protocol violation.
    if (socket === undefined || typeof id !== 'number' || id > this.#lastConnection)
      this.#end('it sent an unexpected message instead of a requested connection')
  }

  /** The limit on file locks that only this process and its descendants have, or undefined if the host cannot set it. */
  get mark(): string | undefined {
    return this.#launched.mark.limit
  }

  /** Returns the PIDs of this process and all of its descendants. Linux only. */
  pids(): Promise<number[]> {
    return processesOf(this.#launched.mark, [this.pid], this.#launched.before)
  }

  /** Kills the process and resolves when it has exited. */
  async kill(reason: string, lackedSpace = false): Promise<void> {
    this.lackedSpace ||= lackedSpace
    this.#end(reason)
    await this.ended
  }

  /**
   * Kills the process and resolves as soon as its code can no longer run, without waiting for the kernel to free its memory.
   * Freeing the memory takes about as long as starting Node, and an upgrade does not need to wait for it.
   */
  async halt(reason: string): Promise<void> {
    if (process.platform !== 'linux') return await this.kill(reason)
    this.#end(reason)
    await this.#endAll()
  }

  /** Kills the process and all of its descendants, even detached ones. A survivor could write to state that another process has opened. */
  #endAll(): Promise<void> {
    this.#allEnded ??= this.#endFamily()
    return this.#allEnded
  }

  async #endFamily(): Promise<void> {
    const { mark, before } = this.#launched
    const denied = (pid: number): void =>
      this.#log('a process that the object started could not be killed, because it belongs to another user', { pid })
    for (;;) {
      try {
        await endProcesses({ denied, waiting: (text) => this.#log(text, {}) }, mark, [this.pid], before)
        return
      } catch (error) {
        // /proc cannot be read at the open file limit, so wait and retry.
        if (!isAtLimit(error)) throw error
        await delay(WATCH_MS)
      }
    }
  }

  get #isOver(): boolean {
    return this.#process.exitCode !== null || this.#process.signalCode !== null
  }

  #end(reason: string): void {
    this.#reason ??= reason
    // Kill the whole process group. A surviving child could write to state that another process has opened.
    if (!this.#isOver) killGroup(this.pid)
  }

  /**
   * Handles a closed pipe. This usually means that the process is exiting. Only its exit status tells whether it failed or was
   * killed from outside (SPEC L20), so the closed pipe becomes the reason only if the process keeps running.
   */
  #closed(reason: string, isBroken: boolean): void {
    if (isBroken) return this.#end(reason)
    void delay(EXIT_AFTER_CLOSE_MS, undefined, { ref: false }).then(() => {
      if (!this.#isOver) this.#end(reason)
    })
  }

  async #watchEnd(workDirectory: string): Promise<string> {
    const closed = new Promise((resolve) => this.#process.once('close', resolve))
    const [code, signal] = await new Promise<[number | null, NodeJS.Signals | null]>((resolve) =>
      this.#process.once('exit', (...how) => resolve(how))
    )
    killGroup(this.pid)
    await this.#endAll()
    await Promise.race([closed, delay(FINAL_OUTPUT_MS)])
    this.#log.flush?.()
    const programKiller = code === 1 ? findPhrase(this.#lastLine, 'programKiller') : undefined
    const isOwnExit = findPhrase(this.#lastLine, 'programExitedWithZero') !== undefined
    // Bubblewrap reports the signal that killed its child as a shell does. Without it, hosted code has chosen the exit code.
    const killer = signal ?? programKiller ?? (this.#confined ? classifyExit(code, null).killer : null)
    const { cause, how } = classifyExit(code, killer)
    const exit = `it ${how}`
    this.interrupted = this.#reason === null && killer !== null && cause === 'killed' && !isOwnExit
    const { bytesRead } = this.#process.stdio[3] as Socket
    const isNoStart = START_FAILED.has(code) || (code === 1 && this.#lastLine.startsWith('bwrap: '))
    this.neverRan = isNoStart && bytesRead === 0
    const said = this.#lastLine === '' ? '' : `: ${this.mask(this.#lastLine)}`
    const reason = this.#reason ?? `${exit}${said}`
    this.conversation.abandon(reason)
    try {
      await removeTree(workDirectory)
      await this.#forget()
    } catch (error) {
      // The next daemon removes the directory and the record.
      this.#log('a working directory could not be removed', { workDirectory, reason: obstacle(error) })
    }
    return reason
  }

  /**
   * Enforces the memory limit by polling the resident set size, because Node's heap limit does not cover buffers. An idle
   * process is polled less often.
   */
  #watchMemory(processes: ProcessFamily, maxBytes: number): void {
    const resident = new MemoryUsage(processes, maxBytes)
    let isBlind = false
    let everyMs = 0
    let end = (): void => undefined
    const watch = (ms: number): void => {
      if (ms === everyMs || this.#isOver) return
      end()
      everyMs = ms
      end = repeat(ms, () => look().catch(blind))
    }
    const look = async (): Promise<void> => {
      const bytes = await resident.poll()
      isBlind = false
      watch(resident.isIdle && bytes < maxBytes / 2 ? RESTING_WATCH_MS : WATCH_MS)
      if (bytes <= maxBytes) return
      if (this.#reason === null) this.crash = 'out-of-memory'
      this.#end(`${PHRASES.outOfMemory(Math.round(bytes / MIB))}; the limit is ${Math.round(maxBytes / MIB)} MiB`)
    }
    const blind = (error: unknown): void => {
      if (!isBlind)
        this.#log('the memory usage of the process cannot be measured at the moment', { reason: obstacle(error) })
      isBlind = true
    }
    this.#lookOften = () => watch(WATCH_MS)
    this.#lookOften()
    void this.ended.then(() => end())
  }

  /** Enforces the CPU limit. This works only on Linux, and the configuration rejects a limit on other systems. */
  #throttle(processes: ProcessFamily, settings: Settings): void {
    const { maxProcessors, directory } = settings
    if (maxProcessors === Number.POSITIVE_INFINITY) return
    const resume = async (go: () => void): Promise<void> => {
      // If a full disk prevents this process from taking the lock, no backup can be holding it either, so it is safe to
      // continue.
      const endTurn = await takeTurn(directory).catch(() => () => undefined)
      go()
      endTurn()
    }
    throttle(processes, maxProcessors, () => this.#isOver, resume).catch(async (error) => {
      if (!isAtLimit(error)) return this.#end(`its CPU usage cannot be measured: ${error.message}`)
      await delay(WATCH_MS, undefined, { ref: false })
      this.#throttle(processes, settings)
    })
  }
}

/** Spawns the process. @throws NotStarted, or Refusal `Usage` if the required sandbox is missing */
async function launch(
  { role, settings, confinement, sendsSockets }: HostedInit,
  workDirectory: string
): Promise<Launched> {
  const { sandbox, maxFrameBytes, maxQueuedBytes, compiledDirectory, inspector, logArguments } = settings
  // The working directory and the role are passed only so that they appear in process listings.
  const args = [String(maxFrameBytes), String(maxQueuedBytes), compiledDirectory, workDirectory, ...role]
  if (logArguments) args.push(LOG_ARGUMENTS)
  try {
    const { bwrap } = await resolveSandbox(sandbox)
    const flags = inspector === undefined || role[0] !== 'object' ? [] : [`--inspect=127.0.0.1:${inspector}`]
    const mark = markOfProcess(settings.directory, workDirectory)
    const line = withMark(mark, commandLine(bwrap, { ...confinement, workDirectory }, args, flags))
    const before = taskCounts()
    const isOutside = bwrap !== null && confinement.network === 'outside'
    // Start a new session, so that a signal from the daemon's terminal does not kill objects before the daemon has drained
    // them.
    const child = spawn(line.command, line.args, {
      cwd: workDirectory,
      env: { TMPDIR: workDirectory, [PRACTICE_SECRETS]: bwrap === null ? process.env[PRACTICE_SECRETS] : undefined },
      stdio: ['ignore', 'pipe', 'pipe', 'pipe', sendsSockets ? 'ipc' : 'ignore', ...(isOutside ? NETWORK_PIPES : [])],
      detached: true
    })
    // Node throws some spawn failures and emits others as events. The pipes may not exist until the `spawn` event.
    await once(child, 'spawn')
    if (settings.sessionNiceness !== undefined) void setSessionNiceness(child.pid!, settings.sessionNiceness())
    if (isOutside) await connectNetwork(child)
    return { child, mark, before, isConfined: bwrap !== null }
  } catch (cause) {
    await removeTree(workDirectory)
    if (cause instanceof Refusal) throw cause
    const { path = 'a hosted process' } = cause as NodeJS.ErrnoException
    throw new NotStarted(`${path} could not be started: ${obstacle(cause)}`, { cause })
  }
}

/** Returns the error for a request that was pending when its process exited. */
function lost(
  kind: string,
  sent: boolean,
  reason: string,
  { interrupted, lackedSpace, neverRan, crash }: HostedProcess
): Error {
  if (kind !== 'call' && kind !== 'visit') {
    const text = `the hosted process exited: ${reason}`
    if (lackedSpace) return new Refusal('NoSpace', text)
    if (neverRan) return new NotStarted(text)
    return interrupted ? new Interrupted(text) : new Error(text)
  }
  if (sent) return new CallError('OutcomeUnknown', `${PHRASES.crashed}: ${reason}`, { crash })
  return new CallError('Unavailable', `the object's process ended: ${reason}`, { retryAfterMs: 500 })
}
