/**
 * Simulates small fleets with random histories, and cuts the power at durable steps. A restart must find the state
 * from either before or after the step. No acknowledged write may be lost, and the fleet must converge once the cuts stop.
 */

import { Simulator } from '../../../sim/fleet/simulator.ts'
import type { Cuts } from '../../../sim/machine/power-loss.ts'
import { drawScenario } from '../../../sim/random/scenario.ts'

/** The fractions of steps at which the power is cut. Runs rotate through them, since frequent cuts barely let peers finish starting. */
const SHARES = [0.05, 0.15, 0.4]

export interface CutRun {
  seed: number
  cuts: Cuts
  /** The rule, time and description of the first violation. */
  violation: string | undefined
}

export function cutRun(seed: number, commit: string): CutRun {
  const { scenario } = drawScenario(seed)
  const powerCuts = SHARES[seed % SHARES.length]!
  const simulator = new Simulator({ ...scenario, powerCuts }, { commit })
  const [first] = simulator.run().violations
  const violation = first && `${first.rule} at ${Math.round(first.atMs)} ms, ${first.peer}: ${first.text}`
  return { seed, cuts: simulator.power!.cuts, violation }
}

/** Adds the power cuts of a run to the totals, and returns the number of cuts in that run. */
export function addCuts(all: Cuts, { cuts }: CutRun): number {
  let count = 0
  for (const [step, { before, after }] of Object.entries(cuts)) {
    const sum = all[step] ?? { before: 0, after: 0 }
    all[step] = { before: sum.before + before, after: sum.after + after }
    count += before + after
  }
  return count
}
