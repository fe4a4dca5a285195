/**
 * Manages the relays through which other peers reach this peer (SPEC N24). A peer that cannot be dialled reserves a slot on
 * members that it is connected to, and announces the addresses of those members in its annex. libp2p opens the relayed
 * connections.
 */

import { circuitRelayTransport, RELAY_V2_HOP_CODEC } from '@libp2p/circuit-relay-v2'
import type { Connection, PeerId, Transport } from '@libp2p/interface'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { isPrivate } from './addresses.ts'
import { NEGOTIATION_TIMEOUT_MS } from './stream-wire.ts'

type Components = Parameters<ReturnType<typeof circuitRelayTransport>>[0]

/**
 * libp2p's list of the relays that hold a reservation for this peer. libp2p removes a relay from the list when the connection
 * to that relay closes.
 */
interface ReservationStore {
  addRelay(peer: PeerId, type: 'configured'): Promise<{ details: { reservation: { addrs: Uint8Array[] } } }>
  hasReservation(peer: PeerId): boolean
  /** The relays that libp2p refuses to ask again. */
  relayFilter: { add(id: Uint8Array): void }
}

export interface RelayClientInit {
  /** Returns the addresses at which this peer can be dialled directly. */
  addresses(): readonly string[]
  /** Called when the addresses of the relays change. */
  changed(relays: string[]): void
}

/** The number of relays that a peer looks for automatically if all its addresses are private. */
const WANTED_RELAYS = 2
const MAX_RELAYS = 4
/** How long an offline relay is still announced, since it may just be restarting. */
const FORGET_MS = 5 * 60_000
/**
 * The delay after the first refusal. It is short because a new neighbour may simply not have read this peer's ticket yet. The
 * delay quadruples with each further refusal.
 */
const FIRST_RETRY_MS = 500
/** Changes are debounced because many connections may open or close at once. */
const DEBOUNCE_MS = 50

interface Relay {
  readonly id: PeerId
  /** The address at which other peers reach the relay, or undefined until it has granted a reservation. */
  address: string | undefined
  /** When to request a reservation, in `performance.now()` time. It is Infinity while a request is in flight. */
  askAt: number
  refusals: number
  /** The last time at which the relay held a reservation for this peer, as a `performance.now()` timestamp. */
  heldAt: number
}

/**
 * Keeps reservations on up to MAX_RELAYS relays, retries refused requests with backoff, and reports the relays' addresses
 * whenever they change.
 */
export class RelayClient {
  readonly #relays = new Map<string, Relay>()
  /** Connected peers that are relays. */
  readonly #servers = new Set<string>()
  #init: RelayClientInit | undefined
  #components: Components | undefined
  #reservations: ReservationStore | undefined
  #announced = ''
  /** When the timer will fire, in `performance.now()` time. */
  #tickAt = Number.POSITIVE_INFINITY
  #timer: NodeJS.Timeout | undefined

  /** The transport factory for libp2p's configuration. */
  readonly transport = (components: Components): Transport => {
    const create = circuitRelayTransport({
      reservationCompletionTimeout: NEGOTIATION_TIMEOUT_MS,
      // No request may wait in libp2p's queue, which drops its waiting requests whenever one succeeds.
      reservationConcurrency: 2 * MAX_RELAYS
    })
    const made = create(this.#restricted(components)) as Transport & {
      reservationStore: ReservationStore
    }
    this.#components = components
    this.#reservations = made.reservationStore
    // A relay that is asked while it shuts down would otherwise be ignored for as long as this process runs.
    this.#reservations.relayFilter.add = () => undefined
    components.events.addEventListener('peer:identify', ({ detail: { peerId, protocols } }) => {
      if (!protocols.includes(RELAY_V2_HOP_CODEC)) return
      this.#servers.add(peerId.toString())
      this.#scheduleTick()
    })
    components.events.addEventListener('peer:disconnect', ({ detail }) => {
      this.#servers.delete(detail.toString())
      this.#scheduleTick()
    })
    return made
  }

  start(init: RelayClientInit): void {
    this.#init = init
    this.tick()
  }

  close(): void {
    this.#init = undefined
  }

