/**
 * The history of one object's calls at one version, as plain data that the peer stores. It describes how the object
 * is doing now (`recentOf`), and how it usually does (`usualOf`). The usual figures become the baseline of the next version.
 *
 * - The recent calls are reset whenever new calls differ from them significantly, so hours of good calls never hide a fault.
 * - The usual calls exclude an ongoing incident, so that a peer can tell that its error rate has risen.
 */

import {
  type CallCounts,
  deviation,
  type Figures,
  failsMore,
  failureRate,
  isMuchSlower,
  isSlower,
  LEAST_BASELINE_CALLS,
  MANY_FAILED,
  MOST_WEIGHT,
  mostlyFails
} from '../../../schedule/traffic-comparison.ts'
import { addSamples, type CallSample, countTail, figuresOf, NO_CALLS, scaleSample } from '../../protocol/call-sample.ts'
import { entriesUnder, type Snapshot, TRAFFIC_KEYS } from '../../protocol/snapshot.ts'
import type { Baseline } from '../../protocol/traffic-report.ts'
import { type OldCodeWatch, watchOldCode } from '../applications/old-code.ts'
import { type ClientErrors, usualClientErrors } from './client-errors.ts'
import type { FailedRoutes } from './failed-routes.ts'
import type { RouteTable } from './route-table.ts'

const MINUTE_MS = 60_000
/** New calls are kept separate until there are this many, so that earlier calls do not dilute a change. */
const CHUNK_CALLS = 128
/**
 * Two rates count as different only if the difference exceeds both of these thresholds. The second threshold is high, because
 * the test is repeated for every window.
 */
const CHANGE_DIFFERENCE = 0.01
const CHANGE_DEVIATIONS = 5
/** Calls that are older than these limits lose weight, as long as at least `MOST_WEIGHT` calls remain. */
const RECENT_MS = 5 * MINUTE_MS
const USUAL_MS = 60 * MINUTE_MS
/**
 * A rise that ends within this time is part of the service's normal variation. A longer rise was an incident, and is excluded
 * from the baseline.
 */
const BURST_MS = MINUTE_MS

interface Period extends CallSample {
  readonly ms: number
}

/** All failed calls at one version, and how many of them were abandoned. */
export interface FailureKinds {
  readonly failed: number
  readonly abandoned: number
}

export interface TrafficHistory {
  /** The hash of the entry whose version served the calls. */
  readonly entry: string
  /** The number of calls, and how many of them were requests for the health path. */
  readonly served: number
  readonly probes?: number
  /** Requests are counted here only until they show that the version works (SPEC L52). */
  readonly requests: CallCounts
  readonly clientErrors?: ClientErrors
  readonly failureKinds?: FailureKinds
  /** A description of the last failure. */
  readonly fault: string | undefined
  /** The newest calls, which none of the other periods contains yet. */
  readonly chunk: Period
  /** The calls since the last change. */
  readonly level: Period
  /**
   * Whether `level` is the chunk in which a change was detected. It may contain calls from before the change, so the next chunk
   * replaces it.
   */
  readonly isMixed: boolean
  readonly usual: Period
  /** The calls since the object's failure rate or latency became worse than usual. */
  readonly rise: Period
  /** Present once the `migrateOnce` of a later release has begun. `before` and `last` are the usual and the recent calls of that moment. */
  readonly oldCode?: OldCodeWatch & { readonly before: Period; readonly last: CallCounts; readonly hasFailed: boolean }
  /** Only applications have the following four fields. */
  readonly routeTable?: RouteTable
  readonly failedRoutes?: FailedRoutes
  readonly incident?: Incident
  readonly alarmAge?: AlarmAge | undefined
}

/** An alarm about the failed requests of an application (`incident.ts`). */
interface Incident {
  /** It is `open` while routes that failed have not worked again. */
  readonly state: 'open' | 'uncertain' | 'recovered'
  /** The figures that raised the alarm. While the incident is open, reports use their counts instead of the recent ones. */
  readonly figures: { recent: Figures; usual?: Figures }
  /** The calls since the last failure. */
  readonly calm: Period
  /** How many of them were not health checks. It is missing in an alarm that upstart-peer 0.11.0 has stored. */
  readonly visits?: number
  /** Whether an older host was serving well at the last failure. */
  readonly hadWitness?: boolean | undefined
  /** The version's retry count as last seen while the incident was open, from which a new retry is detected. */
  readonly retries?: number | undefined
}

