/** Charts the roll-out over time: peers by version as stacked areas, and below that the numbers of waiting and upgrading peers. */
import { useEffect, useRef } from 'preact/hooks'
import uPlot from 'uplot'
import type { Sample } from '../../status/rollout/rollout-timeline.ts'
import { painted, useTheme, useWidth } from './colours.ts'
import { Card } from './parts.tsx'

const WAITING = new Set(['waiting', 'fetching'])
const AREAS_PX = 190
const LINES_PX = 90
const COMPACT = new Intl.NumberFormat('en', { notation: 'compact' })
const STEPPED = uPlot.paths.stepped!({ align: 1 })

interface OverTimeProps {
  samples: readonly Sample[]
  object: string
  now: number
  /** When the newest upgrade arrived, as Unix time in milliseconds. The chart starts shortly before that. */
  since: number | null
}

export function OverTime({ samples, object, now, since }: OverTimeProps) {
  const place = useRef<HTMLDivElement>(null)
  const width = useWidth(place)
  const theme = useTheme()
  const counts = countsSince(samples, object, now, since)
  const versions = [...new Set(counts.flatMap(([, { versions: known }]) => Object.keys(known).map(Number)))].sort(
    (a, b) => a - b
  )
  const isEmpty = counts.length === 0
  const plots = useRef<uPlot[]>([])

  useEffect(() => {
    if (width === 0 || isEmpty || place.current === null) return
    const made = [new uPlot(areas(width, versions), [[]], place.current), new uPlot(lines(width), [[]], place.current)]
    plots.current = made
    return () => {
      plots.current = []
      for (const plot of made) plot.destroy()
    }
  }, [width, theme, versions.join(), isEmpty])

  useEffect(() => {
    const times = counts.map(([at]) => at / 1000)
    const [versionsPlot, phasesPlot] = plots.current
    versionsPlot?.setData([times, ...stacked(counts, versions)])
    const phaseCounts = (isIncluded: (phase: string) => boolean) =>
      counts.map(([, { phases }]) =>
        Object.entries(phases).reduce((sum, [phase, count]) => sum + (isIncluded(phase) ? count : 0), 0)
      )
    phasesPlot?.setData([
      times,
      phaseCounts((phase) => WAITING.has(phase)),
      phaseCounts((phase) => !WAITING.has(phase))
    ])
  })

  const last = counts.at(-1)?.[1].versions ?? {}
  const summary = versions.map((version) => `${last[version] ?? 0} at version ${version}`).join(', ')
  return (
    <Card id="over-time" title="Over time" note="peers by version; below, how many are waiting or upgrading">
      <div ref={place} class="plots" role="img" aria-label={`Peers by version over time; now ${summary || 'none'}`}>
        {isEmpty && (
          <p class="quiet">{object === '' ? 'No known peer hosts a service.' : 'Nothing has happened yet.'}</p>
        )}
      </div>
      <ul class="legend">
        <li>
          <i class="waits" /> waiting
        </li>
        <li>
          <i class="moves" /> upgrading
        </li>
      </ul>
    </Card>
  )
}

type Counts = [at: number, counts: Sample['objects'][string]]

/** Returns the samples from shortly before the newest upgrade until now. */
function countsSince(samples: readonly Sample[], object: string, now: number, since: number | null): Counts[] {
  const known = samples.flatMap(({ at, objects }): Counts[] => {
    const counts = objects[object]
    return counts === undefined ? [] : [[at, counts]]
  })
  const last = known.at(-1)
  if (last === undefined) return []
  const start = since === null ? 0 : since - Math.max(10_000, 0.08 * (now - since))
  const before = known.findLast(([at]) => at <= start)
  // Extend the range slightly past the present, because the last sample would otherwise have no width.
  const end = Math.max(now, last[0]) + 0.03 * (now - Math.max(start, known[0]![0])) + 1
  const rest = known.filter(([at]) => at > start)
  return [...(before === undefined ? [] : [[start, before[1]] as Counts]), ...rest, [end, last[1]]]
}

/** Stacks the series. Each area includes all newer versions, whose areas are then painted on top of it. */
const stacked = (counts: readonly Counts[], versions: readonly number[]): number[][] =>
  versions.map((from) =>
    counts.map(([, { versions: known }]) =>
      versions.filter((version) => version >= from).reduce((sum, version) => sum + (known[version] ?? 0), 0)
    )
  )

/** Formats the time axis with seconds, minutes or days, depending on the spacing of the ticks. */
function formatTicks(_: uPlot, ticks: number[]): string[] {
  const apart = (ticks[1] ?? 0) - (ticks[0] ?? 0)
  const format: Intl.DateTimeFormatOptions =
    apart < 60
      ? { hour: '2-digit', minute: '2-digit', second: '2-digit' }
      : apart < 86_400
        ? { hour: '2-digit', minute: '2-digit' }
        : { day: 'numeric', month: 'short' }
  const formatter = new Intl.DateTimeFormat(undefined, { ...format, hourCycle: 'h23' })
  // A tick between two seconds would repeat the previous label.
  return ticks.map((seconds) => (Number.isInteger(seconds) ? formatter.format(seconds * 1000) : ''))
}

function options(width: number, height: number, hasTimes: boolean, series: uPlot.Series[]): uPlot.Options {
  const axis = {
    stroke: painted('--quiet'),
    font: '12px system-ui, sans-serif',
    grid: { stroke: painted('--line'), width: 1 },
    ticks: { show: false }
  }
  return {
    width,
    height,
    legend: { show: false },
    cursor: { sync: { key: 'time' }, y: false, points: { show: false } },
    scales: { y: { range: (_, __, most) => [0, Math.max(1, most)] } },
    axes: [
      { ...axis, grid: { show: false }, size: hasTimes ? 24 : 8, space: 70, values: hasTimes ? formatTicks : () => [] },
      {
        ...axis,
        size: 44,
        values: (_, ticks) => ticks.map((count) => COMPACT.format(count)),
        incrs: [1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 5000, 10_000, 100_000, 1_000_000],
        space: 24
      }
    ],
    series: [{}, ...series]
  }
}

const areas = (width: number, versions: readonly number[]): uPlot.Options =>
  options(
    width,
    AREAS_PX,
    false,
    versions.map((version) => ({
      stroke: painted(version),
      fill: painted(version),
      width: 0,
      paths: STEPPED,
      points: { show: false }
    }))
  )

const lines = (width: number): uPlot.Options =>
  options(
    width,
    LINES_PX,
    true,
    ['--waits', '--moves'].map((name) => ({ stroke: painted(name), width: 2, paths: STEPPED, points: { show: false } }))
  )
