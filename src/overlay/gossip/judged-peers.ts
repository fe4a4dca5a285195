/**
 * Which records this peer stores and sends before others: those of peers that the fleet judges an upgrade by (SPEC O9, O25,
 * S8, S40 to S43). They are canaries, waves, domains and other classes of the log's newest schedules, and the peers that are
 * the most versions behind. Each such set is the lowest of a ranking that is the same everywhere, so all peers of a fleet of
 * any size judge by the same records. The ranking is by place, a hash of upgrade and peer; `#rank` says who takes part,
 * and `#listed` how many are pinned.
 */

import {
  type Candidate,
  MAX_JUDGED,
  type Panel,
  type PeerSample,
  type VersionState
} from '../../schedule/peer-sample.ts'
import {
  type Filter,
  type FirstWave,
  filterKey,
  MAX_PANELS,
  MILLION,
  type ReadinessScope
} from '../../schedule/schedule.ts'
import { SmallMap } from '../../small-map.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import type { Schema } from '../../upgrade/version-schema.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { hasLeft, isLeaving, isWrittenOff, type PeerRecord } from '../protocol/record.ts'
import { newestKeptEntry } from '../protocol/snapshot.ts'
import { holdsReady, statusIn } from '../protocol/version-status.ts'
import { type Judged, panelsWatchedBy, type WatchedPanels } from './watched-upgrades.ts'

/** What is read of the view that stores the records. */
interface Records {
  get(peer: string): PeerRecord | undefined
  all(): readonly { readonly record: PeerRecord }[]
}

/** Whether this peer has neighbours, and whether it ever knew another. */
interface Reach {
  readonly isCutOff: boolean
  readonly isAlone: boolean
}

/** Pinned peers that are the most versions behind, at most. */
const MAX_BEHIND = 8
/** Peers after a first wave whose changes are news like those of the wave, since they replace peers that leave. */
const NEXT_IN_LINE = 4
/** Panels that are evaluated and not pinned, at most: more than a peer has pending upgrades with panels of their own. */
const MAX_LOOSE = 256
const NONE: readonly Ranking[] = []
const NO_PEERS: never[] = []

/** The peers of the view that fit, in an order that all peers share; the first `most` are pinned. */
interface Ranking {
  /** Places are hashes with it: the hash of the upgrade whose schedule looks at these peers. */
  salt: string
  object: string
  /** Undefined: the peers that are the most versions behind. */
  filter: Filter | undefined
  /** What the peers are compared with; undefined while the log has no such class and version. */
  judged: Judged | undefined
  most: number
  /** Of a panel that is there for a first wave alone. */
  firstWave: FirstWave | undefined
  /** Ascending by place; while `isStale` there may be others after them. */
  ranked: Candidate[]
  /** Of a panel by label: a member was known. */
  isNoted: boolean
  /** The view has to be searched again. */
  isStale: boolean
  /** Since when the same peers are pinned, ms; undefined: not evaluated since the last change. */
  since: number | undefined
}

export class JudgedPeers {
  readonly #context: PeerContext
  readonly #view: Records
  readonly #named: NamedSets
  #rankings = NONE
  /**
   * Panels that are evaluated and not pinned, by object, upgrade and filter, the least recently used first: an
   * object may evaluate those of several upgrades, to start the next and to start future SOs.
   */
  #loose: SmallMap<string, Ranking> | undefined
  #knownLog = 0
  #knownStatements = 0
  /** Judged peers whose state, or place in a panel, changed. */
  #changed: string[] = NO_PEERS
  /** All pinned peers; undefined: to be collected again. */
  #pinned: Set<string> | undefined
  /** Since when the peer is not cut off; undefined while it is. */
  #connectedSince: number | undefined

  constructor(context: PeerContext, view: Records, named: NamedSets) {
    this.#context = context
    this.#view = view
    this.#named = named
  }

  // ---- which records are stored and sent first

  has(peer: string): boolean {
    return this.pinned.has(peer)
  }

  /** All pinned peers, for callers that look many of them up. */
  get pinned(): ReadonlySet<string> {
    const rankings = this.#current()
    this.#pinned ??= new Set(rankings.flatMap(pinnedBy))
    return this.#pinned
  }

