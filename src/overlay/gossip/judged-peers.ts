/**
 * Tracks the peers that schedules depend on, such as canaries (SPEC O9, S8). Their records are *pinned*: the
 * view stores and sends them before other records.
 */

import { setAsNewest } from '../../caches.ts'
import type { Filter, ReadinessScope } from '../../schedule/peer-sample.ts'
import { type Candidate, MAX_JUDGED, type Panel, type PeerSample } from '../../schedule/peer-sample.ts'
import { filterKey, MAX_PANELS } from '../../schedule/schedule.ts'
import { isMeantFor } from '../../schedule/selected-peers.ts'
import { SmallMap } from '../../small-map.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import { decodeVersion, isFromServiceFile } from '../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../upgrade/version-schema.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { isLeaving, isWrittenOff, type PeerRecord } from '../protocol/record.ts'
import { showsCleared } from '../protocol/release-facts.ts'
import { isReadyFor } from '../protocol/version-status.ts'
import { CohortCount, type CohortRange } from './cohort-count.ts'
import { Custodians } from './custodians.ts'
import type { NamedSets } from './named-sets.ts'
import {
  countsFor,
  findUpgrade,
  mayWriteOff,
  type PanelListener,
  PanelRanking,
  type ReportedRecords
} from './panel-ranking.ts'
import { placeIn } from './places.ts'
import { FurthestBehind, type Ranking, type Records } from './ranking.ts'
import { arrangePanel, findEndOfHold, findIndependent, readHolds } from './reachable-panel.ts'
import { type Judged, panelsWatchedBy } from './watched-upgrades.ts'

/** A peer that is cut off has no neighbour, so its view may be outdated. A peer that is alone has never known another peer. */
interface Reach {
  readonly isCutOff: boolean
  readonly isAlone: boolean
  /** Whether a peer has stopped responding to dials. */
  isSilent(peer: string): boolean
}

/** @see KnownHosts */
interface Hosts {
  haveAllAnswered(): boolean
}

/** The maximum number of peers that are pinned because they run old versions. */
const MAX_BEHIND = 8
/** The maximum number of cached unpinned panels. It exceeds the number of panels that a peer's pending upgrades can have. */
const MAX_UNPINNED = 256
const NONE: never[] = []

/**
 * Keeps one ranking for each panel of the newest schedules (O9), one for the peers that are furthest behind, and one for custodians. A peer
 * is pinned if any ranking pins it. Every peer ranks in the same order, so all peers soon base their decisions on the same
 * records, whatever the size of the fleet.
 *
 * The view reports each record that it stores or drops. Changes to the upgrade log and to the statements are not reported, so
 * every read uses `#current`, which detects these changes and refreshes the stale rankings. Panels pin at most half of the
 * view's capacity that is not reserved for neighbours.
 */
export class JudgedPeers implements PanelListener {
  readonly named: NamedSets
  readonly #context: PeerContext
  readonly #view: Records
  #rankings: readonly Ranking[] = NONE
  /** The sizes of the upgrade log and of the statement set that the rankings reflect. Both only grow. */
  #logSize = 0
  #statementCount = 0
  /** The union of the peers that the rankings pin, or undefined if it must be computed again. */
  #pinned: Set<string> | undefined
  /** The panels of older upgrades, which schedules still evaluate. The least recently used panel comes first. */
  #unpinned: SmallMap<string, PanelRanking> | undefined
  #news: string[] = NONE
  /** The cohorts that schedules have counted since the upgrade log and the statements last changed. */
  #cohorts: readonly CohortCount[] = NONE
  /** The time since which this peer has had a neighbour, as observed whenever a schedule is evaluated. */
  #connectedSince: number | undefined

  constructor(context: PeerContext, view: Records, named: NamedSets) {
    this.#context = context
    this.#view = view
    this.named = named
  }

