/**
 * Decides when a peer announces its pieces, and to which neighbours (SPEC O7). A complete bundle is announced at once, and a
 * partial bundle after a short delay. The delay avoids one message per piece on fast links, without holding back rare pieces on
 * slow links. `upload-hours.ts` may suppress an announcement.
 */

import { SmallMap } from '../../small-map.ts'
import { type Bundle, countHoldersOf } from './bundle-state.ts'
import { PieceSet } from './piece-set.ts'

/** The delay after the last announcement, if the number of pieces has grown by at least `ANNOUNCED_GROWTH` since then. */
const ANNOUNCE_MS = 10
const ANNOUNCED_GROWTH = 1 + 1 / 16
/** The delay if fewer pieces were added. */
const ANNOUNCE_MAX_MS = 100
/** The delay if all added pieces are common. */
const COMMON_MS = 1_000
/** A piece is common if this many neighbours have it. Nearly every other neighbour will then have heard of it from another peer. */
const COMMON = 3

export const hasNews = ({ held, announced, isRemovalUnannounced }: Bundle): boolean =>
  held.size !== announced.size || isRemovalUnannounced

/** Returns the time of the next announcement. @param added the pieces that were added since the last announcement */
export function announcementAt(bundle: Bundle, added: PieceSet, now: number): number {
  const { held, announced, announcedAt, holders } = bundle
  if (held.isWhole || bundle.isRemovalUnannounced) return now
  if (added.every((index) => countHoldersOf(holders, index) >= COMMON)) return announcedAt + COMMON_MS
  return announcedAt + (held.size >= announced.size * ANNOUNCED_GROWTH ? ANNOUNCE_MS : ANNOUNCE_MAX_MS)
}

/**
 * Whether a neighbour needs the announcement, because it lacks an added piece or might request a removed one. A neighbour with
 * the complete bundle needs the announcement only if it is leaving the fleet: it must not leave until another peer has the
 * bundle (SPEC O12).
 */
export function needsNews(bundle: Bundle, added: PieceSet, peer: string, isLeaving: boolean): boolean {
  const { held, isRemovalUnannounced } = bundle
  const theirs = bundle.holders.get(peer)
  if (theirs?.isWhole) return isLeaving && held.isWhole && added.size > 0
  // A neighbour that has announced an empty set has removed the bundle too, and will not request it.
  if (isRemovalUnannounced && theirs?.size !== 0) return true
  if (added.size === 0) return false
  return held.isWhole || theirs === undefined || !added.isSubsetOf(theirs)
}

/** The maximum number of unknown bundles for which one neighbour's announcements are stored. */
const MAX_BUNDLES = 16

/** Stores announcements for bundles that are not in the upgrade log yet, because their entries may still be in transit (SPEC O7). */
export class EarlyAnnouncements {
  /** The announced bit fields, by bundle and then by peer. */
  readonly #byBundle = new SmallMap<string, SmallMap<string, Uint8Array>>()

  set(sha256: string, peer: string, pieces: Uint8Array): void {
    let count = 0
    for (const peers of this.#byBundle.values()) if (peers.has(peer)) count += 1
    if (count >= MAX_BUNDLES) return
    const peers = this.#byBundle.get(sha256) ?? new SmallMap()
    this.#byBundle.set(sha256, peers)
    // Copy the bytes, because the message is a slice of a larger buffer.
    peers.set(peer, pieces.slice())
  }

  /** Moves the stored announcements to a bundle that has just appeared in the upgrade log. */
  moveTo({ table, holders, held }: Bundle): void {
    for (const [peer, bits] of this.#byBundle.get(table.sha256) ?? []) holders.set(peer, PieceSet.of(bits, held.count))
    this.#byBundle.delete(table.sha256)
  }

  forget(peer: string): void {
    for (const [sha256, peers] of this.#byBundle) {
      peers.delete(peer)
      if (peers.size === 0) this.#byBundle.delete(sha256)
    }
  }
}
