/**
 * How long a scenario takes in virtual time, by its actions, faults and schedules (SPEC M35). For estimates, and rough: what others do may
 * hold an upgrade up for longer. When a run is given up is in `fleet/patience.ts`.
 */

import { SETTLE_MS } from '../../src/schedule/peer-sample.ts'
import { type Condition, combinedCondition } from '../../src/schedule/schedule.ts'
import { windowAt } from '../../src/schedule/window.ts'
import { OnlineSessions } from '../network/online-times.ts'
import type { Scenario } from '../scenario.ts'
import { schedulesOf, type UpgradeAction } from '../scenario.ts'

/** What never happens by itself needs no time: an operator does it, or the run ends. */
const finite = (ms: number): number => (ms === Number.POSITIVE_INFINITY ? 0 : ms)

/** So many peers are looked at for the times of all. */
const SAMPLED = 500

export interface Presence {
  /** How long a peer is on until a moment, ms, and in how many sessions: means over the fleet. 0 sessions: it is always on. */
  onMs: number
  sessions: number
  /** When the last peer has been on at that moment or later, virtual ms. */
  allSeenMs: number
}

export function presenceUntil(scenario: Scenario, untilMs: number): Presence {
  const { peers } = scenario
  const times = new OnlineSessions(scenario)
  const count = Math.min(peers, SAMPLED)
  const sum = { onMs: 0, sessions: 0, allSeenMs: untilMs }
  for (let sample = 0; sample < count; sample++) {
    const node = Math.floor((sample * peers) / count)
    let session = times.after(node, 0)
    if (session === undefined) sum.onMs += untilMs
    while (session !== undefined && session.fromMs <= untilMs) {
      sum.sessions += 1
      sum.onMs += Math.min(session.toMs, untilMs) - Math.max(session.fromMs, 0)
      if (session.toMs > untilMs) break
      session = times.after(node, session.toMs)
    }
    sum.allSeenMs = Math.max(sum.allSeenMs, session?.fromMs ?? 0)
  }
  return { onMs: sum.onMs / count, sessions: sum.sessions / count, allSeenMs: sum.allSeenMs }
}

/** When a scenario has come to its end if nothing holds it up: its last action or fault, and all that schedules take. */
export function expectedEndMs(scenario: Scenario): number {
  const { actions, faults, lateMs } = scenario
  let lastMs = lateMs
  for (const { atMs } of faults) lastMs = Math.max(lastMs, atMs)
  let longestMs = 0
  for (const one of actions) {
    lastMs = Math.max(lastMs, one.atMs)
    if (one.what === 'upgrade') longestMs += finite(longestOf(one, scenario))
  }
  // Peers that are off by then upgrade when they come back.
  return presenceUntil(scenario, lastMs + longestMs).allSeenMs
}

/** Until the last peer goes; members of a group then go one after another. */
function longestOf(one: UpgradeAction, { startsAtMs, groupSize, unavailable }: Scenario): number {
  const waitMs = Math.max(
    ...schedulesOf(one).map((schedule) => lastOf(combinedCondition(schedule), startsAtMs + one.atMs))
  )
  const [, slowMs] = one.effort?.times?.transform?.findLast(([share]) => share < 1) ?? [0, 0]
  return waitMs + Math.max(1, groupSize / Math.min(unavailable, groupSize || 1)) * slowMs
}

/** When the last peer goes if no other fails, ms from now; Infinity: it never does by itself. */
function lastOf(when: Condition, now: number): number {
  switch (when.kind) {
    case 'never':
    case 'manual':
      return Number.POSITIVE_INFINITY
    case 'any':
      return Math.min(...when.of.map((one) => lastOf(one, now)))
    case 'all':
      return Math.max(0, ...when.of.map((one) => lastOf(one, now)))
    case 'sequence':
      return when.of.reduce((sum, one) => sum + lastOf(one, now + sum), 0)
    case 'byClass':
      return Math.max(...[...Object.values(when.classes), when.otherwise].map((one) => lastOf(one, now)))
    case 'after':
      return when.delayMs
    case 'at':
      return Math.max(0, when.timeMs - now)
    case 'gradual':
      return when.overMs
    case 'random':
      return when.withinMs
    case 'quiet':
      return when.forMs
    case 'window':
      return windowAt(when, now).isOpen ? 0 : untilItTurns(when, now)
    case 'not':
      return when.of.kind === 'window' ? untilItTurns(when.of, now) : 0
    case 'canary':
      return SETTLE_MS + when.soakMs
    case 'waves':
      return SETTLE_MS + when.everyMs * (when.ends.length - 1)
    case 'domains':
      return SETTLE_MS + when.everyMs * when.order.length
    default:
      return 0
  }
}

/** Until it opens; of one that is open, until it closes. */
function untilItTurns(window: Parameters<typeof windowAt>[0], now: number): number {
  const { untilMs } = windowAt(window, now)
  return untilMs === Number.POSITIVE_INFINITY ? 0 : untilMs - now
}
