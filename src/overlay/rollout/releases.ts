/** Owns what one peer knows about the versions in its upgrade log, beyond what was signed (SPEC L40 to L53, S58). */

import type { ConstraintFacts } from '../../schedule/constraints.ts'
import { chooseHalt, type Halt } from '../../schedule/guard.ts'
import { SETTLE_MS } from '../../schedule/peer-sample.ts'
import type { Delay, Reason } from '../../schedule/verdict.ts'
import type { StatementSet } from '../../statements/statement-set.ts'
import { listApplications, readApplicationLog } from '../../upgrade/application/standing-releases.ts'
import type { UpgradeLog } from '../../upgrade/log.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import { findWaiver } from '../../upgrade/standing/choice.ts'
import { findVersion } from '../../upgrade/standing/evidence.ts'
import { listKeptReleases } from '../../upgrade/standing/kept-releases.ts'
import { decodeVersion } from '../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../upgrade/version-schema.ts'
import { shortened } from '../../waiting-times.ts'
import type { Gossip } from '../gossip/gossip-components.ts'
import type { PeerHistory } from '../gossip/peer-history.ts'
import type { Sighting } from '../gossip/sighting.ts'
import type { Membership } from '../membership/membership.ts'
import { type AnnexFields, NO_FIELDS } from '../protocol/annex.ts'
import type { EventOf } from '../protocol/events.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import type { PeerRecord, SignedRecord } from '../protocol/record.ts'
import { entriesUnder, RELEASE_FACTS, REPORT_KEYS, STEADY_RELEASES } from '../protocol/snapshot.ts'
import { MigrationRuns, type RunsHost } from './applications/migration-runs.ts'
import { ReleaseMemory, type StoredMemory } from './applications/release-memory.ts'
import { SmokeGate } from './applications/smoke-gate.ts'
import { SmokeRuns, type TestedObject } from './applications/smoke-runs.ts'
import type { Acceptances } from './documents/acceptances.ts'
import { LaterComparisons } from './scheduling/later-comparisons.ts'
import { Guards } from './standing/guard-evidence.ts'
import { HaltReports } from './standing/halt-reports.ts'
import { heedsFaults, listFaults, mayHaveFault } from './standing/host-faults.ts'
import { HostReports } from './standing/host-reports.ts'
import { OwnVerdicts, type ServingObject } from './standing/own-verdicts.ts'
import { Standings } from './standing/standings.ts'
import { awaitBlanking, awaitForgotten, findStoredHalt } from './standing/stored-halts.ts'
import { Verdicts } from './standing/verdicts.ts'
import { CodeFaults } from './traffic/code-faults.ts'

const NEVER = Number.POSITIVE_INFINITY

/** The other parts of the peer that the releases depend on. */
interface ReleasesHost extends RunsHost {
  readonly acceptances: Acceptances | undefined
  /** It is set when a wait depends on other peers, so that the schedule runs again when they change. */
  observesPeers: boolean
  facts(entry: Entry, object: string): ConstraintFacts
}

type ObservedObject = TestedObject & ServingObject

/** A halt as operators see it. */
export interface ShownHalt extends Halt {
  /** The number of known peers that the halt holds back. */
  waiting: number
  /** The peers whose stored reports no present record confirms. */
  unconfirmed: string[]
}

/**
 * The objects ask this class how a version stands, whether it is halted, and whether its installation may begin. The peer tells it
 * what other peers report. It decides in which order its parts run in a tick.
 *
 * A part that has state is created by the event that first needs it, and never by a question. A simulated fleet has a million peers,
 * most of which need none of those parts.
 */
export class Releases {
  readonly context: PeerContext
  readonly guards: Guards
  /** This is undefined if the peer's driver cannot run `migrateOnce`. */
  readonly runs: MigrationRuns | undefined
  /** This is undefined if the peer compares no data, or publishes no annex. */
  readonly laterComparisons: LaterComparisons | undefined
  readonly #host: ReleasesHost
  readonly #gossip: Gossip
  readonly #membership: Membership
  /** These two have no state, so it does not matter when they are created. */
  #standings: Standings | undefined
  #smokeGate: SmokeGate | undefined
  #applications: { readonly memory: ReleaseMemory; readonly smokeRuns: SmokeRuns } | undefined
  #verdicts: { readonly stored: Verdicts; readonly own: OwnVerdicts } | undefined
  #halts: HaltReports | undefined
  readonly #codeFaults: CodeFaults
  /** The newest version that was on disk at the boot, and the end of the wait for its reports. The first exchange clears it. */
  #unchecked: { readonly version: number; readonly until: number } | undefined
  /** This peer's published figures at the time when the soaks were last judged. */
  #judgedTraffic: AnnexFields['traffic']

