/**
 * Measures the cost of simulating a roll-out. Usage: `scripts/bench sim [PEERS…] [--view N] [--strangers N] [--passive N]
 * [--over MINUTES] [--idle HOURS] [--join] [--lean] [--seed N] [--events] [--against COMMIT] [--rounds N] [--json]`
 *
 * Each fleet size runs in its own process. The peers have no groups and 8 neighbours each, and they start connected and at
 * version 1. They are idle for two minutes, and then upgrade to version 2 gradually over an hour. The run ends one
 * minute after the last peer serves version 2.
 *
 * Counts are determined by the seed. Times are the CPU time of all threads, and depend on the machine and its load. The printed
 * exponent describes how time grows with fleet size.
 *
 * With --join, the peers first join at a rate of 100 per second, install version 1, and are idle for ten minutes. With
 * --events, a second table shows the time that a peer's core needs for each kind of event, and how many events had no effect.
 * With --against, the benchmark of that commit and this one take turns, and the result is the ratio of their costs.
 */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir, totalmem } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { HEAP_OPTIONS, mappableMib } from '../../../node/cli/sim-launcher.ts'
import { percentiles } from '../../../sim/checks/measures.ts'
import { Simulator } from '../../../sim/fleet/simulator.ts'
import { optimizeFor } from '../../../sim/runs/optimizing.ts'
import { roundMsOf } from '../../../sim/runs/outcome.ts'
import { type Action, immediateSchedule, type Scenario, scenario } from '../../../sim/scenario.ts'
import { Peer } from '../../../src/overlay/peer.ts'
import type { Effect, Event } from '../../../src/overlay/protocol/events.ts'
import { gradual } from '../../../src/schedule/dsl.ts'
import { findInCheckout } from '../checkout-paths.ts'
import { spreadOf } from './calls/alternating.ts'
import { atMost, printed, type Row } from './calls/table.ts'
import { checkOut } from './checkout.ts'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    view: { type: 'string', default: '20' },
    strangers: { type: 'string', default: '8' },
    passive: { type: 'string', default: '8' },
    over: { type: 'string', default: '60' },
    idle: { type: 'string', default: '0' },
    seed: { type: 'string', default: '1' },
    join: { type: 'boolean', default: false },
    lean: { type: 'boolean', default: false },
    events: { type: 'boolean', default: false },
    against: { type: 'string' },
    rounds: { type: 'string', default: '3' },
    one: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false }
  }
})
const SIZES = values.against === undefined ? [1000, 10_000, 100_000, 1_000_000] : [10_000]
/** Returns the time at which a fleet has settled, in milliseconds. */
const restedMs = (peers: number) => (values.join ? 10 * 60_000 + 10 * peers : 2 * 60_000)
const HOUR_MS = 3_600_000
/** How long the run continues after the last peer has upgraded. */
const AFTER_MS = 60_000
/** The extra time that a fleet is given, after the end of the schedule, for all peers to upgrade. */
const LATEST_MS = 30 * 60_000
/** The options that `upstart sim` uses, but with a larger share of the memory. The rest is needed for the census and the young generation. */
const NODE_OPTIONS = [
  '--expose-gc',
  `--max-old-space-size=${Math.min(Math.floor((0.8 * totalmem()) / 2 ** 20), mappableMib())}`,
  ...HEAP_OPTIONS
]
/** The fanout of the push epidemic that serves as the baseline for propagation times. */
const SERF_FANOUT = 3
/** The target for the ratio of each cost to that of another commit. */
const MAX_RATIO = 1.1

interface Figures {
  peers: number
  /** The CPU time in seconds for the whole run, and for the phase before the roll-out. */
  cpuS: number
  formedCpuS: number
  wallS: number
  /** The events per peer in the whole run, and in the phase before the roll-out. */
  events: number
  formedEvents: number
  eventsPerSecond: number
  messages: number
  messagesByKind: Record<string, number>
  /** The total memory that is retained per idle peer. */
  bytesPerPeer: number
  rssMb: number
  informedRounds: { p50: number; p9999: number }
  upgradedMaxS: number
  idle: { eventsPerHour: number; cpuSPerDay: number } | null
  violations: string[]
  steps: StepCost[]
}

