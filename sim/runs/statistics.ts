/** Computes the distribution of each measure over the runs of a variant. `measure-table.ts` presents the results. */
import { NEVER, type Stage } from '../checks/measures.ts'
import { peakRate } from '../network/traffic-meter.ts'
import { hasFailed, type Outcome, type Variant } from './outcome.ts'

export interface Spread {
  /** Of an even number of runs, this is the mean of the two in the middle, whereas `p50` is the lower one. */
  median: number
  p50: number
  p95: number
  least: number
  most: number
}

export interface Summary {
  variant: Variant
  runs: number
  seeds: number[]
  /** The number of runs that make the command fail. */
  failed: number
  /** How the runs ended, for example "finished", or "8 finished, 2 halted". */
  result: string
  readsCensus: boolean
  /** Present if the measures of `fetched` are only the times of the messages. */
  isDownloadUntimed?: true
  measures: Record<string, Spread>
}

/** The measure is NaN if the stage is meant for no peer. The time would otherwise be 0, and the run would look like the best one. */
const timeOf =
  (stage: Stage, pick: (times: Outcome[Stage]) => number | undefined) =>
  (outcome: Outcome): number => {
    const times = outcome[stage]
    return times.peers === 0 && !times.missing ? Number.NaN : (pick(times) ?? Number.NaN)
  }

const stayedUpTime =
  (stage: 'informed' | 'upgraded') =>
  (outcome: Outcome): number =>
    outcome.stayedUp?.[`${stage}Ms`] ?? Number.NaN

/** Returns the bad version that the largest number of peers tried. */
const worstVersion = ({ versions }: Outcome) =>
  versions.filter(({ isBad }) => isBad).toSorted((one, other) => other.tried - one.tried)[0]

/** The measures that tables show, by name. NaN means that a value was not measured. */
export const MEASURES: Readonly<Record<string, (outcome: Outcome) => number>> = {
  'informed.p50': timeOf('informed', (times) => times.p50),
  'informed.p95': timeOf('informed', (times) => times.p95),
  'informed.p99': timeOf('informed', (times) => times.p99),
  'informed.max': timeOf('informed', (times) => times.max),
  'informed.rounds.p9999': timeOf('informed', (times) => times.rounds.p9999),
  'fetched.p50': timeOf('fetched', (times) => times.p50),
  'fetched.p95': timeOf('fetched', (times) => times.p95),
  'fetched.p99': timeOf('fetched', (times) => times.p99),
  'fetched.max': timeOf('fetched', (times) => times.max),
  'upgraded.peers': ({ upgraded }) => upgraded.peers,
  'upgraded.p50': timeOf('upgraded', (times) => times.p50),
  'upgraded.p95': timeOf('upgraded', (times) => times.p95),
  'upgraded.p99': timeOf('upgraded', (times) => times.p99),
  'upgraded.max': timeOf('upgraded', (times) => times.max),
  endedAtMs: (one) => one.endedAtMs,
  'availability.calls': (one) => one.availability.calls,
  'availability.failed': (one) => one.availability.failed,
  'availability.refused': (one) => one.availability.refused,
  'availability.disallowed': (one) => one.availability.disallowed,
  'availability.simulated': (one) => one.availability.simulated,
  'availability.waited': (one) => one.availability.waited,
  'availability.longestMs': (one) => one.availability.longestMs,
  'availability.groupDownMax': (one) => one.availability.groupDownMax,
  'availability.served.calls': ({ availability: { calls, served } }) => (calls === 0 ? Number.NaN : served.calls),
  'availability.served.time': (one) => one.availability.served.time,
  'availability.longestOutageMs': (one) => one.availability.longestOutageMs ?? Number.NaN,
  'mostDown.peers': (one) => one.mostDown.peers,
  'mostDown.ofGroup': (one) => one.mostDown.ofGroup?.members ?? Number.NaN,
  'badVersion.tried': (one) => worstVersion(one)?.tried ?? Number.NaN,
  'badVersion.canaries': (one) => worstVersion(one)?.canaries ?? Number.NaN,
  'sites.peakBytesPerSecond': ({ sites }) =>
    sites?.busiest[0] === undefined ? Number.NaN : peakRate(sites.busiest[0]),
  'sites.source.sentBytes': ({ sites }) => sites?.source?.sentBytes ?? Number.NaN,
  'load.highest': (one) => one.load.highest,
  'load.aboveMs': (one) => one.load.aboveMs ?? Number.NaN,
  'messages.perPeer': (one) => one.messages.perPeer,
  'messages.bytesPerPeer': (one) => one.messages.bytesPerPeer,
  cost: (one) => one.cost ?? Number.NaN,
  'messages.duplicates': (one) => one.messages.duplicates,
  'census.rmsError': (one) => one.census?.rmsError ?? Number.NaN,
  events: (one) => one.events,
  stuck: (one) => one.stuck.peers,
  // These are also the columns of runs.csv, so a new measure goes to the end.
  'availability.past': (one) => one.availability.past,
  'availability.future': (one) => one.availability.future,
  'mostDown.cutOff': (one) => (one.partitions?.length ? (one.mostDown.cutOff ?? 0) : Number.NaN),
  'adapters.past': ({ availability }) => availability.past / availability.calls,
  'adapters.future': ({ availability }) => availability.future / availability.calls,
  'rollout.bytesPerPeer': ({ rollout }) => rollout?.bytesPerPeer ?? Number.NaN,
  'stayedUp.peers': ({ stayedUp }) => stayedUp?.peers ?? Number.NaN,
  'stayedUp.informedMs': stayedUpTime('informed'),
  'stayedUp.upgradedMs': stayedUpTime('upgraded'),
  'download.serverMs': ({ download }) => download?.serverMs ?? Number.NaN,
  'download.swarmMs': ({ download }) => download?.swarmMs ?? Number.NaN,
  'availability.latency.p50Ms': ({ availability }) => availability.latency?.p50Ms ?? Number.NaN,
  'availability.latency.p95Ms': ({ availability }) => availability.latency?.p95Ms ?? Number.NaN,
  'availability.latency.p99Ms': ({ availability }) => availability.latency?.p99Ms ?? Number.NaN,
  'availability.retried': (one) => one.availability.retried,
  'availability.retries': (one) => one.availability.retries,
  'availability.unknown': (one) => one.availability.unknown,
  'availability.onCaller': (one) => one.availability.onCaller
}

