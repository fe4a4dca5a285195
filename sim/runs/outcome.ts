/**
 * Performs one run and builds its outcome: the object that `--json` prints, and the curves for the report. Both are
 * plain data, so that they can be sent between threads.
 */

import { type CensusError, censusError } from '../checks/census-error.ts'
import { NEVER, type Percentiles, quantilesOf, type Reached, type Stage } from '../checks/measures.ts'
import type { Point } from '../checks/time-series.ts'
import { type Result, type RunOptions, Simulator } from '../fleet/simulator.ts'
import { realVersion } from '../names.ts'
import { roundTo, sum } from '../numbers.ts'
import { drawScenario } from '../random/scenario.ts'
import { drawServerScenario } from '../random/servers.ts'
import { isUpgrade, type Scenario } from '../scenario.ts'
import type { Enclosed } from '../scenario-file/attachments.ts'
import { compile } from '../scenario-file/compile.ts'
import { expectedEndMs } from '../scenario-file/expected-duration.ts'
import type { Document } from '../scenario-file/schema.ts'
import { type Callers, findCallers, listAssumptions, listMeasuredInputs } from './assumptions.ts'
import { type DownloadBounds, findDownloadBounds } from './download-bounds.ts'
import { estimateRun } from './estimate.ts'
import { firstPeers } from './first-peers.ts'
import type { Inputs, Study } from './identity.ts'
import { withListedNames } from './listed-names.ts'
import { optimizeFor } from './optimizing.ts'
import { type PeerTable, tabulatePeers } from './peer-table.ts'
import { withVersionNumbers } from './version-numbers.ts'

/** The fields that a sweep varies, with this run's values as the user wrote them. */
export type Variant = Readonly<Record<string, string>>

/** The one-based number of a run in its sweep, and the total number of runs across all shards. */
export interface Place {
  number: number
  of: number
}

/** What a run was made from, and the study that it is part of. */
interface Origin {
  inputs?: Inputs
  study?: Study
}

/** The description of a run, which can be sent to a worker thread. */
export type Task = {
  variant: Variant
  seed: number
  commit: string
  scenario: string
  run?: Place
  listsPeers?: boolean
} & Origin &
  (
    | { document: Document; enclosed: Enclosed; warnings?: string[] }
    /**
     * A random scenario that is generated from the seed. If `peers` is undefined, the size is random too. For `rechecks`, see
     * `RunOptions`.
     */
    | { faults: true; peers: number | undefined; rechecks?: number; servers?: boolean }
  )

/**
 * How a run ended.
 * - `finished`: every peer for which the newest version is meant runs it.
 * - `failed`, `partly failed`: that version has failed on all or on some of those peers, and no peer waits for it any more.
 * - `halted`: some peers wait for something that will never happen. The field `halted` says what.
 * - `waiting`: the remaining peers wait for a condition of their schedule that need not ever hold. The field `waits` says which.
 * - `stuck`: no peer makes progress any more, although some should.
 * - `time over`: the run reached its time limit.
 * - `rule broken`: an invariant was violated.
 */
export type End = 'finished' | 'failed' | 'partly failed' | 'halted' | 'waiting' | 'stuck' | 'time over' | 'rule broken'

interface ReachedInRounds extends Reached {
  /** The same percentiles, measured in rounds. A round is the mean time that a broadcast takes to travel one hop. */
  rounds: Percentiles
}