  /** Whether schedules judge by this peer: others wait for its record, as they do not for that of a peer which is far behind. */
  isAwaited(peer: string): boolean {
    if (panelsWatchedBy(this.#context.log.schema).panels.length === 0) return false
    return this.#current().some((one) => one.filter !== undefined && isJudgedAt(one, this.#indexIn(one, peer)))
  }

  /** Whether a record that is not stored yet would be pinned. */
  wants(record: PeerRecord): boolean {
    return this.#current().some((one) => {
      const place = this.#rank(record, one)
      return place !== undefined && place < (one.ranked[one.most - 1]?.place ?? 1)
    })
  }

  /** Whether a record that is not stored yet would be pinned in place of another one, which nothing pins then and `mayGo`. */
  replaces(record: PeerRecord, mayGo: (peer: string) => boolean): boolean {
    const rankings = this.#current()
    return rankings.some((one) => {
      const last = one.ranked[one.most - 1]
      const place = last === undefined ? undefined : this.#rank(record, one)
      if (last === undefined || place === undefined || place >= last.place) return false
      return mayGo(last.peer) && !rankings.some((other) => other !== one && pinnedBy(other).includes(last.peer))
    })
  }

  /** The view stored a record. */
  onStored(record: PeerRecord): void {
    for (const one of this.#current()) this.#update(one, record)
  }

  #update(one: Ranking, record: PeerRecord): void {
    const at = this.#indexIn(one, record.peer)
    const place = this.#rank(record, one)
    if (at >= 0 && one.ranked[at]!.place === place) {
      const before = one.ranked[at]!.state
      const now = candidate(record, place, one.judged)
      one.ranked[at] = now
      if (isNews(before, now.state, one.filter) && isJudgedAt(one, at)) this.#announce(one, record.peer)
      return
    }
    const wasPinned = at >= 0 && at < one.most
    if (at >= 0) this.#remove(one, at)
    const isPinned = place !== undefined && this.#insert(one, record, place)
    // Other peers wait for one that no longer fits until they receive this record.
    if (wasPinned || isPinned) this.#announce(one, record.peer)
  }

