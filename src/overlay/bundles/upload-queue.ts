/**
 * Pieces that other peers requested from this one (SPEC O7). They are handed to the driver one after the other: pieces that are
 * sent together share the line, and all of them arrive late. One that waits may be withdrawn, and the peer that it is for knows
 * how long it will wait.
 */
import type { Outbox } from '../protocol/outbox.ts'

/** Within this time a request is answered: by the piece, or by when it is expected, ms. */
export const ANSWER_MS = 1_000
/** Requests of one peer that wait. An honest one has at most eight, over all its neighbours. */
const MAX_WAITING = 32
/**
 * Pieces at the driver at once: so many as leave within the first time, ms, but two, so that the line does not idle while one is
 * read from the disk; one where that takes longer than the second time. What is chosen later is chosen better.
 */
const SENDING_MS = 60
const SLOW_MS = 1_000
const MAX_SENDING = 8
/** Before the speed of the line is known. */
const FIRST_SENDING = 2
/**
 * A piece that takes so long, and several times longer than others, is stuck: its receiver does not read, or the disk does not
 * answer. The next one does not wait for it, ms.
 */
const STUCK_MS = 30_000
const STUCK_FACTOR = 4
/** Within this time after a piece was sent, a request for it may have been on its way already, ms. */
const CROSSING_MS = 5_000
/** Weight of earlier pieces in the measured rate. */
const MEMORY = 0.8

const NONE: never[] = []

export interface Upload {
  readonly to: string
  readonly bundle: string
  /** The piece that was requested; another one may be sent in its place. */
  index: number
  bytes: number
}

/** A request that waits, or whose piece the driver sends. */
interface Request extends Upload {
  /** When the receiver is told next for how long it has to wait, ms. */
  answerAt: number
  /** The piece that is sent. */
  sent: number
  /** When what is sent counts as stuck, ms. */
  stuckAt: number
  /** The connection with the receiver ended: it may request the piece again. */
  isLost: boolean
}

/** A piece that answered the request for another one. */
interface Substitute extends Upload {
  readonly sent: number
  /** When it was sent, ms; Infinity: it is being sent. */
  sentAt: number
}

type Piece = Pick<Upload, 'to' | 'bundle' | 'index'>

const isSame = (a: Piece, b: Piece): boolean => a.index === b.index && a.to === b.to && a.bundle === b.bundle

/** What the queue asks about pieces. */
export interface UploadedPieces {
  /** Which piece answers a request; undefined if the requested one is not here any more. */
  choose(upload: Upload): number | undefined
  /** Neighbours that hold the piece. */
  countHolders(upload: Upload): number
}

export class UploadQueue {
  readonly #outbox: Outbox
  readonly #pieces: UploadedPieces
  /** In the order of the requests. */
  readonly #waiting: Request[] = []
  readonly #sending: Request[] = []
  #substitutes: readonly Substitute[] = NONE
  /** Receivers, the last served one at the end. */
  readonly #served: string[] = []
  /** Bytes sent, and the time that it took, ms; the latest pieces count most. */
  #sentBytes = 0
  #sentMs = 0
  #sentPieces = 0
  /** Until when `#sentMs` counts the time, ms. */
  #measuredAt = 0

  constructor(outbox: Outbox, pieces: UploadedPieces) {
    this.#outbox = outbox
    this.#pieces = pieces
  }

  get isIdle(): boolean {
    return this.#waiting.length === 0 && this.#sending.length === 0
  }

