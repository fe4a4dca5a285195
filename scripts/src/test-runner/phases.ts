/** Decides which batches of a suite may run at the same time, and how many. */
import { availableParallelism } from 'node:os'
import type { Suite } from './durations.ts'
import { type Batch, type PoolInit, WAITING_LANES } from './pool.ts'
import { idleTimes, Spare } from './spare.ts'

/** A phase begins when all batches of the previous phase have finished. */
export interface Phase extends Pick<PoolInit, 'lanes' | 'spare'> {
  batches: Batch[]
}

/**
 * The quick suite has one phase, in which tests that only compute use the time that the other tests spend waiting. The other
 * suites run whole fleets with deadlines in real time, and a simulation next to such a fleet makes it miss them. These suites
 * therefore run the fleets first and the simulations afterwards, so that a broken fleet test is reported early. The load of a
 * fleet varies widely, so an additional fleet starts only on idle CPUs.
 */
export function phasesOf(suite: Suite, batches: Batch[], cores = availableParallelism()): Phase[] {
  if (suite === 'quick') return [{ batches, lanes: WAITING_LANES + cores }]
  return [
    {
      batches: batches.filter((one) => !one.computes),
      lanes: WAITING_LANES + Math.ceil(cores / 2),
      spare: new Spare(idleTimes)
    },
    { batches: batches.filter((one) => one.computes), lanes: cores }
  ]
}
