/**
 * Decides which pieces a peer requests, and from whom (SPEC O7). It keeps a few requests in flight, ordered by the priority of
 * the bundles and then rarest first, as in BitTorrent. A request is abandoned if it times out, and moves to a faster neighbour
 * if it is queued at a slow one. A distant neighbour gets additional requests, which keep its link busy for a round trip.
 */

import { sharePieces } from '../../upgrade/piece-lookup.ts'
import type { MessageOf } from '../protocol/messages.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import {
  type Bundle,
  type Bundles,
  type Choice,
  countInFlight,
  createRequest,
  holds,
  isWanted,
  noteMissing,
  noteSent,
  type PieceRequest,
  unrequested
} from './bundle-state.ts'
import { type Searcher, searchHolder } from './holder-search.ts'
import { FIRST_ROUND_TRIPS, ResponseTimes, type Speed } from './response-times.ts'
import { addRequests, choosePiece, findOvertaker, isFree, preferFast, type Source } from './sources.ts'
import { MAX_WAITING } from './upload-queue.ts'

/**
 * The maximum number of outstanding requests to one neighbour. The limit is lower if the bundle is small or many neighbours
 * have it, because the origin must serve every request in its queue, even if another neighbour gets the piece in the meantime.
 */
const MAX_REQUESTS_PER_NEIGHBOUR = 4
/** A slow neighbour gets only as many requests as it serves in this time, because a faster one may soon have the other pieces. */
const QUEUE_MS = 1_000
/** The limit on the additional requests to distant neighbours, by the size of their pieces. It bounds the memory of a download. */
const MAX_TRANSIT_BYTES = 16 * 1024 * 1024
/** Even for a small bundle, a neighbour gets one request for each such part of its round trip, so that TCP's slow start never pauses. */
const DISTANT_MS = 60
/** The longest wait that a neighbour's estimate can cause. */
const MAX_WAIT_MS = 60 * 60_000
const NEVER = Number.POSITIVE_INFINITY

/**
 * What has to change before another request is possible:
 * - `nothing`: All missing pieces have been requested.
 * - `room`: The limit on requests in flight has been reached.
 * - `holder`: No neighbour has the remaining pieces and spare capacity.
 * - `anything`: Requests are queued at slow neighbours, and may move at any time.
 */
type Awaited = 'nothing' | 'room' | 'holder' | 'anything'

/** Tracks the outstanding requests for all bundles. Each piece has at most one outstanding request. */
export class PieceRequests {
  readonly #context: PeerContext
  readonly #searcher: Searcher
  readonly #bundles: Bundles
  readonly #responses = new ResponseTimes()
  /** The time of the next search for pieces to request. It is set to 0 by any change that may allow a request. */
  #searchAt = 0
  #searchedAt = 0
  #awaited: Awaited = 'nothing'

  constructor(searcher: Searcher, bundles: Bundles) {
    this.#context = searcher.context
    this.#searcher = searcher
    this.#bundles = bundles
  }

  /** Schedules a search, because something has changed that may allow another request. */
  searchAgain(): void {
    this.#searchAt = 0
    this.#context.report('transfer')
  }

  // ---- what neighbours send

  onRoundTrip(peer: string, ms: number): void {
    this.#responses.onRoundTrip(peer, ms)
  }