  /** The view has other records: it is searched again when the rankings are needed. */
  onFilled(): void {
    for (const one of this.#rankings) one.isStale = true
  }

  /** The view dropped the record of a peer. */
  onRemoved(peer: string): void {
    for (const one of this.#rankings) {
      const at = this.#indexIn(one, peer)
      if (at >= 0) this.#remove(one, at)
    }
  }

  /** Peers judged by schedules whose records have changed since the last call. */
  takeChanged(): readonly string[] {
    const changed = this.#changed
    this.#changed = NO_PEERS
    return changed
  }

  /**
   * Whether a schedule may count this peer itself: as ready, as a canary, or as a host of another class that its object waits for.
   */
  get mayCountSelf(): boolean {
    const { panels, readiness } = panelsWatchedBy(this.#context.log.schema)
    return panels.length > 0 || readiness.length > 0
  }

  /** Whether this peer is now ready for other upgrades than its last record says, of those whose schedules count that (S43). */
  isReadinessNews(present: Pick<PeerRecord, 'head' | 'objects'>): boolean {
    const { self, log } = this.#context
    const { readiness } = panelsWatchedBy(log.schema)
    if (readiness.length === 0) return false
    const last = this.#view.get(self)
    const isReady = (record: typeof present | undefined, { object, entry }: Judged): boolean =>
      record?.objects[object] !== undefined && holdsReady(record, object, entry)
    return readiness.some((one) => isReady(last, one) !== isReady(present, one))
  }

  #announce({ filter }: Ranking, peer: string): void {
    if (filter === undefined || this.#changed.includes(peer)) return
    this.#changed = [...this.#changed, peer]
    this.#context.report('judgedPeers')
  }

  // ---- what schedules read of them

  /** The records that the schedule of an upgrade reads. @param reach whether the view may be outdated, or is all there is */
  others(entry: Entry, object: string, now: number, { isCutOff, isAlone }: Reach): PeerSample {
    const { self } = this.#context
    const since = (before: number | undefined) => (isCutOff ? undefined : (before ?? now))
    const settledMs = (from: number | undefined) =>
      isAlone ? Number.POSITIVE_INFINITY : from === undefined ? undefined : now - from
    return {
      self,
      version: entry.version,
      place: this.#place(entry.hash, self),
      panel: (filter): Panel => {
        const ranking = this.#panel(entry, object, filter)
        ranking.since = since(ranking.since)
        const judged = this.#candidates(ranking)
        const wasKnown = judged.length > 0 || this.#named.has(entry, object, filterKey(filter))
        return { judged, settledMs: settledMs(ranking.since), wasKnown }
      },
      countBetween: (from, to) => this.#countBetween(entry, object, from, to),
      countReady: (of) => {
        this.#connectedSince = since(this.#connectedSince)
        return { ...this.#countReady(entry, object, of), settledMs: settledMs(this.#connectedSince) }
      }
    }
  }

  /** The peers of a panel, for people: no schedule counts from this look. */
  members(entry: Entry, object: string, filter: Filter): readonly Candidate[] {
    return this.#candidates(this.#panel(entry, object, filter))
  }

  #panel(entry: Entry, object: string, filter: Filter): Ranking {
    const pinned = this.#current().find((one) => isOf(one, { entry, object }, filter))
    return pinned ?? this.#loosePanel(entry, object, filter)
  }

  /** Of an upgrade that the newest have crowded out: its peers are those in the view, where nothing pins them. */
  #loosePanel(entry: Entry, object: string, filter: Filter): Ranking {
    const name = `${object} ${entry.hash} ${filterKey(filter)}`
    this.#loose ??= new SmallMap()
    const found = this.#loose.get(name) ?? this.#panelOf({ entry, object }, filter, MAX_JUDGED)
    this.#loose.delete(name)
    this.#loose.set(name, found)
    if (this.#loose.size > MAX_LOOSE) this.#loose.delete(this.#loose.keys().next().value!)
    found.judged = this.#judgedBy({ entry, object }, filter)
    this.#search(found)
    return found
  }

  /** The pinned peers; of a panel by label all such peers of the view. */
  #candidates({ judged, filter, ranked, most }: Ranking): readonly Candidate[] {
    if (judged === undefined) return NO_PEERS
    return filter?.by === 'label' || ranked.length <= most ? ranked : ranked.slice(0, most)
  }

  #countBetween(entry: Entry, object: string, from: number, to: number): { known: number; run: number } {
    const counts = { known: 0, run: 0 }
    for (const { record } of this.#view.all()) {
      const place = this.#place(entry.hash, record.peer)
      if (place <= from || place >= to) continue
      if (record.peer === this.#context.self || !this.#mayBe(record, object)) continue
      counts.known += 1
      if (statusIn(record, object, entry).state === 'runs') counts.run += 1
    }
    return counts
  }

  #countReady(entry: Entry, object: string, of: ReadinessScope): { known: number; ready: number } {
    const { self, group } = this.#context
    const counts = { known: 0, ready: 0 }
    if (of === 'group' && group === null) return counts
    for (const { record } of this.#view.all()) {
      const isCounted =
        of === 'sample' ||
        record.peer === self ||
        (of === 'group' ? record.group === group : this.#context.isNeighbour(record.peer))
      if (!isCounted || !this.#mayBe(record, object)) continue
      counts.known += 1
      if (holdsReady(record, object, entry)) counts.ready += 1
    }
    if (of === 'group' && group !== null) counts.known = Math.max(counts.known, this.#countMembers(group))
    return counts
  }

  /** Of the newest roster, those excluded left out: a member without a record is not ready. */
  #countMembers(group: string): number {
    const { statements } = this.#context
    const number = statements.newestRoster(group)
    const members = statements.roster(group, number)?.members ?? []
    return members.filter((peer) => {
      const record = this.#view.get(peer)
      return !statements.excluded(group, peer, number) && (record === undefined || !isLeaving(record, statements))
    }).length
  }

  // ---- rankings

  /** The place of a peer; undefined if it does not fit. */
  #rank(record: PeerRecord, { salt, filter, judged }: Ranking): number | undefined {
    if (filter === undefined) {
      const behind = versionsBehind(record, this.#context.log.schema)
      return behind === 0 ? undefined : this.#place(salt, record.peer) - behind
    }
    if (judged === undefined || !this.#mayBe(record, judged.object)) return undefined
    if (filter.by === 'label' && !filter.values.includes(record.labels[filter.label] ?? '')) return undefined
    const place = this.#place(salt, record.peer)
    const isOutside = filter.by === 'place' && (place * MILLION < filter.from || place * MILLION >= filter.to)
    return isOutside ? undefined : place
  }

  /** Where a peer is ranked; −1 if it is not. It has its own place there, less the versions that it was behind. */
  #indexIn({ salt, ranked }: Ranking, peer: string): number {
    if (ranked.length === 0) return -1
    const own = this.#place(salt, peer)
    for (let behind = 0; own - behind >= ranked[0]!.place; behind++)
      for (let at = firstAbove(ranked, own - behind) - 1; ranked[at]?.place === own - behind; at--)
        if (ranked[at]!.peer === peer) return at
    return -1
  }

  /** Whether the peer will come to run upgrades of the object. */
  #mayBe(record: PeerRecord, object: string): boolean {
    if (record.objects[object] === undefined || hasLeft(record)) return false
    return !this.#mayBeWrittenOff || !isWrittenOff(record, this.#context.statements)
  }

  /** Most fleets have no statement that takes a peer out, which is known at once. */
  get #mayBeWrittenOff(): boolean {
    const { statements } = this.#context
    return statements.mayHave('leave') || statements.mayHave('exclude')
  }

