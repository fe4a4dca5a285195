/**
 * The queue of pieces that other peers have requested (SPEC O7). Only a few pieces are handed to the driver at a time, because
 * concurrent pieces share the bandwidth and would all arrive late. A queued request can be withdrawn, and its receiver is told
 * how long it will wait. All times are in milliseconds.
 *
 * A piece may be slow because its receiver is slow or distant, while this peer's link is idle. So a receiver that is not being
 * served does not wait for the pieces of other receivers, as far as `receiver-limit.ts` allows.
 *
 * The rarest requested piece is sent first. The most recently served quarter of the receivers is skipped, so that no receiver
 * starves.
 */
import type { Outbox } from '../protocol/outbox.ts'
import { ReceiverLimit } from './receiver-limit.ts'

/** Every request gets a response within this time: either the piece, or an estimate of when it will arrive. */
export const ANSWER_MS = 1_000
/** The maximum number of queued requests from one peer. The previous release has the same limit. */
export const MAX_WAITING = 32
/**
 * The driver is given as many pieces as it can send within `SENDING_MS`. It gets at least two, so that the link is not idle
 * during a disk read, but only one if a piece takes longer than `SLOW_MS`. Keeping this number low lets later choices use newer
 * information.
 */
const SENDING_MS = 60
const SLOW_MS = 1_000
const MAX_SENDING = 8
/** The number of concurrent pieces until the bandwidth has been measured. */
const FIRST_SENDING = 2
/**
 * A piece is stuck if sending it takes longer than this time and also `STUCK_FACTOR` times as long as expected. That happens
 * when the receiver is not reading or the disk hangs. The next piece does not wait for a stuck piece.
 */
const STUCK_MS = 30_000
const STUCK_FACTOR = 4
/** A request that arrives within this time after its piece was sent may have crossed the piece in transit. */
const CROSSING_MS = 5_000
/** The weight of earlier pieces in the moving average of the bandwidth. */
const MEMORY = 0.8

const NONE: never[] = []

export interface Upload {
  readonly to: string
  readonly bundle: string
  /** The piece that was requested. Another piece may be sent in its place. */
  index: number
  bytes: number
}

/** A request that is queued or is being served. */
interface Request extends Upload {
  /** The time at which the next estimate is sent to the receiver. */
  answerAt: number
  /** The piece that is actually sent. */
  sent: number
  /** The time at which the transfer began, and the time at which it counts as stuck. */
  begunAt: number
  stuckAt: number
  /** Whether the connection to the receiver has closed. If so, the receiver may request the piece again. */
  isLost: boolean
  /** The time at which the piece was sent, or Infinity until then. */
  sentAt: number
}

type Piece = Pick<Upload, 'to' | 'bundle' | 'index'>

const isSameDownload = (a: Piece, b: Piece): boolean => a.to === b.to && a.bundle === b.bundle
const isSame = (a: Piece, b: Piece): boolean => a.index === b.index && isSameDownload(a, b)

/** The information about pieces that the queue needs. */
export interface UploadedPieces {
  /** Returns the piece to send for a request, or undefined if the requested piece is no longer stored. */
  choose(upload: Upload): number | undefined
  /** Counts the neighbours that have the piece. */
  countHolders(upload: Upload): number
}

export class UploadQueue {
  readonly #outbox: Outbox
  readonly #pieces: UploadedPieces
  /** The queued requests, in order of arrival. */
  readonly #waiting: Request[] = []
  readonly #sending: Request[] = []
  /** The recent requests for which another piece was sent, in the order of sending. */
  #substitutes: readonly Request[] = NONE
  /** The recent receivers, with the most recently served last. */
  readonly #served: string[] = []
  /** Exponentially decaying totals of the bytes sent, the time taken and the pieces sent. */
  #sentBytes = 0
  #sentMs = 0
  #sentPieces = 0
  /** The time up to which `#sentMs` has been counted. */
  #measuredAt = 0
  readonly #receivers = new ReceiverLimit()

  constructor(outbox: Outbox, pieces: UploadedPieces) {
    this.#outbox = outbox
    this.#pieces = pieces
  }

  get isIdle(): boolean {
    return this.#waiting.length === 0 && this.#sending.length === 0
  }

