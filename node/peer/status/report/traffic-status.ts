/**
 * Builds the traffic part of the status: the calls served per peer, per version and by canaries, and the guards that have
 * halted a roll-out (SPEC S52).
 */

import { formatCount, shortPeer } from '../../../../src/format.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { PeerRecord } from '../../../../src/overlay/protocol/record.ts'
import { type TrafficReport, trafficAt } from '../../../../src/overlay/protocol/traffic-report.ts'
import { abortOf } from '../../../../src/overlay/rollout/objects/aborts.ts'
import type { HaltCause } from '../../../../src/schedule/guard.ts'
import { stepsOf } from '../../../../src/schedule/schedule-steps.ts'
import { type Figures, failureRate } from '../../../../src/schedule/traffic-comparison.ts'
import { MAX_WAYS } from '../../../../src/upgrade/manifest.ts'
import { decodeModule } from '../../../../src/upgrade/module-names.ts'
import { countBelow } from '../../../../src/upgrade/version-order.ts'
import type { LineageVersion } from '../../../../src/upgrade/version-schema.ts'
import { hasFormMethods } from '../../../../src/versions/form-methods.ts'

export type { Figures, HaltCause, TrafficReport }

/** The combined traffic of all known peers that run one version of an object. */
export interface VersionTraffic {
  object: string
  version: number
  /**
   * The number of known peers that run the version, and how many of them report traffic. A full annex omits it.
   */
  peers: number
  reporting: number
  /** A lower bound for the number of calls since these peers started running the version. */
  served: number
  perSecond: number
  /** The failure rate and `p50Ms` are averages, weighted by the peers' request rates. `p99Ms` is the value of the slowest peer. */
  recent: Figures
  /** The figures of the same peers before they upgraded, or null if none of them had any calls before the upgrade. */
  baseline: Figures | null
}

/**
 * The canaries that run a version. If the schedule has several waves or domains, the canaries are the peers of the wave or
 * domain that started last.
 */
export interface CanaryStatus {
  object: string
  version: number
  peers: string[]
  /** A lower bound for the number of calls that the canaries have served at this version. Zero means that they have reported no calls. */
  served: number
  /** A lower bound for the number of health checks, which `served` leaves out. It is omitted if it is 0. */
  probes?: number
  /** How many of the peers do not report their calls. */
  unreported: number
  /** The schedule's `minimumCalls`, or null if it has none. */
  required: number | null
  /** Present if the old class serves the clients of earlier versions, and no peer has reported a call at this version. */
  isNewCodeUncalled?: true
  /** A one-clause summary of these fields. */
  text: string
}

/**
 * A guard that keeps peers from installing a version. It is reported as soon as there is evidence against the version, even
 * during the soak time.
 */
export interface HaltStatus {
  object: string
  version: number
  cause: HaltCause
  /** Whether the version is the suspect. If it is not, a rollback may not help. */
  blamesVersion: boolean
  /** The finding as a sentence without its full stop. */
  text: string
  /** Some of the peers on which the guard has found the version to be unhealthy. */
  peers: string[]
  /** The number of known peers that the guard holds back. */
  waiting: number
  /**
   * The peers for which only a stored report speaks, because they are absent, were removed or have forgotten their fault, and the peers
   * whose copy of a report is damaged. `upstart retry` ends such reports. The field is omitted if there are none.
   */
  unconfirmed?: string[]
}

export interface TrafficStatus {
  traffic: VersionTraffic[]
  canaries: CanaryStatus[]
  halts: HaltStatus[]
}

/**
 * Returns an object's traffic on a peer. This peer's own figures are only seconds old, whereas other peers' figures are the
 * ones that they last published.
 */
function reportOf(peer: PeerQueries, record: PeerRecord, object: string): TrafficReport | undefined {
  const version = record.objects[object]?.version ?? 0
  const own = record.peer === peer.id ? peer.objects.get(object)?.traffic?.report(peer.now) : undefined
  const published = trafficAt(peer.lastAnnexOf(record.peer), object, version)
  if (own?.version !== version) return published
  // The marks belong to the published alarm, which lasts longer than the figures that have raised it.
  const { onlyAbandoned, mayPass } = published ?? {}
  return { ...own, ...(onlyAbandoned && { onlyAbandoned }), ...(mayPass && { mayPass }) }
}

