/**
 * Runs periodic tasks from one shared timer. The tasks are aligned so that they run together, because an idle process spends
 * more CPU time on waking up than on the tasks themselves.
 */
interface Work {
  everyMs: number
  run(): void
  /** The time of the next run, as measured by `performance.now()`. */
  at: number
}

/** Timers may fire this many milliseconds early. */
const EARLY_MS = 2

const works = new Set<Work>()
let timer: NodeJS.Timeout | undefined
let firesAt = Number.POSITIVE_INFINITY

/** Returns the next multiple of the interval that is at least half an interval after `from`. */
const nextAfter = (from: number, everyMs: number): number => Math.ceil((from + everyMs / 2) / everyMs) * everyMs

function schedule(): void {
  const earliest = Math.min(...[...works].map(({ at }) => at))
  if (earliest === firesAt) return
  clearTimeout(timer)
  firesAt = earliest
  timer = works.size === 0 ? undefined : setTimeout(fire, Math.max(0, earliest - performance.now())).unref()
}

function fire(): void {
  const now = performance.now() + EARLY_MS
  const due = [...works].filter(({ at }) => at <= now)
  for (const work of due) work.at = nextAfter(now, work.everyMs)
  firesAt = Number.POSITIVE_INFINITY
  schedule()
  // An earlier task in this loop may have cancelled a later task.
  for (const work of due) if (works.has(work)) perform(work)
}

/**
 * Runs a task. An error is rethrown asynchronously. It therefore becomes an uncaught exception, as with any timer, but the
 * other tasks still run.
 */
function perform(work: Work): void {
  try {
    work.run()
  } catch (error) {
    queueMicrotask(() => {
      throw error
    })
  }
}

/** Calls `run` periodically without keeping the process alive. Returns a function that cancels the task. */
export function repeat(everyMs: number, run: () => void): () => void {
  const work: Work = { everyMs, run, at: nextAfter(performance.now(), everyMs) }
  works.add(work)
  schedule()
  return () => {
    works.delete(work)
    schedule()
  }
}

/** Like `repeat`, but skips a run while the previous run is still in progress. `run` must not reject. */
export function repeatWithoutOverlap(everyMs: number, run: () => Promise<unknown>): () => void {
  let isRunning = false
  return repeat(everyMs, async () => {
    if (isRunning) return
    isRunning = true
    await run()
    isRunning = false
  })
}