  /** Queues a request. Returns false if the peer already has too many queued requests. */
  add(piece: Piece, bytes: number, now: number): boolean {
    if (this.has(piece)) return true
    if (this.#waiting.filter(({ to }) => to === piece.to).length >= MAX_WAITING) return false
    const { to, bundle, index } = piece
    const answerAt = now + ANSWER_MS
    const request: Request = {
      to,
      bundle,
      index,
      bytes,
      answerAt,
      sent: index,
      begunAt: 0,
      stuckAt: 0,
      isLost: false,
      sentAt: Number.POSITIVE_INFINITY
    }
    if (this.#substitutes.length > 0 && this.#replace(request, now)) this.#waiting.unshift(request)
    else this.#waiting.push(request)
    this.#sendNext(now)
    return true
  }

  /**
   * Handles a request for a piece that is already in transit as a substitute. The substitute now counts as the response to this
   * request. The receiver will take each later substitute for the response to one request earlier, so the request that the
   * last substitute stood in for is open again. `request` is changed into that request, which is the receiver's oldest.
   */
  #replace(request: Request, now: number): boolean {
    const isCrossed = (one: Request): boolean =>
      isSame({ ...one, index: one.sent }, request) && now < one.sentAt + CROSSING_MS
    const found = this.#substitutes.find(isCrossed)
    if (found === undefined) return false
    for (const one of this.#substitutes.slice(this.#substitutes.indexOf(found))) {
      if (!isSameDownload(one, request)) continue
      const { index, bytes } = one
      one.index = request.index
      one.bytes = request.bytes
      request.index = index
      request.bytes = bytes
    }
    this.#substitutes = this.#substitutes.filter((one) => one !== found)
    return true
  }

  /** Whether the piece is queued or is being sent. */
  has(piece: Piece): boolean {
    return this.#waiting.some((one) => isSame(one, piece)) || this.#sendingOf(piece) !== undefined
  }

  /** Cancels a request. If the piece is already being sent, the transfer continues and the receiver is told so. */
  withdraw(piece: Piece, now: number): void {
    const sending = this.#sendingOf(piece)
    if (sending !== undefined) {
      this.#answer(sending, this.#remainingMs(sending.bytes, now), now)
      return
    }
    this.drop((one) => isSame(one, piece))
    this.#lack(piece)
  }

  #sendingOf(piece: Piece): Request | undefined {
    return this.#sending.find((one) => isSame(one, piece) && !one.isLost)
  }

