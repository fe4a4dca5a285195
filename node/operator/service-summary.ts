/** Decides which service the dashboard and `status` show first, and formats its traffic by version for both. */
import { formatPercent } from '../../src/format.ts'
import { formatDuration } from '../../src/schedule/duration.ts'
import type { ObjectTally } from './rollout-timeline.ts'
import type { Concern, RolloutStep, Status } from './status.ts'
import type { Figures, VersionTraffic } from './traffic-status.ts'

/** Sorts objects for display: first by the severity of their concerns, then upgrading objects, then the most recently upgraded. */
export function byUrgency(objects: readonly ObjectTally[], concerns: readonly Concern[] = []): ObjectTally[] {
  const concernRank = ({ object }: ObjectTally): number => {
    const at = concerns.findIndex((one) => one.object === object)
    return at < 0 ? concerns.length : at
  }
  const upgraded = ({ versions: [newest], peers }: ObjectTally): number =>
    peers === 0 ? 2 : (newest?.run ?? 0) / peers
  const version = ({ versions }: ObjectTally): number => versions[0]?.version ?? 0
  return objects.toSorted(
    (a, b) => concernRank(a) - concernRank(b) || upgraded(a) - upgraded(b) || version(b) - version(a)
  )
}

/** The oldest version comes first, so that a roll-out reads from left to right. */
export const trafficOf = ({ traffic = [] }: Pick<Status, 'traffic'>, object: string): VersionTraffic[] =>
  traffic.filter((one) => one.object === object).sort((a, b) => a.version - b.version)

export interface TrafficTexts {
  rate: string
  errors: string
  p50: string
  p99: string
}

const formatLatency = (ms: number | undefined): string =>
  ms === undefined ? '-' : ms < 1000 ? `${Number(ms.toPrecision(2))} ms` : `${Number((ms / 1000).toPrecision(2))} s`

/** Formats the error rate and latencies. Without calls it shows "no calls", because "0%" would be misleading. */
export function formatFigures({ calls, failed, p50Ms, p99Ms }: Figures): Omit<TrafficTexts, 'rate'> {
  const errors = calls === 0 ? 'no calls' : formatPercent(failed / calls)
  return { errors, p50: formatLatency(p50Ms), p99: formatLatency(p99Ms) }
}

/** Formats a version's traffic. It is "unknown" if all peers run earlier releases, which do not report their calls. */
export function formatTraffic({ reporting, peers, perSecond, recent }: VersionTraffic): TrafficTexts {
  if (reporting === 0) return { rate: 'unknown', errors: 'unknown', p50: 'unknown', p99: 'unknown' }
  const part = reporting < peers ? ` at ${reporting} of ${peers} peers` : ''
  return { rate: `${perSecond.toLocaleString('en')}/s${part}`, ...formatFigures(recent) }
}

/** @param now Unix time in milliseconds */
export function describeDue({ dueAt }: RolloutStep, now: number): string | undefined {
  if (dueAt == null) return undefined
  const leftMs = Date.parse(dueAt) - now
  return `the next step is due ${leftMs < 1000 ? 'now' : `in ${formatDuration(leftMs)}`}`
}

/** Whether `upstart undo` would be refused for the newest version. A version that only adds classes has no earlier code to return to. */
export function lacksRollback({ log }: Pick<Status, 'log'>): boolean {
  const newest = log.at(-1)
  const earlier = new Set(log.slice(0, -1).flatMap(({ classes }) => classes.map(({ object }) => object)))
  return newest?.rollback === false && newest.classes.some(({ object, removed }) => earlier.has(object) && !removed)
}
