/**
 * Transfers bundles in pieces, as in BitTorrent (SPEC O7). Neighbours announce their pieces (`announcements.ts`), and the
 * rarest piece is requested first (`piece-requests.ts`) and sent first (`upload-queue.ts`). The driver stores the bytes; the
 * core only sees the indexes of pieces.
 */

import { SmallMap } from '../../small-map.ts'
import type { BundleTable } from '../../upgrade/manifest.ts'
import type { View } from '../gossip/view.ts'
import type { Membership } from '../membership/membership.ts'
import type { EventOf } from '../protocol/events.ts'
import type { MessageOf } from '../protocol/messages.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { impliesBundle } from '../protocol/version-status.ts'
import { announcementAt, EarlyAnnouncements, hasNews, needsNews } from './announcements.ts'
import {
  type Bundle,
  type Bundles,
  countHoldersOf,
  createBundle,
  createRequest,
  isWanted,
  lengthOf,
  type Stored,
  superSeed
} from './bundle-state.ts'
import { PieceRequests } from './piece-requests.ts'
import { PieceSet } from './piece-set.ts'
import { UploadHours } from './upload-hours.ts'
import { ANSWER_MS, type Upload, UploadQueue } from './upload-queue.ts'

const MAX_UNPACK_FAILURES = 3
const MAX_UNPACK_RETRY_MS = 10 * 60_000
/**
 * The minimum time between two progress reports, each of which makes the objects evaluate their schedules. Progress is reported
 * for each sixteenth of a bundle, and also when a download stalls.
 */
const PROGRESS_MS = 1_000
/**
 * A peer that wakes up more than this late has been starved of CPU time, so responses may be waiting unread. Its overdue
 * requests are then extended once by the same amount, so that their pieces are not sent twice.
 */
const LATE_MS = 1_000
const NEVER = Number.POSITIVE_INFINITY

/** Tracks which pieces of each bundle are on disk. A downloaded piece is announced only after it has been verified and stored. */
export class BundleTransfer {
  readonly #context: PeerContext
  readonly #view: View
  readonly #bundles: Bundles = new SmallMap()
  readonly #requests: PieceRequests
  /** This is undefined on most peers, because an entry usually arrives before the announcements of its bundle. */
  #early: EarlyAnnouncements | undefined
  /** This is undefined if the peer may send pieces at any time. */
  readonly #hours: UploadHours | undefined
  /** The queue is created when the first piece is requested from this peer. */
  #uploads: UploadQueue | undefined
  /** The bundles that were on disk at startup, but are not in the upgrade log yet. */
  readonly #stored = new SmallMap<string, Stored>()
  /** The time of the next call to `ask`. */
  #askAt = NEVER
  /** Counts the received pieces that this peer may not need. Such pieces come from an operator, or in response to an outdated request. */
  arrivals = 0

  constructor(context: PeerContext, view: View, membership: Membership) {
    this.#context = context
    this.#view = view
    const { uploadHours } = context.init
    if (uploadHours !== undefined) this.#hours = new UploadHours(uploadHours, context, view)
    this.#requests = new PieceRequests({ context, view, membership, hours: this.#hours }, this.#bundles)
  }

  boot(bundles: EventOf<'boot'>['bundles']): void {
    for (const one of bundles) this.#stored.set(one.bundle, one)
  }

  /** Returns the time of the next run. */
  tick(now: number): number {
    return Math.min(this.ask(now), this.announce(now))
  }

