/** Stores the evidence against the releases of applications, and passes it on, so that no restart ends a halt (SPEC S58). */
import { setBounded } from '../../../caches.ts'
import type { Entry } from '../../../upgrade/manifest.ts'
import type { Gossip } from '../../gossip/gossip-components.ts'
import {
  type EncodedSighting,
  encodeSighting,
  findSighting,
  isLaterSighting,
  isOfRemovedPeer,
  openSighting,
  type Sighting
} from '../../gossip/sighting.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import type { ObjectRecord, PeerRecord } from '../../protocol/record.ts'
import { entriesUnder, HALT_KEYS } from '../../protocol/snapshot.ts'
import type { TrafficReport } from '../../protocol/traffic-report.ts'
import { isFailureCleared, listFaults, type ReleaseFault, showsFault, tellsAbout, trafficIn } from './release-faults.ts'

interface Acceptances {
  readonly revision: number
  has(entry: string, id: string): boolean
}

interface Report extends ReleaseFault {
  readonly peer: string
  /** The last sighting that has told how the fault stands. */
  readonly sighting: Sighting
  /** An ended report is kept, because a peer that was off may still offer the fault. */
  readonly hasEnded: boolean
  /** The neighbours that have been sent the sighting. */
  told: readonly string[]
}

interface StoredReport extends EncodedSighting, Pick<ReleaseFault, 'kind' | 'object'> {
  readonly entry: string
  /** The last sign of life from the host when the report was written, in Unix milliseconds. */
  readonly seenAt: number
}

/** What guards and cohorts judge in place of a host's record in the view. */
export interface ReportedHost {
  readonly record: PeerRecord
  readonly traffic?: TrafficReport | undefined
}

const keyOf = (peer: string, { release, object, kind }: ReleaseFault): string =>
  `${HALT_KEYS}${release.entry.hash.slice(0, 16)}/${object}/${peer}/${kind}`

/**
 * Keeps one report for each fault that another host has signed, and at most as many as the view has records. A report is written in the
 * step in which it arrives, so it is durable before any effect of that step. Reports never enter the view. They only hold a release
 * back, and never show that a host is alive.
 */
export class HaltReports {
  readonly #context: PeerContext
  readonly #gossip: Pick<Gossip, 'view' | 'hosts'>
  readonly #acceptances: Acceptances | undefined
  readonly #reports = new Map<string, Report>()
  /** The offered sightings whose peers know a version that this peer lacks. They are read again when an entry arrives. */
  readonly #early = new Map<string, Sighting>()
  #changes = 0

  constructor(context: PeerContext, gossip: Pick<Gossip, 'view' | 'hosts'>, acceptances: Acceptances | undefined) {
    this.#context = context
    this.#gossip = gossip
    this.#acceptances = acceptances
  }

  /** It increases whenever `listReported` may change for another reason than the view or the statements. */
  get revision(): number {
    return this.#changes + (this.#acceptances?.revision ?? 0)
  }

  /** The upgrade log must have been restored. */
  restore(snapshot: ReadonlyMap<string, unknown>): void {
    const { log, authority } = this.#context
    for (const [key, value] of entriesUnder(snapshot, HALT_KEYS)) {
      const { entry, kind, object, seenAt, ...encoded } = value as StoredReport
      const release = log.schemaOf(entry).at(object, log.get(entry)!.version)!
      const sighting = openSighting(authority, encoded)
      this.#reports.set(key, toReport(sighting, { kind, object, release }))
      // The known hosts are stored with a delay, and the status has to name the host behind a halt.
      this.#gossip.hosts?.learn(sighting, seenAt)
    }
  }

  // ---- what is stored

