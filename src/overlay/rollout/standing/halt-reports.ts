/** Collects the evidence against versions, and passes it on, so that a halt outlives whatever happens to its reporter (SPEC S58). */
import { setBounded } from '../../../caches.ts'
import type { Entry } from '../../../upgrade/manifest.ts'
import type { Gossip } from '../../gossip/gossip-components.ts'
import { encodeSighting, findSighting, isLaterSighting, type Sighting } from '../../gossip/sighting.ts'
import { changedFields } from '../../protocol/annex.ts'
import { listOpenFaults, type PublishedFault } from '../../protocol/code-faults.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { isNewer, isWrittenOff, type PeerRecord } from '../../protocol/record.ts'
import type { TrafficReport } from '../../protocol/traffic-report.ts'
import { statusIn } from '../../protocol/version-status.ts'
import type { ObjectRecord } from '../../protocol/version-vector.ts'
import { type HostFault, isEvidenceOf, isFailure, listFaults, tellsAbout, trafficIn } from './host-faults.ts'
import { countEarlierRetries, isDismissed, isRetriedSince, type KnownCommands } from './report-retries.ts'
import { type DatedFault, type HaltReport, nameOfReport, ReportStore, toReport } from './report-store.ts'

interface ReportOwner extends KnownCommands {
  readonly context: PeerContext
  isCleared(object: string, one: HostFault['release']): boolean
  isTakenBack(object: string, entry: string): boolean
}

/** What guards and cohorts judge in place of a host's record in the view. */
export interface ReportedHost {
  readonly record: PeerRecord
  readonly traffic?: TrafficReport | undefined
  /** Whether this peer knows of the host only because of its fault, so that it would bias a share of the fleet. */
  readonly isOutsideSample?: boolean
}

/**
 * A report is written in the step in which it arrives, so it is durable before any effect of that step. It is *in force* until its host
 * recovers or an operator dismisses it. Reports never enter the view. They only hold a version back, and never show that a host is alive.
 */
export class HaltReports {
  readonly #owner: ReportOwner
  readonly #context: PeerContext
  readonly #gossip: Pick<Gossip, 'view' | 'hosts' | 'ownRecord'>
  readonly #store: ReportStore
  /** The offered sightings whose peers know a version that this peer lacks. They are read again when an entry arrives. */
  readonly #early = new Map<string, Pick<HaltReport, 'sighting' | 'seenAt'>>()
  /** The reporters that were connected at the last tick. */
  #connected = ''

  constructor(owner: ReportOwner, gossip: Pick<Gossip, 'view' | 'hosts' | 'ownRecord'>) {
    this.#owner = owner
    this.#context = owner.context
    this.#gossip = gossip
    this.#store = new ReportStore(owner.context)
  }

  /** It increases whenever `listReported` may change for another reason than the view or the statements. */
  get revision(): number {
    return this.#store.revision + (this.#owner.acceptances?.revision ?? 0)
  }

