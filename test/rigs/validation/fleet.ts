/** Creates idle simulated fleets and injects an upgrade into them. The peers run the production code of src/. */

import { calmHost, calmNetwork, type GossipParameters, productionGossip } from '../../../sim/environment.ts'
import { Simulator } from '../../../sim/fleet/simulator.ts'
import { type Action, immediateSchedule, type Scenario, scenario } from '../../../sim/scenario.ts'

/** The time at which the second upgrade is injected, in milliseconds. The fleet has settled by then. */
export const INJECTED_MS = 20_000

export interface FleetRequest {
  seed: number
  peers: number
  network?: Partial<Scenario['network']>
  limits?: Scenario['limits']
  bandwidth?: Scenario['bandwidth']
  /** The number of pieces in the upgrade's bundle. @default one piece of the minimum length */
  pieces?: number
  pieceBytes?: number
}

/** Parameters that disable gossip, for experiments in which gossip would hide the mechanism under test. */
export const noGossip: GossipParameters = {
  ...productionGossip,
  ...{ D: 0, Dlo: 0, Dhi: 0, Dout: 0, Dlazy: 0, gossipFactor: 0, floodPublish: false }
}

/** Creates a fleet without groups, calls, jitter or disk latency, so that only the law under test affects the result. */
export function fleetOf({ seed, peers, network, limits, bandwidth, pieces, pieceBytes }: FleetRequest): Simulator {
  const upgrade = { what: 'upgrade', pieces: 1, future: false, past: true, schedule: immediateSchedule } as const
  const second = { ...upgrade, pieces: pieces ?? 1, ...(pieceBytes === undefined ? {} : { pieceBytes }) }
  const actions: Action[] = [
    { atMs: 1500, ...upgrade },
    { atMs: INJECTED_MS, ...second }
  ]
  const lean = { start: 'formed', groupSize: 0, strict: false, history: 0, writesPerSecond: 0, idleMs: 0 } as const
  return new Simulator(
    scenario({
      ...{ seed, peers, actions, ...lean, durationMs: 3_600_000 },
      limits: limits ?? {},
      bandwidth: bandwidth ?? [],
      network: { ...calmNetwork, jitterMs: 0, ...network },
      host: calmHost,
      disk: { syncMs: [0, 0], storeMs: [0, 0] }
    }),
    {}
  )
}

/**
 * In addition to gossip and periodic rounds, peers immediately send a summary of any news to all neighbours. This function
 * drops those summaries in the network, so that one mechanism can be tested in isolation. The peers run unchanged.
 * @param rounds whether to deliver the summaries that start a periodic round
 */
export function withoutEagerness(simulator: Simulator, rounds: boolean): Simulator {
  const { network, machines } = simulator
  const { send } = network
  let isTime = false
  for (const machine of machines) {
    const { step } = machine
    machine.step = (event) => {
      isTime = event.type === 'wake'
      step.call(machine, event)
      isTime = false
    }
  }
  network.send = (from, to, message, ...others) => {
    const isRest = simulator.kernel.now < INJECTED_MS || message.kind !== 'summary'
    return isRest || (rounds && isTime) ? send.call(network, from, to, message, ...others) : 0
  }
  return simulator
}

const STEP_MS = 1000

/** Runs until every peer has completed the step, or throws. Returns the peers' times in milliseconds since the first peer. */
export function timesUntilAll(simulator: Simulator, step: 'informed' | 'fetched', mostMs: number): Float64Array {
  const reached = simulator.measures[step]
  const { peers } = simulator.scenario
  simulator.advance(INJECTED_MS)
  for (
    let untilMs = INJECTED_MS + STEP_MS;
    simulator.operator.lastVersion < 2 || reached.count < peers;
    untilMs += STEP_MS
  ) {
    if (untilMs > INJECTED_MS + mostMs)
      throw new Error(
        `${reached.count} of ${peers} peers are ${step} after ${mostMs} ms; seed ${simulator.scenario.seed}`
      )
    simulator.advance(untilMs)
  }
  const sorted = reached.at.toSorted()
  return sorted.map((one) => one - sorted[0]!)
}

/** Returns the quantile of sorted values for a share between 0 and 1. */
export const quantile = (sorted: Float64Array, share: number): number =>
  sorted[Math.min(sorted.length - 1, Math.ceil(share * sorted.length) - 1)]!
