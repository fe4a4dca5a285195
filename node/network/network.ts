/**
 * The network of one peer (SPEC N1, N2, N5, N6): sessions with other peers of the fleet, ordered messages, gossip, and wires for
 * other protocols. Tests also run it in memory.
 */

import { Refusal } from '../../src/errors.ts'
import type { Message, MessageOf } from '../../src/overlay/protocol/messages.ts'
import { repeat } from '../os/repeating.ts'
import type { Discovery } from './discovery.ts'
import { OVERLAY_VERSIONS, type OverlayVersion } from './earlier-releases.ts'
import { GossipsubGossip, gossipTopics, MAX_BYTES } from './gossipsub.ts'
import { Inbound, Outbound } from './peer-session.ts'
import type { RelayLimits } from './relay-server.ts'
import { Relays } from './relays.ts'
import { createNode, Libp2pTransport, type TransportInit } from './transport.ts'
import {
  type Gossip,
  type GossipTopic,
  protocolOf,
  type Transport,
  unreachable,
  type Verdict,
  type Wire
} from './wire.ts'

export interface NetworkInit extends Omit<TransportInit, 'gossip' | 'discover' | 'relays'> {
  /** The fleet's hash, 64 hex digits: there are no sessions with peers of other fleets. */
  fleet: string
  /** Discover peers on the local network, and be discovered (SPEC N17). @default false */
  mdns?: boolean
  /** Limits on what this peer relays for others (SPEC N24). @default it relays nothing */
  relay?: RelayLimits
  /** How often connections are checked, ms; one that is unused three times in a row is closed. @default 15000 */
  sweepMs?: number
}

/** The consumer of the network. */
export interface NetworkHandlers {
  /** A peer of this fleet became reachable, or stopped being so; strictly alternating per peer. */
  connected(peer: string): void
  disconnected(peer: string, reason: string): void
  /** A valid message. The sender is held up until the returned promise settles. */
  message(peer: string, message: Message): void | Promise<void>
  /** Called before an entry or statement is delivered or forwarded; `reject` ends the session of the peer that sent it. */
  validate(topic: GossipTopic, bytes: Uint8Array, from: string): Verdict
  /** Whether broadcasts are sent to a peer (SPEC A6). @default to every peer */
  admits?(peer: string): boolean
  /** Whether this peer relays connections from and to another one. @default for those that it admits */
  relaysFor?(peer: string): boolean
  published(from: string, topic: GossipTopic, bytes: Uint8Array): void
  addresses(addresses: string[]): void
  /** A peer of this fleet announced itself on the local network. */
  found?(peer: string, addresses: string[]): void
  /** The addresses of this peer's relays have changed; at first there are none. */
  relays?(addresses: string[]): void
  /** The addresses of a peer, for direct dials while its connection is relayed. @default none */
  addressesOf?(peer: string): readonly string[]
  /**
   * A peer began a session over this wire. If an earlier one is open, two processes may have its identity (SPEC I6). Messages
   * are held up until the returned promise settles, and dropped if it resolves with false.
   */
  entered?(wire: Wire): Promise<boolean> | undefined
}

/** Wires for other protocols of the fleet (calls, control). */
export interface Wires {
  readonly peer: string
  readonly fleet: string
  /** Dials if there is no connection; `signal` aborts that. Throws Refusal: `Unreachable`, or `WrongFleet` where the peer does not speak the protocol. */
  wire(peer: string, addresses: string[], name: string, signal?: AbortSignal): Promise<Wire>
  serve(name: string, accept: (wire: Wire) => void): Promise<void>
  reachable(peer: string): boolean
}

const SESSION_TIMEOUT_MS = 10_000
const DEFAULT_SWEEP_MS = 15_000
const MAX_UNUSED_SWEEPS = 3
/** After `withdraw`, ms. Three sweeps take less than the retry pause of a refused caller. */
const WITHDRAWN_SWEEP_MS = 200
/** How often the outbound wire of a session may break before the connection is closed. */
const MAX_REOPENED = 3
const REOPEN_DELAY_MS = 250

export async function createNetwork(init: NetworkInit): Promise<Network> {
  let accepting = false
  const discover = init.mdns === true ? init.fleet : undefined
  const gossip = { topics: gossipTopics(init.fleet), admits: (peer: string): boolean => broadcast.admits(peer) }
  const relays = new Relays(init.relay)
  const node = await createNode({ ...init, gossip, discover, relays }, () => accepting)
  const broadcast = new GossipsubGossip(node, init.fleet)
  const transport = new Libp2pTransport(node, relays)
  const accept = (): void => {
    accepting = true
  }
  const { mdns } = node.services
  const discovery = mdns && new (await import('./discovery.ts')).Discovery(mdns)
  const network = new Network(init, transport, broadcast, accept, discovery, relays)
  await network.open()
  return network
}

