/** Injects the faults of `faulty-group.ts` into every group of a simulated fleet at the same time. */
import { calmHost, calmNetwork, type HostOptions, type Range } from '../../../sim/environment.ts'
import { applyFault } from '../../../sim/fleet/fault-injection.ts'
import { Simulator } from '../../../sim/fleet/simulator.ts'
import { type Scenario, scenario } from '../../../sim/scenario.ts'
import { BEFORE_MS, FaultyGroup, type Group, MEMBERS, type Timeline } from './faulty-group.ts'

/** Minimum and maximum durations in milliseconds, measured on the real hosts without faults. */
export interface HostTimes {
  /** The time that a peer needs to start. */
  start: Range
  /** The time for which an object is stopped during an upgrade. */
  stopped: Range
  /** The time between one member serving again and the next member stopping. */
  between: Range
}

const LOOK_MS = 100
const BOUND_MS = 600_000
const VERSION = 2
/** The latency of a network bridge within one machine. */
const DELAY_MS = 0.1

function scenarioOf(peers: number, seed: number, { stopped, between }: HostTimes): Scenario {
  const bare = scenario({ seed, peers, groupSize: MEMBERS })
  const none = Object.fromEntries(Object.keys(calmHost.durationsMs).map((name) => [name, [0, 0]]))
  const durationsMs = { ...none, warm: between, transform: stopped } as HostOptions['durationsMs']
  return {
    ...bare,
    start: 'formed',
    network: { ...calmNetwork, delayMs: DELAY_MS, jitterMs: DELAY_MS },
    host: { durationsMs, failures: {} },
    actions: bare.actions.map((one, at, all) => (at === all.length - 1 ? { ...one, atMs: BEFORE_MS } : one)),
    writesPerSecond: 0
  }
}

/**
 * Returns a timeline for each group.
 * @param peers a multiple of three
 * @throws Error if a rule is violated, or if a group does not finish its upgrade
 */
export function simulateGroups(peers: number, seed: number, times: HostTimes): Timeline[] {
  const simulator = new Simulator(scenarioOf(peers, seed, times), {})
  const { kernel, machines, operator, checkers } = simulator
  const cutUntilMs = new Map<number, number>()
  // Each isolated peer gets its own cell of the partition.
  const divide = () => {
    const cells = machines.map(({ index }) => (cutUntilMs.has(index) ? index + 1 : 0))
    applyFault(simulator, { atMs: kernel.now, what: 'partition', cells }, 0)
  }
  const groupAt = (first: number): Group => ({
    look: (member) => Object.values(machines[first + member]!.peer?.queries.versionVector ?? {})[0],
    crash: (member, forMs) => {
      const [least, most] = times.start
      const downMs = forMs + least + (most - least) * machines[first]!.random.fraction()
      applyFault(simulator, { atMs: kernel.now, what: 'crash', node: first + member, downMs }, 0)
    },
    cut: (member, forMs) => {
      cutUntilMs.set(first + member, kernel.now + forMs)
      divide()
    }
  })
  simulator.advance(0)
  const groups = Array.from({ length: peers / MEMBERS }, (_, at) => new FaultyGroup(groupAt(at * MEMBERS), VERSION))
  for (let now = BEFORE_MS + LOOK_MS; !groups.every(({ isOver }) => isOver); now += LOOK_MS) {
    if (now > BOUND_MS) throw new Error(`seed ${seed}: a simulated group has not upgraded after ${BOUND_MS / 1000} s`)
    simulator.advance(now)
    for (const [node, untilMs] of cutUntilMs) if (untilMs <= now && cutUntilMs.delete(node)) divide()
    for (const group of groups) if (!group.isOver) group.step(now - operator.lastAcceptedMs)
  }
  const [broken] = checkers.violations
  if (broken !== undefined) throw new Error(`seed ${seed}: ${broken.rule}: ${broken.text}`)
  return groups.map(({ timeline }) => timeline)
}
