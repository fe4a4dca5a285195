/** Parses and formats durations and times. Schedules, settings, commands and scenarios all accept the same formats. */
import { setBounded } from '../caches.ts'

/** The length of each unit in milliseconds, under each of its names. */
const UNITS: ReadonlyMap<string, number> = new Map(
  [
    [1, 'ms'],
    [1000, 's', 'sec', 'secs', 'second', 'seconds'],
    [60_000, 'm', 'min', 'mins', 'minute', 'minutes'],
    [3_600_000, 'h', 'hr', 'hrs', 'hour', 'hours'],
    [86_400_000, 'd', 'day', 'days'],
    [7 * 86_400_000, 'w', 'week', 'weeks']
  ].flatMap(([ms, ...names]) => names.map((name) => [name as string, ms as number] as const))
)

/** The description of the format of durations, for error messages. */
export const DURATION_FORM = 'a number and ms, s, m, h, d or w, like 90s, 10m or 1h30m'

/** Parses '90s', '90 min', '1h30m' or '1w' to milliseconds. Returns undefined for other strings, or if the units are not descending. */
export function parseDuration(text: string): number | undefined {
  const compact = text.trim()
  if (!/^(\d{1,12}\s*[a-z]+\s*)+$/.test(compact) || compact.length > 60) return undefined
  let sum = 0
  let last = Number.POSITIVE_INFINITY
  for (const [, amount, name] of compact.matchAll(/(\d+)\s*([a-z]+)/g)) {
    const unit = UNITS.get(name!)
    if (unit === undefined || unit >= last) return undefined
    sum += Number(amount) * unit
    last = unit
  }
  return sum
}

/** The description of the format of times, for error messages. */
export const TIME_FORM =
  'a date like 2030-01-31 (midnight UTC), or a time with its zone, like 2030-01-31T12:00Z or 2030-01-31T12:00+01:00'

/** Parses a date, or a time with a zone, to Unix milliseconds. Returns undefined for other strings and for dates such as 30 February. */
export function parseTime(text: string): number | undefined {
  const found = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:\d\d(?:\.\d{1,3})?)?\s?(Z|[+-]\d\d:?\d\d))?$/.exec(text.trim())
  if (found === null) return undefined
  const [, day, time = '00:00', seconds = ':00', zone = 'Z'] = found
  // `Date` would silently read 30 February as 2 March.
  const midnight = new Date(day!)
  if (Number.isNaN(midnight.getTime()) || !midnight.toISOString().startsWith(day!)) return undefined
  const ms = Date.parse(`${day}T${time}${seconds}${zone.replace(/^([+-]\d\d)(\d\d)$/, '$1:$2')}`)
  return Number.isNaN(ms) ? undefined : ms
}

function formatRounded(ms: number, round: (value: number) => number): string {
  if (ms < 1000) return `${round(ms)}ms`
  const seconds = round(ms / 1000)
  if (seconds < 120) return `${seconds}s`
  if (seconds < 7200) return `${round(seconds / 60)}m`
  if (seconds < 172800) return `${round(seconds / 3600)}h`
  return `${round(seconds / 86400)}d`
}

/** Formats a duration, rounded up to a whole number of one unit, so that a wait is over when the stated time has passed. */
export const formatDuration = (ms: number): string => formatRounded(ms, Math.ceil)

/** Formats a time that has passed. It is rounded down, as a clock shows it. */
export const formatElapsed = (ms: number): string => formatRounded(ms, Math.floor)

/** Each evaluation of a schedule formats the same few deadlines again. */
const FORMATTED_TIMES = new Map<number, string>()
const MAX_FORMATTED_TIMES = 256

/**
 * Formats a Unix time, rounded up to a second. Reasons use absolute times, because a record may be read long after it was
 * signed. Commands add the remaining time when they display a reason.
 */
export function formatTime(ms: number): string {
  const seconds = Math.ceil(ms / 1000)
  const known = FORMATTED_TIMES.get(seconds)
  if (known !== undefined) return known
  const text = `${new Date(seconds * 1000).toISOString().slice(0, -5)}Z`
  setBounded(FORMATTED_TIMES, seconds, text, MAX_FORMATTED_TIMES)
  return text
}

/** Formats a duration exactly, in the largest of minutes, seconds and milliseconds that gives a whole number. */
export function exactDuration(ms: number): string {
  if (ms > 0 && ms % 60_000 === 0) return `${ms / 60_000}m`
  return ms > 0 && ms % 1000 === 0 ? `${ms / 1000}s` : `${ms}ms`
}
