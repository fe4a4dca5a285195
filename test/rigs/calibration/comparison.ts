/** Compares real and simulated timings and calls. It computes percentiles over all runs, and the deviation of the simulated percentiles. */

import { sum } from '../../../sim/numbers.ts'
import type { Plot } from '../../../sim/report/svg-plot.ts'
import { aligned } from '../../../sim/runs/statistics.ts'
import { STEPS, type Step } from '../../harness/observer.ts'
import type { CallTotals, Run } from './timed-rollouts.ts'

/** The maximum deviation of a simulated percentile, as a fraction of the real percentile. */
export const BOUNDS = { p50: 0.15, p95: 0.3 } as const
type Percentile = keyof typeof BOUNDS
const PERCENTILES = ['p50', 'p95'] as const

export interface Compared {
  step: Step
  percentile: Percentile
  realMs: number
  simulatedMs: number
  /** The amount by which the simulated value exceeds the real value, as a fraction of the real value. */
  deviation: number
  isWithin: boolean
}

/** Returns the quantile for a share between 0 and 1. @param sorted at least one value, in ascending order */
export function quantileOf(sorted: readonly number[], share: number): number {
  return sorted[Math.max(0, Math.ceil(share * sorted.length) - 1)] ?? Number.NaN
}

/** Returns the times of a step from all runs, in ascending order. */
export function pooled(runs: readonly Run[], step: Step): number[] {
  return runs.flatMap((run) => run[step]).sort((a, b) => a - b)
}

export function compare(real: readonly Run[], simulated: readonly Run[]): Compared[] {
  return STEPS.flatMap((step) => {
    const here = pooled(real, step)
    const there = pooled(simulated, step)
    return PERCENTILES.map((percentile) => {
      const share = Number(percentile.slice(1)) / 100
      const realMs = quantileOf(here, share)
      const simulatedMs = quantileOf(there, share)
      const deviation = simulatedMs / realMs - 1
      return { step, percentile, realMs, simulatedMs, deviation, isWithin: Math.abs(deviation) <= BOUNDS[percentile] }
    })
  })
}

/** The maximum deviation of a simulated share of the calls, as a fraction of the real share. */
const SHARE_BOUND = 0.3

export interface ComparedShare extends Pick<Compared, 'deviation' | 'isWithin'> {
  of: 'adapted' | 'retried'
  schedules: string[]
  real: number
  simulated: number
}

/** The runs of each schedule, by its name. */
type CallRuns = Readonly<Record<string, readonly CallTotals[]>>

/** Retries are compared over all schedules, because a gradual roll-out has so few that a perfect model would often miss the bound. */
export function compareCalls(real: CallRuns, simulated: CallRuns): ComparedShare[] {
  const compareShare = (of: ComparedShare['of'], schedules: string[]): ComparedShare => {
    const shareIn = (all: CallRuns): number => {
      const runs = schedules.flatMap((name) => all[name]!)
      return sum(runs.map((run) => run[of])) / sum(runs.map(({ calls }) => calls))
    }
    const shares = { real: shareIn(real), simulated: shareIn(simulated) }
    const deviation = shares.simulated === shares.real ? 0 : shares.simulated / shares.real - 1
    return { of, schedules, ...shares, deviation, isWithin: Math.abs(deviation) <= SHARE_BOUND }
  }
  const names = Object.keys(real)
  return [...names.map((name) => compareShare('adapted', [name])), compareShare('retried', names)]
}

const judge = ({ deviation, isWithin }: Pick<Compared, 'deviation' | 'isWithin'>, bound: number): string[] => [
  `${deviation < 0 ? '' : '+'}${(deviation * 100).toFixed(1)} %`,
  `± ${bound * 100} %`,
  isWithin ? 'within' : 'OUTSIDE'
]

export function callTableOf(compared: readonly ComparedShare[]): string {
  const percent = (share: number): string => (100 * share).toFixed(2)
  const rows = compared.map((one) => [
    `${one.of}, ${one.schedules.join(' and ')}`,
    percent(one.real),
    percent(one.simulated),
    ...judge(one, SHARE_BOUND)
  ])
  return aligned([['% of the calls', 'real', 'simulated', 'deviation', 'bound', ''], ...rows])
}

export function tableOf(compared: readonly Compared[]): string {
  const ms = (value: number) => value.toFixed(value < 100 ? 1 : 0)
  const rows = compared.map((one) => [
    `${one.step} ${one.percentile}`,
    ms(one.realMs),
    ms(one.simulatedMs),
    ...judge(one, BOUNDS[one.percentile])
  ])
  return aligned([['ms after acceptance', 'real', 'simulated', 'deviation', 'bound', ''], ...rows])
}

/** Plots the share of peers that have completed each step over time, for both real and simulated runs. */
export function plotOf(name: string, title: string, real: readonly Run[], simulated: readonly Run[]): Plot {
  const line = (kind: string, runs: readonly Run[], step: Step) => {
    const all = pooled(runs, step)
    const points = Array.from({ length: 201 }, (_, at) => [quantileOf(all, at / 200) / 1000, at / 2] as const)
    return { name: `${step}, ${kind}`, points }
  }
  return {
    name,
    title,
    caption: `All peers of ${real.length} real and ${simulated.length} simulated runs: what share had done each step by when.`,
    x: { label: 's after the upgrade was accepted' },
    y: { label: '% of the peers' },
    lines: STEPS.flatMap((step) => [line('real', real, step), line('simulated', simulated, step)])
  }
}
