/** Measures spare CPU time, which the runner uses to decide whether it can start another batch of tests. */
import { availableParallelism, cpus, getPriority } from 'node:os'

interface Times {
  /** The total time of all CPUs, in milliseconds. */
  all: number
  /** The time that is available to another batch. */
  spare: number
}

export class Spare {
  readonly #readTimes: () => Times
  #last: Times

  /** @param readTimes returns the times of the CPUs since some fixed moment */
  constructor(readTimes: () => Times = cpuTimes) {
    this.#readTimes = readTimes
    this.#last = readTimes()
  }

  /** @returns the fraction of CPU time that was spare since the last call, from 0 to 1 */
  share(): number {
    const now = this.#readTimes()
    const last = this.#last
    this.#last = now
    return now.all > last.all ? (now.spare - last.spare) / (now.all - last.all) : 0
  }
}

/** Counts only idle time as spare. */
export const idleTimes = (): Times => cpuTimes(false)

/** @param countsNice whether the time of low-priority processes is spare. It is not if the whole run has a low priority. */
function cpuTimes(countsNice = getPriority() <= 0): Times {
  const found = cpus()
  // If this process is restricted to some of the CPUs, the machine's totals say nothing about the CPUs that it can use.
  if (found.length !== availableParallelism()) return { all: 0, spare: 0 }
  const sum = { all: 0, spare: 0 }
  for (const { times } of found) {
    sum.all += times.user + times.nice + times.sys + times.idle + times.irq
    sum.spare += times.idle + (countsNice ? times.nice : 0)
  }
  return sum
}
