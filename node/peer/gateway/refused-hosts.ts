/** Notices a listener that refuses most of its requests for their host names (SPEC W3). The service never sees those requests. */

/** Fewer refusals are not reported, because refusing the occasional unknown host name is normal. */
const LEAST_REFUSED = 10
/** At this many requests both counts are halved, so that the recent requests decide. */
const MAX_REQUESTS = 128
/** Without this limit, one visit of a scanner would mark an idle listener for good. */
const FORGOTTEN_MS = 3_600_000

export class RefusedHosts {
  #requests = 0
  #refused = 0
  #lastAt = 0

  countRequest(): void {
    this.#requests += 1
    if (this.#requests <= MAX_REQUESTS) return
    this.#requests /= 2
    this.#refused /= 2
  }

  /** Follows `countRequest`. Times come from `performance.now`. */
  countRefusal(now: number): void {
    this.#refused += 1
    this.#lastAt = now
  }

  areMost(now: number): boolean {
    if (now - this.#lastAt >= FORGOTTEN_MS) return false
    return this.#refused >= LEAST_REFUSED && 2 * this.#refused > this.#requests
  }
}
