/** Decides whether a host has got worse with its new secrets, by the tests that a guard applies to a canary (SPEC C68). */

import { formatCount } from '../../../../src/format.ts'
import { addResponses } from '../../../../src/overlay/rollout/traffic/client-errors.ts'
import type { Worse } from '../../../../src/schedule/schedule.ts'
import {
  type CallCounts,
  DEFAULT_WORSE,
  deviation,
  exceedsLimits,
  failsMore,
  mostlyFails
} from '../../../../src/schedule/traffic-comparison.ts'
import { findCase } from '../../../peer/status/health/fleet-health.ts'
import { findFrontPageFault, listWorkers } from '../../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../../peer/status/report/status.ts'

/** With fewer real requests, a host does not vouch for the file. */
export const ENOUGH_REQUESTS = 16
/** It stands for the figures of a service that worked, if the real ones are too few, or a faulty file has spoiled them. */
export const FLAWLESS: CallCounts = { calls: DEFAULT_WORSE.calls, failed: 0 }
/** A guard can wait for stronger evidence, but a watch has to end. Chance alone exceeds this deviation in one of 160 watches. */
const LIKELY = { deviation: 2.5, failed: 3 }

/** `calls` includes the `probes` of the health path, as the figures of a guard do. */
export interface Requests extends CallCounts {
  probes: number
  failedProbes: number
  /** The responses with a 4xx status. */
  rejected: number
}

export const NO_REQUESTS: Requests = { calls: 0, failed: 0, probes: 0, failedProbes: 0, rejected: 0 }

/** A service on one host at one moment. */
export interface Reading {
  peer: PeerStatus
  /** The sentence for each part of the service that does not work. */
  faults: ReadonlyMap<string, string>
  recent: CallCounts
  /** The requests since the peer started. They are undefined if the status is that of another peer. */
  totals: Requests | undefined
  /** Set for a baseline whose file an interrupted command has left without a verdict. It excuses nothing. */
  isOnTrial?: true
}

/**
 * - `passed`: Enough requests have shown that the file works.
 * - `untested`: Nothing has got worse, but that proves little.
 * - `failing`: The service fails, as it did before.
 * - `unobserved`: The watch could not be completed.
 */
export interface Verdict {
  kind: 'passed' | 'untested' | 'failing' | 'worse' | 'unobserved'
  reason: string
  /** Set if the service had faults before, and the file has cured none of them. */
  hasCuredNothing?: boolean
}

export const isHarmless = ({ kind }: Verdict): boolean => kind === 'passed' || kind === 'untested'

export const countReal = ({ calls, probes }: Requests): number => calls - probes

export const addRequests = (a: Requests, b: Partial<Requests>, factor = 1): Requests => ({
  calls: a.calls + factor * (b.calls ?? 0),
  failed: a.failed + factor * (b.failed ?? 0),
  probes: a.probes + factor * (b.probes ?? 0),
  failedProbes: a.failedProbes + factor * (b.failedProbes ?? 0),
  rejected: a.rejected + factor * (b.rejected ?? 0)
})

export const PROCESS = 'process'
const FRONT_PAGE = 'front page'

function listFaults(peer: PeerStatus, object: string): Map<string, string> {
  const faults = new Map<string, string>()
  const found = findCase(peer, object, peer.objects[object]!)
  if (found?.symptom === 'down') faults.set(PROCESS, `it ${found.reason}`)
  const page = findFrontPageFault(peer, object)
  if (page !== undefined) faults.set(FRONT_PAGE, page)
  // The field `fault` outlasts a repair by a minute.
  for (const { name, state, fault } of listWorkers(peer, object))
    if (state === 'crashing') faults.set(`worker ${name}`, `the worker ${name} keeps crashing: ${fault}`)
  return faults
}

/** Returns undefined if the status has no current record of the service on that peer. */
export function readService({ peers, served }: Status, id: string, object: string): Reading | undefined {
  const peer = peers.find((one) => one.peer === id && !one.missed)
  if (peer?.objects[object] === undefined) return undefined
  const counts = peer.self ? served.filter((one) => one.object === object) : undefined
  const totals = counts?.reduce((sum: Requests, one) => addRequests(sum, one), NO_REQUESTS)
  return { peer, faults: listFaults(peer, object), recent: peer.traffic[object]?.recent ?? NO_REQUESTS, totals }
}

