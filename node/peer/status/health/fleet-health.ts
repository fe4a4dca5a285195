/**
 * Assesses the health of each version of each object across all known peers, using their records and annexes. The
 * assessment continues after an upgrade has been committed. Each object gets at most one symptom per peer, the most severe one in
 * `SYMPTOMS`.
 */

import { formatSome } from '../../../../src/format.ts'
import type { ObjectHealth } from '../../../../src/overlay/protocol/annex.ts'
import { reportsTrouble } from '../../../../src/overlay/protocol/recorded-kill.ts'
import type { TrafficReport } from '../../../../src/overlay/protocol/traffic-report.ts'
import {
  CALLS_FAIL,
  type CallCounts,
  describeFailures,
  type Figures,
  failsMore,
  failureRate,
  isConclusive,
  isMuchSlower,
  MANY_FAILED
} from '../../../../src/schedule/traffic-comparison.ts'
import { findFailure, findFrontPageFault, isDown, isGone, listWorkers, nameOf } from '../report/peer-status.ts'
import type { Case, LineageHealth, PeerStatus, Status, Suspect, Symptom, VersionHealth } from '../report/status.ts'
import type { ObjectTally } from '../rollout/rollout-timeline.ts'

/** The symptoms that an object can have on one peer, most severe first. */
const SYMPTOMS: readonly Symptom[] = ['down', 'crashing', 'worse', 'worker', 'restarting', 'failing', 'slow']

const MAX_CASES = 8
/** An object is unhealthy if it restarts this many times in a day. One or two restarts could have any cause. */
const MANY_RESTARTS = 3

/** Returns the most severe symptom of an object on one peer, or undefined if the object is healthy. */
export function findCase(
  host: Pick<PeerStatus, 'peer' | 'health' | 'traffic' | 'conditions' | 'workers' | 'frontPages'>,
  object: string,
  record: PeerStatus['objects'][string]
): Case | undefined {
  const { peer, health, traffic, conditions, workers } = host
  const { version, crashes, calls, reason } = record
  const known = healthAt(health[object], version)
  // Fall back to the annex, because the record has no reason while the object is serving between crashes.
  const why = reason !== '' && !isAboutUpgrade(record) ? reason : (known?.reason ?? '')
  const because = why === '' ? '' : `: ${why}`
  const failures = explainFailures(reason, traffic[object])
  if (isDown(record) && reportsTrouble(record)) return { peer, symptom: 'down', reason: `does not serve${because}` }
  const worker = listWorkers({ workers, objects: { [object]: record } }, object).find(
    ({ fault }) => fault !== undefined
  )
  // The record counts the crashes of a worker too, but the annex counts only those of the web process.
  const isOfWorker = worker !== undefined && ((known?.restarts ?? 0) < 2 || known?.recovered === true)
  if (crashes !== undefined && !isOfWorker)
    return { peer, symptom: 'crashing', reason: `crashed ${crashes} times in a row${because}` }
  // The record of a paused server names the pause instead of its fault, which only the annex still shows.
  if (record.why?.kind === 'pause' && !record.serving && conditions?.[object] !== undefined) {
    const fault = conditions[object] === 'stopped' ? 'has no process' : 'is not ready'
    return { peer, symptom: 'down', reason: `does not serve: its server ${fault}` }
  }
  // Until the annex has arrived, only the record may have call counts.
  const { recent = calls?.now, baseline = calls?.before, usual } = traffic[object] ?? {}
  if (recent !== undefined && baseline !== undefined && failsMore(recent, baseline)) {
    const now = formatFailureRate(recent)
    const before = formatFailureRate(baseline)
    // The upgrade is not when such failures began.
    const comparison = traffic[object]?.hadWorked === true ? '' : `, compared with ${before} before the upgrade`
    return { peer, symptom: 'worse', reason: `${now} of its calls fail${comparison}${failures}` }
  }
  if (worker !== undefined)
    return { peer, symptom: 'worker', reason: `has the worker ${worker.name}, which keeps crashing: ${worker.fault}` }
  const { restarts = 0, reason: last = '', failing = 0, recovered = false } = known ?? {}
  if (restarts >= MANY_RESTARTS && !recovered) {
    const why = last === '' ? '' : `, last: ${last}`
    return { peer, symptom: 'restarting', reason: `its process exited ${restarts} times within a day${why}` }
  }
  if (recent !== undefined && usual !== undefined && failsMore(recent, usual))
    return {
      peer,
      symptom: 'failing',
      reason: `${formatFailureRate(recent)} of its calls fail, compared with the usual ${formatFailureRate(usual)}${failures}`
    }
  const percent = traffic[object] === undefined ? failing : failingPercent(traffic[object].recent)
  if (percent >= 100 * MANY_FAILED)
    return { peer, symptom: 'failing', reason: `${percent} % of its calls fail${failures}` }
  const page = findFrontPageFault({ ...host, objects: { [object]: record } }, object)
  if (page !== undefined) return { peer, symptom: 'failing', reason: `has started, but ${page}` }
  return findSlowness(peer, traffic[object])
}

