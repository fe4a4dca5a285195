/**
 * Connection reversal, for reaching a peer that cannot be dialled. A third peer that is connected to both peers
 * forwards a `seek` message, and the unreachable peer dials back. If that dial fails too, the unreachable peer reserves a relay
 * slot at the forwarding peer (SPEC N24).
 */

import { setAsNewest } from '../../caches.ts'
import { SmallMap } from '../../small-map.ts'
import type { MessageOf } from '../protocol/messages.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import type { AddressBook } from './address-book.ts'

/** The initial and the maximum back-off between two requests for the same peer. */
const FIRST_MS = 5_000
const MAX_MS = 10 * 60_000
/** The minimum time between two attempts to dial back the same peer. */
const ANSWER_AGAIN_MS = 2_000
/**
 * The maximum number of remembered back-offs. It exceeds the size of a small fleet, in which most peers may be down. If a
 * back-off is forgotten, the requests start again with a message to every connected peer.
 */
const MAX_REQUESTED = 512
const MAX_ANSWERED = 64

export class ConnectionReversal {
  readonly #context: PeerContext
  readonly #book: AddressBook
  /** For each peer that is being sought, the earliest time of the next request and the back-off to use after that request. */
  readonly #requested = new SmallMap<string, { at: number; waitMs: number }>()
  /** The time at which each requesting peer was last dialled back. */
  readonly #answered = new SmallMap<string, number>()
  /** For each requesting peer that is being dialled, the peer that forwarded its request. */
  readonly #dialled = new SmallMap<string, string>()

  constructor(context: PeerContext, book: AddressBook) {
    this.#context = context
    this.#book = book
  }

  /** Asks all connected peers to forward a `seek`. Returns the time at which to retry. */
  request(peer: string, now: number): number {
    const { self, addresses, connected, outbox } = this.#context
    const before = this.#requested.get(peer)
    if (before !== undefined && now < before.at) return before.at
    if (connected.length === 0) return Number.POSITIVE_INFINITY
    const waitMs = before?.waitMs ?? FIRST_MS
    setAsNewest(this.#requested, peer, { at: now + waitMs, waitMs: Math.min(MAX_MS, 2 * waitMs) }, MAX_REQUESTED)
    const message = { kind: 'seek' as const, peer, by: self, addresses }
    for (const to of connected) outbox.sendMessage(to, message)
    return now + waitMs
  }

  onConnected(peer: string): void {
    this.#requested.delete(peer)
    this.#dialled.delete(peer)
  }

  /** Only a dial that fails after the request shows that a relay is needed. An earlier dial may have failed because the peer was down. */
  onConnectFailed(peer: string): void {
    const relay = this.#dialled.get(peer)
    this.#dialled.delete(peer)
    if (relay !== undefined) this.#context.outbox.send({ type: 'reserve', relay })
  }

  onSeek(from: string, message: MessageOf<'seek'>, now: number): void {
    const { self, outbox } = this.#context
    const { peer, by } = message
    if (peer === self) this.#answer(message, from, now)
    // Forward the message only if it came directly from the requesting peer, so that it makes at most one hop.
    else if (by === from && this.#context.isConnected(peer)) outbox.sendMessage(peer, message)
  }

  #answer({ by, addresses }: MessageOf<'seek'>, relay: string, now: number): void {
    if (this.#context.isConnected(by) || (this.#answered.get(by) ?? 0) + ANSWER_AGAIN_MS > now) return
    setAsNewest(this.#answered, by, now, MAX_ANSWERED)
    this.#book.addContact({ peer: by, addresses }, now)
    setAsNewest(this.#dialled, by, relay, MAX_ANSWERED)
    if (this.#book.dialAddresses(by).length === 0) this.onConnectFailed(by)
    else this.#book.connect(by)
  }
}
