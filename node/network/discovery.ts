/**
 * Discovers peers of the fleet on the local network by multicast DNS (SPEC N17). The service name is derived from the fleet's
 * root, so fleets on one network stay apart. A discovered peer is an address to dial, and proves nothing.
 */

import type { PeerDiscovery, Startable } from '@libp2p/interface'
import { mdns } from '@libp2p/mdns'
import { isLoopback } from './addresses.ts'

export interface DiscoveryEvents {
  found(peer: string, addresses: string[]): void
  /** Whether this peer has no session. */
  alone(): boolean
}

/** Every peer answers every query, so queries are rare. A peer also sends one when it starts. */
const QUERY_MS = 60 * 60_000
/** A peer without a session repeats its query after this time: packets may be lost, and others start later. */
const QUERY_ALONE_MS = 10_000
/** Announcements accepted in this time, since any host of the local network can send them. */
const MAX_FOUND = 256

export type MulticastService = PeerDiscovery & Startable

/** Service names have at most 15 letters and digits (RFC 6335). */
export const serviceTagOf = (fleet: string): string => `_up${fleet.slice(0, 13)}._udp.local`

/** For libp2p's configuration. */
export const multicastService = (fleet: string) => mdns({ serviceTag: serviceTagOf(fleet), interval: QUERY_MS })

export class Discovery {
  readonly #service: MulticastService
  #timer: NodeJS.Timeout | undefined
  #found = 0

  constructor(service: MulticastService) {
    this.#service = service
  }

  start({ found, alone }: DiscoveryEvents): void {
    this.#service.addEventListener('peer', ({ detail }) => {
      this.#found += 1
      if (this.#found > MAX_FOUND) return
      const all = detail.multiaddrs.map((address) => address.toString())
      const elsewhere = all.filter((address) => !isLoopback(address))
      found(detail.id.toString(), (elsewhere.length > 0 ? elsewhere : all).slice(0, 8))
    })
    const query = (): void => {
      this.#found = 0
      if (alone()) void this.#query()
    }
    // Announcements that arrived before the listener was added are lost.
    query()
    this.#timer = setInterval(query, QUERY_ALONE_MS).unref()
  }

  close(): void {
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  /** The service sends a query when it starts. */
  async #query(): Promise<void> {
    await this.#service.stop()
    // Not after `close`: libp2p has stopped the service.
    if (this.#timer !== undefined) await this.#service.start()
  }
}
