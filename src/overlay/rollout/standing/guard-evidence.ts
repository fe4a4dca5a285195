/**
 * Collects the evidence for guards, which is the health of an upgrade on other peers (SPEC S22). Failures are counted in the
 * view. In a fleet larger than the view, the census estimates them too (O24).
 *
 * This file only counts. `findHalt` in `schedule/guard.ts` compares the counts with the guard's limits. Peers that have left
 * the fleet or were excluded count only through their stored reports (S58).
 */

import { peersInReason } from '../../../format.ts'
import {
  type Culprit,
  chooseHalt,
  type Evidence,
  findHalt,
  type Halt,
  isDown,
  type PeerTraffic,
  type Repaired
} from '../../../schedule/guard.ts'
import { type CallCounts, describeFailures, MOST_WEIGHT } from '../../../schedule/traffic-comparison.ts'
import { SmallMap } from '../../../small-map.ts'
import type { Entry } from '../../../upgrade/manifest.ts'
import { decodeVersion, type VersionFacts } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import type { Census } from '../../gossip/census.ts'
import type { Gossip } from '../../gossip/gossip-components.ts'
import { mayWriteOff } from '../../gossip/panel-ranking.ts'
import type { View } from '../../gossip/view.ts'
import { listOpenFaults, type PublishedFault } from '../../protocol/code-faults.ts'
import { BEGUN } from '../../protocol/lifecycle.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { hasLeft, isWrittenOff, type PeerRecord } from '../../protocol/record.ts'
import { findKill } from '../../protocol/recorded-kill.ts'
import { showsCleared } from '../../protocol/release-facts.ts'
import { type TrafficReport, trafficAt } from '../../protocol/traffic-report.ts'
import { callsGotWorse, statusIn } from '../../protocol/version-status.ts'
import type { ObjectRecord } from '../../protocol/version-vector.ts'
import type { HaltReports, ReportedHost } from './halt-reports.ts'

/** The maximum number of peers that a verdict names for each kind of problem. */
const MAX_CULPRITS = 8
const NO_TRAFFIC: readonly PeerTraffic[] = []

/** A peer whose server was killed at the stop for a version. */
export interface Kill {
  readonly peer: string
  readonly version: number
  readonly reason: string
}

interface Reporting {
  readonly halts: HaltReports | undefined
  isTakenBack(object: string, entry: string): boolean
}

export class Guards {
  readonly #context: PeerContext
  readonly #view: View
  readonly #census: Census
  readonly #host: Reporting
  /** The cached evidence for each object. It is valid until the view or the statements change. */
  #counted: SmallMap<string, { entry: Entry; seen: number; evidence: Evidence }> | undefined

  constructor(context: PeerContext, { view, census }: Pick<Gossip, 'view' | 'census'>, host: Reporting) {
    this.#host = host
    this.#context = context
    this.#view = view
    this.#census = census
  }

