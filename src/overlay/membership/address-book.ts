/**
 * Finds the addresses of other peers in their records, the passive view, the configuration, and the contacts that earlier runs
 * persisted (SPEC O2).
 */

import { setAsNewest } from '../../caches.ts'
import { listOf } from '../../small-map.ts'
import type { View } from '../gossip/view.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { hasLeft } from '../protocol/record.ts'
import { type Contact, PassiveView } from './passive-view.ts'

/** The maximum number of persisted contacts. */
const MAX_CONTACTS = 16
/** Once this many contacts are persisted, further contacts are not worth another disk write. */
const ENOUGH_CONTACTS = 8
/** The maximum number of peers whose discovered addresses are remembered. */
const MAX_DISCOVERED = 256
const NO_ADDRESSES: readonly string[] = []
const NO_CONTACTS: readonly Contact[] = []

/** Returns the addresses of a contact that are not in the list. An address in the list may have the peer's id appended. */
const unlisted = ({ peer, addresses }: Contact, list: readonly string[]): string[] =>
  addresses.filter((address) => !list.includes(address) && !list.includes(`${address}/p2p/${peer}`))

export class AddressBook {
  readonly passive: PassiveView
  readonly #context: PeerContext
  readonly #view: View
  /** The persisted contacts, which let a peer restart even if its bootstrap peers are down. */
  #persisted: readonly Contact[]
  /**
   * Where peers have been discovered, if their records do not say so. A peer that has moved cannot send its new record before
   * there is a connection. Anyone can claim such an address, so it never replaces those of the record.
   */
  #discovered: Map<string, readonly string[]> | undefined

  /** @param persisted the value that an earlier run stored under the key `contacts` */
  constructor(context: PeerContext, view: View, persisted: readonly Contact[] = NO_CONTACTS) {
    this.#context = context
    this.#view = view
    this.passive = new PassiveView(context.limits.passive, context.generator)
    // Earlier releases stored more contacts.
    this.#persisted = persisted.length > MAX_CONTACTS ? persisted.slice(0, MAX_CONTACTS) : persisted
  }

  /** Whether the passive view is at least half full. In a small fleet, it can hold no more than the known peers that are not neighbours. */
  get hasEnoughContacts(): boolean {
    const { limits, neighbours } = this.#context
    const others = this.#view.size - 1 - neighbours.length
    return this.passive.size >= (others > 0 ? Math.min(others, limits.passive) : limits.passive) / 2
  }
  get hasNoSeeds(): boolean {
    return this.#context.init.bootstrap.length === 0 && this.#persisted.length === 0
  }
  /** Returns the peers through which this peer can join the fleet. */
  seeds(): readonly Contact[] {
    const { bootstrap } = this.#context.init
    return this.#persisted.length === 0 ? bootstrap : [...bootstrap, ...this.#persisted]
  }

  addresses(peer: string): readonly string[] {
    const fromRecord = this.#view.get(peer)?.addresses
    if (fromRecord !== undefined && fromRecord.length > 0) return fromRecord
    const isPeer = (one: Contact) => one.peer === peer
    const contact = this.passive.get(peer) ?? this.#context.init.bootstrap.find(isPeer) ?? this.#persisted.find(isPeer)
    return contact?.addresses ?? NO_ADDRESSES
  }
  /** Returns a peer's known addresses, followed by the discovered ones and by those through its relays. */
  dialAddresses(peer: string): readonly string[] {
    const known = this.addresses(peer)
    const discovered = this.#discovered?.get(peer)
    const own = discovered === undefined ? known : [...known, ...unlisted({ peer, addresses: discovered }, known)]
    const relays = this.#view.annexes.get(peer)?.annex.relays
    return relays === undefined ? own : [...own, ...relays.map((relay) => `${relay}/p2p-circuit/p2p/${peer}`)]
  }

  /** Remembers where a peer has been discovered. Returns whether one of the addresses would not have been dialled before. */
  addDiscovered(contact: Contact): boolean {
    const addresses = unlisted(contact, this.#view.get(contact.peer)?.addresses ?? NO_ADDRESSES)
    if (addresses.length === 0) return false
    const isNew = unlisted(contact, this.dialAddresses(contact.peer)).length > 0
    this.#discovered ??= new Map()
    setAsNewest(this.#discovered, contact.peer, addresses, MAX_DISCOVERED)
    return isNew
  }
  dropDiscovered(peer: string): void {
    this.#discovered?.delete(peer)
  }

  /** Returns whether a peer is connected, and dials it if it is not. This does not make it a neighbour. */
  connect(peer: string): boolean {
    if (this.#context.isConnected(peer)) return true
    const addresses = this.dialAddresses(peer)
    if (addresses.length > 0) this.#context.outbox.send({ type: 'connect', peer, addresses })
    return false
  }

  /** Whether a contact is worth storing. The result is false for neighbours and for peers that have left the fleet. */
  isUseful(peer: string): boolean {
    return !this.#context.isNeighbour(peer) && !hasLeft(this.#view.get(peer))
  }
  /** Stores a contact that another peer sent. */
  addContact({ peer, addresses }: Contact, now: number): void {
    if (peer !== this.#context.self && this.isUseful(peer) && addresses.length > 0)
      this.passive.add({ peer, addresses, lastSeenAt: now })
  }

  /**
   * Yields peers to dial, alternating between the passive view and the view. The passive view is fresher, but other peers
   * control what it contains. The view is sampled with this peer's own salt, but may be outdated.
   */
  *candidates(): IterableIterator<string> {
    const { generator, self } = this.#context
    const passive = this.passive.peers().slice()
    const inView = this.#view.all().slice()
    while (passive.length > 0 || inView.length > 0) {
      if (passive.length > 0) yield generator.take(passive)
      while (inView.length > 0) {
        const { peer } = generator.take(inView).record
        if (peer === self || this.passive.has(peer)) continue
        yield peer
        break
      }
    }
  }

  /**
   * Persists neighbours and passive contacts for the next start. It writes in only two cases: too few contacts are persisted
   * and more are known, or most of the persisted contacts are no longer known.
   */
  persistContacts(neighbours: readonly string[]): void {
    const count = this.#persisted.length
    const known = neighbours.length + this.passive.size
    if (known < count) return
    const areCurrent = this.#areCurrent()
    if (areCurrent && (count >= ENOUGH_CONTACTS || known === count)) return
    const contacts: Contact[] = []
    for (const peer of new Set([...neighbours, ...this.passive.peers()])) {
      const addresses = this.addresses(peer)
      if (addresses.length === 0 || contacts.length === MAX_CONTACTS) continue
      const same = this.#persisted.find((one) => one.peer === peer && one.addresses === addresses)
      contacts.push(same ?? { peer, addresses })
    }
    // A peer that has just started knows few others, and must not overwrite the contacts that it needs to join.
    if (contacts.length < count || (areCurrent && contacts.length === count)) return
    this.#persisted = listOf(contacts)
    this.#context.outbox.persist('contacts', this.#persisted)
  }

  /** Whether at least half of the persisted contacts are still known. */
  #areCurrent(): boolean {
    let missing = this.#persisted.length / 2
    for (let at = 0; at < this.#persisted.length && missing > 0; at++) {
      const { peer } = this.#persisted[at]!
      if (this.#context.isNeighbour(peer) || this.passive.has(peer) || this.#view.get(peer) !== undefined) missing -= 1
    }
    return missing <= 0
  }
}
