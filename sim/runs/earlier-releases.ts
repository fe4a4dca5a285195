/** Handles the results of earlier releases, which `upstart sim merge` accepts although they lack some measures (SPEC J3). */

import { countUpgrading, NEVER, type Percentiles, type Stage } from '../checks/measures.ts'
import type { Point } from '../checks/time-series.ts'
import type { Outcome } from './outcome.ts'

/** Returns whether a result has the measures of downtime, load and traffic that the planning reports need. */
export const hasPlanningMeasures = ({ mostDown }: Outcome): boolean => mostDown !== undefined

/**
 * Returns the times of a stage. Releases up to 0.8.0 left out the peers that never reached it. In such a result, a percentile is
 * `NEVER` if it falls on one of those peers, and unknown (NaN) otherwise.
 */
export function readStage(outcome: Outcome, stage: Stage): Outcome[Stage] {
  const reached = outcome[stage]
  if (reached.missing !== undefined) return reached
  const { halted, waits, stuck, versions, peers } = outcome
  // A peer that waits for the version or has tried it knows of it.
  const held = stage === 'informed' ? 0 : ((halted ?? waits)?.peers ?? 0) + (versions?.at(-1)?.failed ?? 0)
  const missing = Math.min(stuck.peers + held, peers - reached.peers)
  if (missing <= 0) return reached
  const at = (share: number): number => (share * (reached.peers + missing) > reached.peers ? NEVER : Number.NaN)
  const times: Percentiles = { p50: at(0.5), p95: at(0.95), p99: at(0.99), p9999: at(0.9999), max: NEVER }
  return { peers: reached.peers, ...times, rounds: times, missing, lastMs: reached.max }
}

/** Returns the number of peers that are not serving. Earlier releases counted only the peers that are down for an upgrade. */
export const countDown = (point: Point): number => point.down ?? countUpgrading(point)