/** What has happened since an application's error rate raised an alarm (`brief-failures.ts`). */
export type AlarmAge =
  | { readonly isLasting: true }
  | {
      readonly isLasting: false
      readonly ms: number
      /** The calls since the alarm became older than a brief outage (`OUTAGE_MS`). */
      readonly later: CallCounts
    }

const NONE: Period = { ...NO_CALLS, ms: 0 }

export const emptyHistory = (entry: string): TrafficHistory => ({
  entry,
  served: 0,
  requests: { calls: 0, failed: 0 },
  fault: undefined,
  chunk: NONE,
  level: NONE,
  isMixed: false,
  usual: NONE,
  rise: NONE
})

const add = (a: Period, b: Period): Period => ({ ...addSamples(a, b), ms: a.ms + b.ms })

function fade(period: Period, keptMs: number): Period {
  const factor = Math.max(keptMs / period.ms, MOST_WEIGHT / period.calls)
  return factor >= 1 ? period : { ...scaleSample(period, factor), ms: period.ms * factor }
}

/** @param ms the length of the period in which the window's calls were made */
export function addWindow(history: TrafficHistory, window: CallSample, ms: number, fault?: string): TrafficHistory {
  const chunk = add(history.chunk, { calls: window.calls, failed: window.failed, durations: window.durations, ms })
  const counted = { ...history, served: history.served + window.calls, fault: fault ?? history.fault, chunk }
  const isChange = differ(history.level, chunk)
  // The first calls become the `level` period immediately, so that a change soon after the start is also detected.
  const fullCalls = history.isMixed ? CHUNK_CALLS : Math.min(CHUNK_CALLS, history.level.calls)
  if (!isChange && chunk.calls < fullCalls) return counted
  const next = { ...counted, chunk: NONE, isMixed: isChange }
  const level = isChange || history.isMixed ? chunk : fade(add(history.level, chunk), RECENT_MS)
  const { usual, rise } = history
  // The first calls after a change are too few to compare latencies. Adding them to `usual` could raise its p99 and hide an
  // incident.
  if (!isChange && !isWorse(level, usual)) {
    const noise = rise.ms <= BURST_MS ? add(rise, chunk) : chunk
    return { ...next, level, usual: fade(add(usual, noise), USUAL_MS), rise: NONE }
  }
  const risen = add(rise, chunk)
  // A rise that lasts for an hour becomes the new normal. Otherwise the rise would halt every later rollout.
  return { ...next, level, ...(risen.ms > USUAL_MS ? { usual: risen, rise: NONE } : { rise: risen }) }
}

/**
 * Adds a window that the version has served on the schema of a later release. Once such calls have failed, none of them counts as
 * usual, however long the failures last.
 */
export function addOldCodeWindow(
  history: TrafficHistory,
  window: CallSample,
  ms: number,
  fault?: string
): TrafficHistory {
  const { calls, failed } = recentOf(history)
  const { before = usualOf(history), last = { calls, failed }, hasFailed: hadFailed = false } = history.oldCode ?? {}
  // A release is often the fix for failures that are already going on, and the schema is not their cause.
  const watch = watchOldCode(history.oldCode, window, last)
  const hasFailed = hadFailed || watch.failing !== undefined
  const next = addWindow(history, window, ms, fault)
  return { ...next, usual: hasFailed ? before : next.usual, oldCode: { ...watch, before, last, hasFailed } }
}

/** Replaces the recent calls with those since a recovery. The failures before it become no part of the next baseline. */
export function restartRecent(history: TrafficHistory, calm: Period): TrafficHistory {
  const { oldCode } = history
  const usual = failureRate(history.usual) >= MANY_FAILED ? calm : history.usual
  // If the outage began right after the upgrade, count afresh, so that the version need not make up for all of those failures.
  const requests = mostlyFails(history.requests) && calm.calls > 0 ? { calls: 0, failed: 0 } : history.requests
  const restarted = { ...history, requests, chunk: NONE, level: calm, isMixed: false, usual, rise: NONE }
  return oldCode === undefined ? restarted : { ...restarted, oldCode: { ...oldCode, windows: [], failing: undefined } }
}