  /** @param snapshot the key-value pairs that earlier steps persisted */
  constructor(host: ReleasesHost, gossip: Gossip, membership: Membership, snapshot: ReadonlyMap<string, unknown>) {
    const { context } = host
    this.context = context
    this.#host = host
    this.#gossip = gossip
    this.#membership = membership
    this.guards = new Guards(context, gossip, this)
    if (context.annex.startId !== undefined) this.runs = new MigrationRuns(host, gossip.view, membership, snapshot)
    if (snapshot.has(STEADY_RELEASES) || !context.init.isLean) this.#openVerdicts(snapshot.get(STEADY_RELEASES))
    if (context.init.rehearses === true && !context.init.isLean) this.laterComparisons = new LaterComparisons(this)
    this.#codeFaults = new CodeFaults(this, snapshot)
    const remembered = snapshot.get(RELEASE_FACTS) as StoredMemory | undefined
    if (remembered !== undefined) this.#openApplications(remembered)
  }

  // ---- what the parts read

  get log(): UpgradeLog {
    return this.context.log
  }
  get statements(): StatementSet {
    return this.context.statements
  }
  get removed(): ReadonlySet<string> {
    return this.context.removed
  }
  get acceptances(): Acceptances | undefined {
    return this.#host.acceptances
  }
  get history(): PeerHistory {
    return this.#gossip.history
  }
  get standings(): Standings {
    this.#standings ??= new Standings(this, new HostReports(this, this.#gossip, this.#membership))
    return this.#standings
  }
  get smokeGate(): SmokeGate {
    this.#smokeGate ??= new SmokeGate(this, this.#gossip.view)
    return this.#smokeGate
  }
  /** This is undefined until the upgrade log has an application. */
  get releaseMemory(): ReleaseMemory | undefined {
    return this.#applications?.memory
  }
  /** On a simulated peer without an annex, this is undefined until the upgrade log has an application. */
  get verdicts(): Verdicts | undefined {
    return this.#verdicts?.stored
  }
  /** This is undefined until another host reports a fault. */
  get halts(): HaltReports | undefined {
    return this.#halts
  }

  facts(entry: Entry, object: string): ConstraintFacts {
    return this.#host.facts(entry, object)
  }

  // ---- how a version stands

  /** Whether news from other peers can change what is known about a run or a release. */
  get isListening(): boolean {
    return this.runs?.ledger.isEmpty === false || this.releaseMemory?.isListening === true
  }

  /** A version on a disputed branch of a fork has no standing. */
  isCleared(object: string, one: LineageVersion): boolean {
    return this.log.schema.at(object, one.version)?.entry === one.entry && this.standings.at(object, one).isCleared
  }

  /** Whether a later release has corrected one that it could not replace (L46). */
  isCorrected(object: string, version: number): boolean {
    const release = this.log.schema.at(object, version)
    return release !== undefined && this.releaseMemory?.ledger.isCorrected(object, release) === true
  }

  /**
   * Whether a later version has replaced, undone or corrected a version (L52). A rollback or a correction cannot replace a release
   * that a version of another service follows. `schema.replaced` therefore says only which entries the chain of versions leaves out,
   * and every decision about the version itself asks here.
   * @param entry the hash of the version's entry
   */
  isTakenBack(object: string, entry: string): boolean {
    const { log, releaseMemory } = this
    const { schema } = log
    if (schema.replaced.has(entry)) return true
    if (releaseMemory === undefined) return false
    const release = schema.at(object, log.get(entry)?.version ?? 0)
    if (release?.entry.hash !== entry) return false
    if (readApplicationLog(schema, object).undone.has(release.version)) return true
    return releaseMemory.ledger.isCorrected(object, release)
  }

  /** Returns the releases of an application whose code is kept for a rollback, newest first (B13). */
  listKept(object: string): number[] {
    const served = this.releaseMemory?.ledger.listEverServed(object) ?? []
    return served.length === 0
      ? []
      : listKeptReleases(this.standings.of(object), served, this.context.limits.keepReleases)
  }

  originOf(object: string, version: number): number | undefined {
    const found = findVersion(this.standings.of(object), version)
    return found?.isOfApplication === true ? found.origin : undefined
  }

  sealRecord(): void {
    this.#gossip.ownRecord.seal()
  }

  // ---- what operators see

