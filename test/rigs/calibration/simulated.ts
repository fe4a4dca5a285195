/** Simulates the real fleet, using the measured costs. */

import { calmNetwork } from '../../../sim/environment.ts'
import { Simulator } from '../../../sim/fleet/simulator.ts'
import { type Scenario, scenario } from '../../../sim/scenario.ts'
import type { HostCommandName } from '../../../src/overlay/protocol/events.ts'
import type { Schedule } from '../../../src/schedule/schedule.ts'
import type { Observed } from '../../harness/observer.ts'
import type { Costs } from './costs.ts'
import type { Fleet, Timed } from './timed-rollouts.ts'

/** The cost of the peers' steps and of the host's work, measured under low load. */
export interface Work extends Pick<Observed, 'steps' | 'commits' | 'answers'> {
  /** The CPU time of an idle peer, in milliseconds per second. */
  restMs: number
  /** The number of pieces in a bundle. */
  pieces: number
}

/** How long the fleet is idle before the measured upgrade. */
const REST_MS = 5_000
const JOINED_MS = 20_000
const INSTALLED_MS = 10_000

const mean = (values: readonly number[]): number =>
  values.reduce((sum, one) => sum + one, 0) / Math.max(1, values.length)

/** Returns the mean of the middle half of the durations. This excludes outliers from contention and JIT compilation. */
function middle(values: readonly number[]): number {
  const ordered = values.toSorted((a, b) => a - b)
  return mean(ordered.slice(Math.floor(ordered.length / 4), Math.ceil((ordered.length * 3) / 4)))
}

export function scenarioOf(
  { peers, processes, bundleBytes }: Fleet,
  schedule: Schedule,
  costs: Costs,
  work: Work,
  seed: number
): Scenario {
  const { delayMs, ...single } = costs
  const steps = Object.fromEntries(
    Object.entries(work.steps).map(([name, { count, totalMs }]) => [name, totalMs / count])
  )
  const total = Object.values(work.steps).reduce((sum, { totalMs }) => sum + totalMs, 0)
  const count = Object.values(work.steps).reduce((sum, one) => sum + one.count, 0)
  const host = Object.fromEntries(
    Object.entries(work.answers).flatMap(([name, times]) =>
      name === 'store' || name === 'unpack' ? [] : [[name, middle(times)]]
    )
  ) as Partial<Record<HostCommandName, number>>
  const { pieces } = work
  const pieceBytes = Math.ceil(bundleBytes / pieces)
  const upgrade = { what: 'upgrade', pieces, pieceBytes, future: false, past: false } as const
  const bare = scenario({ seed, peers })
  const none = [0, 0] as const
  const durationsMs = Object.fromEntries(Object.keys(bare.host.durationsMs).map((name) => [name, none]))
  return {
    ...bare,
    groupSize: 0,
    unavailable: Number.POSITIVE_INFINITY,
    // All peers are already running when the first peer is dialled.
    startMs: 0,
    // The cost of verifying a broadcast is modelled as CPU time instead of as `passMs`.
    network: { ...calmNetwork, delayMs, jitterMs: delayMs, passMs: 0 },
    host: { durationsMs: durationsMs as Scenario['host']['durationsMs'], failures: {} },
    disk: { syncMs: none, storeMs: none },
    processors: {
      count: processes,
      ...single,
      steps,
      stepMs: count === 0 ? 0 : total / count,
      commitMs: work.commits.totalMs / Math.max(1, work.commits.count),
      host,
      restMs: work.restMs
    },
    actions: [
      { atMs: JOINED_MS, ...upgrade, schedule: { when: { kind: 'immediately' }, constraints: [] } },
      { atMs: JOINED_MS + INSTALLED_MS + REST_MS, ...upgrade, schedule }
    ],
    writesPerSecond: 0,
    strict: false,
    history: 0
  }
}

/** Runs a scenario, and returns its timings and total CPU time. @throws Error if a rule is violated or a peer does not upgrade */
export function simulate(one: Scenario): Timed {
  const simulator = new Simulator(one, {})
  simulator.advance(JOINED_MS + INSTALLED_MS + REST_MS - 1)
  const before = simulator.processors?.spentMs ?? 0
  const { violations, stuck } = simulator.run()
  if (violations.length > 0 || stuck.length > 0)
    throw new Error(`seed ${one.seed}: ${violations[0]?.text ?? stuck[0]?.why ?? 'unknown'}`)
  const { measures, operator } = simulator
  const after = (times: Float64Array) =>
    [...times].map((at) => Math.max(0, at - operator.lastAcceptedMs)).sort((a, b) => a - b)
  return {
    informed: after(measures.informed.at),
    fetched: after(measures.fetched.at),
    upgraded: after(measures.upgraded.at),
    processorMs: (simulator.processors?.spentMs ?? 0) - before
  }
}
