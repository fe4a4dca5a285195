/** What neighbours hold of one bundle, as far as they have shown it (SPEC O7). */
import type { SmallMap } from '../../small-map.ts'
import { PieceSet } from './piece-set.ts'

/** By neighbour, in the order of their first announcements. */
export type Holders = SmallMap<string, PieceSet>

export const holds = (holders: Holders, peer: string, index: number): boolean => holders.get(peer)?.has(index) === true

export const countHoldersOf = (holders: Holders, index: number): number => holders.count((pieces) => pieces.has(index))

/**
 * The neighbour sent a piece. If it had not announced it an announcement was lost, so it is assumed to hold all; its `lack`
 * messages correct that.
 */
export function noteSent(holders: Holders, peer: string, index: number, count: number): void {
  if (!holds(holders, peer, index)) holders.set(peer, PieceSet.all(count))
}

export function noteMissing(holders: Holders, peer: string, index: number): void {
  const pieces = holders.get(peer)
  if (pieces !== undefined) holders.set(peer, pieces.without(index))
}
