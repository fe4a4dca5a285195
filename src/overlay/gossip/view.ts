/**
 * The view: the newest signed record of each peer, reconciled by version vectors as in Scuttlebutt (SPEC O3). It holds a small fleet
 * completely. In a larger one it is bounded: `eviction.ts` says whose records are dropped.
 */

import { SetDigest } from '../../digest.ts'
import { MAX_GROUP_MEMBERS } from '../../names.ts'
import type { Generator } from '../../prng.ts'
import { SmallMap, SmallSet } from '../../small-map.ts'
import type { Roster } from '../../statements/statement-set.ts'
import type { SignedAnnex } from '../protocol/annex.ts'
import { BEYOND_VIEW, WITHIN_VIEW } from '../protocol/fleet-size.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { hasLeft, isNewer, type PeerRecord, type SignedRecord, type Stamp } from '../protocol/record.ts'
import { Annexes, type AnnexStamp, NO_ANNEXES } from './annexes.ts'
import type { Census } from './census.ts'
import { evictionRankOf, type Role, type Roles, rankOf, victimOf, worstStranger } from './eviction.ts'
import { JudgedPeers } from './judged-peers.ts'
import type { NamedSets } from './named-sets.ts'
import { hashOf, PeerTable } from './peer-table.ts'

/** Unknown peers that a full view accepts in an exchange, so that its sample changes. */
const STRANGERS_WHEN_FULL = 8
const MAX_TOMBSTONES = 1024
const NO_MEMBERS: ReadonlySet<string> = new Set()

/**
 * Stores the newest verified record and annex of each known peer, and decides which of them fit. It never holds more than `limits.view`
 * records. The digest, the pinned peers (`judged`) and `context.fleet` always reflect exactly the stored records.
 */
export class View {
  readonly #context: PeerContext
  readonly #census: Census
  readonly named: NamedSets
  /** Their records are pinned: stored and sent before others. */
  judged: JudgedPeers
  readonly #records = new PeerTable<SignedRecord>()
  /** Peers that became known to a full view when a version had failed on them: the records of others are offered far more rarely. */
  readonly #knownAsFailed = new SmallSet<string>()
  /** Stamps of dropped records, so that neighbours that hold them longer do not bring them back. */
  readonly #tombstones = new SmallMap<string, Stamp>()
  #annexes = NO_ANNEXES
  readonly #digest = new SetDigest()
  readonly #salt: number
  /** More peers are known than fit: of strangers only `limits.strangers` are stored. */
  #isLarge = false
  /** Strangers stored, as of the last count. */
  #strangers = 0
  /** Grows with every change. */
  changes = 0
  /** Members of the own group, for this roster and number of statements; undefined: to be listed again. */
  #group: { members: ReadonlySet<string>; roster: Roster | undefined; statements: number } | undefined

  constructor(context: PeerContext, census: Census, named: NamedSets) {
    this.#context = context
    this.#census = census
    this.named = named
    this.#salt = hashOf(context.self)
    this.judged = new JudgedPeers(context, this, named)
  }

  get size(): number {
    return this.#records.size
  }
  /** The fleet is larger than the view, as far as is known. */
  get isFull(): boolean {
    return this.#context.fleet === BEYOND_VIEW
  }
  /** Callers may change the view while they iterate: the list is replaced when a peer comes or goes. */
  all(): readonly SignedRecord[] {
    return this.#records.values
  }
  get(peer: string): PeerRecord | undefined {
    return this.signed(peer)?.record
  }
  signed(peer: string): SignedRecord | undefined {
    return this.#records.get(peer)
  }
  /** The latest sign of life of a peer, ms; 0 if unknown. */
  lastSeenAt(peer: string): number {
    return this.#records.lastSeenAt(peer)
  }
  get digest(): string {
    return this.#digest.text
  }
  get annexes(): Omit<Annexes, 'put' | 'drop'> {
    return this.#annexes
  }

  /** Other members of the own group: those of the newest roster, then peers whose records name the group. */
  get groupMembers(): ReadonlySet<string> {
    const { group, statements } = this.#context
    if (group === null) return NO_MEMBERS
    const known = this.#group
    if (known?.statements === statements.size) return known.members
    const roster = statements.roster(group, statements.newestRoster(group))
    // Most statements that arrive while a fleet forms are rosters of other groups.
    const members = known !== undefined && known.roster === roster ? known.members : this.#listMembers(group, roster)
    this.#group = { members, roster, statements: statements.size }
    return members
  }

  #listMembers(group: string, roster: Roster | undefined): Set<string> {
    const members = new Set(roster?.members ?? [])
    for (const { record } of this.all())
      if (record.group === group && !hasLeft(record) && members.size < MAX_GROUP_MEMBERS) members.add(record.peer)
    members.delete(this.#context.self)
    return members
  }

