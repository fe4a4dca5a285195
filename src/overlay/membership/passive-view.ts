/**
 * HyParView's passive view: a bounded random sample of the fleet's peers with their addresses. Its content comes
 * from other peers and is not verified, so a contact is only an address to try. The connection itself proves which peer is at
 * that address.
 */

import type { Generator } from '../../prng.ts'
import { PeerTable } from '../gossip/peer-table.ts'

export interface Contact {
  peer: string
  addresses: readonly string[]
}

export interface PassiveContact extends Contact {
  /** The time of the last sign of life that any peer has reported. It is rounded down to a second when it is stored. */
  lastSeenAt: number
}

export class PassiveView {
  readonly #size: number
  readonly #generator: Generator
  readonly #addresses = new PeerTable<readonly string[]>()

  constructor(size: number, generator: Generator) {
    this.#size = size
    this.#generator = generator
  }

  get size(): number {
    return this.#addresses.size
  }
  get isHalfFull(): boolean {
    return this.size >= this.#size / 2
  }
  has(peer: string): boolean {
    return this.#addresses.has(peer)
  }
  get(peer: string): PassiveContact | undefined {
    const addresses = this.#addresses.get(peer)
    return addresses === undefined ? undefined : { peer, addresses, lastSeenAt: this.#addresses.lastSeenAt(peer) }
  }
  peers(): readonly string[] {
    return this.#addresses.peers
  }

  sample(count: number): PassiveContact[] {
    return this.#generator.sample(this.peers(), count).map((peer) => this.get(peer)!)
  }

  drop(peer: string): void {
    this.#addresses.delete(peer)
  }

  /** Removes the contacts that have shown no sign of life since the time `before`. */
  expire(before: number): void {
    this.#addresses.expire(before)
  }

  /**
   * Adds a contact, or updates it if the new information is fresher. As in Cyclon, if the view is at capacity, the contacts in
   * `sent` are evicted first. They were just given to the other peer, so a shuffle swaps contacts instead of duplicating them.
   * Any further contacts are evicted at random.
   */
  add({ peer, addresses, lastSeenAt }: PassiveContact, sent: string[] = []): void {
    if (this.has(peer)) {
      // Times are stored in whole seconds, so a later time within the same second is not fresher.
      if (lastSeenAt < this.#addresses.lastSeenAt(peer) + 1000) return
    } else if (this.size > 0 && this.size >= this.#size) this.drop(this.#victim(sent))
    this.#addresses.set(peer, addresses, lastSeenAt)
  }

  /** Chooses the contact to evict when the view is at capacity. */
  #victim(sent: string[]): string {
    for (let peer = sent.pop(); peer !== undefined; peer = sent.pop()) if (this.has(peer)) return peer
    return this.#generator.pick(this.peers())
  }
}
