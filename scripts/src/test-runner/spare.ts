/** Measures spare CPU time, by which the runner decides whether one more batch of tests fits next to the others. */
import { availableParallelism, cpus, getPriority } from 'node:os'

interface Times {
  /** Of all CPUs, in milliseconds. */
  all: number
  /** Idle, or used by processes of low priority. */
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

  /** @returns the share since the last call, from 0 to 1 */
  share(): number {
    const [now, last] = [this.#readTimes(), this.#last]
    this.#last = now
    return now.all > last.all ? (now.spare - last.spare) / (now.all - last.all) : 0
  }
}

function cpuTimes(): Times {
  const found = cpus()
  // This process may use only some of the CPUs, and the load of the others says nothing about those.
  if (found.length !== availableParallelism()) return { all: 0, spare: 0 }
  const sum = { all: 0, spare: 0 }
  for (const { times } of found) {
    sum.all += times.user + times.nice + times.sys + times.idle + times.irq
    // If the whole run has a low priority, its own time is not spare.
    sum.spare += times.idle + (getPriority() > 0 ? 0 : times.nice)
  }
  return sum
}