/** The cost of one kind of event in a peer's core: the number of events per peer, and the microseconds per event. */
interface StepCost {
  kind: string
  effective: { events: number; us: number }
  withoutEffect: { events: number; us: number }
}

/** The measured durations, by kind of event. */
const durationsUs = new Map<string, { effective: number[]; withoutEffect: number[] }>()

class MeasuredPeer extends Peer {
  override step(event: Event, now: number): Effect[] {
    const begun = performance.now()
    const effects = super.step(event, now)
    const tookUs = (performance.now() - begun) * 1000
    const kind = event.type === 'message' ? event.message.kind : event.type
    const known = durationsUs.get(kind) ?? { effective: [], withoutEffect: [] }
    durationsUs.set(kind, known)
    known[effects.some(({ type }) => type !== 'wake') ? 'effective' : 'withoutEffect'].push(tookUs)
    return effects
  }
}

/** Averages the durations. The slowest 5% are dropped, because they include preemption or garbage collection. */
function costOf(durations: number[], peers: number): StepCost['effective'] {
  const counted = durations.sort((a, b) => a - b).slice(0, Math.ceil(0.95 * durations.length))
  const us = counted.reduce((sum, one) => sum + one, 0) / Math.max(1, counted.length)
  return { events: durations.length / peers, us }
}

const totalUs = ({ effective, withoutEffect }: Omit<StepCost, 'kind'>): number =>
  effective.events * effective.us + withoutEffect.events * withoutEffect.us

function stepCosts(peers: number): StepCost[] {
  const costs = [...durationsUs].map(([kind, { effective, withoutEffect }]) => ({
    kind,
    effective: costOf(effective, peers),
    withoutEffect: costOf(withoutEffect, peers)
  }))
  return costs.sort((a, b) => totalUs(b) - totalUs(a))
}

function planned(peers: number): Scenario {
  const upgrade = { what: 'upgrade', pieces: 1, future: true, past: true } as const
  const over = Number(values.over) * 60_000
  const limits = { view: Number(values.view), strangers: Number(values.strangers), passive: Number(values.passive) }
  const actions: Action[] = [
    { atMs: values.join ? 1500 : 0, ...upgrade, schedule: immediateSchedule },
    { atMs: restedMs(peers), ...upgrade, schedule: { when: gradual({ over }), constraints: [] } }
  ]
  const durationMs = restedMs(peers) + over + LATEST_MS
  // Stagger the joins. If all peers started within a second, the run would mainly measure how few peers know each other.
  const start = values.join ? ({ start: 'empty', startMs: 10 * peers } as const) : ({ start: 'formed' } as const)
  const plain = { ...start, groupSize: 0, strict: false, history: 0, writesPerSecond: 0 } as const
  return scenario({ seed: Number(values.seed), peers, ...plain, isLean: values.lean, limits, actions, durationMs })
}

function cpuS(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1e6
}

function keptBytes(): number {
  globalThis.gc?.()
  const { heapUsed, external } = process.memoryUsage()
  return heapUsed + external
}

function measure(peers: number): Figures {
  const bare = keptBytes()
  const begun = cpuS()
  const begunAt = performance.now()
  const plan = planned(peers)
  optimizeFor(peers)
  const simulator = new Simulator(plan, values.events ? { makePeer: (...parts) => new MeasuredPeer(...parts) } : {})
  simulator.advance(restedMs(peers) - 1)
  const formedCpuS = cpuS() - begun
  const formedEvents = simulator.kernel.events / peers
  const rested = cpuS()
  const restedAt = performance.now()
  const bytesPerPeer = (keptBytes() - bare) / peers
  const lookedS = cpuS() - rested
  const lookedMs = performance.now() - restedAt
  const violations = rollOut(simulator)
  const wholeS = cpuS() - begun - lookedS
  const { kernel, network, measures, operator } = simulator
  const { events } = kernel
  const [informed, upgraded] = [measures.informed, measures.upgraded].map(({ at }) =>
    percentiles(at, operator.lastAcceptedMs)
  )
  const roundMs = roundMsOf(plan)
  return {
    peers,
    cpuS: wholeS,
    formedCpuS,
    wallS: (performance.now() - begunAt - lookedMs) / 1000,
    events: events / peers,
    formedEvents,
    eventsPerSecond: events / wholeS,
    messages: network.sent / peers,
    messagesByKind: Object.fromEntries(Object.entries(network.sentByKind).map(([kind, all]) => [kind, all / peers])),
    bytesPerPeer,
    rssMb: process.memoryUsage().rss / 2 ** 20,
    informedRounds: { p50: informed!.p50 / roundMs, p9999: informed!.p9999 / roundMs },
    upgradedMaxS: upgraded!.max / 1000,
    idle: Number(values.idle) > 0 ? idle(simulator, Number(values.idle)) : null,
    violations,
    steps: stepCosts(peers)
  }
}

