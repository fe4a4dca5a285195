/**
 * Memory and processor time of hosted processes with their descendants (SPEC H6, H12). A process that is ahead of its allowance of
 * processor time is stopped by a signal until the allowance has caught up. Control groups would be finer, but a daemon without
 * root rights cannot create them.
 */
import { readFile } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { askPs, familyOf, residentOf, signal, statusOf, type TaskCounts, taskCounts } from '../os/processes.ts'
import { isAtLimit } from '../os/system-errors.ts'
import { processesOf } from './orphans.ts'
import type { ProcessMark } from './process-mark.ts'

/** The unit of processor times in /proc, the same on every architecture that node runs on. */
const TICK_MS = 10
const KIB = 1024

/** Resident memory of a process and, on Linux, of its descendants, bytes; 0 when it has ended. */
export async function residentBytesOf(pid: number): Promise<number> {
  return await new MemoryUsage(new ProcessFamily(pid)).poll()
}

/** A process, its descendants, and what has its mark wherever that went. Linux only. */
export class ProcessFamily {
  readonly pid: number
  readonly #mark: ProcessMark | undefined
  readonly #orphans = new Set<number>()
  #seen: TaskCounts | undefined

  /** @param since a moment before its start */
  constructor(pid: number, mark?: ProcessMark, since?: TaskCounts) {
    this.pid = pid
    this.#mark = mark
    this.#seen = since
  }

  /** Finds those that have lost their parent. Only processes that were started since the last time are looked at. */
  async update(): Promise<void> {
    if (this.#mark === undefined) return
    const now = taskCounts()
    for (const pid of await processesOf(this.#mark, [], this.#seen)) this.#orphans.add(pid)
    this.#seen = now
    for (const pid of this.#orphans) if (statusOf(pid) === null) this.#orphans.delete(pid)
  }

  members(): number[] {
    return [...new Set([...familyOf(this.pid), ...this.#orphans])]
  }
}

/** Where the resident sum stays above the limit, what is shared is measured again this often. */
const SHARED_POLL_MS = 5_000

/**
 * Memory of a family for repeated polls. Finding its members reads a file for each thread, so it is skipped while the processes have
 * not run since the last two polls: then they have neither grown nor started others.
 */
export class MemoryUsage {
  readonly #processes: ProcessFamily
  readonly #maxBytes: number
  #family: number[] = []
  #usedMs = -1
  #wasIdle = false
  #bytes = 0
  #exact = { resident: 0, bytes: 0, at: Number.NEGATIVE_INFINITY }

  /** @param maxBytes above it pages that several processes share are counted once. @default they are counted for each */
  constructor(processes: ProcessFamily, maxBytes = Number.POSITIVE_INFINITY) {
    this.#processes = processes
    this.#maxBytes = maxBytes
  }

  /** The processes did not run between the last two polls. */
  get isIdle(): boolean {
    return this.#wasIdle
  }

  async poll(): Promise<number> {
    const { pid } = this.#processes
    if (process.platform !== 'linux') return Number((await askPs('rss', pid)) ?? 0) * KIB
    const usedMs = processorMsOf(this.#family)
    const rests = usedMs === this.#usedMs
    if (rests && this.#wasIdle) return this.#bytes
    this.#wasIdle = rests
    await this.#processes.update()
    this.#family = this.#processes.members()
    this.#usedMs = processorMsOf(this.#family)
    const resident = this.#family.reduce((sum, one) => sum + residentOf(one), 0)
    this.#bytes = resident > this.#maxBytes ? await this.#withoutShared(resident) : resident
    return this.#bytes
  }

  /** The system walks through all pages for this, so it is repeated only when the limit may have been reached since. */
  async #withoutShared(resident: number): Promise<number> {
    const { bytes, resident: before, at } = this.#exact
    const now = performance.now()
    const most = bytes + Math.max(0, resident - before)
    if (most <= this.#maxBytes && now - at < SHARED_POLL_MS) return bytes
    const parts = await Promise.all(this.#family.map(proportionalOf))
    this.#exact = { resident, bytes: parts.reduce((sum, part) => sum + part, 0), at: now }
    return this.#exact.bytes
  }
}

/** Resident memory, with the part of each shared page that falls to this process. By the thread pool, since it takes milliseconds. */
async function proportionalOf(pid: number): Promise<number> {
  try {
    const text = await readFile(`/proc/${pid}/smaps_rollup`, 'latin1')
    return Number(/^Pss:\s+(\d+) kB$/m.exec(text)?.[1] ?? 0) * KIB
  } catch (error) {
    // Only root may look into the memory of another user's process. One that has ended has none.
    if (isAtLimit(error)) throw error
    return residentOf(pid)
  }
}

/**
 * Processor time that processes and their ended children have used, ms. The time of an ended process whose parent has not waited
 * for it is missing, so the sum may fall. Linux only.
 */
export const processorMsOf = (family: readonly number[]): number =>
  family.reduce((sum, pid) => sum + (statusOf(pid)?.ticks ?? 0), 0) * TICK_MS

const WATCH_MS = 50
/** Largest allowance that an idle process saves, ms of processor time: starts and single long calls run at full speed. */
const SAVED_MS = 1000
/** Longest stop, ms: less than the timeout of a health probe. */
const MAX_STOP_MS = 2000

/** Grants `maxProcessors` ms of processor time for each ms that passes. */
export class CpuAllowance {
  readonly #maxProcessors: number
  #savedMs = SAVED_MS
  constructor(maxProcessors: number) {
    this.#maxProcessors = maxProcessors
  }

  /** @returns how long the process must stop, ms, after it has used `usedMs` of processor time within `passedMs` */
  spend(usedMs: number, passedMs: number): number {
    this.#savedMs = Math.min(SAVED_MS, this.#savedMs + passedMs * this.#maxProcessors - usedMs)
    return Math.min(MAX_STOP_MS, Math.max(0, -this.#savedMs / this.#maxProcessors))
  }
}

/**
 * Holds a family to `maxProcessors` until `isOver`.
 * @param resume runs what it is given when the processes may go on: a backup may hold them, too
 */
export async function throttle(
  processes: ProcessFamily,
  maxProcessors: number,
  isOver: () => boolean,
  resume: (go: () => void) => Promise<void>
): Promise<void> {
  const allowance = new CpuAllowance(maxProcessors)
  let [usedMs, atMs] = [0, performance.now()]
  while (!isOver()) {
    const family = processes.members()
    const [nowUsedMs, nowMs] = [processorMsOf(family), performance.now()]
    const stopMs = allowance.spend(Math.max(0, nowUsedMs - usedMs), nowMs - atMs)
    usedMs = nowUsedMs
    atMs = nowMs
    if (stopMs > 0 && !isOver()) {
      // The process group, and members that have left it.
      const all = [-processes.pid, ...family]
      for (const one of all) signal(one, 'SIGSTOP')
      await delay(stopMs, undefined, { ref: false })
      await resume(() => {
        if (!isOver()) for (const one of all) signal(one, 'SIGCONT')
      })
    }
    await delay(WATCH_MS, undefined, { ref: false })
  }
}
