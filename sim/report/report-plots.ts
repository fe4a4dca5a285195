/** Defines the plots in a report. */

import { formatPercent } from '../../src/format.ts'
import { countUpgrading, NEVER, STAGES, type Stage } from '../checks/measures.ts'
import type { Point } from '../checks/time-series.ts'
import { formatBytes, formatScaled } from '../format.ts'
import { sum } from '../numbers.ts'
import type { Curves, Run } from '../runs/outcome.ts'
import { countByName } from '../runs/reason-names.ts'
import { formatVariant, shortenVariant, spreadOf } from '../runs/statistics.ts'
import { numberOf } from '../runs/version-numbers.ts'
import type { Axis, Line, Plot, XY } from './svg-plot.ts'
import { describeSample } from './sweep-plots.ts'

/** The number of waiting reasons that are drawn separately. Rarer reasons are combined into one area. */
const MOST_REASONS = 7
/** The maximum number of runs that one plot compares. */
const MOST_LINES = 10
/** A share of fewer calls than this would show mostly chance. */
const LEAST_CALLS = 40
/** Chance moves a share of this many calls by less than two percentage points, so a longer interval would only hide changes. */
const ENOUGH_CALLS = 1000
/** The period in which adapters serve is divided into about this many intervals, within those two limits. */
const ADAPTER_INTERVALS = 20
/** Neither a rate nor a logarithmic axis can show a time of 0. */
const SHORTEST_MS = 0.5

const time = (ms: number): string => formatScaled(ms, { d: 86_400_000, h: 3_600_000, min: 60_000, s: 1000, ms: 1 })

/** Returns the median run of each variant. Runs are ranked by the time that 99% of their peers took to upgrade. */
export function medianRuns(runs: readonly Run[]): Run[] {
  const variants = Map.groupBy(runs, (run) => JSON.stringify(run.outcome.variant))
  const timeOf = ({ outcome }: Run): number => outcome.upgraded.p99
  const compare = (a: Run, b: Run): number =>
    timeOf(a) - timeOf(b) || b.outcome.upgraded.peers - a.outcome.upgraded.peers
  return [...variants.values()].map((all) => {
    const sorted = all.toSorted(compare)
    // If half of the runs stall, the median of the tables is "never", and the plots must not show a better run.
    const upper = sorted[Math.floor(all.length / 2)]!
    return timeOf(upper) === NEVER ? upper : sorted[Math.floor((all.length - 1) / 2)]!
  })
}

/** Returns the plots for a single run. */
export function buildPlots(run: Run): Plot[] {
  const { curves } = run
  const { points } = curves
  if (points.length < 2) return []
  const { variant, seed } = run.outcome
  const which = Object.keys(variant).length === 0 ? '' : ` of ${formatVariant(variant)}`
  const notes = [`Seed ${seed}${which}. The last injection is at ${time(Math.max(0, curves.acceptedAtMs))}.`]
  return [
    spread(run),
    versions(run),
    phases(points),
    waiting(points),
    service(points),
    adapters(points),
    load(points),
    traffic(points),
    perPeer(curves)
  ]
    .filter((plot) => plot.lines.some((one) => one.points.length > 0))
    .map((plot) => ({ ...plot, notes }))
}

/** The time axis is logarithmic, because gossip takes milliseconds while schedules take hours. */
const since = { label: 'time since the injection (logarithmic)', format: time, time: true, log: true }

/** The axis always reaches 100%, because a stalled roll-out would otherwise fill the plot as a complete one does. */
const shareOfPeers: Axis = { label: 'peers', format: formatPercent, ticks: [0, 0.2, 0.4, 0.6, 0.8, 1] }

/** Plots the fraction of peers that have reached a stage over time. If some never do, the line goes on until the run ends. */
function reachedLine(name: string, { curves, outcome }: Run, step: Stage): Line {
  const { share, quantilesMs } = curves.reached[step]
  const last = quantilesMs.length - 1
  const points = quantilesMs.map((ms, index): XY => [Math.max(SHORTEST_MS, ms), (index / last) * share])
  if (!outcome[step].missing) return { name, points }
  const endMs = Math.max(SHORTEST_MS, curves.points.at(-1)!.atMs - curves.acceptedAtMs)
  return { name, points: [...(last < 0 ? [[SHORTEST_MS, 0] as const] : points), [endMs, share]] }
}

const UNTIMED_NOTE = 'The download is not simulated, because the scenario has no bandwidth.'

function spread(run: Run): Plot {
  return {
    name: 'spread',
    title: 'Informed, fetched, upgraded',
    caption:
      'The percentage of peers that have learned of the last upgrade, downloaded its bundle, and started serving it.',
    x: since,
    y: shareOfPeers,
    ...(run.outcome.isDownloadUntimed && { notes: [UNTIMED_NOTE] }),
    lines: STAGES.map((step) => reachedLine(step, run, step)),
    steps: true
  }
}

