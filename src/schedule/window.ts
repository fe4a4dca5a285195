/** Computes the times of the `window` condition. A cron expression in a time zone defines when each window opens. */
import { Cron } from 'croner'

interface WindowTimes {
  readonly cron: string
  readonly timezone: string
}

/**
 * A parsed cron expression, with its matches before and after the last queried time. These two matches are reused for all
 * queries until the next match.
 */
interface Runs {
  cron: Cron
  /** The previous and the next match in Unix milliseconds. A value is infinite if there is no such match. */
  lastMs: number
  nextMs: number
}

/**
 * A cache that all peers in a process share. It has a size limit, because the expressions come from signed entries and so can
 * be arbitrary.
 */
const parsed = new Map<string, Runs>()
const MAX_PARSED = 256

function runsOf({ cron, timezone }: WindowTimes): Runs {
  const key = `${timezone} ${cron}`
  return parsed.getOrInsertComputed(key, () => {
    if (parsed.size >= MAX_PARSED) parsed.clear()
    // The job is paused, because only its times are needed and it must not start a timer.
    return { cron: new Cron(cron, { timezone, paused: true }), lastMs: Number.NaN, nextMs: Number.NaN }
  })
}

/** Returns what is wrong with an expression or a time zone, including the fix, or undefined if both are valid. */
export function windowError({ cron, timezone }: WindowTimes): string | undefined {
  // Check the zone first, because the cron parser reports a bad zone as a bad date.
  try {
    new Intl.DateTimeFormat('en', { timeZone: timezone })
  } catch {
    return `there is no time zone "${timezone}"; use a name like "Europe/Berlin" or "UTC"`
  }
  try {
    const next = runsOf({ cron, timezone }).cron.nextRun(new Date('2026-01-01T00:00:00Z'))
    return next === null ? `the cron expression "${cron}" matches no date; correct its day and month` : undefined
  } catch (error) {
    const why = (error as Error).message.replace(/^Cron\w+: /, '')
    return `the cron expression "${cron}" is invalid: ${why}; specify the minute, hour, day, month and weekday, like "0 2 * * *"`
  }
}

export type DailyWindow = WindowTimes & { readonly durationMs: number }

const DAY_MS = 24 * 3_600_000

/** Parses hours such as "22:00-06:00" to a daily window in a time zone. Returns undefined for any other string. */
export function dailyWindow(hours: string, timezone: string): DailyWindow | undefined {
  const [, ...found] = /^([01]?\d|2[0-3]):([0-5]\d)-([01]?\d|2[0-4]):([0-5]\d)$/.exec(hours) ?? []
  if (found.length === 0) return undefined
  const [hour, minute, endHour, endMinute] = found.map(Number) as [number, number, number, number]
  const lengthMs = ((endHour - hour) * 60 + endMinute - minute) * 60_000
  return { cron: `${minute} ${hour} * * *`, timezone, durationMs: lengthMs > 0 ? lengthMs : lengthMs + DAY_MS }
}

/** Returns whether a window is open, and the Unix time at which that changes, or Infinity if it never does. */
export function windowAt(window: DailyWindow, nowMs: number): { isOpen: boolean; untilMs: number } {
  const runs = runsOf(window)
  if (!(nowMs >= runs.lastMs && nowMs < runs.nextMs)) {
    // Add a millisecond, because `previousRuns` excludes a match at exactly the given time.
    runs.lastMs = runs.cron.previousRuns(1, new Date(nowMs + 1))[0]?.getTime() ?? Number.NEGATIVE_INFINITY
    runs.nextMs = runs.cron.nextRun(new Date(nowMs))?.getTime() ?? Number.POSITIVE_INFINITY
  }
  const endMs = runs.lastMs + window.durationMs
  return endMs > nowMs ? { isOpen: true, untilMs: endMs } : { isOpen: false, untilMs: runs.nextMs }
}

/** Returns the milliseconds until a window opens or, if it is open, until it closes. */
export function untilItTurns(window: Parameters<typeof windowAt>[0], now: number): number {
  const { untilMs } = windowAt(window, now)
  return untilMs === Number.POSITIVE_INFINITY ? 0 : untilMs - now
}
