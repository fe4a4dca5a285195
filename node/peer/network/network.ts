/**
 * The network layer of a peer (SPEC N1, N5). It provides sessions with ordered messages to other peers of the fleet,
 * gossip, and wires (byte streams) for other protocols. Tests can run it on an in-memory transport.
 */

import { Refusal } from '../../../src/errors.ts'
import { comesFromSource, type Message, type MessageOf } from '../../../src/overlay/protocol/messages.ts'
import { repeat } from '../../base/os/repeating.ts'
import { within } from '../process-protocol/deadlines.ts'
import type { Discovery } from './discovery.ts'
import { OVERLAY_VERSIONS, RETIRED_VERSIONS } from './overlay-versions.ts'
import { Inbound, Outbound } from './peer-session.ts'
import type { Part } from './piece-parts.ts'
import type { Relays } from './relays.ts'
import {
  type Gossip,
  type GossipTopic,
  MAX_BYTES,
  protocolOf,
  type Transport,
  unreachable,
  type Verdict,
  type Wire
} from './wire.ts'

const RECEIVING_MS = 1_000

export interface SessionsInit {
  /** The fleet's hash, as 64 hex digits. Sessions are established only with peers of the same fleet. */
  fleet: string
  /**
   * How often to look for unused connections, in milliseconds. A connection is closed if it is unused in three consecutive
   * sweeps.
   * @default 15000
   */
  sweepMs?: number
}

/** The callbacks through which the network reports to its consumer. */
export interface NetworkHandlers {
  /** Called when a session with a peer of this fleet begins. For each peer, `connected` and `disconnected` strictly alternate. */
  connected(peer: string): void
  disconnected(peer: string, reason: string): void
  /** Called with each valid message. Reading from the sender is paused until the returned promise settles. */
  message(peer: string, message: Message, roundTripMs?: number): void | Promise<void>
  /** Called about once a second while parts of pieces arrive from a peer, and when a piece of several parts has `begun`. */
  receiving?(peer: string, begun?: { bundle: string; index: number }): void
  /** Called before an entry or statement is delivered or forwarded. Returning `reject` closes the sender's session. */
  validate(topic: GossipTopic, bytes: Uint8Array, from: string): Verdict
  /** Whether broadcasts are sent to a peer. By default they are sent to every peer. */
  admits?(peer: string): boolean
  /** Whether this peer relays connections to and from the given peer. Defaults to `admits`. */
  relaysFor?(peer: string): boolean
  /** @param unreached the members that take no part in the broadcast */
  published(from: string, topic: GossipTopic, bytes: Uint8Array, unreached: string[]): void
  addresses(addresses: string[]): void
  /** Called when a peer of this fleet announces itself on the local network. */
  found?(peer: string, addresses: string[]): void
  /** Called when the addresses of this peer's relays change. Initially the peer has no relays. */
  relays?(addresses: string[]): void
  /** Returns a peer's addresses, which are used to dial it directly while its connection is relayed. */
  addressesOf?(peer: string): readonly string[]
  /**
   * Called when a peer begins a session on this wire. If an earlier session is still open, two processes may share the peer's
   * identity. Messages are held back until the returned promise settles, and are dropped if it resolves with false.
   */
  entered?(wire: Wire): Promise<boolean> | undefined
  /** Called when a peer without a session opens a wire of a retired version of the overlay protocol. */
  retired?(wire: Wire): void
  /** Returns why the consumer refuses a connected peer. Dials to that peer fail with this reason, and its connection is kept. */
  refusal?(peer: string): Refusal | undefined
}

/** Wires for other protocols of the fleet (calls, control). */
export interface Wires {
  readonly peer: string
  readonly fleet: string
  /**
   * Opens a wire, dialling the peer first if necessary. `signal` aborts the attempt. Throws Refusal `Unreachable`, or
   * `WrongFleet` if the peer does not support the protocol.
   */
  wire(peer: string, addresses: string[], name: string, signal?: AbortSignal): Promise<Wire>
  serve(name: string, accept: (wire: Wire) => void): Promise<void>
  reachable(peer: string): boolean
}

const SESSION_TIMEOUT_MS = 10_000
const DEFAULT_SWEEP_MS = 15_000
const MAX_UNUSED_SWEEPS = 3
/** The sweep interval after `withdraw`. It is short enough for three sweeps to finish before a refused caller retries. */
const WITHDRAWN_SWEEP_MS = 200
/** How many times a session's outbound wire is reopened before the connection is closed. */
const MAX_REOPENED = 3
const REOPEN_DELAY_MS = 250

export const overlayProtocols = (fleet: string): string[] =>
  OVERLAY_VERSIONS.map((version) => protocolOf(fleet, `overlay/${version}`))

/** The result of waiting for a session in `connect`. */
type Outcome = 'member' | 'stranger' | 'gone'

