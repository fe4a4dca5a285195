/**
 * Which bundles a peer stores (SPEC B1 to B6): those that it needs itself and, for late and returning peers, those that it is a
 * keeper of by rendezvous hashing.
 */

import { listOf, SmallMap, SmallSet } from '../../small-map.ts'
import type { View } from '../gossip/view.ts'
import type { Membership } from '../membership/membership.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { isKeeper } from './keepers.ts'
import { neededBundles, wayOf } from './needed-bundles.ts'
import { PieceTransfer } from './transfer.ts'

/** Least time between two assignments of duties while only the view changes. */
const REASSIGN_MS = 60_000
/** What is due may wait so long for another wake of the peer, ms: no other peer waits for it. */
export const PATIENCE_MS = 10 * 60_000
/** A bundle of which a piece was requested within this time is still being fetched, ms. */
const FETCHING_MS = 10 * 60_000
const NOTHING: readonly unknown[] = []
/** Priority of bundles that are only kept for others: after all needed ones. */
const KEEPER_PRIORITY = 2_000_000

export class BundleRetention {
  readonly pieces: PieceTransfer
  readonly #context: PeerContext
  readonly #view: View
  /** Inputs of the last assignment of duties: size of log and statements, states of objects, the view's counter; and its time, ms. */
  #seenWords = -1
  #seenObjects: readonly unknown[] = NOTHING
  #seenView = -1
  #assignedAt = 0
  /** A change of the view waits for the next assignment. */
  #isPlanned = false
  /** Bundle that is held without a duty to keep it → since when, ms. Not persisted: a restart only prolongs its life. */
  readonly #idleSince = new SmallMap<string, number>()
  /** The log names a bundle that this peer does not need. */
  #hasUnneeded = false
  /** Bundle → whether this peer is a keeper of it, by the view as of `#rankedView`. */
  readonly #keeps = new SmallMap<string, boolean>()
  #rankedView = -1
  /** Bundles removed for lack of disk space; this process does not keep them for others again (SPEC B8). */
  readonly #evicted = new SmallSet<string>()

  constructor(context: PeerContext, view: View, membership: Membership) {
    this.#context = context
    this.#view = view
    this.pieces = new PieceTransfer(context, view, membership)
  }

  /** Whether a change of the view may lead to other duties: keepers are chosen among the peers in it. */
  get watchesView(): boolean {
    return this.#hasUnneeded && !this.#isPlanned
  }

