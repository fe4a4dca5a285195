/**
 * The pieces that a peer requests (SPEC O7): a few at a time, by the bundles' priority, and rarest first as in BitTorrent (`choosePiece`).
 * A request that is not answered in time is given up, and one that waits at a slow neighbour moves to a faster one.
 */

import type { Generator } from '../../prng.ts'
import { sharePieces } from '../../upgrade/piece-lookup.ts'
import type { MessageOf } from '../protocol/messages.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import {
  type Bundle,
  type Bundles,
  type Choice,
  countInFlight,
  holds,
  isWanted,
  noteMissing,
  noteSent,
  type PieceRequest,
  requestOf,
  unrequested
} from './bundle-state.ts'
import { type Searcher, searchHolder } from './holder-search.ts'
import type { PieceSet } from './piece-set.ts'
import { ResponseTimes } from './response-times.ts'

/**
 * Most requests that wait at one neighbour. Fewer where many neighbours hold the bundle, and for small bundles: a request that
 * waits in the source's queue is served by the source, though another neighbour could have served it by then.
 */
const MAX_REQUESTS_PER_NEIGHBOUR = 4
/** A neighbour may promise a piece within this time at most. */
const MAX_WAIT_MS = 60 * 60_000
const NEVER = Number.POSITIVE_INFINITY

/**
 * What may lead to another request, after a search for pieces to request. With `nothing` all missing pieces are requested; with `room`
 * as many as may be at once; with `holder` no neighbour has the others, or time for them; with `anything` requests wait at slow
 * neighbours, and may move at any time.
 */
type Awaited = 'nothing' | 'room' | 'holder' | 'anything'

export class PieceRequests {
  readonly #context: PeerContext
  readonly #searcher: Searcher
  readonly #bundles: Bundles
  readonly #responses = new ResponseTimes()
  /** When the next search for pieces to request is due, ms; it is due at once after a change that may lead to a request. */
  #searchAt = 0
  #awaited: Awaited = 'nothing'

  constructor(searcher: Searcher, bundles: Bundles) {
    this.#context = searcher.context
    this.#searcher = searcher
    this.#bundles = bundles
  }

  /** Something changed that may lead to another request. */
  searchAgain(): void {
    this.#searchAt = 0
    this.#context.report('transfer')
  }

  // ---- what neighbours send

  /** A neighbour is known to hold other pieces. */
  onAnnounced(peer: string, bundle: Bundle): void {
    if (this.#mayRequestFrom(peer, bundle)) this.searchAgain()
  }

  /** The neighbour does not hold the piece, or confirms that it does not send one that was withdrawn. */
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

  /** The neighbour will send the piece, but not at once. */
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

  /** Returns whether the piece is new, and is to be stored. It may come after its deadline, since on a slow link all are late. */
  onPiece(from: string, bundle: Bundle, index: number, now: number): boolean {
    if (bundle.storing.get(index) === from) return false
    const request = bundle.requests.get(index)
    const answered = request?.from === from ? request : this.#answeredInstead(from, bundle, index)
    if (answered !== undefined) this.#responses.onArrival(from, now - answered.requestedAt)
    if (bundle.storing.has(index) || bundle.held.has(index)) return false
    if (request !== undefined && request.from !== from) this.#withdraw(bundle, index, request.from)
    noteSent(bundle.holders, from, index, bundle.held.count)
    bundle.requests.delete(index)
    bundle.storing.set(index, from)
    // It has time again, for any bundle.
    if (this.#bundles.some((one) => this.#mayRequestFrom(from, one))) this.searchAgain()
    return true
  }

  /** The request that a piece answers which is not awaited from its sender: one that was given up, else the oldest, by super-seeding. */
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

  /** A piece has left the disk's queue. @param isStored false: it is missing again */
  onStoringEnded(bundle: Bundle, isStored: boolean): void {
    // While neighbours are awaited another piece on the disk changes nothing for them, unless it was the last one in flight.
    const isAwaiting = this.#awaited === 'nothing' || (this.#awaited === 'holder' && countInFlight(bundle) > 0)
    if (isAwaiting && isStored) this.#context.report('transfer')
    else this.searchAgain()
  }

  /** A neighbour will not answer. What it sent already is still stored. */
  forget(peer: string): void {
    this.searchAgain()
    this.#responses.forget(peer)
    for (const { holders, requests, late } of this.#bundles.values()) {
      holders.delete(peer)
      for (const made of [requests, late]) for (const [index, { from }] of made) if (from === peer) made.delete(index)
    }
  }

  /** Whether a search may find a piece of this bundle to request from a neighbour that has announced or sent one. */
  #mayRequestFrom(peer: string, bundle: Bundle): boolean {
    if (this.#awaited === 'nothing' || this.#awaited === 'room' || !isWanted(bundle)) return false
    const theirs = bundle.holders.get(peer)
    if (theirs === undefined || this.#countRequests(peer) >= this.#mostRequests(bundle)) return false
    return this.#awaited === 'anything' || !unrequested(bundle).isDisjointFrom(theirs)
  }

  /** Pieces that a neighbour is to send. */
  #countRequests(peer: string): number {
    let count = 0
    this.#bundles.forEach(({ requests }) => {
      count += requests.count((request) => senderOf(request) === peer)
    })
    return count
  }

