/** Defines the plots in a report. */

import { formatPercent } from '../../src/format.ts'
import { countUpgrading, type Point, STAGES, type Stage } from '../checks/measures.ts'
import { formatBytes, formatScaled } from '../format.ts'
import { sum } from '../numbers.ts'
import { countDown } from '../runs/earlier-releases.ts'
import type { Curves, Run } from '../runs/outcome.ts'
import { formatVariant } from '../runs/statistics.ts'
import type { Axis, Line, Plot, XY } from './svg-plot.ts'

/** The number of waiting reasons that are drawn separately. Rarer reasons are combined into one area. */
const MOST_REASONS = 7
/** The maximum number of runs that one plot compares. */
const MOST_LINES = 10

const time = (ms: number): string => formatScaled(ms, { d: 86_400_000, h: 3_600_000, min: 60_000, s: 1000, ms: 1 })

/** Returns the median run of each variant. Runs are ranked by the time that 99% of their peers took to upgrade. */
export function medianRuns(runs: readonly Run[]): Run[] {
  const variants = Map.groupBy(runs, (run) => JSON.stringify(run.outcome.variant))
  const reached = ({ outcome }: Run) => outcome.upgraded.p99
  return [...variants.values()].map(
    (all) => all.toSorted((a, b) => reached(a) - reached(b))[Math.floor((all.length - 1) / 2)]!
  )
}

/** Returns the plots for a single run. */
export function buildPlots(run: Run): Plot[] {
  const { curves } = run
  const { points } = curves
  if (points.length < 2) return []
  return [
    spread(run),
    versions(points),
    phases(points),
    waiting(points),
    service(points),
    load(points),
    traffic(points),
    perPeer(curves)
  ].filter((plot) => plot.lines.some((one) => one.points.length > 0))
}

/** The time axis is logarithmic, because gossip takes milliseconds while schedules take hours. */
const since = { label: 'since the upgrade was accepted (logarithmic)', format: time, time: true, log: true }

/** Plots the fraction of peers that have reached a stage over time. A time of 0 is drawn as 0.5 ms, because the axis is logarithmic. */
function reachedLine(name: string, { reached }: Curves, step: Stage): Line {
  const { share, quantilesMs } = reached[step]
  const last = quantilesMs.length - 1
  return { name, points: quantilesMs.map((ms, index): XY => [Math.max(0.5, ms), (index / last) * share]) }
}

function spread({ curves }: Run): Plot {
  return {
    name: 'spread',
    title: 'Informed, fetched, upgraded',
    caption:
      'The percentage of peers that have learned of the last upgrade, downloaded its bundle, and started serving it.',
    x: since,
    y: { label: 'peers', format: formatPercent },
    lines: STAGES.map((step) => reachedLine(step, curves, step)),
    steps: true
  }
}

/** Returns a time series with one value for each point. */
const series = (name: string, points: readonly Point[], of: (point: Point) => number): Line => ({
  name,
  points: points.map((point) => [point.atMs, of(point)])
})

const simulated = { label: 'simulated time', format: time, time: true }

function versions(points: readonly Point[]): Plot {
  const all = [...new Set(points.flatMap((point) => Object.keys(point.versions)))].sort((a, b) => Number(a) - Number(b))
  return {
    name: 'versions',
    title: 'Versions',
    caption: 'The number of peers on each version.',
    x: simulated,
    y: { label: 'peers' },
    lines: all.map((version) => series(`version ${version}`, points, (point) => point.versions[Number(version)] ?? 0)),
    stacked: true
  }
}

function phases(points: readonly Point[]): Plot {
  return {
    name: 'phases',
    title: 'Upgrade phases',
    caption:
      'The number of peers that are downloading, waiting for their schedule, down for the upgrade, or down for any reason.',
    x: simulated,
    y: { label: 'peers' },
    lines: [
      series('fetching', points, (point) => point.phases['fetching'] ?? 0),
      series('waiting', points, (point) => point.phases['waiting'] ?? 0),
      series('down for the upgrade', points, countUpgrading),
      series('down for any reason', points, countDown)
    ],
    steps: true
  }
}

