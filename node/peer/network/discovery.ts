/**
 * Discovers peers of the fleet on the local network with multicast DNS. The service name is derived from the fleet's
 * trust root, so fleets that share a network do not find each other. Announcements are not authenticated: they only provide
 * addresses to dial.
 */

import type { PeerDiscovery, Startable } from '@libp2p/interface'
import { mdns } from '@libp2p/mdns'
import { isLoopback } from './address-strings.ts'

export interface DiscoveryEvents {
  found(peer: string, addresses: string[]): void
  /** Whether this peer has no session with any other peer. */
  alone(): boolean
  ownAddresses(): readonly string[]
}

/** The interval between queries. It is long because every peer responds to every query. A peer also sends a query when it starts. */
const QUERY_MS = 60 * 60_000
/** The query interval while a peer has no session. Packets may be lost, and other peers may start later. */
const QUERY_ALONE_MS = 10_000
/** The maximum number of announcements accepted per QUERY_ALONE_MS. Any host on the local network can send announcements. */
const MAX_FOUND = 256

/** An address of another form might name a different peer, which would make the whole dial fail. */
const PLAIN_ADDRESS = /^\/ip[46]\/[^/]+\/tcp\/\d+$/

export type MulticastService = PeerDiscovery & Startable

/** Service names have at most 15 letters and digits (RFC 6335). */
export const serviceTagOf = (fleet: string): string => `_up${fleet.slice(0, 13)}._udp.local`

/** Returns the mDNS service factory for libp2p's configuration. */
export const multicastService = (fleet: string) => mdns({ serviceTag: serviceTagOf(fleet), interval: QUERY_MS })

export class Discovery {
  readonly #service: MulticastService
  #timer: NodeJS.Timeout | undefined
  #found = 0

  constructor(service: MulticastService) {
    this.#service = service
  }

  start({ found, alone, ownAddresses }: DiscoveryEvents): void {
    this.#service.addEventListener('peer', ({ detail }) => {
      this.#found += 1
      if (this.#found > MAX_FOUND) return
      const all = detail.multiaddrs.map(String).filter((address) => PLAIN_ADDRESS.test(address))
      if (all.length === 0) return
      const elsewhere = all.filter((address) => !isLoopback(address))
      found(detail.id.toString(), (elsewhere.length > 0 ? elsewhere : all).slice(0, 8))
    })
    let lastAddresses = ownAddresses().join()
    const query = (): void => {
      this.#found = 0
      const addresses = ownAddresses().join()
      // If this host has a new address, its neighbours may have new addresses too.
      if (alone() || addresses !== lastAddresses) void this.#query()
      lastAddresses = addresses
    }
    // Query now, because announcements that arrived before the listener was added were lost.
    query()
    this.#timer = setInterval(query, QUERY_ALONE_MS).unref()
  }

  close(): void {
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  /** Sends a query by restarting the service, which always queries on start. */
  async #query(): Promise<void> {
    await this.#service.stop()
    // Do not restart after `close`, because libp2p has stopped the service by then.
    if (this.#timer !== undefined) await this.#service.start()
  }
}
