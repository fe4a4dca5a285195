/**
 * Estimates the time and memory that runs will need, so that a user with a huge fleet can be advised up front to
 * simulate a smaller fleet. The constants were fitted to runs on one machine. Those runs are listed in the tests. `pilot.ts`
 * adjusts the estimate to the current machine.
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
import { isUpgrade, type Scenario } from '../scenario.ts'
import { expectedEndMs, presenceUntil } from '../scenario-file/expected-duration.ts'

/** The number of events per peer, by cause. */
const EVENTS = {
  /** The events for one upgrade, and for one idle hour. */
  upgrade: 34,
  hour: 39,
  /** In a fleet that starts empty, the events for joining and for each group's roster. */
  join: 260,
  roster: 7,
  /** The extra events for an upgrade with permits. A panel (see `countPanels`) costs `panel` events once, plus `panelHour` per hour. */
  permit: 160,
  panel: 70,
  panelHour: 45,
  /**
   * The events caused by a peer going offline for a while, including those on its neighbours, and the events caused by a
   * network partition.
   */
  absence: 300,
  partition: 900,
  /** The events for each piece beyond `USUAL_PIECES`. The real number is twice as high, but these events are cheaper than average. */
  piece: 3,
  /** Replaces `piece` if bandwidth is limited, because requests are then queued, told how long to wait, and redirected. */
  queuedPiece: 10
}
/**
 * With limited bandwidth, all peers download at once. Above `CACHED_TRANSFERS` peers, the transfers no longer fit into the CPU
 * cache. The cost of a piece then grows with the fleet size to the power of `TRANSFER_EXPONENT`, by at most `MAX_FACTOR`.
 */
const CACHED_TRANSFERS = 400
const TRANSFER_EXPONENT = 0.25
const MAX_FACTOR = 1.7
/** The CPU time of a call and of a client write, in microseconds. */
const CALL_US = 12
const WRITE_US = 3
/**
 * The CPU time of an event in microseconds. Above `CACHED_PEERS` peers, cache misses make it grow with the fleet size to the
 * power of `EVENT_EXPONENT`.
 */
const EVENT_US = 12
const CACHED_PEERS = 50_000
const EVENT_EXPONENT = 0.2
/**
 * Peers that wait for other peers compare whole views, which adds `RECORD_US` microseconds per record to an event. Above
 * `CACHED_RECORDS` peers, cache misses make this grow with the fleet size to the power of `RECORD_EXPONENT`.
 */
const RECORD_US = 0.25
const CACHED_RECORDS = 600
const RECORD_EXPONENT = 0.15
/** The memory that the simulator needs without any peers. */
const BARE_BYTES = 200e6
/** The memory per peer, including what other peers store about it. */
const BYTES = {
  peer: 9e3,
  /** The bytes for each record in the peer's view. */
  record: 90,
  /** What a peer that is not lean needs in addition, for itself and for each record in its view. */
  annex: 10e3,
  annexRecord: 40,
  /** `upgrade` is the number of bytes for each upgrade. `panel` is the number of bytes per panel for each record in the view. */
  upgrade: 4e3,
  panel: 150,
  absence: 20e3,
  /** The bytes for each roster that the peer has from the start, and for each roster that it receives during the run. */
  roster: 0.5,
  received: 350
}
/**
 * Each event leaves `GARBAGE_BYTES` of garbage. A full garbage collection starts when the heap reaches `FIRST_GC_BYTES`
 * (`node/cli/sim-launcher.ts`), or has grown by the fraction `GROWTH` of its live size (`optimizing.ts`).
 */
const GARBAGE_BYTES = 170
const FIRST_GC_BYTES = 128e6
const GROWTH = 0.8

const HOUR_MS = 3_600_000
/** The number of pieces in the bundles with which `EVENTS.upgrade` was measured. */
const USUAL_PIECES = 4
/** Panels beyond this number cost nothing extra, because all panels share the same space in a view. */
const MOST_PANELS = 3

export interface Estimate {
  peers: number
  /** The total CPU time, and the part of it that is spent forming the fleet. */
  seconds: number
  startSeconds: number
  bytes: number
}

/** Counts the panels in a schedule. A panel is a set of peers that other peers wait for: the canaries, a wave or a domain. */
function countPanels(when: Condition): number {
  if (!dependsOnPeers(when)) return 0
  return Math.min(MOST_PANELS, Math.max(1, [...conditionsOf(when)].flatMap(filtersOf).length))
}