  /** Handles a change in the set of pieces that a neighbour has. */
  onAnnounced(peer: string, bundle: Bundle): void {
    if (this.#mayRequestFrom(peer, bundle)) this.searchAgain()
  }

  /** Handles a neighbour that does not have a piece, or that confirms the withdrawal of a request. */
  onLack(from: string, bundle: Bundle, index: number, now: number): void {
    this.searchAgain()
    const request = bundle.requests.get(index)
    if (request?.from !== from || request.move === undefined) noteMissing(bundle.holders, from, index)
    if (request?.from !== from) return
    bundle.requests.delete(index)
    const { move } = request
    if (typeof move === 'object' && holds(bundle.holders, move.to, index))
      this.#request(bundle, { index, from: move.to }, now)
  }

  /** Handles a neighbour's notice that it has queued the piece and will send it later. */
  onQueued(from: string, bundle: Bundle, { index, waitMs }: MessageOf<'queued'>, now: number): void {
    const request = bundle.requests.get(index)
    if (request?.from !== from) return
    this.searchAgain()
    if (request.move !== undefined) request.move = 'too late'
    request.expectedAt ??= now + waitMs
    this.#responses.onPromise(from, now + waitMs - request.requestedAt)
    const graceMs = Math.max(this.#context.limits.pieceTimeoutMs, waitMs / 2)
    request.deadline = Math.min(now + waitMs + graceMs, request.requestedAt + MAX_WAIT_MS)
  }

  /**
   * Keeps the requests to a neighbour whose bytes are arriving. On a slow link its estimates are stuck behind those bytes, and a
   * piece that is requested elsewhere would cross the link twice.
   */
  onReceiving(from: string, now: number): void {
    const earliest = now + this.#context.limits.pieceTimeoutMs
    for (const { requests } of this.#bundles.values())
      for (const request of requests.values()) {
        if (request.from !== from || request.deadline >= earliest) continue
        request.deadline = Math.min(earliest, request.requestedAt + MAX_WAIT_MS)
      }
  }

  /** Keeps a piece whose first part has arrived from being requested elsewhere, for as long as its sender is trusted with a request. */
  onBegun(from: string, { requests, held }: Bundle, index: number): void {
    const newest = [...requests.values()].findLast((request) => request.from === from)
    if (newest !== undefined && index < held.count) newest.arriving = index
  }

  /** Returns whether the piece is new and should be stored. A late piece is accepted, because on a slow link every piece is late. */
  onPiece(from: string, bundle: Bundle, index: number, now: number): boolean {
    if (bundle.storing.get(index) === from) return false
    const request = bundle.requests.get(index)
    const answered = request?.from === from ? request : this.#answeredInstead(from, bundle, index)
    if (answered !== undefined) this.#responses.onArrival(from, now - answered.requestedAt, now)
    if (bundle.storing.has(index) || bundle.held.has(index)) return false
    if (request !== undefined && request.from !== from) this.#withdraw(bundle, index, request.from)
    noteSent(bundle.holders, from, index, bundle.held.count)
    bundle.requests.delete(index)
    bundle.storing.set(index, from)
    // The neighbour has spare capacity again, which any bundle can use.
    if (this.#bundles.some((one) => this.#mayRequestFrom(from, one))) this.searchAgain()
    return true
  }

  /** Finds the request that an unexpected piece answers: either a timed-out request or, with super-seeding, the oldest request. */
  #answeredInstead(from: string, { late, requests }: Bundle, index: number): PieceRequest | undefined {
    const givenUp = late.get(index)
    if (givenUp?.from === from) {
      late.delete(index)
      return givenUp
    }
    for (const [other, request] of requests) {
      if (request.from !== from) continue
      requests.delete(other)
      this.searchAgain()
      return request
    }
    return undefined
  }

  /**
   * Called when the write of a piece to disk has ended.
   * @param isStored false if the write failed, in which case the piece is missing again
   */
  onStoringEnded(bundle: Bundle, isStored: boolean): void {
    // While the search is waiting for neighbours, storing a piece does not make a new request possible, unless the piece was
    // the last one in flight.
    const isAwaiting = this.#awaited === 'nothing' || (this.#awaited === 'holder' && countInFlight(bundle) > 0)
    if (isAwaiting && isStored) this.#context.report('transfer')
    else this.searchAgain()
  }

  /** Drops the requests to a neighbour that has disconnected. The pieces that it has already sent are still stored. */
  forget(peer: string): void {
    this.searchAgain()
    this.#responses.forget(peer)
    for (const { holders, requests, late } of this.#bundles.values()) {
      holders.delete(peer)
      for (const made of [requests, late]) for (const [index, { from }] of made) if (from === peer) made.delete(index)
    }
  }

  /** Whether a search could find a piece of this bundle to request from a neighbour that has just announced or sent a piece. */
  #mayRequestFrom(peer: string, bundle: Bundle): boolean {
    if (this.#awaited === 'nothing' || this.#awaited === 'room' || !isWanted(bundle)) return false
    const theirs = bundle.holders.get(peer)
    if (theirs === undefined) return false
    const speed = this.#responses.speedOf(peer, this.#searchedAt)
    if (this.#countRequests(peer) >= this.#mostRequests(bundle, speed)) return false
    return this.#awaited === 'anything' || !unrequested(bundle).isDisjointFrom(theirs)
  }

  /** Counts the pieces that are expected from a neighbour. */
  #countRequests(peer: string): number {
    let count = 0
    this.#bundles.forEach(({ requests }) => {
      count += requests.count((request) => senderOf(request) === peer)
    })
    return count
  }

  /** Returns the maximum number of requests to a neighbour: its fair share of all requests, and those that are in transit. */
  #mostRequests({ held, holders }: Bundle, speed: Speed): number {
    const sources = holders.count((pieces) => pieces.size > 0)
    const bySize = Math.max(held.count / 16, speed.roundTripMs / DISTANT_MS)
    const share = Math.min(MAX_REQUESTS_PER_NEIGHBOUR, bySize, this.#context.limits.piecesInFlight / sources)
    if (speed.pieces === 0 && sources > 1) return speed.roundTripMs > DISTANT_MS ? Math.min(2, Math.ceil(share)) : 1
    // The first pieces are slow on any distant link, so they must not shorten the queue.
    const queueMs = QUEUE_MS + MAX_REQUESTS_PER_NEIGHBOUR * FIRST_ROUND_TRIPS * speed.roundTripMs
    const bySpeed = queueMs / Math.max(1, speed.eachMs)
    return Math.min(MAX_WAITING, Math.ceil(Math.min(share, bySpeed)) + speed.inTransit)
  }

  // ---- the search for pieces to request

  /** Extends the deadline of each overdue request, but only once. */
  extendOverdue(now: number, byMs: number): void {
    for (const { requests } of this.#bundles.values())
      for (const request of requests.values()) {
        if (request.deadline > now || request.isExtended) continue
        request.isExtended = true
        request.deadline = now + byMs
      }
  }

  /** Returns the time of the next run. */
  tick(now: number): number {
    if (this.#searchAt <= now || this.#awaited === 'anything' || this.#isPaused(now)) this.#searchAt = this.#search(now)
    return this.#searchAt
  }

  /** Whether the search for a holder is waiting for the upload hours. Events that end this wait early do not call `searchAgain`. */
  #isPaused(now: number): boolean {
    if (this.#searcher.hours === undefined || this.#awaited !== 'holder') return false
    return this.#searchAt > now + this.#context.limits.roundMaxMs
  }

  #search(now: number): number {
    const { limits, neighbours } = this.#context
    let next = NEVER
    let room = limits.piecesInFlight
    let inTransit = 0
    this.#searchedAt = now
    const wanted: Bundle[] = []
    this.#bundles.forEach((bundle) => {
      next = Math.min(next, this.#giveUpOverdue(bundle, now))
      room -= countInFlight(bundle)
      if (isWanted(bundle)) wanted.push(bundle)
    })
    this.#awaited = 'nothing'
    if (wanted.length === 0) return next
    const hasPromises = this.#bundles.some(({ requests }) => requests.some(isPromised))
    for (const bundle of wanted.sort((a, b) => a.priority - b.priority)) {
      if (this.#isReusing(bundle)) continue
      const sources = this.#listSources(bundle, now)
      inTransit = Math.max(inTransit, countInTransit(bundle, sources))
      for (; room + inTransit > 0 && sources.some(isFree); room--) {
        const missing = unrequested(bundle)
        preferFast(this.#context.self, missing, sources)
        const choice = choosePiece(missing, sources, this.#context.generator)
        if (choice === undefined) break
        next = Math.min(next, this.#request(bundle, choice, now))
        addRequests(sources, choice.from, 1)
      }
      if (hasPromises)
        next = Math.min(next, this.#moveSlowRequests(bundle, sources, now), this.#overtake(bundle, sources, now))
      if (room + inTransit <= 0 && bundle.holders.size > 0) break
      if (countInFlight(bundle) > 0 || neighbours.length === 0) continue
      const found = searchHolder(this.#searcher, bundle, now)
      next = Math.min(next, typeof found === 'number' ? found : this.#request(bundle, found, now))
    }
    if (hasPromises || neighbours.length === 0) this.#awaited = 'anything'
    else if (room + inTransit <= 0) this.#awaited = 'room'
    else if (wanted.some(hasUnrequested)) this.#awaited = 'holder'
    return next
  }

  /** Starts copying the pieces that a complete local bundle shares with this one. Returns true until the copying is done. */
  #isReusing(bundle: Bundle): boolean {
    if (bundle.reuse !== 'due') return bundle.reuse === 'under way'
    const hasSome = this.#bundles.some(({ held, table }) => held.isWhole && sharePieces(bundle.table, table))
    bundle.reuse = hasSome ? 'under way' : 'done'
    if (hasSome) this.#context.outbox.run({ type: 'reuse-pieces', bundle: bundle.table.sha256 })
    return hasSome
  }

  #listSources(bundle: Bundle, now: number): Source[] {
    if (bundle.holders.size === 0) return []
    const sources: Source[] = []
    bundle.holders.forEach((pieces, peer) => {
      const speed = this.#responses.speedOf(peer, now)
      const mostRequests = this.#mostRequests(bundle, speed)
      const isDoubted = this.#responses.isDoubted(peer, now)
      sources.push({ peer, pieces, eligible: pieces, requests: 0, mostRequests, speed, isDoubted })
    })
    this.#bundles.forEach(({ requests }) => {
      requests.forEach((request) => {
        // A request that is moving away counts for both neighbours, or the slow one would get another request in its place.
        addRequests(sources, request.from, 1)
        if (typeof request.move === 'object') addRequests(sources, request.move.to, 1)
      })
    })
    return sources
  }

  /** Sends a request and returns its deadline. */
  #request({ requests, table }: Bundle, { index, from }: Choice, now: number): number {
    const deadline = now + this.#responses.patienceMs(from, this.#context.limits.pieceTimeoutMs)
    requests.set(index, createRequest(from, now, deadline))
    this.#context.outbox.sendMessage(from, { kind: 'want', bundle: table.sha256, index })
    return deadline
  }

  #withdraw({ table }: Bundle, index: number, from: string): void {
    this.#context.outbox.sendMessage(from, { kind: 'withdraw', bundle: table.sha256, index })
  }

  /** Abandons the requests that have timed out, so that their pieces are requested elsewhere. Returns the next deadline. */
  #giveUpOverdue(bundle: Bundle, now: number): number {
    let next = NEVER
    bundle.requests.forEach((request, index) => {
      const { from, deadline } = request
      if (deadline > now) {
        if (isBroken(request, now) && !this.#responses.isDoubted(from, now)) this.#responses.onBroken(from, now)
        next = Math.min(next, deadline)
        return
      }
      this.#responses.onBroken(from, now)
      this.#context.report('stalledTransfer')
      bundle.requests.delete(index)
      bundle.late.set(index, request)
      this.#withdraw(bundle, index, from)
      noteMissing(bundle.holders, from, index)
    })
    return next
  }

  /**
   * Moves slow requests to faster neighbours with spare capacity. The new neighbour is asked only after the old one has
   * confirmed the withdrawal, so no piece is sent twice. Returns the deadline for that confirmation.
   */
  #moveSlowRequests(bundle: Bundle, sources: readonly Source[], now: number): number {
    const leastMs = this.#leastExpectedMs(sources)
    // In most searches no neighbour is fast enough for any request.
    if (!bundle.requests.some((request) => mayMove(request) && remainingMs(request, now) >= 2 * leastMs)) return NEVER
    const slow = bundle.requests.pairs().filter(([, request]) => mayMove(request))
    let next = NEVER
    for (const [index, request] of slow.sort(([, a], [, b]) => remainingMs(b, now) - remainingMs(a, now))) {
      const to = this.#fasterHolder(sources, index, request, now)
      if (to === undefined) continue
      request.move = { to }
      request.deadline = now + this.#context.limits.pieceTimeoutMs
      next = request.deadline
      this.#withdraw(bundle, index, request.from)
      addRequests(sources, to, 1)
    }
    return next
  }

  /**
   * At the end of a download, requests a piece again if a very slow neighbour has begun to send it. The first request to a
   * neighbour is made before its speed is known. Returns the deadline of the new requests.
   */
  #overtake(bundle: Bundle, sources: readonly Source[], now: number): number {
    if (hasUnrequested(bundle)) return NEVER
    let next = NEVER
    for (const [index, request] of bundle.requests.pairs()) {
      if (request.move !== 'too late') continue
      const faster = findOvertaker(sources, index, remainingMs(request, now))
      if (faster === undefined) continue
      bundle.requests.delete(index)
      bundle.late.set(index, request)
      next = Math.min(next, this.#request(bundle, { index, from: faster.peer }, now))
      addRequests(sources, faster.peer, 1)
    }
    return next
  }

  /** Returns the fastest free neighbour that would need at most half of the request's remaining time. */
  #fasterHolder(sources: readonly Source[], index: number, request: PieceRequest, now: number): string | undefined {
    let fastest: string | undefined
    let leastMs = remainingMs(request, now) / 2
    for (const source of sources) {
      if (source.peer === request.from || !source.pieces.has(index)) continue
      const expectedMs = this.#expectedMs(source)
      if (expectedMs > leastMs || (expectedMs === leastMs && fastest !== undefined)) continue
      fastest = source.peer
      leastMs = expectedMs
    }
    return fastest
  }

