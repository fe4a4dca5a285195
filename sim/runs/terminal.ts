/** Formats the summary of a run for the terminal and the report. */

import { formatCount, formatPercent } from '../../src/format.ts'
import { formatDuration } from '../../src/schedule/duration.ts'
import type { Reached } from '../checks/measures.ts'
import { formatBandwidth, formatBytes, formatElapsed } from '../format.ts'
import type { Peak } from '../network/traffic-meter.ts'
import { describeCallers, UNTIMED_DOWNLOAD } from './assumptions.ts'
import { isKnownCommit } from './git-commit.ts'
import { isTimeOver, type Outcome } from './outcome.ts'
import { countByName } from './reason-names.ts'
import { numberOf } from './version-numbers.ts'

/** Describes how a run ended, and how long the peers took to upgrade. */
export function formatResult(outcome: Outcome): string {
  const { peers } = outcome
  const upgraded = outcome.upgraded
  const { version } = outcome.versions.at(-1) ?? {}
  const injected = version === undefined ? 'the upgrade' : `version ${numberOf(outcome.versions, version)}`
  const times =
    upgraded.peers === 0
      ? ''
      : upgraded.max === 0
        ? ' before the run'
        : `: ${formatTimes(upgraded)} of injecting ${injected}`
  const never = upgraded.peers > 0 && upgraded.missing ? ` and ${upgraded.missing} never did` : ''
  return `${outcome.summary || `${peers} peers`}; ${describeEnd(outcome)}; ${upgraded.peers} upgraded${never}${times}`
}

function formatTimes({ p50, max, missing, lastMs = max }: Reached): string {
  if (!missing) return `half within ${formatElapsed(p50)} and all within ${formatElapsed(max)}`
  return `the last within ${formatElapsed(lastMs)}`
}

function describeEnd({ outcome = 'finished', converged, halted, waits, gaveUp, endedAtMs }: Outcome): string {
  if (halted !== undefined) return `HALTED ${after(halted.atMs)}`
  if (converged) return `${outcome === 'finished' ? outcome : outcome.toUpperCase()} ${after(endedAtMs)}`
  if (waits !== undefined) return `WAITING ${after(endedAtMs)}`
  return `${gaveUp === undefined ? 'stopped by violations' : 'ABANDONED'} ${after(endedAtMs)}`
}

/** Summarises a run: its result, the shape of the overlay, and anything that went wrong. */
export function formatSummary(outcome: Outcome): string {
  const { seed, commit, events, wallMs, violations, stuck, overlay } = outcome
  const variant = Object.entries(outcome.variant)
    .map(([key, value]) => `${key}=${value} `)
    .join('')
  const origin = isKnownCommit(commit) ? ` commit ${commit}` : ''
  const { components, oneSided, neighbours, known } = overlay
  return [
    `${variant}seed ${seed}: ${formatResult(outcome)}`,
    ...formatFigures(outcome),
    ...formatFindings(outcome),
    `  overlay: ${components} component${components === 1 ? '' : 's'}, ${formatCount(oneSided, 'one-sided link')}; ${neighbours.least} to ${neighbours.most} neighbours per peer (mean ${neighbours.mean}); each peer is in ${known.least} to ${known.most} passive sets (mean ${known.mean}, deviation ${known.deviation})`,
    ...describeVersions(outcome),
    ...describeStragglers(outcome),
    ...violations
      .filter(({ rule }) => !isTimeOver(outcome) || rule !== 'M18')
      .flatMap((one) => [
        `  VIOLATION ${one.rule} seed ${seed}${origin} at ${one.atMs.toFixed(1)} ms, ${one.peer}: ${one.text}`,
        // If the run was abandoned, one peer's recent events do not explain why, so omit them.
        ...(outcome.gaveUp === undefined ? one.history.map((line) => `    ${line}`) : [])
      ]),
    ...stuck.first.map(({ peer, why }) => `  ${isTimeOver(outcome) ? 'unfinished' : 'STUCK'} ${peer}: ${why}`),
    `  run: ${outcome.messages.sent} messages; ${events} events in ${formatElapsed(wallMs)}; trace ${outcome.trace}`,
    ''
  ].join('\n')
}

