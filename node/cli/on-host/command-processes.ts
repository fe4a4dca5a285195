/** Finds the processes that continue the work of an interrupted command (SPEC X24). */
import {
  isEnding,
  type ProcessStatus,
  processIds,
  readProcessFile,
  statusOf,
  unlessUnreadable
} from '../../base/os/processes.ts'

const readStatus = (pid: number): ProcessStatus | null =>
  process.platform === 'linux' ? unlessUnreadable(() => statusOf(pid)) : null

/**
 * The command shares the process group of `maintain`. Node could give it a group of its own only together with a new session,
 * in which it would lose its terminal. Its processes therefore have to be told apart from the caller's, such as the other commands
 * of a pipeline. An orphan of unknown origin counts as the command's. That can only prolong a wait, since nothing here is signalled.
 *
 * A daemon is in another session and has no terminal, and does not count. sudo and apt also start sessions, but with a terminal.
 */
export class CommandProcesses {
  readonly #command: ProcessStatus | null
  readonly #mark: string | undefined
  /** The start time of each process that has been found. It still counts after it has lost its parent or its terminal. */
  readonly #known = new Map<number, string>()

  /** @param mark an entry of the environment that only the command's processes have */
  constructor(pid: number, mark: string | undefined) {
    this.#command = readStatus(pid)
    this.#mark = mark
    if (this.#command !== null) this.#known.set(pid, this.#command.started)
  }

  /** Returns the processes that are running, or undefined if the system does not show all processes to this user. */
  list(): number[] | undefined {
    if (this.#command === null || readStatus(1) === null) return undefined
    const found = this.#scan(this.#command)
    // A scan misses a process whose parent starts it and exits during that scan.
    return found.length > 0 ? found : this.#scan(this.#command)
  }

  #scan(command: ProcessStatus): number[] {
    const own = statusOf(process.pid)!
    const recent = processIds().flatMap((pid) => {
      const status = readStatus(pid)
      return status !== null && Number(status.started) >= Number(command.started) ? [{ pid, ...status }] : []
    })
    const found = new Set(recent.filter((one) => this.#isWork(one.pid, one, own)))
    // The loop also visits the processes that it adds.
    for (const { pid, started, session } of found) {
      this.#known.set(pid, started)
      for (const one of recent) if (one.parent === pid && (one.session === session || one.hasTerminal)) found.add(one)
    }
    return [...found].map(({ pid }) => pid).filter((pid) => !isEnding(pid))
  }

  #isWork(pid: number, { started, session, group, parent }: ProcessStatus, own: ProcessStatus): boolean {
    if (this.#known.get(pid) === started) return true
    if (session !== own.session) return false
    const isOrphan = parent === 1 || readStatus(parent)?.session !== session
    if (isOrphan && group === own.group) return true
    return this.#mark !== undefined && readProcessFile(pid, 'environ').split('\0').includes(this.#mark)
  }
}