  /** Whether another known peer runs an older version of an object. The view always has those that are furthest behind. */
  hasPeerBefore(object: string, version: number): boolean {
    const { self, statements } = this.#context
    return this.#view.all().some(({ record }) => {
      if (record.peer === self || isWrittenOff(record, statements)) return false
      return (record.objects[object]?.version || version) < version
    })
  }

  // ---- which records are pinned

  has(peer: string): boolean {
    return this.pinned.has(peer)
  }

  get pinned(): ReadonlySet<string> {
    const rankings = this.#current()
    this.#pinned ??= new Set(rankings.flatMap((one) => one.pinned))
    return this.#pinned
  }

  /** Whether a peer is pinned because of its versions. Of a custodian's record, only the head is kept up to date. */
  followsVersionsOf(peer: string): boolean {
    return this.has(peer) && this.#rankings.some((one) => !isCustodians(one) && one.pins(peer))
  }

  /** @see Custodians */
  pinCustodians(hosts: ReadonlySet<string>): void {
    const previous = this.#rankings.find(isCustodians)
    if (previous?.consistsOf(hosts)) return
    const custodians = new Custodians(this.#context, this, hosts)
    this.#rankings = [...this.#rankings.filter((one) => one !== previous), custodians]
    this.#pinned = undefined
    for (const { record } of this.#view.all()) custodians.update(record)
  }

  /** Whether a record that the view does not have yet would be pinned. */
  wants(record: PeerRecord): boolean {
    return this.#current().some((one) => one.wouldPin(record))
  }

  /**
   * Whether pinning this record would displace a peer that may be evicted. The displaced peer qualifies if no other ranking
   * pins it and `mayGo` returns true for it.
   */
  replaces(record: PeerRecord, mayGo: (peer: string) => boolean): boolean {
    const rankings = this.#current()
    return rankings.some((one) => {
      const last = one.lastPinned?.peer
      if (last === undefined || !one.wouldPin(record)) return false
      return mayGo(last) && !rankings.some((other) => other !== one && other.pins(last))
    })
  }

  /** Panels and custodians must report news at once. `FurthestBehind` waits for its first reader, which most peers of a large fleet never have. */
  onStored(record: PeerRecord, previous?: PeerRecord): void {
    this.#followSignedData()
    for (const one of this.#cohorts) {
      one.add(previous, -1)
      one.add(record, 1)
    }
    for (const one of this.#rankings) if (one.isStale && !(one instanceof FurthestBehind)) one.refresh(this.#view)
    for (const one of this.#rankings) if (!one.isStale) one.update(record)
  }

  onRemoved(record: PeerRecord): void {
    for (const one of this.#cohorts) one.add(record, -1)
    for (const one of this.#rankings) one.remove(record.peer)
  }

  /** Makes the next read search the whole view again. */
  invalidate(): void {
    this.#cohorts = NONE
    for (const one of this.#rankings) one.isStale = true
  }

  /**
   * Updates the set in place, because in a large fleet hundreds of peers are pinned one after another before the lowest-ranked
   * ones are known.
   */
  onPinned(peer: string, displaced: string | undefined): void {
    this.#pinned?.add(peer)
    if (displaced !== undefined && !this.#rankings.some((one) => one.pins(displaced))) this.#pinned?.delete(displaced)
  }

  onPinsChanged(): void {
    this.#pinned = undefined
  }

  #current(): readonly Ranking[] {
    this.#followSignedData()
    for (const one of this.#rankings) if (one.isStale) one.refresh(this.#view)
    return this.#rankings
  }

  #followSignedData(): void {
    const { log, statements } = this.#context
    if (log.size !== this.#logSize) {
      this.#logSize = log.size
      this.#rankings = this.#listRankings()
      this.#cohorts = NONE
      this.#pinned = undefined
    }
    if (statements.size !== this.#statementCount) {
      this.#statementCount = statements.size
      if (mayWriteOff(statements)) this.invalidate()
    }
  }

  /** Reuses existing panels, so that their peers are not announced again after each new upgrade. */
  #listRankings(): readonly Ranking[] {
    const { log, limits } = this.#context
    const room = Math.max(1, Math.floor((limits.view - limits.degreeMax) / 2))
    const watched = panelsWatchedBy(log.schema).panels.slice(0, Math.min(MAX_PANELS, room))
    const limit = Math.min(MAX_JUDGED, Math.floor(room / Math.max(1, watched.length)))
    const panels = watched.map((one) => {
      const panel = findPanel(this.#rankings, one, one.filter) ?? new PanelRanking(this.#context, this, one, one.filter)
      return panel.configure(one, limit, one.firstWave)
    })
    const behindLimit = Math.min(MAX_BEHIND, Math.ceil(limits.view / 8))
    const behind = new FurthestBehind(this.#context, this, `behind/${log.head.hash}`, behindLimit)
    return [...panels, behind, ...this.#rankings.filter(isCustodians)]
  }

  // ---- which records are news

  /** Whether a schedule judges this peer, so that other peers wait for its record. */
  isAwaited(peer: string): boolean {
    if (panelsWatchedBy(this.#context.log.schema).panels.length === 0) return false
    return this.#current().some((one) => one instanceof PanelRanking && one.awaits(peer))
  }

  listAwaited(): string[] {
    if (panelsWatchedBy(this.#context.log.schema).panels.length === 0) return NONE
    return this.#current().flatMap((one) => (one instanceof PanelRanking ? one.awaited : NONE))
  }

  onNews(peer: string): void {
    if (this.#news.includes(peer)) return
    this.#news = [...this.#news, peer]
    this.#context.report('judgedPeers')
  }

  /** Returns the peers whose records have become news since the last call. */
  takeChanged(): readonly string[] {
    const news = this.#news
    this.#news = NONE
    return news
  }

  /** Whether a schedule may count this peer itself: as ready, as a canary, or as a host of another class. */
  get mayCountSelf(): boolean {
    const { panels, readiness } = panelsWatchedBy(this.#context.log.schema)
    return panels.length > 0 || readiness.length > 0
  }

  /** Whether a schedule counts ready peers, and this peer's readiness for that upgrade has changed since its last record. */
  isReadinessNews(present: Pick<PeerRecord, 'head' | 'objects'>): boolean {
    const { self, log } = this.#context
    const { readiness } = panelsWatchedBy(log.schema)
    if (readiness.length === 0) return false
    const last = this.#view.get(self)
    const isReady = (record: typeof present | undefined, { object, entry }: Judged): boolean =>
      record?.objects[object] !== undefined && isReadyFor(record, object, entry)
    return readiness.some((one) => isReady(last, one) !== isReady(present, one))
  }

  // ---- what schedules read

  /** Returns the view of other peers that an upgrade's schedule evaluates. Settling time only passes while there is a neighbour (S8). */
  others(
    entry: Entry,
    object: string,
    now: number,
    reach: Reach,
    reported?: ReportedRecords,
    hosts?: Hosts
  ): PeerSample {
    const { self, authority, log } = this.#context
    const { isAlone } = reach
    const areIndependent = findIndependent(log, { entry, object }) !== undefined
    // The last host that is switched on has no neighbour either, and must not wait for the others (S54).
    const isCutOff = reach.isCutOff && !areIndependent
    // A host that is online learns of an upgrade within seconds, so its record shows that before the panel has settled.
    const isOffline = ({ peer, state }: Candidate): boolean => {
      if (peer === self || this.#context.isNeighbour(peer)) return false
      return state === 'behind' || reach.isSilent(peer)
    }
    const since = (before: number | undefined) => (isCutOff ? undefined : (before ?? now))
    const settledMs = (from: number | undefined) =>
      isAlone ? Number.POSITIVE_INFINITY : from === undefined ? undefined : now - from
    return {
      self,
      version: entry.version,
      place: placeIn(authority, entry, self),
      areIndependent,
      holdEndsInMs: findEndOfHold(this.#context, entry),
      isCleared: () => this.#isCleared({ entry, object }),
      panel: (filter): Panel => {
        const panel = this.#panel({ entry, object }, filter)
        panel.settledSince = since(panel.settledSince)
        const judged = this.#arrange({ entry, object }, filter, panel.withReported(reported), isOffline, reported)
        const wasKnown = judged.length > 0 || this.named.has(entry, object, filterKey(filter))
        const isComplete = !reach.isCutOff && this.#haveAllAnswered({ entry, object }, hosts)
        return { judged, settledMs: isComplete ? Number.POSITIVE_INFINITY : settledMs(panel.settledSince), wasKnown }
      },
      countBetween: (from, to, except = NONE) => this.#countBetween({ entry, object, from, to }, except),
      countReady: (of) => {
        this.#connectedSince = since(this.#connectedSince)
        return { ...this.#countReady(entry, object, of), settledMs: settledMs(this.#connectedSince) }
      }
    }
  }

  /** A release that an operator has returned to may never be cleared itself, because its canaries have moved on to the rollback. */
  #isCleared({ entry, object }: Judged): boolean {
    const { log, annex } = this.#context
    if (showsCleared(annex.releases, entry)) return true
    const restoresIt = (one: LineageVersion): boolean =>
      decodeVersion(one.upgrade).repeats === entry.version && !log.schema.replaced.has(one.entry.hash)
    return log.schema.versions(object).some((one) => restoresIt(one) && showsCleared(annex.releases, one.entry))
  }

  /**
   * Whether no further candidate is expected for the release of an application, so that its panels need no time to settle (S7). A host
   * that does not run the application yet may have joined just now, and knows only a part of its fleet.
   */
  #haveAllAnswered({ entry, object }: Judged, hosts: Hosts | undefined): boolean {
    const { log, objects } = this.#context
    if (hosts === undefined || objects.get(object)?.state.current == null) return false
    const { kind } = decodeVersion(log.schemaOf(entry.hash).at(object, entry.version)!.upgrade)
    return isFromServiceFile(kind) && hosts.haveAllAnswered()
  }

  /** Returns the peers of a panel for display. Unlike `others`, this does not start the panel's settling time. */
  members(entry: Entry, object: string, filter: Filter, offline: readonly string[] = NONE): readonly Candidate[] {
    const { members } = this.#panel({ entry, object }, filter)
    return this.#arrange({ entry, object }, filter, members, ({ peer }) => offline.includes(peer))
  }

  #arrange(
    own: Judged,
    filter: Filter,
    members: readonly Candidate[],
    isOffline: (member: Candidate) => boolean,
    reported?: ReportedRecords
  ): readonly Candidate[] {
    const areIndependent = findIndependent(this.#context.log, own) !== undefined
    const holdOf = readHolds(this.#context, own)
    if (!areIndependent && holdOf === undefined) return members
    const recordOf = (peer: string): PeerRecord => reported?.get(peer)?.record ?? this.#view.get(peer)!
    return arrangePanel(members, filter, {
      version: own.entry.version,
      areIndependent,
      recordOf: (peer) => recordOf(peer).objects[own.object]!,
      holdOf: (peer) => holdOf?.(recordOf(peer)),
      isOffline
    })
  }

  #panel(own: Judged, filter: Filter): PanelRanking {
    return findPanel(this.#current(), own, filter) ?? this.#unpinnedPanel(own, filter)
  }

  /**
   * Returns the panel of an upgrade that is no longer among the newest upgrades. This panel is not kept up to date, so each
   * read searches the view.
   */
  #unpinnedPanel(own: Judged, filter: Filter): PanelRanking {
    const name = `${own.object} ${own.entry.hash} ${filterKey(filter)}`
    this.#unpinned ??= new SmallMap()
    const panel = this.#unpinned.get(name) ?? new PanelRanking(this.#context, this, own, filter)
    setAsNewest(this.#unpinned, name, panel, MAX_UNPINNED)
    panel.configure(own, MAX_JUDGED).search(this.#view)
    return panel
  }

  #countBetween(range: CohortRange, except: readonly Candidate[]): { known: number; run: number } {
    this.#followSignedData()
    const all = this.#cohorts.find((one) => one.isOf(range)) ?? this.#countCohort(range)
    const excepted = new CohortCount(this.#context, range)
    for (const { peer } of except) excepted.add(this.#view.get(peer), 1)
    return { known: all.known - excepted.known, run: all.run - excepted.run }
  }

  #countCohort(range: CohortRange): CohortCount {
    const count = new CohortCount(this.#context, range)
    for (const { record } of this.#view.all()) count.add(record, 1)
    this.#cohorts = [...this.#cohorts.slice(1 - MAX_PANELS), count]
    return count
  }

  #countReady(entry: Entry, object: string, of: ReadinessScope): { known: number; ready: number } {
    const { self, group, statements, log } = this.#context
    const upgrade = findUpgrade(log, { entry, object })!
    const isHost = (record: PeerRecord): boolean => countsFor(object, record, statements) && isMeantFor(upgrade, record)
    const counts = { known: 0, ready: 0 }
    if (of === 'group' && group === null) return counts
    for (const { record } of this.#view.all()) {
      const isCounted =
        of === 'sample' ||
        record.peer === self ||
        (of === 'group' ? record.group === group : this.#context.isNeighbour(record.peer))
      if (!isCounted || !isHost(record)) continue
      counts.known += 1
      if (isReadyFor(record, object, entry)) counts.ready += 1
    }
    if (of === 'group' && group !== null)
      counts.known = Math.max(
        counts.known,
        this.#countMembers(group, (record) => isMeantFor(upgrade, record))
      )
    return counts
  }

  /** Counts the members of the newest roster that are selected, and neither excluded nor leaving. A member without a record counts as not ready. */
  #countMembers(group: string, isSelected: (record: PeerRecord) => boolean): number {
    const { statements } = this.#context
    const { members = [], number = 0 } = statements.currentRoster(group) ?? {}
    return members.filter((peer) => {
      const record = this.#view.get(peer)
      if (statements.excluded(group, peer, number)) return false
      return record === undefined || (isSelected(record) && !isLeaving(record, statements))
    }).length
  }
}

const isCustodians = (ranking: Ranking): ranking is Custodians => ranking instanceof Custodians

const findPanel = (rankings: readonly Ranking[], own: Judged, filter: Filter): PanelRanking | undefined =>
  rankings.find((one): one is PanelRanking => one instanceof PanelRanking && one.isOf(own, filter))
