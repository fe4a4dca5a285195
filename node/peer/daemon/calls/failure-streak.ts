/**
 * Decides whether most calls to an object have been failing for long enough that a load balancer should avoid this host (SPEC
 * W7). A host that is avoided gets no calls, so nothing would ever show that it has recovered. The verdict therefore expires,
 * and lasts twice as long each time that the calls fail again.
 */
import { DECISIVE_FAILURES, mostlyFails } from '../../../../src/schedule/traffic-comparison.ts'

/** Calls are judged in batches of at most this many. */
const BATCH_CALLS = 2 * DECISIVE_FAILURES
/** A batch ends the streak if less than this share of it fails. The gap to one half keeps the verdict from flapping. */
const RECOVERED_SHARE = 0.25
/**
 * The verdict waits this long after the peer has published its failures. Of several peers that fail together, the last one to
 * publish has by then heard of the others, and does not mistake a shared outage for a local one.
 */
const GRACE_MS = 10_000
const FIRST_VERDICT_MS = 30_000
const LONGEST_VERDICT_MS = 300_000

export class FailureStreak {
  readonly #isPublished: () => boolean
  readonly #batch = { calls: 0, failed: 0 }
  #streak: { since: number; until: number; lastsMs: number } | undefined

  /** @param isPublished whether this peer has told the fleet that most calls fail */
  constructor(isPublished: () => boolean) {
    this.#isPublished = isPublished
  }

  count(hasFailed: boolean, now: number): void {
    const batch = this.#batch
    batch.calls += 1
    if (hasFailed) batch.failed += 1
    if (mostlyFails(batch)) this.#extend(now)
    else if (batch.calls < BATCH_CALLS) return
    else if (batch.failed < RECOVERED_SHARE * batch.calls) this.#streak = undefined
    batch.calls = 0
    batch.failed = 0
  }

  isFailing(now: number): boolean {
    return this.#streak !== undefined && now - this.#streak.since >= GRACE_MS && now < this.#streak.until
  }

  #extend(now: number): void {
    if (!this.#isPublished()) return
    const {
      since,
      until,
      lastsMs: beforeMs
    } = this.#streak ?? { since: now, until: Infinity, lastsMs: FIRST_VERDICT_MS }
    const lastsMs = now < until ? beforeMs : Math.min(2 * beforeMs, LONGEST_VERDICT_MS)
    this.#streak = { since, until: now + lastsMs, lastsMs }
  }
}
