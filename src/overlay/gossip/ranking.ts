/**
 * Rankings of peers. Every peer computes the same order, so that all views pin the same records (SPEC O9).
 *
 * Peers are ordered by their place, which is a hash of the upgrade and the peer id (`places.ts`). The peers with the lowest
 * places are pinned.
 */
import type { Candidate } from '../../schedule/peer-sample.ts'
import type { Schema } from '../../upgrade/version-schema.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { hasLeft, type PeerRecord } from '../protocol/record.ts'
import { placeOf } from './places.ts'

/** The part of the view that rankings read. */
export interface Records {
  get(peer: string): PeerRecord | undefined
  all(): readonly { readonly record: PeerRecord }[]
}

export interface PinListener {
  /** One peer was pinned. `displaced` is the peer that this ranking no longer pins as a result. */
  onPinned(peer: string, displaced: string | undefined): void
  /** The pinned peers have changed in some other way. */
  onPinsChanged(): void
}

/**
 * The peers of the view that meet some condition, in ascending order of place. The first `limit` of them are *pinned*: the view stores
 * their records and offers them first. The listener is told of every change to the pinned peers.
 *
 * `update` and `remove` keep the list in step with the view. When the condition itself changes, the ranking becomes *stale*, and must not
 * be read until `refresh` has searched the view again. The list may be cut off after `room` peers, and then becomes stale too if too
 * few of them are left.
 */
export abstract class Ranking {
  isStale = true
  protected ranked: Candidate[] = []
  protected limit: number
  protected readonly context: PeerContext
  protected readonly salt: string
  readonly #listener: PinListener
  /** Whether the view may have further peers that rank after the list. */
  #isCut = false
  #lastPeer: string | undefined
  #lastPlace = 0

  constructor(context: PeerContext, listener: PinListener, salt: string, limit: number) {
    this.context = context
    this.#listener = listener
    this.salt = salt
    this.limit = limit
  }

  /** The place of a peer in this ranking, or undefined if the peer does not meet the condition. */
  protected abstract rank(record: PeerRecord): number | undefined
  protected abstract candidateOf(record: PeerRecord, place: number): Candidate
  /** The view has stored a new record. */
  abstract update(record: PeerRecord): void

  /** The number of peers that the list keeps. */
  protected get room(): number {
    return Number.POSITIVE_INFINITY
  }

  get pinned(): string[] {
    return this.ranked.slice(0, this.limit).map(({ peer }) => peer)
  }

  /** The pinned peer that a newly pinned peer would displace. It is undefined while there is room. */
  get lastPinned(): Candidate | undefined {
    return this.ranked[this.limit - 1]
  }

  pins(peer: string): boolean {
    const at = this.indexOf(peer)
    return at >= 0 && at < this.limit
  }

  /** Whether a record that the view does not have yet would be pinned. */
  wouldPin(record: PeerRecord): boolean {
    const place = this.rank(record)
    return place !== undefined && place < (this.lastPinned?.place ?? 1)
  }

  remove(peer: string): void {
    const at = this.indexOf(peer)
    if (at >= 0) this.removeAt(at)
  }

  refresh(view: Records): void {
    this.search(view)
  }

  /** Ranks all records of the view. Returns whether the pinned peers have changed. */
  protected search(view: Records): boolean {
    const before = this.pinned
    this.ranked = []
    this.isStale = false
    this.#isCut = false
    for (const { record } of view.all()) {
      const place = this.rank(record)
      if (place !== undefined) this.#add(record, place)
    }
    const after = this.pinned
    if (after.length === before.length && after.every((peer, at) => peer === before[at])) return false
    this.#listener.onPinsChanged()
    return true
  }

