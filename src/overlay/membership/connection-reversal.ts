/**
 * Connection reversal, for a peer that this one cannot dial (SPEC O30). A member that is connected with both passes a `seek` on,
 * and the other peer connects from its side. If that fails too it reserves a slot at that member, which relays (SPEC N24).
 */
import { SmallMap } from '../../small-map.ts'
import type { MessageOf } from '../protocol/messages.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import type { AddressBook } from './address-book.ts'

/** First and longest back-off between two requests for one peer, ms. */
const [FIRST_MS, MAX_MS] = [5_000, 10 * 60_000]
/** Least time between two answers to one peer, ms. */
const ANSWER_AGAIN_MS = 2_000
/**
 * Peers whose back-off is remembered: more than a peer of a small fleet wants to reach, of which most may be off. A forgotten back-off
 * begins again, with a message to every connected peer.
 */
const MAX_REQUESTED = 512
const MAX_ANSWERED = 64

export class ConnectionReversal {
  readonly #context: PeerContext
  readonly #book: AddressBook
  /** Requested peer → when the next request may be sent, ms, and the back-off after it. */
  readonly #requested = new SmallMap<string, { at: number; waitMs: number }>()
  /** Requesting peer → when it was answered, ms. */
  readonly #answered = new SmallMap<string, number>()
  /** Requesting peer that is being dialled → the member that passed its request on. */
  readonly #dialled = new SmallMap<string, string>()

  constructor(context: PeerContext, book: AddressBook) {
    this.#context = context
    this.#book = book
  }

  /** Asks all connected members to pass a `seek` on. Returns when to repeat it, ms. */
  request(peer: string, now: number): number {
    const { self, addresses, connected, outbox } = this.#context
    const before = this.#requested.get(peer)
    if (before !== undefined && now < before.at) return before.at
    if (connected.length === 0) return Number.POSITIVE_INFINITY
    const waitMs = before?.waitMs ?? FIRST_MS
    remember(this.#requested, peer, { at: now + waitMs, waitMs: Math.min(MAX_MS, 2 * waitMs) }, MAX_REQUESTED)
    const message = { kind: 'seek' as const, peer, by: self, addresses }
    for (const to of connected) outbox.send({ type: 'send', to, message })
    return now + waitMs
  }

  onConnected(peer: string): void {
    this.#requested.delete(peer)
    this.#dialled.delete(peer)
  }

  /** Only a dial that failed after the request shows that a relay is needed. Earlier ones may have failed because the peer was down. */
  onConnectFailed(peer: string): void {
    const relay = this.#dialled.get(peer)
    this.#dialled.delete(peer)
    if (relay !== undefined) this.#context.outbox.send({ type: 'reserve', relay })
  }

  onSeek(from: string, message: MessageOf<'seek'>, now: number): void {
    const { self, outbox } = this.#context
    const { peer, by } = message
    if (peer === self) this.#answer(message, from, now)
    // Passed on once: only if it came from the requesting peer itself.
    else if (by === from && this.#context.isConnected(peer)) outbox.send({ type: 'send', to: peer, message })
  }

  #answer({ by, addresses }: MessageOf<'seek'>, relay: string, now: number): void {
    if (this.#context.isConnected(by) || (this.#answered.get(by) ?? 0) + ANSWER_AGAIN_MS > now) return
    remember(this.#answered, by, now, MAX_ANSWERED)
    this.#book.addContact({ peer: by, addresses }, now)
    remember(this.#dialled, by, relay, MAX_ANSWERED)
    if (this.#book.dialAddresses(by).length === 0) this.onConnectFailed(by)
    else this.#book.connect(by)
  }
}

/** Adds the newest and evicts the oldest. */
function remember<T>(known: SmallMap<string, T>, peer: string, value: T, most: number): void {
  known.delete(peer)
  known.set(peer, value)
  if (known.size > most) known.delete(known.keys().next().value!)
}
