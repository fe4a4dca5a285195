/**
 * Finds the peers of the fleet among those that a borrowed node discovers, by whatever means its owner has configured (SPEC N41).
 *
 * Discovery reports only addresses, so a node has to be dialled before identify tells its protocols. A DHT discovers strangers without
 * end. A peer that has a session therefore dials only nodes of its local network, and every peer dials only a few nodes at a time.
 */

import type { IdentifyResult, Peer } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import { setAsNewest } from '../../../../src/caches.ts'
import { errorMessage } from '../../../../src/error-codes.ts'
import { repeat } from '../../../base/os/repeating.ts'
import { isPrivate } from '../addresses.ts'
import type { DiscoveryEvents } from '../discovery.ts'
import type { BorrowedTransport, Obstacle } from './borrowed-transport.ts'
import type { UpstartComponents } from './components.ts'
import { isLocal, selectAddresses } from './node-addresses.ts'

const ROUND_MS = 10_000
const DIALS_PER_ROUND = 8
const MAX_CANDIDATES = 256
const MAX_BLOCKED = 8
/** A limited connection is short-lived, so its obstacle is reported for this long after the node was last identified. */
const BLOCKED_MS = 10 * 60_000

/** A discovered node whose protocols are unknown. */
interface Candidate {
  addresses: Multiaddr[]
  isNearby: boolean
  isTried: boolean
}

export class NodeContacts {
  readonly #node: UpstartComponents
  readonly #transport: BorrowedTransport
  readonly #isConfined: boolean
  /** The candidates that were dialled least recently come first. */
  readonly #candidates = new Map<string, Candidate>()
  /** The members whose newest connection the peer may not use. */
  readonly #blocked = new Map<string, Obstacle & { at: number }>()
  readonly #closing = new AbortController()
  #events: DiscoveryEvents | undefined
  #dials = 0

  /** @param isConfined whether only nodes on this host are of interest */
  constructor(node: UpstartComponents, transport: BorrowedTransport, isConfined: boolean) {
    this.#node = node
    this.#transport = transport
    this.#isConfined = isConfined
  }

  start(events: DiscoveryEvents): void {
    this.#events = events
    const { signal } = this.#closing
    const onUpdate = ({ detail }: CustomEvent<{ peer: Peer; previous?: Peer }>): void => {
      if (summarize(detail.peer) !== summarize(detail.previous)) this.#consider(detail.peer, true)
    }
    this.#node.events.addEventListener('peer:update', onUpdate, { signal })
    // A peer that connects again may change nothing in the store.
    this.#node.events.addEventListener('peer:identify', ({ detail }) => this.#onIdentified(detail), { signal })
    signal.addEventListener(
      'abort',
      repeat(ROUND_MS, () => this.#beginRound())
    )
    // The node reports no peer that it has stored in an earlier run, or has found while this peer was starting.
    this.#node.peerStore
      .all({ signal })
      .then((peers) => {
        for (const peer of peers) this.#consider(peer)
      })
      .catch((error: unknown) => this.#log('the stored peers cannot be read', error))
  }

  close(): void {
    this.#closing.abort()
  }

  /** Returns the members with which the node has had only connections that the peer may not use. */
  listBlocked(): (Obstacle & { peer: string })[] {
    return [...this.#blocked]
      .filter(([peer, { at }]) => performance.now() < at + BLOCKED_MS && !this.#transport.connected(peer))
      .map(([peer, { cause, fix }]) => ({ peer, cause, fix }))
  }

  #onIdentified({ peerId, protocols, listenAddrs, connection }: IdentifyResult): void {
    if (!this.#transport.isMember(protocols)) return
    const peer = peerId.toString()
    const obstacle = this.#transport.findObstacle(connection)
    if (obstacle === undefined) this.#blocked.delete(peer)
    else if (!this.#transport.connected(peer))
      setAsNewest(this.#blocked, peer, { ...obstacle, at: performance.now() }, MAX_BLOCKED)
    // The core has given up on a member that it could not reach, and has to hear of it again.
    if (this.#transport.connected(peer)) this.#onMember(peer, this.#selectUsable(peer, listenAddrs))
  }

  /** @param isChanged whether its stored protocols may be outdated. A node that has new addresses may also have gained the service. */
  #consider({ id, protocols, addresses }: Peer, isChanged = false): void {
    const peer = id.toString()
    if (peer === this.#transport.peer || this.#closing.signal.aborted) return
    const usable = this.#selectUsable(
      peer,
      addresses.map(({ multiaddr }) => multiaddr)
    )
    this.#candidates.delete(peer)
    if (this.#transport.isMember(protocols)) return this.#onMember(peer, usable)
    const isUnknown = isChanged || protocols.length === 0
    if (!isUnknown || usable.length === 0 || this.#transport.connected(peer)) return
    const isNearby = usable.some((address) => isPrivate(address) || isLocal(address))
    setAsNewest(this.#candidates, peer, { addresses: usable, isNearby, isTried: false }, MAX_CANDIDATES)
    this.#dialCandidates(({ isTried }) => !isTried)
  }

  #selectUsable(peer: string, addresses: readonly Multiaddr[]): Multiaddr[] {
    return addresses.map((one) => withPeer(one, peer)).filter((one) => !this.#isConfined || isLocal(one))
  }

  /** A member that listens nowhere still counts while it is connected. */
  #onMember(peer: string, addresses: readonly Multiaddr[]): void {
    if (addresses.length === 0 && !this.#transport.connected(peer)) return
    this.#transport.greet(peer)
    this.#events?.found(peer, selectAddresses(addresses))
  }

  /** A node that could not be reached is dialled again only while this peer has found nobody. */
  #beginRound(): void {
    this.#dials = 0
    this.#dialCandidates(({ isTried }) => !isTried || this.#events!.alone())
  }

  #dialCandidates(isDue: (candidate: Candidate) => boolean): void {
    const isAlone = this.#events!.alone()
    const due = [...this.#candidates].filter(([, one]) => (isAlone || one.isNearby) && isDue(one))
    for (const [peer, candidate] of due.slice(0, Math.max(0, this.#countAllowedDials() - this.#dials))) {
      this.#dials += 1
      setAsNewest(this.#candidates, peer, { ...candidate, isTried: true }, MAX_CANDIDATES)
      const signal = AbortSignal.any([this.#closing.signal, AbortSignal.timeout(ROUND_MS)])
      this.#transport
        .openConnection(candidate.addresses, signal)
        .catch((error: unknown) => this.#log(`the discovered node ${peer} cannot be reached`, error))
    }
  }

  /** Probes take at most half of the node's free places. A node that is always full still has to find its fleet. */
  #countAllowedDials(): number {
    const { connectionManager } = this.#node
    const free = connectionManager.getMaxConnections() - connectionManager.getConnections().length
    return Math.max(1, Math.min(DIALS_PER_ROUND, Math.floor(free / 2)))
  }

  #log(what: string, error: unknown): void {
    this.#node.logger.forComponent('upstart')('%s: %s', what, errorMessage(error))
  }
}

/** The store also reports changes to tags and to the time of the last dial. */
const summarize = (peer: Peer | undefined): string =>
  JSON.stringify([peer?.protocols, peer?.addresses.map(({ multiaddr }) => multiaddr.toString())])

const withPeer = (address: Multiaddr, peer: string): Multiaddr =>
  address.toString().endsWith(`/p2p/${peer}`) ? address : address.encapsulate(`/p2p/${peer}`)
