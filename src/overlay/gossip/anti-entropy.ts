/**
 * Anti-entropy between neighbours, which guarantees delivery of roots, log, statements, records and annexes (SPEC O4 to O6). As in
 * Scuttlebutt two peers exchange version vectors and deltas. Unlike there a round starts with digests of whole sets: if they agree the
 * round ends after one message. Rounds back off while nothing changes.
 */

import { listOf, SmallMap } from '../../small-map.ts'
import type { Head } from '../../upgrade/log.ts'
import { MAX_DELTA_BYTES, MAX_ROOTS_TOLD, type Message, type MessageOf } from '../protocol/messages.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { isNewer, type SignedRecord, type Stamp } from '../protocol/record.ts'
import type { Census } from './census.ts'
import type { ClockSkew } from './clock-skew.ts'
import type { Roots } from './roots.ts'
import type { SelfRecord } from './self-record.ts'
import type { View } from './view.ts'

/**
 * How far the exchange with a neighbour is. Greeted: no summary was received yet. Met: one was, and did not need a full exchange. Else a hash
 * of both summaries at the last round that found a difference, and how many rounds in a row had found the same one before.
 */
type Exchange = 'greeted' | 'met' | { readonly states: number; readonly repeated: number }
/**
 * A difference that remains for so many rounds, for each slice of the statements, is one that bounded views keep. It is not answered again
 * until either side changes.
 */
const MAX_REPEATED = 3

/** Growth of the interval between rounds: in a small fleet, and in a large one with and without urgent updates. */
const [GROWTH, UPDATES_GROWTH, LARGE_GROWTH] = [2, 4, 16]

/** So many rounds precede the longest interval of a large fleet. */
const ROUNDS_UNTIL_REST = 3

/** Neighbours that get new counts of the census at once. With two each they reach nearly all peers. */
const COUNTS_FANOUT = 2
/** Part of the longest intervals of a large fleet that a peer takes whose schedule waits for others. */
const AWAITING = 1 / 6
/** Requests for all updates are so many times rarer at most while nothing is new: each names the whole view, and so does its answer. */
const CALM_PULLS = 4

/** Least time between two rate-limited pulls from one peer. */
const PULL_AGAIN_MS = 500
const MINUTE_MS = 60_000
/** Approximate number of statements in a digest: larger sets are compared in slices by hash, one in each round. */
const SLICE = 3000

const NO_PEERS: never[] = []
const NOTHING: Uint8Array[] = []
const NO_HASHES: string[] = []

/** An empty slice, index 1 of 1, for sets that agree. Every release reads it as: no statement to send or to request. */
const NO_SLICE: readonly [number, number] = [1, 1]

/** The slice, out of `of`, that a statement belongs to. */
export const sliceOf = (hash: string, of: number): number => Number.parseInt(hash.slice(0, 8), 16) % of
const isInSlice = (hash: string, [index, of]: readonly [number, number]): boolean => sliceOf(hash, of) === index

export class AntiEntropy {
  readonly #context: PeerContext
  readonly #roots: Roots
  readonly #view: View
  readonly #census: Census
  readonly #clock: ClockSkew
  readonly #ownRecord: SelfRecord
  /** By neighbour. */
  readonly #exchanges = new SmallMap<string, Exchange>()
  readonly #pulledAt = new SmallMap<string, number>()
  /** Undefined while there are none, which is most of the time. */
  #updates: PendingUpdates | undefined
  /** Neighbours still to come in this cycle of rounds. */
  #order: string[] = NO_PEERS
  #intervalMs: number
  #nextRound = 0
  /** By so much the next round may be late, to go with counts of the census, ms. */
  #patienceMs = 0
  #slice = 0
  /** In a fleet larger than the view: no full exchange of records before this time, ms. */
  #fullExchangeAt = 0
  /** In a fleet larger than the view: no request for all updates before this time, ms. */
  #pullDueAt = 0
  /** The time after the next such request, as a multiple of the least. */
  #pullFactor = 1

  constructor(
    context: PeerContext,
    parts: { roots: Roots; view: View; census: Census; clock: ClockSkew; ownRecord: SelfRecord }
  ) {
    this.#context = context
    this.#roots = parts.roots
    this.#view = parts.view
    this.#census = parts.census
    this.#clock = parts.clock
    this.#ownRecord = parts.ownRecord
    this.#intervalMs = context.limits.roundMs
  }

