/**
 * Sends bundle pieces in one direction of a connection, as a real peer does over TCP (SPEC M5). Bytes first enter the peer's send
 * window, and leave in bursts as TCP's congestion window allows. A burst is one event, where real packets would be dozens.
 * The bursts of all flows queue at the links, so flows share a link in proportion to their windows.
 */
import type { Message } from '../../src/overlay/protocol/messages.ts'
import type { Generator } from '../../src/prng.ts'
import { EventKind, type Kernel } from '../kernel/event-queue.ts'
import { CongestionWindow, SEGMENT_BYTES } from './congestion-window.ts'

/** The send window of `node/peer/network/send-window.ts`. It holds some round trips of data, and `delayMs` more. */
const SEND_WINDOW = {
  minBytes: 16 * 1024,
  maxBytes: 4 * 1024 * 1024,
  roundTrips: 2,
  growingRoundTrips: 5,
  growth: 1.25,
  delayMs: 100,
  measuredMs: 10_000,
  idleMs: 1_000
}
/** A router drops the packets that would wait for longer than this. */
export const ROUTER_QUEUE_MS = 300
/** A flow is discarded after it has been idle for this long, so that a large fleet does not keep one for each connection. */
const KEEP_MS = 600_000
/** A connection has sent about this many packets before its first piece, for its handshake and a few minutes of gossip. */
const EARLIER_PACKETS = 100

/** The route of a flow, and what the flow needs from its connection. */
export interface Path {
  readonly roundTripMs: number
  readonly packetLoss: number
  isOpen(): boolean
  /** Queues bytes at the links, and returns the time until they have crossed all of them. */
  cross(bytes: number): number
  /** Delivers a message that has crossed the links at this time. */
  deliver(message: Message, at: number): void
  discard(): void
}

/** A message, and the position in the stream at which it ends. */
interface Queued {
  readonly end: number
  readonly message: Message
}

interface Burst {
  readonly bytes: number
  readonly sentAt: number
  /** The unacknowledged bytes at that time, including this burst. */
  readonly inFlight: number
  readonly hasLoss: boolean
}

/**
 * One stream of bytes, with the positions acknowledged ≤ transmitted ≤ written ≤ queued. Messages arrive in the order in which
 * they were written, and every piece is reported as sent exactly once, even if the connection closes.
 */
export class Flow {
  readonly #kernel: Kernel
  readonly #random: Generator
  readonly #path: Path
  readonly #congestion = new CongestionWindow()
  #acknowledged = 0
  #transmitted = 0
  #written = 0
  #queued = 0
  /** The pieces that have not entered the send window completely. */
  readonly #unwritten: (Queued & { onSent(): void })[] = []
  /** The messages in the send window that TCP has not transmitted completely. */
  readonly #untransmitted: Queued[] = []
  /** The time at which all transmitted bytes have crossed the links. */
  #crossedAt = Number.NEGATIVE_INFINITY
  /** The highest recent bandwidth, which determines the send window. */
  #bytesPerMs = 0
  #measuredAt = 0
  #isGrowing = false
  #idle: { since: number; timer: number } | undefined

