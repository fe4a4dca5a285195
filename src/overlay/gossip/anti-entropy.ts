/**
 * Anti-entropy between neighbours, which guarantees that roots, entries, statements, records and annexes reach every peer (SPEC O4 to O6).
 * As in Scuttlebutt, two peers exchange digests and deltas. A round starts with hashes of whole sets, so it takes one message if
 * the peers agree:
 *
 *     A → B   summary   the hashes of what A has
 *     B → A   digest    what B has, item by item (only if the hashes differ)
 *     A → B   delta     what B lacks, and A's own digest if A lacks something
 *
 * In a fleet larger than the view, no two views are equal, so such *full exchanges* are rare. Between them, a summary names the *urgent*
 * records that have changed (`fresh`), and the receiver sends a `request` for those that it lacks.
 */
import { SmallMap } from '../../small-map.ts'
import type { Head } from '../../upgrade/log.ts'
import { MAX_DELTA_ENTRIES, MAX_TIPS, type MessageOf } from '../protocol/messages.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { isNewer, type SignedRecord, type Stamp } from '../protocol/record.ts'
import type { Census } from './census.ts'
import type { ClockSkew } from './clock-skew.ts'
import { buildDelta, type Missing } from './delta.ts'
import { ExchangeSchedule } from './exchange-schedule.ts'
import { PendingUpdates } from './pending-updates.ts'
import type { Roots } from './roots.ts'
import type { SelfRecord } from './self-record.ts'
import type { View } from './view.ts'

type Summary = MessageOf<'summary'>
type Digest = MessageOf<'digest'>

/**
 * The state of the exchange with a neighbour. It is `greeted` until the first summary or digest is handled, and `met`
 * afterwards. After a summary that differed, it holds two values: a hash of both peers' states, and the number of consecutive
 * earlier rounds that found the same difference.
 */
type Exchange = 'greeted' | 'met' | { readonly states: number; readonly repeated: number }

/** The scope of a digest. If `records` is `known`, the sender wants only the records of peers that it already knows. */
interface Scope {
  readonly statements: 'all' | 'none'
  readonly records: 'all' | 'known'
}
const EVERYTHING: Scope = { statements: 'all', records: 'all' }

/**
 * Bounded views can differ permanently, so a difference is ignored once it has recurred for this many rounds per slice of the
 * statements.
 */
const MAX_REPEATED = 3
/** The number of neighbours to which new census counts are sent at a time. Two are enough for the counts to reach nearly all peers. */
const COUNTS_FANOUT = 2
/** The shortest time between two rate-limited pulls from one peer. */
const PULL_AGAIN_MS = 500
const MINUTE_MS = 60_000
/** The approximate number of statements in a digest. Larger sets are compared in slices by hash, one slice in each round. */
const SLICE = 3000
/**
 * An empty slice, which is sent when both peers have the same statements. Every release reads it as "no statement to send or to
 * request".
 */
const NO_SLICE: readonly [number, number] = [1, 1]
const NONE: never[] = []

/** Returns the slice that a statement belongs to. `of` is the number of slices. */
export const sliceOf = (hash: string, of: number): number => Number.parseInt(hash.slice(0, 8), 16) % of
const isInSlice = (hash: string, [index, of]: readonly [number, number]): boolean => sliceOf(hash, of) === index

/**
 * Sends and handles the messages of anti-entropy for one peer. It only reads the peer's state: `Ingest` verifies and stores what a delta
 * brings, and `ExchangeSchedule` decides when a round starts.
 *
 * Nothing here is durable, because any later round repairs a lost message. The peer's own record is signed lazily (O5), so it is sealed
 * before any view is compared or listed. A neighbour is never sent an entry or a statement that its root cannot verify (O27).
 */