/**
 * Whether the failure rates of two periods differ in either direction, or the calls of one period are slower than the calls of
 * the other.
 */
function differ(a: CallSample, b: CallSample): boolean {
  const isAbove = (one: Figures, other: Figures): boolean =>
    failureRate(one) - failureRate(other) > CHANGE_DIFFERENCE && deviation(one, other) > CHANGE_DEVIATIONS
  if (isAbove(a, b) || isAbove(b, a)) return true
  // Tails are compared two buckets apart, so that a shift of less than 40% does not count as a change.
  for (let at = 0; at < Math.max(a.durations.length, b.durations.length); at++)
    if (isAbove(countTail(a, at + 2), countTail(b, at)) || isAbove(countTail(b, at + 2), countTail(a, at))) return true
  return false
}

function isWorse(now: CallSample, usual: CallSample): boolean {
  if (failsMore(now, usual)) return true
  const recent = figuresOf(now, usual.calls)
  const before = figuresOf(usual)
  return isSlower(recent, before) || isMuchSlower(recent, before)
}

const recentOf = ({ level, chunk }: TrafficHistory): CallSample => addSamples(level, chunk)

/** Whether the object's failure rate or latency is worse than usual for this version. */
const hasRisen = (history: TrafficHistory): boolean =>
  history.oldCode?.failing !== undefined || isWorse(recentOf(history), history.usual)

const usualOf = (history: TrafficHistory): Period =>
  hasRisen(history) || history.oldCode?.hasFailed === true ? history.usual : add(history.usual, history.chunk)

export function figuresIn(
  history: TrafficHistory,
  baseline: Baseline | undefined
): { recent: Figures; usual?: Figures } {
  const recent = figuresOf(recentOf(history), baseline?.calls)
  const measured = hasRisen(history) ? { recent, usual: figuresOf(history.usual) } : { recent }
  if (history.incident?.state !== 'open') return measured
  const held = history.incident.figures
  return { ...measured, ...held, recent: { ...recent, calls: held.recent.calls, failed: held.recent.failed } }
}

/**
 * The baseline for the next version. The earlier baseline is kept if the current version is rolled back or replaced, or had
 * hardly any calls. Otherwise the current version could lower the standard for its successors.
 */
export function nextBaseline(
  history: TrafficHistory,
  earlier: Baseline | undefined,
  leaving: { version: number; isReplaced: boolean }
): Baseline | undefined {
  const usual = usualOf(history)
  if (usual.calls === 0 || (earlier !== undefined && usual.calls < Math.min(earlier.calls, LEAST_BASELINE_CALLS)))
    return earlier
  const own = figuresOf(usual, earlier?.calls)
  const wasBad = mostlyFails(own) || (earlier !== undefined && (failsMore(own, earlier) || isSlower(own, earlier)))
  if (leaving.isReplaced && wasBad) return earlier
  const perSecond = roundRate((1000 * usual.calls) / usual.ms)
  const clientErrors = history.clientErrors && { clientErrors: usualClientErrors(history.clientErrors) }
  const { served, probes } = history
  const visits = probes === undefined ? {} : { visitsPerSecond: roundRate(perSecond * (1 - probes / served)) }
  return { ...figuresOf(usual), version: leaving.version, perSecond, ...visits, ...clientErrors }
}

export const roundRate = (perSecond: number): number => Number(perSecond.toPrecision(2))

/** Returns the stored histories by object, or undefined if there are none, as on most simulated peers. */
export function storedHistories(snapshot: Snapshot): Map<string, TrafficHistory> | undefined {
  const entries = entriesUnder(snapshot, TRAFFIC_KEYS)
  if (entries.length === 0) return undefined
  return new Map(entries.map(([key, value]) => [key.slice(TRAFFIC_KEYS.length), value as TrafficHistory]))
}