export function estimateRun(scenario: Scenario): Estimate {
  const { peers, groupSize, actions, faults, calls, writesPerSecond, idleMs, limits, bandwidth } = scenario
  const made = actions.filter(isUpgrade).slice(1)
  const panels = made.reduce((sum, { schedule }) => sum + countPanels(combinedCondition(schedule)), 0)
  const groups = groupSize > 0 ? peers / groupSize : 0
  const endMs = Math.min(expectedEndMs(scenario), scenario.durationMs) + idleMs
  const { onMs, sessions } = presenceUntil(scenario, endMs)
  const isFormed = scenario.start === 'formed'
  const started = isFormed ? 0 : EVENTS.join + groups * EVENTS.roster
  const pieces = made.reduce((sum, one) => sum + Math.max(0, one.pieces - USUAL_PIECES), 0)
  const isLimited = bandwidth.length > 0 || scenario.inventory?.rows.some((one) => one.upBytesPerMs !== null) === true
  const queued = EVENTS.queuedPiece * Math.min(MAX_FACTOR, Math.max(1, peers / CACHED_TRANSFERS) ** TRANSFER_EXPONENT)
  const fetched = pieces * (isLimited ? queued : EVENTS.piece)
  const upgraded = made.length * (EVENTS.upgrade + (groups > 0 ? EVENTS.permit : 0)) + fetched
  const viewed = Math.min(limits.view ?? DEFAULT_LIMITS.view, peers)
  const judged = panels * (EVENTS.panel + (onMs / HOUR_MS) * EVENTS.panelHour)
  const comparedUs = viewed * RECORD_US * Math.max(1, peers / CACHED_RECORDS) ** RECORD_EXPONENT
  const eventUs = EVENT_US * Math.max(1, peers / CACHED_PEERS) ** EVENT_EXPONENT
  const secondsOf = (each: number) => (peers * each * eventUs) / 1e6
  const absences = faults.filter(({ what }) => what === 'crash' || what === 'depart').length / peers + sessions
  const splits = faults.filter(({ what }) => what === 'partition').length
  const rested = (onMs / HOUR_MS) * EVENTS.hour
  // Convert to the equivalent number of ordinary events.
  const judgedEvents = judged * (1 + comparedUs / eventUs)
  const events = started + upgraded + judgedEvents + rested + absences * EVENTS.absence + splits * EVENTS.partition
  const called =
    ((endMs / 1000) * (Math.min(calls.perSecond, MOST_SIMULATED) * CALL_US + writesPerSecond * WRITE_US)) / 1e6
  const rosters = groups * (isFormed ? BYTES.roster : BYTES.received)
  const upgrades = made.length * BYTES.upgrade + panels * viewed * BYTES.panel
  const annexes = scenario.isLean === true ? 0 : BYTES.annex + viewed * BYTES.annexRecord
  const used = peers * (BYTES.peer + viewed * BYTES.record + annexes + rosters + upgrades + absences * BYTES.absence)
  const left = Math.min(peers * events * GARBAGE_BYTES, Math.max(FIRST_GC_BYTES - used, used * GROWTH))
  return {
    peers,
    seconds: secondsOf(events) + called,
    startSeconds: secondsOf(started),
    bytes: BARE_BYTES + used + left
  }
}

export interface Resources {
  /** The number of concurrent runs. */
  jobs: number
  memoryBytes: number
}

const QUIET_SECONDS = 60
const QUIET_SHARE = 1 / 3
/** A run always needs at least this fraction of its estimated memory. */
const LEAST = 1 / 3
/** A fleet size that is large enough for most purposes. */
const ENOUGH = 10_000

/** Returns a warning if the runs will be long or large, and undefined otherwise. @throws Refusal Usage if there is not enough memory */
export function checkResources(runs: readonly Estimate[], { jobs, memoryBytes }: Resources): string | undefined {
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
  const fewer = isForming ? `use --set start=formed, or ${lower}` : lower
  if (bytes * LEAST > memoryBytes)
    throw new Refusal(
      'Usage',
      `${peers} need about ${formatGb(bytes)} of memory, but only ${formatGb(memoryBytes)} is available; ${fewer}`
    )
  const hints = [
    ...(bytes > memoryBytes
      ? [`only ${formatGb(memoryBytes)} is available, so the simulation may fail; ${fewer}`]
      : []),
    ...(isForming ? ['most of this time is spent forming the fleet; use --set start=formed to skip this step'] : []),
    ...(largest.peers >= 2 * ENOUGH
      ? [`--peers ${ENOUGH} is enough for most purposes; see docs/reference/simulator.md, "Which size is enough"`]
      : [])
  ]
  return [`${peers} take about ${formatDuration(seconds * 1000)} and ${formatGb(bytes)} of memory`, ...hints].join(
    '\n  '
  )
}

/** Returns the machine's memory, or the container's limit if that is lower, in bytes. */
export function availableMemory(): number {
  const constrained = process.constrainedMemory()
  return constrained > 0 ? Math.min(constrained, totalmem()) : totalmem()
}

const formatGb = (bytes: number): string => `${(bytes / 1e9).toFixed(1)} GB`
