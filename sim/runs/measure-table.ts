/** Names the measures for readers, gives them units, and arranges them in the tables of the terminal and the report. */
import { formatPercent } from '../../src/format.ts'
import { NEVER } from '../checks/measures.ts'
import { formatBandwidth, formatBytes, formatElapsed } from '../format.ts'
import { isAdapterShare, type Summary } from './statistics.ts'

type Format = (value: number) => string

/** A measure's key in `MEASURES`, its name for readers, and the format of its values. */
type Figure = readonly [measure: string, name: string, format: Format]

const plain: Format = (value) => value.toLocaleString('en', { maximumFractionDigits: value >= 100 ? 1 : 4 })
const counting =
  (singular: string, plural = `${singular}s`): Format =>
  (value) =>
    `${plain(value)} ${value === 1 ? singular : plural}`
const peers = counting('peer')
const calls = counting('call')
const messages = counting('message')

/** The first section answers the usual questions about a roll-out. */
const SECTIONS: Readonly<Record<string, readonly Figure[]>> = {
  Summary: [
    ['upgraded.peers', 'Upgraded', peers],
    ['upgraded.p50', 'Time until half had upgraded', formatElapsed],
    ['upgraded.max', 'Time until the last had upgraded', formatElapsed],
    ['availability.served.time', 'Service uptime', formatPercent],
    ['availability.served.calls', 'Successful calls', formatPercent],
    ['availability.failed', 'Failed calls', calls],
    ['adapters.past', 'Calls through past adapters', formatPercent],
    ['adapters.future', 'Calls through future adapters', formatPercent],
    ['availability.longestOutageMs', 'Longest outage', formatElapsed],
    ['mostDown.peers', 'Most down at once', peers],
    ['mostDown.cutOff', 'Of those, only cut off by a partition', peers],
    ['badVersion.tried', 'Tried the bad version', peers],
    ['stuck', 'Unfinished', peers]
  ],
  'Roll-out': [
    ['informed.p50', 'Time until half knew of the upgrade', formatElapsed],
    ['informed.p95', 'Time until 95% knew of the upgrade', formatElapsed],
    ['informed.p99', 'Time until 99% knew of the upgrade', formatElapsed],
    ['informed.max', 'Time until the last knew of the upgrade', formatElapsed],
    ['informed.rounds.p9999', 'Gossip until 99.99% knew of the upgrade', counting('round')],
    ['fetched.p50', 'Time until half had the bundle', formatElapsed],
    ['fetched.p95', 'Time until 95% had the bundle', formatElapsed],
    ['fetched.p99', 'Time until 99% had the bundle', formatElapsed],
    ['fetched.max', 'Time until the last had the bundle', formatElapsed],
    ['download.serverMs', 'Least download time from a single server', formatElapsed],
    ['download.swarmMs', 'Least download time in an ideal swarm', formatElapsed],
    ['upgraded.p95', 'Time until 95% had upgraded', formatElapsed],
    ['upgraded.p99', 'Time until 99% had upgraded', formatElapsed],
    ['stayedUp.peers', 'Upgraded without an outage', peers],
    ['stayedUp.informedMs', 'Longest time to be informed without an outage', formatElapsed],
    ['stayedUp.upgradedMs', 'Longest time to upgrade without an outage', formatElapsed],
    ['badVersion.canaries', 'Canaries that tried the bad version', peers]
  ],
  Service: [
    ['availability.calls', 'All calls', calls],
    ['availability.unknown', 'Failed with an unknown outcome', calls],
    ['availability.refused', 'Refused because of overload', calls],
    ['availability.disallowed', 'Disallowed by an adapter', calls],
    ['availability.simulated', 'Served by an adapter', calls],
    ['availability.past', 'Served by a past adapter', calls],
    ['availability.future', 'Served by a future adapter', calls],
    ['availability.onCaller', "Served by an adapter on the caller's peer", calls],
    ['availability.retried', 'Retried calls', calls],
    ['availability.retries', 'Retries', counting('attempt')],
    ['availability.waited', 'Calls that had to wait', calls],
    ['availability.latency.p50Ms', 'Median latency of a call', formatElapsed],
    ['availability.latency.p95Ms', '95th percentile of the latency', formatElapsed],
    ['availability.latency.p99Ms', '99th percentile of the latency', formatElapsed],
    ['availability.longestMs', 'Longest call', formatElapsed],
    ['mostDown.ofGroup', 'Most down at once in one group', peers],
    ['availability.groupDownMax', 'Most upgrading at once in one group', peers],
    ['load.highest', 'Highest load on a peer', (value) => `${plain(value)} calls/s`],
    ['load.aboveMs', 'Time under overload', formatElapsed]
  ],
  Network: [
    ['rollout.bytesPerPeer', 'Data sent per peer in the roll-out', formatBytes],
    ['messages.bytesPerPeer', 'Data sent per peer in the whole run', formatBytes],
    ['messages.perPeer', 'Messages sent per peer in the whole run', messages],
    ['messages.duplicates', 'Duplicate broadcasts', messages],
    ['sites.peakBytesPerSecond', 'Traffic of a site or region in its busiest minute', formatBandwidth],
    ['sites.source.sentBytes', 'Data sent by the injecting site', formatBytes],
    ['cost', "Cost of traffic, in the scenario's currency", plain]
  ],
  Simulation: [
    ['endedAtMs', 'Simulated time', formatElapsed],
    ['events', 'Simulated events', counting('event')],
    ['census.rmsError', 'Error of the census when the run ended', formatPercent]
  ]
}