export function peerTraffic(peer: PeerQueries, record: PeerRecord): Record<string, TrafficReport> {
  const reports = Object.keys(record.objects).map((object) => [object, reportOf(peer, record, object)] as const)
  return Object.fromEntries(reports.filter((one): one is [string, TrafficReport] => one[1] !== undefined))
}

export function trafficStatusOf(peer: PeerQueries, isUnreachable?: (peer: string) => boolean): TrafficStatus {
  const known = peer.knownRecords().filter((record) => !peer.isGone(record))
  const present = known.filter((record) => !peer.isRemembered(record.peer))
  const { lineages } = peer.log.schema
  const status: TrafficStatus = { traffic: [], canaries: [], halts: [] }
  for (const [object, versions] of lineages) {
    if (peer.removed.has(object)) continue
    const running = Map.groupBy(present, ({ objects }) => objects[object]?.version ?? -1)
    const held = known.flatMap(({ objects }) => objects[object]?.version ?? [])
    const oldest = Math.min(...held)
    for (const one of listUnsettled(versions, held).reverse()) {
      const records = running.get(one.version) ?? []
      if (records.length > 0) status.traffic.push(versionTraffic(peer, object, one.version, records))
      if (peer.isTakenBack(object, one.entry.hash) || abortOf(peer, one.entry) !== undefined) continue
      const canaries = findCanaries(peer, object, one, records)
      if (canaries !== undefined) status.canaries.push(canaries)
      const hasBrokenRoute = records.some((record) => reportOf(peer, record, object)?.routeFindings?.broken)
      const isHaltedOnAllHosts = hasBrokenRoute || peer.smokeGate.listFailed(object, one).length > 0
      const halt = one.version > oldest || isHaltedOnAllHosts ? peer.haltOf(one, object, isUnreachable) : undefined
      if (halt === undefined) continue
      const { cause, sentence: text, peers, waiting, unconfirmed } = halt
      status.halts.push({
        object,
        version: one.version,
        cause,
        // `assessHealth` names the suspect, for which it needs the whole status.
        blamesVersion: false,
        text,
        peers: [...peers],
        waiting,
        ...(unconfirmed.length > 0 && { unconfirmed })
      })
    }
  }
  return status
}

/** Lists the versions that a peer runs or may take. A peer without a version takes no release that all others have long left. */
function listUnsettled(versions: readonly LineageVersion[], held: readonly number[]): LineageVersion[] {
  const installed = countBelow(versions, Math.min(...held.filter((version) => version > 0)))
  return versions.slice(held.includes(0) ? Math.max(0, installed - MAX_WAYS) : installed)
}

const sum = (values: readonly number[]): number => values.reduce((all, one) => all + one, 0)

function versionTraffic(
  peer: PeerQueries,
  object: string,
  version: number,
  records: readonly PeerRecord[]
): VersionTraffic {
  const reports = records.flatMap((record) => reportOf(peer, record, object) ?? [])
  const baselines = reports.flatMap(({ baseline }) => baseline ?? [])
  return {
    object,
    version,
    peers: records.length,
    reporting: reports.length,
    served: sum(reports.map(({ served }) => served)),
    perSecond: Number(sum(reports.map(({ perSecond }) => perSecond)).toPrecision(3)),
    recent: combine(reports.map(({ recent, perSecond }) => ({ ...recent, perSecond }))),
    baseline: baselines.length === 0 ? null : combine(baselines)
  }
}

/**
 * Merges the figures of several peers. The figures cover periods of different lengths, so they are weighted by request rate.
 * They are weighted by the number of calls only if no rate is known.
 */
