/**
 * Keeps the connections to the neighbours of a peer on a borrowed node open, and takes the place of gossipsub (SPEC N42).
 *
 * `/meshsub` belongs to the node's owner, so nothing is broadcast. Nor is that needed: a peer that learns an entry or a statement in
 * any other way sends a summary to all of its neighbours at once, and they request what they lack.
 */

import { errorMessage } from '../../../../src/error-codes.ts'
import { repeat } from '../../../base/os/repeating.ts'
import { type Gossip, protocolOf, type Transport, type Wire } from '../wire.ts'
import { idOf } from './borrowed-transport.ts'
import type { UpstartComponents } from './components.ts'
import { TAG_PREFIX } from './own-connections.ts'

/** The node prunes the connections with the lowest sum of tags first. Its own services use values up to 100. */
const TAG_VALUE = 100
/** A node may store its tags, so those that a crash leaves behind have to expire. */
const TAG_TTL_MS = 10 * 60_000
const REFRESH_MS = 10_000
/**
 * A daemon closes a connection without gossipsub after 45 s, unless it has a stream of another of our protocols. A wire for calls may
 * stay idle indefinitely, and peers make their real calls with a newer version of that protocol.
 */
const IDLE_PROTOCOL = 'call/1.1.0'

interface Kept {
  taggedAt: number
  /** Resolves with undefined if the wire could not be opened. It is undefined while there is no wire, and none is being opened. */
  wire: Promise<Wire | undefined> | undefined
}

export class KeptNeighbours implements Gossip {
  readonly #node: Pick<UpstartComponents, 'peerStore' | 'logger'>
  readonly #transport: Transport
  readonly #fleet: string
  readonly #kept = new Map<string, Kept>()
  #endRefreshing: (() => void) | undefined

  constructor(node: Pick<UpstartComponents, 'peerStore' | 'logger'>, transport: Transport, fleet: string) {
    this.#node = node
    this.#transport = transport
    this.#fleet = fleet
  }

  start(): void {
    this.#endRefreshing = repeat(REFRESH_MS, () => {
      for (const [peer, kept] of this.#kept) this.#refresh(peer, kept)
    })
  }

  publish(): void {}

  /** `Network` ends the idle sessions with all other peers. The node can prune only connections that have no streams. */
  partners(): string[] {
    return [...this.#kept.keys()]
  }

  /** Replaces the neighbours. */
  keep(neighbours: readonly string[]): void {
    for (const [peer, { wire }] of this.#kept) {
      if (neighbours.includes(peer)) continue
      this.#kept.delete(peer)
      this.#tag(peer, undefined)
      void wire?.then((opened) => opened?.close())
    }
    for (const peer of neighbours) {
      if (this.#kept.has(peer)) continue
      const kept: Kept = { taggedAt: Number.NEGATIVE_INFINITY, wire: undefined }
      this.#kept.set(peer, kept)
      this.#refresh(peer, kept)
    }
  }

  close(): void {
    this.#endRefreshing?.()
    this.keep([])
  }

  #refresh(peer: string, kept: Kept): void {
    kept.wire ??= this.#openIdleWire(peer, () => {
      kept.wire = undefined
    })
    if (performance.now() < kept.taggedAt + TAG_TTL_MS / 2) return
    kept.taggedAt = performance.now()
    this.#tag(peer, { value: TAG_VALUE, ttl: TAG_TTL_MS })
  }

  async #openIdleWire(peer: string, closed: () => void): Promise<Wire | undefined> {
    const wire = await this.#transport
      .open(peer, protocolOf(this.#fleet, IDLE_PROTOCOL))
      .catch((error: unknown) => this.#warn(`the connection to ${peer} cannot be kept open`, error))
    if (wire === undefined) closed()
    else wire.listen({ data: () => undefined, closed })
    return wire
  }

  #tag(peer: string, tag: { value: number; ttl: number } | undefined): void {
    this.#node.peerStore
      .merge(idOf(peer), { tags: { [TAG_PREFIX + this.#fleet.slice(0, 16)]: tag } })
      .catch((error: unknown) => this.#warn(`the tag of ${peer} cannot be changed`, error))
  }

  #warn(what: string, error: unknown): undefined {
    this.#node.logger.forComponent('upstart').error('%s: %s', what, errorMessage(error))
  }
}