  /** Returns whether the peer is pinned. */
  protected insert(record: PeerRecord, place: number): boolean {
    const displaced = this.lastPinned?.peer
    if (this.#add(record, place) >= this.limit) return false
    this.#listener.onPinned(record.peer, displaced)
    return true
  }

  /** Returns the index of the peer, or Infinity if it ranks after a list that is cut off. */
  #add(record: PeerRecord, place: number): number {
    const { ranked, room } = this
    const isLast = ranked.length === 0 || place >= ranked[ranked.length - 1]!.place
    if (isLast && (this.#isCut || ranked.length >= room)) {
      this.#isCut = true
      return Number.POSITIVE_INFINITY
    }
    if (ranked.length >= room) {
      this.#isCut = true
      ranked.pop()
    }
    const at = firstAbove(ranked, place)
    ranked.splice(at, 0, this.candidateOf(record, place))
    return at
  }

  protected removeAt(at: number): void {
    this.ranked.splice(at, 1)
    if (this.#isCut && this.ranked.length < this.limit) this.isStale = true
    if (at < this.limit) this.#listener.onPinsChanged()
  }

  /** Each record needs its peer's place several times. */
  protected ownPlaceOf(peer: string): number {
    if (peer !== this.#lastPeer) this.#lastPlace = this.findPlace(peer)
    this.#lastPeer = peer
    return this.#lastPlace
  }

  protected findPlace(peer: string): number {
    return placeOf(this.context.authority, this.salt, peer)
  }

  /**
   * Returns −1 if the peer is not ranked. A peer is ranked at its own place, or at its place minus a whole number (see
   * `FurthestBehind`).
   */
  protected indexOf(peer: string): number {
    const { ranked } = this
    if (ranked.length === 0) return -1
    const own = this.ownPlaceOf(peer)
    const highest = ranked[ranked.length - 1]!.place
    for (let behind = 0; own - behind >= ranked[0]!.place; behind++) {
      if (own - behind > highest) continue
      for (let at = firstAbove(ranked, own - behind) - 1; at >= 0 && ranked[at]!.place === own - behind; at--)
        if (ranked[at]!.peer === peer) return at
    }
    return -1
  }
}

/** Simulated peers share their records, and so share the candidates too. */
const BEHIND = new WeakMap<PeerRecord, Candidate>()

/** Ranks the peers whose objects are the most versions behind. Each missing version lowers a peer's place by one. */
export class FurthestBehind extends Ranking {
  /** The pinned peers leave the list as they upgrade, so it keeps several successors for each. */
  protected override get room(): number {
    return 4 * this.limit
  }

  protected rank(record: PeerRecord): number | undefined {
    const behind = versionsBehind(record, this.context.log.schema)
    return behind === 0 ? undefined : this.ownPlaceOf(record.peer) - behind
  }

  protected candidateOf(record: PeerRecord, place: number): Candidate {
    const known = BEHIND.get(record)
    if (known?.place === place) return known
    const candidate: Candidate = { peer: record.peer, place, state: 'behind', reason: '' }
    BEHIND.set(record, candidate)
    return candidate
  }

  update(record: PeerRecord): void {
    const at = this.indexOf(record.peer)
    const place = this.rank(record)
    if (at >= 0 && this.ranked[at]!.place === place) return
    if (at >= 0) this.removeAt(at)
    if (place !== undefined && !this.isStale) this.insert(record, place)
  }
}

/** The index of the first candidate with a higher place, or the length if there is none. */
function firstAbove(ranked: readonly Candidate[], place: number): number {
  let low = 0
  for (let high = ranked.length; low < high;) {
    const middle = (low + high) >> 1
    if (ranked[middle]!.place > place) high = middle
    else low = middle + 1
  }
  return low
}

/**
 * The largest number of versions by which any object is behind its newest version. An object without state needs only the
 * newest version.
 */
function versionsBehind(record: PeerRecord, schema: Schema): number {
  let most = 0
  if (hasLeft(record)) return most
  for (const object in record.objects) {
    const { version } = record.objects[object]!
    if (version === 0) continue
    const versions = schema.versions(object)
    let behind = 0
    while (behind < versions.length && versions[versions.length - 1 - behind]!.version > version) behind += 1
    most = Math.max(most, behind)
  }
  return most
}
