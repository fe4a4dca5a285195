/** Parses online hours in scenarios and inventories: times of day, days of the week and time zones. */
import { z } from 'zod'
import { show } from '../../src/field-issues.ts'
import { parseDuration, parseTime } from '../../src/schedule/duration.ts'
import type { OnlineTimes } from '../environment.ts'
import { duration, parsedBy } from './quantities.ts'

const DAY_MINUTES = 1440
const NAMES = ['sunday', 'monday', 'tuesday', 'wednesday', 'thursday', 'friday', 'saturday']
const EVERY_DAY = [0, 1, 2, 3, 4, 5, 6]
const WORKDAYS = [1, 2, 3, 4, 5]

export const TIME_OF_DAY_FORM = 'a time of day like "08:00"'
export const DAYS_FORM = 'a list of days like mon-fri or "sat, sun"'

/** Parses a time such as 08:00, 8:00:00, 8 or 6 pm into minutes since midnight. 24:00 is the end of the day. */
export function parseTimeOfDay(text: string): number | undefined {
  const found = /^(\d{1,2})(?:[:.](\d\d)(?::\d\d)?)?\s*(am|pm|h|uhr)?$/i.exec(text.trim())
  if (found === null) return undefined
  const [, hours, minutes = '0', half = ''] = found
  const isHalf = /^[ap]m$/i.test(half)
  if (isHalf && (Number(hours) < 1 || Number(hours) > 12)) return undefined
  const hour = isHalf ? (Number(hours) % 12) + (/^p/i.test(half) ? 12 : 0) : Number(hours)
  const minute = hour * 60 + Number(minutes)
  return Number(minutes) < 60 && minute <= DAY_MINUTES ? minute : undefined
}

const dayOf = (text: string): number =>
  text.length < 2 ? -1 : NAMES.findIndex((name) => name.startsWith(text.toLowerCase()))

/** Parses days such as mon-fri, "sat, sun", weekdays or daily into day numbers, where 0 is Sunday. */
export function parseDays(text: string): number[] | undefined {
  const written = text.trim().toLowerCase()
  if (written === 'daily' || written === 'every day') return EVERY_DAY
  if (written === 'weekdays' || written === 'workdays') return WORKDAYS
  const days = new Set<number>()
  for (const part of written.replaceAll(/\s*[-–]\s*/g, '-').split(/[,;\s]+/)) {
    const [first, last] = part.split('-').map(dayOf) as [number, number | undefined]
    if (first < 0 || (last ?? 0) < 0) return undefined
    for (let day = first; ; day = (day + 1) % 7) {
      days.add(day)
      if (day === (last ?? first)) break
    }
  }
  return [...days].sort()
}

export function isTimeZone(name: string): boolean {
  try {
    offsetAt(0, name)
    return true
  } catch {
    return false
  }
}

export const noTimeZone = (name: string): string =>
  `there is no time zone "${name}"; use a name like "Europe/Berlin" or "UTC"`

/** Creating a format takes much longer than finding an offset, and a trace has many dates. */
const ZONE_IDS = new Map<string, string>()

/** `Temporal` does not know the older names of zones, such as PST. */
const resolveZone = (timeZone: string): string => new Intl.DateTimeFormat('en', { timeZone }).resolvedOptions().timeZone

/** Returns a time zone's offset from UTC at a given time, in milliseconds. */
function offsetAt(atMs: number, timeZone: string): number {
  const id = ZONE_IDS.getOrInsertComputed(timeZone, resolveZone)
  return Temporal.Instant.fromEpochMilliseconds(atMs).toZonedDateTimeISO(id).offsetNanoseconds / 1e6
}

const HOUR_MS = 3_600_000
/** The offset of each time zone and hour that has been asked for, or undefined if it changes within that hour. */
const OFFSETS = new Map<string, number | undefined>()

/** Returns the same as `offsetAt`, which would take half of the time of parsing a trace's dates. */
function findOffset(atMs: number, timeZone: string): number {
  const hour = Math.floor(atMs / HOUR_MS)
  const known = OFFSETS.getOrInsertComputed(`${hour} ${timeZone}`, () => {
    const first = offsetAt(hour * HOUR_MS, timeZone)
    return first === offsetAt((hour + 1) * HOUR_MS - 1, timeZone) ? first : undefined
  })
  return known ?? offsetAt(atMs, timeZone)
}

/** Parses a local time such as 2026-12-21 20:00 into Unix milliseconds. A string with its own UTC offset is passed to `parseTime`. */
export function parseLocalTime(text: string, timeZone: string): number | undefined {
  const written = text.trim()
  const [isLocal, time] = /^\d{4}-\d\d-\d\d([T ]\d\d:\d\d(?::\d\d)?)?$/.exec(written) ?? []
  if (isLocal === undefined) return parseTime(written)
  const asUtc = parseTime(time === undefined ? written : `${written}Z`)
  if (asUtc === undefined || timeZone === 'UTC') return asUtc
  // Look up the offset twice, because daylight saving time may start or end between the first guess and the actual time.
  return asUtc - findOffset(asUtc - findOffset(asUtc, timeZone), timeZone)
}

/** Wraps one of the parsers above in a schema. */
const parsed = <T>(parse: (text: string) => T | undefined, form: string) =>
  parsedBy(
    (value) => (typeof value === 'string' || typeof value === 'number' ? parse(String(value)) : undefined),
    (value) => `${show(value)} is not ${form}`
  )

export const timeOfDay = parsed(parseTimeOfDay, TIME_OF_DAY_FORM)
export const daysOfWeek = parsed(parseDays, DAYS_FORM)
export const timeZone = z.string().refine(isTimeZone, { error: ({ input }) => noTimeZone(String(input)) })

/** The default variation in online hours between peers. Real shops do not all open at exactly the same time. */
const SPREAD_MS = 5 * 60_000

export function onlineTimes(
  from: number | undefined,
  to: number | undefined,
  days: readonly number[] | undefined,
  sessionMs: number | undefined,
  spreadMs: number = SPREAD_MS
): OnlineTimes {
  return {
    fromMinute: from ?? 0,
    toMinute: to ?? DAY_MINUTES,
    days: days ?? EVERY_DAY,
    sessionMs: sessionMs ?? null,
    // A session already starts at a random time, so it needs no spread.
    spreadMs: sessionMs === undefined ? spreadMs : 0
  }
}

/** Returns the length of the daily online period in milliseconds. */
export const dailyOnlineMs = ({ fromMinute, toMinute }: OnlineTimes): number =>
  (toMinute > fromMinute ? toMinute - fromMinute : toMinute - fromMinute + DAY_MINUTES) * 60_000

const SESSION = /^(.+?)\s+(?:a|per)\s+day$/

/** Parses a phrase such as "20 minutes a day". */
export const onceADay = z.string().transform((text, context): OnlineTimes => {
  const ms = parseDuration(SESSION.exec(text.trim())?.[1] ?? '')
  if (ms !== undefined && ms > 0) return onlineTimes(undefined, undefined, undefined, ms)
  context.issues.push({
    code: 'custom',
    input: text,
    message: `${show(text)} is not a session length like "20 minutes a day"`
  })
  return z.NEVER
})

export const sessionLength = duration.refine((ms) => ms > 0, 'the session length must be greater than 0')

export const START_FORM = 'a date or a time like 2026-12-21 20:00'