  #place(salt: string, peer: string): number {
    return placeOf(this.#context.authority, salt, peer)
  }

  #judgedBy(own: Judged, filter: Filter): Judged | undefined {
    if (filter.by !== 'class') return own
    const found = this.#context.log.schemaOf(own.entry.hash).lineageAt(filter.class, filter.version)
    return found === undefined ? undefined : { entry: found.entry, object: found.object }
  }

  /** The rankings of the log as it is now, complete as far as peers are pinned. */
  #current(): readonly Ranking[] {
    const { log, statements } = this.#context
    if (log.size !== this.#knownLog) {
      this.#knownLog = log.size
      this.#rankings = this.#listed()
      this.#pinned = undefined
    }
    if (statements.size !== this.#knownStatements) {
      this.#knownStatements = statements.size
      // No other statement says whether a peer counts.
      if (this.#mayBeWrittenOff) for (const one of this.#rankings) one.isStale = true
    }
    for (const one of this.#rankings) if (one.isStale) this.#refresh(one)
    return this.#rankings
  }

  #refresh(one: Ranking): void {
    const before = one.ranked.slice(0, one.most)
    const judgedBefore = countJudged(one)
    this.#search(one)
    // Whose changes are not passed on needs no look at who is new.
    if (one.filter === undefined) return
    for (const [at, { peer, state }] of one.ranked.slice(0, one.most).entries()) {
      const last = before.findIndex((other) => other.peer === peer)
      // One that was not judged may have shown long ago what others do not know yet.
      const shown = last < 0 || last >= judgedBefore ? 'waits' : before[last]!.state
      if (last < 0 || (isNews(shown, state, one.filter) && isJudgedAt(one, at))) this.#announce(one, peer)
    }
  }

  #listed(): readonly Ranking[] {
    const { log, limits } = this.#context
    // Records pinned for schedules, at most.
    const room = Math.max(1, Math.floor((limits.view - limits.degreeMax) / 2))
    const panels = panelsWatchedBy(log.schema).panels.slice(0, Math.min(MAX_PANELS, room))
    const most = Math.min(MAX_JUDGED, Math.floor(room / Math.max(1, panels.length)))
    const mostBehind = Math.min(MAX_BEHIND, Math.ceil(limits.view / 8))
    const furthestBehind = rankingOf(`behind/${log.head.hash}`, '', undefined, undefined, mostBehind)
    const panelOf = ({ filter, firstWave, ...own }: WatchedPanels['panels'][number]): Ranking => {
      const panel = { ...this.#panelOf(own, filter, most), firstWave: isOfLowest(filter) ? firstWave : undefined }
      const known = this.#rankings.find((one) => isOf(one, own, filter))
      if (known === undefined) return panel
      // Its peers are no news again because of another upgrade, which may only leave it less room, or bring the version that it waits for.
      const { judged } = panel
      // A new name of the class may choose another branch of the schedule.
      known.firstWave = panel.firstWave
      if (known.most === most && known.judged?.entry === judged?.entry) return known
      return { ...known, judged, most, isStale: true }
    }
    return [...panels.map(panelOf), furthestBehind]
  }

  #panelOf(own: Judged, filter: Filter, most: number): Ranking {
    return rankingOf(own.entry.hash, own.object, filter, this.#judgedBy(own, filter), most)
  }

  /** Ranks the records of the view, after the log, a statement or an eviction changed which of them fit. */
  #search(one: Ranking): void {
    const before = one.ranked
    one.ranked = []
    one.isStale = false
    for (const { record } of this.#view.all()) {
      const place = this.#rank(record, one)
      if (place !== undefined) one.ranked.push(candidate(record, place, one.judged))
    }
    one.ranked.sort((a, b) => a.place - b.place)
    if (one.ranked.length > 0) this.#noteMember(one)
    const pinned = pinnedBy(one)
    if (pinned.length === Math.min(before.length, one.most) && pinned.every((peer, at) => peer === before[at]!.peer))
      return
    this.#pinned = undefined
    // If no peer is left, such as after an exclusion, no other one is waited for.
    if (pinned.length > 0) one.since = undefined
  }

  /** Returns whether the peer is pinned now. */
  #insert(one: Ranking, record: PeerRecord, place: number): boolean {
    const { ranked, most } = one
    const at = firstAbove(ranked, place)
    ranked.splice(at, 0, candidate(record, place, one.judged))
    this.#noteMember(one)
    if (at >= most) return false
    one.since = undefined
    // In a large fleet hundreds of peers are pinned in turn, until the lowest are known.
    this.#pinned?.add(record.peer)
    const displaced = ranked[most]?.peer
    if (displaced !== undefined && !this.#rankings.some((other) => this.#pins(other, displaced)))
      this.#pinned?.delete(displaced)
    return true
  }

  #pins(one: Ranking, peer: string): boolean {
    const at = this.#indexIn(one, peer)
    return at >= 0 && at < one.most
  }

  #noteMember(one: Ranking): void {
    if (one.isNoted || one.filter?.by !== 'label') return
    one.isNoted = true
    this.#named.note(one.salt, one.object, filterKey(one.filter))
  }

  #remove(one: Ranking, at: number): void {
    const { ranked, most } = one
    const judged = countJudged(one)
    ranked.splice(at, 1)
    if (at >= most) return
    if (one.filter !== undefined && ranked.length >= most) {
      // Another peer is pinned now. The next search finds it, and that it is news.
      ranked.length = most - 1
      one.isStale = true
    }
    if (at < judged) this.#announceNext(one, judged - 1)
    one.since = undefined
    this.#pinned = undefined
  }

  /** A peer is judged in place of another one. What it showed before was no news, so others may not know it. */
  #announceNext(one: Ranking, at: number): void {
    const next = one.ranked[at]
    if (next !== undefined && isJudgedAt(one, at) && isNews('waits', next.state, one.filter))
      this.#announce(one, next.peer)
  }
}

