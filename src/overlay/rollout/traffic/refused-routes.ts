/**
 * Detects writes that the canary refuses with a 4xx status although the old version accepts them (SPEC S65). A 4xx status is usually
 * the client's fault, so the canary asks for confirmation. It publishes the routes that it refuses, and a host on an older version
 * responds with those on which it still accepts writes.
 */
import type { Worse } from '../../../schedule/schedule.ts'
import { type CallCounts, failsMore } from '../../../schedule/traffic-comparison.ts'
import { countByStatus, type Refusals } from '../../protocol/route-window.ts'
import { MAX_LISTED_ROUTES, type RouteFindings } from '../../protocol/traffic-report.ts'
import type { RouteIds } from './route-names.ts'
import {
  type CountedRoute,
  countOwnSuccesses,
  LEAST_FAILURES,
  LEAST_SUCCESSES,
  type RouteTable,
  type Streak,
  successesIn
} from './route-table.ts'

/**
 * An older host confirms a route once it has accepted this many more writes than it has refused. With fewer, the canary may have seen
 * only one client whose login has expired.
 */
const LEAST_ACCEPTED = 5

/** Returns the writes before the upgrade, with the refused ones as `failed`. */
export const countEarlierWrites = ({ before, refusedBefore = 0 }: CountedRoute): CallCounts => ({
  calls: successesIn(before) + refusedBefore,
  failed: refusedBefore
})

/** Whether a route accepted writes before the upgrade, and has refused all of them at this version. */
export function isAlwaysRefused(one: CountedRoute, limits: Worse): boolean {
  const count = one.refused?.count ?? 0
  if (count < LEAST_FAILURES || one.streak !== undefined) return false
  if (countOwnSuccesses(one) > 0 || successesIn(one.before) < LEAST_SUCCESSES) return false
  return failsMore({ calls: count, failed: count }, countEarlierWrites(one), limits)
}

/** Returns the ids of the routes that newer hosts refuse, and that have succeeded on this host since those hosts upgraded. */
export function listAccepted({ routes }: RouteTable, newer: readonly RouteFindings[], ids: RouteIds): string[] {
  const asked = new Set(newer.flatMap(({ refusedIds = [] }) => refusedIds))
  if (asked.size === 0) return []
  const writes = routes.filter(({ route, lead = 0 }) => lead >= LEAST_ACCEPTED && !route.startsWith('GET '))
  const accepted = new Set(writes.map(({ route }) => ids.identify(route)))
  return [...asked]
    .filter((id) => accepted.has(id))
    .sort()
    .slice(0, MAX_LISTED_ROUTES)
}

function describeRefusals(refusals: Refusals): string {
  const { count, status } = refusals
  const alike = countByStatus(refusals)[status]!
  if (alike === count) return `refused with status ${status}`
  return `${alike} refused with status ${status} and ${count - alike} with another 4xx status`
}

/** @param at the Unix time in milliseconds */
export function toStreak({ refused }: CountedRoute, at: number): Streak {
  const { count } = refused!
  const fault = `${describeRefusals(refused!)}, although the old version still accepts them`
  return { calls: count, failed: count, after: 0, firstAt: at, lastAt: at, fault, isRefusal: true }
}