/** What `connect` waits for. */
type Outcome = 'member' | 'stranger' | 'gone'

interface Session {
  readonly peer: string
  readonly outbound: Outbound
  /** The peer speaks the overlay's protocol, and `connected` was called. */
  member: boolean
  isOpening: boolean
  /** Why this peer ends the session; reported by `disconnected`. */
  reason: string
  reopened: number
  unusedSweeps: number
}

export class Network implements Wires {
  readonly peer: string
  readonly fleet: string
  /** Undefined where the transport has none. */
  readonly relays: Relays | undefined
  readonly #transport: Transport
  readonly #gossip: Gossip
  readonly #acceptConnections: () => void
  readonly #discovery: Discovery | undefined
  readonly #overlay: readonly string[]
  readonly #sessions = new Map<string, Session>()
  readonly #awaiting = new Map<string, Set<(outcome: Outcome) => void>>()
  readonly #sweepMs: number
  #handlers: NetworkHandlers | undefined
  #endSweeps: () => void = () => undefined
  /** As last reported to the consumer. */
  #addresses = ''
  #isWithdrawn = false
  #closed = false

  constructor(
    init: Pick<NetworkInit, 'fleet' | 'sweepMs'>,
    transport: Transport,
    gossip: Gossip,
    acceptConnections: () => void,
    discovery?: Discovery,
    relays?: Relays
  ) {
    const { fleet } = init
    this.peer = transport.peer
    this.fleet = fleet
    this.#sweepMs = init.sweepMs ?? DEFAULT_SWEEP_MS
    this.#transport = transport
    this.#gossip = gossip
    this.#acceptConnections = acceptConnections
    this.#discovery = discovery
    this.relays = relays
    this.#overlay = OVERLAY_VERSIONS.map((version) => protocolOf(fleet, `overlay/${version}`))
  }

