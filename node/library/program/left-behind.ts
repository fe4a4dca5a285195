/**
 * Stops the processes that a command leaves behind when its main process exits (SPEC X2, Y3). The usual example is a start script
 * without `exec`, which dies of the stop signal while the real server keeps running. Linux only.
 */
import { constants } from 'node:os'
import { setTimeout as delay } from 'node:timers/promises'
import { unlessCode } from '../../../src/error-codes.ts'
import { familyOf, isEnding, nameOf, readProcessFile, readProcessLink, signal, statusOf } from '../../os/processes.ts'
import { isAtLimit } from '../../os/system-errors.ts'

const FIRST_PAUSE_MS = 1
const LONGEST_PAUSE_MS = 20

/** Tracks the descendants of one main process. A process is identified by its id and its start time, since the system reuses ids. */
export class LeftBehind {
  /** The start time of each tracked process. */
  readonly #started = new Map<number, string>()
  /** The processes that are to get the stop signal. */
  readonly #due = new Set<number>()
  readonly #findOrphans: () => number[]

  /** @param findOrphans returns the command's processes whose parents have exited, such as daemons */
  constructor(findOrphans: () => number[] = () => []) {
    this.#findOrphans = findOrphans
  }

  /** Records the descendants of the main process. They cannot be found through it once it has exited. */
  remember(main: number): void {
    unlessAtLimit(() => this.#add(familyOf(main).slice(1)))
  }

  /**
   * Sends the stop signal to every remaining process, and kills the processes that are still running at the deadline.
   * @param deadline a `performance.now` time
   * @returns the names of the processes that were killed
   */
  async stop(name: NodeJS.Signals, deadline: number): Promise<string[]> {
    const signalled = new Set<number>()
    for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(LONGEST_PAUSE_MS, 2 * pauseMs)) {
      const isLate = performance.now() >= deadline
      const running = unlessAtLimit(() => this.#signalNew(name, signalled))
      if (running?.length === 0) return []
      if (isLate) return [...new Set([...this.#started.keys()].map(kill))]
      await delay(pauseMs)
    }
  }

  /** Signals the processes that are newly left behind, and returns all running processes. */
  #signalNew(name: NodeJS.Signals, signalled: Set<number>): number[] {
    const isFirst = this.#due.size === 0
    for (const [pid, started] of this.#started)
      if (statusOf(pid)?.started !== started || isEnding(pid)) this.#started.delete(pid)
    if (isFirst || this.#started.size === 0) this.#add(this.#findOrphans())
    this.#add([...this.#started.keys()].flatMap(familyOf))
    const running = [...this.#started.keys()]
    for (const pid of running) {
      // A process that is stopping may start a child to save its data. That child is not disturbed while its parent is running.
      if (isFirst || !this.#started.has(statusOf(pid)?.parent ?? 0)) this.#due.add(pid)
      // In `server | tee log`, the server would die of SIGPIPE before it has saved if `tee` stopped first.
      if (signalled.has(pid) || !this.#due.has(pid) || readsFromAnother(pid, running)) continue
      // A shell makes its background jobs ignore SIGINT and SIGQUIT.
      send(pid, ignores(pid, name) ? 'SIGTERM' : name)
      signalled.add(pid)
    }
    return running
  }

  #add(pids: readonly number[]): void {
    for (const pid of pids) {
      const status = this.#started.has(pid) ? null : statusOf(pid)
      if (status !== null && !isEnding(pid)) this.#started.set(pid, status.started)
    }
  }
}

/** /proc cannot be read at the open file limit. That must not keep a command from being stopped. */
function unlessAtLimit<Result>(read: () => Result): Result | undefined {
  try {
    return read()
  } catch (error) {
    if (isAtLimit(error)) return undefined
    throw error
  }
}

/** Whether the input of a process is a pipe that has the output of one of the other processes. */
function readsFromAnother(pid: number, all: readonly number[]): boolean {
  const input = readProcessLink(pid, 'fd/0')
  const writes = (other: number): boolean => ['fd/1', 'fd/2'].some((fd) => readProcessLink(other, fd) === input)
  return input.startsWith('pipe:') && all.some((other) => other !== pid && writes(other))
}

function ignores(pid: number, name: NodeJS.Signals): boolean {
  const [, mask = '0'] = /^SigIgn:\s+([\da-f]+)/m.exec(readProcessFile(pid, 'status')) ?? []
  return ((BigInt(`0x${mask}`) >> BigInt(constants.signals[name] - 1)) & 1n) === 1n
}

/** A process of another user cannot be signalled. The daemon reports such a process when the hosted process exits. */
const send = (pid: number, name: NodeJS.Signals): void => unlessCode(() => signal(pid, name), undefined, 'EPERM')

/** Kills a process and returns its name. */
function kill(pid: number): string {
  const name = unlessAtLimit(() => nameOf(pid)) ?? '?'
  send(pid, 'SIGKILL')
  return name
}
