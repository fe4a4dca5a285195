/**
 * Decides which processes of a command get its stop signal, and when (SPEC Y44). The signal is meant for the topmost programs, which
 * stop their own children. The shells above them exit first, so that they start nothing else. Each package manager passes on
 * different signals, and only to its shell, so it gets none and exits after its command. Linux only.
 */
import { setTimeout as delay } from 'node:timers/promises'
import {
  catches,
  ignores,
  isLauncher,
  isScriptRunner,
  isShell,
  signalIfPermitted
} from '../../base/os/process-signals.ts'
import {
  childrenOf,
  familyOf,
  isEnding,
  nameOf,
  readProcessFile,
  readProcessLink,
  statusOf
} from '../../base/os/processes.ts'
import { isAtLimit } from '../../base/os/system-errors.ts'
import { awaitStartedCommands, observeTrap } from './shell-trap.ts'

/** The pause between two looks is this share of the time so far, because a web process exits at once and a job may take an hour. */
const PAUSE_SHARE = 0.05
const LONGEST_PAUSE_MS = 200
/** How long the reader of a pipe may need for the rest of its input. */
const READER_MS = 5_000
/** The unit of the start times in /proc. */
const TICK_MS = 10

/** A process is identified by its id and its start time, since the system reuses ids. */
interface Member {
  readonly pid: number
  readonly started: string
  /** The process that is expected to stop this one. If it exits first, that duty passes to its own parent. */
  parent?: Member | undefined
  /** The processes whose output this one reads through a pipe. */
  writers: Member[]
  /** From this `performance.now` time on, the process is no longer left to its shell or to the end of its input. */
  overdueAt?: number
  /** The command line of the child that was signalled although this shell kept running. */
  stoppedLine?: string
  /** Set for a package manager whose children get the signal in its place. */
  isBypassed?: boolean
  isSignalled: boolean
  isGone: boolean
}

/** One stop of a command. No process gets the signal twice, and none gets it while a program above it is still running. */
export class ProcessStop {
  readonly #running = new Map<number, Member>()
  readonly #signal: NodeJS.Signals
  readonly #began = performance.now()
  readonly #graceMs: number
  readonly #findOrphans: () => number[]
  #main: Member | undefined
  #hasOrphans = false

  /** @param findOrphans returns the command's processes whose parents have exited, such as daemons */
  constructor(signal: NodeJS.Signals, graceMs: number, findOrphans: () => number[] = () => []) {
    this.#signal = signal
    this.#graceMs = graceMs
    this.#findOrphans = findOrphans
  }

