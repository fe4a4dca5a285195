/**
 * Coordinates a peer's use of relays (SPEC N24). It manages the relays through which this peer is reached, runs this peer's own
 * relay server, and replaces relayed connections with direct connections when possible.
 */
import type { Connection, PeerId, Startable } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import { parseAddress } from './dial-address.ts'
import { superseded } from './libp2p-streams.ts'
import { RelayClient } from './relay-reservations.ts'
import { type Relayed, type RelayLimits, RelayServer } from './relay-server.ts'

export interface RelaysEvents {
  /** Returns the addresses at which this peer can be dialled directly. */
  ownAddresses(): readonly string[]
  /** Returns the known addresses of another peer. */
  addresses(peer: string): readonly string[]
  /** Whether the given peer may use this peer as a relay. */
  admits(peer: string): boolean
  /** Called when the addresses of this peer's relays change. */
  relays(addresses: string[]): void
}

export interface RelaysReport {
  /** Maps each peer that is connected only through a relay to that relay. */
  via: Record<string, string>
  /** Undefined if this peer does not act as a relay. */
  relayed: Relayed | undefined
}

type ServerComponents = ConstructorParameters<typeof RelayServer>[2]

export class Relays {
  readonly #client = new RelayClient()
  readonly #limits: RelayLimits | undefined
  #events: RelaysEvents | undefined
  #server: RelayServer | undefined
  #node: RelayedNode | undefined
  #directDialer: DirectDialer | undefined
  #isClosed = false

  /** @param limits The limits of the relay server, or undefined if this peer does not act as a relay. */
  constructor(limits: RelayLimits | undefined) {
    this.#limits = limits
  }

  /** The transport factory for libp2p's configuration. */
  get transport(): RelayClient['transport'] {
    return this.#client.transport
  }
  get services(): { relay?: (components: ServerComponents) => Startable } {
    const limits = this.#limits
    if (limits === undefined) return {}
    const admits = (peer: string): boolean => this.#events?.admits(peer) ?? false
    return {
      relay: (components) => {
        this.#server = new RelayServer(admits, limits, components)
        return this.#server
      }
    }
  }

  attach(node: RelayedNode): void {
    this.#node = node
  }

