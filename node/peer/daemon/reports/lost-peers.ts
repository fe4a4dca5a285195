/**
 * Lets every peer learn that a host is down. A peer dials only its neighbours and its group, so in a large fleet
 * most peers would never notice a dead host. This module implements the suspicion mechanism of SWIM (Das, Gupta and Motivala,
 * 2002) on top of annexes:
 *
 * 1. When a connection to a neighbour breaks, the peer claims that the neighbour is lost. The claim includes the neighbour's
 *   incarnation and `alive` counter.
 * 2. A running peer refutes a claim about itself by incrementing its `alive` counter. A restart also refutes the claim, because
 *   it increments the incarnation.
 * 3. If the claim is not refuted in time, the peer counts as unreachable.
 *
 * Nothing is sent as long as no connection breaks.
 *
 * An annex has room for few claims, but most independent hosts may be offline at once. Such a host also counts as unreachable if its
 * record does not show a new version in time (SPEC S53).
 */
import { hash } from 'node:crypto'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { type AnnexFields, type LostPeer, MAX_LOST } from '../../../../src/overlay/protocol/annex.ts'
import { hasIndependentHosts } from '../../../../src/upgrade/application/independent-hosts.ts'
import { shortened } from '../../../../src/waiting-times.ts'

/**
 * The time that a peer has to refute a claim. A running peer does so at its next poll, within 10 s. The rest of the time allows
 * for gossip in both directions.
 */
const REFUTATION_MS = 20_000

export interface LostPeersInit {
  core: Pick<PeerQueries, 'id' | 'neighbours' | 'view' | 'annexOf' | 'isGone' | 'isRemembered' | 'log'>
  /** The claims that this peer made before its restart. */
  stored: readonly LostPeer[]
  /** Returns the current time in milliseconds. */
  now(): number
}

export class LostPeers {
  readonly #init: LostPeersInit
  /** This peer's claims, keyed by the lost peer. */
  readonly #claims: Map<string, LostPeer>
  /** For each lost peer, when this peer first saw an unrefuted claim about it, in milliseconds. */
  #claimedSince = new Map<string, number>()
  /** For each peer whose record lacks a version of independent hosts, when this peer first saw that. */
  #behindSince = new Map<string, number>()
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
    // A neighbour that was merely replaced by another neighbour is still connected at this moment.
    for (const peer of before.filter((one) => !neighbours.isConnected(one))) {
      const record = view.get(peer)
      const { alive = 0, reportsAll } = this.#init.core.annexOf(peer)
      // A claim names a counter in the annex, so it needs that annex.
      if (record !== undefined && reportsAll !== undefined)
        this.#claims.set(peer, {
          peer,
          incarnation: record.incarnation,
          alive,
          at: Math.floor(this.#init.now() / 1000)
        })
    }
  }

  /** Reads the claims of all known peers, and returns the fields for this peer's annex. */
  poll(): Pick<AnnexFields, 'lost' | 'alive'> {
    const { core, now } = this.#init
    const present = core.view.all().filter(({ record }) => record.peer !== core.id && !core.isGone(record))
    for (const claim of this.#claims.values()) {
      // Right after a restart, the records of other peers have not arrived yet.
      const isUnknown = core.view.get(claim.peer) === undefined && present.length === 0
      if (!isUnknown && !this.#holds(claim)) this.#claims.delete(claim.peer)
    }
    const claims = [...this.#claims.values(), ...present.flatMap(({ record }) => core.annexOf(record.peer).lost ?? [])]
    const incarnation = core.view.get(core.id)?.incarnation
    if (claims.some((one) => one.peer === core.id && one.incarnation === incarnation && one.alive === this.#alive))
      this.#alive += 1
    const lost = claims.filter((claim) => this.#holds(claim))
    this.#claimedSince = new Map(lost.map(({ peer }) => [peer, this.#claimedSince.get(peer) ?? now()]))
    this.#behindSince = new Map(this.#listBehind().map((peer) => [peer, this.#behindSince.get(peer) ?? now()]))
    return {
      lost: this.#claims.size === 0 ? undefined : this.#selectClaims(),
      alive: this.#alive === 0 ? undefined : this.#alive
    }
  }

  /**
   * The members of a group all lose the same peers. Each publishes the newest claims and its own sample of the others, so that
   * together they cover many more peers than one annex has room for.
   */
  #selectClaims(): LostPeer[] {
    const all = [...this.#claims.values()]
    if (all.length <= MAX_LOST) return all
    const half = MAX_LOST / 2
    const ranked = all
      .slice(0, -half)
      .map((claim) => ({ claim, rank: hash('sha256', this.#init.core.id + claim.peer) }))
    const sample = ranked.sort((a, b) => (a.rank < b.rank ? -1 : 1)).slice(0, half)
    return [...sample.map(({ claim }) => claim), ...all.slice(-half)]
  }

  /** Returns true if this peer's dials to the other peer fail, or if a claim that the other peer is lost was not refuted in time. */
  isUnreachable(peer: string): boolean {
    const { core, now } = this.#init
    if (core.isRemembered(peer) || core.neighbours.isUnreachable(peer)) return true
    const since = Math.min(this.#claimedSince.get(peer) ?? Infinity, this.#behindSince.get(peer) ?? Infinity)
    return now() - since >= shortened(REFUTATION_MS) && !core.neighbours.isConnected(peer)
  }

  /** In a fleet that is larger than the view, most records are old, and so are all records of a peer that is cut off. */
  #listBehind(): string[] {
    const { log, view, neighbours } = this.#init.core
    const newest = log.chain.findLast(({ manifest }) => manifest.classes.some(hasIndependentHosts))
    if (newest === undefined || view.isFull || neighbours.all().length === 0) return []
    return view.all().flatMap(({ record }) => (record.head.version < newest.version ? record.peer : []))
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
