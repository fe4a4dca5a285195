/**
 * Compares the calls of one period with those of another. Guards, the status and a peer's own history all use these tests,
 * so they agree on what "worse" means.
 */
import type { Slower, Worse } from './schedule.ts'

export interface CallCounts {
  readonly calls: number
  /** The number of calls that failed because of the object itself. */
  readonly failed: number
}

/** The latencies are absent where no duration was measured, as for connections to the ports of a server. */
export interface Figures extends CallCounts {
  readonly p50Ms?: number | undefined
  readonly p99Ms?: number | undefined
  /** A lower bound for the p99. It allows for sampling error, both in these calls and in the calls that they are compared with. */
  readonly p99FloorMs?: number | undefined
}

/** A route of an application that worked before a host's upgrade, and now fails most of its requests there, or refuses all writes. */
export interface BrokenRoute {
  /** Its name, in which `*` stands for an id or for a word that does not occur in the code, and `**` for the slugs of a group. */
  readonly route: string
  /** It tells routes with the same name apart. */
  readonly id?: string | undefined
  readonly now: CallCounts
  readonly before: CallCounts
  /** The number of further such routes. */
  readonly others: number
  /** Whether most requests succeed, and the error rate would be normal without these routes. */
  readonly isSoleCause: boolean
  /** The latest error at the time of a failure. */
  readonly fault?: string | undefined
}

export const DEFAULT_WORSE: Worse = { factorPercent: 200, differencePerMillion: 10_000, calls: 100 }
export const DEFAULT_SLOWER: Slower = { factorPercent: 200, differenceMs: 20, calls: 100 }

/** A failure rate that is based on fewer calls than this is not used as a baseline on its own. */
export const LEAST_BASELINE_CALLS = 32
/** This many failures count as evidence regardless of the number of calls, provided that they are the majority. */
export const DECISIVE_FAILURES = 10
/** Two equal rates appear to differ by this many standard deviations in a given direction in only about one of 30,000 comparisons. */
const SIGNIFICANT = 4

export const failureRate = ({ calls, failed }: CallCounts): number => (calls === 0 ? 0 : failed / calls)

/**
 * Returns the number of standard deviations by which the failure rate of `a` exceeds that of `b`. The result is negative if `a`
 * has the lower rate. This is the signed root of the likelihood ratio test (G-test), because the usual normal approximation
 * gives too much weight to two or three failures among few calls.
 */
export function deviation(a: CallCounts, b: CallCounts): number {
  if (a.calls === 0 || b.calls === 0) return 0
  const pooled = (a.failed + b.failed) / (a.calls + b.calls)
  const term = (seen: number, expected: number): number =>
    seen > 0 && expected > 0 ? seen * Math.log(seen / expected) : 0
  const terms = ({ calls, failed }: CallCounts): number =>
    term(failed, calls * pooled) + term(calls - failed, calls * (1 - pooled))
  return Math.sign(failureRate(a) - failureRate(b)) * Math.sqrt(Math.max(0, 2 * (terms(a) + terms(b))))
}

/**
 * Whether a rate exceeds both limits, regardless of the number of calls. A rate above 50% cannot double, so a halved success
 * rate counts too.
 */
export function exceedsLimits(now: CallCounts, before: CallCounts, limits = DEFAULT_WORSE): boolean {
  const rate = failureRate(now)
  const baseline = failureRate(before)
  const factor = limits.factorPercent / 100
  const isMultiple = rate > baseline * factor || (1 - rate) * factor < 1 - baseline
  return isMultiple && (rate - baseline) * 1e6 > limits.differencePerMillion
}

/** Whether the failure rate has risen by more than both limits, and by more than chance would explain. */
export const failsMore = (now: CallCounts, before: CallCounts, limits = DEFAULT_WORSE): boolean =>
  exceedsLimits(now, before, limits) && deviation(now, before) > SIGNIFICANT

export const mostlyFails = ({ calls, failed }: CallCounts): boolean => failed >= DECISIVE_FAILURES && 2 * failed > calls

/** Whether there were enough calls to justify reporting their failure rate to an operator as a problem. */
export const isConclusive = ({ calls, failed }: CallCounts): boolean =>
  calls >= DEFAULT_WORSE.calls || failed >= DECISIVE_FAILURES

/** From this failure rate on, an object is unhealthy whatever its baseline is. */
export const MANY_FAILED = 0.1
export const manyFail = (counts: CallCounts): boolean => isConclusive(counts) && failureRate(counts) >= MANY_FAILED

/** Whether the p99 exceeds both limits, by more than chance would explain. */
export function isSlower(now: Figures, before: Figures, limits = DEFAULT_SLOWER): boolean {
  if (now.p99FloorMs === undefined || before.p99Ms === undefined) return false
  if (now.calls < limits.calls || before.calls < limits.calls) return false
  return now.p99FloorMs > latencyLimitMs(before.p99Ms, limits)
}

/**
 * The limits that the status uses when there is no guard. They are generous, so that a busy moment or a more demanding version
 * does not count as a fault.
 */
const SLOW_MEDIAN: Slower = { factorPercent: 300, differenceMs: 200, calls: 100 }
const SLOW_P99: Slower = { factorPercent: 300, differenceMs: 2_000, calls: 100 }

/**
 * Whether calls are slow enough to report to an operator. The median reveals a slowdown even if a few slow calls had inflated
 * the earlier p99.
 */
export function isMuchSlower(now: Figures, before: Figures): boolean {
  if (Math.min(now.calls, before.calls) < SLOW_MEDIAN.calls || before.p50Ms === undefined) return false
  return (now.p50Ms ?? 0) > latencyLimitMs(before.p50Ms, SLOW_MEDIAN) || isSlower(now, before, SLOW_P99)
}

export const latencyLimitMs = (baselineMs: number, { factorPercent, differenceMs }: Slower): number =>
  Math.max((baselineMs * factorPercent) / 100, baselineMs + differenceMs)

/** One peer contributes at most this many calls to a total. Otherwise a busy peer could hide the failures of all other peers. */
export const MOST_WEIGHT = 4096

export function pool(all: readonly CallCounts[]): CallCounts {
  let calls = 0
  let failed = 0
  for (const one of all) {
    const weight = Math.min(one.calls, MOST_WEIGHT)
    calls += weight
    failed += weight * failureRate(one)
  }
  return { calls, failed }
}

/** In a record, a reason with this prefix describes the failed calls of the running version. */
export const CALLS_FAIL = 'calls fail: '

/**
 * Describes the failed calls of the running version for people, or returns an empty string. A record has room for one reason, which
 * may be about a later version instead.
 */
export function describeFailures(reason: string, report: { fault?: string | undefined } | undefined): string {
  if (report?.fault !== undefined) return CALLS_FAIL + report.fault
  return reason.startsWith(CALLS_FAIL) ? reason : ''
}
