/** The traffic that a peer's objects have served since startup, in the form that `status` and the metrics report (SPEC Y25). */

/** The upper bounds of the duration buckets, in milliseconds. One more bucket holds everything above the last bound. */
export const DURATION_BOUNDS_MS: readonly number[] = [
  0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000, 30_000
]

/** Counts of method calls, HTTP requests, and connections to the `ports` of a server. */
export interface ServedCount {
  object: string
  /** The version that the clients called. */
  version: number
  /** The version that the object ran. */
  running: number
  /** The number of calls, excluding calls that the client cancelled early. */
  calls: number
  failed: number
  /** The requests for the health path, and the other ones with a 4xx status or only GraphQL errors. They are omitted if 0. */
  probes?: number
  failedProbes?: number
  rejected?: number
  /** The number of connections to `ports` that their clients closed while the peer was holding them. It is omitted if it is 0. */
  abandoned?: number
  /** The number of calls in each bucket of `DURATION_BOUNDS_MS`. Connections to `ports` have no duration. */
  durations: number[]
  durationSumMs: number
  lastCallAt: string
}

/**
 * Estimates a quantile by linear interpolation within its bucket, as Prometheus does.
 * @param share 0.99 for the p99
 * @returns milliseconds, at most the last bound; null if no duration was recorded
 */
export function quantileMs(durations: readonly number[], share: number): number | null {
  let rank = share * durations.reduce((sum, count) => sum + count, 0)
  for (const [bucket, count] of durations.entries()) {
    if (count > 0 && rank <= count) {
      const lower = DURATION_BOUNDS_MS[bucket - 1] ?? 0
      return lower + ((DURATION_BOUNDS_MS[bucket] ?? lower) - lower) * (rank / count)
    }
    rank -= count
  }
  return null
}