  /** Returns the evidence for this peer's own guard. */
  evidence(entry: Entry, object: string): readonly Evidence[] {
    const known = this.#ofOthers(entry, object)
    const hosted = this.#context.objects.get(object)
    if (hosted === undefined) return this.#withCensus(known, entry, object)
    const own = hosted.record()
    // Use the live values, because the view has this peer's record and annex only as they were last sent.
    const report = this.#traffic(this.#context.self, object, own)
    const behind = [...(known.behind ?? []), ...withCalls(this.#context.self, own, report)]
    const repairs = this.#repaired(own, report, entry, object, hosted.callsDuringAlarm)
    return this.#withCensus({ ...known, behind, repairs }, entry, object)
  }

  /** Returns the halt that the evidence of all known peers calls for, including this peer's. Faults of later releases do not count. */
  findHalt(entry: Entry, object: string, { schedule }: VersionFacts): Halt | undefined {
    const guards = schedule.constraints.filter((one) => one.kind === 'guard')
    const blanking = this.findBlanking(entry, object)
    if (blanking !== undefined || guards.length === 0) return blanking
    const evidence = this.#withCensus(this.#count(entry, object, undefined, false), entry, object)
    return chooseHalt(guards.map((guard) => findHalt(guard, evidence)))
  }

  /** Returns the halt of a version that has blanked the data of some host (L58). */
  findBlanking(entry: Entry, object: string): Halt | undefined {
    const faults = this.#listCodeFaults(entry, object).filter(({ isBlanking }) => isBlanking)
    if (faults.length === 0) return undefined
    const peers = [...new Set(faults.map(({ peer }) => peer))].slice(0, MAX_CULPRITS)
    const sentence = `values were blanked on ${peersInReason(peers[0]!)} after it had installed the version: ${faults[0]!.error}`
    return { cause: 'blanking', sentence, peers, spares: isDown }
  }

  /** Counts the known peers that a halt holds back. */
  countHeld(halt: Halt, { entry, upgrade }: LineageVersion, object: string, known: readonly PeerRecord[]): number {
    const isServer = decodeVersion(upgrade).server !== undefined
    const held = known.filter((record) => {
      const own = record.objects[object]
      if (own === undefined || own.version >= entry.version || isWrittenOff(record, this.#context.statements))
        return false
      if (BEGUN.has(own.phase) || statusIn(record, object, entry).state === 'failed') return false
      const repaired = this.#repaired(own, this.#traffic(record.peer, object, own), entry, object)
      // A stranded member of a cluster installs a replacement regardless of the guard (X5).
      return repaired === undefined || !(halt.spares(repaired) || (isServer && !repaired.isHealthy))
    })
    return held.length
  }

  /** Returns the peers whose server was killed at the stop for a version that has not been retried or replaced (X4). */
  kills(object: string): readonly Kill[] {
    const reports = this.#host.halts?.listInForce(object).filter(({ kind }) => kind === 'killed') ?? []
    return reports.map(({ peer, sighting }) => ({ peer, ...findKill(sighting.signed.record.objects[object]!)! }))
  }

  /** Returns the number of calls that a peer has served at the version, or Infinity if the peer has moved on to a later version. */
  served(peer: string, entry: Entry, object: string): number {
    const record = this.#view.get(peer)?.objects[object]
    if (record === undefined || record.version < entry.version) return 0
    return record.version > entry.version
      ? Number.POSITIVE_INFINITY
      : (this.#traffic(peer, object, record)?.served ?? 0)
  }

  /** Returns the number of health checks that `served` leaves out. */
  probes(peer: string, object: string): number {
    const record = this.#view.get(peer)?.objects[object]
    return (record && this.#traffic(peer, object, record)?.probes) ?? 0
  }

  #traffic(peer: string, object: string, { version }: ObjectRecord): TrafficReport | undefined {
    const { self, annex } = this.#context
    return trafficAt(peer === self ? annex : this.#view.annexes.get(peer)?.annex, object, version)
  }

  /**
   * Returns the health of an object that runs a version that has been taken back, and undefined for any other object.
   * @param current replaces the counts that an alarm keeps from a past outage (S62). Other peers know only whether it is over.
   */
  #repaired(
    record: ObjectRecord,
    report: TrafficReport | undefined,
    entry: Entry,
    object: string,
    current: Partial<CallCounts> | undefined = report?.awaitsOnlyRoute && { failed: 0 }
  ): Repaired | undefined {
    const running = this.#context.log.schemaOf(entry.hash).at(object, record.version)
    if (running === undefined || !this.#host.isTakenBack(object, running.entry.hash)) return undefined
    const recent = report === undefined ? record.calls?.now : { ...report.recent, ...current }
    return { isHealthy: record.serving && record.crashes === undefined, recent }
  }

  /** Whether a release is not cleared, and no host is left on it that could show whether it works. */
  #isUnproven(entry: Entry, object: string): boolean {
    const { releases } = this.#context.annex
    if (releases === undefined) return true
    if (showsCleared(releases, entry)) return false
    return this.#view.all().every(({ record }) => record.objects[object]?.version !== entry.version)
  }

  #ofOthers(entry: Entry, object: string): Evidence {
    const { statements, annex } = this.#context
    const reports = (this.#host.halts?.revision ?? 0) + Number(showsCleared(annex.releases, entry))
    const seen = this.#view.changes + statements.size + reports
    const known = this.#counted?.get(object)
    if (known?.entry === entry && known.seen === seen) return known.evidence
    const evidence = this.#count(entry, object, this.#context.self)
    this.#counted ??= new SmallMap()
    this.#counted.set(object, { entry, seen, evidence })
    return evidence
  }

  /** This peer's own findings count too, because the failing adapter may have run nowhere else. */
  #listCodeFaults(entry: Entry, object: string): (PublishedFault & { peer: string })[] {
    const { self, annex, statements } = this.#context
    if (annex.codeFaults === undefined && this.#host.halts === undefined) return []
    const own = listOpenFaults(annex, object, entry).map((one) => ({ ...one, peer: self }))
    const all = [...own, ...(this.#host.halts?.listCodeFaults(entry, object) ?? [])]
    return all.filter(({ peer, retries }) => retries >= statements.retries(entry.hash, peer))
  }

  /** Adds the census estimate for the whole fleet. The census does not identify peers, so the known failed peers are used as examples. */
  #withCensus(counted: Evidence, entry: Entry, object: string): readonly Evidence[] {
    const codeFaults = this.#listCodeFaults(entry, object).filter(({ isBlanking }) => !isBlanking)
    const known = codeFaults.length === 0 ? counted : { ...counted, codeFaults }
    const { fleet, time } = this.#context
    const reading = fleet.estimatesByCensus ? this.#census.read(entry, object, time) : undefined
    if (reading === undefined) return [known]
    const { reached, failed } = reading
    const calls = { calls: 0, failed: 0, expected: 0, before: 0 }
    const of = 'peers in the census'
    const { culprits } = known
    return [
      known,
      {
        of,
        tried: reached + failed,
        mayRun: 0,
        failed,
        failedOutsideSample: 0,
        run: reached,
        unhealthy: 0,
        calls,
        culprits
      }
    ]
  }

  /** @param except the peer that the evidence is for, which is left out of the counts */
  #count(entry: Entry, object: string, except: string | undefined, blamesLater = true): Evidence {
    const counts = {
      tried: 0,
      mayRun: 0,
      failed: 0,
      failedOutsideSample: 0,
      run: 0,
      unhealthy: 0,
      unhealthyOutsideSample: 0
    }
    const culprits: Culprit[] = []
    const upgraded: PeerTraffic[] = []
    const behind: PeerTraffic[] = []
    const calls = { calls: 0, failed: 0, expected: 0, before: 0 }
    const blame = (peer: string, what: Culprit['what'], reason: string): void => {
      if (culprits.filter((one) => one.what === what).length < MAX_CULPRITS) culprits.push({ peer, what, reason })
    }
    const { self, statements, fleet } = this.#context
    const isUnproven = blamesLater && this.#isUnproven(entry, object)
    const mayBeWrittenOff = mayWriteOff(statements)
    const outsideSample = this.#view.knownAsFailed()
    const reported = this.#host.halts?.listReported(entry, object)
    const hosts = withReported(this.#view, reported)
    const mayHaveTried: PeerRecord[] = []
    // In a fleet larger than the view, the figures of most peers are hours old, and would hide a recent problem.
    const timely = fleet.keepsEveryRecord ? undefined : new Set([self, ...this.#view.judged.listAwaited()])
    const readTraffic = (peer: string, own: ObjectRecord, at: number): readonly PeerTraffic[] => {
      // Without reports, the list is the view itself, whose annexes need no search.
      const report =
        reported?.size || peer === self
          ? (reported?.get(peer)?.traffic ?? this.#traffic(peer, object, own))
          : trafficAt(this.#view.annexes.at(at)?.annex, object, own.version)
      return withCalls(peer, own, report)
    }
    for (let at = 0; at < hosts.length; at++) {
      const { record, isOutsideSample } = hosts[at]!
      // Skip the peer that the evidence is for. If it has rolled back, it needs evidence only after a retry, but its record may
      // still show the failure.
      if (record.peer === except || record.objects[object] === undefined) continue
      const isGone = mayBeWrittenOff ? isWrittenOff(record, statements) : hasLeft(record)
      if (isGone && reported?.has(record.peer) !== true) continue
      const { state, reason } = statusIn(record, object, entry, isUnproven)
      const what = state === 'failed' ? 'failed' : 'unhealthy'
      if (isOutsideSample === true || (state === 'failed' && outsideSample.has(record.peer))) {
        if (state === 'runs') continue
        counts[`${what}OutsideSample`] += 1
        blame(record.peer, what, reason)
        continue
      }
      const runs = state === 'runs' || state === 'sick'
      const own = record.objects[object]
      const isTimelyBehind = own.version < entry.version && timely?.has(record.peer) !== false
      const traffic = own.version === entry.version || isTimelyBehind ? readTraffic(record.peer, own, at) : NO_TRAFFIC
      if (isTimelyBehind) behind.push(...traffic)
      else if (runs) upgraded.push(...traffic)
      if (!runs && state !== 'failed') {
        mayHaveTried.push(record)
        continue
      }
      counts.tried += 1
      if (runs) counts.run += 1
      const worse =
        own.version === entry.version &&
        compare(own, traffic[0]?.reason ?? describeFailures(own.reason, undefined), calls)
      if (worse) blame(record.peer, 'worse', worse)
      if (state === 'runs') continue
      counts[what] += 1
      blame(record.peer, what, reason)
    }
    // In a large fleet, news of a failure arrives within minutes, but news of a success can take hours unless the peer's record
    // is pinned. That matters only for the share of the failures.
    if (!fleet.keepsEveryRecord && counts.failed + counts.failedOutsideSample > 0)
      counts.mayRun = mayHaveTried.filter(({ peer }) => !this.#view.judged.followsVersionsOf(peer)).length
    return { of: 'known peers', ...counts, calls, upgraded, behind, culprits }
  }
}

/** Stored reports take the place of their hosts' records, whether or not the view has any (S58). */
function withReported(view: View, reported: Map<string, ReportedHost> | undefined): readonly ReportedHost[] {
  if (reported === undefined || reported.size === 0) return view.all()
  return [...reported.values(), ...view.all().filter(({ record }) => !reported.has(record.peer))]
}

/** Returns the peer's traffic as a list of one element, or an empty list if it has had no calls. */
function withCalls(peer: string, { reason }: ObjectRecord, report: TrafficReport | undefined): readonly PeerTraffic[] {
  if (report === undefined || report.recent.calls === 0) return NO_TRAFFIC
  const { recent, usual, baseline, routeFindings } = report
  const awaitedRoute = report.awaitsOnlyRoute && report.route
  return [
    {
      peer,
      recent,
      usual,
      baseline,
      brokenRoute: routeFindings?.broken,
      awaitedRoute,
      reason: describeFailures(reason, report)
    }
  ]
}

/** Adds one peer's calls to `all`. Returns a description if the peer's calls have got worse, and false otherwise. */
function compare(
  { calls }: ObjectRecord,
  reason: string,
  all: { calls: number; failed: number; expected: number; before: number }
): string | false {
  if (calls === undefined) return false
  const { now, before } = calls
  const weight = Math.min(now.calls, MOST_WEIGHT)
  all.calls += weight
  all.failed += weight * (now.failed / now.calls)
  all.expected += weight * (before.failed / before.calls)
  all.before += Math.min(before.calls, MOST_WEIGHT)
  if (!callsGotWorse(calls)) return false
  const why = reason === '' ? '' : `; ${reason}`
  return `${now.failed} of ${now.calls} calls fail, ${before.failed} of ${before.calls} did before${why}`
}
