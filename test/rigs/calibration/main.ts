/**
 * `scripts/validate --real` runs the same upgrades on real peers over loopback and in the simulator. The simulator
 * uses costs that are measured separately. The script fails if a percentile is outside its bound.
 */
import { existsSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { renderSvg } from '../../../sim/report/svg-plot.ts'
import { immediateSchedule } from '../../../sim/scenario.ts'
import type { Schedule } from '../../../src/schedule/schedule.ts'
import { compare, median, plotOf, tableOf } from './comparison.ts'
import { type Costs, measureCosts } from './costs.ts'
import { scenarioOf, simulate, type Work } from './simulated.ts'
import { type Fleet, type Timed, TimedRollouts } from './timed-rollouts.ts'

const REST_MS = 3_000
/** The number of upgrades before the compared runs. They warm up the JIT, and measure individual steps under low load. */
const CALM_RUNS = 3
const CALM_OVER_MS = 10_000
/** How long the fleet is given to settle, and for how long its idle CPU usage is then measured. */
const SETTLE_MS = 10_000
const IDLE_MS = 15_000

const { values } = parseArgs({
  options: {
    peers: { type: 'string', default: '50' },
    // This should equal the number of CPUs, because all peers in one process share a CPU.
    processes: { type: 'string', default: '2' },
    runs: { type: 'string', default: '20' },
    bundle: { type: 'string', default: '1' },
    over: { type: 'string', default: '10' },
    only: { type: 'string' },
    out: { type: 'string' },
    json: { type: 'boolean', default: false }
  }
})
const runs = Number(values.runs)
const fleetOf: Fleet = {
  peers: Number(values.peers),
  processes: Number(values.processes),
  bundleBytes: Number(values.bundle) * 2 ** 20
}
const gradual = (overMs: number): Schedule => ({ when: { kind: 'gradual', overMs, shape: 'even' }, constraints: [] })
const all: Record<string, Schedule> = { immediate: immediateSchedule, gradual: gradual(Number(values.over) * 1000) }
const chosen = Object.entries(all).filter(([name]) => values.only === undefined || values.only === name)
const say = (text: string) => process.stderr.write(`${text}\n`)
const wait = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))
const rest = () => wait(REST_MS)

// Use the daemon's garbage collection flags. The peers and the cost probes inherit them from this process.
process.execArgv.push('--external-memory-accounted-in-global-limit', '--external-memory-max-growing-factor=4')

// Keep the data in memory if possible. Otherwise fifty peers would contend for one disk, which is not being compared.
if (existsSync('/dev/shm')) process.env.TMPDIR = '/dev/shm'

async function play(): Promise<{ work: Work; degree: number; real: Record<string, Timed[]> }> {
  const fleet = await TimedRollouts.start(fleetOf)
  try {
    say(`${fleetOf.peers} peers know each other`)
    await fleet.upgrade(immediateSchedule)
    for (let run = 0; run < CALM_RUNS; run++) {
      await rest()
      // Discard the measurements so far, because they are dominated by JIT compilation.
      if (run === 1) await fleet.work()
      await fleet.upgrade(gradual(CALM_OVER_MS))
    }
    const observed = await fleet.work()
    const degree = await fleet.degree()
    await wait(SETTLE_MS)
    const idleFromMs = await fleet.processorMs()
    await wait(IDLE_MS)
    const idleMs = (await fleet.processorMs()) - idleFromMs
    const work = { ...observed, restMs: idleMs / fleetOf.peers / (IDLE_MS / 1000), pieces: fleet.pieces }
    const real: Record<string, Timed[]> = {}
    for (const [name, schedule] of chosen) {
      real[name] = []
      for (let run = 0; run < runs; run++) {
        await rest()
        real[name].push(await fleet.upgrade(schedule))
        say(`${name}, real run ${run + 1} of ${runs}`)
      }
    }
    return { work, degree, real }
  } finally {
    await fleet.close()
  }
}

function meanOf(some: readonly Costs[]): Costs {
  const names = Object.keys(some[0]!) as (keyof Costs)[]
  return Object.fromEntries(
    names.map((name) => [name, some.reduce((sum, one) => sum + one[name], 0) / some.length])
  ) as unknown as Costs
}

const medianMs = (runs: readonly Timed[]): number => Math.round(median(runs.map(({ processorMs }) => processorMs)))

const load = [loadavg()[0]!]
const before = await measureCosts()
const { work, degree, real } = await play()
load.push(loadavg()[0]!)
// The costs are measured both before and after the runs, because the load on the host varies.
const costs = meanOf([before, await measureCosts()])
const scenarios = chosen.map(([name, schedule]) => {
  const scenario = (seed: number) => scenarioOf(fleetOf, schedule, costs, work, seed)
  const simulated = Array.from({ length: runs }, (_, index) => simulate(scenario(index + 1)))
  // CPU time does not depend on other load. If the CPU times agree but the timings differ, the peers were waiting for a CPU.
  const processorMs = { real: medianMs(real[name]!), simulated: medianMs(simulated) }
  return { name, compared: compare(real[name]!, simulated), processorMs, real: real[name]!, simulated }
})
const { processors, network } = scenarioOf(fleetOf, immediateSchedule, costs, work, 1)
const parameters = { processors, delayMs: network.delayMs, jitterMs: network.jitterMs }
const report = {
  ...fleetOf,
  runs,
  overMs: Number(values.over) * 1000,
  degree,
  loadAverage: load.map((one) => Number(one.toFixed(2))),
  parameters,
  scenarios: scenarios.map(({ name, compared, processorMs }) => ({ name, compared, processorMs }))
}
if (values.out !== undefined) {
  await mkdir(values.out, { recursive: true })
  await writeFile(join(values.out, 'reality.json'), JSON.stringify({ ...report, moments: scenarios }))
  for (const { name, real: here, simulated } of scenarios) {
    const title = `${fleetOf.peers} real peers and simulated ones, ${name}`
    await writeFile(join(values.out, `reality-${name}.svg`), renderSvg(plotOf(name, title, here, simulated)))
  }
}
if (values.json) console.log(JSON.stringify(report))
else {
  console.log(
    `${fleetOf.peers} peers in ${fleetOf.processes} processes, ${runs} runs, bundles of ${values.bundle} MiB, ${degree.toFixed(1)} neighbours; load average ${report.loadAverage.join(' to ')}`
  )
  for (const { name, compared, processorMs } of scenarios) {
    console.log(`\n${name}\n${tableOf(compared)}`)
    console.log(`processor time of a run: real ${processorMs.real} ms, simulated ${processorMs.simulated} ms`)
  }
}
if (scenarios.some(({ compared }) => compared.some((one) => !one.isWithin))) process.exitCode = 1
