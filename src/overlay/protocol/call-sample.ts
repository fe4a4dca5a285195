/**
 * Statistics on the calls, failures and latencies of one object. The daemon or the simulator counts calls in a
 * `CallWindow` and passes each window to the core, which adds the windows up.
 */
import type { CallCounts, Figures } from '../../schedule/traffic-comparison.ts'

/** A window is reported this long after its first call, so an idle object needs no timer and causes no events. */
export const WINDOW_MS = 5_000

/** Bucket n holds the durations up to FIRST_BOUND_MS × 2^(n/4), so a quantile is known to within 9%. The last bound is 110 s. */
const FIRST_BOUND_MS = 0.125
const PER_DOUBLING = 4
const LAST_BUCKET = 79
/** One p99 counts as higher than another only if their ranges do not overlap. Each range extends this many standard deviations. */
const LATENCY_DEVIATIONS = 3

/** The counts can be fractions, because old calls are given less weight. */
export interface CallSample extends CallCounts {
  /** The number of calls in each bucket, up to the last non-empty bucket. */
  readonly durations: readonly number[]
}

export const NO_CALLS: CallSample = { calls: 0, failed: 0, durations: [] }

export class CallWindow implements CallSample {
  calls = 0
  failed = 0
  readonly durations: number[] = []

  count(failed: boolean, durationMs?: number): void {
    this.calls += 1
    if (failed) this.failed += 1
    if (durationMs === undefined) return
    const exact = durationMs > FIRST_BOUND_MS ? PER_DOUBLING * Math.log2(durationMs / FIRST_BOUND_MS) : 0
    const bucket = Math.min(LAST_BUCKET, Math.ceil(exact))
    while (this.durations.length <= bucket) this.durations.push(0)
    this.durations[bucket]! += 1
  }
}

export function addSamples(a: CallSample, b: CallSample): CallSample {
  const length = Math.max(a.durations.length, b.durations.length)
  const durations = Array.from({ length }, (_, at) => (a.durations[at] ?? 0) + (b.durations[at] ?? 0))
  return { calls: a.calls + b.calls, failed: a.failed + b.failed, durations }
}

export const scaleSample = ({ calls, failed, durations }: CallSample, factor: number): CallSample => ({
  calls: calls * factor,
  failed: failed * factor,
  durations: durations.map((one) => one * factor)
})

/**
 * Counts the timed calls, and treats the calls in `bucket` or above as failed. This allows two latency tails to be compared
 * like failure rates.
 */
export function countTail({ durations }: CallSample, bucket: number): CallCounts {
  let calls = 0
  let failed = 0
  for (const [at, count] of durations.entries()) {
    calls += count
    if (at >= bucket) failed += count
  }
  return { calls, failed }
}

/** Returns the duration that the slowest `calls` calls exceed, or undefined if the sample has no other calls. */
function exceededBy({ durations }: CallSample, calls: number): number | undefined {
  let slower = 0
  for (let at = durations.length - 1; at >= 0; at--) {
    slower += durations[at]!
    if (slower > calls) return Number((FIRST_BOUND_MS * 2 ** ((at - 0.5) / PER_DOUBLING)).toPrecision(2))
  }
  return undefined
}

/** Returns an upper bound for a count with the given expected value. The constant allows for the skew of small counts. */
const atMost = (expected: number): number => expected + LATENCY_DEVIATIONS * (Math.sqrt(expected) + 1)

/** @param comparedCalls the number of calls in the baseline that the p99 will be compared with, if there is one */
export function figuresOf(sample: CallSample, comparedCalls = 0): Figures {
  const counts = { calls: Math.round(sample.calls), failed: Math.round(Math.min(sample.failed, sample.calls)) }
  const timed = countTail(sample, 0).calls
  if (timed === 0) return counts
  const figures = { ...counts, p50Ms: exceededBy(sample, timed / 2), p99Ms: exceededBy(sample, timed / 100) }
  if (comparedCalls === 0) return figures
  // The measured p99 of a small baseline may really be the p95. Up to this share of the calls can therefore exceed the measured
  // p99 even if latency is unchanged.
  const share = atMost(comparedCalls / 100) / comparedCalls
  const p99FloorMs = exceededBy(sample, atMost(timed * share))
  return p99FloorMs === undefined ? figures : { ...figures, p99FloorMs }
}