  /** Takes in a verified sighting of another peer, of any age. */
  read(sighting: Sighting): void {
    const { peer } = sighting.signed.record
    const { view, hosts } = this.#gossip
    for (const fault of listFaults(sighting, this.#context.log)) {
      const report = toReport(sighting, fault)
      if (!this.#reports.has(keyOf(peer, fault)) && this.#isNeeded(report)) this.#keep(report)
    }
    for (const one of [sighting, hosts?.get(peer), findSighting(view, peer)])
      if (one !== undefined) for (const report of this.#listOf(peer)) this.#update(report, one)
    while (this.#reports.size > this.#context.limits.view) this.#drop([...this.#reports.values()].reduce(lessImportant))
  }

  onLogChange(): void {
    for (const [key, sighting] of this.#early) {
      if (this.#context.log.has(sighting.signed.record.head.hash)) this.#early.delete(key)
      this.read(sighting)
    }
  }

  #listOf(peer: string): Report[] {
    return [...this.#reports.values()].filter((report) => report.peer === peer)
  }

  #update(report: Report, sighting: Sighting): void {
    if (!isLaterSighting(sighting, report.sighting)) return
    const isNews = report.hasEnded ? showsFault(sighting, report) : tellsAbout(sighting, report, report.sighting)
    if (isNews) this.#keep(toReport(sighting, report), report)
  }

  #keep(report: Report, before?: Report): void {
    const { peer, sighting, kind, object, release } = report
    const key = keyOf(peer, report)
    this.#reports.set(key, report)
    this.#noteChange()
    if (before !== undefined && outline(before) === outline(report)) return
    const stored: StoredReport = {
      entry: release.entry.hash,
      kind,
      object,
      seenAt: this.#lastSeenAt(peer),
      ...encodeSighting(sighting)
    }
    this.#context.outbox.persist(key, stored)
  }

  #drop(report: Report): void {
    const key = keyOf(report.peer, report)
    this.#reports.delete(key)
    this.#context.outbox.forget(key)
    this.#noteChange()
  }

  #noteChange(): void {
    this.#changes += 1
    this.#context.report('view')
  }

  #isNeeded({ peer, sighting, object, release }: Report): boolean {
    const { log, removed, objects } = this.#context
    const { view } = this.#gossip
    if (log.schema.replaced.has(release.entry.hash) || removed.has(object)) return false
    if ((objects.get(object)?.state.current?.version ?? 0) > release.version) return false
    if (isOfRemovedPeer(sighting, this.#context)) return false
    // In a large fleet, this peer would never learn of the recovery of a host for which its view has no room.
    return view.get(peer) !== undefined || view.admits(sighting.signed)
  }

  // ---- what neighbours exchange

  /** Drops the reports that are no longer needed, and offers the others to new neighbours. */
  tick(): void {
    const { neighbours } = this.#context
    for (const report of this.#reports.values()) if (!this.#isNeeded(report)) this.#drop(report)
    for (const report of this.#listUnspread()) {
      for (const peer of neighbours) if (!report.told.includes(peer)) this.#send(peer, report)
      report.told = neighbours
    }
  }

  /** Offers the faults to a peer that is about to be sent entries, so that it never has a release without its halt. */
  warn(peer: string): void {
    for (const report of this.#reports.values()) if (!report.hasEnded) this.#send(peer, report)
  }

  /** Lists the faults that anti-entropy does not spread, because the view holds another sighting or none. */
  #listUnspread(): Report[] {
    return [...this.#reports.values()].filter(({ peer, sighting, hasEnded }) => {
      if (hasEnded) return false
      const live = findSighting(this.#gossip.view, peer)
      return live?.signed.weight !== sighting.signed.weight || live.annex?.weight !== sighting.annex?.weight
    })
  }

  /** Handles a sighting that a neighbour has offered. The end of a fault goes to the peers that may still hold that fault. */
  onOffered(from: string, sighting: Sighting, ageMs: number): void {
    const { log, limits, neighbours } = this.#context
    const { peer, head } = sighting.signed.record
    if (!log.has(head.hash)) setBounded(this.#early, sighting.signed.stamp.join(), sighting, limits.view)
    const open = this.#listOf(peer).flatMap((report) => (report.hasEnded ? [] : keyOf(peer, report)))
    this.#gossip.hosts?.learn(sighting, Math.max(0, this.#context.unixTime() - ageMs))
    this.read(sighting)
    this.#context.report('view')
    for (const report of this.#listOf(peer).filter(({ hasEnded }) => hasEnded)) {
      const isOutdated = isLaterSighting(report.sighting, sighting) && showsFault(sighting, report)
      if (open.includes(keyOf(peer, report))) for (const neighbour of neighbours) this.#send(neighbour, report)
      else if (isOutdated) this.#send(from, report)
    }
  }

  #send(to: string, { peer, sighting }: Report): void {
    if (to === peer) return
    const ageMs = Math.max(0, Math.round(this.#context.unixTime() - this.#lastSeenAt(peer)))
    this.#context.outbox.sendMessage(to, { kind: 'halt', ...encodeSighting(sighting), ageMs })
  }

  #lastSeenAt(peer: string): number {
    return this.#gossip.hosts?.lastSeenAt(peer) ?? this.#gossip.view.lastSeenTime(peer)
  }

  // ---- what schedules and the status read

  /** Returns the hosts that have reported a fault of a release, each as it has to be judged now. */
  listReported(entry: Entry, object: string): Map<string, ReportedHost> {
    const open = [...this.#reports.values()].filter(({ release, hasEnded }) => release.entry === entry && !hasEnded)
    const ofObject = open.filter((report) => report.object === object)
    const hosts = new Map<string, ReportedHost>()
    for (const [peer, reports] of Map.groupBy(ofObject, (report) => report.peer)) {
      const host = combine(reports.filter((report) => !this.#isCleared(report)))
      const live = this.#gossip.view.get(peer)
      if (host !== undefined) hosts.set(peer, host)
      else if (live?.objects[object] !== undefined) hosts.set(peer, { record: this.withoutClearedFailures(live) })
    }
    return hosts
  }

  #isCleared(report: Report): boolean {
    const commands = { statements: this.#context.statements, acceptances: this.#acceptances }
    return report.kind === 'failed' && isFailureCleared(report.sighting, report, commands)
  }

  /** Returns a record as it will be once its host has learned of the retries and the acceptances. */
  withoutClearedFailures(record: PeerRecord): PeerRecord {
    return this.#listOf(record.peer).reduce((amended, report) => {
      const own = amended.objects[report.object]
      if (own === undefined || !this.#isCleared(report)) return amended
      const failed = own.failed.filter(({ version }) => version !== report.release.version)
      if (failed.length === own.failed.length) return amended
      return withObject(amended, report.object, { ...own, failed, reason: own.serving ? '' : own.reason })
    }, record)
  }
}

function toReport(sighting: Sighting, { kind, object, release }: ReleaseFault): Report {
  const fault = { kind, object, release }
  return { ...fault, peer: sighting.signed.record.peer, sighting, hasEnded: !showsFault(sighting, fault), told: [] }
}

/** Joins the reports of one host. Its figures may date from before its reboot, and its crashes from afterwards. */
function combine(reports: readonly Report[]): ReportedHost | undefined {
  const ofCalls = reports.find(({ kind }) => kind === 'calls')
  const record = (reports.find((report) => report !== ofCalls) ?? ofCalls)?.sighting.signed.record
  if (record === undefined) return undefined
  if (ofCalls === undefined) return { record }
  const { object, sighting } = ofCalls
  const { calls } = sighting.signed.record.objects[object]!
  return {
    record: withObject(record, object, { ...record.objects[object]!, calls }),
    traffic: trafficIn(sighting, ofCalls)
  }
}

const withObject = (record: PeerRecord, object: string, own: ObjectRecord): PeerRecord => ({
  ...record,
  objects: { ...record.objects, [object]: own }
})

/** Returns what decisions read from a report. A host that keeps crashing signs many records, which need not all be written. */
function outline(report: Report): string {
  const { kind, object, hasEnded, sighting } = report
  const { incarnation, objects } = sighting.signed.record
  const { lastFailures, findings } = sighting.annex?.annex ?? {}
  const figures = kind === 'calls' ? [objects[object]?.calls, trafficIn(sighting, report)?.recent] : []
  return JSON.stringify([hasEnded, incarnation, lastFailures?.[object], findings, figures])
}

function lessImportant(a: Report, b: Report): Report {
  if (a.hasEnded !== b.hasEnded) return a.hasEnded ? a : b
  return a.release.version < b.release.version ? a : b
}
