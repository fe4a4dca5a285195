/** Chooses the next piece to request, and the neighbour to ask for it (SPEC O7). All times are in milliseconds. */

import type { Generator } from '../../prng.ts'
import type { Choice } from './bundle-state.ts'
import type { PieceSet } from './piece-set.ts'
import type { Speed } from './response-times.ts'

/** A neighbour is preferred only if it is this many times as fast as another. Smaller differences are mostly chance. */
const FASTER = 3
/** A neighbour that is this many times as slow as another adds too little to be worth its uplink. */
const MUCH_SLOWER = 8
/** A neighbour that needs less than this for a piece holds nobody back, and relieves the others. */
const QUICK_MS = 200
/** A piece is fetched twice only from a neighbour that has sent this many pieces, and that would be this many times as fast. */
const OVERTAKING_PIECES = 8
const OVERTAKING_FACTOR = 8
/** Neighbours with a round trip of up to this time may be behind the same link as this peer. Busy hosts respond late. */
const NEAR_MS = 50

/** A neighbour that has announced pieces. */
export interface Source {
  readonly peer: string
  readonly pieces: PieceSet
  /** The pieces for which the neighbour may be asked. */
  eligible: PieceSet
  /** The number of outstanding requests to the neighbour, and the limit on that number. */
  requests: number
  readonly mostRequests: number
  readonly speed: Speed
  /** Whether the neighbour has recently missed a deadline or its own estimate. */
  readonly isDoubted: boolean
}

export const isFree = ({ requests, mostRequests }: Source): boolean => requests < mostRequests

export function addRequests(sources: readonly Source[], peer: string, count: number): void {
  for (const source of sources) if (source.peer === peer) source.requests += count
}

/** Estimates how long a neighbour needs for its outstanding requests and for `count` more. */
const finishMs = ({ speed, requests }: Source, count: number): number =>
  speed.roundTripMs + (requests + count) * speed.eachMs

/** Whether a neighbour has proved to be much faster than another. */
function isFaster({ speed, isDoubted }: Source, other: Source): boolean {
  if (speed.pieces === 0 || isDoubted) return false
  return FASTER * speed.eachMs <= other.speed.eachMs
}

/** Reduces the pieces for which slow neighbours may be asked. */
export function preferFast(self: string, missing: PieceSet, sources: readonly Source[]): void {
  for (const slow of sources) {
    if (!isFree(slow) || slow.speed.eachMs < QUICK_MS) continue
    const faster = sources.filter((source) => isFaster(source, slow))
    if (faster.length === 0) continue
    slow.eligible = slow.pieces.isWhole ? ownShare(self, missing, slow, sources) : slow.pieces
    // A slow neighbour helps with a long download, but must not delay its end. So it is not asked for the pieces of a neighbour
    // that can send all of them before the slow one has sent one.
    for (const fast of faster) {
      const offered = missing.inAnyOf([fast.pieces])
      const wouldDelay = finishMs(fast, offered.size) < finishMs(slow, 1)
      const addsLittle = slow.speed.pieces > 0 && slow.speed.eachMs >= MUCH_SLOWER * fast.speed.eachMs
      if (wouldDelay || addsLittle) slow.eligible = slow.eligible.difference(offered)
    }
  }
}

/**
 * Returns the pieces to fetch from a slow neighbour with the complete bundle. Peers behind one slow link cannot see each other's
 * requests, so they divide the pieces by the order of their ids, and each piece crosses the link once. A peer that has finished
 * its share takes the other pieces one at a time, so it never depends on its partners.
 */
function ownShare(self: string, missing: PieceSet, slow: Source, sources: readonly Source[]): PieceSet {
  const partners = sources.filter((source) => isNearAndFetching(source) && isFaster(source, slow))
  if (partners.length === 0) return missing
  const place = partners.filter(({ peer }) => peer < self).length
  const outside = missing.difference(missing.inAnyOf(piecesOf(partners)))
  const share = outside.filter((index) => index % (partners.length + 1) === place)
  const isWaiting = sources.some(({ pieces, requests, speed }) => pieces.isWhole && requests > speed.inTransit)
  return share.size > 0 || isWaiting ? share : missing
}

const isNearAndFetching = ({ speed, pieces }: Source): boolean => speed.roundTripMs <= NEAR_MS && !pieces.isWhole

/** Finds an idle neighbour that is so fast that a piece is worth fetching twice, although it will arrive in `remainingMs`. */
export function findOvertaker(sources: readonly Source[], index: number, remainingMs: number): Source | undefined {
  return sources.find((source) => {
    if (source.requests > 0 || source.speed.pieces < OVERTAKING_PIECES) return false
    if (source.isDoubted || !source.pieces.has(index)) return false
    return OVERTAKING_FACTOR * Math.max(QUICK_MS, finishMs(source, 1)) < remainingMs
  })
}

/** Chooses a piece and a neighbour. A doubted neighbour is asked last, and only for pieces that no other neighbour has. */
export function choosePiece(missing: PieceSet, sources: readonly Source[], generator: Generator): Choice | undefined {
  const trusted = sources.filter(({ isDoubted }) => !isDoubted)
  const choice = pickRarest(missing, trusted, generator)
  if (choice !== undefined || trusted.length === sources.length) return choice
  return pickRarest(missing.difference(missing.inAnyOf(piecesOf(trusted))), sources, generator)
}

/**
 * Picks the rarest missing piece that a free neighbour has, and breaks ties at random. It prefers neighbours with a partial
 * bundle. A neighbour with the complete bundle is usually the origin, whose bandwidth is better spent on pieces that no other
 * peer has.
 */
function pickRarest(missing: PieceSet, sources: readonly Source[], generator: Generator): Choice | undefined {
  const free = sources.filter(isFree)
  const rarest = missing.inAnyOf(free.map(({ eligible }) => eligible)).rarestIn(piecesOf(sources))
  if (rarest.size === 0) return undefined
  const index = rarest.at(generator.below(rarest.size))
  const able = free.filter(({ eligible }) => eligible.has(index))
  const partial = able.filter(({ pieces }) => !pieces.isWhole)
  return { index, from: generator.pick(partial.length > 0 ? partial : able).peer }
}

const piecesOf = (sources: readonly Source[]): PieceSet[] => sources.map(({ pieces }) => pieces)
