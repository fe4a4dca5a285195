/** Detects that a family of processes gets almost no CPU time. It uses the scheduler's statistics, which only Linux provides. */
import { basename } from 'node:path'
import { unlessCode } from '../../../../src/error-codes.ts'
import { familyOf, readProcessFile, tasksOf } from '../../../base/os/processes.ts'

const POLL_MS = 1_000
/** The processes of a rehearsal also wait for each other, but not for this many times as long as they run. */
const WAITS_PER_RUN = 4

/** How long a thread has run on a CPU, and how long it has been waiting for one. */
export interface CpuTimes {
  ranMs: number
  waitedMs: number
}

const NO_TIME: CpuTimes = { ranMs: 0, waitedMs: 0 }

const excessOf = ({ ranMs, waitedMs }: CpuTimes): number => waitedMs - WAITS_PER_RUN * ranMs

/**
 * Adds up how much longer the threads of a family have waited than their work explains. The sum never falls below zero, so the work
 * on an idle host does not hide that the host has become busy since.
 */
export class StarvationWatch {
  readonly #toleratedMs: number
  #times: ReadonlyMap<number, CpuTimes> = new Map()
  #excessMs = 0
  #isStarved = false

  /** @param toleratedMs a total wait that is too short to count as starvation */
  constructor(toleratedMs: number) {
    this.#toleratedMs = toleratedMs
  }

  /** It stays true once the family has starved. */
  get isStarved(): boolean {
    return this.#isStarved
  }

  /** @param times the total times of each thread */
  note(times: ReadonlyMap<number, CpuTimes>, elapsedMs = POLL_MS): void {
    let addedMs = 0
    for (const [thread, now] of times) addedMs += excessOf(now) - excessOf(this.#times.get(thread) ?? NO_TIME)
    this.#times = times
    // Many threads that wait at once lose no more time than one does.
    this.#excessMs = Math.max(0, this.#excessMs + Math.min(addedMs, elapsedMs))
    this.#isStarved ||= this.#excessMs > this.#toleratedMs
  }

  /** Watches a process and its descendants until the result is disposed of. @param onStarved is called again at each later poll */
  follow(leader: number, onStarved: () => void): Disposable {
    const poll = (): void => this.note(readCpuTimes(leader))
    const timer = setInterval(() => {
      // The times are totals, so the next poll makes up for one that the host had no resources for.
      if (!this.isStarved) unlessCode(poll, undefined, 'EMFILE', 'ENFILE', 'ENOMEM', 'EACCES', 'EPERM')
      if (this.isStarved) onStarved()
    }, POLL_MS)
    return { [Symbol.dispose]: () => clearInterval(timer) }
  }
}

/** Returns the times of all threads of a family, if the system counts them. The main thread of a JVM only waits for the others. */
export function readCpuTimes(leader: number): Map<number, CpuTimes> {
  const times = new Map<number, CpuTimes>()
  for (const task of familyOf(leader).flatMap(tasksOf)) {
    const thread = Number(basename(task))
    const [, ranNs, waitedNs] = /^(\d+) (\d+) /.exec(readProcessFile(thread, 'schedstat')) ?? []
    if (ranNs !== undefined) times.set(thread, { ranMs: Number(ranNs) / 1e6, waitedMs: Number(waitedNs) / 1e6 })
  }
  return times
}