/** Returns the figures that the report also has in its tables. */
export function formatFigures(outcome: Outcome): string[] {
  return [
    ...describeOrigins(outcome),
    ...describeBundle(outcome),
    ...describeService(outcome),
    ...describeRouting(outcome),
    ...describeAdapters(outcome)
  ]
}

function describeOrigins({ start }: Outcome): string[] {
  if (start === undefined || start.injectedMs <= 0) return []
  return [
    `  times: "after" counts from the start of the run, and "within" from the last injection, ${formatElapsed(start.injectedMs)} later`
  ]
}

/** Returns what else matters for planning a roll-out. */
export function formatFindings(outcome: Outcome): string[] {
  return [
    ...describeDownload(outcome),
    ...describeClasses(outcome),
    ...describePartitions(outcome),
    ...(outcome.lostSource ? ['  source: the injecting peer went down before half of the peers had the bundle'] : []),
    ...describeAssumptions(outcome),
    ...describeBadVersions(outcome),
    ...describeTraffic(outcome),
    ...describeSites(outcome),
    ...describeHalt(outcome),
    ...describeWaits(outcome),
    ...describeAbandonment(outcome)
  ]
}

/**
 * Reports when peers finished downloading the bundle. This shows whether bandwidth is sufficient, even if the schedule delays
 * the upgrade itself.
 */
function describeBundle(outcome: Outcome): string[] {
  const fetched = outcome.fetched
  if (fetched.peers === 0) return []
  const never = fetched.missing ? `; ${fetched.missing} never got it` : ''
  const times = outcome.isDownloadUntimed ? `${never}; ${UNTIMED_DOWNLOAD}` : `, ${formatTimes(fetched)}${never}`
  return [`  bundle: downloaded by ${fetched.peers} peers${times}`]
}

function describeDownload({ download, fetched }: Outcome): string[] {
  if (download === undefined) return []
  const server = `a single server on the injecting peer's link needs at least ${formatElapsed(download.serverMs)}`
  return [
    `  download: it took ${formatElapsed(fetched.lastMs)}; ${server}, and an ideal swarm ${formatElapsed(download.swarmMs)}`
  ]
}

function describeClasses({ classes = [] }: Outcome): string[] {
  return classes.map(({ name, upgraded, time, longestOutageMs }) => {
    const hosts = formatCount(upgraded.peers + upgraded.missing, 'host')
    const times = upgraded.peers === 0 ? '' : `, ${formatTimes(upgraded)}`
    const outage = longestOutageMs === 0 ? '' : `; longest outage ${formatElapsed(longestOutageMs)}`
    return `  class ${name}: ${upgraded.peers} of ${hosts} upgraded${times}; served ${formatPercent(time)} of the time${outage}`
  })
}

const TIMES = ['never', 'once', 'twice']

/** If there were several upgrades, reports how many peers ran or skipped each version. */
function describeVersions({ versions, changed }: Outcome): string[] {
  if (versions.length <= 2) return []
  const ran = versions
    .slice(1)
    .map(
      (one) => `version ${numberOf(versions, one.version)} ran on ${one.ran} peers and was skipped by ${one.skipped}`
    )
  const often = Object.entries(changed).map(([times, count]) => `${count} ${TIMES[Number(times)] ?? `${times} times`}`)
  return [`  ${ran.join('; ')}; peers migrated: ${often.join(', ')}`]
}

/** Reports how many peers each bad version reached, and whether the canaries stopped it. */
function describeBadVersions({ versions, peers, gaveUp }: Outcome): string[] {
  return versions.slice(1).flatMap(({ version, isBad, tried, canaries, failed }) => {
    if (!isBad || tried === 0) return []
    const isCaught = tried === canaries && gaveUp === undefined
    const first = canaries === 0 ? '' : isCaught ? ': caught by canaries' : `, ${canaries} of them canaries`
    return [
      `  bad version ${numberOf(versions, version)}: ${tried} of ${peers} peers tried it${first}; it failed on ${failed}`
    ]
  })
}