  async open(): Promise<void> {
    for (const protocol of this.#overlay) await this.#transport.handle(protocol, (wire) => this.#accept(wire))
  }

  /** Accepts connections and begins sessions from now on. */
  start(handlers: NetworkHandlers): void {
    this.#handlers = handlers
    this.#transport.start({
      opened: (peer) => this.#opened(peer),
      closed: (peer) => this.#ended(peer),
      addresses: () => this.#reportAddresses()
    })
    this.#gossip.start({
      admits: (peer) => handlers.admits?.(peer) ?? true,
      validate: (topic, bytes, from) => handlers.validate(topic, bytes, from),
      deliver: (from, topic, bytes) => handlers.published(from, topic, bytes),
      rejected: (from, topic) => this.disconnect(from, `it forwarded a ${topic} that does not verify`, true)
    })
    this.#endSweeps = repeat(this.#sweepMs, () => this.#closeUnused())
    this.relays?.start({
      ownAddresses: () => this.addresses(),
      addresses: (peer) => handlers.addressesOf?.(peer) ?? [],
      admits: (peer) => (handlers.relaysFor ?? handlers.admits)?.(peer) ?? true,
      relays: (addresses) => handlers.relays?.(addresses)
    })
    this.#acceptConnections()
    this.#discovery?.start({
      found: (peer, addresses) => handlers.found?.(peer, addresses),
      alone: () => this.#sessions.size === 0
    })
  }

  /** Where this peer can be dialled: at most 8, each ending in `/p2p/<peer>`. */
  addresses(): string[] {
    return this.#transport.addresses()
  }

  /** Listens at these addresses only. */
  async listen(addresses: readonly string[]): Promise<void> {
    await this.#transport.listen(addresses)
    this.#reportAddresses()
  }

  /** Peers of the fleet with a session. */
  peers(): string[] {
    return [...this.#sessions.values()].filter((session) => session.member).map((session) => session.peer)
  }

  reachable(peer: string): boolean {
    return this.#transport.connected(peer)
  }

  /** Resolves when there is a session. Throws Refusal `Unreachable` or `WrongFleet`. */
  async connect(peer: string, addresses: string[]): Promise<void> {
    if (peer === this.peer) throw unreachable(peer, 'it is this peer itself')
    this.#checkNotWithdrawn(peer)
    if (this.#sessions.get(peer)?.member === true) return
    await this.#transport.dial(peer, addresses)
    // The connection may have served calls only until now.
    const session = this.#sessions.get(peer)
    if (session?.member === true) return
    const ended = () => unreachable(peer, 'the connection ended before a session began')
    if (session === undefined) throw ended()
    // From here on: the dial has a time limit of its own, which is longer.
    const outcome = this.#outcome(peer)
    void this.#openSession(session)
    switch (await outcome) {
      case 'member':
        return
      case 'stranger':
        throw new Refusal(
          'WrongFleet',
          `peer ${peer} does not belong to this fleet: another root.json, or no peer at all`
        )
      case 'gone':
        throw ended()
    }
  }

  /** Ends the session. With `blame` all connections are aborted, calls included; else they stay while other protocols use them. */
  disconnect(peer: string, reason: string, blame = false): void {
    const session = this.#sessions.get(peer)
    if (session === undefined) return
    // A change of neighbours must not cut calls.
    if (!blame && this.#transport.inUse(peer, this.#overlay)) return
    session.reason = reason
    session.outbound.end(reason, blame)
    this.#hangUp(session, blame)
  }

  /** Queues a message for a connected peer, in order; does nothing for others. Queued messages are lost with the connection. */
  send(peer: string, message: Message): void {
    this.#sessions.get(peer)?.outbound.send(message)
  }

  /**
   * The same of a piece, which other messages overtake. Resolves when it was sent, or cannot be. Bytes that have a buffer of their own
   * are freed then.
   */
  async sendPiece(peer: string, message: MessageOf<'piece'>): Promise<void> {
    await this.#sessions.get(peer)?.outbound.sendPiece(message)
  }

  publish(topic: GossipTopic, bytes: Uint8Array): void {
    if (bytes.byteLength > MAX_BYTES[topic]) {
      throw new Refusal('Oversize', `a ${topic} of ${bytes.byteLength} bytes; at most ${MAX_BYTES[topic]} are gossiped`)
    }
    this.#gossip.publish(topic, bytes)
  }

  async wire(peer: string, addresses: string[], name: string, signal?: AbortSignal): Promise<Wire> {
    this.#checkNotWithdrawn(peer)
    await this.#transport.dial(peer, addresses, signal)
    const wire = await this.#transport.open(peer, protocolOf(this.fleet, name), signal)
    if (wire === undefined) throw new Refusal('WrongFleet', `peer ${peer} does not speak ${name} of this fleet`)
    return wire
  }

  async serve(name: string, accept: (wire: Wire) => void): Promise<void> {
    await this.#transport.handle(protocolOf(this.fleet, name), accept)
  }

  /**
   * Ends all sessions and begins no new one. Connections are closed after half a second, in which calls are still refused with
   * an answer. Connections with protocols other than these stay open.
   */
  async withdraw(protocols: readonly string[]): Promise<void> {
    const ended = [...this.#overlay, ...protocols.map((name) => protocolOf(this.fleet, name))]
    this.#isWithdrawn = true
    this.#discovery?.close()
    this.relays?.close()
    this.#endSweeps()
    this.#endSweeps = repeat(WITHDRAWN_SWEEP_MS, () => this.#closeWithdrawn(ended))
    for (const session of this.#sessions.values()) {
      session.unusedSweeps = 0
      session.reason = 'this process has withdrawn from its fleet'
      session.outbound.end(session.reason, false)
    }
    for (const protocol of this.#overlay) await this.#transport.unhandle(protocol)
  }

  async close(): Promise<void> {
    if (this.#closed) return
    this.#closed = true
    this.#endSweeps()
    this.#discovery?.close()
    this.#gossip.close()
    for (const session of this.#sessions.values()) session.outbound.end('this peer stops', false)
    await this.#transport.close()
  }

  /** Other peers would take a connection of this process for one of the process that replaces it. */
  #checkNotWithdrawn(peer: string): void {
    if (this.#isWithdrawn) throw unreachable(peer, 'this process has withdrawn from its fleet')
  }

  #opened(peer: string): void {
    const outbound = new Outbound((reason) => this.disconnect(peer, reason, true))
    const session: Session = {
      peer,
      outbound,
      member: false,
      isOpening: false,
      reason: '',
      reopened: 0,
      unusedSweeps: 0
    }
    this.#sessions.set(peer, session)
    if (!this.#isWithdrawn) void this.#openSession(session)
  }

  #ended(peer: string): void {
    const session = this.#sessions.get(peer)
    if (session === undefined) return
    this.#sessions.delete(peer)
    session.outbound.end('disconnected', true)
    this.#settle(peer, 'gone')
    if (session.member)
      this.#handlers?.disconnected(peer, session.reason === '' ? 'the connection ended' : session.reason)
  }

  /** Opens the outbound wire of a session. A peer that does not know the protocol is of another fleet, or a client. */
  async #openSession(session: Session): Promise<void> {
    if (session.isOpening || session.outbound.attached) return
    session.isOpening = true
    try {
      const opened = await this.#openOverlay(session.peer)
      if (opened === undefined) {
        this.#settle(session.peer, 'stranger')
      } else if (this.#sessions.get(session.peer) !== session || session.reason !== '') {
        opened.wire.abort('the session ended')
      } else {
        session.outbound.attach(opened.wire, opened.version, (reason) => this.#lost(session, reason))
        this.#becameMember(session)
      }
    } catch (error) {
      if (session.reason === '') session.reason = (error as Error).message
      this.#hangUp(session, true)
    } finally {
      session.isOpening = false
    }
  }

  /** In the newest version that both speak; undefined where there is none. */
  async #openOverlay(peer: string): Promise<{ wire: Wire; version: OverlayVersion } | undefined> {
    for (const [index, version] of OVERLAY_VERSIONS.entries()) {
      const wire = await this.#transport.open(peer, this.#overlay[index]!)
      if (wire !== undefined) return { wire, version }
    }
    return undefined
  }

  /** The outbound wire ended while a connection is open: open another wire, a few times. */
  #lost(session: Session, reason: string): void {
    if (this.#sessions.get(session.peer) !== session || session.reason !== '' || this.#closed) return
    session.reopened += 1
    if (session.reopened <= MAX_REOPENED) {
      // Usually the other end is closing the connection. After the delay only a connection that stays gets a new wire.
      setTimeout(() => {
        if (this.#sessions.get(session.peer) === session && session.reason === '') void this.#openSession(session)
      }, REOPEN_DELAY_MS).unref()
      return
    }
    session.reason = reason
    this.#hangUp(session, true)
  }

  #accept(wire: Wire): void {
    const session = this.#sessions.get(wire.peer)
    if (session === undefined || this.#closed) {
      wire.abort('no session')
      return
    }
    this.#becameMember(session)
    let held = this.#handlers?.entered?.(wire)
    const receive = (message: Message): void | Promise<void> =>
      this.#sessions.get(wire.peer) === session ? this.#handlers?.message(wire.peer, message) : undefined
    new Inbound(wire, {
      receive: (message) =>
        held?.then((isAccepted) => {
          if (!isAccepted) return
          held = undefined
          return receive(message)
        }) ?? receive(message),
      part: (kind) => (kind === 'part' ? session.outbound.confirmPart() : session.outbound.onReceived()),
      broken: (reason) => this.disconnect(wire.peer, reason, true),
      // The peer may open its wire again on another connection. The session ends with the last connection.
      closed: () => undefined
    })
  }

  #becameMember(session: Session): void {
    this.#settle(session.peer, 'member')
    if (session.member) return
    session.member = true
    this.#handlers?.connected(session.peer)
  }

  #hangUp(session: Session, abrupt: boolean): void {
    this.#transport.hangUp(session.peer, abrupt).catch((error: Error) => {
      session.reason = `${session.reason} (${error.message})`
    })
  }

  #outcome(peer: string): Promise<Outcome> {
    return new Promise((resolve) => {
      const waiting = this.#awaiting.get(peer) ?? new Set()
      this.#awaiting.set(peer, waiting)
      const timer = setTimeout(() => settled('gone'), SESSION_TIMEOUT_MS)
      const settled = (outcome: Outcome): void => {
        clearTimeout(timer)
        waiting.delete(settled)
        resolve(outcome)
      }
      waiting.add(settled)
    })
  }

  #settle(peer: string, outcome: Outcome): void {
    const waiting = this.#awaiting.get(peer)
    if (waiting === undefined) return
    this.#awaiting.delete(peer)
    for (const settled of waiting) settled(outcome)
  }

  /** With a wildcard they are those of the host's interfaces, which change without an event. */
  #reportAddresses(): void {
    const addresses = this.addresses()
    if (addresses.join() === this.#addresses) return
    this.#addresses = addresses.join()
    this.#handlers?.addresses(addresses)
  }

  /** Closes unused connections: of peers that use no protocol, and of members that gossipsub has dropped. */
  #closeUnused(): void {
    this.#reportAddresses()
    this.relays?.tick()
    const partners = new Set(this.#gossip.partners())
    for (const session of this.#sessions.values()) {
      const needed =
        this.#transport.inUse(session.peer, this.#overlay) || (session.member && partners.has(session.peer))
      session.unusedSweeps = needed ? 0 : session.unusedSweeps + 1
      if (session.unusedSweeps < MAX_UNUSED_SWEEPS) continue
      this.disconnect(
        session.peer,
        session.member ? 'connected, but without gossip: connect again' : 'it uses no protocol'
      )
    }
  }

  /** After `withdraw`: by now callers were refused, and call the other process. */
  #closeWithdrawn(ended: readonly string[]): void {
    for (const session of this.#sessions.values()) {
      session.unusedSweeps += 1
      if (session.unusedSweeps < MAX_UNUSED_SWEEPS || this.#transport.inUse(session.peer, ended)) continue
      this.#hangUp(session, false)
    }
  }
}