export interface Outcome
  extends Origin,
    Omit<Result, 'informed' | 'fetched' | 'upgraded' | 'messages' | 'traffic' | 'stuck' | 'served'> {
  scenario: string
  variant: Variant
  run: Place
  outcome?: End
  /** The wall-clock start of the run, and when the latest upgrade was injected. */
  start?: { at: string; timezone: string; injectedMs: number }
  /** The number of peers that try the latest upgrade first. Absent if the schedule has no canaries or waves. */
  first?: number
  /** The services of the upgrade files, if there are any. */
  services?: string[]
  /** What the run has assumed about calls, and about upgrade files. */
  callers?: Callers
  assumptions?: string[]
  /** The settings of the run that are probably mistakes. Absent if there are none. */
  warnings?: string[]
  /** The description of a random scenario, or an empty string for a scenario file. */
  summary: string
  eventsPerSecond: number
  wallMs: number
  rssMb: number
  informed: ReachedInRounds
  fetched: ReachedInRounds
  upgraded: ReachedInRounds
  availability: Result['availability'] & {
    groupDownMax: number
    /** The fraction of calls that succeeded, and the uptime of services and peers. */
    served: { calls: number; time: number; peerTime: number }
    longestOutageMs: number
    outageAtMs: number
  }
  /** The total cost of traffic. Absent if the scenario specifies no prices. */
  cost?: number
  /** The traffic from the last injection until the last peer upgraded, or until the end of a run that did not finish. */
  rollout?: { bytesPerPeer: number }
  /** The least times in which the bundle could have spread. Absent if no bandwidth limits that. */
  download?: DownloadBounds
  /** The longest times among the peers that were up from the injection until that stage. */
  stayedUp?: { peers: number; informedMs: number | null; upgradedMs: number | null }
  /** Present if the peer that got the last upgrade first went down before half of the peers had its bundle. */
  lostSource?: true
  /** Absent if no peer has a census estimate. */
  census?: CensusError
  messages: { sent: number; perPeer: number; bytesPerPeer: number; duplicates: number }
  /** How many peers did not converge, and the first few of them. */
  stuck: { peers: number; first: Result['stuck'] }
}

/** The data for the plots. Quantiles are in ascending order. */
export interface Curves {
  points: Point[]
  /** The virtual time at which the latest upgrade was accepted. */
  acceptedAtMs: number
  /** For each stage, the fraction of peers that reached it, and the quantiles of their times after `acceptedAtMs`. */
  reached: Record<Stage, { share: number; quantilesMs: number[] }>
  /** The percentiles of the number of bytes that each peer sent. */
  sentBytes: number[]
}

const NO_PEERS = { share: 0, quantilesMs: [] }
/** A placeholder for runs that need no report. */
export const NO_CURVES: Curves = {
  points: [],
  acceptedAtMs: 0,
  reached: { informed: NO_PEERS, fetched: NO_PEERS, upgraded: NO_PEERS },
  sentBytes: []
}

export interface Run {
  outcome: Outcome
  curves: Curves
  /** Present if the task has `listsPeers`. */
  peers?: PeerTable
}

export interface RunProgress {
  atMs: number
  /** The virtual time at which the run is expected to end. */
  endMs: number
  /** The wall-clock time that the run has taken so far. */
  tookMs: number
  events: number
  upgraded: number
  peers: number
  versions: Record<number, number>
  /** The number of waiting peers by reason. */
  reasons?: Record<string, number>
}

const MAX_STUCK = 8

export function perform(task: Task, watch?: (progress: RunProgress) => void): Run {
  const { commit, seed, variant } = task
  const plan =
    'faults' in task ? (task.servers === true ? drawServerScenario : drawScenario)(seed, task.peers) : undefined
  const scenario = 'document' in task ? compile(task.document, task.enclosed, seed) : plan!.scenario
  optimizeFor(scenario.peers, estimateRun(scenario).bytes)
  const simulator = new Simulator(scenario, {
    commit,
    rechecks: 'faults' in task ? task.rechecks : undefined,
    mayWait: 'document' in task,
    ...(watch === undefined ? {} : reportProgress(scenario, watch))
  })
  if (task.listsPeers) simulator.links.receivedBytes = new Float64Array(scenario.peers)
  const runBegunMs = performance.now()
  const result = simulator.run()
  const wallMs = performance.now() - runBegunMs
  const outcome = outcomeOf(result, scenario, wallMs, {
    scenario: task.scenario,
    variant,
    run: task.run ?? { number: 1, of: 1 },
    summary: plan?.summary ?? ''
  })
  const { machines, world, operator, measures } = simulator
  const start = {
    at: new Date(scenario.startsAtMs).toISOString(),
    timezone: scenario.timezones.otherwise,
    injectedMs: Math.round(operator.lastAcceptedMs)
  }
  if ('document' in task) outcome.assumptions?.push(...listMeasuredInputs(task.document, task.enclosed))
  const lostSource = scenario.faults
    .filter((fault) => fault.what === 'crash' || fault.what === 'depart')
    .filter(({ node }) => node === operator.lastSource)
    .some(
      ({ atMs }) => atMs >= start.injectedMs && atMs < Math.min(result.endedAtMs, start.injectedMs + result.fetched.p50)
    )
  const first = firstPeers(scenario)
  const census = censusError(machines, scenario, world.entries[operator.lastVersion - 1])
  const found = { start, ...(first === undefined ? {} : { first }), ...(census === undefined ? {} : { census }) }
  const warned = 'document' in task && task.warnings?.length ? { warnings: task.warnings } : {}
  const rolloutBytes = outcome.outcome === 'finished' ? measures.rolloutBytes : measures.bytesSinceInjection
  const rollout = { bytesPerPeer: Math.round(rolloutBytes / scenario.peers) }
  const download = findDownloadBounds(simulator)
  return {
    outcome: {
      ...outcome,
      rollout,
      ...(download && { download }),
      stayedUp: stayedUpOf(simulator),
      ...(lostSource && { lostSource }),
      ...found,
      ...warned,
      ...(task.study && { inputs: task.inputs, study: task.study })
    },
    curves: curvesOf(simulator),
    ...(task.listsPeers && { peers: tabulatePeers(simulator) })
  }
}

