/** Reads from a host's record and traffic report how a version fares there (SPEC L52). Peers and commands read them alike. */

import type { VersionState } from '../../schedule/peer-sample.ts'
import type { Slower } from '../../schedule/schedule.ts'
import {
  type CallCounts,
  DECISIVE_FAILURES,
  failsMore,
  failureRate,
  isSlower,
  mostlyFails
} from '../../schedule/traffic-comparison.ts'
import type { HostEvidence } from '../../upgrade/standing/evidence.ts'
import type { TrafficReport } from './traffic-report.ts'
import type { ObjectRecord } from './version-vector.ts'

/** `migrate` has no time limit, and no peer can tell a slow run from one that hangs. After this long, the operator may decide. */
const LONG_MIGRATION_MS = 10_000
/** This many successes show that requests work. */
const PROVING_SUCCESSES = 10
/** A process that has served this many requests has shown that its version can stay up. */
export const STEADY_REQUESTS = 100

export interface ObservedHost extends Pick<HostEvidence, 'peer' | 'isReachable'> {
  readonly record: ObjectRecord
  /** The host's state with respect to the version. */
  readonly state: VersionState
  readonly traffic: TrafficReport | undefined
}

export interface JudgedVersion {
  readonly version: number
  readonly isOfApplication: boolean
  /** The limit of its guard on latency, if there is one. */
  readonly slower?: Slower | undefined
}

/** Returns undefined if the host has not tried the version, or has left it. @param time the Unix time in milliseconds */
export function readHostEvidence(host: ObservedHost, judged: JudgedVersion, time: number): HostEvidence | undefined {
  const { peer, isReachable, record, traffic } = host
  const state = readState(host, judged, time)
  if (state === undefined) return undefined
  if (record.version < judged.version) return { peer, isReachable, state }
  return {
    peer,
    isReachable,
    state,
    hasBadRequests: hasBadRequests(host, judged.slower),
    hasBrokenRoute: traffic?.routeFindings?.broken !== undefined,
    failsMostRequests: failsMostRequests(traffic ?? { recent: record.calls?.now })
  }
}

function readState(
  { record, state }: ObservedHost,
  { version, isOfApplication }: JudgedVersion,
  time: number
): HostEvidence['state'] | undefined {
  if (record.version > version) return undefined
  if (state === 'failed') return 'failed'
  if (state === 'sick') return 'crashing'
  if (state === 'runs') return 'serving'
  return isOfApplication && isLongMigration(record, version, time) ? 'migrating' : undefined
}

/** A first installation runs `migrate` as a part of its start. */
export function isLongMigration(record: ObjectRecord, version: number, time: number): boolean {
  const { phase, target, since } = record
  if (target !== version || since === undefined) return false
  const isStarting = record.version === 0 && phase === 'proving'
  const isMigrating = isStarting || phase === 'transforming'
  return isMigrating && time - 1000 * since >= LONG_MIGRATION_MS
}

/** Whether these requests show that a version works. */
export const showWorking = ({ calls, failed }: CallCounts): boolean =>
  calls - failed >= PROVING_SUCCESSES && calls > 2 * failed

/**
 * Estimates from the published figures which requests a version has served while it worked best. The figures include
 * health checks, so only `served` limits how many of the successes were real requests.
 */
export function estimateRequests({
  served,
  recent,
  usual = recent
}: Pick<TrafficReport, 'served' | 'recent' | 'usual'>): CallCounts {
  const { calls, failed } = failureRate(usual) < failureRate(recent) && usual.calls > 0 ? usual : recent
  const successes = Math.max(0, Math.min(calls - failed, served - recent.failed))
  return { calls: Math.round(successes) + Math.round(failed), failed: Math.round(failed) }
}

export const hasWorkedBy = (traffic: TrafficReport): boolean =>
  traffic.hadWorked === true || showWorking(estimateRequests(traffic))

/** Whether a host has failed most of its requests on its version, and still fails some. */
export function failsMostRequests(figures: Partial<Record<'recent' | 'requests', CallCounts | undefined>>): boolean {
  const { recent, requests = recent } = figures
  return recent !== undefined && recent.failed >= DECISIVE_FAILURES && mostlyFails(requests!)
}

/** Whether more than a few requests fail or are too slow. */
export function hasBadRequests(host: Pick<ObservedHost, 'record' | 'traffic'>, slower: Slower | undefined): boolean {
  const { record, traffic } = host
  const now = traffic?.recent ?? record.calls?.now
  const before = traffic?.baseline ?? record.calls?.before
  if (now === undefined) return false
  if (mostlyFails(now) || failsMostRequests({ ...traffic })) return true
  if (before === undefined) return false
  // Any visitor can cause a few failures.
  if (now.failed >= DECISIVE_FAILURES && failsMore(now, before)) return true
  return slower !== undefined && isSlower(now, before, slower)
}
