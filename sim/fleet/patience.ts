/**
 * When a run is given up (SPEC M72). No limit follows from a scenario: groups that upgrade one by one may take as long as they like, while
 * they go on. So a run without a duration is given up after a time in which no peer got any further: longer than anything that the
 * scenario makes peers wait for.
 */

import { type Condition, childrenOf, combinedCondition, conditionsOf } from '../../src/schedule/schedule.ts'
import { windowAt } from '../../src/schedule/window.ts'
import type { Fault, Scenario } from '../scenario.ts'
import { schedulesOf, type UpgradeAction } from '../scenario.ts'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
/** What gossip and the views of a large fleet take to tell a peer that the others have gone on. */
const SLACK_MS = 2 * HOUR_MS
/** Besides whole days off: a peer may be on at the beginning of one day and at the end of another, and meet no other in a session. */
const BETWEEN_SESSIONS_MS = 2 * DAY_MS
const WEEK = [0, 1, 2, 3, 4, 5, 6]
/** Windows that are looked at for the longest time between two. */
const WINDOWS = 60
/** A piece may wait for others on a line, and is requested again when a source goes. */
const FETCHES = 10

/** The longest time in which a fleet that goes on may show no progress, ms. */
export function patienceMs(scenario: Scenario): number {
  const upgrades = scenario.actions.filter((one): one is UpgradeAction => one.what === 'upgrade')
  const quietMs = upgrades.map((one) => scheduleMs(one, scenario) + installMs(one, scenario))
  return SLACK_MS + Math.max(0, ...quietMs) + longestOff(scenario)
}

/** The longest time from one session of a peer to its next, ms; at least a weekend, 0 if all are always on. */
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

/** When all that the scenario does to the fleet has ended, virtual ms: waiting counts from then on. */
export function lastsUntilMs({ actions, faults, lateMs }: Pick<Scenario, 'actions' | 'faults' | 'lateMs'>): number {
  let lastMs = lateMs
  for (const fault of faults) lastMs = Math.max(lastMs, fault.atMs + lengthOf(fault))
  for (const one of actions) lastMs = Math.max(lastMs, one.atMs + ('lastsMs' in one ? one.lastsMs : 0))
  return lastMs
}

const lengthOf = (fault: Fault): number => ('downMs' in fault ? fault.downMs : 'forMs' in fault ? fault.forMs : 0)

/** Bundle, transform and the other commands on the slowest peer. */
function installMs(
  { effort, pieces, pieceBytes = 0 }: UpgradeAction,
  { bandwidth, faults, host, servers }: Scenario
): number {
  const slow = faults.reduce((most, one) => (one.what === 'slow' ? Math.max(most, one.factor) : most), 1)
  const usual = Object.values(host.durationsMs).reduce((sum, [, most]) => sum + most, 0)
  const own = Object.values(effort?.times ?? {}).reduce((sum, curve) => sum + curve.at(-1)![1], 0)
  const slowest = Math.min(...bandwidth.flatMap((one) => [one.upBytesPerMs, one.downBytesPerMs]))
  return (usual + own) * slow + (servers?.catchUpMs[1] ?? 0) + (FETCHES * pieces * pieceBytes) / slowest
}

function scheduleMs(upgrade: UpgradeAction, { startsAtMs, calls }: Scenario): number {
  const since = startsAtMs + upgrade.atMs
  const changes = new Set(calls.overDay?.map(([, factor]) => factor)).size > 1
  return Math.max(...schedulesOf(upgrade).map((one) => conditionMs(combinedCondition(one), since, changes)))
}

/** All times of a condition, one after another. @param changes whether the load changes over the day */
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

/** Waves and domains take their time once each. */
function timesOf(one: Condition): number {
  const steps = one.kind === 'waves' ? one.ends.length : one.kind === 'domains' ? one.order.length : 1
  const own = Object.entries(one).reduce((sum, [name, ms]) => sum + (name.endsWith('Ms') ? Number(ms) : 0), 0)
  return own * steps
}

/** The longest time from the end of a window to the beginning of the next; a schedule may wait for either. */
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
