/** When a peer announces the pieces that it holds, and to which neighbours (SPEC O7). */
import type { Bundle } from './bundle-state.ts'
import { countHoldersOf } from './holders.ts'
import type { PieceSet } from './piece-set.ts'

/**
 * An incomplete bundle is announced again after the first time if a sixteenth more is held than was announced, else after the second, and
 * after the last one if all that came is common. So fast links do not carry a message for each piece, and on slow links no rare one waits.
 */
const ANNOUNCED_GROWTH = 1 + 1 / 16
const [ANNOUNCE_MS, ANNOUNCE_MAX_MS, COMMON_MS] = [10, 100, 1_000]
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