  /** Requests a reservation from a connected peer. Resolves with whether the reservation is now held. */
  async reserve(peer: string): Promise<boolean> {
    const connection = this.#connections().find(({ remotePeer }) => remotePeer.toString() === peer)
    if (connection === undefined || !this.#servers.has(peer)) return false
    this.#add(connection.remotePeer)
    const relay = this.#relays.get(peer)
    if (relay === undefined) return false
    if (!this.#isHeld(relay) && relay.askAt !== Number.POSITIVE_INFINITY) await this.#ask(peer, relay)
    return this.#isHeld(relay)
  }

  has(peer: string): boolean {
    return this.#relays.has(peer)
  }

  /**
   * Drops relays that have been offline too long, looks for new relays if all of this peer's addresses are private, and
   * requests missing reservations.
   */
  tick(): void {
    if (this.#init === undefined) return
    const now = performance.now()
    let held = 0
    for (const [peer, relay] of this.#relays) {
      if (this.#isHeld(relay)) {
        relay.heldAt = now
        held += 1
      } else if (now - relay.heldAt > FORGET_MS) this.#relays.delete(peer)
    }
    if (held < WANTED_RELAYS) for (const id of this.#candidates().slice(0, WANTED_RELAYS - held)) this.#add(id)
    for (const [peer, relay] of this.#relays)
      if (relay.askAt <= now && this.#servers.has(peer) && !this.#isHeld(relay)) void this.#ask(peer, relay)
    this.#announce()
  }

  #scheduleTick(waitMs = DEBOUNCE_MS): void {
    const at = performance.now() + waitMs
    if (at >= this.#tickAt) return
    clearTimeout(this.#timer)
    this.#tickAt = at
    this.#timer = setTimeout(() => {
      this.#tickAt = Number.POSITIVE_INFINITY
      this.tick()
    }, waitMs).unref()
  }

  #isHeld({ id }: Relay): boolean {
    return this.#reservations!.hasReservation(id)
  }

  /**
   * Returns the relays that this peer has dialled at a public address. The list is empty if this peer has a public address
   * itself, since other peers can then dial it directly.
   */
  #candidates(): PeerId[] {
    if (this.#init!.addresses().some((address) => !isPrivate(multiaddr(address)))) return []
    return this.#connections()
      .filter(({ direction, remoteAddr }) => direction === 'outbound' && !isPrivate(remoteAddr))
      .map(({ remotePeer }) => remotePeer)
      .filter((id) => this.#servers.has(id.toString()) && !this.#relays.has(id.toString()))
  }

  #connections(): Connection[] {
    const all = this.#components!.connectionManager.getConnections()
    return all.filter(({ direct, status }) => direct && status === 'open')
  }

  #add(id: PeerId): void {
    const peer = id.toString()
    if (this.#relays.has(peer)) return
    if (this.#relays.size >= MAX_RELAYS) {
      const unused = [...this.#relays].find(([, relay]) => !this.#isHeld(relay))
      if (unused === undefined) return
      this.#relays.delete(unused[0])
    }
    this.#relays.set(peer, { id, address: undefined, askAt: 0, refusals: 0, heldAt: performance.now() })
  }

  async #ask(peer: string, relay: Relay): Promise<void> {
    relay.askAt = Number.POSITIVE_INFINITY
    try {
      const { details } = await this.#reservations!.addRelay(relay.id, 'configured')
      relay.address = this.#addressOf(
        peer,
        details.reservation.addrs.map((bytes) => multiaddr(bytes))
      )
      relay.askAt = 0
      relay.refusals = 0
    } catch {
      // The relay is full, does not admit this peer, or has disconnected.
      const waitMs = Math.min(FIRST_RETRY_MS * 4 ** relay.refusals, FORGET_MS)
      relay.refusals += 1
      relay.askAt = performance.now() + waitMs
      this.#scheduleTick(waitMs)
    }
    this.#announce()
  }

  /**
   * Returns the address at which this peer dialled the relay. If the relay dialled this peer instead, returns an address that
   * the relay announces.
   */
  #addressOf(peer: string, announced: readonly Multiaddr[]): string | undefined {
    const connections = this.#connections().filter(({ remotePeer }) => remotePeer.toString() === peer)
    const own = connections.find(({ direction }) => direction === 'outbound')?.remoteAddr
    const others = announced.filter((address) => !connections.some(({ remoteAddr }) => remoteAddr.equals(address)))
    const address = own ?? others.find((one) => !isPrivate(one)) ?? others[0]
    return address?.toString().replace(/(\/p2p\/\w+)?$/, `/p2p/${peer}`)
  }

  #announce(): void {
    const relays = [...this.#relays.values()].flatMap(({ address }) => address ?? []).sort()
    if (relays.join() === this.#announced) return
    this.#announced = relays.join()
    this.#init?.changed(relays)
  }

  /**
   * Restricts the components that libp2p's transport can use. Without the restriction, the transport would request a
   * reservation from every relay. It would also accept relayed connections from relays that hold no reservation for this peer.
   */
  #restricted(components: Components): Components {
    const { peerId, peerStore, connectionManager, transportManager, randomWalk, events, logger } = components
    const { upgrader, addressManager, connectionGater, registrar } = components
    const restricted: Pick<Components['registrar'], 'handle' | 'unhandle' | 'register' | 'unregister'> = {
      handle: (protocol, handler, options) =>
        registrar.handle(
          protocol,
          (stream, connection) => {
            if (this.#reservations!.hasReservation(connection.remotePeer)) return handler(stream, connection)
            stream.abort(new Error('this peer has no reservation on that relay'))
          },
          options
        ),
      unhandle: (protocols, options) => registrar.unhandle(protocols, options),
      register: async () => 'none',
      unregister: () => undefined
    }
    return {
      ...{ peerId, peerStore, connectionManager, transportManager, randomWalk, events, logger },
      ...{ upgrader, addressManager, connectionGater, registrar: restricted as Components['registrar'] }
    }
  }
}
