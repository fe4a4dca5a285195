/** Formats the results of the call benchmarks as a human-readable table. */
import { aligned } from '../../../../sim/runs/statistics.ts'
import type { Measured, Pace, Rounds, Spread } from './alternating.ts'
import { spreadOf } from './alternating.ts'

export interface Row {
  what: string
  baseline: string
  /** The target with its unit, such as `≥ 0.6 ×`. It is empty if the row is only informational. */
  target: string
  found: Spread
  unit: '×' | 'ms' | 'calls' | ''
  /** Whether the target was met, or undefined if there is no target. */
  holds?: boolean | undefined
}

/** The absolute measurements of one contender, from which the ratios are computed. */
export interface Figure {
  shape: string
  name: string
  perSecond: Spread
  p50Us: Spread
  p99Us: Spread
  cpuUs: Spread
}

export interface Found {
  rows: Row[]
  figures: Figure[]
}
export type Topic = (pace: Pace) => Promise<Found>

export const atLeast = (target: number, found: Spread) => ({
  target: `≥ ${target} ×`,
  unit: '×' as const,
  found,
  holds: found.median >= target
})
export const atMost = (target: number, found: Spread, unit: Row['unit'] = '×') => ({
  target: `≤ ${target} ${unit}`,
  unit,
  found,
  holds: found.median <= target
})

export function figuresOf(shape: string, rounds: Rounds): Figure[] {
  return [...rounds].map(([name, measured]) => {
    const of = (key: Exclude<keyof Measured, 'callerCpuUs'>) => spreadOf(measured.map((one) => one[key]))
    return { shape, name, perSecond: of('perSecond'), p50Us: of('p50Us'), p99Us: of('p99Us'), cpuUs: of('cpuUs') }
  })
}

const digits = (value: number): string =>
  value === 0 ? '0' : Math.abs(value) >= 100 ? value.toFixed(0) : value.toPrecision(3)
const spread = ({ median, min, max }: Spread): string => `${digits(median)} (${digits(min)} to ${digits(max)})`

export function printed(rows: readonly Row[], figures: readonly Figure[]): string {
  const verdict = ({ holds }: Row) => (holds === undefined ? '' : holds ? 'met' : 'missed')
  const ratios = rows.map((row) => [
    row.what,
    row.baseline,
    row.target,
    `${spread(row.found)} ${row.unit}`,
    verdict(row)
  ])
  const absolute = figures.map((one) => [
    one.shape,
    one.name,
    spread(one.perSecond),
    spread(one.p50Us),
    spread(one.p99Us),
    spread(one.cpuUs)
  ])
  const tables = [aligned([['what', 'held against', 'target', 'found: median (least to most)', ''], ...ratios])]
  if (absolute.length > 0)
    tables.push(aligned([['load', 'contender', 'calls/s', 'p50 µs', 'p99 µs', 'CPU µs per call'], ...absolute]))
  return tables.join('\n\n')
}