/** Reports traffic by kind of link, but only if there are several kinds or traffic has a price. */
function describeTraffic({ lines, cost }: Outcome): string[] {
  if (lines.length < 2 && cost === undefined) return []
  const each = lines.map(
    (one) =>
      `${one.line} ${formatBytes(one.sentBytes)} sent${peakIn(one.peakSent)}, ${formatBytes(one.receivedBytes)} received${peakIn(one.peakReceived)}${one.cost === undefined ? '' : ` (cost ${one.cost})`}`
  )
  return [`  traffic: ${each.join('; ')}${cost === undefined || lines.length < 2 ? '' : `; total cost ${cost}`}`]
}

const peakIn = (peak: Peak | undefined): string =>
  peak === undefined || peak.bytesPerSecond === 0
    ? ''
    : ` (${formatBandwidth(peak.bytesPerSecond)} over the busiest minute)`

/** Reports the site at which the upgrade was injected, and the site with the busiest link. */
function describeSites({ sites }: Outcome): string[] {
  const [busiest] = sites?.busiest ?? []
  if (sites === undefined || busiest === undefined) return []
  const { source } = sites
  const from =
    source === undefined
      ? ''
      : `the upgrade was injected at ${source.site}, which sent ${formatBytes(source.sentBytes)} to other sites${peakIn(source.peakSent)}; `
  const { site, peakSent, peakReceived } = busiest
  const [rate, what, { atMs }] =
    peakSent.bytesPerSecond > peakReceived.bytesPerSecond
      ? ([peakSent.bytesPerSecond, 'sent', peakSent] as const)
      : ([peakReceived.bytesPerSecond, 'received', peakReceived] as const)
  const when = atMs === 0 ? 'in the first minute' : after(atMs)
  return [
    `  sites: ${from}the busiest of ${sites.sites} sites, ${site}, ${what} up to ${formatBandwidth(rate)} (${when})`
  ]
}

/** Reports what clients experienced: calls, outages and load. */
function describeService({ availability, mostDown, load }: Outcome): string[] {
  const { calls, failed, refused, disallowed, served, longestMs, longestOutageMs, outageAtMs } = availability
  const isRefused = refused > 0 ? `, ${refused} of them because of overload` : ''
  const answered = `${formatPercent(served.calls)} of ${calls} calls (${failed} failed${isRefused}; ${disallowed} disallowed; the longest took ${formatElapsed(longestMs)})`
  const outage =
    longestOutageMs === 0 ? '' : `; longest outage ${formatElapsed(longestOutageMs)} (${after(outageAtMs)})`
  const { peers, lost, cutOff, atMs, ofGroup } = mostDown
  const cut = cutOff === undefined ? '' : `, ${cutOff} of them only cut off by a partition`
  const gone = lost > 0 ? `, ${lost} of them permanently` : ''
  const group =
    ofGroup === undefined ? '' : `; at most ${ofGroup.members} in one group (${ofGroup.group}, ${after(ofGroup.atMs)})`
  const down =
    peers === 0 ? 'no peer was ever down' : `at most ${peers} down at once (${after(atMs)}${gone}${cut})${group}`
  const { highest, aboveMs } = load
  const above =
    aboveMs === undefined
      ? ''
      : [
          `  load: at most ${highest} calls/s per peer (${Math.round((load.ofCapacity ?? 0) * 100)}% of its capacity, ${after(load.atMs)}); ${aboveMs === 0 ? 'never overloaded' : `overloaded for ${formatElapsed(aboveMs)}`}`
        ]
  return [
    `  served: ${formatPercent(served.time)} of the time${calls === 0 ? '' : `, ${answered}`}${outage}`,
    `  peers: ${down}`,
    ...above
  ]
}

const MAX_PARTITIONS = 3