  /** An unbiased sample, for shares of the fleet: without peers that are known only because a version failed on them. */
  sample(): PeerRecord[] {
    const biased = this.knownAsFailed()
    return this.all().flatMap(({ record }) => (biased.has(record.peer) ? [] : [record]))
  }

  /**
   * Peers that are known only because a version failed on them, so that they say nothing of a share of the fleet: they were offered for
   * that, or they stayed for it when other strangers of their rank were evicted.
   */
  knownAsFailed(): ReadonlySet<string> {
    const found = new Set(this.#knownAsFailed)
    const worst = found.size === 0 ? undefined : this.#worstStranger(false)
    if (worst === undefined) return found
    const most = evictionRankOf(worst, this.#salt)
    for (const { record, hasFailed } of this.all())
      if (hasFailed && rankOf(record.peer, this.#salt) > most && this.#isStranger(record)) found.add(record.peer)
    return found
  }

  // ---- what is stored

  /** Stores a verified record if it is newer. @param seenAt the latest sign of life of its peer, ms */
  put(signed: SignedRecord, seenAt: number): boolean {
    const { record, stamp } = signed
    const known = this.signed(record.peer)
    if (known === undefined) return this.#add(signed, seenAt)
    if (!isNewer(stamp, known.stamp)) return false
    this.#digest.remove(known.weight)
    if (record.incarnation !== known.record.incarnation) this.#annexes.drop(record.peer)
    if (record.group !== known.record.group || hasLeft(record) !== hasLeft(known.record)) this.#group = undefined
    if (hasLeft(record)) this.#census.onRemoved(this.#context.time)
    this.#store(signed, seenAt)
    return true
  }

  #add(signed: SignedRecord, seenAt: number): boolean {
    const { record, stamp } = signed
    if (this.#isForgettable(record) || this.#isTombstoned(stamp) || !this.#admits(signed)) return false
    this.#tombstones.delete(record.peer)
    const isUsual = !this.isFull || !signed.hasFailed || this.#isKept(record)
    if (record.group === this.#context.group) this.#group = undefined
    this.#store(signed, seenAt)
    if (!isUsual && !this.judged.isAwaited(record.peer)) this.#knownAsFailed.add(record.peer)
    if (this.#isStranger(record)) this.#strangers += 1
    this.#bound()
    return this.#records.has(record.peer)
  }

  #store(signed: SignedRecord, seenAt: number): void {
    const { record, weight } = signed
    this.#records.set(record.peer, signed, seenAt)
    this.#digest.add(weight)
    // Components know this peer's own state; only a group, or a schedule that judges peers, looks at its record.
    const isSeen = record.peer !== this.#context.self || record.group !== null || this.judged.mayCountSelf
    if (isSeen) this.#note()
    else this.changes += 1
    this.judged.onStored(record)
  }

  /** Stores a verified annex if it is newer, and its peer's record is of the same incarnation (SPEC O29). */
  putAnnex(signed: SignedAnnex): boolean {
    const { peer, incarnation } = signed.annex
    const record = this.get(peer)
    if (record?.incarnation !== incarnation) return false
    if (this.#annexes === NO_ANNEXES) this.#annexes = new Annexes()
    if (!this.#annexes.put(signed)) return false
    this.#note()
    return true
  }

  /**
   * What a peer holds of a fleet larger than its view after a long time (SPEC M32): the records of its neighbours, and as many strangers as
   * it stores, those that it prefers. Until then it holds its own record alone, and nothing has failed.
   */
  fill(neighbours: readonly SignedRecord[], strangers: readonly SignedRecord[], seenAt: number): void {
    const { limits } = this.#context
    const room = Math.max(0, Math.min(limits.strangers, limits.view - 1 - neighbours.length))
    const ranked = strangers.toSorted((a, b) => evictionRankOf(a, this.#salt) - evictionRankOf(b, this.#salt))
    const preferred = ranked.slice(0, room)
    for (const one of [...neighbours, ...preferred]) {
      this.#records.set(one.record.peer, one, seenAt)
      this.#digest.add(one.weight)
    }
    this.#strangers = preferred.length
    this.#isLarge = true
    this.#noteSize()
    this.judged.invalidate()
    this.#note()
  }

  /** Records a sign of life of a peer. Returns its record. @param at ms */
  markSeen(peer: string, at: number): PeerRecord | undefined {
    return this.#records.markSeen(peer, at)?.record
  }

  /** Drops a record. Only a newer one of its peer is accepted again. */
  drop(peer: string): void {
    const known = this.signed(peer)
    if (known === undefined) return
    if (!hasLeft(known.record)) this.#census.onRemoved(this.#context.time)
    this.#tombstones.set(peer, known.stamp)
    if (this.#tombstones.size > MAX_TOMBSTONES) this.#tombstones.delete(this.#tombstones.keys().next().value!)
    this.#remove(known)
  }

  #isTombstoned(stamp: Stamp): boolean {
    const dropped = this.#tombstones.get(stamp[0])
    return dropped !== undefined && !isNewer(stamp, dropped)
  }

  /** An operator said that some peer is gone: it is counted no more. */
  onWrittenOff(): void {
    this.#census.onRemoved(this.#context.time)
  }

  /** The peer with the oldest sign of life, if that was before `before`, ms, and the record may be dropped. */
  longestSilent(before: number): string | undefined {
    return this.#findLongestSilent(before).peer
  }

  /** The oldest sign of life of a peer whose record may be dropped, ms; Infinity if there is none. */
  get oldestLastSeen(): number {
    return this.#findLongestSilent(Number.POSITIVE_INFINITY).seenAt
  }

  #findLongestSilent(before: number): { peer: string | undefined; seenAt: number } {
    let found: { peer: string | undefined; seenAt: number } = { peer: undefined, seenAt: before }
    for (const { record } of this.all()) {
      const seenAt = this.lastSeenAt(record.peer)
      if (seenAt >= found.seenAt || record.peer === this.#context.self || this.#isKept(record)) continue
      found = { peer: record.peer, seenAt }
    }
    return found
  }

  // ---- the bound

  get #roles(): Roles {
    return { pinned: this.judged.pinned, of: (record) => this.#roleOf(record) }
  }

  #roleOf(record: PeerRecord): Role {
    if (record.peer === this.#context.self) return 'self'
    if (this.#isMember(record)) return 'member'
    if (this.#context.isNeighbour(record.peer)) return 'neighbour'
    return this.judged.has(record.peer) ? 'pinned' : 'stranger'
  }

  #isStranger(record: PeerRecord): boolean {
    return this.#roleOf(record) === 'stranger'
  }

  /** Peers that only claim to be of the group fill what the roster leaves free. */
  #isMember({ peer, group }: PeerRecord): boolean {
    if (group === null || group !== this.#context.group) return false
    // One less, since this peer is a member too.
    return this.groupMembers.has(peer) || this.groupMembers.size < MAX_GROUP_MEMBERS - 1
  }

  /** Whether a record is never evicted for that of a stranger or a pinned peer. */
  #isKept(record: PeerRecord): boolean {
    return this.#context.isNeighbour(record.peer) || this.#isMember(record)
  }

  /** A peer that left is of interest only to its neighbours and its group, whose permits its last record returns (SPEC O12, P3). */
  #isForgettable(record: PeerRecord): boolean {
    return hasLeft(record) && !this.#isKept(record)
  }

  /** Whether the record of a peer that is unknown here is stored, perhaps in place of another one. */
  #admits(signed: SignedRecord): boolean {
    const { record } = signed
    const { self, limits } = this.#context
    if (record.peer === self || this.#isKept(record)) return true
    const isFull = this.size >= limits.view
    if (!isFull && (!this.#isLarge || this.#strangers < limits.strangers)) return true
    // Only strangers are evicted for a pinned record, not neighbours or members of the group.
    if (this.judged.wants(record)) return !isFull || this.#hasStranger() || this.#makesStranger(record)
    const worst = this.#worstStranger()
    return worst !== undefined && evictionRankOf(signed, this.#salt) < evictionRankOf(worst, this.#salt)
  }

  /** Whether this record would be pinned in place of one that may be evicted then. */
  #makesStranger(record: PeerRecord): boolean {
    const { self } = this.#context
    return this.judged.replaces(record, (peer) => peer !== self && !this.#isKept(this.get(peer)!))
  }

  /** Evicts what exceeds the bounds after a record was added. */
  #bound(): void {
    const { view, strangers } = this.#context.limits
    if (this.size > view) {
      this.#isLarge = true
      this.#evict()
    } else if (this.size < strangers / 2) this.#isLarge = false
    this.#noteSize()
    if (!this.#isLarge || this.#strangers <= strangers) return
    for (let excess = this.#countStrangers() - strangers; excess > 0; excess--) this.#remove(this.#worstStranger()!)
  }

  #evict(): void {
    const victim = victimOf(this.#records, this.#salt, this.#roles)
    if (victim !== undefined) this.#remove(victim)
  }

  #worstStranger(mayHaveFailed = true): SignedRecord | undefined {
    return worstStranger(this.#records, this.#salt, this.#roles, mayHaveFailed)
  }

  #hasStranger(): boolean {
    return this.all().some(({ record }) => this.#isStranger(record))
  }

  #countStrangers(): number {
    this.#strangers = this.all().filter(({ record }) => this.#isStranger(record)).length
    return this.#strangers
  }

  #remove({ record, weight }: SignedRecord): void {
    this.#digest.remove(weight)
    this.#annexes.drop(record.peer)
    if (record.group === this.#context.group) this.#group = undefined
    this.#records.delete(record.peer)
    this.#knownAsFailed.delete(record.peer)
    this.#noteSize()
    this.judged.onRemoved(record.peer)
    if (this.#isStranger(record)) this.#strangers -= 1
    this.#note()
  }

  #noteSize(): void {
    const isBeyond = this.#isLarge || this.size >= this.#context.limits.view
    this.#context.fleet = isBeyond ? BEYOND_VIEW : WITHIN_VIEW
  }

  #note(): void {
    this.changes += 1
    this.#context.report('view')
  }

  // ---- what neighbours exchange

  /** The version vector: ⟨peer, incarnation, counter⟩ of all records. */
  vector(): SignedRecord['stamp'][] {
    return this.all().map(({ stamp }) => stamp)
  }

  /** How many records of unknown peers a neighbour may send. */
  get room(): number {
    const { view, strangers } = this.#context.limits
    const free = this.#isLarge ? strangers - this.#countStrangers() : view - this.size
    return Math.max(free, STRANGERS_WHEN_FULL)
  }

  /**
   * The delta for a neighbour's vector: newer records, and a sample of at most `room` records of peers that it does not name. Pinned
   * records are always in it; if `room` is 0, failures are too.
   */
  newerThan(vector: readonly Stamp[], room: number, generator: Generator): SignedRecord[] {
    const theirs = new Map(vector.map((stamp) => [stamp[0], stamp]))
    const fresher: SignedRecord[] = []
    const pinned: SignedRecord[] = []
    const others: SignedRecord[] = []
    const judged = this.judged.pinned
    for (const signed of this.all()) {
      const { record, stamp, hasFailed } = signed
      const known = theirs.get(record.peer)
      if (known !== undefined) {
        if (isNewer(stamp, known)) fresher.push(signed)
      } else if (hasLeft(record)) {
        // Not left to the sample: they are few, and their peers will not send them again.
        if (!this.#isForgettable(record)) fresher.push(signed)
      } else if (judged.has(record.peer) || (room === 0 && hasFailed)) pinned.push(signed)
      else others.push(signed)
    }
    const left = Math.max(0, room - pinned.length)
    return fresher.concat(pinned, others.length <= left ? others : generator.sample(others, left))
  }

  /** The stamps, of these peers, that neighbours need soon: of the own record, pinned ones, failures, and peers that left. */
  urgentStamps(peers: readonly string[]): SignedRecord['stamp'][] {
    return peers.flatMap((peer) => {
      const signed = this.signed(peer)
      if (signed === undefined) return []
      const isUrgent =
        peer === this.#context.self || signed.hasFailed || hasLeft(signed.record) || this.judged.has(peer)
      return isUrgent ? [signed.stamp] : []
    })
  }

  /** The stamps stored here for records of which `named` has newer ones; counter 0 where none is stored. */
  olderThan(named: readonly Stamp[]): SignedRecord['stamp'][] {
    const found: SignedRecord['stamp'][] = []
    for (const theirs of named) {
      const known = this.signed(theirs[0])
      if (known === undefined) {
        if (!this.#isTombstoned(theirs)) found.push([theirs[0], 0, 0])
      } else if (isNewer(theirs, known.stamp)) found.push(known.stamp)
    }
    return found
  }

  /** Stored records that are newer than those named, each once. */
  newerOf(named: readonly Stamp[]): SignedRecord[] {
    const found = new Set<SignedRecord>()
    for (const theirs of named) {
      const known = this.signed(theirs[0])
      if (known !== undefined && isNewer(known.stamp, theirs)) found.add(known)
    }
    return [...found]
  }

  /** Whether a neighbour's vector names a newer record that this view would store. */
  lacks(vector: readonly Stamp[]): boolean {
    const { keepsEveryRecord } = this.#context.fleet
    return vector.some((theirs) => {
      const known = this.signed(theirs[0])
      if (known === undefined) return keepsEveryRecord && !this.#isTombstoned(theirs)
      return isNewer(theirs, known.stamp)
    })
  }

  /** Whether a neighbour's vector names a newer annex that this view would store. */
  lacksAnnex(records: readonly Stamp[], annexes: readonly AnnexStamp[]): boolean {
    return this.#annexes.lacks(records, annexes, ([peer, incarnation]) => this.get(peer)?.incarnation === incarnation)
  }

  /** What a new neighbour of the own group needs: the own record, and those of members that left, which return their permits. */
  forGroup(): SignedRecord[] {
    const { self } = this.#context
    return this.all().filter(({ record }) => record.peer === self || (hasLeft(record) && this.#isKept(record)))
  }
}