/** Runs the simulation until shortly after all peers have upgraded. Returns a list of problems. */
function rollOut(simulator: Simulator): string[] {
  const { kernel, measures, scenario, checkers } = simulator
  const isDone = () => simulator.operator.lastVersion === 2 && measures.upgraded.count === scenario.peers
  while (!isDone() && kernel.now < scenario.durationMs && checkers.violations.length === 0)
    simulator.advance(kernel.now + 1000)
  const wrong = isDone() ? [] : [`${measures.upgraded.count} of ${scenario.peers} peers have upgraded`]
  simulator.advance(kernel.now + AFTER_MS)
  return [...wrong, ...checkers.violations.map(({ rule, text }) => `${rule}: ${text}`)]
}

/** Measures an idle fleet, after waiting an hour for the traffic of the roll-out to subside. */
function idle(simulator: Simulator, hours: number): Figures['idle'] {
  const { kernel, scenario } = simulator
  simulator.advance(kernel.now + HOUR_MS)
  const events = kernel.events
  const begun = cpuS()
  simulator.advance(kernel.now + hours * HOUR_MS)
  return {
    eventsPerHour: (kernel.events - events) / scenario.peers / hours,
    cpuSPerDay: ((cpuS() - begun) / hours) * 24
  }
}

function inItsOwnProcess(peers: number, script = import.meta.filename): Figures {
  const names = ['view', 'strangers', 'passive', 'over', 'idle', 'seed'] as const
  const flags = (['join', 'lean', 'events'] as const).filter((name) => values[name]).map((name) => `--${name}`)
  const options = [...names.flatMap((name) => [`--${name}`, values[name]]), ...flags]
  const node = [...NODE_OPTIONS, script, '--one', String(peers), ...options]
  return JSON.parse(execFileSync(process.execPath, node, { encoding: 'utf8', maxBuffer: 2 ** 24 })) as Figures
}