  /** Returns the records of all known peers, with the hosts that this peer only remembers (O31). */
  listKnownRecords(): PeerRecord[] {
    const { ownRecord, view, hosts } = this.#gossip
    ownRecord.seal()
    const records = [...view.all().map(({ record }) => record), ...(hosts?.listRemembered() ?? [])]
    const { halts } = this
    if (halts === undefined) return records
    const { neighbours } = this.#membership
    return records.map((one) => (neighbours.isConnected(one.peer) ? one : halts.withoutDismissed(one)))
  }

  /** Returns why the rollout of a version is halted, or undefined if no peer is held back. */
  findShownHalt(object: string, one: LineageVersion, isAbsent: (peer: string) => boolean): ShownHalt | undefined {
    const { guards, standings, halts } = this
    const reports = halts?.listUnconfirmed(one.entry, object, isAbsent) ?? []
    const halt =
      chooseHalt([
        guards.findHalt(one.entry, object, decodeVersion(one.upgrade)),
        standings.findHalt(object, one, 0)
      ]) ?? findStoredHalt(this, object, one, reports)
    if (halt === undefined) return undefined
    const sparesNewHosts = findWaiver(standings.of(object), standings.at(object, one), 0) === 'timing and guard'
    const left = standings.at(object, one).leftFaults.flatMap(({ peers }) => peers)
    const guarded = this.listKnownRecords()
      .filter(({ objects }) => !sparesNewHosts || objects[object]?.version !== 0)
      // The other hosts may follow the one that has left the version.
      .filter(({ objects }) => left.length === 0 || (objects[object]?.target ?? 0) <= one.version)
    const waiting = guards.countHeld(halt, one, object, guarded)
    const reporters = reports.map(({ peer }) => peer)
    const unconfirmed = [...new Set([...reporters, ...left, ...(halts?.listDamagedPeers(one.version) ?? [])])]
    const hasFailedTest = this.smokeGate.listFailed(object, one).length > 0
    const isUnseenRoute = halt.cause === 'route' && standings.isFaultUnseen(object, one)
    return waiting > 0 || hasFailedTest || isUnseenRoute ? { ...halt, waiting, unconfirmed } : undefined
  }

  // ---- whether an installation may begin

  /** Returns a wait if a neighbour has versions that this peer has not received yet (L47). */
  awaitLog(now: number): Delay | undefined {
    return this.#observing().releaseMemory?.awaitLog(now)
  }