/** Returns a time series with one value for each point. */
const series = (name: string, points: readonly Point[], of: (point: Point) => number): Line => ({
  name,
  points: points.map((point) => [point.atMs, of(point)])
})

const simulated = { label: 'simulated time', format: time, time: true }

function versions({ outcome, curves: { points } }: Run): Plot {
  const all = [...new Set(points.flatMap((point) => Object.keys(point.versions)))].sort((a, b) => Number(a) - Number(b))
  return {
    name: 'versions',
    title: 'Versions',
    caption: 'The number of peers on each version.',
    x: simulated,
    y: { label: 'peers' },
    lines: all.map((version) =>
      series(
        `version ${numberOf(outcome.versions, Number(version))}`,
        points,
        (point) => point.versions[Number(version)] ?? 0
      )
    ),
    stacked: true
  }
}

function phases(points: readonly Point[]): Plot {
  const upgrading = series('down for the upgrade', points, (point) => Math.min(countUpgrading(point), point.down))
  const cutOff = series('cut off by a partition', points, (point) => point.cutOff ?? 0)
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
      withPeaks(upgrading, points, 'mostUpgrading'),
      downLine('down for any reason', points),
      ...(points.some((point) => point.cutOff) ? [cutOff] : [])
    ],
    steps: true
  }
}