  /** Requests pieces, serves queued requests, and retries unpacking. Returns the time of the next run. */
  ask(now: number): number {
    if (now > this.#askAt + LATE_MS) this.#requests.extendOverdue(now, LATE_MS)
    const next = Math.min(this.#uploads?.tick(now) ?? NEVER, this.#retryUnpacking(now), this.#requests.tick(now))
    // Every piece pushes the deadlines back. Keep the earlier timer instead of resetting it each time.
    const isPlanned = now < this.#askAt && this.#askAt < next && next < NEVER
    if (!isPlanned) this.#askAt = next
    return this.#askAt
  }

  forget(peer: string): void {
    this.#requests.forget(peer)
    this.#uploads?.forget(peer)
    this.#early?.forget(peer)
  }

  // ---- queries

  hasPieces(sha256: string): boolean {
    return this.pieceCounts(sha256)[0] > 0 || this.isReady(sha256)
  }
  /** Returns the number of stored pieces of a bundle, and its total number of pieces. */
  pieceCounts(sha256: string): [number, number] {
    const held = this.#bundles.get(sha256)?.held
    return held === undefined ? [0, 0] : [held.size, held.count]
  }
  isReady(sha256: string): boolean {
    return this.#bundles.get(sha256)?.unpacking === 'done'
  }
  /** Whether this peer still tries to store this piece of a bundle or, without a piece, to unpack the bundle. */
  isAwaited(sha256: string, piece?: number): boolean {
    const bundle = this.#bundles.get(sha256)
    if (bundle === undefined || bundle.priority === Number.POSITIVE_INFINITY || bundle.unpacking === 'done')
      return false
    return piece === undefined ? bundle.isNeeded : !bundle.held.has(piece)
  }
  /** Returns since when this peer has been asking in vain for the missing pieces of a bundle, or undefined if it is not. */
  soughtSince(sha256: string): number | undefined {
    const bundle = this.#bundles.get(sha256)
    if (bundle === undefined || !isWanted(bundle) || !bundle.search?.count) return undefined
    const isOffered = bundle.holders.some((pieces) => !pieces.isSubsetOf(bundle.held))
    return isOffered || this.sendsAt(bundle.version) !== undefined ? undefined : bundle.search.since
  }
  isDiskFull(sha256: string): boolean {
    return this.#bundles.get(sha256)?.isDiskFull === true
  }
  /** Whether a neighbour is known to have the complete bundle. */
  isSeeder(peer: string, sha256: string): boolean {
    return this.#bundles.get(sha256)?.holders.get(peer)?.isWhole === true
  }
  /** Returns the last time at which another peer requested a piece of the bundle. */
  lastRequestedAt(sha256: string): number {
    return this.#bundles.get(sha256)?.lastRequestedAt ?? 0
  }
  /** Returns the Unix time at which the upload hours next allow sending a version's bundle, or undefined if they allow it now. */
  sendsAt(version: number): number | undefined {
    return this.#hours?.opensFor(version)
  }

  // ---- adding and removing bundles

  /** Registers a bundle from the upgrade log. It is not fetched until `setPriority` gives it a priority. */
  register(table: BundleTable, version: number): void {
    if (this.#bundles.has(table.sha256)) return
    this.#reportBundles()
    const bundle = createBundle(table, version, this.#stored.get(table.sha256))
    this.#stored.delete(table.sha256)
    this.#early?.moveTo(bundle)
    this.#bundles.set(table.sha256, bundle)
  }

  /**
   * @param priority lower values are fetched first. If it is undefined, the bundle is not fetched.
   * @param isNeeded whether this peer runs the bundle's code, and so unpacks it when it is complete
   */
  setPriority(sha256: string, priority: number | undefined, isNeeded: boolean): void {
    const bundle = this.#bundles.get(sha256)
    if (bundle === undefined) return
    const place = priority ?? Number.POSITIVE_INFINITY
    if (bundle.priority !== place || bundle.isNeeded !== isNeeded) this.#requests.searchAgain()
    bundle.priority = place
    bundle.isNeeded = isNeeded
    if (priority !== undefined) this.#unpackIfWhole(bundle)
  }

  /** Deletes a bundle. If the bundle is being written or unpacked, this does nothing and returns false. */
  remove(sha256: string): boolean {
    this.#reportBundles()
    const bundle = this.#bundles.get(sha256)
    if (bundle === undefined) return true
    if (bundle.unpacking === 'under way' || bundle.reuse === 'under way' || bundle.storing.size > 0) return false
    bundle.held = bundle.unsent = bundle.announced = PieceSet.none(bundle.held.count)
    bundle.requests.clear()
    bundle.reuse = bundle.unpacking = 'due'
    bundle.isRemovalUnannounced = true
    this.#context.outbox.run({ type: 'remove-bundle', bundle: sha256 })
    return true
  }

  /** Records that an operator has uploaded the bundle, and that the driver has verified and stored all its pieces. */
  onUploaded(sha256: string): void {
    this.#reportBundles()
    const bundle = this.#bundles.get(sha256)
    if (bundle === undefined) return
    bundle.held = bundle.unsent = PieceSet.all(bundle.held.count)
    bundle.requests.clear()
    bundle.storing.clear()
    this.arrivals += 1
    this.#unpackIfWhole(bundle)
  }

  #reportBundles(): void {
    this.#requests.searchAgain()
    this.#context.report('bundles')
  }

  // ---- announcements

  /** Announces new pieces to the neighbours that need to know. Returns the time of the next announcement. */
  announce(now: number): number {
    const { neighbours, outbox, statements } = this.#context
    let next = this.#hours?.next ?? NEVER
    if (this.#hours?.haveBegun()) this.#bundles.forEach(announceAgain)
    this.#bundles.forEach((bundle) => {
      if (!hasNews(bundle)) return
      const added = bundle.held.difference(bundle.announced)
      const dueAt = announcementAt(bundle, added, now)
      if (now < dueAt) {
        next = Math.min(next, dueAt)
        return
      }
      // All neighbours share one message object, so it is encoded only once.
      const message = createHaveMessage(bundle)
      for (const to of neighbours)
        if (this.#maySend(to, bundle) && needsNews(bundle, added, to, statements.leaveOrders(to).length > 0))
          outbox.sendMessage(to, message)
      bundle.announced = bundle.held
      bundle.announcedAt = now
      bundle.isRemovalUnannounced = false
    })
    return next
  }

  /**
   * Announces this peer's bundles to a new neighbour. A bundle is skipped only if the records of both peers imply that they
   * have the bundle, because a peer may have lost the bundle of a version that it runs.
   */
  announceTo(peer: string): void {
    const { log, outbox, self, statements } = this.#context
    const theirs = this.#view.get(peer)
    const own = this.#view.get(self)
    const isLeaving = statements.leaveOrders(peer).length > 0
    for (const bundle of this.#bundles.values()) {
      const entry = log.at(bundle.version)
      const hasAll = entry?.manifest.bundle.sha256 === bundle.table.sha256 && impliesBundle(theirs, entry, log)
      if (hasAll) this.noteSeeder(peer, bundle.table.sha256)
      if (bundle.held.size === 0 || (hasAll && !isLeaving && impliesBundle(own, entry, log))) continue
      if (this.#maySend(peer, bundle)) outbox.sendMessage(peer, createHaveMessage(bundle))
    }
  }

  /** Announces all bundles to neighbours that are leaving, because they wait until another peer has their bundles (SPEC O12). */
  announceToLeavers(): void {
    const { neighbours, statements } = this.#context
    for (const peer of neighbours) if (statements.leaveOrders(peer).length > 0) this.announceTo(peer)
  }

  /** Records that a neighbour has the complete bundle, although it has not announced that. */
  noteSeeder(peer: string, sha256: string): void {
    const bundle = this.#bundles.get(sha256)
    if (bundle === undefined) return
    bundle.holders.set(peer, PieceSet.all(bundle.held.count))
    this.#requests.onAnnounced(peer, bundle)
  }

  onHave(from: string, message: MessageOf<'have'>, roundTripMs?: number): void {
    const bundle = this.#bundles.get(message.bundle)
    if (roundTripMs !== undefined && !bundle?.held.isWhole) this.#requests.onRoundTrip(from, roundTripMs)
    if (bundle === undefined) {
      this.#early ??= new EarlyAnnouncements()
      this.#early.set(message.bundle, from, message.pieces)
      return
    }
    const theirs = PieceSet.of(message.pieces, bundle.held.count)
    bundle.holders.set(from, theirs)
    // Drop the neighbour's queued requests for the pieces that it has since received from other peers.
    this.#uploads?.drop((one) => one.to === from && one.bundle === message.bundle && theirs.has(one.index))
    this.#requests.onAnnounced(from, bundle)
  }

  #maySend(peer: string, { version }: Bundle): boolean {
    return this.#hours?.allows(peer, version) ?? true
  }

  // ---- pieces that other peers request

  onWant(from: string, { bundle: sha256, index }: MessageOf<'want'>, now: number): void {
    const bundle = this.#bundles.get(sha256)
    if (bundle !== undefined) bundle.lastRequestedAt = now
    this.#uploads ??= this.#uploadQueue()
    const isSent = bundle?.held.has(index) === true && this.#maySend(from, bundle)
    const isQueued = isSent && this.#uploads.add({ to: from, bundle: sha256, index }, lengthOf(bundle, index), now)
    // An earlier timer is needed only if the piece is still queued after `ANSWER_MS`, and most pieces are sent long before
    // then.
    if (isQueued && this.#askAt > now + ANSWER_MS) this.#context.report('transfer')
    if (!isQueued) this.#context.outbox.sendMessage(from, { kind: 'lack', bundle: sha256, index })
  }

  #uploadQueue(): UploadQueue {
    return new UploadQueue(this.#context.outbox, {
      choose: (upload) => this.#pieceFor(upload),
      countHolders: ({ bundle, index }) => countHoldersOf(this.#bundles.get(bundle)!.holders, index)
    })
  }

  #pieceFor({ to, bundle: sha256, index }: Upload): number | undefined {
    const bundle = this.#bundles.get(sha256)
    const isQueued = (one: number): boolean => this.#uploads?.has({ to, bundle: sha256, index: one }) === true
    return bundle?.held.has(index) ? superSeed(bundle, to, index, isQueued) : undefined
  }

  onWithdraw(from: string, { bundle, index }: MessageOf<'withdraw'>, now: number): void {
    this.#uploads?.withdraw({ to: from, bundle, index }, now)
  }

  onSent(event: EventOf<'piece-sent'>, now: number): void {
    this.#uploads?.onSent(event, now)
    // The timer that checks for a stuck piece is no longer needed.
    if (this.#uploads?.isIdle) this.#context.report('transfer')
  }

  // ---- pieces that this peer has requested

  onLack(from: string, message: MessageOf<'lack'>, now: number): void {
    const bundle = this.#bundles.get(message.bundle)
    if (bundle !== undefined) this.#requests.onLack(from, bundle, message.index, now)
  }

  onQueued(from: string, message: MessageOf<'queued'>, now: number): void {
    const bundle = this.#bundles.get(message.bundle)
    if (bundle !== undefined) this.#requests.onQueued(from, bundle, message, now)
  }

  onReceiving(from: string, now: number, begun?: EventOf<'receiving'>['begun']): void {
    this.#requests.onReceiving(from, now)
    if (begun === undefined) return
    const bundle = this.#bundles.get(begun.bundle)
    if (bundle !== undefined) this.#requests.onBegun(from, bundle, begun.index)
  }

  onPiece(from: string, { bundle, index, bytes }: MessageOf<'piece'>, now: number, roundTripMs?: number): void {
    if (roundTripMs !== undefined) this.#requests.onRoundTrip(from, roundTripMs)
    const known = this.#bundles.get(bundle)
    const sha256 = known?.table.pieces[index]
    if (known === undefined || sha256 === undefined || !this.#requests.onPiece(from, known, index, now)) return
    this.#context.outbox.run({ type: 'store-piece', bundle, index, from, bytes, sha256 })
  }

  // ---- completions from the disk

  /** Returns the sender if the piece did not match its hash. */
  onStored(event: EventOf<'piece-stored'>, now: number): string | undefined {
    const { index, from, outcome } = event
    const bundle = this.#bundles.get(event.bundle)
    if (bundle === undefined) return undefined
    bundle.storing.delete(index)
    bundle.requests.delete(index)
    this.#requests.onStoringEnded(bundle, outcome === 'stored')
    this.#setDiskFull(bundle, outcome === 'failed' && event.full === true)
    if (event.outcome === 'wrong') {
      bundle.holders.delete(from)
      return from
    }
    if (outcome === 'failed') {
      // The write failed. Add a placeholder request, so that the piece is not requested again before the placeholder's
      // deadline.
      bundle.requests.set(index, createRequest(from, now, now + this.#context.limits.pieceTimeoutMs))
      return undefined
    }
    bundle.held = bundle.held.with(index)
    // An overtaken piece is still on its way, and must not be taken for the response to another request.
    if (bundle.late.get(index)?.move !== 'too late') bundle.late.delete(index)
    this.#onPiecesAdded(bundle)
    return undefined
  }

  onReused(event: EventOf<'pieces-reused'>): void {
    this.#reportBundles()
    const bundle = this.#bundles.get(event.bundle)
    if (bundle === undefined) return
    bundle.reuse = 'done'
    for (const index of PieceSet.of(event.pieces, bundle.held.count).difference(bundle.held)) {
      bundle.held = bundle.held.with(index)
      bundle.requests.delete(index)
      bundle.storing.delete(index)
    }
    this.#onPiecesAdded(bundle)
  }

  #onPiecesAdded(bundle: Bundle): void {
    const { held, search } = bundle
    const { time, limits } = this.#context
    if (held.size % Math.ceil(held.count / 16) === 0) bundle.hasProgress = true
    if (held.isWhole || (bundle.hasProgress && time >= bundle.shownAt + PROGRESS_MS)) {
      bundle.hasProgress = false
      bundle.shownAt = time
      this.#context.report('bundles')
    }
    if (bundle.priority === Number.POSITIVE_INFINITY) {
      this.arrivals += 1
      this.#context.report('bundles')
    }
    if (search !== undefined)
      bundle.search = { ...search, at: undefined, since: undefined, backoffMs: limits.pieceTimeoutMs }
    // Another bundle that is being fetched may have pieces in common with this one.
    if (held.isWhole) {
      this.#requests.searchAgain()
      for (const other of this.#bundles.values()) if (other.reuse === 'done') other.reuse = 'due'
    }
    this.#unpackIfWhole(bundle)
  }

  /** Handles a piece that was lost from the disk. It is fetched again, and the remaining pieces are announced. */
  onLost(sha256: string, index: number): void {
    const bundle = this.#bundles.get(sha256)
    if (bundle === undefined || !bundle.held.has(index)) return
    this.#reportBundles()
    bundle.held = bundle.held.without(index)
    bundle.isRemovalUnannounced = true
    announceAgain(bundle)
  }

  #setDiskFull(bundle: Bundle, isFull: boolean): void {
    if (bundle.isDiskFull === isFull) return
    bundle.isDiskFull = isFull
    this.#reportBundles()
  }

  // ---- unpacking

  #unpackIfWhole(bundle: Bundle): void {
    if (!bundle.isNeeded || bundle.unpacking !== 'due' || !bundle.held.isWhole) return
    bundle.unpacking = 'under way'
    this.#context.outbox.run({ type: 'unpack', bundle: bundle.table.sha256, version: bundle.version })
  }

  onUnpacked(event: EventOf<'unpacked'>, now: number): void {
    this.#reportBundles()
    const bundle = this.#bundles.get(event.bundle)
    // A damaged bundle is reported every time it is used, but the first report has already started the download.
    if (bundle === undefined || (!event.ok && bundle.unpacking === 'due')) return
    bundle.unpacking = event.ok ? 'done' : 'due'
    bundle.isDiskFull = !event.ok && event.full === true
    if (event.ok) bundle.failures = 0
    else if (event.wrong) this.#onDamaged(bundle, event.pieces ?? new Uint8Array())
    else {
      // The pieces are good, but the disk is full or failing, which an operator may fix at any time.
      const waitMs = bundle.retry?.backoffMs ?? this.#context.limits.pieceTimeoutMs
      bundle.retry = { at: now + waitMs, backoffMs: Math.min(2 * waitMs, MAX_UNPACK_RETRY_MS) }
    }
  }

  /**
   * Fetches damaged pieces again, a limited number of times. If every piece is intact but the bundle as a whole is invalid, all
   * pieces are fetched again.
   */
  #onDamaged(bundle: Bundle, intactBits: Uint8Array): void {
    bundle.failures += 1
    if (bundle.failures >= MAX_UNPACK_FAILURES) return
    const intact = PieceSet.of(intactBits, bundle.held.count)
    bundle.held = intact.isWhole ? PieceSet.none(intact.count) : intact
    bundle.isRemovalUnannounced = true
    announceAgain(bundle)
  }

  /** Returns the time of the next retry. */
  #retryUnpacking(now: number): number {
    let next = NEVER
    this.#bundles.forEach((bundle) => {
      const { retry } = bundle
      if (retry?.at === undefined) return
      if (retry.at > now) next = Math.min(next, retry.at)
      else {
        retry.at = undefined
        this.#unpackIfWhole(bundle)
      }
    })
    return next
  }
}

const createHaveMessage = ({ table, held }: Bundle): MessageOf<'have'> => ({
  kind: 'have',
  bundle: table.sha256,
  pieces: held.bits
})

/** Makes the next announcement treat all stored pieces as new. */
function announceAgain(bundle: Bundle): void {
  bundle.announced = PieceSet.none(bundle.held.count)
}