  /** Drops the requests of a receiver that has disconnected. */
  forget(peer: string): void {
    this.drop(({ to }) => to === peer)
    this.#receivers.forget(peer)
    if (this.#substitutes.length > 0) this.#substitutes = this.#substitutes.filter(({ to }) => to !== peer)
    for (const one of this.#sending) if (one.to === peer) one.isLost = true
  }

  /** Drops the matching queued requests without a response, for example because the receiver got the piece from another peer. */
  drop(isVoid: (upload: Upload) => boolean): void {
    for (let at = this.#waiting.length - 1; at >= 0; at--) if (isVoid(this.#waiting[at]!)) this.#waiting.splice(at, 1)
  }

  /** Records that the driver has sent a piece, or has failed to. */
  onSent(piece: Piece, now: number): void {
    const place = this.#sending.findIndex(({ to, bundle, sent }) => isSame({ to, bundle, index: sent }, piece))
    const sent = this.#sending[place]
    if (sent === undefined) return
    if (!sent.isLost) this.#receivers.onSent(sent.to, sent.bytes, now - sent.begunAt, this.#beingServed(now))
    take(this.#sending, place)
    const { bytes } = sent
    sent.sentAt = now
    this.#sentMs = MEMORY * this.#sentMs + now - this.#measuredAt
    this.#sentBytes = MEMORY * this.#sentBytes + bytes
    this.#sentPieces = MEMORY * this.#sentPieces + 1
    this.#measuredAt = now
    this.#sendNext(now)
  }

  /** Sends estimates to the receivers that have been waiting for a while. Returns the time of the next run. */
  tick(now: number): number {
    if (this.isIdle) return Number.POSITIVE_INFINITY
    this.#sendNext(now)
    let next = Number.POSITIVE_INFINITY
    let ahead = 0
    for (const one of this.#sending) {
      if (one.stuckAt > now) next = Math.min(next, one.stuckAt)
      if (one.isLost) continue
      ahead += one.bytes
      next = Math.min(next, this.#answerAfter(one, ahead, now))
    }
    for (const one of this.#waiting) {
      ahead += one.bytes
      next = Math.min(next, this.#answerAfter(one, ahead, now))
    }
    return next
  }

  /** Tells a receiver how long `bytes` will take, if an estimate is due. Returns the time of the next estimate. */
  #answerAfter(request: Request, bytes: number, now: number): number {
    if (request.answerAt <= now) this.#answer(request, this.#remainingMs(bytes, now), now)
    return request.answerAt
  }

  #answer(request: Request, waitMs: number, now: number): void {
    const { to, bundle, index } = request
    request.answerAt = now + waitMs
    this.#outbox.sendMessage(to, { kind: 'queued', bundle, index, waitMs })
  }

  #lack({ to, bundle, index }: Piece): void {
    this.#outbox.sendMessage(to, { kind: 'lack', bundle, index })
  }

  /** Estimates how long `bytes` will take, at the measured rate or at the rate of the current transfer, whichever is lower. */
  #remainingMs(bytes: number, now: number): number {
    const present = (this.#sentMs + now - this.#measuredAt) / (this.#sentBytes + (this.#sending[0]?.bytes ?? 1))
    return Math.ceil(Math.max(ANSWER_MS, bytes * Math.max(this.#msPerByte, present)))
  }

  /** The average over recent pieces, or 0 before the first piece. */
  get #msPerByte(): number {
    return this.#sentBytes === 0 ? 0 : this.#sentMs / this.#sentBytes
  }

  get #slots(): number {
    if (this.#sentPieces === 0) return FIRST_SENDING
    const eachMs = this.#sentMs / this.#sentPieces
    return eachMs > SLOW_MS ? 1 : Math.max(2, Math.min(MAX_SENDING, Math.floor(SENDING_MS / eachMs)))
  }

  #sendNext(now: number): void {
    while (this.#waiting.length > 0) {
      const stuck = this.#countStuck(now)
      const isFull = this.#sending.length - stuck >= this.#slots
      const isOnlyChoice = !isFull && stuck === 0 && this.#waiting.length === 1
      const place = isOnlyChoice ? 0 : this.#nextTurn(isFull, now)
      if (place < 0) return
      const chosen = this.#waiting[place]!
      const sent = this.#pieces.choose(chosen)
      // The receiver takes a substitute for the response to its oldest request.
      const isSubstitute = sent !== undefined && sent !== chosen.index
      const answered = isSubstitute ? this.#waiting.findIndex((one) => isSameDownload(one, chosen)) : place
      const next = this.#waiting[answered]!
      take(this.#waiting, answered)
      if (sent === undefined) {
        this.#lack(next)
        continue
      }
      this.#noteServed(next.to)
      if (this.#sending.length === 0) this.#measuredAt = now
      next.sent = sent
      next.begunAt = now
      next.stuckAt = now + Math.max(STUCK_MS, STUCK_FACTOR * this.#slots * next.bytes * this.#msPerByte)
      this.#sending.push(next)
      if (isSubstitute) this.#noteSubstitute(next, now)
      this.#outbox.send({ type: 'send-piece', to: next.to, bundle: next.bundle, index: sent })
    }
  }

  #beingServed(now: number): string[] {
    const receivers: string[] = []
    for (const { to, stuckAt } of this.#sending) if (stuckAt > now && !receivers.includes(to)) receivers.push(to)
    return receivers
  }

  #countStuck(now: number): number {
    let count = 0
    for (const one of this.#sending) if (one.stuckAt <= now) count += 1
    return count
  }

  #noteServed(peer: string): void {
    const at = this.#served.indexOf(peer)
    if (at >= 0) take(this.#served, at)
    else if (this.#served.length === MAX_WAITING) take(this.#served, 0)
    this.#served.push(peer)
  }

  #noteSubstitute(substitute: Request, now: number): void {
    this.#substitutes = [...this.#substitutes.filter(({ sentAt }) => now < sentAt + CROSSING_MS), substitute]
  }

  /**
   * Returns the index of the next request to serve, or −1 if there is none. The rarest piece is sent first, because its
   * receiver will pass it on. The most recently served quarter of the receivers is skipped, so that a receiver with many
   * requests cannot starve the others. Receivers with a stuck piece are skipped too.
   * @param isFull whether all slots are taken, in which case only an additional receiver may be served
   */
  #nextTurn(isFull: boolean, now: number): number {
    const served = isFull ? this.#beingServed(now) : NONE
    const receivers: string[] = []
    for (const { to } of this.#waiting) {
      if (receivers.includes(to) || this.#isStuck(to, now)) continue
      if (!isFull || this.#receivers.admits(to, served)) receivers.push(to)
    }
    // Remove the most recently served receivers from the candidates.
    if (receivers.length > 1) {
      let resting = Math.ceil(receivers.length / 4)
      for (let at = this.#served.length - 1; at >= 0 && resting > 0; at--) {
        const place = receivers.indexOf(this.#served[at]!)
        if (place < 0) continue
        take(receivers, place)
        resting -= 1
      }
    }
    let rarest = -1
    let fewest = Number.POSITIVE_INFINITY
    for (let place = 0; place < this.#waiting.length; place++) {
      const one = this.#waiting[place]!
      if (!receivers.includes(one.to)) continue
      const holders = this.#pieces.countHolders(one)
      if (holders >= fewest) continue
      rarest = place
      fewest = holders
    }
    return rarest
  }

  #isStuck(receiver: string, now: number): boolean {
    for (const one of this.#sending) if (one.stuckAt <= now && one.to === receiver) return true
    return false
  }
}

/** Removes the element at an index. Unlike `splice`, this does not allocate an array for the removed element. */
function take(list: unknown[], place: number): void {
  for (let at = place + 1; at < list.length; at++) list[at - 1] = list[at]
  list.pop()
}