function describePartitions({ partitions = [], peers: all }: Outcome): string[] {
  const lines = partitions.slice(0, MAX_PARTITIONS).map(({ peers, atMs, untilMs }) => {
    const length = untilMs === undefined ? 'until the end' : `for ${formatElapsed(untilMs - atMs)}`
    return `  partition: ${peers} of ${all} peers were cut off from the others ${after(atMs)}, ${length}`
  })
  const more = partitions.length - lines.length
  return more === 0 ? lines : [...lines, `  and ${formatCount(more, 'more partition')}`]
}

function describeRouting({ availability: { latency, retried, retries, unknown } }: Outcome): string[] {
  if (latency === undefined) return []
  const times = `half took up to ${formatElapsed(latency.p50Ms)}, and 99% up to ${formatElapsed(latency.p99Ms)}`
  const again = retried === 0 ? 'none was retried' : `${retried} needed ${formatCount(retries, 'more attempt')}`
  return [`  calls: ${times}; ${again}${unknown === 0 ? '' : `; ${unknown} failed with an unknown outcome`}`]
}

function describeAdapters({ availability: { calls, past, future, onCaller } }: Outcome): string[] {
  if (past + future === 0) return []
  const placed = onCaller === 0 ? '' : `; for ${formatCount(onCaller, 'call')}, the adapter ran on the caller's peer`
  return [
    `  adapters: past adapters served ${formatPercent(past / calls)} of the calls, and future adapters ${formatPercent(future / calls)}${placed}`
  ]
}

const describeAssumptions = ({ callers, assumptions = [] }: Outcome): string[] =>
  callers === undefined ? [] : [describeCallers(callers), ...assumptions].map((one) => `  assumed: ${one}`)

const after = (ms: number): string => `after ${formatElapsed(ms)}`

function describeHalt({ halted, peers }: Outcome): string[] {
  if (halted === undefined) return []
  return [`  halted: ${halted.peers} of ${peers} peers are blocked until an operator intervenes: ${halted.why}`]
}

function describeWaits({ waits, peers, endedAtMs }: Outcome): string[] {
  if (waits === undefined) return []
  const waiting = `  waiting: ${waits.peers} of ${peers} peers wait for their schedule: ${waits.why}`
  if (waits.hasFailed) return [waiting, "  the schedule's function fails; correct it, and run the simulation again"]
  if (waits.mayEnd) return [waiting, `  the wait may still end; ${adviseLonger(endedAtMs)}`]
  return [waiting, '  the run ended because nothing that the schedule reads was changing any more']
}

const adviseLonger = (endedAtMs: number): string =>
  `use --duration ${formatDuration(endedAtMs * 2).replace(' ', '')} to allow more time`

/** Explains why a run was abandoned, and how to give it more time. */
function describeAbandonment({ gaveUp, endedAtMs, stuck, peers }: Outcome): string[] {
  if (gaveUp === undefined) return []
  const quiet = endedAtMs - gaveUp.progressMs
  const why =
    gaveUp.because === 'duration'
      ? `the time limit of ${formatElapsed(endedAtMs)} was reached ${formatElapsed(quiet)} after any peer last made progress`
      : `no peer made progress for ${formatElapsed(quiet)}`
  return [`  abandoned with ${stuck.peers} of ${peers} peers unfinished: ${why}; ${adviseLonger(endedAtMs)}`]
}

/** Reports the peers that never upgraded. A run can converge with most peers on the old version, for example after a canary failed. */
function describeStragglers({ peers, upgraded, waiting, alarms }: Outcome): string[] {
  if (upgraded.peers === peers) return []
  const told = (all: Record<string, number>) => Object.entries(all).map(([what, count]) => `${what} (${count})`)
  const waits = told(waiting).length === 0 ? '' : `; reasons: ${told(countByName(waiting)).join(', ')}`
  const said = told(alarms).length === 0 ? '' : `; alarms: ${told(alarms).join(', ')}`
  return [`  ${peers - upgraded.peers} of ${peers} peers never served the newest version${waits}${said}`]
}
