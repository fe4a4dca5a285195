/**
 * Transfer of bundles in pieces, as in BitTorrent (SPEC O7): neighbours announce what they hold, the rarest piece is requested
 * first, and each piece is verified before it is stored and announced. The driver stores the bytes; this class only sees indexes.
 */

import { SmallMap } from '../../small-map.ts'
import type { BundleTable } from '../../upgrade/manifest.ts'
import { sharePieces } from '../../upgrade/piece-lookup.ts'
import type { View } from '../gossip/view.ts'
import type { Membership } from '../membership/membership.ts'
import type { Event } from '../protocol/events.ts'
import type { MessageOf } from '../protocol/messages.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { showsBundle } from '../protocol/version-status.ts'
import {
  type Bundle,
  bundleOf,
  hasOnlyCommonNews,
  hasUnrequested,
  isActive,
  isWanting,
  lengthOf,
  NONE,
  noteUnannounced,
  type Stored,
  superSeed,
  unrequested
} from './bundle-state.ts'
import { EarlyAnnouncements } from './early-announcements.ts'
import { likelyKeepers } from './keepers.ts'
import { firstNumbers, NO_PEER, PeerNumbers } from './peer-numbers.ts'
import { isBroken, type PieceRequest, remainingMs, requestOf } from './piece-requests.ts'
import { PieceSet } from './piece-set.ts'
import { type Choice, pickRarest } from './rarest-piece.ts'
import { ResponseTimes } from './response-times.ts'
import { UploadHours } from './upload-hours.ts'
import { ANSWER_MS, type Upload, UploadQueue } from './upload-queue.ts'

/**
 * Most requests that wait at one neighbour. Fewer where many neighbours hold the bundle, and for small bundles: a request that
 * waits in the source's queue is served by the source, though another neighbour could have served it by then.
 */
const MAX_REQUESTS_PER_NEIGHBOUR = 4
const MAX_UNPACK_FAILURES = 3
/** A neighbour may promise a piece within this time at most. */
const MAX_WAIT_MS = 60 * 60_000
const MAX_UNPACK_RETRY_MS = 10 * 60_000
/**
 * An incomplete bundle is announced again after the first time if a sixteenth more is held than was announced, else after the second, and
 * after the last one if all that came is common. So fast links do not carry a message for each piece, and on slow links no rare one waits.
 */
const ANNOUNCED_GROWTH = 1 + 1 / 16
const [ANNOUNCE_MS, ANNOUNCE_MAX_MS, COMMON_MS] = [10, 100, 1_000]
/**
 * Objects say how much of a bundle is here, for which they evaluate their schedules: at each sixteenth, but only after this time, ms. If
 * the other pieces do not come they say it, too.
 */
const PROGRESS_MS = 1_000
/**
 * A peer that runs later than this after it was due had no processor: answers that have arrived wait to be read. Requests that
 * are overdue by then get this time once, or their pieces would travel twice, ms.
 */
const LATE_MS = 1_000

/**
 * What may lead to another request, after a search for pieces to request. With `nothing` all missing pieces are requested; with `room`
 * as many as may be at once; with `holder` no neighbour has the others, or time for them; with `anything` requests wait at slow
 * neighbours, and may move at any time.
 */
type Awaited = 'nothing' | 'room' | 'holder' | 'anything'

export class PieceTransfer {
  readonly #context: PeerContext
  readonly #view: View
  readonly #membership: Membership
  readonly #bundles = new SmallMap<string, Bundle>()
  /** The bundle that was looked up last: most events are about one. */
  #latest: Bundle | undefined
  /** The same as a list: most steps go through them, and find nothing to do. */
  #listed: readonly Bundle[] = NONE
  /** Of neighbours, and of others that exchange pieces with this peer. */
  readonly #numbers = new PeerNumbers()
  /** Undefined in most peers: entries mostly come first. */
  #early: EarlyAnnouncements | undefined
  readonly #responses = new ResponseTimes()
  /** Undefined: it sends pieces at any time. */
  readonly #hours: UploadHours | undefined
  /** Undefined until a piece is requested from this peer. */
  #uploads: UploadQueue | undefined
  /** What the disk held at the start, of bundles that the log does not name yet. */
  readonly #stored = new SmallMap<string, Stored>()
  /** When `ask` is due, ms. */
  #askAt = Number.POSITIVE_INFINITY
  /** When the next search for pieces to request is due, ms; it is due at once after a change that may lead to a request. */
  #searchAt = 0
  #awaited: Awaited = 'nothing'

  constructor(context: PeerContext, view: View, membership: Membership) {
    this.#context = context
    this.#view = view
    this.#membership = membership
    const { uploadHours } = context.init
    if (uploadHours !== undefined) this.#hours = new UploadHours(uploadHours, context, view)
  }