export class AntiEntropy {
  readonly #context: PeerContext
  readonly #roots: Roots
  readonly #view: View
  readonly #census: Census
  readonly #clock: ClockSkew
  readonly #ownRecord: SelfRecord
  readonly #schedule: ExchangeSchedule
  readonly #exchanges = new SmallMap<string, Exchange>()
  readonly #pulledAt = new SmallMap<string, number>()
  /** This is undefined while no update is pending, which is most of the time. */
  #updates: PendingUpdates | undefined
  /** The slice of the statements that the last digest listed. */
  #slice = 0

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
    this.#schedule = new ExchangeSchedule(context)
  }

  // ---- when rounds start (O5)

  /** Resets the back-off after a change. @param updated the peers whose new records other peers need soon */
  wake(now: number, updated: readonly string[] = NONE): void {
    if (updated.length > 0) this.#updates ??= new PendingUpdates()
    for (const peer of updated) this.#updates!.add(peer)
    this.#schedule.restart('change', now)
  }

  wakeAfterBroadcast(now: number): void {
    this.#schedule.restart('broadcast', now)
  }

  /** Brings the next round forward, for a change that can wait for `ms`. If `ms` is undefined, nothing has changed. */
  scheduleWithin(ms: number | undefined, now: number): void {
    if (ms !== undefined) this.#schedule.startWithin(ms, now)
  }

  /** Skips to the state of a large fleet in which nothing has changed since the neighbours connected at `metAt`. */
  rest(metAt: number, now: number): void {
    this.#schedule.rest(metAt, now)
    for (const peer of this.#context.neighbours) this.#exchanges.set(peer, 'greeted')
    this.#stopSpreading()
  }

  /** Starts a round if one is due, and returns the time of the next round. */
  tick(now: number): number {
    const { neighbours } = this.#context
    if (neighbours.length === 0) return Number.POSITIVE_INFINITY
    const roundAt = this.#schedule.nextRoundAt(this.#census.dueAt, now)
    if (now < roundAt) return roundAt
    const counts = this.#census.takeDue(now)
    const fanout = counts === undefined ? 1 : Math.min(COUNTS_FANOUT, neighbours.length)
    for (let sent = 0; sent < fanout; sent++) this.sendSummary(this.#schedule.takeNeighbour(), counts)
    const nextAt = this.#schedule.backOff(this.#updates?.areNew === true, now)
    if (this.#schedule.isSlow) this.#stopSpreading()
    return nextAt
  }

  /** Starts a round with a new neighbour if this peer has the lower id. After a partition, either side may have unique data. */
  greet(peer: string): void {
    if (this.#exchanges.has(peer)) return
    this.#exchanges.set(peer, 'greeted')
    if (this.#context.self < peer) this.sendSummary(peer)
  }

  forget(peer: string): void {
    this.#exchanges.delete(peer)
    this.#pulledAt.delete(peer)
    this.#updates?.forget(peer)
  }

  /** Handles a new neighbour whose view differs, as after a partition. In a small fleet, the records of each side must spread quickly. */
  #onOtherSide(now: number): void {
    if (this.#context.fleet.awaitsEveryChange) this.wake(now)
  }

  // ---- step 1: the summary

  sendSummary(peer: string, counts?: Summary['counts'], fresh = this.#updatesFor(peer)): void {
    const isPull = this.#schedule.takePull()
    // The receiver compares the views only in these cases, so pending changes need not be signed otherwise.
    if (isPull || this.#schedule.isFullExchangeDue(this.#context.time)) this.#ownRecord.seal()
    const summary: Summary = {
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
    this.#context.outbox.sendMessage(peer, summary)
  }

  /** Responds with a digest, unless the peers agree or their difference does not require a full exchange. */
  onSummary(from: string, summary: Summary, now: number): void {
    const { log, statements, fleet } = this.#context
    const isFirst = this.#exchanges.get(from) === 'greeted'
    const agreesOnStatements = summary.statements === statements.digest
    const agreesOnLog =
      agreesOnStatements && summary.head.hash === log.head.hash && this.#roots.compare(summary.root) === 'same'
    // In a large fleet, the samples of two peers always differ. Unless the summary is a pull, they are compared only rarely,
    // and never between new neighbours.
    const onlySamplesDiffer = agreesOnLog && fleet.comparesSamples
    const isTooEarly = onlySamplesDiffer && !this.#schedule.isFullExchangeDue(now)
    if (onlySamplesDiffer && summary.news !== true && (isFirst || isTooEarly))
      return this.#exchangeUpdates(from, summary, isFirst)

    this.#ownRecord.seal()
    if (agreesOnLog && this.#view.agreesWith(summary)) {
      if (isFirst && !fleet.comparesSamples) this.#exchanges.set(from, 'met')
      return
    }
    if (isFirst) this.#onOtherSide(now)
    if (this.#countRepetition(from, summary) >= MAX_REPEATED * this.#slices) return
    const scope: Scope = { statements: agreesOnStatements ? 'none' : 'all', records: isTooEarly ? 'known' : 'all' }
    this.#sendDigest(from, scope, { answer: true })
  }

  /** Records a difference, and returns how many rounds in a row have found the same difference before. */
  #countRepetition(from: string, { root, head, statements, records, annexes }: Summary): number {
    const own = this.#roots.headField.root
    const mine = `${own?.hash ?? ''}/${this.#context.log.head.hash}/${this.#context.statements.digest}/${this.#view.digest}`
    const theirs = `${root?.hash ?? ''}/${head.hash}/${statements}/${records}`
    const ofAnnexes = annexes === undefined ? '' : ` ${this.#view.annexes.digest}/${annexes}`
    const states = this.#context.hash53(`${mine} ${theirs}${ofAnnexes}`)
    const last = this.#exchanges.get(from)
    const repeated = typeof last === 'object' && last.states === states ? last.repeated + 1 : 0
    this.#exchanges.set(from, { states, repeated })
    return repeated
  }

  // ---- step 2: the digest

  /** Requests everything that a peer has and this peer lacks, outside of a round. */
  pull(peer: string): void {
    this.#sendDigest(peer, EVERYTHING, { answer: false })
  }

  /** Like `pull`, but at most once in `PULL_AGAIN_MS`. It is for triggers that other peers control, such as the log head in a call. */
  pullRateLimited(peer: string, now: number): void {
    if ((this.#pulledAt.get(peer) ?? Number.NEGATIVE_INFINITY) + PULL_AGAIN_MS > now) return
    this.#pulledAt.set(peer, now)
    this.pull(peer)
  }

  /** @param answer whether the receiver sends its own digest back if it lacks something */
  #sendDigest(to: string, scope: Scope, { answer }: { answer: boolean }): void {
    this.#ownRecord.seal()
    const records = this.#view.stamps()
    this.#context.outbox.sendMessage(to, {
      kind: 'digest',
      ...this.#roots.headField,
      tips: this.#listTips(),
      ...this.#listStatements(scope),
      records,
      annexes: this.#view.annexes.stamps(),
      room: scope.records === 'known' ? 0 : Math.min(1024, this.#view.room),
      answer
    })
  }

  #listStatements(scope: Scope): Pick<Digest, 'statements' | 'slice'> {
    const { statements } = this.#context
    if (scope.statements === 'none' && statements.size > 0) return { statements: NONE, slice: [...NO_SLICE] }
    const of = this.#slices
    this.#slice = (this.#slice + 1) % of
    const slice: [number, number] = [this.#slice, of]
    const hashes = Array.from(statements.all(), (one) => one.hash)
    return of === 1 ? { statements: hashes } : { statements: hashes.filter((hash) => isInSlice(hash, slice)), slice }
  }

  /**
   * A neighbour that knows none of the tips starts with version 1, and one delta would never reach the end of a long upgrade log. The
   * digest therefore also names a recent ancestor, which a neighbour on another branch of a fork knows too.
   */
  #listTips(): Head[] {
    const { log } = this.#context
    const tips = log.tips()
    if (log.head.version < MAX_DELTA_ENTRIES || tips.length === MAX_TIPS) return tips
    const { version, hash } = log.at(log.head.version - MAX_DELTA_ENTRIES / 2)!
    return [...tips, { version, hash }]
  }

  get #slices(): number {
    return Math.max(1, Math.ceil(this.#context.statements.size / SLICE))
  }

  /** Responds with what the sender lacks, and with a digest if the sender has something that this peer lacks. */
  onDigest(from: string, digest: Digest, now: number): void {
    this.#ownRecord.seal()
    if (this.#exchanges.get(from) === 'greeted') {
      this.#exchanges.set(from, 'met')
      this.#onOtherSide(now)
    }
    const theirs = readScope(digest)
    if (theirs.records === 'all') this.#schedule.onFullExchange(now)
    const order = this.#roots.compare(digest.root)
    const knowsTheirRoot = order === 'same' || order === 'behind'
    const records = this.#view.newerThan(digest.records, digest.room, this.#context.generator)
    this.#sendDelta(from, {
      roots: this.#roots.missingAt(digest.root),
      entries: knowsTheirRoot ? this.#entriesMissingIn(digest) : NONE,
      statements: knowsTheirRoot && theirs.statements === 'all' ? this.#statementsMissingIn(digest) : NONE,
      ...this.#withAges(records, now),
      annexes: this.#annexesMissingIn(digest, records)
    })
    if (!digest.answer) return
    // If the sender wants only known records, its view is at capacity. If this peer still has room, it asks for all records in
    // return.
    const wantsMore = theirs.records === 'known' && this.#context.fleet.keepsEveryRecord
    if (!knowsTheirRoot || wantsMore || this.#lacksPartOf(digest))
      this.#sendDigest(from, wantsMore ? { ...theirs, records: 'all' } : theirs, { answer: false })
  }

  #lacksPartOf({ tips, statements, records, annexes }: Digest): boolean {
    return (
      tips.some((tip) => tip.version > 0 && !this.#context.log.has(tip.hash)) ||
      statements.some((hash) => !this.#context.statements.has(hash)) ||
      this.#view.lacks(records) ||
      this.#view.lacksAnnex(records, annexes ?? NONE)
    )
  }

  // ---- step 3: the delta

  /** Sends the roots after `theirs`, and nothing else. */
  sendRoots(peer: string, theirs: Head | undefined): void {
    this.#sendDelta(peer, { roots: this.#roots.missingAt(theirs) })
  }

  /**
   * Sends a record at once to the peers that act on it (O5). The annex must be included. In a large fleet, a peer that has the
   * newest record does not look for its annex until the next full exchange.
   */
  push(peers: Iterable<string>, signed: SignedRecord | undefined): void {
    if (signed === undefined) return
    const message = buildDelta({ records: [signed.bytes], annexes: this.#annexesOf([signed]) })!
    for (const peer of peers) this.#context.outbox.sendMessage(peer, message)
  }

  /** Sends this peer's annex, if it has one, to a neighbour that already has the record. */
  pushOwnAnnex(peer: string): void {
    const annex = this.#view.annexes.get(this.#context.self)
    if (annex !== undefined) this.#sendDelta(peer, { annexes: [annex.bytes] })
  }

  #sendDelta(to: string, missing: Missing): void {
    const delta = buildDelta(missing)
    if (delta !== undefined) this.#context.outbox.sendMessage(to, delta)
  }

  #entriesMissingIn({ tips }: Digest): Uint8Array[] {
    const { log } = this.#context
    // A peer that is far behind knows none of the tips, and would send its whole upgrade log back. It catches up first.
    if (log.size > MAX_DELTA_ENTRIES && tips.every(({ version }) => version > log.size)) return NONE
    return this.#roots.withoutLapsed(log.missingFrom(tips)).map(({ bytes }) => bytes)
  }

  #statementsMissingIn({ statements, slice = [0, 1] }: Digest): Uint8Array[] {
    const listed = new Set(statements)
    return [...this.#context.statements.all()]
      .filter(({ hash }) => isInSlice(hash, slice) && !listed.has(hash))
      .map(({ bytes }) => bytes)
      .filter((bytes) => this.#roots.trust.covers('statement', bytes))
  }

  /**
   * Returns the annexes that the neighbour lacks for records that it already has, and the annexes of the records that are being
   * sent to it.
   */
  #annexesMissingIn({ records, annexes }: Digest, sent: readonly SignedRecord[]): Uint8Array[] {
    if (annexes === undefined || this.#view.annexes.digest === undefined) return NONE
    const missing = this.#view.annexes.newerThan(records, annexes).map(({ bytes }) => bytes)
    return [...new Set([...missing, ...this.#annexesOf(sent)])]
  }

  #annexesOf(records: readonly SignedRecord[]): Uint8Array[] {
    if (this.#view.annexes.digest === undefined) return NONE
    return records.map(({ record }) => this.#view.annexes.get(record.peer)?.bytes).filter((one) => one !== undefined)
  }

  /**
   * Each record is sent with the time since its peer's last sign of life, in whole minutes, so that forwarding a record does
   * not count as a new sign of life.
   */
  #withAges(records: readonly SignedRecord[], now: number): { records: Uint8Array[]; agesMs: number[] } {
    const agesMs = records.map(({ record: { peer } }) => {
      const seenAt = peer === this.#context.self ? now : this.#view.lastSeenAt(peer)
      return Math.max(0, Math.floor((now - seenAt) / MINUTE_MS)) * MINUTE_MS
    })
    return { records: records.map(({ bytes }) => bytes), agesMs }
  }

  // ---- between full exchanges: urgent records only

  /**
   * Requests the urgent records that a summary lists and this peer lacks. Also announces the urgent records that the summary
   * did not list.
   */
  #exchangeUpdates(from: string, summary: Summary, isFirst: boolean): void {
    const theirs = summary.fresh ?? NONE
    // Most rounds of a large fleet stop here, before the comparison of the views, which is the most expensive part.
    if (!isFirst && theirs.length === 0 && this.#updates === undefined) return
    if (this.#view.agreesWith(summary)) return
    if (isFirst) this.#exchanges.set(from, 'met')
    const records = this.#view.olderThan(theirs)
    if (records.length > 0) this.#context.outbox.sendMessage(from, { kind: 'request', records })
    const fresh = newerThan(theirs, this.#updatesFor(from))
    if (fresh.length > 0) this.sendSummary(from, undefined, fresh)
  }

  onRequest(from: string, { records }: MessageOf<'request'>, now: number): void {
    this.#ownRecord.seal()
    const newer = this.#view.newerOf(records)
    this.#sendDelta(from, { ...this.#withAges(newer, now), annexes: this.#annexesOf(newer) })
  }

  /** The stamps of the urgent records that this neighbour has not been told of. */
  #updatesFor(peer: string): SignedRecord['stamp'][] {
    if (this.#updates === undefined || !this.#context.fleet.comparesSamples) return NONE
    const changed = this.#updates.drainFor(peer)
    if (changed.length === 0) return NONE
    if (changed.includes(this.#context.self)) this.#ownRecord.seal()
    return this.#view.urgentStamps(changed)
  }

  /**
   * Drops the pending updates once the rounds have slowed down, because some neighbours are already spreading them by then. A
   * peer whose schedule waits for other peers keeps its updates, and still tells the remaining neighbours.
   */
  #stopSpreading(): void {
    if (!this.#context.awaitsOthers()) this.#updates = undefined
    else if (this.#updates !== undefined) this.#updates.areNew = false
  }
}

const readScope = ({ slice, room }: Digest): Scope => ({
  statements: slice !== undefined && slice[0] >= slice[1] ? 'none' : 'all',
  records: room === 0 ? 'known' : 'all'
})

/** Returns the stamps that a neighbour has not listed, or for which it has listed an older record. */
function newerThan(theirs: readonly Stamp[], stamps: SignedRecord['stamp'][]): SignedRecord['stamp'][] {
  if (theirs.length === 0 || stamps.length === 0) return stamps
  const named = new Map(theirs.map((stamp) => [stamp[0], stamp]))
  return stamps.filter((one) => {
    const known = named.get(one[0])
    return known === undefined || isNewer(one, known)
  })
}
