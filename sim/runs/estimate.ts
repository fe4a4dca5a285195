/**
 * Estimates time and memory of runs before they begin (SPEC M35), so that an operator with a huge fleet learns that a smaller one is enough.
 * The figures are fitted to runs on one machine, which the tests list; `pilot.ts` corrects them for another one.
 */

import { totalmem } from 'node:os'
import { Refusal } from '../../src/errors.ts'
import { DEFAULT_LIMITS } from '../../src/overlay/protocol/peer-defaults.ts'
import { formatDuration } from '../../src/schedule/duration.ts'
import {
  type Condition,
  combinedCondition,
  conditionsOf,
  dependsOnPeers,
  filtersOf
} from '../../src/schedule/schedule.ts'
import { MOST_SIMULATED } from '../fleet/clients.ts'
import type { Scenario, UpgradeAction } from '../scenario.ts'
import { expectedEndMs, presenceUntil } from '../scenario-file/expected-duration.ts'

/** Events for each peer. */
const EVENTS = {
  /** For an upgrade, and in an hour without one. */
  upgrade: 34,
  hour: 39,
  /** In a fleet that starts empty: to join, and for the roster of each group. */
  join: 260,
  roster: 7,
  /** For an upgrade with permits; for each panel of peers that a schedule waits for, and for that in each hour. */
  permit: 160,
  panel: 70,
  panelHour: 45,
  /** For an absence of a peer, its neighbours' included, and for a split of the network. */
  absence: 300,
  partition: 900,
  /** For a piece of a bundle; the first few are part of an upgrade. There are twice as many, which cost less than others. */
  piece: 3,
  /** The same where lines are limited: requests wait, are told for how long, and move. */
  queuedPiece: 10
}
/** On limited lines all peers fetch at once. Above so many, whose transfers are not in a cache, a piece costs more by this power of their number, up to a factor. */
const [CACHED_TRANSFERS, MISSING_TRANSFERS, MOST_FACTOR] = [400, 0.25, 1.7]
/** Processor time of a call, and of a client's write, µs. */
const [CALL_US, WRITE_US] = [4, 3]
/** Processor time of an event, µs. Above so many peers, which no longer fit into the caches, it grows with this power of their number. */
const [EVENT_US, CACHED_PEERS, MISSING] = [12, 50_000, 0.2]
/**
 * Peers that wait for others compare whole views: an event takes so much longer for each record in one, µs. Above so many peers that grows
 * with this power of their number, since fewer records are in a cache.
 */
const [RECORD_US, CACHED_RECORDS, MISSING_RECORDS] = [0.25, 600, 0.15]
/** Memory of the program. */
const BARE_BYTES = 200e6
/** Memory of each peer: what it holds, and what others hold of it. */
const BYTES = {
  peer: 9e3,
  /** Of each record in its view. */
  record: 90,
  /** Of an upgrade; of each record in its view for each panel. */
  upgrade: 4e3,
  panel: 150,
  absence: 20e3,
  /** Of a roster that it has from the start, and of one that it receives during the run. */
  roster: 0.5,
  received: 350
}
/**
 * Memory that an event leaves behind until it is searched for. That begins when the heap has reached a size (`node/cli/sim-launcher.ts`), or has
 * grown by a share of what is in use (`optimizing.ts`).
 */
const [LEFT_BYTES, FIRST_SEARCH_BYTES, GROWTH] = [170, 512e6, 0.8]

const HOUR_MS = 3_600_000
/** Pieces of the bundles with which `EVENTS.upgrade` was measured. */
const USUAL_PIECES = 4
/** More panels share the same room in a view. */
const MOST_PANELS = 3

export interface Estimate {
  peers: number
  /** Processor time, and the part of it until the fleet has formed. */
  seconds: number
  startSeconds: number
  bytes: number
}

/** Canaries, and each wave or domain that others wait for. */
function panelsOf(when: Condition): number {
  if (!dependsOnPeers(when)) return 0
  return Math.min(MOST_PANELS, Math.max(1, [...conditionsOf(when)].flatMap(filtersOf).length))
}

