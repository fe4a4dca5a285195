/**
 * Lets every peer learn that a host is down (SPEC C52). A peer dials only its neighbours and its group, so most peers of a larger fleet
 * would never miss a dead host. This is the suspicion mechanism of SWIM (Das, Gupta and Motivala, 2002), carried in annexes:
 *
 * 1. A peer whose connection to a neighbour breaks lists that neighbour as lost, with its incarnation and its `alive` number.
 * 2. A running peer that finds itself in such a list raises its `alive` number. A restart raises its incarnation. Both refute the claim.
 * 3. A claim that stays unrefuted makes the peer count as unreachable.
 *
 * Nothing is sent while no connection breaks.
 */
import type { Peer } from '../../src/overlay/peer.ts'
import { type AnnexFields, type LostPeer, MAX_LOST } from '../../src/overlay/protocol/annex.ts'

/** A running peer refutes a claim at its next poll, which is at most 10 s away. The rest is time for gossip in both directions. */
const REFUTATION_MS = 20_000

export interface LostPeersInit {
  core: Pick<Peer, 'id' | 'neighbours' | 'view' | 'annexOf' | 'isGone'>
  /** The claims that this peer made before its restart. */
  stored: readonly LostPeer[]
  /** ms */
  now(): number
}

export class LostPeers {
  readonly #init: LostPeersInit
  /** The claims of this peer, by the lost peer. */
  readonly #claims: Map<string, LostPeer>
  /** Lost peer → since when this peer has known an unrefuted claim about it, ms. */
  #claimedSince = new Map<string, number>()
  #neighbours: readonly string[] = []
  #alive = 0

  constructor(init: LostPeersInit) {
    this.#init = init
    this.#claims = new Map(init.stored.map((claim) => [claim.peer, claim]))
  }

  /** Called after each step of the core. */
  onSettled(): void {
    const { neighbours, view } = this.#init.core
    const before = this.#neighbours
    this.#neighbours = neighbours.all()
    if (before === this.#neighbours) return
    // A neighbour that was only replaced by another one is still connected at this moment.
    for (const peer of before.filter((one) => !neighbours.isConnected(one))) {
      const record = view.get(peer)
      const { alive = 0, reportsAll } = this.#init.core.annexOf(peer)
      // An earlier release cannot refute a claim.
      if (record !== undefined && reportsAll !== undefined)
        this.#claims.set(peer, { peer, incarnation: record.incarnation, alive })
    }
  }

  /** Reads the claims of all known peers, and returns the fields for the own annex. */
  poll(): Pick<AnnexFields, 'lost' | 'alive'> {
    const { core, now } = this.#init
    const present = core.view.all().filter(({ record }) => record.peer !== core.id && !core.isGone(record))
    for (const claim of this.#claims.values()) {
      // Directly after a restart the records of other peers have yet to arrive.
      const isUnknown = core.view.get(claim.peer) === undefined && present.length === 0
      if (!isUnknown && !this.#holds(claim)) this.#claims.delete(claim.peer)
    }
    const claims = [...this.#claims.values(), ...present.flatMap(({ record }) => core.annexOf(record.peer).lost ?? [])]
    const incarnation = core.view.get(core.id)?.incarnation
    if (claims.some((one) => one.peer === core.id && one.incarnation === incarnation && one.alive === this.#alive))
      this.#alive += 1
    const lost = claims.filter((claim) => this.#holds(claim))
    this.#claimedSince = new Map(lost.map(({ peer }) => [peer, this.#claimedSince.get(peer) ?? now()]))
    return {
      lost: this.#claims.size === 0 ? undefined : [...this.#claims.values()].slice(-MAX_LOST),
      alive: this.#alive === 0 ? undefined : this.#alive
    }
  }

  /** Whether this peer dials the other peer in vain, or some peer has lost it and it has not shown since that it runs. */
  isUnreachable(peer: string): boolean {
    const { core, now } = this.#init
    if (core.neighbours.isUnreachable(peer)) return true
    const since = this.#claimedSince.get(peer)
    return since !== undefined && now() - since >= REFUTATION_MS && !core.neighbours.isConnected(peer)
  }

  #holds({ peer, incarnation, alive }: LostPeer): boolean {
    const { core } = this.#init
    const record = core.view.get(peer)
    if (record === undefined || peer === core.id || core.isGone(record) || core.neighbours.isConnected(peer))
      return false
    const annex = core.annexOf(peer)
    return record.incarnation === incarnation && (annex.alive ?? 0) === alive && annex.reportsAll !== undefined
  }
}
