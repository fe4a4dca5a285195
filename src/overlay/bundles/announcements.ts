/**
 * When a peer announces the pieces that it holds, and to which neighbours (SPEC O7): a complete bundle at once, an incomplete one after a
 * pause. So fast links do not carry a message for each piece, and on slow links no rare one waits. `upload-hours.ts` may withhold it.
 */

import { SmallMap } from '../../small-map.ts'
import { type Bundle, countHoldersOf } from './bundle-state.ts'
import { PieceSet } from './piece-set.ts'

/** The pause since the last announcement, if this factor more is held than was announced then. */
const ANNOUNCE_MS = 10
const ANNOUNCED_GROWTH = 1 + 1 / 16
/** The pause if less was added. */
const ANNOUNCE_MAX_MS = 100
/** The pause if all added pieces are common. */
const COMMON_MS = 1_000
/** A piece is common if so many neighbours hold it: of eight others nearly every one has a neighbour, too, that has announced it. */
const COMMON = 3

export const hasNews = ({ held, announced, isRemovalUnannounced }: Bundle): boolean =>
  held.size !== announced.size || isRemovalUnannounced

/** When the news is announced, ms. @param added pieces since the last announcement */
export function announcementAt(bundle: Bundle, added: PieceSet, now: number): number {
  const { held, announced, announcedAt, holders } = bundle
  if (held.isWhole || bundle.isRemovalUnannounced) return now
  if (added.every((index) => countHoldersOf(holders, index) >= COMMON)) return announcedAt + COMMON_MS
  return announcedAt + (held.size >= announced.size * ANNOUNCED_GROWTH ? ANNOUNCE_MS : ANNOUNCE_MAX_MS)
}

/**
 * Whether a neighbour receives the news: it lacks one of the added pieces, or may request what was removed. One that holds all receives
 * it only if it is to leave the fleet, which it may once another peer holds the bundle (SPEC O12).
 */
export function needsNews(bundle: Bundle, added: PieceSet, peer: string, isLeaving: boolean): boolean {
  const { held, isRemovalUnannounced } = bundle
  const theirs = bundle.holders.get(peer)
  if (theirs?.isWhole) return isLeaving && held.isWhole && added.size > 0
  // One that has announced that it holds nothing has removed the bundle, too.
  if (isRemovalUnannounced && theirs?.size !== 0) return true
  if (added.size === 0) return false
  return held.isWhole || theirs === undefined || !added.isSubsetOf(theirs)
}

/** Bundles of which one neighbour's announcements are stored. */
const MAX_BUNDLES = 16

/** What neighbours announced of bundles that the log does not name yet: the entries may be on their way (SPEC O7). */
export class EarlyAnnouncements {
  /** bundle → peer → a bit for each piece. */
  readonly #byBundle = new SmallMap<string, SmallMap<string, Uint8Array>>()

  set(sha256: string, peer: string, pieces: Uint8Array): void {
    let count = 0
    for (const peers of this.#byBundle.values()) if (peers.has(peer)) count += 1
    if (count >= MAX_BUNDLES) return
    const peers = this.#byBundle.get(sha256) ?? new SmallMap()
    this.#byBundle.set(sha256, peers)
    // A copy, since the message is part of a larger buffer.
    peers.set(peer, pieces.slice())
  }

  /** The log names the bundle. */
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
