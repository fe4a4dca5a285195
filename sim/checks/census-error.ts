/** Measures how far the peers' estimates of upgrade progress (the census) are from the true count. */

import type { Entry } from '../../src/upgrade/manifest.ts'
import type { Machine } from '../machine/machine.ts'
import { objectName } from '../names.ts'
import { roundTo, sum } from '../numbers.ts'
import type { Scenario } from '../scenario.ts'

/** The number of peers to sample. A larger sample would not change the result. */
const SAMPLE = 1000

export interface CensusError {
  /** The relative root mean square error in the peers' estimates of how many peers run the latest version or a later one. */
  rmsError: number
  /** The number of sampled peers that had an estimate. */
  readings: number
  /** Whether the schedule of a sampled peer has read its estimate. */
  isRead?: boolean
}

/** Returns the error, or undefined if no peer has an estimate or no peer runs the version. */
export function censusError(
  machines: readonly Machine[],
  { lineages }: Scenario,
  entry: Entry | undefined
): CensusError | undefined {
  if (entry === undefined) return undefined
  const object = objectName(lineages[0]!)
  const runs = ({ departed, objects }: Machine) => !departed && (objects[object]?.version ?? 0) >= entry.version
  const truth = machines.filter(runs).length
  const step = Math.ceil(machines.length / SAMPLE)
  const squares: number[] = []
  let isRead = false
  for (let node = 0; node < machines.length; node += step) {
    const { up, peer, nowMs } = machines[node]!
    isRead ||= (peer?.queries.census?.reads ?? 0) > 0
    const reading = up ? peer?.queries.census?.read(entry, object, nowMs) : undefined
    if (reading !== undefined) squares.push(((reading.reached - truth) / truth) ** 2)
  }
  if (truth === 0 || squares.length === 0) return undefined
  const mean = sum(squares) / squares.length
  return { rmsError: roundTo(Math.sqrt(mean), 4), readings: squares.length, isRead }
}