  /** The next `tick` assigns all duties again, unless a change of the view waits for that (SPEC M76). */
  recheck(): void {
    if (this.#view.changes === this.#seenView) this.#seenWords = -1
  }

  /** Bundles of new entries are known from now on. What is done with them follows from what the objects of this peer are to run. */
  register(): void {
    for (const { manifest, version } of this.#context.log.entries()) this.pieces.register(manifest.bundle, version)
  }

  /** Decides what is fetched and what is removed. Returns when the next decision is to be made at the latest, ms. */
  tick(now: number): number {
    const view = this.#view
    const hasMoved = this.#hasMoved()
    const viewMoved = this.#hasUnneeded && view.changes !== this.#seenView
    const assignAt = viewMoved ? this.#assignedAt + REASSIGN_MS : Number.POSITIVE_INFINITY
    if (hasMoved || assignAt <= now) {
      this.#seenView = view.changes
      this.#assignedAt = now
      this.#assignDuties(now)
    }
    this.#isPlanned = viewMoved && view.changes !== this.#seenView
    return Math.min(this.#removeIdle(now), this.#isPlanned ? assignAt : Number.POSITIVE_INFINITY) + PATIENCE_MS
  }

  /**
   * Why a peer must not leave the fleet yet; undefined if it may. It may hold the only copy of the newest bundle, which every peer needs, or
   * of an earlier one that neighbours are still fetching (SPEC O12).
   */
  get soleCopy(): string | undefined {
    const { log, statements, neighbours, time } = this.#context
    const { pieces } = this
    const staying = neighbours.filter((peer) => statements.leaveOrders(peer).length === 0)
    if (staying.length === 0) return undefined
    const sole = log.chain.findLast((entry) => {
      const { sha256 } = entry.manifest.bundle
      const [held, all] = pieces.pieceCounts(sha256)
      if (held < all || staying.some((peer) => pieces.isSeeder(peer, sha256))) return false
      const requestedAt = pieces.lastRequestedAt(sha256)
      return entry === log.chain.at(-1) || (requestedAt > 0 && time < requestedAt + FETCHING_MS)
    })
    return sole === undefined ? undefined : `waits until a neighbour holds the bundle of version ${sole.version}`
  }

  /**
   * Removes one bundle after the disk was too full for `sha256`, whose transfer is then retried (SPEC B8). Idle bundles go first,
   * longest idle first; then, if `sha256` is needed, those that are kept for others, oldest version first.
   */
  freeSpace(sha256: string): void {
    const idle = [...this.#idleSince].sort((a, b) => a[1] - b[1]).map(([one]) => one)
    for (const one of idle) {
      if (one === sha256 || !this.pieces.remove(one)) continue
      this.#idleSince.delete(one)
      return
    }
    const { log, hosted } = this.#context
    const needed = neededBundles(log, hosted)
    const evict = (one: string): boolean => !needed.has(one) && this.pieces.hasPieces(one) && this.pieces.remove(one)
    const all = [...log.entries()].map(({ manifest }) => manifest.bundle.sha256)
    const evicted = needed.has(sha256) ? all.find(evict) : sha256
    if (evicted === undefined) return
    if (evicted === sha256) evict(evicted)
    this.#evicted.add(evicted)
    this.pieces.setPriority(evicted, undefined, false)
  }

  #assignDuties(now: number): void {
    const { log, statements } = this.#context
    const { pieces } = this
    const needed = neededBundles(log, this.#context.hosted)
    const kept = new Set<string>()
    this.#hasUnneeded = false
    for (const entry of log.entries()) {
      const { sha256 } = entry.manifest.bundle
      if (needed.has(sha256)) continue
      this.#hasUnneeded = true
      const mayKeep = !statements.forgotten(entry.hash) && !this.#evicted.has(sha256)
      if (mayKeep && this.#isKeeperOf(sha256)) kept.add(sha256)
    }
    // A second loop, since two entries may name one bundle: it is kept if either says so.
    for (const entry of log.entries()) {
      const { sha256 } = entry.manifest.bundle
      const priority = needed.get(sha256) ?? (kept.has(sha256) ? KEEPER_PRIORITY + entry.version : undefined)
      pieces.setPriority(sha256, priority, needed.has(sha256))
      if (priority !== undefined || !pieces.hasPieces(sha256)) this.#idleSince.delete(sha256)
      else if (!this.#idleSince.has(sha256)) this.#idleSince.set(sha256, now)
    }
  }

  /** Looked up in the hashes of all known peers only after a change of the view. */
  #isKeeperOf(sha256: string): boolean {
    const view = this.#view
    if (this.#rankedView !== view.changes) this.#keeps.clear()
    this.#rankedView = view.changes
    const known = this.#keeps.get(sha256)
    if (known !== undefined) return known
    const isOne = isKeeper(this.#context, view, sha256)
    this.#keeps.set(sha256, isOne)
    return isOne
  }

  #removeIdle(now: number): number {
    let next = Number.POSITIVE_INFINITY
    if (this.#idleSince.size === 0) return next
    for (const [sha256, since] of this.#idleSince) {
      const at = Math.max(since, this.pieces.lastRequestedAt(sha256)) + this.#context.limits.keepMs
      if (at > now) next = Math.min(next, at)
      else if (this.pieces.remove(sha256)) this.#idleSince.delete(sha256)
      else {
        // The disk works on it.
        this.#idleSince.set(sha256, now)
        next = Math.min(next, now + this.#context.limits.keepMs)
      }
    }
    return next
  }

  /** Whether an input of the duties changed since the last call. */
  #hasMoved(): boolean {
    const { log, statements, hosted } = this.#context
    // Each of the three only grows.
    const words = log.size + statements.size + this.pieces.arrivals
    // States are immutable, so an unchanged part is the same object.
    const parts: unknown[] = []
    for (const { state } of hosted) parts.push(state.current, wayOf(state), state.futures)
    const seen = this.#seenObjects
    if (words === this.#seenWords && parts.length === seen.length && parts.every((part, at) => part === seen[at]))
      return false
    this.#seenWords = words
    this.#seenObjects = listOf(parts)
    return true
  }
}
