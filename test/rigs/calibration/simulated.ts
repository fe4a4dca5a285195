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
import { CALLS, type CallTotals, type Fleet, type Run } from './timed-rollouts.ts'

/** The real peers share a few CPUs, and all of them verify and store a new entry at almost the same moment. */
export interface SharedCpus {
  count: number
  entryMs: number
}

/** By then, the first upgrade is long over. */
const COMPARED_AT_MS = 600_000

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
    network: { delay: `${delayMs}ms` },
    bandwidth: { up: rate, down: rate },
    host,
    // As in the real fleet, an earlier bundle has crossed the connections before the compared one.
    upgrades: [upgrade, { ...upgrade, at: `${COMPARED_AT_MS}ms` }],
    calls: { perSecond: hasCalls ? CALLS.perSecond : 0, deadline: `${CALLS.deadlineMs}ms`, from: 'fleet' },
    idle: `${CALLS.deadlineMs}ms`,
    writes: 0,
    strict: false
  }
}

/** Returns one run for each seed. @throws Error if a rule is violated or a peer does not upgrade */
export async function simulate(fleet: Fleet, schedule: Schedule, seeds: number, cpus?: SharedCpus): Promise<Run[]> {
  const processors = cpus && { count: cpus.count, open: `${cpus.entryMs.toFixed(1)}ms` }
  const scenarios = await compileSeeds({ ...documentOf(fleet, false), processors }, schedule, seeds)
  return scenarios.map((scenario) => timeLastUpgrade(new Simulator(scenario, {})))
}

export async function simulateCalls(fleet: Fleet, schedule: Schedule, seeds: number): Promise<CallTotals[]> {
  return (await compileSeeds(documentOf(fleet, true), schedule, seeds)).map((scenario) => {
    const simulator = new Simulator(scenario, {})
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
