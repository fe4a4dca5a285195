/**
 * Decides which processes of a command get its stop signal, and when (SPEC Y44). The signal is meant for the topmost programs, which
 * stop their own children. The shells above them exit first, so that they start nothing else. Linux only.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { catches, ignores, isShell, signalIfPermitted } from '../../os/process-signals.ts'
import { childrenOf, familyOf, isEnding, nameOf, readProcessLink, statusOf } from '../../os/processes.ts'
import { isAtLimit } from '../../os/system-errors.ts'
import { observeTrap } from './shell-trap.ts'

/** The pause between two looks is this share of the time so far, because a web process exits at once and a job may take an hour. */
const PAUSE_SHARE = 0.05
const LONGEST_PAUSE_MS = 200

/** A process is identified by its id and its start time, since the system reuses ids. */
interface Member {
  readonly pid: number
  readonly started: string
  /** The process that is expected to stop this one. If it exits first, that duty passes to its own parent. */
  parent?: Member | undefined
  /** The processes whose output this one reads through a pipe. */
  writers: Member[]
  /** Whether a shell postpones its trap until this process has exited. */
  delaysTrap: boolean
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
  remember(main: number): { isShell: boolean } {
    try {
      this.#add(familyOf(main))
      this.#main = this.#running.get(main)
      return { isShell: isShell(main) }
    } catch (error) {
      tolerateLimit(error)
      return { isShell: false }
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
      this.#add(this.#findOrphans())
      this.#hasOrphans = true
    }
    const roots = [...this.#running.values()].filter(({ parent }) => parent?.isGone !== false)
    this.#add(roots.flatMap(({ pid }) => familyOf(pid)))
  }

  #add(pids: readonly number[]): void {
    const found = [...new Set(pids)].flatMap((pid) => {
      const status = this.#running.has(pid) ? null : statusOf(pid)
      if (status === null || isEnding(pid)) return []
      const { started, parent } = status
      const member: Member = { pid, started, writers: [], delaysTrap: false, isSignalled: false, isGone: false }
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
    // If the shell is the worker, this command is its job, which a signal without a handler would cut off.
    if (member.delaysTrap && this.#hasHandler(member)) return true
    for (let above = member.parent; above !== undefined; above = above.parent) if (!above.isGone) return false
    if (member.writers.length === 0) return true
    // A reader exits at the end of its input. The server in `tail -f commands | server` does not, and is asked before it is killed.
    const lingers = member.writers.every(({ isGone }) => isGone) && this.#elapsedMs >= this.#graceMs / 2
    return lingers && catches(member.pid, this.#signal)
  }

  #hasHandler({ pid }: Member): boolean {
    if (catches(pid, this.#signal)) return true
    const command = isShell(pid) ? this.#findLastCommand(pid) : undefined
    return command !== undefined && this.#hasHandler(command)
  }

  /** Returns the children in the order of their starts. */
  #listChildren(pid: number): Member[] {
    return childrenOf(pid).flatMap((child) => this.#running.get(child) ?? [])
  }

  #findLastCommand(shell: number): Member | undefined {
    return this.#listChildren(shell).findLast(({ writers }) => writers.length === 0)
  }

  async #send(member: Member): Promise<void> {
    const { pid } = member
    const name = chooseSignal(pid, this.#signal)
    const send = (): void => {
      this.#endLauncherOf(member)
      signalIfPermitted(pid, name)
      member.isSignalled = true
      member.parent = undefined
    }
    if (!isShell(pid)) return send()
    if (ignores(pid, name)) for (const child of this.#listChildren(pid)) child.parent = undefined
    if (!catches(pid, name)) return send()
    const { signalled, isIdle } = await observeTrap(pid, send, this.#began + this.#graceMs)
    for (const one of this.#running.values()) one.isSignalled ||= signalled.includes(one.pid)
    const command = isIdle ? this.#findLastCommand(pid) : undefined
    if (command !== undefined) command.delaysTrap = true
  }

  /** bash catches SIGINT even without a trap, and carries on with its script if the command has handled that signal. */
  #endLauncherOf({ parent }: Member): void {
    if (parent?.isGone !== false || this.#signal !== 'SIGINT') return
    if (!catches(parent.pid, 'SIGTERM')) signalIfPermitted(parent.pid, 'SIGTERM')
  }
}

function chooseSignal(pid: number, wanted: NodeJS.Signals): NodeJS.Signals {
  // bash ignores SIGQUIT, and every shell makes its background jobs ignore that signal and SIGINT.
  if (ignores(pid, wanted)) return 'SIGTERM'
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