interface Session {
  readonly peer: string
  readonly outbound: Outbound
  /** Whether the peer supports the overlay protocol and has been reported to the `connected` handler. */
  member: boolean
  isOpening: boolean
  /** Why this peer is closing the session. It is passed to the `disconnected` handler. */
  reason: string | undefined
  reopened: number
  unusedSweeps: number
  /** Set while `connect` is waiting for the session to begin. */
  outcome?: PromiseWithResolvers<Outcome> | undefined
}

/**
 * Keeps one session per connected peer, from the first connection until the last connection closes. A peer is reported as
 * connected only after it has shown that it supports this fleet's overlay protocol. A periodic sweep closes connections that no
 * protocol uses.
 */
export class Network implements Wires {
  readonly peer: string
  readonly fleet: string
  /** Undefined if the transport does not support relays. */
  readonly relays: Relays | undefined
  readonly #transport: Transport
  readonly #gossip: Gossip
  readonly #acceptConnections: () => void
  readonly #discovery: Pick<Discovery, 'start' | 'close'> | undefined
  readonly #overlay: readonly string[]
  readonly #retired: readonly string[]
  readonly #sessions = new Map<string, Session>()
  readonly #sweepMs: number
  #handlers: NetworkHandlers | undefined
  #endSweeps: () => void = () => undefined
  /** The addresses that were last reported to the consumer, joined with commas. */
  #addresses = ''
  #isWithdrawn = false
  #closed = false

  constructor(
    init: SessionsInit,
    transport: Transport,
    gossip: Gossip,
    acceptConnections: () => void,
    discovery?: Pick<Discovery, 'start' | 'close'>,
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
    this.#overlay = overlayProtocols(fleet)
    this.#retired = RETIRED_VERSIONS.map((version) => protocolOf(fleet, `overlay/${version}`))
  }

  async open(): Promise<void> {
    for (const protocol of this.#overlay) await this.#transport.handle(protocol, (wire) => this.#accept(wire))
    for (const protocol of this.#retired) await this.#transport.handle(protocol, (wire) => this.#acceptRetired(wire))
  }

  /** Starts accepting connections and establishing sessions. */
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
      deliver: (from, topic, bytes) => handlers.published(from, topic, bytes, this.#listUnreached()),
      rejected: (from, topic) => this.disconnect(from, `it forwarded an invalid ${topic}`, true)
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
      alone: () => this.peers().length === 0,
      ownAddresses: () => this.addresses()
    })
  }

  /** Returns up to 8 addresses at which this peer can be dialled, each ending in `/p2p/<peer>`. */
  addresses(): string[] {
    return this.#transport.addresses()
  }

  omittedAddresses(): string[] {
    return this.#transport.omittedAddresses?.() ?? []
  }

  /** Replaces the listen addresses. */
  async listen(addresses: readonly string[]): Promise<void> {
    await this.#transport.listen(addresses)
    this.#reportAddresses()
  }

