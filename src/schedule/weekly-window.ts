/** The windows of `host patch --every`, which open at a time in UTC on some days of the week. */

const DAYS = ['Sun', 'Mon', 'Tue', 'Wed', 'Thu', 'Fri', 'Sat']
const FULL_DAYS = ['sunday', 'monday', 'tuesday', 'wednesday', 'thursday', 'friday', 'saturday']
const DAY_MS = 86_400_000

export interface WeeklyWindow {
  /** For example `Sun 03:00`, `Mon,Thu 03:00` or, for every day, `03:00`. */
  readonly every: string
  readonly withinMs: number
}

const indexOfDay = (name: string): number =>
  FULL_DAYS.findIndex((day) => day === name.toLowerCase() || day.slice(0, 3) === name.toLowerCase())

/** Expands a day, or a range such as `Mon..Fri`. An unknown day becomes -1. */
function parseDays(text: string): number[] {
  const [first = -1, last = first, ...rest] = text.split(/\.\.|-/).map(indexOfDay)
  if (first < 0 || last < 0 || rest.length > 0) return [-1]
  return Array.from({ length: ((last - first + 7) % 7) + 1 }, (_, offset) => (first + offset) % 7)
}

/** Returns the canonical form of a time such as `sunday 3:00`, which systemd reads too, or undefined if it is invalid. */
export function parseWeekly(text: string): string | undefined {
  const [, named, hour, minute] = /^(?:(\S.*?) +)?([01]?\d|2[0-3]):([0-5]\d)(?: +UTC)?$/i.exec(text.trim()) ?? []
  if (hour === undefined) return undefined
  const days = named?.split(/ *, */).flatMap(parseDays) ?? []
  if (days.includes(-1)) return undefined
  return `${DAYS.filter((_, day) => days.includes(day)).join()} ${hour.padStart(2, '0')}:${minute}`.trimStart()
}

/** Returns the openings from two weeks before a time until a week after it, in Unix milliseconds and in ascending order. */
function listOpenings({ every }: WeeklyWindow, nowMs: number): number[] {
  const [hour, minute] = every.slice(-5).split(':').map(Number) as [number, number]
  const today = Math.floor(nowMs / DAY_MS) * DAY_MS + (60 * hour + minute) * 60_000
  const isDaily = !every.includes(' ')
  const candidates = Array.from({ length: 23 }, (_, index) => today + (index - 15) * DAY_MS)
  return candidates.filter((at) => isDaily || every.includes(DAYS[new Date(at).getUTCDay()]!))
}

/** Returns when the present window has opened, or undefined if no window is open. */
export const findOpenWindow = (window: WeeklyWindow, nowMs: number): number | undefined =>
  listOpenings(window, nowMs).findLast((at) => at <= nowMs && nowMs < at + window.withinMs)

export const findNextWindow = (window: WeeklyWindow, nowMs: number): number =>
  listOpenings(window, nowMs).find((at) => at > nowMs)!

/** Returns the recent windows that have opened after `sinceMs` and have closed. At least the last two are considered. */
export const listClosedWindows = (window: WeeklyWindow, sinceMs: number, nowMs: number): number[] =>
  listOpenings(window, nowMs).filter((at) => at > sinceMs && at + window.withinMs <= nowMs)