  constructor(kernel: Kernel, random: Generator, path: Path) {
    this.#kernel = kernel
    this.#random = random
    this.#path = path
    // TCP remembers an earlier loss, and then leaves slow start at once.
    if (this.#losesOneOf(EARLIER_PACKETS)) this.#congestion.onLoss(kernel.now, kernel.now)
  }

  /** Whether another message would have to wait behind parts of pieces. */
  get isBusy(): boolean {
    return this.#transmitted < this.#written || this.#crossedAt >= this.#kernel.now
  }

  /** @param onSent is called when the last part has entered the send window, which is before the piece arrives */
  sendPiece(message: Message, bytes: number, onSent: () => void): void {
    if (this.#idle !== undefined) {
      this.#kernel.cancel(this.#idle.timer)
      this.#congestion.onIdle(this.#kernel.now - this.#idle.since, this.#path.roundTripMs)
      if (this.#kernel.now > this.#idle.since + SEND_WINDOW.idleMs) this.#bytesPerMs = 0
      this.#idle = undefined
    }
    this.#queued += bytes
    this.#unwritten.push({ end: this.#queued, message, onSent })
    this.#pump()
  }

  /**
   * Sends any other message. It overtakes the queued pieces, but not the parts in the send window.
   * @param crossedAt the time at which the message alone would have crossed the links
   */
  sendMessage(message: Message, crossedAt: number): void {
    this.#crossedAt = Math.max(this.#crossedAt, crossedAt)
    if (this.#transmitted < this.#written) this.#untransmitted.push({ end: this.#written, message })
    else this.#path.deliver(message, this.#crossedAt)
  }

  get #sendWindowBytes(): number {
    const { minBytes, maxBytes, roundTrips, growingRoundTrips, delayMs } = SEND_WINDOW
    const heldMs = (this.#isGrowing ? growingRoundTrips : roundTrips) * this.#path.roundTripMs + delayMs
    return Math.max(minBytes, Math.min(maxBytes, Math.floor(this.#bytesPerMs * heldMs)))
  }

  #losesOneOf(packets: number): boolean {
    const { packetLoss } = this.#path
    return packetLoss > 0 && !this.#random.chance((1 - packetLoss) ** packets)
  }

  #pump(): void {
    if (this.#path.isOpen()) {
      this.#write()
      this.#transmit()
    } else for (const piece of this.#unwritten.splice(0)) piece.onSent()
    if (this.#acknowledged < this.#transmitted) return
    const timer = this.#kernel.after(KEEP_MS, EventKind.flow, 0, 0, this.#path.discard)
    this.#idle = { since: this.#kernel.now, timer }
  }

  #write(): void {
    this.#written = Math.max(this.#written, Math.min(this.#queued, this.#acknowledged + this.#sendWindowBytes))
    while (endsBy(this.#unwritten, this.#written)) {
      const piece = this.#unwritten.shift()!
      this.#untransmitted.push(piece)
      piece.onSent()
    }
  }

  #transmit(): void {
    const { now } = this.#kernel
    const { roundTripMs } = this.#path
    const end = Math.min(this.#written, this.#acknowledged + this.#congestion.bytes)
    const bytes = end - this.#transmitted
    if (bytes <= 0) return
    const isDamaged = this.#losesOneOf(bytes / SEGMENT_BYTES)
    // The bytes after a lost packet wait for its retransmission.
    const repairMs = isDamaged ? roundTripMs : 0
    let crossMs = 0
    while (this.#transmitted < end) {
      const next = Math.min(end, this.#untransmitted[0]?.end ?? end)
      crossMs = this.#path.cross(next - this.#transmitted)
      this.#transmitted = next
      this.#crossedAt = Math.max(this.#crossedAt, now + crossMs + repairMs)
      while (endsBy(this.#untransmitted, next))
        this.#path.deliver(this.#untransmitted.shift()!.message, this.#crossedAt)
    }
    const inFlight = end - this.#acknowledged
    // Even smaller bursts would cost more events, and would use a full link no differently.
    const overflows = crossMs > roundTripMs + ROUTER_QUEUE_MS && inFlight > SEND_WINDOW.minBytes
    const burst: Burst = { bytes, sentAt: now, inFlight, hasLoss: isDamaged || overflows }
    // The first packets are acknowledged while the last ones are still crossing, so the two times overlap.
    this.#kernel.after(Math.max(roundTripMs, crossMs), EventKind.flow, 0, 0, () => this.#onAcknowledged(burst))
  }

  #onAcknowledged({ bytes, sentAt, inFlight, hasLoss }: Burst): void {
    const { now } = this.#kernel
    const congestion = this.#congestion
    congestion.onRoundTrip(now - sentAt, this.#path.roundTripMs)
    // As in Linux, a window grows only if the sender uses it.
    const usedBytes = Math.max(inFlight, this.#transmitted - this.#acknowledged)
    const isUsed = usedBytes >= (congestion.isInSlowStart ? congestion.bytes / 2 : congestion.bytes)
    if (hasLoss) congestion.onLoss(sentAt, now)
    else if (isUsed) congestion.grow(bytes, sentAt, now)
    this.#acknowledged += bytes
    this.#measure(inFlight / (now - sentAt), now)
    this.#pump()
  }

  #measure(bytesPerMs: number, now: number): void {
    this.#isGrowing = bytesPerMs > SEND_WINDOW.growth * this.#bytesPerMs
    if (bytesPerMs < this.#bytesPerMs && now < this.#measuredAt + SEND_WINDOW.measuredMs) return
    this.#bytesPerMs = bytesPerMs
    this.#measuredAt = now
  }
}

const endsBy = (queue: readonly Queued[], position: number): boolean => queue.length > 0 && queue[0]!.end <= position