  /** Most requests for a bundle that wait at one neighbour: its share of all. */
  #mostRequests({ held, holders }: Bundle): number {
    const share = this.#context.limits.piecesInFlight / holders.count((pieces) => pieces.size > 0)
    return Math.min(MAX_REQUESTS_PER_NEIGHBOUR, Math.ceil(held.count / 16), Math.ceil(share))
  }

  // ---- the search for pieces to request

  /** Gives overdue requests some more time, each once. */
  extendOverdue(now: number, byMs: number): void {
    for (const { requests } of this.#bundles.values())
      for (const request of requests.values()) {
        if (request.deadline > now || request.isExtended) continue
        request.isExtended = true
        request.deadline = now + byMs
      }
  }

  /** Returns when to run again without a change, ms. */
  tick(now: number): number {
    if (this.#searchAt <= now || this.#awaited === 'anything' || this.#isPaused(now)) this.#searchAt = this.#search(now)
    return this.#searchAt
  }

  /** The search for a holder waits for the upload hours. What ends that early wakes this component, and does not call `searchAgain`. */
  #isPaused(now: number): boolean {
    if (this.#searcher.hours === undefined || this.#awaited !== 'holder') return false
    return this.#searchAt > now + this.#context.limits.roundMaxMs
  }

  #search(now: number): number {
    const { limits, neighbours } = this.#context
    let next = NEVER
    let room = limits.piecesInFlight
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
      const sources = this.#sourcesOf(bundle, now)
      for (; room > 0 && sources.some(isFree); room--) {
        const choice = choosePiece(unrequested(bundle), sources, this.#context.generator)
        if (choice === undefined) break
        next = Math.min(next, this.#request(bundle, choice, now))
        addRoom(sources, choice.from, -1)
      }
      if (hasPromises) next = Math.min(next, this.#moveSlowRequests(bundle, sources, now))
      if (room <= 0 && bundle.holders.size > 0) break
      if (countInFlight(bundle) > 0 || neighbours.length === 0) continue
      const found = searchHolder(this.#searcher, bundle, now)
      next = Math.min(next, typeof found === 'number' ? found : this.#request(bundle, found, now))
    }
    if (hasPromises || neighbours.length === 0) this.#awaited = 'anything'
    else if (room <= 0) this.#awaited = 'room'
    else if (wanted.some((bundle) => bundle.held.size + countInFlight(bundle) < bundle.held.count))
      this.#awaited = 'holder'
    return next
  }

  /** Pieces that another complete bundle has in common are copied first (SPEC U11). True while the driver does so. */
  #isReusing(bundle: Bundle): boolean {
    if (bundle.reuse !== 'due') return bundle.reuse === 'under way'
    const hasSome = this.#bundles.some(({ held, table }) => held.isWhole && sharePieces(bundle.table, table))
    bundle.reuse = hasSome ? 'under way' : 'done'
    if (hasSome) this.#context.outbox.run({ type: 'reuse-pieces', bundle: bundle.table.sha256 })
    return hasSome
  }

  #sourcesOf(bundle: Bundle, now: number): Source[] {
    const most = this.#mostRequests(bundle)
    const sources: Source[] = []
    bundle.holders.forEach((pieces, peer) => {
      sources.push({ peer, pieces, room: most, isDoubted: this.#responses.isDoubted(peer, now) })
    })
    this.#bundles.forEach(({ requests }) => {
      requests.forEach((request) => {
        addRoom(sources, senderOf(request), -1)
      })
    })
    return sources
  }

  /** Returns the deadline, ms. */
  #request({ requests, table }: Bundle, { index, from }: Choice, now: number): number {
    const deadline = now + this.#responses.patienceMs(from, this.#context.limits.pieceTimeoutMs)
    requests.set(index, requestOf(from, now, deadline))
    this.#context.outbox.send({ type: 'send', to: from, message: { kind: 'want', bundle: table.sha256, index } })
    return deadline
  }

  #withdraw({ table }: Bundle, index: number, from: string): void {
    this.#context.outbox.send({ type: 'send', to: from, message: { kind: 'withdraw', bundle: table.sha256, index } })
  }

  /** What was not answered in time is requested elsewhere. Returns the next deadline, ms. */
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
   * A neighbour that could send more takes over what would take much longer elsewhere. It is asked only when the other one has
   * confirmed that it does not send the piece, so none travels twice. Returns by when it has to, ms.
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
      addRoom(sources, request.from, 1)
      addRoom(sources, to, -1)
    }
    return next
  }

  /** A free neighbour that would need at most half of the time that is left; of several the fastest. */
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

  /** How long a request would take that moves to this neighbour, ms; Infinity if none may. */
  #expectedMs(source: Source): number {
    if (!isFree(source) || source.isDoubted) return NEVER
    return this.#responses.expectedMs(source.peer) ?? this.#context.limits.pieceTimeoutMs
  }
}