  boot(bundles: readonly { bundle: string; pieces: Uint8Array; unpacked: boolean }[]): void {
    for (const one of bundles) this.#stored.set(one.bundle, one)
  }

  /** Grows when an operator uploads a bundle, which this peer may not need. */
  arrivals = 0

  /** An entry of the log names this bundle. It is fetched once `setPriority` says so. */
  register(table: BundleTable, version: number): void {
    if (this.#bundles.has(table.sha256)) return
    this.#move()
    const stored = this.#stored.get(table.sha256)
    this.#stored.delete(table.sha256)
    const bundle = bundleOf(table, version, stored, this.#context.limits.pieceTimeoutMs)
    this.#early?.moveTo(bundle.holders, table.sha256)
    this.#bundles.set(table.sha256, bundle)
    this.#listed = this.#listed.concat([bundle])
  }

  /**
   * @param priority The lowest is fetched first; undefined: it is not fetched.
   * @param isNeeded This peer runs its code, so it is unpacked when complete.
   */
  setPriority(sha256: string, priority: number | undefined, isNeeded: boolean): void {
    const bundle = this.#find(sha256)
    if (bundle === undefined) return
    const place = priority ?? Number.POSITIVE_INFINITY
    if (bundle.priority !== place || bundle.isNeeded !== isNeeded) this.#searchAgain()
    bundle.priority = place
    bundle.isNeeded = isNeeded
    if (priority !== undefined) this.#unpackIfWhole(bundle)
  }

  #find(sha256: string): Bundle | undefined {
    if (this.#latest?.sha256 === sha256) return this.#latest
    const found = this.#bundles.get(sha256)
    if (found !== undefined) this.#latest = found
    return found
  }

  hasPieces(sha256: string): boolean {
    const bundle = this.#find(sha256)
    return bundle !== undefined && (bundle.held.size > 0 || bundle.unpacked)
  }

  /** Something changed that may lead to another request. */
  #searchAgain(): void {
    this.#searchAt = 0
    this.#context.report('transfer')
  }

  /** When a peer last requested a piece of it, ms. */
  lastRequestedAt(sha256: string): number {
    return this.#find(sha256)?.lastRequestedAt ?? 0
  }

  /** Deletes a bundle. Returns false, and does nothing, while the disk works on it. */
  remove(sha256: string): boolean {
    this.#move()
    const bundle = this.#find(sha256)
    if (bundle === undefined) return true
    if (bundle.unpacking || bundle.reuse === 'under way') return false
    for (let place = 0; place < bundle.requests.size; place++)
      if (bundle.requests.at(place).deadline === undefined) return false
    bundle.held.clear()
    bundle.unsent.clear()
    bundle.requests.clear()
    bundle.reuse = 'due'
    bundle.unpacked = false
    bundle.announced = 0
    bundle.unannounced = NONE
    bundle.isRemovalUnannounced = true
    this.#context.outbox.run({ type: 'remove-bundle', bundle: sha256 })
    return true
  }

  /** An operator uploaded the bundle: the driver verified and stored all pieces. */
  onUploaded(sha256: string): void {
    this.#move()
    const bundle = this.#find(sha256)
    if (bundle === undefined) return
    bundle.held.fill()
    bundle.unsent.fill()
    bundle.requests.clear()
    this.arrivals += 1
    this.#unpackIfWhole(bundle)
  }

  isReady(sha256: string): boolean {
    return this.#find(sha256)?.unpacked ?? false
  }
  /** Whether a neighbour announced that it holds all of a bundle. */
  isSeeder(peer: string, sha256: string): boolean {
    const holders = this.#find(sha256)?.holders
    const place = holders?.placeOf(this.#numbers.find(peer)) ?? -1
    return holders !== undefined && place >= 0 && holders.isWholeAt(place)
  }
  /** ⟨held, all⟩ pieces of a bundle. */
  pieceCounts(sha256: string): [number, number] {
    const bundle = this.#find(sha256)
    return bundle === undefined ? [0, 0] : [bundle.held.size, bundle.table.pieces.length]
  }

  /** When this peer, and others with the same hours, begin to send the bundle of a version, Unix ms; undefined: they do. */
  sendsAt(version: number): number | undefined {
    return this.#hours?.opensFor(version)
  }

  isDiskFull(sha256: string): boolean {
    return this.#find(sha256)?.isDiskFull === true
  }

  /** Returns when to run again without a change, ms. */
  tick(now: number): number {
    return Math.min(this.ask(now), this.announce(now))
  }

  /** A neighbour that is ordered to leave waits until it knows that another peer holds what it does (SPEC O12). */
  announceToLeavers(): void {
    const { neighbours, statements } = this.#context
    for (const peer of neighbours) if (statements.leaveOrders(peer).length > 0) this.announceTo(peer)
  }

  /** Tells a new neighbour of what is held here, but of bundles that both records show: a disk may lose what its peer runs. */
  announceTo(peer: string): void {
    const { log, outbox, self, statements } = this.#context
    const [theirs, own] = [this.#view.get(peer), this.#view.get(self)]
    const isLeaving = statements.leaveOrders(peer).length > 0
    for (const bundle of this.#listed) {
      const entry = log.at(bundle.version)
      const hasAll = entry?.manifest.bundle.sha256 === bundle.sha256 && showsBundle(theirs, entry, log)
      if (hasAll) {
        const number = this.#numbers.of(peer)
        bundle.holders.markWhole(number)
        if (this.#mayRequestFrom(number, bundle)) this.#searchAgain()
      }
      if (bundle.held.size === 0 || (hasAll && !isLeaving && showsBundle(own, entry, log))) continue
      if (this.#hours?.allows(peer, bundle.version) === false) continue
      outbox.send({ type: 'send', to: peer, message: this.#haveMessage(bundle.table.sha256, bundle) })
    }
  }

  /**
   * Announces new pieces to the neighbours that lack one of them. A neighbour that is to leave the fleet gets complete bundles
   * announced though it has them: it may leave once another peer holds them (SPEC O12). Returns when the next is due, ms.
   */
  announce(now: number): number {
    const { neighbours } = this.#context
    let next = this.#hours?.next ?? Number.POSITIVE_INFINITY
    if (this.#hours?.haveBegun()) for (const bundle of this.#listed) bundle.announced = 0
    for (const bundle of this.#listed) {
      const { held } = bundle
      if (held.size === bundle.announced && !bundle.isRemovalUnannounced) continue
      const rareMs = held.size >= bundle.announced * ANNOUNCED_GROWTH ? ANNOUNCE_MS : ANNOUNCE_MAX_MS
      const waitMs = hasOnlyCommonNews(bundle) ? COMMON_MS : rareMs
      const dueAt = held.isWhole || bundle.isRemovalUnannounced ? now : bundle.announcedAt + waitMs
      if (now < dueAt) {
        next = Math.min(next, dueAt)
        continue
      }
      // One message object for all neighbours is encoded once.
      const message = this.#haveMessage(bundle.sha256, bundle)
      const numbers = this.#numbers.all(neighbours)
      for (let at = 0; at < neighbours.length; at++)
        if (this.#needsNews(bundle, neighbours[at]!, numbers[at]!))
          this.#context.outbox.send({ type: 'send', to: neighbours[at]!, message })
      bundle.isRemovalUnannounced = false
      bundle.announced = held.size
      bundle.announcedAt = now
      bundle.unannounced = NONE
    }
    return next
  }

  /** Whether a neighbour is told what is held here since the last announcement. */
  #needsNews(bundle: Bundle, peer: string, number: number): boolean {
    if (this.#hours?.allows(peer, bundle.version) === false) return false
    const { held, holders, unannounced } = bundle
    const place = holders.placeOf(number)
    const hasAll = place >= 0 && holders.isWholeAt(place)
    // A neighbour that holds all or nothing of a removed bundle will not request a piece of it from this peer.
    if (bundle.isRemovalUnannounced && !hasAll && (place < 0 || holders.sizeAt(place) > 0)) return true
    if (held.size === bundle.announced) return false
    if (hasAll) return held.isWhole && this.#context.statements.leaveOrders(peer).length > 0
    if (held.isWhole || unannounced.length === 0 || place < 0) return true
    for (let at = 0; at < unannounced.length; at++) if (!holders.hasAt(place, unannounced[at]!)) return true
    return false
  }

  onHave(from: string, message: MessageOf<'have'>): void {
    const number = this.#numbers.of(from)
    const known = this.#find(message.bundle)
    if (known === undefined) {
      this.#early ??= new EarlyAnnouncements()
      this.#early.set(message.bundle, number, message.pieces)
      return
    }
    known.holders.announce(number, message.pieces)
    // It has them from another peer.
    if (this.#uploads?.hasWaiting) this.#dropHeld(this.#uploads, from, number, known)
    if (this.#mayRequestFrom(number, known)) this.#searchAgain()
  }

  #dropHeld(uploads: UploadQueue, peer: string, number: number, { holders, table }: Bundle): void {
    uploads.drop((one) => one.to === peer && one.bundle === table.sha256 && holders.has(number, one.index))
  }

  /** Whether a neighbour that has sent a piece may be asked for another one, of any bundle: it has time again. */
  #mayRequestMoreFrom(peer: number): boolean {
    for (let at = 0; at < this.#listed.length; at++) if (this.#mayRequestFrom(peer, this.#listed[at]!)) return true
    return false
  }

  /** Whether a neighbour that has announced or sent pieces may be asked for one of this bundle, as far as this follows from these. */
  #mayRequestFrom(peer: number, bundle: Bundle): boolean {
    if (this.#awaited !== 'holder' || !isWanting(bundle)) return this.#awaited === 'anything'
    const { holders } = bundle
    const place = holders.placeOf(peer)
    if (place < 0 || this.#countRequests(peer) >= this.#mostRequests(bundle)) return false
    const missing = unrequested(bundle)
    for (let at = 0; at < missing.length; at++) if ((missing[at]! & holders.wordAt(place, at)) !== 0) return true
    return false
  }

  /** Pieces that a neighbour is to send. One that is being stored does not occupy its sender. */
  #countRequests(peer: number): number {
    let count = 0
    for (let at = 0; at < this.#listed.length; at++) {
      const { requests } = this.#listed[at]!
      for (let place = 0; place < requests.size; place++) {
        const request = requests.at(place)
        const sender = request.movesTo === NO_PEER ? request.from : request.movesTo
        if (sender === peer && request.deadline !== undefined) count += 1
      }
    }
    return count
  }

  /** A simulated peer begins beside neighbours that hold the whole bundle, as it does (SPEC M32). */
  meetSeeders(peers: readonly string[], sha256: string): void {
    this.#find(sha256)?.holders.setSeeders(this.#numbers.all(peers))
  }

  onWant(from: string, message: MessageOf<'want'>, now: number): void {
    const { bundle, index } = message
    const known = this.#find(bundle)
    if (known !== undefined) known.lastRequestedAt = now
    this.#uploads ??= new UploadQueue(this.#context.outbox, {
      choose: (upload) => this.#pieceFor(upload),
      countHolders: (upload) => this.#find(upload.bundle)?.holders.countHoldersOf(upload.index) ?? 0
    })
    const isSent = known?.held.has(index) === true && this.#hours?.allows(from, known.version) !== false
    const isQueued = isSent && this.#uploads.add({ to: from, bundle, index }, lengthOf(known, index), now)
    // Most pieces are sent long before their receivers are told how long they have to wait.
    if (isQueued && this.#askAt > now + ANSWER_MS) this.#context.report('transfer')
    if (!isQueued) this.#context.outbox.send({ type: 'send', to: from, message: { kind: 'lack', bundle, index } })
  }

  onWithdraw(from: string, { bundle, index }: MessageOf<'withdraw'>, now: number): void {
    this.#uploads?.withdraw({ to: from, bundle, index }, now)
  }

  onSent(event: Extract<Event, { type: 'piece-sent' }>, now: number): void {
    this.#uploads?.onSent(event, now)
    // It need not wake any more to see whether the piece is stuck.
    if (this.#uploads?.isIdle) this.#context.report('transfer')
  }

  #pieceFor({ to, bundle, index }: Upload): number | undefined {
    const known = this.#find(bundle)
    const isQueued = (one: number): boolean => this.#uploads?.has({ to, bundle, index: one }) === true
    return known?.held.has(index) ? superSeed(known, this.#numbers.find(to), index, isQueued) : undefined
  }

  onLack(from: string, message: MessageOf<'lack'>, now: number): void {
    this.#searchAgain()
    const { index } = message
    const bundle = this.#find(message.bundle)
    if (bundle === undefined) return
    const number = this.#numbers.find(from)
    const request = bundle.requests.get(index)
    const isAnswer = request !== undefined && request.from === number && request.deadline !== undefined
    if (!isAnswer || !request.isWithdrawn) bundle.holders.markMissing(number, index)
    if (!isAnswer) return
    bundle.requests.delete(index)
    const { movesTo } = request
    if (movesTo !== NO_PEER && bundle.holders.has(movesTo, index)) this.#request(bundle, { index, from: movesTo }, now)
  }

  /** The neighbour will send the piece, but not at once. */
  onQueued(from: string, message: MessageOf<'queued'>, now: number): void {
    const { index, waitMs } = message
    const request = this.#find(message.bundle)?.requests.get(index)
    const number = this.#numbers.find(from)
    if (request === undefined || request.from !== number || request.deadline === undefined) return
    this.#searchAgain()
    request.movesTo = NO_PEER
    request.expectedAt ??= now + waitMs
    this.#responses.onPromise(number, now + waitMs - request.requestedAt)
    const graceMs = Math.max(this.#context.limits.pieceTimeoutMs, waitMs / 2)
    request.deadline = Math.min(now + waitMs + graceMs, request.requestedAt + MAX_WAIT_MS)
  }

  /**
   * Accepts pieces after their deadline, since on a slow link all are late. A piece that was not requested settles the oldest
   * request to its sender, which may be super-seeding.
   */
  onPiece(from: string, message: MessageOf<'piece'>, now: number): void {
    const { index, bytes } = message
    const bundle = this.#find(message.bundle)
    if (bundle === undefined || index >= bundle.table.pieces.length) return
    const number = this.#numbers.of(from)
    const request = bundle.requests.get(index)
    const answered = request?.from === number ? request : this.#answeredBy(number, bundle, index)
    if (answered !== undefined) this.#responses.onArrival(number, now - answered.requestedAt)
    if ((request !== undefined && request.deadline === undefined) || bundle.held.has(index)) return
    if (request !== undefined && request.from !== number) this.#withdraw(bundle, index, request.from)
    bundle.holders.markHeld(number, index)
    bundle.requests.set(index, requestOf(number, now, undefined))
    if (this.#mayRequestMoreFrom(number)) this.#searchAgain()
    this.#context.outbox.run({
      type: 'store-piece',
      bundle: message.bundle,
      index,
      from,
      bytes,
      sha256: bundle.table.pieces[index]!
    })
  }

  /** The request that a piece answers which was not requested from its sender, or was given up. */
  #answeredBy(from: number, bundle: Bundle, index: number): PieceRequest | undefined {
    const late = bundle.late.get(index)
    if (late?.from === from) {
      bundle.late.delete(index)
      return late
    }
    const { requests } = bundle
    for (let place = 0; place < requests.size; place++) {
      const request = requests.at(place)
      if (request.from !== from || request.deadline === undefined) continue
      requests.deleteAt(place)
      this.#searchAgain()
      return request
    }
    return undefined
  }

  #withdraw(bundle: Bundle, index: number, from: number): void {
    const message = { kind: 'withdraw' as const, bundle: bundle.table.sha256, index }
    this.#context.outbox.send({ type: 'send', to: this.#numbers.nameOf(from), message })
  }

  /** Returns the sender if the piece did not match its hash. */
  onStored(event: Extract<Event, { type: 'piece-stored' }>, now: number): string | undefined {
    const { index, from } = event
    const bundle = this.#find(event.bundle)
    // While neighbours are awaited another piece on the disk changes nothing for them, unless it was the last one under way.
    const isAwaiting = this.#awaited === 'nothing' || (this.#awaited === 'holder' && (bundle?.requests.size ?? 0) > 1)
    if (isAwaiting && event.outcome === 'stored') this.#context.report('transfer')
    else this.#searchAgain()
    if (bundle === undefined) return undefined
    this.#setDiskFull(bundle, event.outcome === 'failed' && event.full === true)
    if (event.outcome === 'failed') {
      // The disk refused it. The deadline delays the next request for it.
      const deadline = now + this.#context.limits.pieceTimeoutMs
      bundle.requests.set(index, requestOf(this.#numbers.of(from), now, deadline))
      return undefined
    }
    bundle.requests.delete(index)
    if (event.outcome === 'wrong') {
      bundle.holders.delete(this.#numbers.find(from))
      return from
    }
    bundle.held.add(index)
    bundle.late.delete(index)
    noteUnannounced(bundle, index)
    this.#onPiecesAdded(bundle)
    return undefined
  }

  #setDiskFull(bundle: Bundle, isFull: boolean): void {
    if (bundle.isDiskFull === isFull) return
    bundle.isDiskFull = isFull
    this.#move()
  }

  #move(): void {
    this.#searchAt = 0
    this.#context.report('bundles')
  }

  #onPiecesAdded(bundle: Bundle): void {
    if (bundle.held.size % Math.ceil(bundle.table.pieces.length / 16) === 0) bundle.hasProgress = true
    if (bundle.held.isWhole || (bundle.hasProgress && this.#context.time >= bundle.shownAt + PROGRESS_MS)) {
      bundle.hasProgress = false
      bundle.shownAt = this.#context.time
      this.#context.report('bundles')
    }
    bundle.searchAt = Number.POSITIVE_INFINITY
    bundle.searchMs = this.#context.limits.pieceTimeoutMs
    // Another bundle that is being fetched may have pieces in common with this one.
    if (bundle.held.isWhole) {
      this.#searchAt = 0
      for (const other of this.#listed) if (other.reuse === 'done') other.reuse = 'due'
    }
    this.#unpackIfWhole(bundle)
  }

  onReused(event: Extract<Event, { type: 'pieces-reused' }>): void {
    this.#move()
    const bundle = this.#find(event.bundle)
    if (bundle === undefined) return
    bundle.reuse = 'done'
    for (const index of PieceSet.of(event.pieces, bundle.table.pieces.length)) {
      if (bundle.held.has(index)) continue
      bundle.held.add(index)
      bundle.requests.delete(index)
      noteUnannounced(bundle, index)
    }
    this.#onPiecesAdded(bundle)
  }

  /** Pieces that another complete bundle has in common are copied (SPEC U11). True while the driver does so. */
  #isReusing(bundle: Bundle): boolean {
    if (bundle.reuse === 'under way') return true
    if (bundle.reuse === 'done') return false
    bundle.reuse = 'done'
    for (const other of this.#listed) {
      if (other === bundle || !other.held.isWhole || !sharePieces(bundle.table, other.table)) continue
      bundle.reuse = 'under way'
      this.#context.outbox.run({ type: 'reuse-pieces', bundle: bundle.table.sha256 })
      return true
    }
    return false
  }

  /** The disk lost a piece: it is fetched again, and the remaining ones are announced. */
  onLost(sha256: string, index: number): void {
    const bundle = this.#find(sha256)
    if (bundle === undefined || !bundle.held.has(index)) return
    this.#move()
    bundle.held = bundle.held.without(index)
    bundle.announced = 0
  }

  onUnpacked(event: Extract<Event, { type: 'unpacked' }>, now: number): void {
    this.#move()
    const bundle = this.#find(event.bundle)
    // A damaged bundle is reported at each use; it is being fetched again since the first report.
    if (bundle === undefined || !(event.ok || bundle.unpacking || bundle.unpacked)) return
    bundle.unpacking = false
    bundle.unpacked = event.ok
    this.#setDiskFull(bundle, !event.ok && event.full === true)
    if (event.ok) {
      bundle.failures = 0
      return
    }
    if (!event.wrong) {
      // The pieces are good, but the disk is full or failing, which an operator may fix at any time.
      bundle.unpackAt = now + bundle.unpackMs
      bundle.unpackMs = Math.min(2 * bundle.unpackMs, MAX_UNPACK_RETRY_MS)
      return
    }
    // The disk damaged pieces. Fetch them again, a bounded number of times; all if each one is right, and the whole is not.
    bundle.failures += 1
    if (bundle.failures >= MAX_UNPACK_FAILURES) return
    const intact = PieceSet.of(event.pieces ?? new Uint8Array(), bundle.table.pieces.length)
    if (intact.isWhole) bundle.held.clear()
    else bundle.held = intact
    bundle.announced = 0
  }

  forget(peer: string): void {
    this.#searchAgain()
    this.#uploads?.forget(peer)
    const number = this.#numbers.find(peer)
    if (number === NO_PEER) return
    this.#early?.forget(number)
    this.#responses.forget(number)
    for (const bundle of this.#listed) {
      bundle.holders.delete(number)
      bundle.requests.forget(number)
      for (const [index, request] of bundle.late) if (request.from === number) bundle.late.delete(index)
    }
    this.#numbers.free(number)
  }

  /** Requests missing pieces, by the bundles' priority and rarest first. Returns when to run again without a change, ms. */
  ask(now: number): number {
    if (now > this.#askAt + LATE_MS) for (const { requests } of this.#listed) requests.extendOverdue(now, LATE_MS)
    const answerAt = this.#uploads?.tick(now) ?? Number.POSITIVE_INFINITY
    if (this.#searchAt <= now || this.#awaited === 'anything') this.#searchAt = this.#requestMissing(now)
    const next = Math.min(answerAt, this.#searchAt)
    // These times move on with each piece. A timer that is set already finds out how far.
    const isPlanned = now < this.#askAt && this.#askAt < next && next < Number.POSITIVE_INFINITY
    if (!isPlanned) this.#askAt = next
    return this.#askAt
  }

  /** Returns when the next request is to be looked at, ms. */
  #requestMissing(now: number): number {
    this.#awaited = 'nothing'
    let next = Number.POSITIVE_INFINITY
    if (!this.#listed.some(isActive)) return next
    let inFlight = 0
    let hasPromises = false
    for (let at = 0; at < this.#listed.length; at++) {
      const bundle = this.#listed[at]!
      next = Math.min(next, this.#retryUnpack(bundle, now), this.#checkRequests(bundle, now))
      inFlight += bundle.requests.size
      hasPromises ||= bundle.requests.hasPromises
    }
    const incomplete = this.#listed.filter(isWanting)
    if (incomplete.length === 0) return next
    const { piecesInFlight } = this.#context.limits
    this.#awaited = 'room'
    if (incomplete.length > 1) incomplete.sort((a, b) => a.priority - b.priority)
    for (const bundle of incomplete) {
      if (this.#isReusing(bundle)) continue
      // At half of all events enough is under way, and comes as it should.
      if (inFlight < piecesInFlight || hasPromises) {
        const most = this.#mostRequests(bundle)
        for (; inFlight < piecesInFlight; inFlight++) {
          const choice = this.#choosePiece(bundle, most, now)
          if (choice === undefined) break
          next = Math.min(next, this.#request(bundle, choice, now))
        }
        if (hasPromises) next = Math.min(next, this.#moveSlowRequests(bundle, most, now))
      }
      if (inFlight >= piecesInFlight && bundle.holders.size > 0) break
      next = Math.min(next, this.#findHolder(bundle, now))
    }
    if (hasPromises || this.#context.neighbours.length === 0) this.#awaited = 'anything'
    else if (inFlight < piecesInFlight) this.#awaited = incomplete.some(hasUnrequested) ? 'holder' : 'nothing'
    return next
  }

  /** Gives up what was not answered in time. Returns when the next request is due, ms. */
  #checkRequests(bundle: Bundle, now: number): number {
    const { requests } = bundle
    let next = Number.POSITIVE_INFINITY
    for (let place = 0; place < requests.size; place++) {
      const request = requests.at(place)
      const { deadline } = request
      if (deadline !== undefined && deadline <= now) {
        this.#giveUp(bundle, requests.indexAt(place), request, now)
        place -= 1
        continue
      }
      if (isBroken(request, now) && !this.#responses.isDoubted(request.from, now))
        this.#responses.onBroken(request.from, now)
      if (deadline !== undefined && deadline < next) next = deadline
    }
    return next
  }

  /** Most requests for a bundle that wait at one neighbour: its share of all. */
  #mostRequests({ table, holders }: Bundle): number {
    return Math.min(
      MAX_REQUESTS_PER_NEIGHBOUR,
      Math.ceil(table.pieces.length / 16),
      Math.ceil(this.#context.limits.piecesInFlight / holders.countHolders())
    )
  }

  /** The next piece to request. What only doubted neighbours hold is requested from these, after all else. */
  #choosePiece(bundle: Bundle, most: number, now: number): Choice | undefined {
    const { holders } = bundle
    const { generator } = this.#context
    const all = firstNumbers(holders.size)
    const free: number[] = []
    for (let place = 0; place < all.length; place++)
      if (this.#countRequests(holders.peerAt(place)) < most) free.push(place)
    if (free.length === 0) return undefined
    const missing = unrequested(bundle)
    if (!this.#responses.hasDoubts(now)) return pickRarest(holders, missing, all, free, generator)
    const isTrusted = (place: number): boolean => !this.#responses.isDoubted(holders.peerAt(place), now)
    const trusted = all.filter(isTrusted)
    const choice = pickRarest(holders, missing.slice(), trusted, free.filter(isTrusted), generator)
    if (choice !== undefined) return choice
    for (const place of trusted) for (let at = 0; at < missing.length; at++) missing[at]! &= ~holders.wordAt(place, at)
    return pickRarest(holders, missing, all, free, generator)
  }

  /**
   * Requests a piece from a peer that did not announce it, when nothing is in flight and no neighbour is known to hold what is
   * missing: an announcement was lost, or every holder timed out once. Backs off exponentially.
   */
  #findHolder(bundle: Bundle, now: number): number {
    const { neighbours } = this.#context
    if (bundle.requests.size > 0 || neighbours.length === 0) return Number.POSITIVE_INFINITY
    if (bundle.searchAt === Number.POSITIVE_INFINITY) bundle.searchAt = now + bundle.searchMs
    if (now < bundle.searchAt) return bundle.searchAt
    const { roundMaxMs, keepMs, pieceTimeoutMs } = this.#context.limits
    // Stays below `keepMs`, so that a holder that does not need the bundle does not delete it between two requests.
    bundle.searchMs = Math.min(2 * bundle.searchMs, Math.max(Math.min(roundMaxMs, keepMs / 2), pieceTimeoutMs))
    bundle.searchAt = now + bundle.searchMs
    const index = this.#context.generator.pick([...bundle.table.pieces.keys()].filter((one) => !bundle.held.has(one)))
    bundle.searches += 1
    // It may stay as it is for long, so objects say how much of it is here.
    this.#context.report('stalledTransfer')
    const keeper = this.#nextKeeper(bundle, now)
    // Who did not send the piece in time may hold it still, and be the only one.
    const late = keeper === undefined && (bundle.searches + 1) % 4 > 1 ? bundle.late.get(index)?.from : undefined
    const from = late ?? this.#numbers.of(keeper ?? this.#context.generator.pick(neighbours))
    return this.#request(bundle, { index, from }, now)
  }

  /** Returns the deadline, ms. */
  #request({ requests, table }: Bundle, { index, from }: Choice, now: number): number {
    const deadline = now + this.#responses.patienceMs(from, this.#context.limits.pieceTimeoutMs)
    requests.set(index, requestOf(from, now, deadline))
    const message = { kind: 'want' as const, bundle: table.sha256, index }
    this.#context.outbox.send({ type: 'send', to: this.#numbers.nameOf(from), message })
    return deadline
  }

  /** The neighbour has not answered in time, or broke its promise: the piece is requested elsewhere. */
  #giveUp(bundle: Bundle, index: number, request: PieceRequest, now: number): void {
    this.#responses.onBroken(request.from, now)
    this.#context.report('stalledTransfer')
    bundle.requests.delete(index)
    bundle.late.set(index, request)
    this.#withdraw(bundle, index, request.from)
    bundle.holders.markMissing(request.from, index)
  }

  /**
   * A neighbour that could send more takes over what would take much longer elsewhere. It is asked only when the other one has
   * confirmed that it does not send the piece, so none travels twice. Returns by when it has to, ms.
   */
  #moveSlowRequests(bundle: Bundle, most: number, now: number): number {
    const { pieceTimeoutMs } = this.#context.limits
    const { requests } = bundle
    const slow: [index: number, request: PieceRequest][] = []
    for (let place = 0; place < requests.size; place++) {
      const request = requests.at(place)
      if (request.expectedAt !== undefined && !request.isWithdrawn) slow.push([requests.indexAt(place), request])
    }
    slow.sort(([, a], [, b]) => remainingMs(b, now) - remainingMs(a, now))
    let next = Number.POSITIVE_INFINITY
    for (const [index, request] of slow) {
      const target = this.#fasterHolder(bundle, index, request, most, now)
      if (target === NO_PEER) continue
      request.isWithdrawn = true
      request.movesTo = target
      request.deadline = now + pieceTimeoutMs
      next = request.deadline
      this.#withdraw(bundle, index, request.from)
    }
    return next
  }

  /** A free neighbour that would need less than half of the time that is left; of several the fastest. */
  #fasterHolder({ holders }: Bundle, index: number, request: PieceRequest, most: number, now: number): number {
    let target = NO_PEER
    let leastMs = remainingMs(request, now) / 2
    for (let place = 0; place < holders.size; place++) {
      if (!holders.hasAt(place, index)) continue
      const peer = holders.peerAt(place)
      const expectedMs = this.#responses.expectedMs(peer) ?? this.#context.limits.pieceTimeoutMs
      if (expectedMs > leastMs || (expectedMs === leastMs && target !== NO_PEER)) continue
      if (peer === request.from || this.#countRequests(peer) >= most || this.#responses.isDoubted(peer, now)) continue
      target = peer
      leastMs = expectedMs
    }
    return target
  }

  /**
   * Every other search goes to one of the bundle's keepers. One that has to be dialled first is asked in the next search, after
   * `pieceTimeoutMs`.
   */
  #nextKeeper(bundle: Bundle, now: number): string | undefined {
    const dialled = bundle.dialledKeeper
    bundle.dialledKeeper = undefined
    if (dialled !== undefined && this.#membership.connect(dialled)) return dialled
    if (bundle.searches % 2 === 0) return undefined
    const keepers = likelyKeepers(this.#context, this.#view, this.#membership, bundle.table.sha256)
    const keeper = keepers[((bundle.searches - 1) / 2) % Math.max(1, keepers.length)]
    if (keeper === undefined || this.#membership.connect(keeper)) return keeper
    bundle.dialledKeeper = keeper
    bundle.searchAt = now + this.#context.limits.pieceTimeoutMs
    return undefined
  }

  #retryUnpack(bundle: Bundle, now: number): number {
    if (bundle.unpackAt > now) return bundle.unpackAt
    bundle.unpackAt = Number.POSITIVE_INFINITY
    this.#unpackIfWhole(bundle)
    return Number.POSITIVE_INFINITY
  }

  #unpackIfWhole(bundle: Bundle): void {
    if (!bundle.isNeeded || bundle.unpacked || bundle.unpacking || bundle.held.size < bundle.table.pieces.length) return
    bundle.unpacking = true
    this.#context.outbox.run({ type: 'unpack', bundle: bundle.table.sha256, version: bundle.version })
  }

  #haveMessage(sha256: string, bundle: Bundle): MessageOf<'have'> {
    return { kind: 'have', bundle: sha256, pieces: bundle.held.bits }
  }
}