function combine(all: readonly (Figures & { perSecond?: number | undefined })[]): Figures {
  const mean = (some: typeof all, pick: (one: Figures) => number): number => {
    const hasRates = some.some(({ perSecond = 0 }) => perSecond > 0)
    const weights = some.map(({ calls, perSecond = 0 }) => (hasRates ? perSecond : calls))
    return sum(some.map((one, at) => pick(one) * weights[at]!)) / (sum(weights) || 1)
  }
  const calls = sum(all.map((one) => one.calls))
  const counts = { calls, failed: Math.round(calls * mean(all, failureRate)) }
  const timed = all.filter(({ p50Ms, p99Ms }) => p50Ms !== undefined && p99Ms !== undefined)
  if (timed.length === 0) return counts
  const p50Ms = Number(mean(timed, (one) => one.p50Ms!).toPrecision(2))
  return { ...counts, p50Ms, p99Ms: Math.max(...timed.map((one) => one.p99Ms!)) }
}

/** @param running the records of the peers that run the version */
function findCanaries(
  peer: PeerQueries,
  object: string,
  { version, entry, upgrade }: LineageVersion,
  running: readonly PeerRecord[]
): CanaryStatus | undefined {
  if (running.length === 0) return undefined
  const classes = peer.log.schema.versions(object).map(({ className }) => className)
  const begun = stepsOf(upgrade.schedule, classes).flatMap(({ cohort }) => {
    if (cohort === null || cohort.filter.by === 'class') return []
    const members = new Set(
      cohort.membersOf(peer.view.judged.members(entry, object, cohort.filter)).map((one) => one.peer)
    )
    const records = running.filter((record) => members.has(record.peer))
    return records.length === 0 ? [] : [{ records, required: cohort.minimumCalls ?? null }]
  })
  const latest = begun.findLast(({ required }) => required !== null) ?? begun.at(-1)
  if (latest === undefined) return undefined
  const { records, required } = latest
  const reports = records.flatMap((record) => reportOf(peer, record, object) ?? [])
  const probes = sum(reports.map((one) => one.probes ?? 0))
  const counts = {
    served: sum(reports.map(({ served }) => served)),
    ...(probes === 0 ? {} : { probes }),
    unreported: records.length - reports.length,
    required
  }
  const peers = records.map((record) => record.peer)
  const isUncalled = keepsOldClass(upgrade) && peer.census.lastCall(object, entry) === 0
  return {
    object,
    version,
    peers,
    ...counts,
    ...(isUncalled && { isNewCodeUncalled: true }),
    text: describeCanaries(peers, version, counts)
  }
}

/** The past adapter of a form runs the old class, unless it forwards the calls (SPEC V16). */
function keepsOldClass({ past }: LineageVersion['upgrade']): boolean {
  if (past === null || past === 'subtype') return false
  const { role } = decodeModule(past.module)
  return hasFormMethods(past.interface.methods) && role !== 'forwardingPast' && role !== 'passingPast'
}

function describeCanaries(
  peers: readonly string[],
  version: number,
  { served, probes, unreported, required }: Pick<CanaryStatus, 'served' | 'probes' | 'unreported' | 'required'>
): string {
  const [subject, has] =
    peers.length === 1 ? [`the canary ${shortPeer(peers[0]!)}`, 'has'] : [`the ${peers.length} canaries`, 'have']
  if (unreported === peers.length)
    return `it is unknown how many calls ${subject} ${has} served at version ${version}, because no report has arrived`
  const calls = served === 0 ? '0 calls' : `at least ${formatCount(served, 'call')}`
  const notes = [
    ...(probes === undefined ? [] : [`not counting at least ${formatCount(probes, 'health check')}`]),
    ...(unreported === 0 ? [] : [`not counting ${formatCount(unreported, 'peer')} without a report`]),
    ...(served === 0 && unreported === 0 ? ['so real traffic has not tested that version yet'] : []),
    ...(required !== null && served < required ? [`and the schedule requires ${required.toLocaleString('en')}`] : [])
  ]
  return [`${subject} ${has} served ${calls} at version ${version}`, ...notes].join(', ')
}
