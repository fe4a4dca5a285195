/**
 * Decides when to abandon a run. A fixed time limit cannot be derived from a scenario, because groups that upgrade
 * one by one may take arbitrarily long. A run without a `duration` is therefore abandoned when no peer has made progress for
 * longer than any wait that the scenario can cause.
 */

import { type Condition, childrenOf, combinedCondition, conditionsOf } from '../../src/schedule/schedule.ts'
import { windowAt } from '../../src/schedule/window.ts'
import { MIN_SEGMENTS, SEGMENT_BYTES } from '../network/congestion-window.ts'
import { type Fault, isRehearsed, isUpgrade, type Scenario, schedulesOf, type UpgradeAction } from '../scenario.ts'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
/** The time that gossip may need in a large fleet to tell a peer about the progress of the other peers. */
const SLACK_MS = 2 * HOUR_MS
/**
 * A margin that is added to the whole days for which a peer is offline. A peer may be online early on one day and late on
 * another, or it may be online when no other peer is.
 */
const BETWEEN_SESSIONS_MS = 2 * DAY_MS
const WEEK = [0, 1, 2, 3, 4, 5, 6]
/** The number of consecutive windows that are examined to find the longest gap. */
const WINDOWS = 60
/** A safety factor for download times. A piece may be queued behind other pieces, or be requested again if its source goes down. */
const FETCHES = 10

/** Returns the longest time for which a healthy fleet may show no progress. */
export function patienceMs(scenario: Scenario): number {
  const upgrades = scenario.actions.filter(isUpgrade)
  // A rehearsal repeats each step of the installation at most twice.
  const quietMs = upgrades.map(
    (one) => scheduleMs(one, scenario) + installMs(one, scenario) * (isRehearsed(one) ? 3 : 1)
  )
  return SLACK_MS + Math.max(0, ...quietMs) + longestOff(scenario)
}

/** Returns the longest gap between two sessions of a peer in milliseconds: at least a weekend, or 0 if all peers are always online. */
function longestOff({ online, inventory }: Scenario): number {
  let longest = 0
  const times = [...online.map((one) => one.times), ...(inventory?.rows.map((row) => row.online) ?? [])]
  for (const days of new Set(times.flatMap((one) => (one === null ? [] : [one.days.join()])))) {
    const isOn = (day: number) => days.includes(String(day % 7))
    const off = WEEK.map((day) => WEEK.findIndex((more) => isOn(day + more)))
    longest = Math.max(longest, BETWEEN_SESSIONS_MS + Math.max(2, ...off) * DAY_MS)
  }
  return longest
}

/** Returns the virtual time at which all actions and faults have ended. A lack of progress is measured only from that time onward. */
export function lastsUntilMs({ actions, faults, lateMs }: Pick<Scenario, 'actions' | 'faults' | 'lateMs'>): number {
  let lastMs = lateMs
  for (const fault of faults) lastMs = Math.max(lastMs, fault.atMs + lengthOf(fault))
  for (const one of actions) lastMs = Math.max(lastMs, one.atMs + ('lastsMs' in one ? one.lastsMs : 0))
  return lastMs
}

const lengthOf = (fault: Fault): number => ('downMs' in fault ? fault.downMs : 'forMs' in fault ? fault.forMs : 0)

/** Returns the time that the slowest peer needs to fetch the bundle and to run the transform function and the other host commands. */
function installMs({ effort, pieces, pieceBytes = 0, server, migrateOnce }: UpgradeAction, scenario: Scenario): number {
  const { bandwidth, faults, host, servers } = scenario
  const slow = faults.reduce((most, one) => (one.what === 'slow' ? Math.max(most, one.factor) : most), 1)
  const usual = Object.values(host.durationsMs).reduce((sum, [, most]) => sum + most, 0)
  const own = Object.values(effort?.times ?? {}).reduce((sum, curve) => sum + curve.at(-1)![1], 0)
  const slowest = Math.min(
    lossyBytesPerMs(scenario),
    ...bandwidth.flatMap((one) => [one.upBytesPerMs, one.downBytesPerMs])
  )
  const readyMs = (servers?.catchUpMs[1] ?? 0) + Math.max(0, ...Object.values(server?.minReady ?? {}))
  return (usual + own) * slow + (migrateOnce?.durationMs ?? 0) + readyMs + (FETCHES * pieces * pieceBytes) / slowest
}

/** Returns the lowest rate to which packet loss can slow a connection. */
function lossyBytesPerMs({ network, places }: Scenario): number {
  if (!network.packetLoss) return Number.POSITIVE_INFINITY
  const delayMs = places === null ? network.delayMs : Math.max(...places.delaysMs.map((row) => Math.max(...row)))
  return (MIN_SEGMENTS * SEGMENT_BYTES) / (2 * delayMs + network.jitterMs)
}

function scheduleMs(upgrade: UpgradeAction, { startsAtMs, calls }: Scenario): number {
  const since = startsAtMs + upgrade.atMs
  const changes = new Set(calls.overDay?.map(([, factor]) => factor)).size > 1
  return Math.max(...schedulesOf(upgrade).map((one) => conditionMs(combinedCondition(one), since, changes)))
}

/** Returns the sum of all waiting times in a condition. @param changes whether the load varies over the day */
function conditionMs(when: Condition, fromMs: number, changes: boolean): number {
  let sumMs = 0
  for (const one of conditionsOf(when)) {
    if (one.kind === 'quiet' && changes) sumMs += DAY_MS + one.forMs
    else if (one.kind === 'window') sumMs += longestWait(one, fromMs)
    else if (one.kind === 'at') sumMs += Math.max(0, one.timeMs - fromMs)
    else if (childrenOf(one).length === 0) sumMs += timesOf(one)
  }
  return sumMs
}

/** Returns the sum of a condition's durations. They apply once per wave or domain. */
function timesOf(one: Condition): number {
  const steps = one.kind === 'waves' ? one.ends.length : one.kind === 'domains' ? one.order.length : 1
  const own = Object.entries(one).reduce((sum, [name, ms]) => sum + (name.endsWith('Ms') ? Number(ms) : 0), 0)
  return own * steps
}

/** Returns the longest time for which the window stays open or closed. A schedule may wait for either change. */
function longestWait(window: Extract<Condition, { kind: 'window' }>, fromMs: number): number {
  let longestMs = 0
  for (let at = fromMs, seen = 0; seen < WINDOWS; seen++) {
    const { untilMs } = windowAt(window, at)
    if (untilMs === Number.POSITIVE_INFINITY) break
    longestMs = Math.max(longestMs, untilMs - at)
    at = untilMs
  }
  return longestMs
}
