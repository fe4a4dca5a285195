/**
 * Implements `Transport` on the libp2p node of another program (SPEC N40). The connections belong to that program, so this class
 * opens and closes only the streams of this fleet's protocols. `OwnConnections` closes what its dials leave behind.
 *
 * For `Network`, a peer is therefore "opened" while a session with it exists, and not while a connection does. A session begins when
 * the peer is dialled, announces the overlay protocol or opens it. It ends with the connection, or with the peer's overlay stream.
 */

import { setImmediate } from 'node:timers/promises'
import type { Connection, PeerId, Stream } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import type { Multiaddr } from '@multiformats/multiaddr'
import { setBounded } from '../../../../src/caches.ts'
import { parseAddress } from '../dial-address.ts'
import { dialFailureText } from '../dial-failure.ts'
import { overlayProtocols } from '../network.ts'
import { openWire, STREAM_LIMITS, StreamWire } from '../stream-wire.ts'
import { protocolPrefix, type Transport, type TransportEvents, unreachable, type Wire } from '../wire.ts'
import type { UpstartComponents } from './components.ts'
import { isLocal, selectAddresses } from './node-addresses.ts'
import { OwnConnections } from './own-connections.ts'

export interface BorrowedTransportInit {
  peer: string
  fleet: string
  /** Whether the fleet's protocols are refused on connections to other hosts. */
  isConfined: boolean
  /** Resolves when the node can dial. The peer starts before the rest of the node. */
  untilNodeRuns(): Promise<void>
}

/** Why a peer may not use a connection. */
export interface Obstacle {
  cause: string
  fix: string
}

const CONFINED: Obstacle = {
  cause: 'it is on another host, and this fleet is open',
  fix: 'use a private fleet, or set allowAnyCaller'
}

/** A relay that limits a connection would cut off a session or a download. */
const limitedBy = (address: Multiaddr): Obstacle => ({
  cause: `it is connected only through the relay ${String(address).split('/p2p-circuit')[0]}, which limits the connection`,
  fix: 'let the nodes connect directly, as with dcutr(), or use a relay whose reservations have applyDefaultLimit: false'
})

const blocked = (peer: string, { cause, fix }: Obstacle): Error => unreachable(peer, `${cause}; ${fix}`)

const toWire = (stream: Stream, connection: Connection): Wire => new StreamWire(stream, connection)

export class BorrowedTransport implements Transport {
  readonly peer: string
  readonly #node: UpstartComponents
  readonly #isConfined: boolean
  readonly #prefix: string
  readonly #overlay: readonly string[]
  readonly #protocols = new Set<string>()
  readonly #own: OwnConnections
  readonly #untilNodeRuns: () => Promise<void>
  /** The newest overlay stream of each peer that has a session, once that peer has opened one. */
  readonly #sessions = new Map<string, Stream | undefined>()
  #events: TransportEvents | undefined
  #running = new AbortController()

  constructor(node: UpstartComponents, { peer, fleet, isConfined, untilNodeRuns }: BorrowedTransportInit) {
    this.peer = peer
    this.#node = node
    this.#isConfined = isConfined
    this.#untilNodeRuns = untilNodeRuns
    this.#own = new OwnConnections(node)
    this.#prefix = protocolPrefix(fleet)
    this.#overlay = overlayProtocols(fleet)
  }

  start(events: TransportEvents): void {
    this.#events = events
    const { signal } = this.#running
    const onClosed = ({ detail: { remotePeer } }: CustomEvent<Connection>): void => {
      if (!this.connected(remotePeer.toString())) this.#end(remotePeer.toString())
    }
    this.#node.events.addEventListener('connection:close', onClosed, { signal })
    for (const type of ['transport:listening', 'self:peer:update'] as const)
      this.#node.events.addEventListener(type, () => events.addresses(), { signal })
  }

  /** Whether a list of a node's protocols shows that it is a peer of this fleet. */
  isMember(protocols: readonly string[]): boolean {
    return this.#overlay.some((protocol) => protocols.includes(protocol))
  }

