/** Decides in which order a caller tries its candidates (SPEC N13, N27). */

import { hash53 } from '../protocol/record-signing.ts'
import { type Candidate, isServing } from './directory.ts'

/** What a caller knows about its own connections. */
export interface Connectivity {
  /** This peer's id, or null in a program that is not a peer. */
  self: string | null
  reachable(peer: string): boolean
  /** Returns the number of this caller's calls to which the peer has not responded yet. */
  inFlight(peer: string): number
  /** Returns a number that grows with each use, so that equally good candidates take turns. */
  rotate(): number
}

/**
 * Returns the candidates, best first. Peers that serve the version come first. Ties are broken by the key's hash if there is
 * a key, and otherwise by proximity and load.
 */
export function orderCandidates(
  found: Candidate[],
  version: number,
  key: string | undefined,
  caller: Connectivity
): Candidate[] {
  const rotation = caller.rotate()
  if (found.length <= 1) return found
  const ranked = found.map((candidate, index) => {
    const { peer, serving } = candidate
    const readiness = serving ? (isServing(candidate, version) ? 0 : 1) : 2
    if (key !== undefined) return { candidate, tier: readiness, order: -scoreOf(key, peer) }
    const distance = peer === caller.self ? 0 : caller.reachable(peer) ? 1 : 2
    const turn = (index + rotation) % found.length
    return { candidate, tier: 3 * readiness + distance, order: caller.inFlight(peer) * found.length + turn }
  })
  ranked.sort((one, other) => one.tier - other.tier || one.order - other.order)
  return ranked.map(({ candidate }) => candidate)
}

/**
 * Computes the score for rendezvous hashing. Every caller in every release must choose the same member, because only that
 * member stores the key's data.
 */
const scoreOf = (key: string, peer: string): number => hash53(`${key}\n${peer}`)

/** Returns the member with the highest score for a key. In a tie, the lower peer id wins, so the order of the roster does not matter. */
export function memberOf(key: string, members: readonly string[]): string {
  const scored = members.map((peer) => ({ peer, score: scoreOf(key, peer) }))
  return scored.reduce((best, one) =>
    one.score > best.score || (one.score === best.score && one.peer < best.peer) ? one : best
  ).peer
}