  /** Returns the peers of this fleet that have a session with this peer. */
  peers(): string[] {
    return [...this.#sessions.values()].filter((session) => session.member).map((session) => session.peer)
  }

  reachable(peer: string): boolean {
    return this.#transport.connected(peer)
  }

  /** Resolves when there is a session. Throws Refusal `Unreachable`, `WrongFleet` or `PeerTooOld`. */
  async connect(peer: string, addresses: string[]): Promise<void> {
    if (peer === this.peer) throw unreachable(peer, 'a peer cannot connect to itself')
    this.#checkNotWithdrawn(peer)
    this.#checkNotRefused(peer)
    if (this.#sessions.get(peer)?.member === true) return
    await this.#transport.dial(peer, addresses)
    // The connection may have been used only for calls so far.
    const session = this.#sessions.get(peer)
    if (session?.member === true) return
    const ended = () => unreachable(peer, 'the connection closed before a session was established')
    if (session === undefined) throw ended()
    // Start the session timeout only now, because the dial has its own, longer timeout.
    session.outcome ??= Promise.withResolvers()
    const outcome = within(session.outcome.promise, SESSION_TIMEOUT_MS, ended)
    void this.#openSession(session)
    switch (await outcome) {
      case 'member':
        return
      case 'stranger':
        this.#checkNotRefused(peer)
        throw new Refusal(
          'WrongFleet',
          `peer ${peer} does not belong to this fleet: it uses a different root.json, or it is a client`
        )
      case 'gone':
        throw ended()
    }
  }

  /**
   * Closes the session. With `blame`, all connections to the peer are aborted, even if calls are in flight. Without `blame`,
   * nothing is closed while other protocols use the connections.
   */
  disconnect(peer: string, reason: string, blame = false): void {
    const session = this.#sessions.get(peer)
    if (session === undefined) return
    // Calls must not be interrupted just because this peer changes its neighbours.
    if (!blame && this.#transport.inUse(peer, this.#overlay)) return
    session.reason = reason
    session.outbound.end(reason, blame)
    this.#hangUp(session, blame)
  }

  /**
   * Queues a message for in-order delivery. Does nothing if the peer is not connected. Queued messages are lost if the
   * connection closes.
   */
  send(peer: string, message: Message): void {
    this.#sessions.get(peer)?.outbound.send(message)
  }

  /**
   * Queues a piece of a bundle at a lower priority than other messages. Resolves when the piece has been sent or can no longer
   * be sent. If the piece's bytes do not share their buffer, the buffer is freed at that point.
   */
  async sendPiece(peer: string, message: MessageOf<'piece'>): Promise<void> {
    await this.#sessions.get(peer)?.outbound.sendPiece(message)
  }

  publish(topic: GossipTopic, bytes: Uint8Array): void {
    if (bytes.byteLength > MAX_BYTES[topic]) {
      throw new Refusal(
        'Oversize',
        `the ${topic} is ${bytes.byteLength} bytes long, but the limit is ${MAX_BYTES[topic]}`
      )
    }
    this.#gossip.publish(topic, bytes)
  }

  async wire(peer: string, addresses: string[], name: string, signal?: AbortSignal): Promise<Wire> {
    this.#checkNotWithdrawn(peer)
    await this.#transport.dial(peer, addresses, signal)
    const wire = await this.#transport.open(peer, protocolOf(this.fleet, name), signal)
    if (wire === undefined)
      throw new Refusal('WrongFleet', `peer ${peer} does not support this fleet's ${name} protocol`)
    return wire
  }

  async serve(name: string, accept: (wire: Wire) => void): Promise<void> {
    await this.#transport.handle(protocolOf(this.fleet, name), accept)
  }

  /**
   * Closes all sessions and prevents new sessions. Connections stay open for about half a second more, so that callers receive
   * a refusal. A connection is kept if it carries a protocol other than the overlay and `protocols`.
   */
  async withdraw(protocols: readonly string[]): Promise<void> {
    const ended = [...this.#overlay, ...this.#retired, ...protocols.map((name) => protocolOf(this.fleet, name))]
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
    for (const protocol of [...this.#retired, ...this.#overlay]) await this.#transport.unhandle(protocol)
  }

  async close(): Promise<void> {
    if (this.#closed) return
    this.#closed = true
    this.#endSweeps()
    this.#discovery?.close()
    this.#gossip.close()
    for (const session of this.#sessions.values()) session.outbound.end('this peer is stopping', false)
    await this.#transport.close()
  }

  #listUnreached(): string[] {
    const partners = this.#gossip.partners()
    return this.peers().filter((peer) => !partners.includes(peer))
  }

  /** A withdrawn process must not dial, because other peers would mistake it for its replacement. */
  #checkNotWithdrawn(peer: string): void {
    if (this.#isWithdrawn) throw unreachable(peer, 'this process has withdrawn from its fleet')
  }

  #checkNotRefused(peer: string): void {
    const refusal = this.#handlers?.refusal?.(peer)
    if (refusal !== undefined) throw refusal
  }

  #opened(peer: string): void {
    const outbound = new Outbound((reason) => this.disconnect(peer, reason, true))
    const session: Session = {
      peer,
      outbound,
      member: false,
      isOpening: false,
      reason: undefined,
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
    this.#settle(session, 'gone')
    if (session.member) this.#handlers?.disconnected(peer, session.reason ?? 'the connection ended')
  }

  /** Opens the outbound wire of a session. A peer that does not support the protocol is either a client or a member of another fleet. */
  async #openSession(session: Session): Promise<void> {
    if (session.isOpening || session.outbound.attached) return
    session.isOpening = true
    try {
      const wire = await this.#openOverlay(session.peer)
      if (wire === undefined) {
        this.#settle(session, 'stranger')
        // The member has stopped, although the libp2p node on which it ran keeps the connection open.
        if (session.member) this.disconnect(session.peer, 'it no longer takes part in the fleet', true)
      } else if (this.#sessions.get(session.peer) !== session || session.reason !== undefined) {
        wire.abort('the session ended')
      } else {
        session.outbound.attach(wire, (reason) => this.#lost(session, reason))
        this.#becameMember(session)
      }
    } catch (error) {
      session.reason ??= (error as Error).message
      this.#hangUp(session, true)
    } finally {
      session.isOpening = false
    }
  }

  /** Opens a wire with the newest protocol version that both peers support. Returns undefined if they have no version in common. */
  async #openOverlay(peer: string): Promise<Wire | undefined> {
    for (const protocol of this.#overlay) {
      const wire = await this.#transport.open(peer, protocol)
      if (wire !== undefined) return wire
    }
    return undefined
  }

  /** Handles the loss of the outbound wire while the connection is still open. The wire is reopened up to MAX_REOPENED times. */
  #lost(session: Session, reason: string): void {
    if (this.#sessions.get(session.peer) !== session || session.reason !== undefined || this.#closed) return
    session.reopened += 1
    if (session.reopened <= MAX_REOPENED) {
      // Usually the remote end is closing the connection. Wait briefly, and reopen the wire only if the connection survives.
      setTimeout(() => {
        if (this.#sessions.get(session.peer) === session && session.reason === undefined)
          void this.#openSession(session)
      }, REOPEN_DELAY_MS).unref()
      return
    }
    session.reason = reason
    this.#hangUp(session, true)
  }

  #accept(wire: Wire): void {
    const session = this.#sessions.get(wire.peer)
    if (session === undefined || this.#closed) {
      wire.abort('there is no session with this peer')
      return
    }
    this.#becameMember(session)
    // A peer on somebody else's node may have started after the connection opened.
    void this.#openSession(session)
    let held = this.#handlers?.entered?.(wire)
    const receive = (message: Message): void | Promise<void> => {
      if (this.#sessions.get(wire.peer) !== session) return
      const roundTripMs = comesFromSource(message) ? wire.roundTripMs?.() : undefined
      return this.#handlers?.message(wire.peer, message, roundTripMs)
    }
    let reportedAt = Number.NEGATIVE_INFINITY
    const onPart = ({ piece, left }: Part): void => {
      session.outbound.confirmPart()
      const begun = piece !== undefined && left > 0 ? { bundle: piece[0], index: piece[1] } : undefined
      if (begun === undefined && performance.now() < reportedAt + RECEIVING_MS) return
      reportedAt = performance.now()
      this.#handlers?.receiving?.(wire.peer, begun)
    }
    new Inbound(wire, {
      receive: (message) =>
        held?.then((isAccepted) => {
          if (!isAccepted) return
          held = undefined
          return receive(message)
        }) ?? receive(message),
      part: (part) => (part.kind === 'part' ? onPart(part) : session.outbound.onReceived()),
      broken: (reason) => this.disconnect(wire.peer, reason, true)
    })
  }

  /** A member has merely fallen back to a retired version while this peer was starting, and tries the newer ones again. */
  #acceptRetired(wire: Wire): void {
    const isMember = this.#sessions.get(wire.peer)?.member === true
    if (isMember || this.#handlers?.retired === undefined) wire.abort('this version of the protocol is retired')
    else this.#handlers.retired(wire)
  }

  #becameMember(session: Session): void {
    this.#settle(session, 'member')
    if (session.member) return
    session.member = true
    this.#handlers?.connected(session.peer)
  }

  #hangUp(session: Session, abrupt: boolean): void {
    this.#transport.hangUp(session.peer, abrupt).catch((error: Error) => {
      session.reason = `${session.reason ?? 'the connection ended'} (${error.message})`
    })
  }

  #settle(session: Session, outcome: Outcome): void {
    session.outcome?.resolve(outcome)
    session.outcome = undefined
  }

  /**
   * Notifies the consumer if the addresses have changed. This is also polled, because a wildcard expands to the addresses of
   * the host's interfaces, which change without an event.
   */
  #reportAddresses(): void {
    const addresses = this.addresses()
    if (addresses.join() === this.#addresses) return
    this.#addresses = addresses.join()
    this.#handlers?.addresses(addresses)
  }

  /** Closes the connections to peers that are not using any protocol, and the connections to members that gossipsub has dropped. */
  #closeUnused(): void {
    this.#reportAddresses()
    this.relays?.tick()
    const partners = new Set(this.#gossip.partners())
    for (const session of this.#sessions.values()) {
      const isRefused = this.#handlers?.refusal?.(session.peer) !== undefined
      const isPartner = session.member && partners.has(session.peer)
      const needed = isRefused || isPartner || this.#transport.inUse(session.peer, this.#overlay)
      session.unusedSweeps = needed ? 0 : session.unusedSweeps + 1
      if (session.unusedSweeps < MAX_UNUSED_SWEEPS) continue
      this.disconnect(
        session.peer,
        session.member ? 'the connection no longer carries gossip and has to be reopened' : 'the connection is unused'
      )
    }
  }

  /** Closes connections after `withdraw`. After a few sweeps, callers have been refused and have switched to the other process. */
  #closeWithdrawn(ended: readonly string[]): void {
    for (const session of this.#sessions.values()) {
      session.unusedSweeps += 1
      if (session.unusedSweeps < MAX_UNUSED_SWEEPS || this.#transport.inUse(session.peer, ended)) continue
      this.#hangUp(session, false)
    }
  }
}
