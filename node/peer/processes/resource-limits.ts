/**
 * Measures and limits the memory and CPU time of hosted processes and their descendants. A process that has used
 * up its CPU allowance is paused with SIGSTOP until the allowance has recovered. cgroups would be more precise, but an
 * unprivileged daemon cannot create them.
 */
import { readFile } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { askPs, familyOf, residentOf, signal, statusOf, type TaskCounts, taskCounts } from '../../base/os/processes.ts'
import { isAtLimit } from '../../base/os/system-errors.ts'
import { processesOf } from './orphans.ts'
import type { ProcessMark } from './process-mark.ts'

/** The unit of CPU times in /proc. It is the same on every architecture that Node supports. */
const TICK_MS = 10
const KIB = 1024

/** Returns the resident memory of a process in bytes, including its descendants on Linux. Returns 0 if the process has exited. */
export async function residentBytesOf(pid: number): Promise<number> {
  return await new MemoryUsage(new ProcessFamily(pid)).poll()
}

/** A process together with its descendants and any detached processes that carry its mark. Linux only. */
export class ProcessFamily {
  readonly pid: number
  readonly #mark: ProcessMark | undefined
  readonly #orphans = new Set<number>()
  #seen: TaskCounts | undefined

  /** @param since the system's task counters from just before the process started */
  constructor(pid: number, mark?: ProcessMark, since?: TaskCounts) {
    this.pid = pid
    this.#mark = mark
    this.#seen = since
  }

  /** Finds members that have been reparented. Only processes started since the previous call are examined. */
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

/** How often shared memory is remeasured for as long as the total resident size exceeds the limit. */
const SHARED_POLL_MS = 5_000

/**
 * Polls the memory usage of a process family. Listing the members requires reading one file per thread, so a poll is skipped if
 * the processes have used no CPU time during the last two polls. In that case they cannot have grown or forked.
 */
export class MemoryUsage {
  readonly #processes: ProcessFamily
  readonly #maxBytes: number
  #family: number[] = []
  #usedMs = -1
  #wasIdle = false
  #bytes = 0
  #exact = { resident: 0, bytes: 0, at: Number.NEGATIVE_INFINITY }

  /**
   * @param maxBytes above this total, pages shared by several processes are counted only once. By default they are counted for
   * each process.
   */
  constructor(processes: ProcessFamily, maxBytes = Number.POSITIVE_INFINITY) {
    this.#processes = processes
    this.#maxBytes = maxBytes
  }

  /** Whether the processes used no CPU time between the last two polls. */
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

  /**
   * Returns the usage with shared pages counted once. The kernel has to walk all pages to compute this value, so the result is
   * cached for a while unless the limit may have been reached.
   */
  async #withoutShared(resident: number): Promise<number> {
    const { bytes, resident: before, at } = this.#exact
    const now = performance.now()
    const most = bytes + Math.max(0, resident - before)
    if (most <= this.#maxBytes && now - at < SHARED_POLL_MS) return bytes
    const parts = await Promise.all(this.#family.map(readProportionalSize))
    this.#exact = { resident, bytes: parts.reduce((sum, part) => sum + part, 0), at: now }
    return this.#exact.bytes
  }
}

/** Returns the proportional set size (PSS) of a process. The read is asynchronous, because it takes milliseconds. */
async function readProportionalSize(pid: number): Promise<number> {
  try {
    const text = await readFile(`/proc/${pid}/smaps_rollup`, 'latin1')
    return Number(/^Pss:\s+(\d+) kB$/m.exec(text)?.[1] ?? 0) * KIB
  } catch (error) {
    // Fall back to the resident size. The process may have exited, or it may belong to another user, whose memory map only root
    // can read.
    if (isAtLimit(error)) throw error
    return residentOf(pid)
  }
}

/**
 * Returns the CPU time that the processes and their exited children have used, in milliseconds. The total can decrease, because
 * an exited process is not counted unless its parent has waited for it. Linux only.
 */
export const processorMsOf = (family: readonly number[]): number =>
  family.reduce((sum, pid) => sum + (statusOf(pid)?.ticks ?? 0), 0) * TICK_MS

const WATCH_MS = 50
/** The most CPU time that an idle process can save up, in milliseconds. It lets startup and occasional long calls run at full speed. */
const SAVED_MS = 1000
/** The longest pause, in milliseconds. It is shorter than the timeout of a health probe. */
const MAX_STOP_MS = 2000

/** A token bucket that grants `maxProcessors` milliseconds of CPU time per elapsed millisecond. */
export class CpuAllowance {
  readonly #maxProcessors: number
  #savedMs = SAVED_MS
  constructor(maxProcessors: number) {
    this.#maxProcessors = maxProcessors
  }

  /** Records that the process used `usedMs` of CPU time within `passedMs`, and returns for how many milliseconds it must be paused. */
  spend(usedMs: number, passedMs: number): number {
    this.#savedMs = Math.min(SAVED_MS, this.#savedMs + passedMs * this.#maxProcessors - usedMs)
    return Math.min(MAX_STOP_MS, Math.max(0, -this.#savedMs / this.#maxProcessors))
  }
}

/**
 * Limits a process family to `maxProcessors` CPU cores until `isOver` returns true.
 * @param resume calls its argument once the processes may continue, since a backup may have paused them too
 */
export async function throttle(
  processes: ProcessFamily,
  maxProcessors: number,
  isOver: () => boolean,
  resume: (go: () => void) => Promise<void>
): Promise<void> {
  const allowance = new CpuAllowance(maxProcessors)
  let usedMs = 0
  let atMs = performance.now()
  while (!isOver()) {
    const family = processes.members()
    const nowUsedMs = processorMsOf(family)
    const nowMs = performance.now()
    const stopMs = allowance.spend(Math.max(0, nowUsedMs - usedMs), nowMs - atMs)
    usedMs = nowUsedMs
    atMs = nowMs
    if (stopMs > 0 && !isOver()) {
      // Signal the process group as well as any members that have left it.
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
