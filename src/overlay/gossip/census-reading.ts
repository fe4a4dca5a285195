/**
 * From sketches to numbers of peers (SPEC O21). Within an epoch a sketch forgets no peer, so one that has moved on to a later version is
 * still in the sketch of the earlier one: a reading takes it out again. `Census.read` decides when there is a reading, and how old it may be.
 */
import { EMPTY, estimate, REGISTERS, type Sketch, union } from '../protocol/hyperloglog.ts'
import type { Counted } from './census-line.ts'

/** The sketches of one object, by version. */
export type Sketches = ReadonlyMap<number, Readonly<Record<Counted, Sketch>>>

export interface PeerCounts {
  /** Peers at this version or a later one. */
  reached: number
  run: number
  simulate: number
  failed: number
}

/** @param version one of `sketches` */
export function countPeers(sketches: Sketches, version: number): PeerCounts {
  const { run, simulate, failed } = sketches.get(version)!
  const thisOrLater = reaching(sketches, version)
  const reached = estimate(thisOrLater)
  return {
    reached: Math.round(reached),
    run: countCurrent(estimate(run), reached, estimate(reaching(sketches, version + 1))),
    simulate: countCurrent(estimate(simulate), countHosts(sketches), reached),
    // A peer that failed, and later reached the version by a retry, does not count as failed.
    failed: countCurrent(estimate(failed), estimate(union(failed, thisOrLater)), reached)
  }
}

/** Peers that run any version. */
export const countHosts = (sketches: Sketches): number => Math.round(estimate(reaching(sketches, 1)))

/** Peers that run this version or a later one. */
function reaching(sketches: Sketches, least: number): Sketch {
  let all = EMPTY
  for (const [version, { run }] of sketches) if (version >= least) all = union(run, all)
  return all
}

/**
 * Peers that still are what they were counted as. `counted` includes those that moved on, and `all - beyond` does not, but its error grows
 * with `all`: so it is used only where the two differ by more than a standard deviation.
 */
function countCurrent(counted: number, all: number, beyond: number): number {
  const current = Math.max(0, all - beyond)
  return Math.round(counted - current > Math.sqrt((counted * all) / REGISTERS) ? current : counted)
}