/** Whether it is the panel of an upgrade by this filter. */
const isOf = ({ salt, object, filter }: Ranking, own: Judged, wanted: Filter): boolean =>
  salt === own.entry.hash &&
  object === own.object &&
  filter !== undefined &&
  (filter === wanted || filterKey(filter) === filterKey(wanted))

/** The index of the first candidate with a higher place; the length if there is none. */
function firstAbove(ranked: readonly Candidate[], place: number): number {
  let low = 0
  for (let high = ranked.length; low < high; ) {
    const middle = (low + high) >> 1
    if (ranked[middle]!.place > place) high = middle
    else low = middle + 1
  }
  return low
}

const pinnedBy = ({ ranked, most }: Ranking): readonly string[] => ranked.slice(0, most).map(({ peer }) => peer)

function rankingOf(
  salt: string,
  object: string,
  filter: Filter | undefined,
  judged: Judged | undefined,
  most: number
): Ranking {
  const empty = { ranked: [], isNoted: false, isStale: true, since: undefined }
  return { salt, object, filter, judged, most, firstWave: undefined, ...empty }
}

/** Whether a schedule judges by the peer at this index, or soon may. Of a panel for a first wave more peers are pinned than are in it. */
function isJudgedAt({ ranked, most, firstWave }: Ranking, at: number): boolean {
  if (at < 0 || at >= most) return false
  if (firstWave === undefined || at < firstWave.count + NEXT_IN_LINE) return true
  return ranked[at]!.place * MILLION < firstWave.perMillion
}

/** How many of the ranked peers a schedule judges by, or soon may: the lowest. */
function countJudged(one: Ranking): number {
  const last = one.ranked.findIndex((_, at) => !isJudgedAt(one, at))
  return last < 0 ? one.ranked.length : last
}

