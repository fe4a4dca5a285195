/**
 * Measures the time that a schedule's condition accumulates while the peer is running (SPEC S3). The progress is persisted at
 * the start and then every 15 minutes, so a restart loses at most 15 minutes of soak time. More frequent writes would wake every
 * waiting peer for a disk sync.
 */
import type { Progress } from '../../../schedule/verdict.ts'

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

  /** Returns the time that the next evaluation adds to the progress. */
  passedMs(now: number): number {
    return this.#lookedAt === undefined ? 0 : Math.max(0, now - this.#lookedAt)
  }

  /** Takes the progress of an evaluation. Returns how the caller has to keep it, or undefined if `known` will do. */
  advance(known: Progress, progress: Progress, now: number): 'durable' | 'volatile' | undefined {
    const grown = progress !== known && countKeys(progress) !== countKeys(known)
    const changed = grown || hasMoved(known, progress)
    if (grown || this.passedMs(now) > 0) this.#counts = changed
    this.#lookedAt = now
    if (!changed && !this.#isDirty) return undefined
    this.#isDirty = !grown && now - this.#persistedAt < PERSIST_INTERVAL_MS
    if (this.#isDirty) return changed ? 'volatile' : undefined
    this.#persistedAt = now
    return 'durable'
  }

  /** Returns the delay until the next evaluation. It is the verdict's delay, unless the progress has to be persisted sooner. */
  nextEvaluation(inMs: number | undefined, now: number): number | undefined {
    if (inMs === undefined || !(this.#counts || this.#isDirty)) return inMs
    return Math.min(inMs, Math.max(0, this.#persistedAt + PERSIST_INTERVAL_MS - now))
  }
}
