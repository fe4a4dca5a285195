/**
 * The view holds the newest signed record of each known peer, and is reconciled with digests as in Scuttlebutt (SPEC
 * O3). It holds every record of a small fleet. In a larger fleet it is bounded, and `eviction.ts` decides which records are
 * evicted. A *stranger* is a peer that is not a neighbour, not in this peer's group, and not pinned for a schedule.
 */

import { setBounded } from '../../caches.ts'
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
import { chooseVictim, evictionRankOf, type Roles, rankOf, type ViewRole, worstStranger } from './eviction.ts'
import { JudgedPeers } from './judged-peers.ts'
import type { NamedSets } from './named-sets.ts'
import { hashOf, PeerTable } from './peer-table.ts'
import type { Sighting } from './sighting.ts'

/** The number of unknown peers that a view at capacity still accepts in each exchange, so that its sample keeps changing. */
const STRANGERS_WHEN_FULL = 8
const MAX_TOMBSTONES = 1024
const NO_MEMBERS: ReadonlySet<string> = new Set()

const hasSameMembership = (a: PeerRecord, b: PeerRecord): boolean =>
  a.incarnation === b.incarnation && a.left === b.left && a.obeyed === b.obeyed

/**
 * Stores the newest verified record and annex of each known peer, and decides which of them fit. It never holds more than `limits.view`
 * records. The digest, the pinned peers (`judged`) and `context.fleet` always reflect exactly the stored records.
 */
export class View {
  readonly #context: PeerContext
  readonly #census: Census
  readonly named: NamedSets
  /** The peers whose records are pinned, which means that they are stored and sent before other records. */
  judged: JudgedPeers
  readonly #records = new PeerTable<SignedRecord, SignedAnnex>()
  /**
   * The peers that were admitted with a failed version while the view was at capacity. Records with a failure are offered far
   * more often than others, so they bias the sample.
   */
  readonly #knownAsFailed = new SmallSet<string>()
  /** The stamps of dropped records. They prevent a dropped record from being stored again if a neighbour sends its own copy. */
  readonly #tombstones = new SmallMap<string, Stamp>()
  #annexes = NO_ANNEXES
  readonly #digest = new SetDigest()
  readonly #salt: number
  /** Whether the view has overflowed. If so, at most `limits.strangers` strangers are stored. */
  #isLarge = false
  /** The approximate number of stored strangers. `#countStrangers` corrects it. */
  #strangers = 0
  /** A counter that increases with every change. */
  changes = 0
  /** Increases when a peer is added, removed, restarts or leaves, and with each annex. The progress of objects does not count. */
  peerChanges = 0
  /** The cached members of this peer's group, with the roster and the number of statements from which they were computed. */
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
  /** Whether the fleet is known to be larger than the view. */
  get isFull(): boolean {
    return this.#context.fleet === BEYOND_VIEW
  }
  /** Whether a record has had to make room for another one. A fleet of exactly the view's size is only full. */
  get hasOverflowed(): boolean {
    return this.#isLarge
  }
  /** Callers may change the view while they iterate, because the array is replaced when a peer is added or removed. */
  all(): readonly SignedRecord[] {
    return this.#records.values
  }
  get(peer: string): PeerRecord | undefined {
    return this.signed(peer)?.record
  }
  signed(peer: string): SignedRecord | undefined {
    return this.#records.get(peer)
  }
  /** Returns the time of a peer's last sign of life, or 0 if the peer is unknown. */
  lastSeenAt(peer: string): number {
    return this.#records.lastSeenAt(peer)
  }
  /** Returns the wall-clock time of a peer's last sign of life, which is now for a connected peer, and 0 for an unknown one. */
  lastSeenTime(peer: string): number {
    const context = this.#context
    if (peer === context.self || context.isConnected(peer)) return context.unixTime()
    return this.#records.has(peer) ? context.timeAt(this.lastSeenAt(peer)) : 0
  }
  get digest(): string {
    return this.#digest.text
  }
  get annexes(): Omit<Annexes, 'put' | 'drop'> {
    return this.#annexes
  }

