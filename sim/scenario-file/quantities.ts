/** Schemas for the quantities in a scenario: durations, sizes, rates and fractions, each with its unit (SPEC M28). */
import { z } from 'zod'
import { DURATION_FORM, parseDuration } from '../../src/schedule/duration.ts'

const SIZES: Readonly<Record<string, number>> = {
  B: 1,
  kB: 1e3,
  MB: 1e6,
  GB: 1e9,
  KiB: 1024,
  MiB: 1024 ** 2,
  GiB: 1024 ** 3
}
/** The value of each unit in bytes per millisecond. */
const RATES: Readonly<Record<string, number>> = {
  'kbit/s': 0.125,
  'Mbit/s': 125,
  'Gbit/s': 125_000,
  'kB/s': 1,
  'MB/s': 1000,
  'GB/s': 1e6
}
const PERCENT: Readonly<Record<string, number>> = { '%': 0.01 }

/** Returns a schema for a number with one of these units. `plain` is the factor for a bare number. Without it, a unit is required. */
function quantity(units: Readonly<Record<string, number>>, what: string, plain?: number) {
  return z.unknown().transform((value, context): number => {
    const found = typeof value === 'string' ? /^\s*(\d+(?:\.\d+)?)\s*([A-Za-z/%]*)\s*$/.exec(value) : null
    const unit = found === null ? plain : found[2] === '' ? plain : units[found[2]!]
    const number =
      (found === null ? (typeof value === 'number' ? value : Number.NaN) : Number(found[1])) * (unit ?? NaN)
    if (Number.isFinite(number) && number >= 0) return number
    context.issues.push({ code: 'custom', input: value, message: `${show(value)} is not a ${what}` })
    return z.NEVER
  })
}

export const show = (value: unknown): string => {
  if (value === undefined) return 'nothing'
  const text = JSON.stringify(value) ?? String(value)
  return text.length > 60 ? `${text.slice(0, 57)}…` : text
}

/** A duration, converted to milliseconds. A bare number means milliseconds. A fractional value must have a single unit, as in 1.5h. */
export const duration = z.unknown().transform((value, context): number => {
  const fraction = typeof value === 'string' ? /^\s*(\d+\.\d+)\s*([a-z]+)\s*$/.exec(value) : null
  const written = typeof value === 'string' && /^\s*\d+(\.\d+)?\s*$/.test(value) ? Number(value) : value
  const ms =
    fraction !== null
      ? Number(fraction[1]) * (parseDuration(`1${fraction[2]}`) ?? Number.NaN)
      : typeof written === 'string'
        ? parseDuration(written)
        : written
  if (typeof ms === 'number' && Number.isFinite(ms) && ms >= 0) return ms
  context.issues.push({
    code: 'custom',
    input: value,
    message: `${value === undefined ? 'the value is missing' : `${show(value)} is not a duration`}: write ${DURATION_FORM}`
  })
  return z.NEVER
})
/** A size, converted to bytes. */
export const size = quantity(SIZES, 'size; use a number with the unit B, kB, MB, GB, KiB, MiB or GiB (like 40MiB)', 1)
/** A bandwidth, converted to bytes per millisecond. */
export const rate = quantity(
  RATES,
  'rate; use a number with the unit kbit/s, Mbit/s, Gbit/s, kB/s or MB/s (like 100Mbit/s)'
).refine((one) => one > 0, 'the bandwidth must be greater than 0; omit the field for no limit')
/** A relative weight. Weights of 3 and 1 are equivalent to 75% and 25%. */
export const weight = quantity(PERCENT, 'weight; use a number, or a percentage such as 5%', 1)
/** A fraction between 0 and 1. */
export const share = quantity(PERCENT, 'share; use a number from 0 to 1, or a percentage such as 5%', 1).refine(
  (one) => one <= 1,
  'a share must be at most 1 (100%)'
)

const percentagesIn = (all: object): number[] =>
  Object.values(all).flatMap((one) => (/^\s*[\d.]+\s*%\s*$/.test(String(one)) ? [Number.parseFloat(one)] : []))
const sumOf = (numbers: readonly number[]): number => numbers.reduce((sum, one) => sum + one, 0)
/** How far percentages may deviate from a total of 100, so that three thirds can be written as 33% each. */
const ROUNDED_PERCENT = 1.5

/** Returns a schema for named shares, given either as relative weights or as percentages that add up to 100. */
export const sharesOf = (name: z.ZodType<string, string>) =>
  z
    .record(name, z.unknown())
    .check(({ value, issues }) => {
      const percentages = percentagesIn(value)
      const count = Object.keys(value).length
      const wrong = (message: string) => issues.push({ code: 'custom', input: value, message })
      if (count === 0) wrong('list at least one value')
      else if (percentages.length === 0) return
      else if (percentages.length < count)
        wrong('percentages and weights cannot be mixed; use only percentages, or only weights such as 3 and 1')
      else if (Math.abs(sumOf(percentages) - 100) > ROUNDED_PERCENT) {
        const sum = Number(sumOf(percentages).toFixed(2))
        wrong(`the percentages add up to ${sum}%; make them add up to 100%, or use weights such as 3 and 1`)
      }
    })
    .pipe(z.record(name, weight))
    .refine((all) => sumOf(Object.values(all)) > 0, 'all shares are 0; at least one must be greater than 0')

/** A minimum and a maximum duration, or a single duration that serves as both. */
export const range = z.union(
  [
    z
      .tuple([duration, duration])
      .refine(([least, most]) => least <= most, 'the minimum must come first, as in [min, max]'),
    duration.transform((one): [number, number] => [one, one])
  ],
  {
    error: 'expected a duration such as 20ms, or a range [min, max]'
  }
)
