/** A panel is a set of peers whose state a schedule depends on, such as the canaries, a wave or a domain (SPEC O9, S7). */
import type { Candidate, Filter, VersionState } from '../../schedule/peer-sample.ts'
import { type FirstWave, filterKey, MILLION } from '../../schedule/schedule.ts'
import { isMeantFor } from '../../schedule/selected-peers.ts'
import type { StatementSet } from '../../statements/statement-set.ts'
import type { ClassUpgrade, Entry } from '../../upgrade/manifest.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { hasLeft, isWrittenOff, type PeerRecord } from '../protocol/record.ts'
import { statusInCohort } from '../protocol/version-status.ts'
import type { NamedSets } from './named-sets.ts'
import { placeIn } from './places.ts'
import { type PinListener, Ranking, type Records } from './ranking.ts'
import { findIndependent } from './reachable-panel.ts'
import type { Judged } from './watched-upgrades.ts'

/** This many peers just beyond the first wave are awaited as if they were in it, because they replace any members that leave. */
const NEXT_IN_LINE = 4
const NO_PEERS: never[] = []

/** The records that a schedule judges in place of those in the view, by peer. */
export type ReportedRecords = ReadonlyMap<string, { readonly record: PeerRecord }>

export interface PanelListener extends PinListener {
  readonly named: NamedSets
  /** Other peers need the record of this peer soon. */
  onNews(peer: string): void
}

/** Most fleets have no statement that removes a peer, and this test is much cheaper than `isWrittenOff`. */
export const mayWriteOff = (statements: StatementSet): boolean =>
  statements.mayHave('leave') || statements.mayHave('exclude')

export const findUpgrade = (log: PeerContext['log'], { entry, object }: Judged): ClassUpgrade | undefined =>
  log.schemaOf(entry.hash).at(object, entry.version)?.upgrade

/** A peer counts for an object's schedules if it hosts the object, has not left, and was not removed by an operator. */
export function countsFor(object: string, record: PeerRecord, statements: StatementSet): boolean {
  if (record.objects[object] === undefined || hasLeft(record)) return false
  return !mayWriteOff(statements) || !isWrittenOff(record, statements)
}

/** The last candidate that each record has given. The panels of an upgrade share it, and so do simulated peers. */
const CANDIDATES = new WeakMap<PeerRecord, Judged & { readonly candidate: Candidate }>()

/**
 * Ranks the peers that match one filter of one upgrade's schedule, and reports the *news* among their records (O9). A record is
 * news if its peer becomes pinned, if a pinned peer no longer matches, or if an awaited peer changes its state. The *awaited*
 * peers are the peers that a schedule judges or may soon judge. They are a prefix of the pinned peers. The two lists differ
 * only in a panel from which a first wave is taken.
 *
 * A peer's place in a panel never changes, so a new record can only add the peer, remove it, or change its state.
 */
export class PanelRanking extends Ranking {
  /** The time since which a schedule has seen the same pinned peers (S8). A change clears it, and the next evaluation sets it. */
  settledSince: number | undefined
  readonly #listener: PanelListener
  readonly #entry: Entry
  readonly #object: string
  readonly #filter: Filter
  /** The version that the peers are compared with. It is undefined while the upgrade log lacks the class that the filter names. */
  #subject: Judged | undefined
  #firstWave: FirstWave | undefined
  /** The upgrade, if its hosts are independent. Any pinned host may then have to replace an offline canary (S54). */
  #independent: ClassUpgrade | undefined

  /** The upgrade of the subject. Only the hosts for which it is meant are members (S66). */
  #upgrade: ClassUpgrade | undefined

  /** The panel is empty until `configure` is called. */
  constructor(context: PeerContext, listener: PanelListener, { entry, object }: Judged, filter: Filter) {
    super(context, listener, entry.hash, 0)
    this.#listener = listener
    this.#entry = entry
    this.#object = object
    this.#filter = filter
  }

