/**
 * `scripts/validate --real` runs the same upgrades on real peers and in the simulator, and fails if a percentile or a share of the
 * calls is outside its bound. The peers share the CPUs of one machine, so their links are slow enough to limit the downloads.
 */

import { existsSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { availableParallelism, loadavg } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { renderSvg } from '../../../sim/report/svg-plot.ts'
import { immediateSchedule } from '../../../sim/scenario.ts'
import type { Schedule } from '../../../src/schedule/schedule.ts'
import { installLineTools } from '../../harness/line.ts'
import { callTableOf, compare, compareCalls, plotOf, tableOf } from './comparison.ts'
import type { CpuTimes } from './peer.ts'
import { simulate, simulateCalls } from './simulated.ts'
import { type CallTotals, type Fleet, MAX_PEERS, type Run, TimedRollouts } from './timed-rollouts.ts'

const REST_MS = 2_000
/** These upgrades are not compared. They install the object, and let the peers load and compile their code. */
const WARMING_RUNS = 2
const SEEDS = 30

const { values } = parseArgs({
  options: {
    peers: { type: 'string', default: '20' },
    runs: { type: 'string', default: '5' },
    bundle: { type: 'string', default: '1' },
    link: { type: 'string', default: '2' },
    delay: { type: 'string', default: '100' },
    over: { type: 'string', default: '20' },
    only: { type: 'string' },
    out: { type: 'string' },
    json: { type: 'boolean', default: false }
  }
})

function refuse(why: string): never {
  console.error(why)
  process.exit(2)
}

function readNumber(flag: 'peers' | 'runs' | 'bundle' | 'link' | 'delay' | 'over'): number {
  const value = Number(values[flag])
  return value > 0 && Number.isFinite(value) ? value : refuse(`--${flag} ${values[flag]}: give a positive number`)
}

const runs = Math.ceil(readNumber('runs'))
const overMs = readNumber('over') * 1000
const fleet: Fleet = {
  peers: Math.ceil(readNumber('peers')),
  bundleBytes: readNumber('bundle') * 2 ** 20,
  linkMbit: readNumber('link'),
  delayMs: readNumber('delay')
}
if (fleet.peers < 3 || fleet.peers > MAX_PEERS) refuse(`--peers ${values.peers}: give a number from 3 to ${MAX_PEERS}`)
const schedules: Record<string, Schedule> = {
  immediate: immediateSchedule,
  gradual: { when: { kind: 'gradual', overMs, shape: 'even' }, constraints: [] }
}
const chosen = Object.entries(schedules).filter(([name]) => values.only === undefined || values.only === name)
if (chosen.length === 0) refuse(`--only ${values.only}: give ${Object.keys(schedules).join(' or ')}`)
const say = (text: string) => process.stderr.write(`${text}\n`)

// Use the daemon's garbage collection flags. The peers inherit them from this process.
process.execArgv.push('--external-memory-accounted-in-global-limit', '--external-memory-max-growing-factor=4')

// Keep the data in memory if possible. Otherwise all peers would contend for one disk, which is not being compared.
if (existsSync('/dev/shm')) process.env.TMPDIR = '/dev/shm'

interface Played {
  real: Record<string, Run[]>
  called: Record<string, CallTotals[]>
  /** The share of the time in which a peer waited for a CPU. */
  cpuWaitShare: number
  cpuTimes: CpuTimes<number>
}

/** The delay of the injecting peer shifts all times of a run, so the few real runs take their sources from the whole range. */
async function repeat<Result>(name: string, play: (place: number) => Promise<Result>): Promise<Result[]> {
  const results: Result[] = []
  for (let run = 0; run < runs; run++) {
    await delay(REST_MS)
    results.push(await play((run + 0.5) / runs))
    say(`${name}, real run ${run + 1} of ${runs}`)
  }
  return results
}

async function play(): Promise<Played> {
  await using rollouts = await TimedRollouts.create(fleet)
  if (rollouts === undefined) refuse('This process may not create network namespaces. Run the script as root on Linux.')
  await rollouts.start()
  say(`${fleet.peers} peers know each other`)
  for (let run = 0; run < WARMING_RUNS; run++) await rollouts.upgrade(immediateSchedule)
  // The first runs are slower, because the code is not compiled yet.
  await rollouts.takeCpuTimes()
  const begunMs = performance.now()
  const waitedMs = rollouts.readCpuWaitMs()
  const real: Record<string, Run[]> = {}
  for (const [name, schedule] of chosen) real[name] = await repeat(name, (place) => rollouts.upgrade(schedule, place))
  const cpuTimes = await rollouts.takeCpuTimes()
  const cpuWaitShare = (rollouts.readCpuWaitMs() - waitedMs) / (performance.now() - begunMs)
  const called: Record<string, CallTotals[]> = {}
  for (const [name, schedule] of chosen)
    called[name] = await repeat(`${name} with calls`, (place) => rollouts.upgradeUnderCalls(schedule, place))
  return { real, called, cpuWaitShare, cpuTimes }
}

installLineTools()
const loadBefore = loadavg()[0]!
const { real, called, cpuWaitShare, cpuTimes } = await play()
const loadAverage = [loadBefore, loadavg()[0]!]
const scenarios = []
const simulatedCalls: Played['called'] = {}
for (const [name, schedule] of chosen) {
  const simulated = await simulate(fleet, schedule, SEEDS, { count: availableParallelism(), ...cpuTimes })
  simulatedCalls[name] = await simulateCalls(fleet, schedule, SEEDS)
  scenarios.push({ name, compared: compare(real[name]!, simulated), real: real[name]!, simulated })
}
const shares = compareCalls(called, simulatedCalls)
const report = {
  ...fleet,
  runs,
  overMs,
  loadAverage,
  cpuWaitShare,
  cpuTimes,
  scenarios: scenarios.map(({ name, compared }) => ({ name, compared })),
  shares
}
if (values.out !== undefined) {
  await mkdir(values.out, { recursive: true })
  await writeFile(
    join(values.out, 'reality.json'),
    JSON.stringify({ ...report, moments: scenarios, called, simulatedCalls })
  )
  for (const { name, real: here, simulated } of scenarios) {
    const title = `${fleet.peers} real peers and simulated ones, ${name}`
    await writeFile(join(values.out, `reality-${name}.svg`), renderSvg(plotOf(name, title, here, simulated)))
  }
}
if (values.json) console.log(JSON.stringify(report))
else {
  console.log(
    `${fleet.peers} peers, ${runs} runs, bundles of ${values.bundle} MiB, links of ${fleet.linkMbit} Mbit/s, a mean delay of ${fleet.delayMs} ms`
  )
  console.log(
    `load average ${loadAverage.join(' to ')}, and the peers waited for a CPU ${(100 * cpuWaitShare).toFixed(1)}% of the time`
  )
  console.log(
    `a peer needed ${cpuTimes.entryMs.toFixed(1)} ms of CPU time for an entry, and ${cpuTimes.messageMs.toFixed(1)} ms for another message`
  )
  for (const { name, compared } of scenarios) console.log(`\n${name}\n${tableOf(compared)}`)
  console.log(`\n${callTableOf(shares)}`)
}
const verdicts = [...scenarios.flatMap(({ compared }) => compared), ...shares]
if (verdicts.some(({ isWithin }) => !isWithin)) process.exitCode = 1