/** The neighbour whose time a request takes. */
const senderOf = ({ from, move }: PieceRequest): string => (typeof move === 'object' ? move.to : from)

/** The neighbour has said when it will send the piece. */
const isPromised = ({ expectedAt }: PieceRequest): boolean => expectedAt !== undefined

const mayMove = (request: PieceRequest): boolean => isPromised(request) && request.move === undefined

/** It has taken twice as long as the neighbour said at first. */
const isBroken = ({ expectedAt, requestedAt }: PieceRequest, now: number): boolean =>
  expectedAt !== undefined && now - requestedAt > 2 * (expectedAt - requestedAt)

/** How long a promised piece will take, ms. What is overdue may take as long again. */
const remainingMs = ({ expectedAt = 0, requestedAt }: PieceRequest, now: number): number =>
  expectedAt > now ? expectedAt - now : now - requestedAt

/** A neighbour that has announced pieces. */
export interface Source {
  readonly peer: string
  readonly pieces: PieceSet
  /** For how many more pieces it may be asked. */
  room: number
  /** It broke a promise lately. */
  readonly isDoubted: boolean
}

const isFree = ({ room }: Source): boolean => room > 0

function addRoom(sources: readonly Source[], peer: string, by: number): void {
  for (const source of sources) if (source.peer === peer) source.room += by
}

/** What only doubted neighbours hold is requested from these, after all else. */
export function choosePiece(missing: PieceSet, sources: readonly Source[], generator: Generator): Choice | undefined {
  const trusted = sources.filter(({ isDoubted }) => !isDoubted)
  const choice = pickRarest(missing, trusted, generator)
  if (choice !== undefined || trusted.length === sources.length) return choice
  return pickRarest(missing.difference(missing.inAnyOf(piecesOf(trusted))), sources, generator)
}

/**
 * The rarest of the missing pieces that a free neighbour holds, ties at random. A neighbour that holds only a part is preferred: one
 * that holds all is mostly the origin, whose upload serves the fleet better with pieces that no other peer holds.
 */
function pickRarest(missing: PieceSet, sources: readonly Source[], generator: Generator): Choice | undefined {
  const free = sources.filter(isFree)
  const rarest = missing.inAnyOf(piecesOf(free)).rarestIn(piecesOf(sources))
  if (rarest.size === 0) return undefined
  const index = rarest.at(generator.below(rarest.size))
  const able = free.filter(({ pieces }) => pieces.has(index))
  const partial = able.filter(({ pieces }) => !pieces.isWhole)
  return { index, from: generator.pick(partial.length > 0 ? partial : able).peer }
}

const piecesOf = (sources: readonly Source[]): PieceSet[] => sources.map(({ pieces }) => pieces)