  isOf({ entry, object }: Judged, filter: Filter): boolean {
    if (entry.hash !== this.salt || object !== this.#object) return false
    return filter === this.#filter || filterKey(filter) === filterKey(this.#filter)
  }

  /**
   * Adapts the panel to the upgrade log. A later entry may reduce the panel's capacity, or add the version that the panel's
   * filter names.
   */
  configure(own: Judged, limit: number, firstWave?: FirstWave): this {
    const filter = this.#filter
    const subject =
      filter.by === 'class' ? this.context.log.schemaOf(this.salt).lineageAt(filter.class, filter.version) : own
    if (limit !== this.limit || subject?.entry !== this.#subject?.entry) this.isStale = true
    this.#subject = subject
    this.#upgrade = subject && findUpgrade(this.context.log, subject)
    this.limit = limit
    this.#independent = filter.by === 'class' ? undefined : findIndependent(this.context.log, own)
    this.#firstWave = filter.by === 'place' && filter.from === 0 && filter.to === MILLION ? firstWave : undefined
    return this
  }

  /**
   * The peers that a schedule sees. These are the pinned peers or, in a panel that selects by label, all matching peers in the
   * view.
   */
  get members(): readonly Candidate[] {
    return this.#subject === undefined ? NO_PEERS : this.ranked
  }

  protected override get room(): number {
    return this.#filter.by === 'label' ? Number.POSITIVE_INFINITY : this.limit
  }

  /** Returns the members as stored reports show them (S58). A report adds a host only to hold the version back, and never lets it soak. */
  withReported(reported: ReportedRecords | undefined): readonly Candidate[] {
    if (reported === undefined || this.#filter.by === 'class') return this.members
    let { members } = this
    for (const [peer, { record }] of reported) {
      const place = this.#placeIn(record)
      if (place === undefined) continue
      const candidate = this.candidateOf(record, place)
      const others = members.filter((one) => one.peer !== peer)
      const isFaulty = candidate.state === 'failed' || candidate.state === 'sick'
      const isRetried = isWaiting(candidate.state) && others.length < members.length
      if (isFaulty || isRetried) members = [...others, candidate].sort((a, b) => a.place - b.place)
    }
    return members
  }

  get awaited(): string[] {
    return this.ranked.slice(0, this.#countAwaited()).map(({ peer }) => peer)
  }

  awaits(peer: string): boolean {
    return this.#isAwaitedAt(this.indexOf(peer))
  }

  protected override findPlace(peer: string): number {
    return placeIn(this.context.authority, this.#entry, peer)
  }

  protected rank(record: PeerRecord): number | undefined {
    const counts = this.#subject !== undefined && countsFor(this.#subject.object, record, this.context.statements)
    return counts ? this.#placeIn(record) : undefined
  }

  /** Returns the place of a host that matches the filter, whether or not it is still a member. */
  #placeIn(record: PeerRecord): number | undefined {
    const filter = this.#filter
    if (filter.by === 'label' && !filter.values.includes(record.labels[filter.label] ?? '')) return undefined
    if (!this.#includes(record)) return undefined
    const place = this.ownPlaceOf(record.peer)
    const isOutside = filter.by === 'place' && (place * MILLION < filter.from || place * MILLION >= filter.to)
    return isOutside ? undefined : place
  }

  /** A peer that waits for another class may call any host that runs it, even one that has lost its place. */
  #includes(record: PeerRecord): boolean {
    if (this.#upgrade === undefined || isMeantFor(this.#upgrade, record)) return true
    return this.#filter.by === 'class' && (record.objects[this.#subject!.object]?.version ?? 0) > 0
  }

  protected candidateOf(record: PeerRecord, place: number): Candidate {
    const { object, entry } = this.#subject!
    const known = CANDIDATES.get(record)
    if (known?.entry === entry && known.object === object && known.candidate.place === place) return known.candidate
    const { state, reason } = statusInCohort(record, object, entry)
    const candidate = { peer: record.peer, place, state, reason }
    CANDIDATES.set(record, { object, entry, candidate })
    return candidate
  }

  update(record: PeerRecord): void {
    const at = this.indexOf(record.peer)
    const place = this.rank(record)
    if (at >= 0 && place !== undefined) {
      const before = this.ranked[at]!.state
      this.ranked[at] = this.candidateOf(record, place)
      this.#reportChange(at, before)
    } else if (at >= 0) {
      this.removeAt(at)
      // Report the record as news, because other peers keep waiting for this peer until they see that it no longer matches the
      // filter.
      if (at < this.limit) this.#listener.onNews(record.peer)
    } else if (place !== undefined) {
      const isPinned = this.insert(record, place)
      if (this.ranked.length === 1) this.#noteMember()
      if (!isPinned) return
      this.settledSince = undefined
      this.#listener.onNews(record.peer)
    }
  }

  protected override removeAt(at: number): void {
    const awaited = this.#countAwaited()
    super.removeAt(at)
    if (at >= this.limit) return
    this.settledSince = undefined
    if (this.ranked.length >= this.limit) {
      // Another peer moves up and becomes pinned. That peer is omitted here, so that `refresh` finds it and reports it as news.
      this.ranked.length = this.limit - 1
      this.isStale = true
    }
    // Another peer moves up and becomes awaited. Its earlier changes were not announced, so other peers may not know them.
    if (at < awaited && awaited <= this.ranked.length) this.#reportChange(awaited - 1, 'waits')
  }

  override refresh(view: Records): void {
    const before = this.ranked.slice(0, this.limit)
    const positions = new Map(before.map(({ peer }, at) => [peer, at]))
    const awaitedBefore = this.#countAwaited()
    this.search(view)
    for (const [at, peer] of this.pinned.entries()) {
      const last = positions.get(peer)
      if (last === undefined) this.#listener.onNews(peer)
      else this.#reportChange(at, last < awaitedBefore ? before[last]!.state : 'waits')
    }
  }

  /** Unlike `refresh`, this reports no news. */
  override search(view: Records): boolean {
    const hasChanged = super.search(view)
    if (this.ranked.length === 0) return hasChanged
    this.#noteMember()
    // An empty panel stays settled, for example after an exclusion, because there is no peer to wait for.
    if (hasChanged) this.settledSince = undefined
    return hasChanged
  }

  /** Reports the peer at an index if it is awaited, and its state differs from `before` in a way that matters to the schedule. */
  #reportChange(at: number, before: VersionState): void {
    const { peer, state } = this.ranked[at]!
    // In a panel that selects by place, it matters only among independent hosts whether a waiting peer knows of the upgrade.
    const ignoresKnowledge = this.#filter.by === 'place' && this.#independent === undefined
    const isAlike = state === before || (ignoresKnowledge && isWaiting(before) && isWaiting(state))
    if (!isAlike && this.#isAwaitedAt(at)) this.#listener.onNews(peer)
  }

  #isAwaitedAt(at: number): boolean {
    if (at < 0 || at >= this.limit) return false
    if (this.#independent !== undefined) return true
    const wave = this.#firstWave
    return wave === undefined || at < wave.count + NEXT_IN_LINE || this.ranked[at]!.place * MILLION < wave.perMillion
  }

  #countAwaited(): number {
    const first = this.ranked.findIndex((_, at) => !this.#isAwaitedAt(at))
    return first < 0 ? this.ranked.length : first
  }

  #noteMember(): void {
    if (this.#filter.by === 'label') this.#listener.named.note(this.salt, this.#object, filterKey(this.#filter))
  }
}

const isWaiting = (state: VersionState): boolean => state === 'waits' || state === 'behind'
