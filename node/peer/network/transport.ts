/**
 * Implements `Transport` with libp2p, using TCP, Noise encryption and yamux multiplexing (SPEC N1). The limits are high
 * enough to run a whole fleet on one host.
 */

import type { GossipSub } from '@chainsafe/libp2p-gossipsub'
import { privateKeyFromRaw } from '@libp2p/crypto/keys'
import { type Identify, identify } from '@libp2p/identify'
import type { Connection, Libp2p, PeerId, Stream } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import { ping } from '@libp2p/ping'
import { tcp } from '@libp2p/tcp'
import { CODE_P2P_CIRCUIT, type Multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import { Refusal } from '../../../src/errors.ts'
import { privateKeyFromSeed, rawPublicKey } from '../../../src/trust/keys.ts'
import { repeat } from '../../base/os/repeating.ts'
import { obstacle } from '../../base/os/system-errors.ts'
import type { PeerKey } from '../keys/peer-key.ts'
import { DISTANT_HOST, hostAddresses, withoutPeer } from './address-strings.ts'
import { type AddressComponents, isRelayed, OwnAddresses, peerIn } from './addresses.ts'
import { ConnectionLimits } from './connection-limits.ts'
import { parseAddress } from './dial-address.ts'
import { dialFailureText } from './dial-failure.ts'
import { DIAL_TIMEOUT_MS, Dialer } from './dialer.ts'
import type { MulticastService } from './discovery.ts'
import type { GossipInit } from './gossipsub.ts'
import type { Libp2pMetrics } from './libp2p-metrics.ts'
import { coalescingNoise, muxer, TunedWire } from './libp2p-streams.ts'
import type { Relays } from './relays.ts'
import { CLOSE_TIMEOUT_MS, NEGOTIATION_TIMEOUT_MS, openWire, STREAM_LIMITS } from './stream-wire.ts'
import { type Transport, type TransportEvents, unreachable, type Wire } from './wire.ts'

export interface TransportInit {
  key: PeerKey
  /** The multiaddrs to listen on. If the list is empty, the node only dials. */
  listen: string[]
  /** Multiaddrs to announce ahead of the listen addresses, such as a forwarded port, a load balancer or a DNS name. */
  announce?: string[]
  /** The gossip configuration. Gossip is disabled if it is omitted. */
  gossip?: GossipInit
  /** The fleet whose peers are discovered on the local network. Discovery is disabled if it is omitted. */
  discover?: string
  /** The relay client and server (SPEC N24). Relaying is disabled if it is omitted. */
  relays?: Relays
  /** Collects libp2p's own metrics, if set. */
  metrics?: Libp2pMetrics['metrics'] | undefined
  /** The maximum number of inbound connections. At the limit, the least valuable connection is evicted (SPEC N20). @default 1000 */
  maxConnections?: number
  /** The maximum number of inbound connections that have not finished their handshake. @default 500 */
  maxPending?: number
}

const UNBOUNDED = 10_000
const FORGET_EVERY_MS = 60 * 60_000

const toWire = (stream: Stream, connection: Connection): Wire => new TunedWire(stream, connection)

interface Services {
  identify: Identify
  dialer: Dialer
  addresses: OwnAddresses
  pubsub?: GossipSub
  mdns?: MulticastService
}
export type Node = Libp2p<Services & Record<string, unknown>>

/** The parts of libp2p's components that the service factories use. */
interface Components extends AddressComponents {
  transportManager: AddressComponents['transportManager'] & {
    dial(address: Multiaddr, options: { signal: AbortSignal }): Promise<Connection>
  }
  connectionManager: {
    getConnections(peer: PeerId): Connection[]
    openConnection(address: Multiaddr, options: { signal: AbortSignal }): Promise<Connection>
  }
}

/**
 * Creates the dialer. Only /dnsaddr addresses are dialled through the connection manager, which is needed to resolve them.
 * Other addresses bypass the connection manager, because it dials addresses one after another.
 */
function createDialer({ transportManager, connectionManager }: Components): Dialer {
  /** libp2p would dial a relay at the addresses in its own store, which may be outdated or unreachable from this host. */
  const connectToRelay = async (address: Multiaddr, signal: AbortSignal): Promise<void> => {
    const relay = peerIn(address)
    if (relay === undefined || connectionManager.getConnections(peerIdFromString(relay)).length > 0) return
    await dialer.dial(relay, [address], signal)
  }
  const dialer: Dialer = new Dialer(async (address, signal) => {
    if (isRelayed(address)) await connectToRelay(address.decapsulateCode(CODE_P2P_CIRCUIT), signal)
    const isList = address.getComponents()[0]?.name === 'dnsaddr'
    return await (isList
      ? connectionManager.openConnection(address, { signal })
      : transportManager.dial(address, { signal }))
  })
  return dialer
}

export async function createNode(init: TransportInit, accepting: () => boolean): Promise<Node> {
  const socket = { noDelay: true }
  const { maxConnections = 1_000, maxPending = 500 } = init
  const announce = (init.announce ?? []).map((address) => parseAddress(init.key.peer, address).toString())
  const limits = new ConnectionLimits({ maxConnections, maxPending, accepting })
  let dialer: Dialer | undefined
  // These modules are imported lazily because programs that are not peers do not need them.
  const gossip = init.gossip && (await import('./gossipsub.ts')).gossipService(init.gossip)
  const multicast = init.discover && (await import('./discovery.ts')).multicastService(init.discover)
  const made = createLibp2p({
    // Given only the seed, libp2p would compute the public key in JavaScript, which is slow.
    privateKey: privateKeyFromRaw(Buffer.concat([init.key.seed, rawPublicKey(privateKeyFromSeed(init.key.seed))])),
    addresses: { listen: init.listen, appendAnnounce: announce },
    transports: [
      tcp({ dialOpts: { ...socket, ...DISTANT_HOST }, listenOpts: socket }),
      ...(init.relays === undefined ? [] : [init.relays.transport])
    ],
    connectionEncrypters: [coalescingNoise()],
    streamMuxers: [muxer()],
    connectionGater: {
      ...limits.gater,
      denyOutboundConnection: async (_, raw) => {
        await dialer?.accepted(raw)
        return false
      }
    },
    ...(init.metrics === undefined ? {} : { metrics: init.metrics }),
    connectionManager: {
      // libp2p refuses new connections at its limits, so we set them higher than the limits of ConnectionLimits.
      maxConnections: 2 * maxConnections + UNBOUNDED,
      inboundConnectionThreshold: UNBOUNDED,
      maxIncomingPendingConnections: UNBOUNDED,
      dialTimeout: DIAL_TIMEOUT_MS,
      inboundUpgradeTimeout: NEGOTIATION_TIMEOUT_MS,
      inboundStreamProtocolNegotiationTimeout: NEGOTIATION_TIMEOUT_MS,
      outboundStreamProtocolNegotiationTimeout: NEGOTIATION_TIMEOUT_MS,
      // The overlay decides which peers to redial.
      reconnectRetries: 0
    },
    // Disable libp2p's connection monitor. It opens a stream for every ping, which would account for most of an idle peer's
    // traffic. The muxer sends the pings instead.
    connectionMonitor: { enabled: false },
    services: {
      dialer: (components: Components) => {
        dialer = createDialer(components)
        return dialer
      },
      addresses: (components: Components) => new OwnAddresses(init.key.peer, announce, components),
      identify: identify({ timeout: NEGOTIATION_TIMEOUT_MS }),
      ping: ping({ timeout: NEGOTIATION_TIMEOUT_MS }),
      ...init.relays?.services,
      ...(multicast ? { mdns: multicast } : {}),
      ...(gossip ? { pubsub: gossip } : {})
    }
  })
  const node = (await made.catch((error: Error) => cannotListen(init.listen, error))) as unknown as Node
  limits.watch(node)
  // libp2p deletes what it knows about a departed peer only when that is read, and each command of an operator may have a new id.
  const endForgetting = repeat(FORGET_EVERY_MS, () => void node.peerStore.all())
  node.addEventListener('stop', endForgetting)
  return node
}

/** Throws a Refusal that explains why listening failed. The peer must not start, because no other peer could reach it. */
function cannotListen(listen: readonly string[], cause: Error): never {
  const { message } = cause
  const failed = listen.filter((address) => message.includes(`\n  ${address}: `))
  const where = (failed.length > 0 ? failed : listen).join(', ')
  const isTaken = message.includes('EADDRINUSE')
  const text = `cannot listen on ${where}: ${obstacle(new Error(message))}`
  throw new Refusal(isTaken ? 'AddressInUse' : 'Usage', text, { fix: listenFix(where, message), cause })
}

function listenFix(where: string, message: string): string {
  if (message.includes('EADDRINUSE')) return 'stop that program, or choose another port (0 picks a free port)'
  if (!message.includes('EADDRNOTAVAIL')) return 'correct the address'
  const port = /\/tcp\/\d+/.exec(where)?.[0] ?? ''
  const own = hostAddresses().map((address) => `--listen ${address}${port}`)
  const inner = own.length > 0 ? own.join(' or ') : '--listen with an address of this host'
  return `start the peer again once the address is assigned; if the address belongs to a router or another host, use ${inner} together with --announce ${where}`
}

export class Libp2pTransport implements Transport {
  readonly peer: string
  readonly #node: Node
  readonly #relays: Relays | undefined
  readonly #ids = new Map<string, PeerId>()
  #events: TransportEvents | undefined

  constructor(node: Node, relays?: Relays) {
    this.#node = node
    this.#relays = relays
    relays?.attach(node)
    this.peer = node.peerId.toString()
    // libp2p emits these events once per peer: when the first connection opens, and when the last connection closes.
    node.addEventListener('peer:connect', (event) => {
      const peer = event.detail.toString()
      this.#ids.set(peer, event.detail)
      this.#events?.opened(peer)
    })
    node.addEventListener('peer:disconnect', (event) => {
      const peer = event.detail.toString()
      this.#ids.delete(peer)
      this.#events?.closed(peer)
    })
    // Outbound connections emit this event too, but the dialer already knows about them.
    node.addEventListener('connection:open', ({ detail: { direction, remotePeer } }) => {
      if (direction === 'inbound') node.services.dialer.connected(remotePeer.toString())
    })
    node.addEventListener('self:peer:update', () => this.#events?.addresses())
    // libp2p does not expose the local address of a connection, but the other end reports it.
    node.addEventListener('peer:identify', ({ detail: { observedAddr, connection } }) => {
      if (observedAddr !== undefined && node.services.addresses.noteConnection(observedAddr, connection.remoteAddr))
        this.#events?.addresses()
    })
  }

  start(events: TransportEvents): void {
    this.#events = events
  }

  addresses(): string[] {
    return this.#node.services.addresses.all()
  }

  omittedAddresses(): string[] {
    return this.#node.services.addresses.omitted()
  }

  async listen(addresses: readonly string[]): Promise<void> {
    await this.#node.services.addresses.listen(addresses)
  }

  connected(peer: string): boolean {
    return this.#connection(peer) !== undefined
  }

  inUse(peer: string, except: readonly string[]): boolean {
    const id = this.#ids.get(peer)
    if (id === undefined) return false
    if (this.#relays?.needs(peer)) return true
    const streams = this.#node.getConnections(id).flatMap((connection) => connection.streams)
    return streams.some((one) => one.protocol.startsWith('/upstart/') && !except.includes(one.protocol))
  }

  async dial(peer: string, addresses: string[], signal?: AbortSignal): Promise<void> {
    if (this.connected(peer)) return
    const targets = addresses.map((address) => parseAddress(peer, address))
    if (targets.length === 0) throw unreachable(peer, 'no address is known')
    try {
      await this.#node.services.dialer.dial(peer, this.#withoutOwn(targets), signal)
    } catch (error) {
      throw unreachable(peer, dialFailureText(error, addresses), error)
    }
  }

  async open(peer: string, protocol: string, signal?: AbortSignal): Promise<Wire | undefined> {
    const connection = this.#connection(peer)
    if (connection === undefined) throw unreachable(peer, 'not connected')
    return await openWire(connection, protocol, toWire, signal)
  }

  async handle(protocol: string, accept: (wire: Wire) => void): Promise<void> {
    await this.#node.handle(protocol, (stream, connection) => accept(toWire(stream, connection)), STREAM_LIMITS)
  }

  async unhandle(protocol: string): Promise<void> {
    await this.#node.unhandle(protocol)
  }

  async hangUp(peer: string, abrupt: boolean): Promise<void> {
    const id = this.#ids.get(peer)
    if (id === undefined) return
    if (abrupt) for (const connection of this.#node.getConnections(id)) connection.abort(new Error('session closed'))
    else await this.#node.hangUp(id, { signal: AbortSignal.timeout(CLOSE_TIMEOUT_MS) })
  }

  async close(): Promise<void> {
    this.#node.services.dialer.close()
    await this.#node.stop()
  }

  /**
   * Filters out this peer's own addresses. Another peer may announce the same address, because containers and home networks
   * reuse private ranges.
   */
  #withoutOwn(targets: readonly Multiaddr[]): readonly Multiaddr[] {
    const own = this.#node.services.addresses.listened().map(withoutPeer)
    const others = targets.filter((target) => !own.includes(withoutPeer(target.toString())))
    // If no other address remains, dial anyway, so that the error names the peer that responds there.
    return others.length > 0 ? others : targets
  }

  #connection(peer: string): Connection | undefined {
    const id = this.#ids.get(peer)
    if (id === undefined) return undefined
    const open = this.#node.getConnections(id).filter((one) => one.status === 'open')
    return open.find((one) => one.direct) ?? open[0]
  }
}
