/** Reads from a host's record and traffic report how a version fares there (SPEC L52). Peers and commands read them alike. */

import type { VersionState } from '../../schedule/peer-sample.ts'
import type { Slower } from '../../schedule/schedule.ts'
import { DECISIVE_FAILURES, failsMore, isSlower, mostlyFails } from '../../schedule/traffic-comparison.ts'
import type { BadRequests, HostEvidence } from '../../upgrade/standing/evidence.ts'
import type { ObjectRecord } from './record.ts'
import type { TrafficReport } from './traffic-report.ts'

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
  if (record.version < judged.version) return { peer, isReachable, state, isBusy: false }
  const { calls = 0, failed = 0 } = traffic?.recent ?? record.calls?.now ?? {}
  return {
    peer,
    isReachable,
    state,
    badRequests: findBadRequests(host, judged.slower),
    ...(traffic?.routeFindings?.broken && { hasBrokenRoute: true }),
    isBusy: calls - failed >= PROVING_SUCCESSES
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

type HostFigures = Pick<ObservedHost, 'record' | 'traffic'>

export const findBadRequests = (host: HostFigures, slower: Slower | undefined): BadRequests | undefined =>
  findErrors(host) ?? findSlowness(host.traffic, slower)

function findErrors({ record, traffic }: HostFigures): BadRequests | undefined {
  const now = traffic?.recent ?? record.calls?.now
  // Any visitor can cause a few failures.
  if (now === undefined || now.failed < DECISIVE_FAILURES) return undefined
  const before = traffic?.baseline ?? record.calls?.before
  const isWorse = before !== undefined && failsMore(now, before)
  if (!isWorse && !mostlyFails(now)) return undefined
  const { route, usual, hadWorked = false } = traffic ?? {}
  if (route !== undefined || usual === undefined) return { route, hadWorked }
  return { route, hadWorked: hadWorked || failsMore(now, usual) }
}

function findSlowness(traffic: TrafficReport | undefined, limits: Slower | undefined): BadRequests | undefined {
  if (limits === undefined || traffic?.baseline === undefined) return undefined
  const { recent, baseline, usual } = traffic
  if (!isSlower(recent, baseline, limits)) return undefined
  return { route: undefined, hadWorked: usual !== undefined && isSlower(recent, usual, limits) }
}