export const isAdapterShare = (measure: string): boolean => measure.startsWith('adapters.')

/** Returns whether a measure is a fraction of the calls or of the time. */
export const isShare = (measure: string): boolean => measure.includes('served') || isAdapterShare(measure)

/** Returns whether a measure is a time in milliseconds. */
export const isTime = (measure: string): boolean => /Ms$|^(informed|fetched|upgraded)\.(p\d+|max)$/.test(measure)

export function spreadOf(values: readonly number[]): Spread {
  const sorted = values.toSorted((a, b) => a - b)
  const at = (share: number) => sorted[Math.max(0, Math.ceil(share * sorted.length) - 1)] ?? 0
  const upper = sorted[Math.floor(sorted.length / 2)] ?? 0
  const median = upper === NEVER ? NEVER : (at(0.5) + upper) / 2
  return { p50: at(0.5), p95: at(0.95), least: at(0), most: at(1), median }
}

export function describeEnds(outcomes: readonly Outcome[]): string {
  const ends = Map.groupBy(outcomes, ({ outcome }) => outcome ?? 'not recorded')
  return [...ends].map(([end, { length }]) => (outcomes.length === 1 ? end : `${length} ${end}`)).join(', ')
}

/** Scripts expect the share of successful calls in every JSON summary, where it is 1 without any calls. */
const SUMMARIZED: typeof MEASURES = {
  ...MEASURES,
  'availability.served.calls': (one) => one.availability.served.calls
}

/** Returns one summary per variant, in the order in which the variants first appear. */
export function summarize(outcomes: readonly Outcome[]): Summary[] {
  const variants = Map.groupBy(outcomes, ({ variant }) => JSON.stringify(variant))
  return [...variants.values()].map((runs) => ({
    variant: runs[0]!.variant,
    runs: runs.length,
    seeds: runs.map((one) => one.seed).toSorted((a, b) => a - b),
    failed: runs.filter(hasFailed).length,
    result: describeEnds(runs),
    readsCensus: runs.some(({ census }) => census?.isRead === true),
    ...(runs.some((one) => one.isDownloadUntimed) && { isDownloadUntimed: true }),
    measures: Object.fromEntries(
      Object.entries(SUMMARIZED).flatMap(([name, of]) => {
        const values = runs.map(of).filter((value) => !Number.isNaN(value))
        return values.length === 0 ? [] : [[name, spreadOf(values)]]
      })
    )
  }))
}

export const formatVariant = (variant: Variant): string =>
  Object.entries(variant)
    .map(([key, value]) => `${key}=${value}`)
    .join(' ') || 'all runs'

/** Shortens field paths to their last segment to save terminal width, unless that would make them ambiguous. */
export function shortenVariant(variant: Variant): Variant {
  const short = Object.entries(variant).map(([key, value]) => [key.split('.').at(-1)!, value] as const)
  return new Set(short.map(([key]) => key)).size < short.length ? variant : Object.fromEntries(short)
}

/** Formats rows as a table, with the first column aligned left and the other columns aligned right. */
export function aligned(rows: readonly (readonly string[])[]): string {
  const widths = (rows[0] ?? []).map((_, column) => Math.max(...rows.map((row) => row[column]?.length ?? 0)))
  const cell = (text: string, column: number) =>
    column === 0 ? text.padEnd(widths[0]!) : text.padStart(widths[column]!)
  return rows.map((row) => row.map(cell).join('  ').trimEnd()).join('\n')
}