  get #elapsedMs(): number {
    return performance.now() - this.#began
  }

  /** Records the main process and its descendants, which cannot be found through it once it has exited. */
  remember(main: number): { isLauncher: boolean } {
    try {
      this.#add(familyOf(main))
      this.#main = this.#running.get(main)
      return { isLauncher: isLauncher(main) }
    } catch (error) {
      tolerateLimit(error)
      return { isLauncher: false }
    }
  }

  /**
   * Signals each process when it is due. Those that outlast the time are killed, except the main process, which the caller kills.
   * @returns the names of the processes that were killed
   */
  async finish(): Promise<string[]> {
    for (;;) {
      const isLate = this.#elapsedMs >= this.#graceMs
      if ((await this.#signalDue().catch(tolerateLimit)) === 0) return []
      if (isLate) break
      await delay(Math.min(LONGEST_PAUSE_MS, Math.ceil(PAUSE_SHARE * this.#elapsedMs)))
    }
    return [...new Set([...this.#running.values()].filter((one) => one !== this.#main).map(kill))]
  }

  /** Returns the number of running processes. */
  async #signalDue(): Promise<number> {
    this.#refresh()
    for (const member of this.#running.values()) this.#endLoop(member)
    for (const member of this.#running.values()) if (this.#isDue(member)) await this.#send(member)
    return this.#running.size
  }

  #refresh(): void {
    for (const [pid, member] of this.#running) {
      member.isGone = statusOf(pid)?.started !== member.started || isEnding(pid)
      if (member.isGone) this.#running.delete(pid)
    }
    const isFirstWithoutMain = !this.#hasOrphans && this.#main?.isGone !== false
    if (isFirstWithoutMain || this.#running.size === 0) {
      this.#addOrphans()
      this.#hasOrphans = true
    }
    const roots = [...this.#running.values()].filter(({ parent }) => parent?.isGone !== false)
    this.#add(roots.flatMap(({ pid }) => familyOf(pid)))
  }

  /** A process that has detached itself after a program started may serve that program's job, so it is stopped like its child. */
  #addOrphans(): void {
    const known = [...this.#running.values()]
    const programs = known.filter(({ pid, writers }) => writers.length === 0 && !isLauncher(pid))
    this.#add(this.#findOrphans())
    for (const orphan of [...this.#running.values()].slice(known.length))
      orphan.parent ??= programs.find(({ started }) => Number(started) < Number(orphan.started))
  }

  #add(pids: readonly number[]): void {
    const found = [...new Set(pids)].flatMap((pid) => {
      const status = this.#running.has(pid) ? null : statusOf(pid)
      if (status === null || isEnding(pid)) return []
      const { started, parent } = status
      const member: Member = { pid, started, writers: [], isSignalled: false, isGone: false }
      return [{ member, parent }]
    })
    for (const { member } of found) this.#running.set(member.pid, member)
    for (const { member, parent } of found) member.parent = this.#running.get(parent)
    for (const { member } of found) member.writers = this.#findWriters(member)
  }

  #findWriters(reader: Member): Member[] {
    const input = readProcessLink(reader.pid, 'fd/0')
    if (!input.startsWith('pipe:')) return []
    // A descendant is stopped after the reader, so the reader cannot wait for it.
    const own = familyOf(reader.pid)
    const writes = (pid: number): boolean => ['fd/1', 'fd/2'].some((fd) => readProcessLink(pid, fd) === input)
    return [...this.#running.values()].filter(({ pid }) => !own.includes(pid) && writes(pid))
  }

  #isDue(member: Member): boolean {
    if (member.isSignalled) return false
    // A process without a handler would lose its work, so it may as well use the rest of the time.
    const isOverdue = performance.now() >= (member.overdueAt ?? Number.POSITIVE_INFINITY)
    if (isOverdue && this.#hasHandler(member)) return true
    for (let above = member.parent; above !== undefined; above = above.parent)
      if (!above.isGone && above.isBypassed !== true) return false
    if (member.writers.length === 0) return true
    // A reader exits at the end of its input, but the server in `tail -f commands | server` does not.
    if (member.writers.every(({ isGone }) => isGone))
      member.overdueAt ??= performance.now() + Math.min(READER_MS, this.#graceMs / 2)
    return false
  }

  #hasHandler({ pid }: Member): boolean {
    if (catches(pid, this.#signal) && !isScriptRunner(pid)) return true
    const command = isLauncher(pid) ? this.#listCommands(pid).at(-1) : undefined
    return command !== undefined && this.#hasHandler(command)
  }

  /** Returns the children of a shell in the order of their starts, without the readers of pipes. */
  #listCommands(shell: number): Member[] {
    const children = childrenOf(shell).flatMap((child) => this.#running.get(child) ?? [])
    return children.filter(({ writers }) => writers.length === 0)
  }

  async #send(member: Member): Promise<void> {
    const { pid } = member
    const name = chooseSignal(pid, this.#signal)
    member.isBypassed = isScriptRunner(pid) && childrenOf(pid).length > 0
    const send = (): void => {
      if (member.parent?.isGone === false) member.parent.stoppedLine = readProcessFile(pid, 'cmdline')
      if (!member.isBypassed) signalIfPermitted(pid, name)
      member.isSignalled = true
      member.parent = undefined
    }
    if (!isShell(pid)) return send()
    if (ignores(pid, name)) for (const command of this.#listCommands(pid)) command.overdueAt = 0
    if (!catches(pid, name)) return send()
    await this.#addStartedCommands(pid)
    const { signalled, isIdle } = await observeTrap(pid, send, this.#began + this.#graceMs)
    for (const one of this.#running.values()) one.isSignalled ||= signalled.includes(one.pid)
    const command = isIdle ? this.#listCommands(pid).at(-1) : undefined
    if (command !== undefined) command.overdueAt = this.#findEndOfJob(member, command)
  }

  /** Half of the time is kept for the signal, because a shell that computes never comes to rest. */
  async #addStartedCommands(shell: number): Promise<void> {
    await awaitStartedCommands(shell, this.#began + this.#graceMs / 2)
    this.#add(familyOf(shell))
    for (const command of this.#listCommands(shell)) command.writers = this.#findWriters(command)
  }

  /**
   * A shell runs its trap only after its foreground command. That command is the worker, or else one job of a worker that is written
   * for the shell. It counts as a job until it has run for longer than its shell had before it, or than the time limit.
   * @returns a `performance.now` time
   */
  #findEndOfJob(shell: Member, command: Member): number {
    // Shells catch SIGINT even without a trap.
    if (this.#signal === 'SIGINT' && !catches(shell.pid, 'SIGTERM')) return 0
    const startAfter = (other: string): number => TICK_MS * (Number(command.started) - Number(other))
    return startAfter(statusOf(process.pid)!.started) + Math.min(this.#graceMs, startAfter(shell.started))
  }

  /** Terminates a shell that has survived the signal, and starts the stopped command again. bash does that after SIGINT. */
  #endLoop(shell: Member): void {
    const { pid, stoppedLine = '' } = shell
    const hasLine = (one: number): boolean => readProcessFile(one, 'cmdline') === stoppedLine
    // Every child has the command line of its shell at first.
    if (stoppedLine === '' || hasLine(pid)) return
    if (!this.#listCommands(pid).some((one) => !one.isSignalled && hasLine(one.pid))) return
    signalIfPermitted(pid, ignores(pid, 'SIGTERM') ? 'SIGKILL' : 'SIGTERM')
    delete shell.stoppedLine
  }
}

function chooseSignal(pid: number, wanted: NodeJS.Signals): NodeJS.Signals {
  // It has started nothing yet, and SIGUSR1 would only open the debugger of npm.
  if (isScriptRunner(pid)) return 'SIGTERM'
  // bash ignores SIGQUIT, and every shell makes its background jobs ignore that signal and SIGINT. Any other signal is ignored on
  // purpose, and SIGTERM may not be a safe way to stop that program.
  if (ignores(pid, wanted)) return wanted === 'SIGINT' || wanted === 'SIGQUIT' ? 'SIGTERM' : wanted
  if (!isShell(pid)) return wanted
  // A shell without a trap only has to exit, and SIGQUIT would leave a core file.
  return catches(pid, wanted) || catches(pid, 'SIGTERM') ? wanted : 'SIGTERM'
}

/** /proc cannot be read at the open file limit. That must not keep a command from being stopped. */
function tolerateLimit(error: unknown): void {
  if (!isAtLimit(error)) throw error
}

/** Kills a process and returns its name. */
function kill({ pid }: Member): string {
  try {
    return nameOf(pid)
  } catch (error) {
    tolerateLimit(error)
    return '?'
  } finally {
    signalIfPermitted(pid, 'SIGKILL')
  }
}