/** Returns the options with which a run that starts now reports its progress. */
export function reportProgress(
  scenario: Scenario,
  watch: (progress: RunProgress) => void
): Required<Pick<RunOptions, 'watch' | 'watchForming'>> {
  const endMs = expectedEndMs(scenario) + scenario.idleMs
  const lastVersion = scenario.actions.filter(isUpgrade).length
  const begunMs = performance.now()
  const report = (state: Omit<RunProgress, 'endMs' | 'tookMs' | 'peers'>): void =>
    watch({ ...state, peers: scenario.peers, endMs, tookMs: performance.now() - begunMs })
  return {
    watchForming: () => report({ atMs: 0, events: 0, upgraded: 0, versions: {} }),
    watch: ({ kernel, measures, operator }) => {
      const { versions, reasons } = measures.now()
      // Until the last upgrade is injected, the measures count the peers on an earlier version.
      const upgraded = operator.lastVersion < lastVersion ? 0 : measures.upgraded.count
      const numbered = Object.entries(versions).map(([version, peers]) => [
        realVersion(scenario.versionNumbers, Number(version)),
        peers
      ])
      report({ atMs: kernel.now, events: kernel.events, upgraded, versions: Object.fromEntries(numbered), reasons })
    }
  }
}

/** Whether a run makes the command fail. A roll-out that only waits has shown nothing, whether or not the wait may end. */
export const hasFailed = ({ violations, waits }: Outcome): boolean => violations.length > 0 || waits !== undefined

/**
 * Whether a run merely exceeded a time limit that the user chose. That is not a violation, because peers may just be soaking.
 * Random scenarios always have enough time.
 */
export const isTimeOver = ({ gaveUp, summary }: Outcome): boolean => gaveUp?.because === 'duration' && summary === ''

function outcomeOf(
  result: Result,
  scenario: Scenario,
  wallMs: number,
  told: Pick<Outcome, 'scenario' | 'variant' | 'run' | 'summary'>
): Outcome {
  const listed = { ...result, stuck: result.stuck.slice(0, MAX_STUCK) }
  const named = withListedNames(withVersionNumbers(listed, scenario.versionNumbers), scenario)
  const { seed, commit, peers, events, traffic, messages, stuck, informed, fetched, upgraded, ...others } = named
  const { served, ...rest } = others
  const roundMs = roundMsOf(scenario)
  return {
    ...told,
    outcome: endOf(result),
    ...(scenario.versionNumbers && { services: scenario.lineages }),
    callers: findCallers(scenario),
    assumptions: listAssumptions(scenario),
    seed,
    commit,
    peers,
    events,
    eventsPerSecond: Math.round((events / wallMs) * 1000),
    wallMs: Math.round(wallMs),
    rssMb: Math.round(process.memoryUsage().rss / 2 ** 20),
    informed: { ...informed, rounds: inRounds(informed, roundMs) },
    fetched: { ...fetched, rounds: inRounds(fetched, roundMs) },
    upgraded: { ...upgraded, rounds: inRounds(upgraded, roundMs) },
    ...rest,
    availability: availabilityOf(result),
    ...costOf(result),
    messages: {
      sent: messages,
      perPeer: roundTo(messages / peers, 1),
      bytesPerPeer: traffic.bytesPerPeer,
      duplicates: traffic.duplicates
    },
    stuck: { peers: result.stuck.length, first: stuck }
  }
}