  start(events: RelaysEvents): void {
    this.#events = events
    this.#client.start({ addresses: () => events.ownAddresses(), changed: (relays) => events.relays(relays) })
    this.#directDialer = new DirectDialer(this.#node!, (peer) =>
      this.#isClosed ? [] : directOnly(peer, events.addresses(peer))
    )
  }

  /**
   * Asks a connected peer to act as a relay for this peer, because other peers cannot dial this peer. Resolves with whether the
   * connected peer agreed.
   */
  reserve(peer: string): Promise<boolean> {
    return this.#client.reserve(peer)
  }

  /** Stops opening connections for relaying, and stops keeping existing connections open for that purpose. */
  close(): void {
    this.#isClosed = true
    this.#client.close()
  }

  tick(): void {
    this.#client.tick()
    this.#directDialer?.tick()
  }

  /** Whether the connection to a peer must stay open for relaying, even if none of our protocols uses it. */
  needs(peer: string): boolean {
    return !this.#isClosed && (this.#client.has(peer) || this.#server?.needs(peer) === true)
  }

  report(): RelaysReport {
    const via: Record<string, string> = {}
    for (const { direct, remotePeer, remoteAddr } of this.#node?.getConnections() ?? [])
      if (!direct && !this.#node!.getConnections(remotePeer).some((one) => one.direct))
        via[remotePeer.toString()] = relayIn(remoteAddr)
    return { via, relayed: this.#server?.relayed() }
  }
}

function directOnly(peer: string, addresses: readonly string[]): Multiaddr[] {
  return addresses.filter((address) => !address.includes('/p2p-circuit')).map((address) => parseAddress(peer, address))
}

/** Returns the id of the relay in a relayed address. */
function relayIn(address: Multiaddr): string {
  const components = address.getComponents()
  const circuit = components.findIndex(({ name }) => name === 'p2p-circuit')
  return components.slice(0, circuit).findLast(({ name }) => name === 'p2p')?.value ?? ''
}

/** The parts of libp2p's node that are used here. */
export interface RelayedNode {
  getConnections(peer?: PeerId): Connection[]
  addEventListener(
    type: 'connection:open' | 'connection:close',
    listener: (event: CustomEvent<Connection>) => void
  ): void
  services: {
    dialer: { dial(peer: string, addresses: readonly Multiaddr[]): Promise<void> }
    identify: { identify(connection: Connection): Promise<unknown> }
  }
}

/**
 * The delay between the opening of a relayed connection and the first direct dial. There is no delay if the remote peer opened
 * the connection, because that peer may have become reachable.
 */
const FIRST_INBOUND_MS = 0
const FIRST_OUTBOUND_MS = 60_000
const MAX_RETRY_MS = 60 * 60_000
const BACKOFF_FACTOR = 4

/**
 * Replaces relayed connections with direct connections (SPEC N24). It periodically dials relayed peers directly. Once a direct
 * connection exists, the relayed connection is closed as soon as no call uses it.
 */
class DirectDialer {
  readonly #node: RelayedNode
  /** Returns a peer's direct addresses. */
  readonly #addresses: (peer: string) => readonly Multiaddr[]
  readonly #dials = new Map<string, { at: number; retryMs: number }>()

  constructor(node: RelayedNode, addresses: (peer: string) => readonly Multiaddr[]) {
    this.#node = node
    this.#addresses = addresses
    node.addEventListener('connection:open', ({ detail }) => {
      this.#markSuperseded(detail.remotePeer)
      if (!detail.direct) this.tick()
    })
    node.addEventListener('connection:close', ({ detail }) => {
      this.#markSuperseded(detail.remotePeer)
      this.#restoreGossip(detail.remotePeer)
    })
  }

  tick(): void {
    const now = performance.now()
    const relayed = this.#node.getConnections().filter(({ direct, status }) => !direct && status === 'open')
    const peers = new Set(relayed.map(({ remotePeer }) => remotePeer.toString()))
    for (const peer of this.#dials.keys()) if (!peers.has(peer)) this.#dials.delete(peer)
    for (const connection of relayed) {
      if (!superseded.has(connection)) this.#dial(connection, now)
      else if (!isCalling(connection)) void connection.close().catch((error: Error) => connection.abort(error))
    }
  }

  #markSuperseded(peer: PeerId): void {
    const connections = this.#node.getConnections(peer).filter(({ status }) => status === 'open')
    const isDirect = connections.some(({ direct }) => direct)
    for (const connection of connections) {
      if (connection.direct) continue
      if (isDirect) superseded.add(connection)
      else superseded.delete(connection)
    }
  }

  #dial({ remotePeer, direction }: Connection, now: number): void {
    const peer = remotePeer.toString()
    const firstMs = direction === 'inbound' ? FIRST_INBOUND_MS : FIRST_OUTBOUND_MS
    const last = this.#dials.getOrInsertComputed(peer, () => ({ at: now + firstMs, retryMs: FIRST_OUTBOUND_MS }))
    const addresses = this.#addresses(peer)
    if (now < last.at || addresses.length === 0) return
    this.#dials.set(peer, { at: now + last.retryMs, retryMs: Math.min(MAX_RETRY_MS, BACKOFF_FACTOR * last.retryMs) })
    // Direct dials usually fail. The relayed connection then stays open, and the next dial is scheduled.
    this.#node.services.dialer.dial(peer, addresses).catch(() => this.#dials.has(peer))
  }

  /**
   * Restarts gossip on a remaining connection. gossipsub opens a single stream per peer, on the first connection, and does not
   * replace it when that connection closes.
   */
  #restoreGossip(peer: PeerId): void {
    const left = this.#node.getConnections(peer).filter(({ status }) => status === 'open')
    const isGossiping = left.some(({ streams }) =>
      streams.some(({ direction, protocol }) => direction === 'outbound' && protocol.startsWith('/meshsub/'))
    )
    // Run the identify protocol, which makes libp2p report the peer to gossipsub again. If that fails, the connection is
    // closed, and the handler for the close event takes over.
    const other = left.find(({ direct }) => direct) ?? left[0]
    if (other !== undefined && !isGossiping) this.#node.services.identify.identify(other).catch(() => other.status)
  }
}

/**
 * Whether closing the connection could interrupt a call. Sessions and gossip do not count, because they restart on the direct
 * connection.
 */
const isCalling = ({ streams }: Connection): boolean =>
  streams.some(({ protocol }) => protocol.startsWith('/upstart/') && !/\/overlay\//.test(protocol))
