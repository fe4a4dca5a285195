/**
 * Roughly predicts a scenario's length in virtual time from its actions, faults and schedules. The result is used
 * only for estimates, because other peers may delay an upgrade further. `fleet/patience.ts` decides when a run is abandoned.
 */

import { rulesOf } from '../../src/schedule/leaf-conditions.ts'
import { type Condition, combinedCondition } from '../../src/schedule/schedule.ts'
import { untilItTurns } from '../../src/schedule/window.ts'
import { OnlineSessions } from '../network/online-times.ts'
import { type Scenario, schedulesOf, type UpgradeAction } from '../scenario.ts'

/** Counts an endless wait as 0, because either an operator ends it or the run stops. */
const finite = (ms: number): number => (ms === Number.POSITIVE_INFINITY ? 0 : ms)

/** The number of peers whose online hours are sampled. */
const SAMPLED = 500

export interface OnlineEstimate {
  /** The mean time that a peer is online, and the mean number of its sessions. A peer that is always online has 0 sessions. */
  onMs: number
  sessions: number
  /** The virtual time by which every peer has been online at least once, counting from `untilMs`. */
  allSeenMs: number
}

export function presenceUntil(scenario: Scenario, untilMs: number): OnlineEstimate {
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

/** Returns when a scenario ends if nothing delays it: the time of its last action or fault, plus the duration of all schedules. */
export function expectedEndMs(scenario: Scenario): number {
  const { actions, faults, lateMs } = scenario
  let lastMs = lateMs
  for (const { atMs } of faults) lastMs = Math.max(lastMs, atMs)
  let longestMs = 0
  for (const one of actions) {
    lastMs = Math.max(lastMs, one.atMs)
    if (one.what === 'upgrade') longestMs += finite(longestOf(one, scenario))
  }
  // Peers that are offline at that time upgrade when they come back.
  return presenceUntil(scenario, lastMs + longestMs).allSeenMs
}

/**
 * Returns the duration of an upgrade: the wait until the last peer may start, plus the time that a group's members need to
 * upgrade in turn.
 */
function longestOf(one: UpgradeAction, { startsAtMs, groupSize, unavailable }: Scenario): number {
  const waitMs = Math.max(
    ...schedulesOf(one).map((schedule) => lastOf(combinedCondition(schedule), startsAtMs + one.atMs))
  )
  const [, slowMs] = one.effort?.times?.transform?.findLast(([share]) => share < 1) ?? [0, 0]
  const { firstMs = 0, othersMs = 0 } = (groupSize > 1 && one.server?.minReady) || {}
  const turns = Math.max(1, groupSize / Math.min(unavailable, groupSize || 1))
  return waitMs + turns * slowMs + firstMs + (turns - 1) * othersMs
}

/** Returns the milliseconds until the last peer may start if nothing fails, or Infinity if that requires an operator. */
function lastOf(when: Condition, now: number): number {
  switch (when.kind) {
    case 'any':
      return Math.min(...when.of.map((one) => lastOf(one, now)))
    case 'all':
      return Math.max(0, ...when.of.map((one) => lastOf(one, now)))
    case 'sequence':
      return when.of.reduce((sum, one) => sum + lastOf(one, now + sum), 0)
    case 'byClass':
      return Math.max(...[...Object.values(when.classes), when.otherwise].map((one) => lastOf(one, now)))
    case 'not':
      return when.of.kind === 'window' ? untilItTurns(when.of, now) : 0
    case 'unknown':
      return 0
    default:
      return rulesOf(when).expectedMs(when, now)
  }
}
