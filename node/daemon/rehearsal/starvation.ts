/** Detects that a family of processes gets almost no CPU time. It uses the scheduler's statistics, which only Linux provides. */
import { unlessCode } from '../../../src/error-codes.ts'
import { familyOf, readProcessFile } from '../../os/processes.ts'

const POLL_MS = 1_000
/** The processes of a rehearsal also wait for each other, but not for this many times as long as they run. */
const WAITS_PER_RUN = 4

/** How long a process has run on a CPU, and how long it has been waiting for one. */
export interface CpuTimes {
  ranMs: number
  waitedMs: number
}

/** Adds up the times of a family's processes. It remembers the last times of each process that has exited. */
export class StarvationWatch {
  readonly #toleratedMs: number
  readonly #times = new Map<number, CpuTimes>()

  /** @param toleratedMs a total wait that is too short to count as starvation */
  constructor(toleratedMs: number) {
    this.#toleratedMs = toleratedMs
  }

  get isStarved(): boolean {
    const total = (name: keyof CpuTimes): number => [...this.#times.values()].reduce((sum, one) => sum + one[name], 0)
    return total('waitedMs') > Math.max(this.#toleratedMs, WAITS_PER_RUN * total('ranMs'))
  }

  note(pid: number, times: CpuTimes): void {
    this.#times.set(pid, times)
  }

  /** Watches a process and its descendants until the result is disposed of. */
  follow(leader: number, onStarved: () => void): Disposable {
    const poll = (): void => {
      for (const pid of familyOf(leader)) {
        const times = readCpuTimes(pid)
        if (times !== undefined) this.note(pid, times)
      }
    }
    const timer = setInterval(() => {
      // The times are totals, so the next poll makes up for one that the host had no resources for.
      unlessCode(poll, undefined, 'EMFILE', 'ENFILE', 'ENOMEM', 'EACCES', 'EPERM')
      if (this.isStarved) onStarved()
    }, POLL_MS)
    return { [Symbol.dispose]: () => clearInterval(timer) }
  }
}

/** Returns the times of a process's main thread, or undefined if the process has exited or the system does not count them. */
export function readCpuTimes(pid: number): CpuTimes | undefined {
  const [, ranNs, waitedNs] = /^(\d+) (\d+) /.exec(readProcessFile(pid, 'schedstat')) ?? []
  return ranNs === undefined ? undefined : { ranMs: Number(ranNs) / 1e6, waitedMs: Number(waitedNs) / 1e6 }
}
