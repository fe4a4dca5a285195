/** The choice of the next piece to request: rarest first, as in BitTorrent (SPEC O7). */
import type { Generator } from '../../prng.ts'
import type { PieceSet } from './piece-set.ts'

/** A neighbour that has announced pieces. */
export interface Source {
  readonly peer: string
  readonly pieces: PieceSet
  /** It may be asked for another piece. */
  readonly isFree: boolean
  /** It broke a promise lately. */
  readonly isDoubted: boolean
}

export interface Choice {
  index: number
  from: string
}

/** What only doubted neighbours hold is requested from these, after all else. */
export function choosePiece(missing: PieceSet, sources: readonly Source[], generator: Generator): Choice | undefined {
  const trusted = sources.filter(({ isDoubted }) => !isDoubted)
  const choice = pickRarest(missing, trusted, generator)
  if (choice !== undefined || trusted.length === sources.length) return choice
  return pickRarest(missing.difference(missing.inAnyOf(piecesOf(trusted))), sources, generator)
}

/**
 * The rarest of the missing pieces that a free neighbour holds, ties at random. A neighbour that holds only a part is preferred: one
 * that holds all is mostly the origin, whose upload serves the fleet better with pieces that no other peer holds.
 */
function pickRarest(missing: PieceSet, sources: readonly Source[], generator: Generator): Choice | undefined {
  const free = sources.filter(({ isFree }) => isFree)
  const rarest = missing.inAnyOf(piecesOf(free)).rarestIn(piecesOf(sources))
  if (rarest.size === 0) return undefined
  const index = rarest.at(generator.below(rarest.size))
  const able = free.filter(({ pieces }) => pieces.has(index))
  const partial = able.filter(({ pieces }) => !pieces.isWhole)
  return { index, from: generator.pick(partial.length > 0 ? partial : able).peer }
}

const piecesOf = (sources: readonly Source[]): PieceSet[] => sources.map(({ pieces }) => pieces)