/** Whether the reason in a record says why a later version waits or has failed, and so explains no fault of the running one. */
function isAboutUpgrade(record: PeerStatus['objects'][string]): boolean {
  const { serving, version, target, failed, why } = record
  if (serving) return target > version || failed.some((one) => one.version > version)
  // Only these two kinds of waits describe the running process.
  if (why === undefined || why.kind === 'ready' || why.kind === 'killed') return false
  return target > version && !isDown(record)
}

/** Returns the end of a clause about failing calls, with their route and their latest error. */
function explainFailures(reason: string, report: TrafficReport | undefined): string {
  const route = report?.route === undefined ? '' : `, and ${report.route} has not recovered`
  const error = describeFailures(reason, report).slice(CALLS_FAIL.length)
  return error === '' ? route : `${route}: ${error}`
}

/** Returns the percentage of failed calls, rounded down, or 0 if there were too few calls to tell. */
const failingPercent = (recent: CallCounts): number =>
  isConclusive(recent) ? Math.floor(100 * failureRate(recent)) : 0

function findSlowness(peer: string, report: TrafficReport | undefined): Case | undefined {
  if (report === undefined) return undefined
  const { recent, usual, baseline } = report
  const before = [usual, baseline].find((one) => one !== undefined && isMuchSlower(recent, one))
  if (before === undefined) return undefined
  const latency = ({ p50Ms, p99Ms }: Figures): string => `median ${p50Ms} ms, p99 ${p99Ms} ms`
  const when = before === usual ? 'usually' : 'before the upgrade'
  return { peer, symptom: 'slow', reason: `is slow (${latency(recent)}; ${when} ${latency(before)})` }
}

export const healthOfVersion = (
  health: readonly LineageHealth[],
  object: string,
  version: number
): VersionHealth | undefined =>
  health.find((one) => one.object === object)?.versions.find((one) => one.version === version)

/** Returns the suspect of a version. If the version has several classes, one that is the suspect decides. */
export function suspectOf({ health }: Pick<Status, 'health'>, version: number): Suspect {
  const suspects = health.flatMap(({ versions }) => versions.find((one) => one.version === version)?.suspect ?? [])
  return suspects.includes('version') ? 'version' : (suspects[0] ?? 'none')
}

/** Returns the health from an annex only if it is about the running version. The annex may still describe an earlier version. */
const healthAt = (known: ObjectHealth | undefined, version: number): ObjectHealth | undefined =>
  known?.version === version ? known : undefined

const formatFailureRate = ({ calls, failed }: { calls: number; failed: number }): string =>
  `${Math.round((1000 * failed) / calls) / 10} %`

/**
 * @param objects the tally, which lists the versions that any peer runs, simulates or failed to install
 * @param isExplained returns true if a problem of a peer's host explains why the object fails there
 */
export function healthOf(
  peers: readonly PeerStatus[],
  objects: readonly ObjectTally[],
  isExplained: (peer: string, object: string) => boolean = () => false
): LineageHealth[] {
  const known = peers.filter((peer) => !isGone(peer))
  return objects.map(({ object, className, versions }) => ({
    object,
    className,
    versions: versions.map(({ version }) => versionHealth(known, object, version, (peer) => isExplained(peer, object)))
  }))
}

