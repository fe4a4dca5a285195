/**
 * Corrects the estimate of long runs by a small fleet of the same scenario, which runs first (SPEC M35). The formula knows how the work grows
 * with the size of a fleet, the small one what a peer of this scenario costs on this machine.
 */
import { Simulator } from '../fleet/simulator.ts'
import { compile } from '../scenario-file/compile.ts'
import { FieldError } from '../scenario-file/yaml-parser.ts'
import { type Estimate, estimateOf } from './estimate.ts'
import { optimizeFor } from './optimizing.ts'
import type { Task } from './outcome.ts'

/** Shorter runs are over before a small one has told anything, s. */
const WORTH_SECONDS = 10
/** Peers of the small fleet: a share of the fleet, within these bounds. */
const [SHARE, LEAST, MOST] = [1 / 20, 300, 1000]

/** The same estimates, corrected by the longest of them. */
export function correctedByPilot(tasks: readonly Task[], estimates: readonly Estimate[]): readonly Estimate[] {
  const longest = estimates.reduce((at, one, index) => (one.seconds > estimates[at]!.seconds ? index : at), 0)
  const [task, estimate] = [tasks[longest], estimates[longest]]
  if (task === undefined || estimate === undefined || !('document' in task)) return estimates
  const size = Math.round(Math.min(MOST, Math.max(LEAST, estimate.peers * SHARE)))
  if (estimate.seconds < WORTH_SECONDS || size * 4 > estimate.peers) return estimates
  const factor = factorOf(task, size)
  return estimates.map((one) => ({
    ...one,
    seconds: one.seconds * factor,
    startSeconds: one.startSeconds * factor
  }))
}

/** How much longer the small fleet takes than the formula says, at least 1; 1 where the scenario names peers that it does not have. */
function factorOf({ document, enclosed, seed }: Extract<Task, { document: unknown }>, peers: number): number {
  let scenario: ReturnType<typeof compile>
  try {
    scenario = compile({ ...document, peers, strict: false }, enclosed, seed)
  } catch (error) {
    if (error instanceof FieldError) return 1
    throw error
  }
  // V8 would give young objects more room for good, which the large fleet is not to have.
  optimizeFor(peers)
  // While functions are not optimized yet an event takes several times as long: the later half counts.
  const seen: { events: number; ms: number }[] = []
  const look = ({ kernel }: Simulator) => seen.push({ events: kernel.events, ms: processorMs() })
  const simulator = new Simulator(scenario, { watch: look })
  look(simulator)
  simulator.run()
  look(simulator)
  const [middle, last] = [seen[Math.floor((seen.length - 1) / 2)]!, seen.at(-1)!]
  if (last.events <= middle.events) return 1
  const seconds = ((last.ms - middle.ms) / (last.events - middle.events)) * (last.events / 1000)
  // A small fleet fits into the caches, so it never shows that a large one takes less.
  return Math.max(1, seconds / estimateOf(scenario).seconds)
}

function processorMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1000
}