/** Without any calls, these would look like a perfect result. */
const CALL_RESULTS = ['availability.served.calls', 'availability.failed']

/** Returns a measure's name for readers, and what it counts. */
export function nameMeasure(measure: string): { name: string; unit: string } {
  const [, name, format] = Object.values(SECTIONS)
    .flat()
    .find(([key]) => key === measure)!
  return { name, unit: format(2).split(' ')[1] ?? measure }
}

export interface MeasureRow {
  /** The name of the measure in `--require`, `--plot` and the JSON output. */
  measure: string
  name: string
  /** One cell per variant. It is undefined if no run of the variant has the measure. */
  cells: (string | undefined)[]
}

/** Returns the measures that any run has, by section. A cell shows the median of the runs, and their range if they differ. */
export function tabulate(summaries: readonly Summary[]): { title: string; rows: MeasureRow[] }[] {
  const usesAdapters = summaries.some(({ measures }) => (measures['availability.simulated']?.most ?? 0) > 0)
  return Object.entries(SECTIONS).map(([title, figures]) => ({
    title,
    rows: figures
      .filter(([measure]) => usesAdapters || !isAdapterShare(measure))
      .map(([measure, name, format]) => ({
        measure,
        name,
        cells: summaries.map((one) => formatSpread(one, measure, format))
      }))
      .filter(({ cells }) => cells.some((cell) => cell !== undefined))
  }))
}

function formatSpread(
  { measures, readsCensus, isDownloadUntimed }: Summary,
  measure: string,
  format: Format
): string | undefined {
  const spread = measures[measure]
  // Peers keep the census current only while a schedule reads it, so its error means nothing otherwise.
  if (spread === undefined || (measure === 'census.rmsError' && !readsCensus)) return undefined
  if (isDownloadUntimed && measure.startsWith('fetched.')) return undefined
  if (CALL_RESULTS.includes(measure) && measures['availability.calls']?.most === 0) return undefined
  const [median, least, most] = [spread.median, spread.least, spread.most].map((value) =>
    value === NEVER ? 'never' : format(value)
  )
  const withoutNoun = `${least} to ${most}`.replaceAll(/ (?!never)[a-z]{4,}\S*/g, '')
  return least === most ? median : `${median} (${withoutNoun})`
}

export const SPREAD_NOTE = 'A cell has the median of the seeds, and in parentheses their lowest and highest value.'

/** The measures that come first, unless the user chooses others with `--plot`. */
export const MAIN_MEASURES: readonly string[] = ['upgraded.max', 'rollout.bytesPerPeer']