function versionHealth(
  peers: readonly PeerStatus[],
  object: string,
  version: number,
  isExplained: (peer: string) => boolean
): VersionHealth {
  const installed = peers.filter(({ objects }) => objects[object]?.version === version)
  const running = listRunning(peers, object, version)
  const cases = listCases(peers, object, version).map((one) =>
    isExplained(one.peer) ? { ...one, isExplained: true } : one
  )
  const failed = peers.filter(({ objects }) => findFailure(objects[object], version) !== undefined)
  const counted = running.flatMap(({ objects }) => objects[object]!.calls ?? [])
  return {
    version,
    run: running.length,
    unreachable: installed.length - running.length,
    well: running.length - cases.length,
    failed: failed.length,
    restarts: running.reduce((sum, { health }) => sum + (healthAt(health[object], version)?.restarts ?? 0), 0),
    failing: meanOf(running.map(({ health }) => (healthAt(health[object], version)?.failing ?? 0) / 100)),
    unwell: Object.fromEntries(
      [...Map.groupBy(cases, ({ symptom }) => symptom)].map(([symptom, some]) => [symptom, some.length])
    ),
    calls: totalOf(counted.map(({ now }) => now)),
    before: totalOf(counted.map(({ before }) => before)),
    // Cases that are explained by a host problem come last, so that they never hide another case.
    cases: cases.sort((a, b) => Number(isExplained(a.peer)) - Number(isExplained(b.peer))).slice(0, MAX_CASES)
  }
}

/** Excludes unreachable peers, because when a host goes down, its last record still says that it is serving. */
const listRunning = (peers: readonly PeerStatus[], object: string, version: number): PeerStatus[] =>
  peers.filter((one) => !isGone(one) && !one.missed && one.objects[object]?.version === version)

/** Returns the fraction of an object's recent calls that failed on a peer, or 0 if there were too few calls to tell. */
export function failingShare({ traffic, health, objects }: PeerStatus, object: string): number {
  const recent = traffic[object]?.recent
  if (recent !== undefined) return failingPercent(recent) / 100
  return (healthAt(health[object], objects[object]!.version)?.failing ?? 0) / 100
}

/** If at least this fraction of an object's calls fail, then its clients see an outage. */
export const OUTAGE_SHARE = 0.5

/** Returns every peer on which a version has a fault. Outages come first, whatever their symptom. */
export function listCases(peers: readonly PeerStatus[], object: string, version: number): Case[] {
  const found = listRunning(peers, object, version).flatMap((peer) => {
    const one = findCase(peer, object, peer.objects[object]!)
    if (one === undefined) return []
    const share = failingShare(peer, object)
    const rank = Math.min(SYMPTOMS.indexOf(one.symptom), share >= OUTAGE_SHARE ? SYMPTOMS.indexOf('worse') : Infinity)
    return [{ one, rank, share }]
  })
  return found.sort((a, b) => a.rank - b.rank || b.share - a.share).map(({ one }) => one)
}

const meanOf = (shares: readonly number[]): number =>
  shares.length === 0 ? 0 : shares.reduce((sum, one) => sum + one, 0) / shares.length

function totalOf(counts: readonly { calls: number; failed: number }[]): VersionHealth['calls'] {
  if (counts.length === 0) return null
  const sum = (what: 'calls' | 'failed'): number => counts.reduce((all, one) => all + one[what], 0)
  return { calls: sum('calls'), failed: sum('failed') }
}

/** Says where a service was restarted because it hung. Until that happens repeatedly, it is no symptom, and no problem names it. */
export function describeHangs({ peers }: Pick<Status, 'peers'>): string[] {
  const hangs = peers.flatMap((peer) =>
    Object.entries(isGone(peer) ? {} : peer.objects).flatMap(([object, record]) => {
      const { cause, reason } = healthAt(peer.health[object], record.version) ?? {}
      if (cause !== 'hang' || findCase(peer, object, record) !== undefined) return []
      return [{ host: nameOf(peer), object, because: reason === undefined ? 'it hung' : reason }]
    })
  )
  return [...Map.groupBy(hangs, ({ object }) => object)].map(([object, some]) => {
    const hosts = formatSome(some.map(({ host }) => host))
    return `note: ${object} was restarted on ${hosts} within the last day, because ${some[0]!.because}`
  })
}