/** A panel by place waits alike for peers that know of the upgrade and for those that do not. */
function isNews(before: VersionState, now: VersionState, filter: Filter | undefined): boolean {
  const isWaiting = (shown: VersionState): boolean => shown === 'waits' || shown === 'behind'
  return before !== now && (filter?.by !== 'place' || !isWaiting(before) || !isWaiting(now))
}

const isOfLowest = (filter: Filter): boolean => filter.by === 'place' && filter.from === 0 && filter.to === MILLION

const BEHIND = { state: 'behind', reason: '' } as const

function candidate(record: PeerRecord, place: number, judged: Judged | undefined): Candidate {
  const { state, reason } = judged === undefined ? BEHIND : statusIn(record, judged.object, judged.entry)
  return { peer: record.peer, place, state, reason }
}

/** The most versions by which an object is behind the newest; one without state needs no version but the newest. */
function versionsBehind(record: PeerRecord, schema: Schema): number {
  let most = 0
  if (hasLeft(record)) return most
  for (const object in record.objects) {
    const { version } = record.objects[object]!
    if (version === 0) continue
    const versions = schema.versions(object)
    let behind = 0
    while (behind < versions.length && versions[versions.length - 1 - behind]!.version > version) behind += 1
    most = Math.max(most, behind)
  }
  return most
}

/** Upgrades whose places are kept, and peers of each: some megabytes at most. */
const [MAX_SALTS, MAX_PLACES] = [8, 32_768]

interface Hashing {
  hash53(text: string): number
}

/** By salt and peer, the newest salt last. Peers of one process share the authority, and with it the places. */
const PLACES = new WeakMap<Hashing, Map<string, Map<string, number>>>()

/** @param salt the hash of the upgrade's entry */
export function placeOf(authority: Hashing, salt: string, peer: string): number {
  const places = placesFor(authority, salt)
  const known = places.get(peer)
  if (known !== undefined) return known
  const place = authority.hash53(`${salt}/${peer}`) / 2 ** 53
  if (places.size < MAX_PLACES) places.set(peer, place)
  return place
}

function placesFor(authority: Hashing, salt: string): Map<string, number> {
  const bySalt = PLACES.get(authority) ?? new Map<string, Map<string, number>>()
  const known = bySalt.get(salt)
  if (known !== undefined) return known
  if (bySalt.size === 0) PLACES.set(authority, bySalt)
  if (bySalt.size === MAX_SALTS) bySalt.delete(bySalt.keys().next().value!)
  const places = new Map<string, number>()
  bySalt.set(salt, places)
  return places
}

const KEY = 'named'
/** More than the newest schedules of a log name together, since one names at most 16. */
const MAX_SETS = 256

/**
 * Which sets of peers that a schedule names by a label have had a member since the upgrade came (SPEC S47). It is durable: a peer
 * that starts again could not tell a set that lost its members from one that never had any, such as a misspelt label.
 */
export class NamedSets {
  /** Upgrades up to this version came under a release that took no notes: their sets count as known. `SelfRecord` persists it. */
  readonly before: number
  readonly #context: PeerContext
  /** Hashes of upgrade, object and set, the oldest first. */
  #known: readonly number[]

  /** @param snapshot what earlier steps persisted */
  constructor(context: PeerContext, snapshot: ReadonlyMap<string, unknown>) {
    this.#context = context
    this.#known = (snapshot.get(KEY) as number[] | undefined) ?? []
    const peer = snapshot.get('peer') as { notedAfter?: number } | undefined
    this.before = peer === undefined ? 0 : (peer.notedAfter ?? newestKeptEntry(snapshot))
  }

  /** A member is known. */
  note(entry: string, object: string, set: string): void {
    const hash = this.#hash(entry, object, set)
    if (this.#known.includes(hash)) return
    this.#known = [...this.#known, hash].slice(-MAX_SETS)
    this.#context.outbox.persist(KEY, this.#known)
  }

  has({ hash, version }: { hash: string; version: number }, object: string, set: string): boolean {
    return version <= this.before || this.#known.includes(this.#hash(hash, object, set))
  }

  #hash(entry: string, object: string, set: string): number {
    return this.#context.hash53(`${entry} ${object} ${set}`)
  }
}