function compareWith(commit: string, peers: number): Row[] {
  const length = Number(values.rounds)
  if (!Number.isInteger(length) || length < 1) throw new Error('--rounds needs a whole number of at least 1')
  const directory = mkdtempSync(join(tmpdir(), 'upstart-bench-'))
  try {
    const script = findInCheckout(checkOut(commit, directory), 'test/rigs/bench/sim.ts')
    const rounds = Array.from({ length }, (_, round) =>
      // The order alternates, so that a drift in the machine's speed favours neither commit.
      round % 2 === 0
        ? { other: inItsOwnProcess(peers, script), ours: inItsOwnProcess(peers) }
        : { ours: inItsOwnProcess(peers), other: inItsOwnProcess(peers, script) }
    )
    const [violation] = rounds.flatMap(({ ours, other }) => [...ours.violations, ...other.violations])
    if (violation !== undefined) throw new Error(`violation at ${peers} peers: ${violation}`)
    const row = (what: string, key: 'cpuS' | 'bytesPerPeer' | 'rssMb'): Row => ({
      what: `${what}, ${peers} peers`,
      baseline: commit,
      ...atMost(MAX_RATIO, spreadOf(rounds.map(({ ours, other }) => ours[key] / other[key])))
    })
    return [row('CPU time', 'cpuS'), row('memory per idle peer', 'bytesPerPeer'), row('total memory', 'rssMb')]
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}

/** Returns the rounds needed to inform a share of the fleet, by solving x(t) = 1/(1 + (N + 1)·e^(−fanout·t/2)) for t. */
const serfRounds = (peers: number, share: number): number =>
  Math.log(((peers + 1) * share) / (1 - share)) / (SERF_FANOUT / 2)

const round = (number: number, digits = 0) => number.toFixed(digits)

function rowOf(one: Figures): string {
  const { p50, p9999 } = one.informedRounds
  const cells = [
    one.peers,
    `${round(one.cpuS, 1)} (${round(one.formedCpuS, 1)})`,
    round(one.wallS, 1),
    `${round(one.events)} (${round(one.formedEvents)})`,
    round(one.messages),
    `${round(one.eventsPerSecond / 1000)} k`,
    `${round(one.bytesPerPeer / 1024, 1)} KB`,
    `${round(one.rssMb)} MB`,
    `${round(p50, 1)} / ${round(serfRounds(one.peers, 0.5), 1)}`,
    `${round(p9999, 1)} / ${round(serfRounds(one.peers, 0.9999), 1)}`,
    one.idle === null ? '–' : `${round(one.idle.eventsPerHour, 1)}; ${round(one.idle.cpuSPerDay, 1)} s`
  ]
  return `| ${cells.join(' | ')} |`
}

const HEAD = [
  'peers',
  'CPU s (forming)',
  'wall s',
  'events a peer (forming)',
  'messages a peer',
  'events a CPU s',
  'idle peer',
  'rss',
  'p50 informed, rounds / Serf',
  'p99.99',
  'idle: events a peer and hour; CPU a day'
]

function stepTable(steps: readonly StepCost[]): string {
  const head = ['event', 'with effects, a peer', 'µs each', 'without, a peer', 'µs each', 'µs a peer']
  const sumOf = (what: 'effective' | 'withoutEffect'): StepCost['effective'] => {
    const events = steps.reduce((sum, step) => sum + step[what].events, 0)
    return { events, us: steps.reduce((sum, step) => sum + step[what].events * step[what].us, 0) / events }
  }
  const all = { kind: 'all', effective: sumOf('effective'), withoutEffect: sumOf('withoutEffect') }
  const cells = ({ events, us }: StepCost['effective']) =>
    events === 0 ? ['–', '–'] : [round(events, 1), round(us, 1)]
  const rows = [...steps, all].map((step) => [
    step.kind,
    ...cells(step.effective),
    ...cells(step.withoutEffect),
    round(totalUs(step))
  ])
  return [head, head.map(() => '---'), ...rows].map((row) => `| ${row.join(' | ')} |`).join('\n')
}

/** Returns the exponent with which time grows with fleet size, from a least-squares fit of the logarithms. */
function exponentOf(all: readonly Figures[]): number {
  const points = all.map(({ peers, cpuS }) => [Math.log(peers), Math.log(cpuS)] as const)
  const mean = (of: 0 | 1) => points.reduce((sum, point) => sum + point[of], 0) / points.length
  const x = mean(0)
  const y = mean(1)
  const over = points.reduce((sum, point) => sum + (point[0] - x) * (point[1] - y), 0)
  return over / points.reduce((sum, point) => sum + (point[0] - x) ** 2, 0)
}

const sizes = positionals.length > 0 ? positionals.map(Number) : SIZES
if (values.one) console.log(JSON.stringify(measure(sizes[0]!)))
else if (values.against !== undefined) {
  for (const peers of sizes) {
    const rows = compareWith(values.against, peers)
    console.log(values.json ? JSON.stringify(rows) : printed(rows, []))
  }
} else {
  const all: Figures[] = []
  if (!values.json) console.log(`| ${HEAD.join(' | ')} |\n|${'---|'.repeat(HEAD.length)}`)
  for (const peers of sizes) {
    const one = inItsOwnProcess(peers)
    all.push(one)
    console.log(values.json ? JSON.stringify(one) : rowOf(one))
    if (values.events && !values.json) console.log(`\n${stepTable(one.steps)}\n`)
    for (const text of one.violations) console.error(`violation at ${peers} peers: ${text}`)
    if (one.violations.length > 0) process.exitCode = 1
  }
  const exponent = all.length > 1 ? exponentOf(all) : undefined
  if (values.json) console.log(JSON.stringify({ exponent }))
  else if (exponent !== undefined) console.log(`\ntime grows as peers to the power of ${round(exponent, 2)}`)
}