function waiting(sampled: readonly Point[]): Plot {
  const points = sampled.map((point) => ({ ...point, reasons: countByName(point.reasons) }))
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

/**
 * Draws a value for each interval between two points. A step holds until the next one, so each value is placed at the start of its
 * interval, and the last one is repeated at the end.
 */
function overIntervals(name: string, points: readonly Point[], of: (before: Point, after: Point) => number): Line {
  const steps = points.slice(1).map((after, index): XY => [points[index]!.atMs, of(points[index]!, after)])
  const last = steps.at(-1)
  return { name, points: last === undefined ? [] : [...steps, [points.at(-1)!.atMs, last[1]]] }
}

/** Joins intervals until a running total rises by at least `least` in each. The first and the last point stay, so nothing is lost. */
function joinIntervals(points: readonly Point[], total: (point: Point) => number, least: number): Point[] {
  const last = points.at(-1)!
  const kept = [points[0]!]
  for (const point of points)
    if (total(point) - total(kept.at(-1)!) >= least && total(last) - total(point) >= least) kept.push(point)
  return total(last) > total(kept.at(-1)!) ? [...kept, last] : kept
}

/** An outage can begin and end between two points. Its peak is then drawn as a spike, which adds no area. */
function withPeaks(line: Line, points: readonly Point[], peak: 'mostDown' | 'mostUpgrading'): Line {
  const spiked = line.points.flatMap((step, at): XY[] => {
    const [atMs, peers] = step
    const most = points[at]![peak] ?? 0
    return at > 0 && most > peers ? [[atMs, most], step] : [step]
  })
  return { ...line, points: spiked }
}

const downLine = (name: string, points: readonly Point[]): Line =>
  withPeaks(
    series(name, points, ({ down }) => down),
    points,
    'mostDown'
  )

const finished = (point: Point): number => point.finished

/** Draws which share of the calls that finished in each interval a running total has counted. */
function shareOfCalls(
  name: string,
  points: readonly Point[],
  counted: 'failed' | 'disallowed' | 'past' | 'future'
): Line {
  return overIntervals(
    name,
    joinIntervals(points, finished, LEAST_CALLS),
    (before, after) => (after[counted]! - before[counted]!) / (finished(after) - finished(before))
  )
}

function service(points: readonly Point[]): Plot {
  const lines = [shareOfCalls('failed', points, 'failed')]
  if (points.at(-1)!.disallowed) lines.push(shareOfCalls('disallowed by an adapter', points, 'disallowed'))
  return {
    name: 'service',
    title: 'Failed calls',
    caption: 'The percentage of calls that failed or were rejected, at the time when they ended.',
    x: simulated,
    y: { label: 'calls', format: formatPercent },
    lines,
    steps: true
  }
}

/** Joins the intervals in which adapters served. The times before and after stay apart, so that they do not dilute a short roll-out. */
function joinAdapterIntervals(points: readonly Point[]): Point[] {
  const adapted = points.map(({ past, future }) => past + future)
  const period = points.slice(adapted.lastIndexOf(adapted[0]!), adapted.indexOf(adapted.at(-1)!) + 1)
  if (period.length === 0) return [...points]
  const calls = finished(period.at(-1)!) - finished(period[0]!)
  const least = Math.min(ENOUGH_CALLS, calls / ADAPTER_INTERVALS)
  return [points[0]!, ...joinIntervals(period, finished, least), points.at(-1)!]
}

/** The plot is empty if no adapter has served a call. */
function adapters(points: readonly Point[]): Plot {
  const { past, future } = points.at(-1)!
  const kinds = past + future === 0 ? [] : (['past', 'future'] as const)
  return {
    name: 'adapters',
    title: 'Calls through adapters',
    caption:
      'The percentage of calls that each kind of adapter served. A past adapter serves older callers, and a future adapter serves newer ones.',
    x: simulated,
    y: { label: 'calls', format: formatPercent },
    lines: kinds.map((kind) => shareOfCalls(`${kind} adapter`, joinAdapterIntervals(points), kind)),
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
  const intervals = joinIntervals(points, ({ atMs }) => atMs, SHORTEST_MS)
  const perSecond = (before: Point, after: Point): number =>
    ((after.bytes - before.bytes) / (after.atMs - before.atMs)) * 1000
  return {
    name: 'traffic',
    title: 'Fleet traffic',
    caption:
      'The bytes per second that all peers handed to their links between two samples. Links queue them, so a peak can exceed the bandwidth.',
    x: simulated,
    y: { label: 'per second', format: formatBytes },
    lines: [overIntervals('sent', intervals, perSecond)],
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

/** The number of times at which the range of several runs is drawn, in addition to the steps of the median run. */
const BAND_POINTS = 200

/** Returns the lowest and the highest value of step lines over time. */
function encloseLines(lines: readonly Line[], median: Line): NonNullable<Line['band']> {
  const all = lines.flatMap(({ points }) => points.map(([ms]) => ms)).sort((a, b) => a - b)
  const thinned = all.filter((_, at) => at % Math.ceil(all.length / BAND_POINTS) === 0 || at === all.length - 1)
  const times = [...new Set([...thinned, ...median.points.map(([ms]) => ms)])].sort((a, b) => a - b)
  return times.map((ms, index) => {
    // The steps that the thinning has skipped still widen the band, so that it hides no peak.
    const nextMs = times[index + 1] ?? Number.POSITIVE_INFINITY
    const values = lines.flatMap(({ points }) => [
      points.findLast(([at]) => at <= ms)?.[1] ?? 0,
      ...points.filter(([at]) => at >= ms && at < nextMs).map(([, value]) => value)
    ])
    const { least, most } = spreadOf(values)
    return [ms, least, most]
  })
}

function downSinceInjection(name: string, { points, acceptedAtMs }: Curves, fromMs = SHORTEST_MS): Line {
  const first = points.findLastIndex(({ atMs }) => atMs <= acceptedAtMs)
  const { points: steps } = downLine(name, points.slice(Math.max(0, first)))
  return { name, points: steps.map(([atMs, peers]) => [Math.max(fromMs, atMs - acceptedAtMs), peers]) }
}

/** Returns a time shortly before the first peer goes down or returns. Earlier times would fill most of a logarithmic axis. */
function findStartOfDown(runs: readonly Run[]): number {
  const changesMs = runs.flatMap(({ curves }) => {
    const { points } = downSinceInjection('', curves)
    return points.find(([, peers]) => peers !== points[0]![1])?.[0] ?? []
  })
  return Math.max(SHORTEST_MS, spreadOf(changesMs).least / 2)
}

/** Returns plots that compare the progress of several runs, or an empty array if there is only one. */
export function comparisons(runs: readonly Run[]): Plot[] {
  if (runs.length < 2 || runs.some(({ curves }) => curves.points.length < 2)) return []
  const variants = [...Map.groupBy(runs, ({ outcome }) => formatVariant(shortenVariant(outcome.variant)))]
  const outcomes = runs.map(({ outcome }) => outcome)
  const notes = describeSample(outcomes, 'Line: the median run. Band: lowest to highest of all runs.')
  if (variants.length > MOST_LINES) notes.push(`Only the first ${MOST_LINES} of ${variants.length} variants are drawn.`)
  const fromMs = findStartOfDown(variants.slice(0, MOST_LINES).flatMap(([, all]) => all))
  const plot = (step: Stage | 'down', title: string, caption: string): Plot => {
    const lines = variants.slice(0, MOST_LINES).map(([name, all]): Line => {
      const draw = (run: Run): Line =>
        step === 'down' ? downSinceInjection(name, run.curves, fromMs) : reachedLine(name, run, step)
      const median = draw(medianRuns(all)[0]!)
      return all.length === 1 ? median : { ...median, band: encloseLines(all.map(draw), median) }
    })
    const y: Axis = step === 'down' ? { label: 'peers' } : shareOfPeers
    const caveats = step === 'fetched' && outcomes.every((one) => one.isDownloadUntimed) ? [UNTIMED_NOTE] : []
    return { name: `compared-${step}`, title, caption, notes: [...notes, ...caveats], x: since, y, lines, steps: true }
  }
  return [
    plot('upgraded', 'Upgraded', 'The percentage of peers that serve the last upgrade.'),
    plot('down', 'Down', 'The number of peers that are down for any reason.'),
    plot('fetched', 'Fetched', 'The percentage of peers that have downloaded the bundle of the last upgrade.'),
    plot('informed', 'Informed', 'The percentage of peers that have learned of the last upgrade.')
  ].filter(({ lines }) => lines.some(({ points }) => points.length > 0))
}