  /** Returns a wait if this peer has just started, and no neighbour has yet had the chance to tell it of a halt. */
  awaitReports(target: LineageVersion, now: number): Delay | undefined {
    if (this.#unchecked === undefined) return undefined
    const { version, until } = this.#unchecked
    if (target.version > version || now >= until) return undefined
    if (!heedsFaults(target) || this.#observing().#membership.isAlone) return undefined
    const sentence = 'has just started, and waits to hear from another peer whether the version is halted'
    return { reason: { kind: 'turn', sentence }, inMs: until - now }
  }

  /** Returns why a faulty release is not for a host at version `held`, or undefined if it may be installed (L52). */
  awaitStanding(object: string, target: LineageVersion, held: number): Reason | undefined {
    const forgotten = this.halts && awaitForgotten(this.#observing(), object, target, held)
    if (forgotten !== undefined) return forgotten
    const blanking = awaitBlanking(this, object, target, held)
    if (blanking !== undefined) {
      this.#observing()
      return blanking
    }
    const wasLeft = (this.verdicts?.listLeftFaults(object, target).length ?? 0) > 0
    if (!wasLeft && !listApplications(this.log.schema).includes(object)) return undefined
    const halt = this.#observing().standings.findHalt(object, target, held)
    return halt && { kind: 'guard', sentence: `halted: ${halt.sentence}`, peers: halt.peers }
  }

  /** Whether the soak of a version lasts until a canary has compared its data again. One that is offline cannot do that (L58). */
  isComparing(peer: string, object: string, version: number): boolean {
    const annex = peer === this.context.self ? this.context.annex : this.#gossip.view.annexes.get(peer)?.annex
    return annex?.comparing?.[object] === version && !this.#membership.isSilent(peer)
  }

  /** Returns why a release stays on its first hosts, or undefined if this host may install it (L53). */
  awaitSmokeTest(object: string, target: LineageVersion, claimedMs: number): Delay | undefined {
    return this.#observing().smokeGate.awaited(object, target, claimedMs)
  }

  #observing(): this {
    this.#host.observesPeers = true
    return this
  }

  // ---- a tick

  /** Learns what the objects may be waiting for, so that each fact is stored before a decision rests on it. Returns the time of the next tick. */
  tickBeforeObjects(now: number): number {
    this.runs?.listen()
    const soakedAt = this.releaseMemory?.tick(now) ?? NEVER
    this.#judgedTraffic = this.context.annex.traffic
    return soakedAt
  }

  /** Acts on the new states of the objects. Returns the time of the next tick. */
  tickAfterObjects(objects: readonly ObservedObject[], now: number): number {
    const testAt = this.#applications?.smokeRuns.tick(objects, now) ?? NEVER
    const steadyAt = this.#verdicts?.own.tick(objects, now) ?? NEVER
    // The soak was judged before the objects published their new figures, which may halt the release.
    const isSoakStale = this.context.annex.traffic !== this.#judgedTraffic && this.releaseMemory?.isSoaking === true
    const compareAt = this.laterComparisons?.tick(objects, now) ?? NEVER
    this.#codeFaults.tick(objects)
    const runAt = this.runs?.advance(now) ?? NEVER
    return Math.min(isSoakStale ? now : testAt, steadyAt, compareAt, runAt)
  }

  // ---- events

  /** The upgrade log must have been restored. */
  restore(snapshot: ReadonlyMap<string, unknown>): void {
    this.#noticeApplications()
    if (REPORT_KEYS.some((prefix) => entriesUnder(snapshot, prefix).length > 0)) this.#openHalts().restore(snapshot)
  }

  /** A peer cannot tell whether its disk was restored from a backup that has a version, but not its own fault on it (S58). */
  boot(now: number): void {
    const { version } = this.log.head
    if (version > 1) this.#unchecked = { version, until: now + shortened(SETTLE_MS) }
  }

  /** Reads the view again, because a record may arrive before the release that it reports on. */
  onLogChange(): void {
    const { view } = this.#gossip
    this.#noticeApplications()
    this.halts?.onLogChange()
    for (const signed of view.all()) this.readFaults(signed)
    if (this.verdicts === undefined) return
    for (const { record } of view.all()) this.readVerdicts(record.peer)
  }

  /** Stores the verdicts in a peer's annex. */
  readVerdicts(peer: string): void {
    const { view } = this.#gossip
    // One message can bring both an application's first entries and the reports on them.
    this.#noticeApplications()
    const annex = peer === this.context.self ? this.context.annex : view.annexes.get(peer)?.annex
    this.verdicts?.read(view.get(peer), annex ?? NO_FIELDS)
  }

  /** Stores what a record in the view and its annex say about the faults of versions (S58). */
  readFaults(signed: SignedRecord): void {
    const { peer } = signed.record
    if (peer === this.context.self) return
    const annex = this.#gossip.view.annexes.get(peer)
    const hasFault = mayHaveFault(signed, annex) && listFaults({ signed, annex }, this.log).length > 0
    if (hasFault || annex?.annex.lostReports !== undefined) this.#openHalts()
    this.halts?.onHeard({ signed, annex })
  }

  /** Called when a neighbour passes on a stored report. */
  onReportOffered(from: string, sighting: Sighting, ageMs: number): void {
    this.#openHalts().onOffered(from, sighting, ageMs)
  }

  /** A neighbour returns this peer's reports before its first summary or digest. */
  onExchange(): void {
    if (this.#unchecked === undefined) return
    this.#unchecked = undefined
    this.context.report('view')
  }

  onSmokeTested(object: ObservedObject, event: EventOf<'smoke-tested'>, now: number): void {
    this.#applications?.smokeRuns.onEnded(object, event, now)
  }

  onAttributed({ adapted, missing }: EventOf<'attributed'>): void {
    const { annex } = this.context
    for (const calls of adapted) this.#codeFaults.onAdapted(calls)
    for (const calls of missing) this.#codeFaults.onMissing(calls)
    if (this.context.annex !== annex) this.context.report('objectEvent')
  }

  // ---- creating the parts

  #noticeApplications(): void {
    if (this.#applications !== undefined) return
    if (listApplications(this.log.schema).length > 0) this.#openApplications(undefined)
  }

  #openApplications(remembered: StoredMemory | undefined): void {
    const verdicts = this.verdicts ?? this.#openVerdicts(undefined)
    this.#applications = {
      memory: new ReleaseMemory(this, this.#gossip.view, remembered),
      smokeRuns: new SmokeRuns(this.context, this.smokeGate, verdicts)
    }
  }

  #openVerdicts(persisted: unknown): Verdicts {
    const stored = new Verdicts(this.context, this.standings, persisted)
    this.#verdicts = { stored, own: new OwnVerdicts(this.context, this.standings, stored) }
    return stored
  }

  #openHalts(): HaltReports {
    this.#halts ??= new HaltReports(this, this.#gossip)
    return this.#halts
  }
}