  /** The upgrade log must have been restored. */
  restore(snapshot: ReadonlyMap<string, unknown>): void {
    this.#store.restore(snapshot)
    // The known hosts are stored with a delay, and the status has to name the host behind a halt.
    for (const { sighting, seenAt } of this.#store.all) this.#learnHost(sighting, seenAt)
  }

  #learnHost(sighting: Sighting, seenAt: number): void {
    if (sighting.signed.record.peer !== this.#context.self) this.#gossip.hosts?.learn(sighting, seenAt)
  }

  // ---- what is stored

  /** Takes in what the view has stored about another peer. */
  onHeard(sighting: Sighting): void {
    const { record } = sighting.signed
    // Most hosts have no fault, and in a large fleet it takes a pass over the view to find when one was last seen.
    if (this.#store.listOf(record.peer).length === 0 && listFaults(sighting, this.#context.log).length === 0) return
    if (!isWrittenOff(record, this.#context.statements)) this.#read(sighting, this.#lastSeenAt(record.peer))
    this.#catchUp(record.peer)
  }

  /** This peer's own records end the reports that neighbours have returned to it. */
  onOwnChange(): void {
    const { self } = this.#context
    if (this.#store.listOf(self).length === 0) return
    this.#gossip.ownRecord.seal()
    this.#catchUp(self)
  }

  onLogChange(): void {
    for (const [key, { sighting, seenAt }] of this.#early) {
      const { head, peer } = sighting.signed.record
      if (this.#context.log.has(head.hash)) this.#early.delete(key)
      this.#read(sighting, seenAt)
      this.#catchUp(peer)
    }
  }

  #read(sighting: Sighting, seenAt: number): void {
    const store = this.#store
    const { peer } = sighting.signed.record
    for (const fault of listFaults(sighting, this.#context.log)) {
      const report = toReport(sighting, fault, seenAt)
      if (!store.has(report) && this.#isNeeded(report)) store.keep(report)
    }
    for (const report of store.listOf(peer)) this.#update(report, sighting, seenAt)
  }

  /** Applies the newest known sightings of a host to its reports. A former member can only end them. */
  #catchUp(peer: string): void {
    const { view, hosts } = this.#gossip
    for (const sighting of [hosts?.get(peer), findSighting(view, peer)]) {
      if (sighting === undefined) continue
      for (const report of this.#store.listOf(peer)) {
        if (isEvidenceOf(sighting, report) && this.#isOfFormerHost(report)) continue
        this.#update(report, sighting, this.#lastSeenAt(peer))
      }
    }
  }

  #update(before: HaltReport, sighting: Sighting, seenAt: number): void {
    if (!isLaterSighting(sighting, before.sighting)) return
    const isNews = before.hasEnded ? isEvidenceOf(sighting, before) : tellsAbout(sighting, before, before.sighting)
    if (!isNews) return
    const report = toReport(sighting, before, seenAt)
    this.#store.keep(report, this.#isInForce(before) !== this.#isInForce(report) || outline(before) !== outline(report))
  }

  #isInForce(report: HaltReport): boolean {
    return !report.hasEnded && !isDismissed(report, this.#owner)
  }

  /** Whether the reporter was removed, has no valid ticket, or no longer hosts the service. */
  #isOfFormerHost({ peer, sighting, object, release }: HaltReport): boolean {
    const { statements, admission } = this.#context
    const { view, hosts } = this.#gossip
    const signed = view.signed(peer) ?? (hosts?.get(peer) ?? sighting).signed
    if (isWrittenOff(signed.record, statements) || !admission.covers(signed)) return true
    return signed.record.head.version >= release.version && signed.record.objects[object] === undefined
  }

  #isObsolete({ kind, object, release }: HostFault): boolean {
    const { removed, objects } = this.#context
    if (this.#owner.isTakenBack(object, release.entry.hash) || removed.has(object)) return true
    // A kill halts the later versions too (X4).
    return kind !== 'killed' && (objects.get(object)?.state.current?.version ?? 0) > release.version
  }

  #isNeeded(report: HaltReport): boolean {
    const { view } = this.#gossip
    if (this.#isObsolete(report)) return false
    if (this.#isOfFormerHost(report)) return !this.#owner.isCleared(report.object, report.release)
    // In a large fleet, this peer would never learn of the recovery of a host for which its view has no room.
    return view.get(report.peer) !== undefined || view.admits(report.sighting.signed)
  }

  /** Drops the reports that are no longer needed, and offers the others to the neighbours that lack them. */
  tick(): void {
    const context = this.#context
    const store = this.#store
    for (const report of store.all) if (!this.#isNeeded(report)) store.drop(report)
    this.#reviewLosses()
    for (const report of store.all) {
      const lacking = this.#listLacking(report)
      for (const peer of lacking) if (!report.told.includes(peer)) this.#send(peer, report)
      report.told = lacking
    }
    const connected = store.all.flatMap(({ peer }) => (context.isConnected(peer) ? peer : [])).join()
    if (connected !== this.#connected) store.noteChange()
    this.#connected = connected
  }

  // ---- damaged reports

  /** The annex asks the neighbours for the reports that are still missing. */
  #reviewLosses(): void {
    const context = this.#context
    for (const fault of this.#store.lost) if (this.#isLossOver(fault)) this.#store.dropLost(fault)
    const versions = [...new Set(this.#store.lost.map(({ release }) => release.version))]
    if (versions.length === (context.annex.lostReports?.length ?? 0)) return
    context.annex = changedFields(context.annex, { lostReports: versions.length === 0 ? undefined : versions })
    context.report('objectStates')
  }

  #isLossOver(fault: DatedFault): boolean {
    const { self, objects } = this.#context
    if (this.#store.has(fault) || this.#isObsolete(fault)) return true
    if (objects.get(fault.object)?.state.current?.version === fault.release.version) return true
    // The retry may name the reporter, or this peer, which is the one that the status shows.
    if ([fault.peer, self].some((peer) => isRetriedSince({ ...fault, peer }, this.#owner))) return true
    // Unless its host is connected, a record in the view may be older than the fault.
    const live = this.#context.isConnected(fault.peer) ? findSighting(this.#gossip.view, fault.peer) : undefined
    return live !== undefined && showsRecovery(live, fault)
  }

  hasLost(entry: Entry, object: string): boolean {
    return this.#store.lost.some((one) => one.release.entry === entry && one.object === object)
  }

  /** Lists the known peers that have lost a report against a version. */
  listDamagedPeers(version: number): string[] {
    const members = this.#gossip.view.all().filter(({ record }) => !isWrittenOff(record, this.#context.statements))
    return members.map(({ record }) => record.peer).filter((peer) => this.#asksFor(peer, version))
  }

  #asksFor(peer: string, version: number): boolean {
    return this.#gossip.view.annexes.get(peer)?.annex.lostReports?.includes(version) === true
  }

  // ---- what neighbours exchange

  /** Offers the faults to a peer that is about to be sent entries, so that it never has a version without its halt. */
  warn(peer: string): void {
    for (const report of this.#store.all) if (this.#isInForce(report)) this.#send(peer, report)
  }

  /** Returns a new neighbour's own reports to it before the first exchange, because it may have been restored from a backup. */
  remind(peer: string): void {
    for (const report of this.#store.listOf(peer)) if (this.#isInForce(report)) this.#send(peer, report)
  }

  #listLacking(report: HaltReport): readonly string[] {
    const { neighbours } = this.#context
    if (this.#isInForce(report) && !this.#spreadsByItself(report)) return neighbours
    return neighbours.filter((peer) => this.#asksFor(peer, report.release.version))
  }

  /** Whether anti-entropy brings the same sighting to other peers, and they store it. */
  #spreadsByItself({ peer, sighting }: HaltReport): boolean {
    const live = findSighting(this.#gossip.view, peer)
    if (live === undefined || isWrittenOff(live.signed.record, this.#context.statements)) return false
    return live.signed.weight === sighting.signed.weight && live.annex?.weight === sighting.annex?.weight
  }

  /** Handles a sighting that a member has stored. The end of a fault goes to the peers that may still hold that fault. */
  onOffered(from: string, sighting: Sighting, ageMs: number): void {
    const { log, limits, neighbours } = this.#context
    const store = this.#store
    const { peer, head } = sighting.signed.record
    const seenAt = Math.max(0, this.#context.unixTime() - ageMs)
    if (!log.has(head.hash)) setBounded(this.#early, sighting.signed.stamp.join(), { sighting, seenAt }, limits.view)
    const open = store.listOf(peer).flatMap((report) => (report.hasEnded ? [] : nameOfReport(report)))
    this.#learnHost(sighting, seenAt)
    this.#read(sighting, seenAt)
    this.#catchUp(peer)
    for (const fault of store.lost) if (fault.peer === peer && showsRecovery(sighting, fault)) store.dropLost(fault)
    this.#context.report('view')
    for (const report of store.listOf(peer).filter(({ hasEnded }) => hasEnded)) {
      const isOutdated = isLaterSighting(report.sighting, sighting) && isEvidenceOf(sighting, report)
      if (open.includes(nameOfReport(report))) for (const neighbour of neighbours) this.#send(neighbour, report)
      else if (isOutdated) this.#send(from, report)
    }
  }

  #send(to: string, report: HaltReport): void {
    const { peer, sighting, seenAt } = report
    const live = this.#gossip.view.get(peer)
    const isOfEarlierRun = live !== undefined && live.incarnation !== sighting.signed.record.incarnation
    if (to === peer && live !== undefined && !isOfEarlierRun) return
    // The receiver may compare this time with that of a retry, so the signs of life of a later run are left out.
    const aliveAt = isOfEarlierRun ? seenAt : Math.max(seenAt, this.#lastSeenAt(peer))
    const ageMs = Math.max(0, Math.round(this.#context.unixTime() - aliveAt))
    this.#context.outbox.sendMessage(to, { kind: 'halt', ...encodeSighting(sighting), ageMs })
  }

  #lastSeenAt(peer: string): number {
    return this.#gossip.hosts?.lastSeenAt(peer) ?? Math.round(this.#gossip.view.lastSeenTime(peer))
  }

  // ---- what schedules and the status read

  listInForce(object: string): HaltReport[] {
    return this.#store.all.filter((report) => report.object === object && this.#isInForce(report))
  }

  /** Lists the faults in a version's code that have not ended, including those that an operator has accepted. */
  listCodeFaults(entry: Entry, object: string): (PublishedFault & { peer: string })[] {
    const reports = this.#store.all.filter((one) => one.kind === 'code' && !one.hasEnded)
    return reports
      .filter((one) => one.object === object && one.release.entry === entry)
      .flatMap(({ peer, sighting }) =>
        listOpenFaults(sighting.annex?.annex, object, entry).map((one) => ({ ...one, peer }))
      )
  }

  /** Returns the figures with which this peer has halted a version, if a neighbour has returned that report. */
  findOwnTraffic(object: string, entry: string): TrafficReport | undefined {
    const own = this.#store.listOf(this.#context.self).filter((one) => one.kind === 'calls' && this.#isInForce(one))
    const report = own.find((one) => one.object === object && one.release.entry.hash === entry)
    return report && trafficIn(report.sighting, report)
  }

  /** Lists the reports in force whose hosts are absent, were removed, or have forgotten the fault. */
  listUnconfirmed(entry: Entry, object: string, isAbsent: (peer: string) => boolean): HaltReport[] {
    return this.listInForce(object).filter((report) => {
      if (report.release.entry !== entry) return false
      const live = isAbsent(report.peer) ? undefined : findSighting(this.#gossip.view, report.peer)
      return live === undefined || !isEvidenceOf(live, report) || this.#isOfFormerHost(report)
    })
  }

  /** Returns the hosts that have reported a fault of a version, each as it has to be judged now. */
  listReported(entry: Entry, object: string): Map<string, ReportedHost> {
    const open = this.#store.all.filter(({ release, hasEnded }) => release.entry === entry && !hasEnded)
    const judged = open.filter(
      (report) => report.object === object && report.kind !== 'killed' && report.kind !== 'code'
    )
    const hosts = new Map<string, ReportedHost>()
    for (const [peer, reports] of Map.groupBy(judged, (report) => report.peer)) {
      const host = combine(reports.filter((report) => this.#isInForce(report)))
      if (host !== undefined) {
        hosts.set(peer, { ...host, isOutsideSample: this.#isOutsideSample(reports[0]!) })
        continue
      }
      const live = this.#gossip.view.get(peer)
      if (live === undefined || isWrittenOff(live, this.#context.statements)) continue
      const record = this.withoutDismissed(live)
      if (record !== live) hosts.set(peer, { record })
    }
    return hosts
  }

  /** A former host counts only until the version is cleared, so it is one of the first hosts, whom every peer judges. */
  #isOutsideSample(report: HaltReport): boolean {
    const { view } = this.#gossip
    if (!view.isFull || view.get(report.peer) !== undefined) return false
    return !view.judged.wants(report.sighting.signed.record) && !this.#isOfFormerHost(report)
  }

  /** Returns a record without the faults that an operator has dismissed. A connected host's crashes and calls are not in the past. */
  withoutDismissed(record: PeerRecord): PeerRecord {
    const { peer, incarnation, counter } = record
    if (peer === this.#context.self) return record
    return this.#store.listOf(peer).reduce((amended, report) => {
      const own = amended.objects[report.object]
      if (own === undefined || report.kind === 'code') return amended
      if (report.hasEnded || this.#isInForce(report)) return amended
      if (isNewer([peer, incarnation, counter], report.sighting.signed.stamp)) return amended
      if (isFailure(report)) return withObject(amended, report.object, withoutFailure(own, report))
      if (own.version !== report.release.version || this.#context.isConnected(peer)) return amended
      // The host counts as one that is still starting, so it speaks neither for nor against the version.
      const { crashes, calls, ...others } = own
      return withObject(amended, report.object, { ...others, serving: false, reason: '' })
    }, record)
  }
}

const showsRecovery = (sighting: Sighting, fault: HostFault): boolean =>
  tellsAbout(sighting, fault) && !isEvidenceOf(sighting, fault)

const withoutFailure = (own: ObjectRecord, { release }: HostFault): ObjectRecord => ({
  ...own,
  failed: own.failed.filter(({ version }) => version !== release.version),
  reason: own.serving ? '' : own.reason
})

/** Joins the reports of one host. Its figures may date from before its reboot, and its crashes from afterwards. */
function combine(reports: readonly HaltReport[]): ReportedHost | undefined {
  const ofCalls = reports.find(({ kind }) => kind === 'calls')
  const record = (reports.find((report) => report !== ofCalls) ?? ofCalls)?.sighting.signed.record
  if (record === undefined) return undefined
  if (ofCalls === undefined) return { record }
  const { object, sighting, release } = ofCalls
  const { calls } = sighting.signed.record.objects[object]!
  const own = record.objects[object]!
  // A guard counts only the calls of hosts that serve, and this host may have signed its figures during its boot.
  const serving = own.serving || (reports.length === 1 && statusIn(record, object, release.entry).state === 'waits')
  return {
    record: withObject(record, object, { ...own, serving, calls }),
    traffic: trafficIn(sighting, ofCalls)
  }
}

const withObject = (record: PeerRecord, object: string, own: ObjectRecord): PeerRecord => ({
  ...record,
  objects: { ...record.objects, [object]: own }
})

/** Returns what decisions read from a report. A host that keeps crashing signs many records, which need not all be written. */
function outline(report: HaltReport): string {
  const { kind, object, hasEnded, sighting } = report
  const { incarnation, objects } = sighting.signed.record
  const { lastFailures, findings } = sighting.annex?.annex ?? {}
  const { recent, routeFindings } = trafficIn(sighting, report) ?? {}
  const figures = kind === 'calls' ? [objects[object]?.calls, recent, routeFindings] : []
  return JSON.stringify([hasEnded, incarnation, lastFailures?.[object], findings, figures, countEarlierRetries(report)])
}