export function estimateOf(scenario: Scenario): Estimate {
  const { peers, groupSize, actions, faults, calls, writesPerSecond, idleMs, limits, bandwidth } = scenario
  const made = actions.filter((one): one is UpgradeAction => one.what === 'upgrade').slice(1)
  const panels = made.reduce((sum, { schedule }) => sum + panelsOf(combinedCondition(schedule)), 0)
  const groups = groupSize > 0 ? peers / groupSize : 0
  const endMs = Math.min(expectedEndMs(scenario), scenario.durationMs) + idleMs
  const { onMs, sessions } = presenceUntil(scenario, endMs)
  const isFormed = scenario.start === 'formed'
  const started = isFormed ? 0 : EVENTS.join + groups * EVENTS.roster
  const pieces = made.reduce((sum, one) => sum + Math.max(0, one.pieces - USUAL_PIECES), 0)
  const isLimited = bandwidth.length > 0 || scenario.inventory?.rows.some((one) => one.upBytesPerMs !== null) === true
  const queued = EVENTS.queuedPiece * Math.min(MOST_FACTOR, Math.max(1, peers / CACHED_TRANSFERS) ** MISSING_TRANSFERS)
  const fetched = pieces * (isLimited ? queued : EVENTS.piece)
  const upgraded = made.length * (EVENTS.upgrade + (groups > 0 ? EVENTS.permit : 0)) + fetched
  const viewed = Math.min(limits.view ?? DEFAULT_LIMITS.view, peers)
  const judged = panels * (EVENTS.panel + (onMs / HOUR_MS) * EVENTS.panelHour)
  const comparedUs = viewed * RECORD_US * Math.max(1, peers / CACHED_RECORDS) ** MISSING_RECORDS
  const eventUs = EVENT_US * Math.max(1, peers / CACHED_PEERS) ** MISSING
  const secondsOf = (each: number) => (peers * each * eventUs) / 1e6
  const absences = faults.filter(({ what }) => what === 'crash' || what === 'depart').length / peers + sessions
  const splits = faults.filter(({ what }) => what === 'partition').length
  const rested = (onMs / HOUR_MS) * EVENTS.hour
  // In events of the usual cost.
  const judgedEvents = judged * (1 + comparedUs / eventUs)
  const events = started + upgraded + judgedEvents + rested + absences * EVENTS.absence + splits * EVENTS.partition
  const called =
    ((endMs / 1000) * (Math.min(calls.perSecond, MOST_SIMULATED) * CALL_US + writesPerSecond * WRITE_US)) / 1e6
  const rosters = groups * (isFormed ? BYTES.roster : BYTES.received)
  const upgrades = made.length * BYTES.upgrade + panels * viewed * BYTES.panel
  const used = peers * (BYTES.peer + viewed * BYTES.record + rosters + upgrades + absences * BYTES.absence)
  const left = Math.min(peers * events * LEFT_BYTES, Math.max(FIRST_SEARCH_BYTES - used, used * GROWTH))
  return {
    peers,
    seconds: secondsOf(events) + called,
    startSeconds: secondsOf(started),
    bytes: BARE_BYTES + used + left
  }
}

export interface Means {
  /** Runs at a time. */
  jobs: number
  memoryBytes: number
}

const QUIET_SECONDS = 60
const QUIET_SHARE = 1 / 3
/** No run needs less than this share of the estimate. */
const LEAST = 1 / 3
/** Size of a fleet that answers most questions. */
const ENOUGH = 10_000

/**
 * A warning before long runs; undefined for short ones.
 * @throws Refusal Usage: the memory will not be enough
 */
export function warningOf(runs: readonly Estimate[], { jobs, memoryBytes }: Means): string | undefined {
  if (runs.length === 0) return undefined
  const largest = runs.reduce((most, one) => (one.bytes > most.bytes ? one : most))
  const together = Math.min(jobs, runs.length)
  const bytes = largest.bytes * together
  const sum = (of: 'seconds' | 'startSeconds') => runs.reduce((all, one) => all + one[of], 0) / together
  const seconds = sum('seconds')
  if (seconds <= QUIET_SECONDS && bytes <= memoryBytes * QUIET_SHARE) return undefined
  const peers = `${runs.length > 1 ? `${runs.length} runs of ` : ''}${largest.peers.toLocaleString('en')} peers`
  const isForming = sum('startSeconds') > seconds / 2
  const lower = together > 1 ? `lower --jobs (${together}) or --peers` : 'lower --peers'
  const fewer = isForming ? `--set start=formed, or ${lower}` : lower
  if (bytes * LEAST > memoryBytes)
    throw new Refusal(
      'Usage',
      `${peers} need about ${formatGb(bytes)} of memory, and there are ${formatGb(memoryBytes)}: ${fewer}`
    )
  const hints = [
    ...(bytes > memoryBytes ? [`there are only ${formatGb(memoryBytes)}: it may fail; ${fewer}`] : []),
    ...(isForming ? ['most of it is for forming the fleet: --set start=formed skips that'] : []),
    ...(largest.peers >= 2 * ENOUGH
      ? [`--peers ${ENOUGH} answers most questions: docs/simulator.md, "Which size is enough"`]
      : [])
  ]
  return [`${peers} take about ${formatDuration(seconds * 1000)} and ${formatGb(bytes)} of memory`, ...hints].join(
    '\n  '
  )
}

/** Memory of the machine, or the limit of its container, bytes. */
export function memoryHere(): number {
  const constrained = process.constrainedMemory()
  return constrained > 0 ? Math.min(constrained, totalmem()) : totalmem()
}

const formatGb = (bytes: number): string => `${(bytes / 1e9).toFixed(1)} GB`