  /** Returns false if the peer has too many requests waiting. */
  add(piece: Piece, bytes: number, now: number): boolean {
    if (this.has(piece)) return true
    if (this.#waiting.filter(({ to }) => to === piece.to).length >= MAX_WAITING) return false
    const { to, bundle, index } = piece
    const answerAt = now + ANSWER_MS
    const request: Request = { to, bundle, index, bytes, answerAt, sent: index, stuckAt: 0, isLost: false }
    if (this.#substitutes.length > 0) this.#replace(request, now)
    this.#waiting.push(request)
    this.#sendNext(now)
    return true
  }

  /**
   * The receiver requests a piece that is on its way to it in place of another one. The piece answers this request, and the other one
   * is still open.
   */
  #replace(request: Request, now: number): void {
    const isCrossed = (one: Substitute): boolean =>
      isSame({ ...one, index: one.sent }, request) && now < one.sentAt + CROSSING_MS
    const found = this.#substitutes.find(isCrossed)
    if (found === undefined) return
    this.#substitutes = this.#substitutes.filter((one) => one !== found)
    for (const one of this.#sending) if (isSame(one, found)) one.index = one.sent
    request.index = found.index
    request.bytes = found.bytes
  }

  /** Whether the piece is waiting, or being sent. */
  has(piece: Piece): boolean {
    return this.#waiting.some((one) => isSame(one, piece)) || this.#sendingOf(piece) !== undefined
  }

  /** The receiver does not want the piece any more. What is being sent already is still sent, and the receiver learns that. */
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

  /** The connection with a receiver has ended. */
  forget(peer: string): void {
    this.drop(({ to }) => to === peer)
    if (this.#substitutes.length > 0) this.#substitutes = this.#substitutes.filter(({ to }) => to !== peer)
    for (const one of this.#sending) if (one.to === peer) one.isLost = true
  }

  /** Forgets requests that wait, without an answer: the receiver has the piece from another peer. */
  drop(isVoid: (upload: Upload) => boolean): void {
    for (let at = this.#waiting.length - 1; at >= 0; at--) if (isVoid(this.#waiting[at]!)) this.#waiting.splice(at, 1)
  }

  /** The driver has sent a piece, or could not. */
  onSent(piece: Piece, now: number): void {
    const place = this.#sending.findIndex(({ to, bundle, sent }) => isSame({ to, bundle, index: sent }, piece))
    const sent = this.#sending[place]
    if (sent === undefined) return
    take(this.#sending, place)
    const { bytes } = sent
    if (this.#substitutes.length > 0) for (const one of this.#substitutes) if (isSame(one, sent)) one.sentAt = now
    this.#sentMs = MEMORY * this.#sentMs + now - this.#measuredAt
    this.#sentBytes = MEMORY * this.#sentBytes + bytes
    this.#sentPieces = MEMORY * this.#sentPieces + 1
    this.#measuredAt = now
    this.#sendNext(now)
  }

  /** Tells receivers that have waited for a while how much longer it will be. Returns when to run again, ms. */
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

  /** Tells a receiver how long so many bytes will take, if that is due. Returns when it is due next, ms. */
  #answerAfter(request: Request, bytes: number, now: number): number {
    if (request.answerAt <= now) this.#answer(request, this.#remainingMs(bytes, now), now)
    return request.answerAt
  }

  #answer(request: Request, waitMs: number, now: number): void {
    const { to, bundle, index } = request
    request.answerAt = now + waitMs
    this.#outbox.send({ type: 'send', to, message: { kind: 'queued', bundle, index, waitMs } })
  }

  #lack({ to, bundle, index }: Piece): void {
    this.#outbox.send({ type: 'send', to, message: { kind: 'lack', bundle, index } })
  }

  /** How long so many bytes will take, ms: at the measured rate, or at the present one if that is lower. */
  #remainingMs(bytes: number, now: number): number {
    const present = (this.#sentMs + now - this.#measuredAt) / (this.#sentBytes + (this.#sending[0]?.bytes ?? 1))
    return Math.ceil(Math.max(ANSWER_MS, bytes * Math.max(this.#msPerByte, present)))
  }

  /** Of the last pieces; 0 before the first. */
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
      if (this.#sending.length - stuck >= this.#slots) return
      const place = this.#waiting.length === 1 && stuck === 0 ? 0 : this.#nextTurn(now)
      if (place < 0) return
      const next = this.#waiting[place]!
      take(this.#waiting, place)
      const sent = this.#pieces.choose(next)
      if (sent === undefined) {
        this.#lack(next)
        continue
      }
      this.#noteServed(next.to)
      if (this.#sending.length === 0) this.#measuredAt = now
      next.sent = sent
      next.stuckAt = now + Math.max(STUCK_MS, STUCK_FACTOR * this.#slots * next.bytes * this.#msPerByte)
      this.#sending.push(next)
      if (sent !== next.index) this.#noteSubstitute({ ...next, sentAt: Number.POSITIVE_INFINITY }, now)
      this.#outbox.send({ type: 'send-piece', to: next.to, bundle: next.bundle, index: sent })
    }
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

  #noteSubstitute(substitute: Substitute, now: number): void {
    this.#substitutes = [...this.#substitutes.filter(({ sentAt }) => now < sentAt + CROSSING_MS), substitute]
  }

  /**
   * The rarest piece goes first, since its receivers pass it on. A quarter of them, those served last, wait meanwhile, so that
   * one with many requests does not delay the others. One that is stuck has no turn. Returns the place among those that wait; −1: none.
   */
  #nextTurn(now: number): number {
    const receivers: string[] = []
    for (const { to } of this.#waiting) if (!receivers.includes(to) && !this.#isStuck(to, now)) receivers.push(to)
    // Those that remain have a turn.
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

/** Removes the element at a place. `splice` would make a list of what it removes. */
function take(list: unknown[], place: number): void {
  for (let at = place + 1; at < list.length; at++) list[at - 1] = list[at]
  list.pop()
}
