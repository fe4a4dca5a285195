/** `scripts/hosts --on regions`: an upgrade over long-distance links, and a comparison of their downloads with the simulator. */
import { installLineTools } from '../../../harness/line.ts'
import type { Order } from '../site.ts'
import { Checks } from '../verdict.ts'
import { CutUpgrade } from './cut-upgrade.ts'
import { BRANCHES, CONTINENTS, type Layout, SATELLITE, seatsOf } from './layouts.ts'
import { measureSpreads, seconds } from './real-spread.ts'
import { RegionalFleet } from './regional-fleet.ts'
import { simulateSpreads } from './simulated-spread.ts'

export const REGION_PARTS = ['upgrade', 'continents', 'branches', 'satellite'] as const

export interface RegionsOrder extends Pick<Order, 'keys' | 'json'> {
  on: 'regions'
  parts: readonly (typeof REGION_PARTS)[number][]
}

const LAYOUTS = { upgrade: CONTINENTS, continents: CONTINENTS, branches: BRANCHES, satellite: SATELLITE }
const CUT_MS = 60_000
const ROUNDS = 3
const SEEDS = 5
/** The simulated medians may deviate from the real ones by this share. */
const MAX_ERROR = 0.3
const SHOWN_WARNINGS = 40

type Say = (line: string) => void

/** @returns whether all checks passed */
export async function runRegions(order: RegionsOrder, say: Say): Promise<boolean> {
  installLineTools()
  const checks = new Checks(say)
  const upgrade = async (real: RegionalFleet): Promise<void> => {
    const findings = await new CutUpgrade(real, { keys: order.keys, cutMs: CUT_MS, say }).run()
    for (const { hasPassed, text } of findings) checks.note(hasPassed, text)
  }
  for (const part of order.parts) {
    const layout = LAYOUTS[part]
    say(`\n${part}: starting ${describe(layout)}`)
    await using real = await RegionalFleet.create(layout)
    if (real === undefined) throw new Error('this machine does not allow network namespaces')
    try {
      await Promise.race([
        real.start().then(() => (part === 'upgrade' ? upgrade(real) : compare(real, checks, say))),
        interruption()
      ])
    } catch (error) {
      say(real.fleet.processes.warnings().slice(-SHOWN_WARNINGS).join('\n'))
      checks.note(false, `${part}: ${(error as Error).message}\nany later parts were skipped`)
      break
    }
  }
  return checks.conclude(order)
}

/** Rejects on a signal, so that the fleet's directory is removed. */
function interruption(): Promise<never> {
  return new Promise((_, reject) => {
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'])
      process.once(signal, () => reject(new Error(`stopped by ${signal}`)))
  })
}

function describe(layout: Layout): string {
  const seats = seatsOf(layout)
  const hidden = seats.filter(({ site }) => site.hasNat)
  return `${seats.length} peers in ${layout.regions.length} regions, ${hidden.length} of them behind NAT`
}

const median = (values: readonly number[]): number => values.toSorted((a, b) => a - b)[values.length >> 1]!

const describeTimes = (timesMs: readonly number[]): string =>
  `${seconds(median(timesMs))} (${seconds(Math.min(...timesMs))} to ${seconds(Math.max(...timesMs))})`

async function compare(real: RegionalFleet, checks: Checks, say: Say): Promise<void> {
  const { layout, fleet } = real
  const measured = await measureSpreads(real, ROUNDS, say)
  await fleet.processes.end()
  const simulated = await simulateSpreads(layout, ROUNDS, SEEDS, fleet.directory)
  for (const share of ['half', 'all'] as const) {
    const realMs = measured.map((spread) => spread[`${share}Ms`])
    const simulatedMs = simulated.map((spread) => spread[`${share}Ms`])
    const error = median(simulatedMs) / median(realMs) - 1
    const times = `${describeTimes(realMs)}, and in the simulator after ${describeTimes(simulatedMs)}; the error is ${Math.round(100 * error)}%`
    checks.note(Math.abs(error) <= MAX_ERROR, `${layout.name}: ${share} of the peers had the bundle after ${times}`)
  }
}