const mostlySucceeds = ({ calls, failed }: CallCounts): boolean => 2 * failed <= calls

export const isWorking = ({ faults, recent }: Reading): boolean => faults.size === 0 && mostlySucceeds(recent)

/** A service that was down had nothing to lose. */
export function findNewFault(before: Reading, now: Reading): string | undefined {
  if (before.faults.has(PROCESS)) return undefined
  return [...now.faults].find(([part]) => !before.faults.has(part))?.[1]
}

const describeFailures = ({ calls, failed }: CallCounts): string =>
  `${failed} of ${formatCount(calls, 'request')} failed`

function hasRejectionJumped({ totals }: Reading, requests: Requests): boolean {
  const rejections = (some: Requests): CallCounts => ({ calls: countReal(some), failed: some.rejected })
  return addResponses(undefined, { ...rejections(requests), ms: 0 }, totals && rejections(totals), 0).hasJumped
}

export interface Comparison {
  before: Reading
  now: Reading
  /** The requests since the restart. Without them, only the figures that the host has gossiped are known. */
  requests: Requests | undefined
  limits: Worse
}

/** Returns the evidence against the file that needs no further watching. */
export function findWorsening({ before, now, requests, limits }: Comparison): string | undefined {
  const fault = findNewFault(before, now)
  if (fault !== undefined || before.faults.has(PROCESS)) return fault
  const counts = requests ?? now.recent
  if (failsMore(counts, before.recent, limits)) return describeFailures(counts)
  if (mostlyFails(counts) && exceedsLimits(counts, before.recent, limits)) return describeFailures(counts)
  if (requests === undefined || !hasRejectionJumped(before, requests)) return undefined
  return `${requests.rejected} of ${formatCount(countReal(requests), 'request')} got a 4xx status`
}

function isLikelyWorse({ before: { faults, recent }, requests = NO_REQUESTS, limits }: Comparison): boolean {
  if (faults.has(PROCESS) || requests.failed < LIKELY.failed) return false
  const baseline = recent.failed === 0 && recent.calls < FLAWLESS.calls ? FLAWLESS : recent
  return exceedsLimits(requests, baseline, limits) && deviation(requests, baseline) > LIKELY.deviation
}

/** Judges a host at the end of its watch. */
export function conclude(comparison: Comparison): Verdict {
  const worsening = findWorsening(comparison)
  if (worsening !== undefined) return { kind: 'worse', reason: worsening }
  const { before, now, requests, limits } = comparison
  const real = countReal(requests ?? NO_REQUESTS)
  // A guard would wait for more requests, but these are no success, and a return can be reversed.
  if (requests !== undefined && 2 * (requests.failed - requests.failedProbes) > real) {
    const isNew = !before.faults.has(PROCESS) && exceedsLimits(requests, before.recent, limits)
    return { kind: isNew ? 'worse' : 'failing', reason: describeFailures(requests) }
  }
  if (isLikelyWorse(comparison)) return { kind: 'worse', reason: describeFailures(requests!) }
  const outage = now.faults.get(PROCESS) ?? now.faults.get(FRONT_PAGE)
  if (outage !== undefined) return { kind: 'failing', reason: outage }
  const [fault] = now.faults.values()
  const hasCuredNothing =
    mostlySucceeds(before.recent) && [...before.faults.keys()].every((part) => now.faults.has(part))
  if (fault !== undefined) return { kind: 'untested', reason: `as before, ${fault}`, hasCuredNothing }
  if (requests === undefined) return { kind: 'untested', reason: 'its requests could not be counted from this machine' }
  if (real === 0) return { kind: 'untested', reason: 'no real request has tested it' }
  if (exceedsLimits(requests, NO_REQUESTS, limits)) return { kind: 'untested', reason: describeFailures(requests) }
  return {
    kind: real < ENOUGH_REQUESTS ? 'untested' : 'passed',
    reason: `tested by ${formatCount(real, 'real request')}`
  }
}
