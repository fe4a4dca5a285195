/** Describes the real fleet in a scenario file, as a user would. No elapsed time of the real peers enters it. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Simulator } from '../../../sim/fleet/simulator.ts'
import type { Scenario } from '../../../sim/scenario.ts'
import { compile } from '../../../sim/scenario-file/compile.ts'
import { loadScenario } from '../../../sim/scenario-file/files.ts'
import type { Schedule } from '../../../src/schedule/schedule.ts'
import { PAYLOAD_SHARE } from '../../harness/line.ts'
import type { CpuTimes } from './peer.ts'
import { CALLS, type CallTotals, type Fleet, type Run } from './timed-rollouts.ts'

/** The real peers share a few CPUs, and all of them verify, store and forward a new entry at almost the same moment. */
export interface SharedCpus extends CpuTimes<number> {
  count: number
}

/** The peers start, install version 1, take an earlier upgrade, and then take the compared one. */
const STARTS_WITHIN_MS = 30_000
const EARLIER_AT_MS = 90_000
const COMPARED_AT_MS = 200_000

const inMs = (ms: number): string => `${ms.toFixed(1)}ms`

function documentOf({ peers, bundleBytes, linkMbit, delayMs }: Fleet, hasCalls: boolean): object {
  const rate = `${(linkMbit * PAYLOAD_SHARE).toFixed(3)}Mbit/s`
  const upgrade = {
    bundle: `${Math.round(bundleBytes / 1000)}kB`,
    schedule: 'immediately',
    future: hasCalls,
    past: hasCalls
  }
  // The real object has no data and no process of its own, so its steps take next to no time.
  const host = Object.fromEntries(
    ['copy', 'warm', 'drain', 'transform', 'prove', 'serve', 'simulate'].map((step) => [step, '0ms'])
  )
  return {
    peers,
    groups: { size: 0 },
    // Peers stay connected to those that have refused or replaced them as neighbours, and gossip uses these connections too. A
    // fleet that starts formed has only the connections between neighbours.
    start: `${STARTS_WITHIN_MS}ms`,
    bootstrap: 1,
    network: { delay: `${delayMs}ms` },
    bandwidth: { up: rate, down: rate },
    host,
    // As in the real fleet, an earlier bundle has crossed the connections before the compared one.
    upgrades: [EARLIER_AT_MS, COMPARED_AT_MS].map((atMs) => ({ ...upgrade, at: `${atMs}ms` })),
    calls: { perSecond: hasCalls ? CALLS.perSecond : 0, deadline: `${CALLS.deadlineMs}ms`, from: 'fleet' },
    idle: `${CALLS.deadlineMs}ms`,
    writes: 0,
    strict: false
  }
}

/** Returns one run for each seed. @throws Error if a rule is violated or a peer does not upgrade */
export async function simulate(fleet: Fleet, schedule: Schedule, seeds: number, cpus?: SharedCpus): Promise<Run[]> {
  // The measured times include what the peer sends in response, so sending has no cost of its own.
  const processors = cpus && { count: cpus.count, open: inMs(cpus.entryMs), receive: inMs(cpus.messageMs) }
  const scenarios = await compileSeeds({ ...documentOf(fleet, false), processors }, schedule, seeds)
  return scenarios.map((scenario) => timeLastUpgrade(createSimulator(scenario)))
}

export async function simulateCalls(fleet: Fleet, schedule: Schedule, seeds: number): Promise<CallTotals[]> {
  return (await compileSeeds(documentOf(fleet, true), schedule, seeds)).map((scenario) => {
    const simulator = createSimulator(scenario)
    simulator.advance(COMPARED_AT_MS - 1)
    const before = { ...simulator.clients.end() }
    const { upgraded } = timeLastUpgrade(simulator)
    const { simulated, retried } = simulator.clients.end()
    const calls = (CALLS.perSecond * upgraded.at(-1)!) / 1000
    return { calls, adapted: simulated - before.simulated, retried: retried - before.retried }
  })
}

async function compileSeeds(written: object, schedule: Schedule, seeds: number): Promise<Scenario[]> {
  const directory = await mkdtemp(join(tmpdir(), 'upstart-calibration-'))
  try {
    const file = join(directory, 'scenario.yaml')
    await writeFile(file, JSON.stringify(written))
    const { document, enclosed } = await loadScenario(file, [])
    return Array.from({ length: seeds }, (_, index) => {
      const scenario = compile(document, enclosed, index + 1)
      const actions = scenario.actions.map((action) => (action.what === 'upgrade' ? { ...action, schedule } : action))
      return { ...scenario, actions }
    })
  } finally {
    await rm(directory, { recursive: true })
  }
}

/**
 * A real peer whose object runs in its own process does not rehearse, and a scenario file cannot say so. A peer that rehearses reads
 * the bundle before it upgrades, which gives a future adapter the time to start.
 */
function createSimulator(scenario: Scenario): Simulator {
  const simulator = new Simulator(scenario, {})
  for (const { init } of simulator.machines) init.rehearses = false
  return simulator
}

function timeLastUpgrade(simulator: Simulator): Run {
  const { seed, violations, stuck } = simulator.run()
  if (violations.length > 0 || stuck.length > 0)
    throw new Error(`seed ${seed}: ${violations[0]?.text ?? stuck[0]?.why ?? 'unknown'}`)
  const { measures, operator } = simulator
  const after = (times: Float64Array) =>
    [...times].map((at) => Math.max(0, at - operator.lastAcceptedMs)).sort((a, b) => a - b)
  return {
    informed: after(measures.informed.at),
    fetched: after(measures.fetched.at),
    upgraded: after(measures.upgraded.at)
  }
}