  /**
   * Compares the digests in a summary, and ignores annexes if it has none. The sender either does not support annexes, or will fetch
   * them in a round that it starts itself.
   */
  agreesWith({ records, annexes }: { records: string; annexes?: string | undefined }): boolean {
    return (annexes === undefined || annexes === this.#annexes.digest) && records === this.digest
  }

  /** The other members of this peer's group: first those in the newest roster, then the peers whose records name the group. */
  get groupMembers(): ReadonlySet<string> {
    const { group, statements } = this.#context
    if (group === null) return NO_MEMBERS
    const known = this.#group
    if (known?.statements === statements.size) return known.members
    const roster = statements.currentRoster(group)
    // While a fleet is forming, most new statements are the rosters of other groups, which do not affect this group's members.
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

  /** Returns an unbiased sample of the fleet. It omits the peers that are stored only because a version failed on them. */
  sample(): PeerRecord[] {
    const biased = this.knownAsFailed()
    return this.all().flatMap(({ record }) => (biased.has(record.peer) ? [] : [record]))
  }

  /**
   * Returns the peers that are stored only because a version failed on them: either their records were offered because of the
   * failure, or the failure saved them from eviction. These peers would bias a sample.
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

  /** Stores a verified record if it is newer. @param seenAt the time of the last sign of life from its peer */
  put(signed: SignedRecord, seenAt: number): boolean {
    const { record, stamp } = signed
    const known = this.signed(record.peer)
    if (known === undefined) return this.#add(signed, seenAt)
    if (!isNewer(stamp, known.stamp)) return false
    this.#digest.remove(known.weight)
    if (record.incarnation !== known.record.incarnation) this.#annexes.drop(record.peer)
    if (record.group !== known.record.group || hasLeft(record) !== hasLeft(known.record)) this.#group = undefined
    if (hasLeft(record)) this.#census.onRemoved(this.#context.time)
    if (record.peer !== this.#context.self && !hasSameMembership(known.record, record)) this.peerChanges += 1
    this.#store(signed, seenAt, known.record)
    return true
  }

  #add(signed: SignedRecord, seenAt: number): boolean {
    const { record, stamp } = signed
    if (this.#isForgettable(record) || this.#isTombstoned(stamp) || !this.admits(signed)) return false
    this.#tombstones.delete(record.peer)
    if (record.peer !== this.#context.self) this.peerChanges += 1
    const isUsual = !this.isFull || !signed.hasFailed || this.#isKept(record)
    if (record.group === this.#context.group) this.#group = undefined
    this.#store(signed, seenAt)
    if (!isUsual && !this.judged.isAwaited(record.peer)) this.#knownAsFailed.add(record.peer)
    if (this.#isStranger(record)) this.#strangers += 1
    this.#bound()
    return this.#records.has(record.peer)
  }

  #store(signed: SignedRecord, seenAt: number, previous?: PeerRecord): void {
    const { record, weight } = signed
    this.#records.set(record.peer, signed, seenAt)
    this.#digest.add(weight)
    // Other components read this peer's state directly, so its own record matters only to a group or to a schedule that counts
    // peers.
    const isSeen = record.peer !== this.#context.self || record.group !== null || this.judged.mayCountSelf
    if (isSeen) this.#note()
    else this.changes += 1
    this.judged.onStored(record, previous)
  }

  /** Stores a verified annex if it is newer and has the same incarnation as its peer's record (SPEC O29). */
  putAnnex(signed: SignedAnnex): boolean {
    const { peer, incarnation } = signed.annex
    const record = this.get(peer)
    if (record?.incarnation !== incarnation) return false
    if (this.#annexes === NO_ANNEXES) this.#annexes = new Annexes(this.#records)
    if (!this.#annexes.put(signed)) return false
    this.peerChanges += 1
    this.#note()
    return true
  }

  /**
   * Fills the view as it would be after a long time in a large fleet, with the neighbours and the lowest-ranked
   * strangers that fit. The view must contain only this peer's record, and no version may have failed.
   */
  fill(connected: readonly Sighting[], others: readonly Sighting[], seenAt: number): void {
    const { limits } = this.#context
    // A peer may have refused some of the connected peers as neighbours.
    const neighbours = connected.filter(({ signed }) => this.#isKept(signed.record))
    const strangers = [...connected.filter((one) => !neighbours.includes(one)), ...others]
    const room = Math.max(0, Math.min(limits.strangers, limits.view - 1 - neighbours.length))
    const ranked = strangers.map((one) => ({ one, rank: evictionRankOf(one.signed, this.#salt) }))
    ranked.sort((a, b) => a.rank - b.rank)
    const preferred = ranked.slice(0, room).map(({ one }) => one)
    // In the order of the table, each row is appended.
    const rows = [...neighbours, ...preferred].map((one) => ({ one, hash: hashOf(one.signed.record.peer) }))
    for (const { one } of rows.sort((a, b) => a.hash - b.hash)) {
      const { signed, annex } = one
      this.#records.set(signed.record.peer, signed, seenAt)
      this.#digest.add(signed.weight)
      if (annex !== undefined) this.putAnnex(annex)
    }
    this.#group = undefined
    this.#strangers = preferred.length
    this.peerChanges += 1
    this.#isLarge = true
    this.#noteSize()
    this.judged.invalidate()
    this.#note()
  }

  /** Records a sign of life from a peer, and returns its record. */
  markSeen(peer: string, at: number): PeerRecord | undefined {
    return this.#records.markSeen(peer, at)?.record
  }

  /** Drops a peer's record. Afterwards, only a newer record of that peer is accepted. */
  drop(peer: string): void {
    const known = this.signed(peer)
    if (known === undefined) return
    if (!hasLeft(known.record)) this.#census.onRemoved(this.#context.time)
    setBounded(this.#tombstones, peer, known.stamp, MAX_TOMBSTONES)
    this.#remove(known)
  }

  #isTombstoned(stamp: Stamp): boolean {
    const dropped = this.#tombstones.get(stamp[0])
    return dropped !== undefined && !isNewer(stamp, dropped)
  }

  /** Updates the census after an operator has declared a peer gone. */
  onWrittenOff(): void {
    this.#census.onRemoved(this.#context.time)
  }

  /** Returns the droppable peer that has been silent the longest, with the time of its last sign of life. */
  longestSilent(): { peer: string; seenAt: number } | undefined {
    let found: { peer: string; seenAt: number } | undefined
    for (const { record } of this.all()) {
      const seenAt = this.lastSeenAt(record.peer)
      if (found !== undefined && seenAt >= found.seenAt) continue
      if (record.peer !== this.#context.self && !this.#isKept(record)) found = { peer: record.peer, seenAt }
    }
    return found
  }

  // ---- the size limit

  get #roles(): Roles {
    return { pinned: this.judged.pinned, of: (record) => this.#roleOf(record) }
  }

  #roleOf(record: PeerRecord): ViewRole {
    if (record.peer === this.#context.self) return 'self'
    if (this.#isMember(record)) return 'member'
    if (this.#context.isNeighbour(record.peer)) return 'neighbour'
    return this.judged.has(record.peer) ? 'pinned' : 'stranger'
  }

  #isStranger(record: PeerRecord): boolean {
    return this.#roleOf(record) === 'stranger'
  }

  /** Peers that name the group but are not in its roster count as members only while the group is below its maximum size. */
  #isMember({ peer, group }: PeerRecord): boolean {
    if (group === null || group !== this.#context.group) return false
    // Subtract one, because this peer is a member too.
    return this.groupMembers.has(peer) || this.groupMembers.size < MAX_GROUP_MEMBERS - 1
  }

  /** Whether a record takes priority over the records of strangers and pinned peers. */
  #isKept(record: PeerRecord): boolean {
    return this.#context.isNeighbour(record.peer) || this.#isMember(record)
  }

  /** A peer that has left matters only to its neighbours and to its group, because its last record releases its permits (SPEC O12, P3). */
  #isForgettable(record: PeerRecord): boolean {
    return hasLeft(record) && !this.#isKept(record)
  }

  /** Whether to store the record of a previously unknown peer, possibly in place of another record. */
  admits(signed: SignedRecord): boolean {
    const { record } = signed
    const { self, limits } = this.#context
    if (record.peer === self || this.#isKept(record)) return true
    const isFull = this.size >= limits.view
    if (!isFull && (!this.#isLarge || this.#strangers < limits.strangers)) return true
    // Only strangers are evicted for a pinned record. Neighbours and group members are not.
    if (this.judged.wants(record)) return !isFull || this.#hasStranger() || this.#makesStranger(record)
    const worst = this.#worstStranger()
    return worst !== undefined && evictionRankOf(signed, this.#salt) < evictionRankOf(worst, this.#salt)
  }

  /** Whether pinning this record would turn another pinned peer into a stranger, which could then be evicted. */
  #makesStranger(record: PeerRecord): boolean {
    const { self } = this.#context
    return this.judged.replaces(record, (peer) => peer !== self && !this.#isKept(this.get(peer)!))
  }

  /** Evicts the records that exceed the limits after a record was added. */
  #bound(): void {
    const { view, strangers } = this.#context.limits
    if (this.size > view) {
      this.#isLarge = true
      const victim = chooseVictim(this.#records, this.#salt, this.#roles)
      if (victim !== undefined) this.#remove(victim)
    } else if (this.size < strangers / 2) this.#isLarge = false
    this.#noteSize()
    if (!this.#isLarge || this.#strangers <= strangers) return
    for (let excess = this.#countStrangers() - strangers; excess > 0; excess--) this.#remove(this.#worstStranger()!)
  }

  #worstStranger(mayHaveFailed = true): SignedRecord | undefined {
    return worstStranger(this.#records, this.#salt, this.#roles, mayHaveFailed)
  }

  #hasStranger(): boolean {
    return this.#records.some(({ record }) => this.#isStranger(record))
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
    this.peerChanges += 1
    this.#knownAsFailed.delete(record.peer)
    this.#noteSize()
    this.judged.onRemoved(record)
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

  /** Lists ⟨peer, incarnation, counter⟩ of every record, for a digest. */
  stamps(): SignedRecord['stamp'][] {
    return this.all().map(({ stamp }) => stamp)
  }

  /** How many records of unknown peers a neighbour may send. */
  get room(): number {
    const { view, strangers } = this.#context.limits
    const free = this.#isLarge ? strangers - this.#countStrangers() : view - this.size
    return Math.max(free, STRANGERS_WHEN_FULL)
  }

  /**
   * Returns the records to send in response to a neighbour's digest: all newer records, and a sample of at most `room` unlisted
   * peers. Pinned records are always included. If `room` is 0, records with failures are included too.
   */
  newerThan(stamps: readonly Stamp[], room: number, generator: Generator): SignedRecord[] {
    const theirs = new Map(stamps.map((stamp) => [stamp[0], stamp]))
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
        // These records bypass the sampling, because there are few of them and their peers will not send them again.
        if (!this.#isForgettable(record)) fresher.push(signed)
      } else if (judged.has(record.peer) || (room === 0 && hasFailed)) pinned.push(signed)
      else others.push(signed)
    }
    const left = Math.max(0, room - pinned.length)
    return fresher.concat(pinned, others.length <= left ? others : generator.sample(others, left))
  }

  /**
   * Returns the stamps that neighbours need soon. Of the given peers, these are this peer, pinned peers, and peers that have
   * failed or left.
   */
  urgentStamps(peers: readonly string[]): SignedRecord['stamp'][] {
    const stamps: SignedRecord['stamp'][] = []
    let pinned: ReadonlySet<string> | undefined
    for (const peer of peers) {
      const signed = this.signed(peer)
      if (signed === undefined) continue
      let isUrgent = peer === this.#context.self || signed.hasFailed || hasLeft(signed.record)
      if (!isUrgent) {
        pinned ??= this.judged.pinned
        isUrgent = pinned.has(peer)
      }
      if (isUrgent) stamps.push(signed.stamp)
    }
    return stamps
  }

  /** Returns the local stamps of the records for which `named` lists a newer version. The counter is 0 if no record is stored. */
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

  /** Returns the stored records that are newer than the given stamps, without duplicates. */
  newerOf(named: readonly Stamp[]): SignedRecord[] {
    const found = new Set<SignedRecord>()
    for (const theirs of named) {
      const known = this.signed(theirs[0])
      if (known !== undefined && isNewer(known.stamp, theirs)) found.add(known)
    }
    return [...found]
  }

  /** Whether a neighbour's digest names a newer record that this view would store. */
  lacks(stamps: readonly Stamp[]): boolean {
    const { keepsEveryRecord } = this.#context.fleet
    return stamps.some((theirs) => {
      const known = this.signed(theirs[0])
      if (known === undefined) return keepsEveryRecord && !this.#isTombstoned(theirs)
      return isNewer(theirs, known.stamp)
    })
  }

  /** Whether a neighbour's digest names a newer annex that this view would store. */
  lacksAnnex(records: readonly Stamp[], annexes: readonly AnnexStamp[]): boolean {
    return this.#annexes.lacks(records, annexes, ([peer, incarnation]) => this.get(peer)?.incarnation === incarnation)
  }

  /**
   * Returns the records that a new neighbour in this group needs: this peer's record, and the records in which departed members
   * release their permits.
   */
  forGroup(): SignedRecord[] {
    const { self } = this.#context
    return this.all().filter(({ record }) => record.peer === self || (hasLeft(record) && this.#isKept(record)))
  }
}
