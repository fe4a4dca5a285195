/**
 * Converts the sketches of the census to numbers of peers (SPEC O21). A sketch cannot forget a peer within an epoch, so a peer
 * that has upgraded is still in the sketch of its previous version, and has to be subtracted. `Census.read` decides when a
 * reading is available, and how old it may be.
 */
import { EMPTY, estimate, REGISTERS, type Sketch, union } from '../protocol/hyperloglog.ts'
import type { Counted } from './census-line.ts'

/** The sketches of one object, by version. */
export type Sketches = ReadonlyMap<number, Readonly<Record<Counted, Sketch>>>

export interface PeerCounts {
  /** The number of peers on this version or a later version. */
  reached: number
  run: number
  simulate: number
  failed: number
}

/** @param version must be a key of `sketches` */
export function countPeers(sketches: Sketches, version: number): PeerCounts {
  const { run, simulate, failed } = sketches.get(version)!
  const thisOrLater = reaching(sketches, version)
  const reached = estimate(thisOrLater)
  return {
    reached: Math.round(reached),
    run: countCurrent(estimate(run), reached, estimate(reaching(sketches, version + 1))),
    simulate: countCurrent(estimate(simulate), countHosts(sketches), reached),
    // A peer that failed, but reached the version after a retry, does not count as failed.
    failed: countCurrent(estimate(failed), estimate(union(failed, thisOrLater)), reached)
  }
}

/** Estimates the number of peers that run any version. */
export const countHosts = (sketches: Sketches): number => Math.round(estimate(reaching(sketches, 1)))

/** Returns the sketch of the peers that run version `least` or a later version. */
function reaching(sketches: Sketches, least: number): Sketch {
  let all = EMPTY
  for (const [version, { run }] of sketches) if (version >= least) all = union(run, all)
  return all
}

/**
 * Estimates how many peers are still in the state in which they were counted. `counted` includes peers that have since left
 * that state. `all - beyond` excludes those peers, but its error grows with `all`, so it is used only if it is more than a
 * standard deviation below `counted`.
 */
function countCurrent(counted: number, all: number, beyond: number): number {
  const current = Math.max(0, all - beyond)
  return Math.round(counted - current > Math.sqrt((counted * all) / REGISTERS) ? current : counted)
}