function endOf({ converged, gaveUp, halted, waits, upgraded }: Result): End {
  if (halted !== undefined) return 'halted'
  if (converged && upgraded.missing === 0) return 'finished'
  if (converged) return upgraded.peers === 0 ? 'failed' : 'partly failed'
  if (waits !== undefined) return 'waiting'
  if (gaveUp === undefined) return 'rule broken'
  return gaveUp.because === 'duration' ? 'time over' : 'stuck'
}

function stayedUpOf({ measures, operator, convergence }: Simulator): NonNullable<Outcome['stayedUp']> {
  const elapsed = (stage: Stage): number | null => {
    const missing = convergence.listMissing(stage)
    if (missing.some(({ up, index }) => up && !measures.hasBootedSinceInjection(index))) return NEVER
    const { peers, lastAtMs } = measures[stage].stayedUp
    return peers === 0 ? null : Math.round(Math.max(0, lastAtMs - operator.lastAcceptedMs))
  }
  return { peers: measures.upgraded.stayedUp.peers, informedMs: elapsed('informed'), upgradedMs: elapsed('upgraded') }
}

function costOf({ lines }: Result): { cost?: number } {
  const costs = lines.flatMap(({ cost }) => cost ?? [])
  return costs.length === 0 ? {} : { cost: roundTo(sum(costs), 4) }
}

function availabilityOf({ availability, groupDownMax, served }: Result): Outcome['availability'] {
  const { calls, failed, disallowed } = availability
  const { time, peerTime, longestOutageMs, outageAtMs } = served
  const answered = calls === 0 ? 1 : roundTo(1 - (failed + disallowed) / calls, 6)
  return {
    ...availability,
    groupDownMax,
    served: { calls: answered, time, peerTime },
    longestOutageMs,
    outageAtMs
  }
}

/** Returns the mean time that a broadcast takes for one hop. */
export function roundMsOf(scenario: Scenario): number {
  const { jitterMs, passMs } = scenario.network
  return meanDelayMs(scenario) + jitterMs / 2 + passMs
}

const inRounds = ({ p50, p95, p99, p9999, max }: Percentiles, roundMs: number): Percentiles => {
  const rounds = (ms: number) => (ms === NEVER ? NEVER : roundTo(ms / roundMs, 1))
  return { p50: rounds(p50), p95: rounds(p95), p99: rounds(p99), p9999: rounds(p9999), max: rounds(max) }
}

/** Returns the mean one-way delay between two random peers. */
function meanDelayMs({ places, network }: Scenario): number {
  if (places === null) return Math.max(network.delayMs, Number.MIN_VALUE)
  const { shares, delaysMs } = places
  const total = sum(shares)
  const mean = delaysMs.flatMap((row, a) => row.map((delay, b) => (delay * shares[a]! * shares[b]!) / total ** 2))
  return Math.max(sum(mean), Number.MIN_VALUE)
}

function curvesOf({ measures, links, operator }: Simulator): Curves {
  const sent = links.sentBytes.slice().sort()
  const at = (percent: number) => sent[Math.min(sent.length - 1, Math.floor((percent / 100) * sent.length))]!
  const since = operator.lastAcceptedMs
  const reached = (step: Stage) => {
    const { at: times, count } = measures[step]
    return { share: count / times.length, quantilesMs: quantilesOf(times, since) }
  }
  return {
    points: measures.end(),
    acceptedAtMs: since,
    reached: { informed: reached('informed'), fetched: reached('fetched'), upgraded: reached('upgraded') },
    sentBytes: Array.from({ length: 101 }, (_, percent) => at(percent))
  }
}