  /** Resets the back-off after a change. @param updated peers whose new records other peers need soon */
  wake(now: number, updated: readonly string[] = NO_PEERS): void {
    if (updated.length > 0) this.#updates ??= new PendingUpdates()
    for (const peer of updated) this.#updates!.add(peer)
    this.#restartRounds(this.#context.limits.roundMs, now)
  }

  /**
   * The same after a broadcast. Gossip repeats for some seconds what it lost, so in a large fleet the first round comes after that,
   * and finds the few peers that still lack it.
   */
  wakeAfterBroadcast(now: number): void {
    const { fleet, limits } = this.#context
    this.#restartRounds(limits.roundMs * (fleet.comparesSamples ? LARGE_GROWTH : 1), now)
  }

  #restartRounds(intervalMs: number, now: number): void {
    this.#context.report('nextRound')
    this.#intervalMs = Math.min(this.#intervalMs, intervalMs)
    this.#nextRound = Math.min(this.#nextRound, now + this.#jitter())
    this.#patienceMs = 0
    // Where one update has come others may have been missed.
    this.#pullDueAt = Math.min(this.#pullDueAt, now + this.#context.limits.roundMaxLargeMs * AWAITING)
    this.#pullFactor = 1
  }

  /**
   * Rounds are as rare as they become while nothing changes, in a fleet larger than the view (SPEC M32).
   * @param metAt when the neighbours came, and the first of them began a full exchange, ms
   */
  rest(metAt: number, now: number): void {
    const { roundMaxMs, roundMaxLargeMs, recordsMs } = this.#context.limits
    this.#intervalMs = Math.max(roundMaxMs, roundMaxLargeMs)
    this.#nextRound = now + this.#jitter()
    this.#patienceMs = this.#intervalMs
    this.#fullExchangeAt = metAt + this.#jittered(recordsMs)
    for (const peer of this.#context.neighbours) this.#exchanges.set(peer, 'greeted')
    this.#order = this.#context.generator.shuffle(this.#context.neighbours.slice()).slice(ROUNDS_UNTIL_REST)
    this.#stopSpreading()
  }

  /** Brings the next round forward, for a change that can wait for `ms`. Undefined: nothing changed. */
  scheduleWithin(ms: number | undefined, now: number): void {
    if (ms === undefined || this.#nextRound === 0) return
    this.#nextRound = Math.min(this.#nextRound, now + ms)
    this.#patienceMs = 0
    this.#context.report('nextRound')
  }

  forget(peer: string): void {
    this.#exchanges.delete(peer)
    this.#pulledAt.delete(peer)
    this.#updates?.forget(peer)
  }

  /** Starts a round if one is due. Returns when the next one is, ms. */
  tick(now: number): number {
    const { neighbours } = this.#context
    if (neighbours.length === 0) return Number.POSITIVE_INFINITY
    if (this.#nextRound === 0) this.#nextRound = now + this.#jitter()
    const { dueAt } = this.#census
    const nextAt = dueAt <= this.#nextRound + this.#patienceMs ? dueAt : this.#nextRound
    if (now < nextAt) return nextAt
    const counts = this.#census.takeDue(now)
    const fanout = counts === undefined ? 1 : Math.min(COUNTS_FANOUT, neighbours.length)
    for (let sent = 0; sent < fanout; sent++) this.sendSummary(this.#nextNeighbour(), counts)
    const { roundMaxMs, roundMaxLargeMs } = this.#context.limits
    const awaitsOthers = this.#context.awaitsOthers()
    const largeMs = awaitsOthers ? roundMaxLargeMs * AWAITING : roundMaxLargeMs
    const maxMs = this.#context.fleet.comparesSamples ? Math.max(roundMaxMs, largeMs) : roundMaxMs
    this.#intervalMs = Math.min(maxMs, this.#intervalMs * this.#growth)
    if (this.#intervalMs >= roundMaxMs) this.#stopSpreading()
    this.#nextRound = now + this.#jitter()
    const isCalm = this.#intervalMs > MINUTE_MS && this.#context.fleet.comparesSamples && !this.#hasNewUpdates
    this.#patienceMs = isCalm && !awaitsOthers ? this.#intervalMs : 0
    return this.#nextRound
  }

  /** Some neighbours have the updates by now, and spread them. The rest get them from here only while a schedule waits for other peers. */
  #stopSpreading(): void {
    if (!this.#context.awaitsOthers()) this.#updates = undefined
    else if (this.#updates !== undefined) this.#updates.areNew = false
  }

  get #hasNewUpdates(): boolean {
    return this.#updates?.areNew === true
  }

  /** Slower growth while there are updates, so that several neighbours get them before rounds are rare. */
  get #growth(): number {
    if (!this.#context.fleet.comparesSamples) return GROWTH
    return this.#hasNewUpdates ? UPDATES_GROWTH : LARGE_GROWTH
  }

  /** All neighbours in turn, in a new random order each time. */
  #nextNeighbour(): string {
    const { neighbours } = this.#context
    if (!this.#order.every((peer) => neighbours.includes(peer)))
      this.#order = listOf(this.#order.filter((peer) => neighbours.includes(peer)))
    if (this.#order.length === 0) this.#order = this.#context.generator.shuffle(neighbours.slice())
    return this.#order.pop()!
  }

  sendSummary(peer: string, counts?: MessageOf<'summary'>['counts'], fresh = this.#updatesFor(peer)): void {
    const isPull = this.#isPullDue()
    // The receiver may compare the digests of both views. It does so rarely if these are samples of the fleet.
    if (isPull || this.#context.time >= this.#fullExchangeAt) this.#ownRecord.seal()
    const summary: MessageOf<'summary'> = {
      kind: 'summary',
      head: this.#context.log.head,
      statements: this.#context.statements.digest,
      records: this.#view.digest,
      time: Math.round(this.#clock.hostTimeAt(this.#context.time)),
      census: this.#census.digest
    }
    const { root } = this.#roots.headField
    const annexes = this.#view.annexes.digest
    if (root !== undefined) summary.root = root
    if (annexes !== undefined) summary.annexes = annexes
    if (counts !== undefined) summary.counts = counts
    if (fresh.length > 0) summary.fresh = fresh
    if (isPull) summary.news = true
    this.#send(peer, summary)
  }

  /** Stamps of urgent records that this neighbour was not sent yet, and did not just name itself. */
  #updatesFor(peer: string, theirs: readonly Stamp[] = NO_PEERS): SignedRecord['stamp'][] {
    if (this.#updates === undefined || !this.#context.fleet.comparesSamples) return NO_PEERS
    const changed = this.#updates.drainFor(peer)
    if (changed.length === 0) return NO_PEERS
    if (changed.includes(this.#context.self)) this.#ownRecord.seal()
    const stamps = this.#view.urgentStamps(changed)
    return theirs.length === 0 ? stamps : without(stamps, theirs)
  }

  /** Push and pull of urgent records alone, between two full exchanges. */
  #exchangeUpdates(from: string, theirs: readonly Stamp[]): void {
    const records = theirs.length === 0 ? NO_PEERS : this.#view.olderThan(theirs)
    if (records.length > 0) this.#send(from, { kind: 'request', records })
    const fresh = this.#updatesFor(from, theirs)
    if (fresh.length > 0) this.sendSummary(from, undefined, fresh)
  }

  /** Whether to request all updates now: a peer whose schedule waits for others does so from time to time, in case it missed any. */
  #isPullDue(): boolean {
    if (!this.#context.fleet.comparesSamples) return true
    const now = this.#context.time
    if (now < this.#pullDueAt || !this.#context.awaitsOthers()) return false
    // For such a peer these requests are no safeguard, but the way by which it learns.
    if (this.#context.hosted.some((object) => object.countsReadyPeers)) this.#pullFactor = 1
    this.#pullDueAt = now + this.#context.limits.roundMaxLargeMs * AWAITING * this.#pullFactor
    this.#pullFactor = Math.min(CALM_PULLS, 2 * this.#pullFactor)
    return true
  }

  /** Starts a first round with a new neighbour, from one of the two sides: after a partition it may know what no other neighbour does. */
  greet(peer: string): void {
    if (this.#exchanges.has(peer)) return
    this.#exchanges.set(peer, 'greeted')
    if (this.#context.self < peer) this.sendSummary(peer)
  }

  /** Answers a summary with a digest, unless both sides agree or the difference is known to remain. */
  onSummary(from: string, summary: MessageOf<'summary'>, now: number): void {
    const { comparesSamples } = this.#context.fleet
    const agreesOnLog =
      summary.head.hash === this.#context.log.head.hash &&
      summary.statements === this.#context.statements.digest &&
      this.#roots.compare(summary.root) === 'same'
    // In a fleet larger than the view no two views agree, so full exchanges are limited in rate.
    const last = this.#exchanges.get(from)
    const isFirst = last === 'greeted'
    const isBetweenFullExchanges = agreesOnLog && comparesSamples && now < this.#fullExchangeAt
    const skipsFullExchange =
      agreesOnLog && comparesSamples && summary.news !== true && (isFirst || isBetweenFullExchanges)
    // Here views are compared. An own record of long ago would make them look like those of the last exchange.
    if (!skipsFullExchange) this.#ownRecord.seal()
    const fresh = summary.fresh ?? NO_PEERS
    // Nothing to answer, as in most rounds of a large fleet. To compare digests would cost more than all else here.
    if (skipsFullExchange && !isFirst && fresh.length === 0 && this.#updates === undefined) return
    // Without the field the sender has no annexes, or its release does not know them. In the first case it starts a round itself.
    const agreesOnAnnexes = summary.annexes === undefined || summary.annexes === this.#view.annexes.digest
    if (agreesOnLog && agreesOnAnnexes && summary.records === this.#view.digest) {
      if (isFirst && !comparesSamples) this.#exchanges.set(from, 'met')
      return
    }
    if (skipsFullExchange) {
      if (isFirst) this.#exchanges.set(from, 'met')
      return this.#exchangeUpdates(from, fresh)
    }
    if (isFirst) this.#onNewSide(now)
    const states = this.#hashStates(summary)
    const repeated = typeof last === 'object' && last.states === states ? last.repeated + 1 : 0
    this.#exchanges.set(from, { states, repeated })
    if (repeated >= MAX_REPEATED * this.#slices) return
    this.#sendDigest(from, true, summary.statements === this.#context.statements.digest, isBetweenFullExchanges)
  }

  /** A new neighbour has another view, as after a partition: in a small fleet the peers on both sides wait for what the others know. */
  #onNewSide(now: number): void {
    if (this.#context.fleet.awaitsEveryChange) this.wake(now)
  }

  onDigest(from: string, digest: MessageOf<'digest'>, now: number): void {
    this.#ownRecord.seal()
    if (this.#exchanges.get(from) === 'greeted') {
      this.#exchanges.set(from, 'met')
      this.#onNewSide(now)
    }
    const isBetweenFullExchanges = digest.room === 0
    if (!isBetweenFullExchanges) this.#fullExchangeAt = now + this.#jittered(this.#context.limits.recordsMs)
    const slice = digest.slice ?? [0, 1]
    const isSame = slice[0] >= slice[1]
    const theirStatements = new Set(digest.statements)
    const isMissing = (hash: string) => isInSlice(hash, slice) && !theirStatements.has(hash)
    const records = this.#view.newerThan(digest.records, digest.room, this.#context.generator)
    const order = this.#roots.compare(digest.root)
    // A peer that does not know this peer's root would take what it signs for forged (SPEC O27).
    const canVerify = order === 'same' || order === 'behind'
    const entries = canVerify ? this.#roots.withoutLapsed(this.#context.log.missingFrom(digest.tips)) : []
    const statements =
      canVerify && !isSame ? [...this.#context.statements.all()].filter((one) => isMissing(one.hash)) : []
    this.#sendDelta(from, {
      roots: this.#roots.missingAt(digest.root),
      entries: entries.map((one) => one.bytes),
      statements: statements.map((one) => one.bytes).filter((bytes) => this.#roots.trust.covers('statement', bytes)),
      ...this.#withAges(records, now),
      annexes: this.#annexesFor(digest, records)
    })
    const isBehind =
      !canVerify ||
      // The sender's fleet is larger than its view, and this peer still has room for records.
      (isBetweenFullExchanges && this.#context.fleet.keepsEveryRecord) ||
      digest.tips.some((tip) => tip.version > 0 && !this.#context.log.has(tip.hash)) ||
      digest.statements.some((hash) => !this.#context.statements.has(hash)) ||
      this.#view.lacks(digest.records) ||
      this.#view.lacksAnnex(digest.records, digest.annexes ?? NO_PEERS)
    if (digest.answer && isBehind)
      this.#sendDigest(from, false, isSame, isBetweenFullExchanges && this.#context.fleet.comparesSamples)
  }

  onRequest(from: string, { records }: MessageOf<'request'>, now: number): void {
    this.#ownRecord.seal()
    const newer = this.#view.newerOf(records)
    const annexes = this.#annexesOf(newer)
    this.#sendDelta(from, {
      ...{ roots: NOTHING, entries: NOTHING, statements: NOTHING, annexes },
      ...this.#withAges(newer, now)
    })
  }

  /** Annexes of the records that are sent, and those that the other peer lacks for records that it has. */
  #annexesFor({ records, annexes }: MessageOf<'digest'>, sent: readonly SignedRecord[]): Uint8Array[] {
    if (annexes === undefined || this.#view.annexes.digest === undefined) return NOTHING
    const missing = this.#view.annexes.newerThan(records, annexes).map(({ bytes }) => bytes)
    return [...new Set([...missing, ...this.#annexesOf(sent)])]
  }

  #annexesOf(records: readonly SignedRecord[]): Uint8Array[] {
    if (this.#view.annexes.digest === undefined) return NOTHING
    return records.flatMap(({ record }) => this.#view.annexes.get(record.peer)?.bytes ?? [])
  }

  #withAges(records: readonly SignedRecord[], now: number): { records: Uint8Array[]; agesMs: number[] } {
    return {
      records: records.map((one) => one.bytes),
      agesMs: records.map(({ record }) => this.#ageMs(record.peer, now))
    }
  }

  /** Like `pull`, at most every `PULL_AGAIN_MS`: for triggers that other peers control, such as the log head in a call. */
  pullRateLimited(peer: string, now: number): void {
    if ((this.#pulledAt.get(peer) ?? Number.NEGATIVE_INFINITY) + PULL_AGAIN_MS > now) return
    this.#pulledAt.set(peer, now)
    this.pull(peer)
  }

  /** Requests all that a peer has and this one lacks, outside of a round. */
  pull(peer: string): void {
    this.#sendDigest(peer, false)
  }

  /** Sends the roots after `theirs`, and nothing else. */
  sendRoots(peer: string, theirs: Head | undefined): void {
    this.#sendDelta(peer, {
      roots: this.#roots.missingAt(theirs),
      entries: NOTHING,
      statements: NOTHING,
      records: NOTHING,
      agesMs: [],
      annexes: NOTHING
    })
  }

  /** Sends a new record at once to the peers that act on it (SPEC O5). */
  push(peers: Iterable<string>, bytes: Uint8Array | undefined): void {
    if (bytes === undefined) return
    const message: Message = { kind: 'delta', entries: [], statements: [], records: [bytes], more: false }
    for (const peer of peers) this.#send(peer, message)
  }

  get #slices(): number {
    return Math.max(1, Math.ceil(this.#context.statements.size / SLICE))
  }

  /** A hash of both sides' summaries. */
  #hashStates({ root, head, statements, records, annexes }: MessageOf<'summary'>): number {
    const own = this.#roots.headField.root
    const mine = `${own?.hash ?? ''}/${this.#context.log.head.hash}/${this.#context.statements.digest}/${this.#view.digest}`
    const theirs = `${root?.hash ?? ''}/${head.hash}/${statements}/${records}`
    const ofAnnexes = annexes === undefined ? '' : ` ${this.#view.annexes.digest}/${annexes}`
    return this.#context.hash53(`${mine} ${theirs}${ofAnnexes}`)
  }

  /**
   * @param isSame Both sides have the same statements, so none is named.
   * @param isBetweenFullExchanges Only newer records are requested, and none of peers that are unknown here.
   */
  #sendDigest(to: string, answer: boolean, isSame = false, isBetweenFullExchanges = false): void {
    this.#ownRecord.seal()
    const records = this.#view.vector()
    this.#send(to, {
      kind: 'digest',
      ...this.#roots.headField,
      tips: this.#context.log.tips(),
      ...this.#statementFields(isSame && this.#context.statements.size > 0),
      records,
      annexes: this.#view.annexes.vector(records),
      room: isBetweenFullExchanges ? 0 : Math.min(1024, this.#view.room),
      answer
    })
  }

  #statementFields(isSame: boolean): Pick<MessageOf<'digest'>, 'statements' | 'slice'> {
    if (isSame) return { statements: NO_HASHES, slice: [...NO_SLICE] }
    const of = this.#slices
    this.#slice = (this.#slice + 1) % of
    const slice: [number, number] = [this.#slice, of]
    const hashes = Array.from(this.#context.statements.all(), (one) => one.hash)
    return of === 1 ? { statements: hashes } : { statements: hashes.filter((hash) => isInSlice(hash, slice)), slice }
  }

  /**
   * Sends what fits into one message. Roots come first, since all else is verified by them: entries and statements wait until all roots
   * are sent. What does not fit is left to the next digest.
   */
  #sendDelta(
    to: string,
    all: Pick<MessageOf<'delta'>, 'entries' | 'statements' | 'records'> & {
      roots: Uint8Array[]
      agesMs: number[]
      annexes: Uint8Array[]
    }
  ): void {
    let left = MAX_DELTA_BYTES
    const fit = (list: Uint8Array[], max: number): Uint8Array[] => {
      const fitting: Uint8Array[] = []
      for (const bytes of list) {
        if (fitting.length === max || bytes.byteLength > left) break
        left -= bytes.byteLength
        fitting.push(bytes)
      }
      return fitting
    }
    const roots = fit(all.roots, MAX_ROOTS_TOLD)
    const hasAllRoots = roots.length === all.roots.length
    const entries = hasAllRoots ? fit(all.entries, 64) : NOTHING
    const statements = hasAllRoots ? fit(all.statements, 256) : NOTHING
    const records = fit(all.records, 1024)
    const annexes = fit(all.annexes, 1024)
    const count = (parts: Uint8Array[][]): number => parts.reduce((sum, { length }) => sum + length, 0)
    const sent = count([roots, entries, statements, records, annexes])
    if (sent === 0) return
    const more = sent < count([all.roots, all.entries, all.statements, all.records, all.annexes])
    const ages = all.agesMs.some((ageMs) => ageMs > 0) ? { agesMs: all.agesMs.slice(0, records.length) } : {}
    const rootField = roots.length === 0 ? {} : { roots }
    const annexField = annexes.length === 0 ? {} : { annexes }
    this.#send(to, { kind: 'delta', ...rootField, entries, statements, records, ...ages, ...annexField, more })
  }

  /** Age of a peer's latest sign of life, in whole minutes. It travels with the record, so that a dead peer's does not get younger. */
  #ageMs(peer: string, now: number): number {
    const seenAt = peer === this.#context.self ? now : this.#view.lastSeenAt(peer)
    return Math.max(0, Math.floor((now - seenAt) / MINUTE_MS)) * MINUTE_MS
  }

  #send(to: string, message: Message): void {
    this.#context.outbox.send({ type: 'send', to, message })
  }

  #jitter(): number {
    return this.#jittered(this.#intervalMs)
  }

  #jittered(ms: number): number {
    return Math.ceil(ms * (0.75 + this.#context.generator.fraction() / 2))
  }
}

/** The stamps that are newer than what the other peer has named. */
function without(stamps: SignedRecord['stamp'][], theirs: readonly Stamp[]): SignedRecord['stamp'][] {
  const named = new Map(theirs.map((stamp) => [stamp[0], stamp]))
  return stamps.filter((one) => {
    const known = named.get(one[0])
    return known === undefined || isNewer(one, known)
  })
}

const MAX_PENDING = 256

/**
 * Peers whose records are to spread soon, in the order in which they changed (SPEC O4). Each neighbour gets only the changes since the last
 * message to it.
 */
export class PendingUpdates {
  /** There was a change since the rounds became rare. */
  areNew = true
  /** Number of changes so far. */
  #count = 0
  /** Peer → number of its last change, ascending. */
  readonly #changes = new SmallMap<string, number>()
  /** Neighbour → number of the change up to which it was sent all. */
  readonly #sentUpTo = new SmallMap<string, number>()

  add(peer: string): void {
    this.areNew = true
    this.#count += 1
    this.#changes.delete(peer)
    this.#changes.set(peer, this.#count)
    if (this.#changes.size > MAX_PENDING) this.#changes.delete(this.#changes.keys().next().value!)
  }

  /** Peers that changed since the last call for this neighbour. */
  drainFor(neighbour: string): string[] {
    const sentUpTo = this.#sentUpTo.get(neighbour) ?? 0
    if (sentUpTo === this.#count) return NO_PEERS
    this.#sentUpTo.set(neighbour, this.#count)
    const changed: string[] = []
    for (const [peer, number] of this.#changes) if (number > sentUpTo) changed.push(peer)
    return changed
  }

  forget(neighbour: string): void {
    this.#sentUpTo.delete(neighbour)
  }
}