  /** Begins a session with a peer, if the node has a connection to it. */
  greet(peer: string): void {
    if (this.#events === undefined || this.#sessions.has(peer) || !this.connected(peer)) return
    this.#sessions.set(peer, undefined)
    this.#events.opened(peer)
  }

  addresses(): string[] {
    return selectAddresses(this.#node.addressManager.getAddresses())
  }

  async listen(): Promise<void> {
    throw new Error('the listeners of a borrowed node belong to its owner')
  }

  connected(peer: string): boolean {
    return this.#connections(peer).length > 0
  }

  inUse(peer: string, except: readonly string[]): boolean {
    return this.#streams(peer).some(({ stream }) => !except.includes(stream.protocol))
  }

  async dial(peer: string, addresses: string[], signal?: AbortSignal): Promise<void> {
    if (!this.connected(peer)) await this.#connect(peer, addresses, signal)
    this.greet(peer)
  }

  async #connect(peer: string, addresses: string[], signal: AbortSignal | undefined): Promise<void> {
    const parsed = addresses.map((address) => parseAddress(peer, address))
    if (parsed.length === 0) throw unreachable(peer, 'no address is known')
    const targets = this.#isConfined ? parsed.filter(isLocal) : parsed
    if (targets.length === 0) throw blocked(peer, CONFINED)
    const connection = await this.openConnection(targets, signal).catch((error: unknown) => {
      // The other node, or the owner of this one, may have connected in the meantime.
      if (this.connected(peer)) return undefined
      const [obstacle] = this.#allConnections(peer).flatMap((one) => this.findObstacle(one) ?? [])
      throw obstacle === undefined
        ? unreachable(peer, dialFailureText(error, addresses), error)
        : blocked(peer, obstacle)
    })
    if (this.connected(peer)) return
    const obstacle = connection && this.findObstacle(connection)
    throw obstacle === undefined ? unreachable(peer, 'the connection has closed at once') : blocked(peer, obstacle)
  }

  /** Dials through the node's connection manager, so that its gaters and limits apply. Without a signal, so does its time limit. */
  async openConnection(targets: Multiaddr[], signal: AbortSignal | undefined): Promise<Connection> {
    await this.#untilNodeRuns()
    return await this.#own.open(targets, signal)
  }

  async open(peer: string, protocol: string, signal?: AbortSignal): Promise<Wire | undefined> {
    // yamux announces a stream in a microtask, and crashes the process if the connection has closed by then. The node's owner may close
    // it in a listener of the very event that has led here.
    await setImmediate()
    const connections = this.#rankConnections(peer)
    if (connections.length === 0) throw unreachable(peer, 'not connected')
    for (const connection of connections) {
      const wire = await openWire(connection, protocol, toWire, signal)
      if (wire === undefined) continue
      if (this.#events !== undefined) return wire
      // No closing connection would end this stream.
      wire.abort('this peer has stopped')
      throw unreachable(peer, 'this peer has stopped')
    }
    return undefined
  }

  async handle(protocol: string, accept: (wire: Wire) => void): Promise<void> {
    const handler = (stream: Stream, connection: Connection): void => this.#accept(stream, connection, accept)
    // libp2p refuses a second handler, so two services of one fleet on the same node fail here.
    await this.#node.registrar.handle(protocol, handler, STREAM_LIMITS)
    this.#protocols.add(protocol)
  }

  async unhandle(protocol: string): Promise<void> {
    if (this.#protocols.delete(protocol)) await this.#node.registrar.unhandle(protocol)
  }

  async hangUp(peer: string, abrupt: boolean): Promise<void> {
    const wires = this.#streams(peer).map(({ stream, connection }) => toWire(stream, connection))
    // `Network` expects the end of a session as a later event.
    await Promise.all(wires.map((wire) => (abrupt ? wire.abort('session closed') : wire.close())))
    this.#end(peer)
  }

  /** The transport can be started again afterwards. */
  async close(): Promise<void> {
    this.#running.abort()
    this.#running = new AbortController()
    this.#events = undefined
    await Promise.all([...this.#protocols].map((protocol) => this.unhandle(protocol)))
    const peers = this.#node.connectionManager.getConnections().map(({ remotePeer }) => remotePeer.toString())
    await Promise.all(peers.map((peer) => this.hangUp(peer, false)))
    this.#sessions.clear()
    await this.#own.release(this.#prefix)
  }

  #accept(stream: Stream, connection: Connection, accept: (wire: Wire) => void): void {
    if (!this.#mayUse(connection)) return stream.abort(new Error('this peer serves only its own host'))
    if (this.#events === undefined) return stream.abort(new Error('this peer takes no part in its fleet'))
    if (this.#overlay.includes(stream.protocol)) this.#follow(stream, connection.remotePeer.toString())
    accept(toWire(stream, connection))
  }

  /** Ends the session together with the overlay stream of its peer. The other end may keep the connection for other protocols. */
  #follow(stream: Stream, peer: string): void {
    this.greet(peer)
    this.#sessions.set(peer, stream)
    const onEnded = (): void => {
      if (this.#sessions.get(peer) === stream) this.#end(peer)
    }
    stream.addEventListener('end', onEnded)
    stream.addEventListener('close', ({ error }) => error === undefined || onEnded())
  }

  #end(peer: string): void {
    if (this.#sessions.delete(peer)) this.#events?.closed(peer)
  }

  findObstacle({ limits, remoteAddr }: Connection): Obstacle | undefined {
    if (this.#isConfined && !isLocal(remoteAddr)) return CONFINED
    return limits === undefined ? undefined : limitedBy(remoteAddr)
  }

  #mayUse(connection: Connection): boolean {
    return connection.status === 'open' && this.findObstacle(connection) === undefined
  }

  #allConnections(peer: string): Connection[] {
    return this.#node.connectionManager.getConnections(idOf(peer))
  }

  #connections(peer: string): Connection[] {
    return this.#allConnections(peer).filter((one) => this.#mayUse(one))
  }

  /** Two nodes may have the peer's key. The one that has a session comes first, because the other one's peer may have yielded to it. */
  #rankConnections(peer: string): Connection[] {
    const overlay = this.#sessions.get(peer)
    const rank = ({ streams, direct }: Connection): number =>
      2 * Number(streams.some((one) => one === overlay)) + Number(direct)
    return this.#connections(peer).sort((a, b) => rank(b) - rank(a))
  }

  #streams(peer: string): { stream: Stream; connection: Connection }[] {
    return this.#connections(peer).flatMap((connection) =>
      connection.streams
        .filter(({ protocol }) => protocol.startsWith(this.#prefix))
        .map((stream) => ({ stream, connection }))
    )
  }
}

const MAX_CACHED_IDS = 1024
const ids = new Map<string, PeerId>()

/** The router asks for the connections of a peer before each call, and parsing its id would take longer than the lookup. */
export function idOf(peer: string): PeerId {
  if (!ids.has(peer)) setBounded(ids, peer, peerIdFromString(peer), MAX_CACHED_IDS)
  return ids.get(peer)!
}