  #leastExpectedMs(sources: readonly Source[]): number {
    return sources.reduce((leastMs, source) => Math.min(leastMs, this.#expectedMs(source)), NEVER)
  }

  /** Returns how long a request would take if it moved to this neighbour, or Infinity if it cannot move there. */
  #expectedMs(source: Source): number {
    if (!isFree(source) || source.isDoubted) return NEVER
    return this.#responses.expectedMs(source.peer) ?? this.#context.limits.pieceTimeoutMs
  }
}

const hasUnrequested = (bundle: Bundle): boolean => bundle.held.size + countInFlight(bundle) < bundle.held.count

/** Counts the requests that are allowed in addition to `piecesInFlight`. */
function countInTransit({ table, held }: Bundle, sources: readonly Source[]): number {
  const count = sources.reduce((sum, { speed }) => sum + speed.inTransit, 0)
  return Math.min(count, Math.floor((MAX_TRANSIT_BYTES * held.count) / table.length))
}

/** Returns the neighbour whose capacity a request uses. */
const senderOf = ({ from, move }: PieceRequest): string => (typeof move === 'object' ? move.to : from)

/** Whether the neighbour has said when it will send the piece. */
const isPromised = ({ expectedAt }: PieceRequest): boolean => expectedAt !== undefined

const mayMove = (request: PieceRequest): boolean => isPromised(request) && request.move === undefined

/** Whether the piece has taken twice as long as the neighbour first estimated. */
const isBroken = ({ expectedAt, requestedAt }: PieceRequest, now: number): boolean =>
  expectedAt !== undefined && now - requestedAt > 2 * (expectedAt - requestedAt)

/**
 * Estimates the remaining time of a promised piece. For an overdue piece, the estimate equals the time that the piece has
 * already taken.
 */
const remainingMs = ({ expectedAt = 0, requestedAt }: PieceRequest, now: number): number =>
  expectedAt > now ? expectedAt - now : now - requestedAt
