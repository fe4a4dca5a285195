/**
 * Measures the time that a schedule's condition accumulates while the peer is running (SPEC S3). The progress is persisted at
 * the start and then every 15 minutes, so a crash loses at most 15 minutes of soak time. More frequent writes would wake every
 * waiting peer for a disk sync.
 */
import type { Progress, Verdict } from '../../../schedule/verdict.ts'

const PERSIST_INTERVAL_MS = 15 * 60_000

const countKeys = (progress: Progress): number => {
  let count = 0
  for (const _ in progress) count += 1
  return count
}

function hasMoved(known: Progress, progress: Progress): boolean {
  if (progress === known) return false
  for (const path in progress) if (known[path] !== progress[path]) return true
  return false
}

export class SoakTimer {
  /** The time of the last evaluation. It is undefined at first, because time while the peer was down does not count. */
  #lookedAt: number | undefined
  #persistedAt = 0
  /**
   * Whether the last evaluation accumulated time. If it did not, there is no need to evaluate again just to persist the
   * progress. After a restart, this is not known until the second evaluation.
   */
  #counts = true
  /** Whether the latest progress has not been persisted yet. */
  #isDirty = false

  /** Starts counting from now. */
  begin(now: number): void {
    this.#lookedAt = now
    this.#isDirty = false
  }

  /** @param keep stores the changed progress, and writes it to disk if `durable` is true */
  evaluate(
    known: Progress,
    now: number,
    judge: (passedMs: number) => Verdict,
    keep: (progress: Progress, durable: boolean) => void
  ): Verdict {
    const passedMs = this.#lookedAt === undefined ? 0 : Math.max(0, now - this.#lookedAt)
    this.#lookedAt = now
    const verdict = judge(passedMs)
    const { progress } = verdict
    const grown = progress !== known && countKeys(progress) !== countKeys(known)
    const changed = grown || hasMoved(known, progress)
    if (grown || passedMs > 0) this.#counts = changed
    if (changed || this.#isDirty) {
      const durable = grown || now - this.#persistedAt >= PERSIST_INTERVAL_MS
      if (durable) this.#persistedAt = now
      this.#isDirty = !durable
      if (changed || durable) keep(progress, durable)
    }
    return verdict
  }

  /** Returns the delay until the next evaluation. It is the verdict's delay, unless the progress has to be persisted sooner. */
  nextEvaluation({ inMs }: Extract<Verdict, { go: false }>, now: number): number | undefined {
    if (inMs === undefined || !(this.#counts || this.#isDirty)) return inMs
    return Math.min(inMs, Math.max(0, this.#persistedAt + PERSIST_INTERVAL_MS - now))
  }
}