function waiting(points: readonly Point[]): Plot {
  const weights = new Map<string, number>()
  for (const { reasons } of points)
    for (const [reason, count] of Object.entries(reasons)) weights.set(reason, (weights.get(reason) ?? 0) + count)
  const all = [...weights].sort(([, a], [, b]) => b - a).map(([reason]) => reason)
  const drawn = all.slice(0, MOST_REASONS)
  const rest = all.slice(MOST_REASONS)
  const lines = drawn.map((reason) => series(reason, points, ({ reasons }) => reasons[reason] ?? 0))
  if (rest.length > 0) lines.push(series('others', points, ({ reasons }) => sum(rest.map((one) => reasons[one] ?? 0))))
  return {
    name: 'waiting',
    title: 'What peers wait for',
    caption: 'The number of waiting peers, grouped by their reason for waiting.',
    x: simulated,
    y: { label: 'peers' },
    lines,
    stacked: true
  }
}

/** Applies `of` to each pair of consecutive points, and places the result at the time of the later point. */
function rates(points: readonly Point[], of: (before: Point, after: Point) => number): XY[] {
  return points.slice(1).flatMap((after, index): XY[] => {
    const before = points[index]!
    return after.atMs > before.atMs ? [[after.atMs, of(before, after)]] : []
  })
}

function service(points: readonly Point[]): Plot {
  const made = points.at(-1)!.calls > 0
  const failed = rates(
    points,
    (before, after) => (after.failed - before.failed) / Math.max(1, after.calls - before.calls)
  )
  return {
    name: 'service',
    title: 'Failed calls',
    caption: 'The percentage of calls that timed out or were rejected. Each call is made at its caller’s version.',
    x: simulated,
    y: { label: 'calls', format: formatPercent },
    lines: made ? [{ name: 'failed', points: failed }] : [],
    steps: true
  }
}

/** Plots the client load. The plot is empty if the load is constant. */
function load(points: readonly Point[]): Plot {
  const asked = points.flatMap(({ atMs, asked: perSecond }): XY[] =>
    perSecond === undefined ? [] : [[atMs, perSecond]]
  )
  const changes = asked.some(([, perSecond]) => perSecond !== asked[0]![1])
  return {
    name: 'load',
    title: 'Client load',
    caption: 'Client calls per second across the fleet.',
    x: simulated,
    y: { label: 'per second' },
    lines: changes ? [{ name: 'calls', points: asked }] : []
  }
}

function traffic(points: readonly Point[]): Plot {
  const perSecond = rates(points, (before, after) => ((after.bytes - before.bytes) / (after.atMs - before.atMs)) * 1000)
  return {
    name: 'traffic',
    title: 'Fleet traffic',
    caption: 'The total number of bytes per second that the peers sent.',
    x: simulated,
    y: { label: 'per second', format: formatBytes },
    lines: [{ name: 'sent', points: perSecond }],
    steps: true
  }
}

function perPeer({ sentBytes }: Curves): Plot {
  return {
    name: 'per-peer',
    title: 'Traffic per peer',
    caption:
      'The number of bytes that each peer sent during the run, by percentile. A flat line means that the traffic is spread evenly.',
    x: { label: 'percentile of peers', format: (value) => `${value}%` },
    y: { label: 'sent', format: formatBytes },
    lines: [{ name: 'sent', points: sentBytes.map((sent, share): XY => [share, sent]) }]
  }
}

/** Returns plots that compare the progress of several variants, or an empty array if there is only one variant. */
export function comparisons(runs: readonly Run[]): Plot[] {
  const shown = medianRuns(runs).slice(0, MOST_LINES)
  if (shown.length < 2 || shown.some(({ curves }) => curves.points.length < 2)) return []
  const reached = (step: Stage) =>
    shown.map(({ outcome, curves }) => reachedLine(formatVariant(outcome.variant), curves, step))
  const down = shown.map(({ outcome, curves: { points, acceptedAtMs } }) => ({
    name: formatVariant(outcome.variant),
    points: points
      .filter(({ atMs }) => atMs > acceptedAtMs)
      .map((point): XY => [point.atMs - acceptedAtMs, countDown(point)])
  }))
  const y = { label: 'peers', format: formatPercent }
  const plot = (name: string, title: string, caption: string, lines: Line[], axis: Axis = y): Plot => ({
    name: `compared-${name}`,
    title,
    caption,
    x: since,
    y: axis,
    lines,
    steps: true
  })
  return [
    plot('upgraded', 'Upgraded', 'The percentage of peers that serve the last upgrade.', reached('upgraded')),
    plot(
      'fetched',
      'Fetched',
      'The percentage of peers that have downloaded the bundle of the last upgrade.',
      reached('fetched')
    ),
    plot('informed', 'Informed', 'The percentage of peers that have learned of the last upgrade.', reached('informed')),
    plot('down', 'Down', 'The number of peers that are down for any reason.', down, { label: 'peers' })
  ]
}
